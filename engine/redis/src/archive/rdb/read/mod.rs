//! Reads an RDB file, with bounded memory.

mod pieces;

pub use pieces::Pieces;

use bytes::Bytes;

use super::decode::{NO_TEMPLATE, Templates};
use super::item::{Ending, Item};
use super::kind::{self, Layout};
use super::long_string::LongString;
use super::scan::{Scan, Stop, Text};
use super::version::{Dialect, Unread, read_header};
use super::window::{READ_BYTES, Window};
use super::{CHECKSUM_BYTES, HEADER_BYTES, Sizes, VERSION_CHECKED, ValueKind, opcode, skip};
use trilith_store::storage::{self, Object};
use trilith_store::{Error, ErrorKind, Result};

/// The operation that errors name.
pub(super) const READING: &str = "reading an RDB entry";

/// The most memory that is kept for the next string that has to be unpacked.
const SCRATCH_BYTES: usize = 1 << 20;

/// Reads one file from its beginning to its end. Holds about a megabyte, or the longest element of a collection if that is more.
///
/// Items that are returned before the end are not yet known to be sound: the checksum comes last.
pub struct Reader<R> {
    window: Window<R>,
    dialect: Dialect,
    version: u16,
    database: u64,
    /// When the next key expires; 0 is never.
    deadline_ms: u64,
    /// Where the next key's item began, if fields of it came before the key.
    began: Option<u64>,
    /// The layout of a value that is to be skipped before the next item.
    pending: Option<Layout>,
    /// The type of that value, if it is a collection.
    collection: Option<ValueKind>,
    /// A collection has been read in part.
    is_within_value: bool,
    /// The unread rest of the value of an [`Item::LongString`].
    long_string: Option<LongString>,
    has_whole_strings: bool,
    templates: Templates,
    key: Vec<u8>,
    value: Vec<u8>,
    ending: Option<Ending>,
    failed: Option<Error>,
}

/// An item whose bytes have just been read.
struct Found {
    what: What,
    offset: u64,
    bytes: usize,
    deadline_ms: u64,
}

enum What {
    Aux { name: Text, value: Text },
    Select,
    Sizes(Sizes),
    Entry { key: Text, value: Text },
    LongString { key: Text },
    Value { key: Text, kind: ValueKind },
    Library(Text),
    Functions,
    Module([u8; 9]),
    Other(&'static str),
}

/// The result of one step.
enum Step {
    Item(What),
    /// It read information about the next key.
    On,
    End,
}

impl<R: storage::Reader> Reader<R> {
    /// Begins to read; `object` is what errors name.
    ///
    /// # Errors
    /// `Corrupt` if this is no RDB file, `Newer` if its version is not known; those of the storage.
    pub async fn open(reader: R, object: Object) -> Result<Self> {
        Self::begin(Window::new(reader, object, READ_BYTES)).await
    }

    pub(super) async fn begin(mut window: Window<R>) -> Result<Self> {
        window.fill(HEADER_BYTES).await?;
        let header = window.rest().first_chunk().copied().unwrap_or_default();
        let (dialect, version) = read_header(&header).map_err(|unread| match unread {
            Unread::Alien => window.corrupt("not an RDB file"),
            Unread::Newer(what) => window.error(ErrorKind::Newer, what),
        })?;
        window.take(HEADER_BYTES);
        Ok(Self {
            window,
            dialect,
            version,
            database: 0,
            deadline_ms: 0,
            began: None,
            pending: None,
            collection: None,
            is_within_value: false,
            long_string: None,
            has_whole_strings: false,
            templates: Templates::new(),
            key: Vec::new(),
            value: Vec::new(),
            ending: None,
            failed: None,
        })
    }

    /// Returns every string as an [`Item::Entry`], however long it is.
    #[must_use]
    pub fn with_whole_strings(mut self) -> Self {
        self.has_whole_strings = true;
        self
    }

    /// The file's version.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// The present offset in the file.
    pub fn offset(&self) -> u64 {
        self.window.offset()
    }

    /// How the file ended, once [`next`](Self::next) has returned `None`.
    pub fn ending(&self) -> Option<Ending> {
        self.ending
    }

    /// The next item; `None` at the end of a file whose checksum is right. After an error it is the same error again.
    ///
    /// # Errors
    /// `Corrupt`, naming object and offset; `Invalid` for a string that is longer than a value may be, and for a value
    /// that cannot be skipped; those of the storage.
    pub async fn next(&mut self) -> Result<Option<Item<'_>>> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        match self.advance().await {
            Ok(found) => Ok(found.map(|found| self.item(found))),
            Err(error) => {
                self.failed = Some(error.clone());
                Err(error)
            }
        }
    }

    /// The next part of the [`Item::LongString`] that [`next`](Self::next) has just returned; `None` after the last.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn next_part(&mut self) -> Result<Option<Bytes>> {
        let Some(string) = &mut self.long_string else {
            return Ok(None);
        };
        let part = skip::taken(&mut self.window, |scan| string.next_part(scan)).await;
        if !matches!(part, Ok(Some(_))) {
            self.long_string = None;
        }
        part.inspect_err(|error| self.failed = Some(error.clone()))
    }

    async fn advance(&mut self) -> Result<Option<Found>> {
        if self.ending.is_some() {
            return Ok(None);
        }
        if self.is_within_value {
            return Err(self.window.error(
                ErrorKind::Invalid,
                "the previous collection was not fully read",
            ));
        }
        self.collection = None;
        while self.long_string.is_some() {
            Box::pin(self.next_part()).await?;
        }
        // Releases the memory of a long string.
        self.value.shrink_to(SCRATCH_BYTES);
        if let Some(layout) = self.pending.take() {
            skip::value(&mut self.window, layout).await?;
        }
        loop {
            let offset = self.window.offset();
            let (step, bytes) = match self.step() {
                Ok(step) => step,
                Err(stop) => {
                    skip::resolve(&mut self.window, stop).await?;
                    continue;
                }
            };
            self.window.take(bytes);
            match step {
                // It may stand between a key and the fields that come before that key.
                Step::Item(What::Other(what)) => {
                    return Ok(Some(Found {
                        what: What::Other(what),
                        offset,
                        bytes,
                        deadline_ms: 0,
                    }));
                }
                Step::Item(what) => {
                    return Ok(Some(Found {
                        what,
                        offset: self.began.take().unwrap_or(offset),
                        bytes,
                        deadline_ms: std::mem::take(&mut self.deadline_ms),
                    }));
                }
                Step::On => _ = self.began.get_or_insert(offset),
                Step::End => {
                    self.end().await?;
                    return Ok(None);
                }
            }
        }
    }

    /// Parses the next part, and returns how many bytes it has. Has no effect that could not be repeated.
    #[inline]
    fn step(&mut self) -> Result<(Step, usize), Stop> {
        let bytes = self.window.rest();
        let mut scan = Scan::new(bytes, self.window.left());
        let number = scan.byte()?;
        if number != 0 {
            return self.rare_step(number);
        }
        let key = scan.text()?;
        key.unpack(bytes, &mut self.key)?;
        if !self.has_whole_strings
            && let Some(string) = scan.long_string(LongString::is_long_value)?
        {
            self.long_string = Some(string);
            return Ok((Step::Item(What::LongString { key }), scan.at()));
        }
        let value = scan.text()?;
        value.unpack(bytes, &mut self.value)?;
        Ok((Step::Item(What::Entry { key, value }), scan.at()))
    }

    /// Parses items that are not strings.
    fn rare_step(&mut self, number: u8) -> Result<(Step, usize), Stop> {
        let bytes = self.window.rest();
        let mut scan = Scan::new(bytes, self.window.left());
        scan.byte()?;
        let step = match number {
            opcode::AUX => {
                let (name, value) = (scan.text()?, scan.text()?);
                name.unpack(bytes, &mut self.key)?;
                value.unpack(bytes, &mut self.value)?;
                Step::Item(What::Aux { name, value })
            }
            opcode::SELECT => {
                self.database = scan.number()?;
                Step::Item(What::Select)
            }
            opcode::SIZES => {
                let (keys, keys_with_deadline) = (scan.number()?, scan.number()?);
                Step::Item(What::Sizes(Sizes {
                    keys,
                    keys_with_deadline,
                }))
            }
            opcode::DEADLINE_MS => {
                self.deadline_ms = deadline_of(i64::from_le_bytes(scan.array()?));
                Step::On
            }
            opcode::DEADLINE_S => {
                let seconds = i64::from(i32::from_le_bytes(scan.array()?));
                self.deadline_ms = deadline_of(seconds * 1000);
                Step::On
            }
            opcode::IDLE => {
                scan.number()?;
                Step::On
            }
            opcode::ENTERPRISE_USED | opcode::ENTERPRISE_SLOT => {
                scan.number()?;
                Step::On
            }
            opcode::FREQUENCY => {
                scan.byte()?;
                Step::On
            }
            opcode::SLOT_INFO => {
                // The slot, its keys, those of them that expire.
                for _ in 0..3 {
                    scan.number()?;
                }
                Step::On
            }
            opcode::FUNCTIONS => {
                let code = scan.text()?;
                code.unpack(bytes, &mut self.value)?;
                Step::Item(What::Library(code))
            }
            opcode::OLD_FUNCTIONS => {
                self.pending = Some(Layout::OldFunctions);
                Step::Item(What::Functions)
            }
            opcode::MODULE_AUX => {
                let name = kind::module_name(scan.number()?);
                self.pending = Some(Layout::ModuleAux);
                Step::Item(What::Module(name))
            }
            opcode::END => Step::End,
            kind::SEALED => return Err(Stop::Sealed),
            _ => return self.step_of(number),
        };
        Ok((step, scan.at()))
    }

    /// Parses items that only one of the servers has, and the keys of values that are no strings.
    fn step_of(&mut self, number: u8) -> Result<(Step, usize), Stop> {
        let bytes = self.window.rest();
        let mut scan = Scan::new(bytes, self.window.left());
        scan.byte()?;
        let step = match (self.dialect, number) {
            (Dialect::Redis, opcode::KEPT) => Step::On,
            (Dialect::Redis, opcode::TEMPLATE) => {
                let (template, fields) = (scan.number()?, scan.number()?);
                let fields = (0..fields).map(|_| scan.string());
                self.templates
                    .insert(template, fields.collect::<Result<_, _>>()?);
                Step::On
            }
            (Dialect::Redis, opcode::KEY_META) => {
                self.pending = Some(Layout::KeyMeta(scan.number()?));
                Step::Item(What::Other("what modules keep with a key"))
            }
            (Dialect::Valkey, opcode::SLOT_IMPORT) => {
                self.pending = Some(Layout::SlotImport);
                Step::Item(What::Other("slots that were being imported"))
            }
            _ => {
                let (mut kind, mut layout) =
                    kind::layout_of(number, self.dialect).ok_or(Stop::Unknown(number))?;
                let key = scan.text()?;
                key.unpack(bytes, &mut self.key)?;
                if layout == Layout::Module {
                    kind = ValueKind::Module(kind::module_name(scan.number()?));
                }
                if let Layout::ByTemplate { template, fields } = &mut layout {
                    *template = scan.number()?;
                    *fields = self.templates.get(template).ok_or(NO_TEMPLATE)?.len() as u64;
                }
                self.pending = Some(layout);
                self.collection = kind.is_held().then_some(kind);
                Step::Item(What::Value { key, kind })
            }
        };
        Ok((step, scan.at()))
    }

    /// The item that was found, with its bytes.
    #[inline]
    fn item(&self, found: Found) -> Item<'_> {
        let bytes = self.window.before(found.bytes);
        let (offset, database) = (found.offset, self.database);
        match found.what {
            What::Entry { key, value } => Item::Entry {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                value: value.bytes(bytes, &self.value),
                deadline_ms: found.deadline_ms,
            },
            What::LongString { key } => Item::LongString {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                deadline_ms: found.deadline_ms,
            },
            What::Aux { name, value } => Item::Aux {
                name: name.bytes(bytes, &self.key),
                value: value.bytes(bytes, &self.value),
            },
            What::Select => Item::Select(database),
            What::Sizes(sizes) => Item::Sizes(sizes),
            What::Value { key, kind } if kind.is_held() => Item::Collection {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                deadline_ms: found.deadline_ms,
                kind,
            },
            What::Value { key, kind } => Item::Unsupported {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                kind,
            },
            What::Library(code) => Item::Library {
                code: code.bytes(bytes, &self.value),
            },
            What::Functions => Item::Functions { offset },
            What::Module(name) => Item::Module { offset, name },
            What::Other(what) => Item::Other { offset, what },
        }
    }

    /// Verifies the checksum, if there is one.
    async fn end(&mut self) -> Result<()> {
        let made = self.window.checksum();
        let mut checked = false;
        if self.version >= VERSION_CHECKED {
            self.window.fill(CHECKSUM_BYTES).await?;
            let said = self.window.rest().first_chunk().copied();
            let said = u64::from_le_bytes(said.unwrap_or_default());
            if said != 0 && said != made {
                let detail = format!("checksum mismatch: stored {said:016x}, computed {made:016x}");
                return Err(self.window.corrupt(detail));
            }
            checked = said != 0;
            self.window.take(CHECKSUM_BYTES);
        }
        let offset = self.window.offset();
        self.ending = Some(Ending { offset, checked });
        Ok(())
    }
}

/// A deadline as it is returned: never 0, and one before 1970 has passed like any other.
fn deadline_of(ms: i64) -> u64 {
    ms.max(1) as u64
}
