//! Reads an RDB file, with bounded memory.

mod pieces;

pub use pieces::Pieces;

use bytes::Bytes;

use super::decode::{MISSING_TEMPLATE, Templates};
use super::item::{FileEnd, Item};
use super::kind::{self, Layout};
use super::long_string::LongString;
use super::scan::{ParseError, RawString, Scanner};
use super::version::{Dialect, HeaderError, read_header};
use super::window::{READ_BYTES, Window};
use super::{
    CHECKSUM_BYTES, HEADER_BYTES, KeyCounts, MIN_CHECKSUM_VERSION, ValueKind, opcode, skip,
};
use trilith_store::storage::{self, Object};
use trilith_store::{Error, ErrorKind, Result};

/// The operation reported in errors.
pub(super) const READ_OPERATION: &str = "reading an RDB entry";

/// The capacity that the decompression buffer retains between strings.
const MAX_SCRATCH_BYTES: usize = 1 << 20;

/// Reads one RDB file sequentially. Buffers about 1 MiB, or the longest collection element if that is larger.
///
/// The checksum comes last, so the returned items are unverified until the end of the file.
pub struct Reader<R> {
    window: Window<R>,
    dialect: Dialect,
    version: u16,
    database: u64,
    /// The deadline of the next key, or 0 for none.
    deadline_ms: u64,
    /// The offset at which the next key's item starts, if metadata opcodes precede the key.
    item_start: Option<u64>,
    /// The layout of an unread value, which is skipped before the next item.
    unread_value: Option<Layout>,
    /// The type of the unread value, if it is a collection.
    collection: Option<ValueKind>,
    /// Whether a collection has been partly read.
    is_within_value: bool,
    /// The unread part of an [`Item::LongString`]'s value.
    long_string: Option<LongString>,
    reads_whole_strings: bool,
    templates: Templates,
    key: Vec<u8>,
    value: Vec<u8>,
    file_end: Option<FileEnd>,
    first_error: Option<Error>,
}

/// An item that has just been parsed, with its position in the file.
struct ParsedItem {
    body: ItemBody,
    offset: u64,
    len: usize,
    deadline_ms: u64,
}

enum ItemBody {
    Aux { name: RawString, value: RawString },
    Select,
    KeyCounts(KeyCounts),
    Entry { key: RawString, value: RawString },
    LongString { key: RawString },
    Value { key: RawString, kind: ValueKind },
    Library(RawString),
    LegacyFunctions,
    Module([u8; 9]),
    Other(&'static str),
}

/// The result of parsing one opcode or key.
enum ParseOutcome {
    Item(ItemBody),
    /// Metadata for the next key was read; parsing continues.
    Continue,
    End,
}

impl<R: storage::Reader> Reader<R> {
    /// Opens an RDB file and reads its header. `object` identifies the file in errors.
    ///
    /// # Errors
    /// `Corrupt` if this is not an RDB file, `Newer` if its version is unknown, and any storage error.
    pub async fn open(reader: R, object: Object) -> Result<Self> {
        Self::from_window(Window::new(reader, object, READ_BYTES)).await
    }

    pub(super) async fn from_window(mut window: Window<R>) -> Result<Self> {
        window.fill(HEADER_BYTES).await?;
        let header = window.buffered().first_chunk().copied().unwrap_or_default();
        let (dialect, version) = read_header(&header).map_err(|error| match error {
            HeaderError::NotRdb => window.corrupt("not an RDB file"),
            HeaderError::Newer(detail) => window.error(ErrorKind::Newer, detail),
        })?;
        window.consume(HEADER_BYTES);
        Ok(Self {
            window,
            dialect,
            version,
            database: 0,
            deadline_ms: 0,
            item_start: None,
            unread_value: None,
            collection: None,
            is_within_value: false,
            long_string: None,
            reads_whole_strings: false,
            templates: Templates::new(),
            key: Vec::new(),
            value: Vec::new(),
            file_end: None,
            first_error: None,
        })
    }

    /// Makes the reader return every string as an [`Item::Entry`], regardless of its length.
    #[must_use]
    pub fn with_whole_strings(mut self) -> Self {
        self.reads_whole_strings = true;
        self
    }

    /// The RDB version in the file's header.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// The current offset in the file.
    pub fn offset(&self) -> u64 {
        self.window.offset()
    }

    /// The end offset and checksum status, once [`next`](Self::next) has returned `None`.
    pub fn file_end(&self) -> Option<FileEnd> {
        self.file_end
    }

    /// Returns the next item, or `None` at the end of the file once any checksum is verified. After an error, every call
    /// returns that error.
    ///
    /// # Errors
    /// `Corrupt`, with the object and offset; `Invalid` for a string over the value size limit or a value that cannot be
    /// skipped; any storage error.
    pub async fn next(&mut self) -> Result<Option<Item<'_>>> {
        if let Some(error) = &self.first_error {
            return Err(error.clone());
        }
        match self.advance().await {
            Ok(parsed) => Ok(parsed.map(|parsed| self.to_item(parsed))),
            Err(error) => {
                self.first_error = Some(error.clone());
                Err(error)
            }
        }
    }

    /// Returns the next part of the current [`Item::LongString`], or `None` after the last.
    ///
    /// # Errors
    /// The same as [`Self::next`].
    pub async fn next_part(&mut self) -> Result<Option<Bytes>> {
        let Some(string) = &mut self.long_string else {
            return Ok(None);
        };
        let part = skip::parse_with_refill(&mut self.window, |scan| string.next_part(scan)).await;
        if !matches!(part, Ok(Some(_))) {
            self.long_string = None;
        }
        part.inspect_err(|error| self.first_error = Some(error.clone()))
    }

    async fn advance(&mut self) -> Result<Option<ParsedItem>> {
        if self.file_end.is_some() {
            return Ok(None);
        }
        if self.is_within_value {
            let detail = "the previous collection was not fully read";
            return Err(self.window.error(ErrorKind::Invalid, detail));
        }
        self.collection = None;
        while self.long_string.is_some() {
            Box::pin(self.next_part()).await?;
        }
        // Releases the memory of a long string.
        self.value.shrink_to(MAX_SCRATCH_BYTES);
        if let Some(layout) = self.unread_value.take() {
            skip::value(&mut self.window, layout).await?;
        }
        loop {
            let offset = self.window.offset();
            let (outcome, len) = match self.parse_next() {
                Ok(parsed) => parsed,
                Err(error) => {
                    skip::refill_or_fail(&mut self.window, error).await?;
                    continue;
                }
            };
            self.window.consume(len);
            match outcome {
                ParseOutcome::Item(body) => {
                    let mut item = ParsedItem {
                        body,
                        offset,
                        len,
                        deadline_ms: 0,
                    };
                    // An `Other` item may appear between a key and its preceding metadata, which must be kept.
                    if !matches!(item.body, ItemBody::Other(_)) {
                        item.offset = self.item_start.take().unwrap_or(offset);
                        item.deadline_ms = std::mem::take(&mut self.deadline_ms);
                    }
                    return Ok(Some(item));
                }
                ParseOutcome::Continue => _ = self.item_start.get_or_insert(offset),
                ParseOutcome::End => {
                    self.read_checksum().await?;
                    return Ok(None);
                }
            }
        }
    }

    /// Parses the next opcode or key, and returns the outcome and its length in bytes. Idempotent, so it can be retried
    /// with more input.
    #[inline]
    fn parse_next(&mut self) -> Result<(ParseOutcome, usize), ParseError> {
        let bytes = self.window.buffered();
        let mut scan = Scanner::new(bytes, self.window.remaining());
        let type_byte = scan.byte()?;
        if type_byte != 0 {
            return self.parse_non_string(type_byte);
        }
        let key = scan.raw_string()?;
        key.decode(bytes, &mut self.key)?;
        let body = if !self.reads_whole_strings
            && let Some(string) = scan.long_string(LongString::is_long_value)?
        {
            self.long_string = Some(string);
            ItemBody::LongString { key }
        } else {
            let value = scan.raw_string()?;
            value.decode(bytes, &mut self.value)?;
            ItemBody::Entry { key, value }
        };
        Ok((ParseOutcome::Item(body), scan.offset()))
    }

    /// Parses any item other than a string key.
    fn parse_non_string(&mut self, type_byte: u8) -> Result<(ParseOutcome, usize), ParseError> {
        let bytes = self.window.buffered();
        let mut scan = Scanner::new(bytes, self.window.remaining());
        scan.byte()?;
        let outcome = match type_byte {
            opcode::AUX => {
                let (name, value) = (scan.raw_string()?, scan.raw_string()?);
                name.decode(bytes, &mut self.key)?;
                value.decode(bytes, &mut self.value)?;
                ParseOutcome::Item(ItemBody::Aux { name, value })
            }
            opcode::SELECT => {
                self.database = scan.number()?;
                ParseOutcome::Item(ItemBody::Select)
            }
            opcode::RESIZE_DB => ParseOutcome::Item(ItemBody::KeyCounts(KeyCounts {
                keys: scan.number()?,
                keys_with_deadline: scan.number()?,
            })),
            opcode::DEADLINE_MS => {
                self.deadline_ms = to_deadline(i64::from_le_bytes(scan.array()?));
                ParseOutcome::Continue
            }
            opcode::DEADLINE_S => {
                let seconds = i64::from(i32::from_le_bytes(scan.array()?));
                self.deadline_ms = to_deadline(seconds * 1000);
                ParseOutcome::Continue
            }
            opcode::IDLE | opcode::ENTERPRISE_LAST_ACCESS | opcode::ENTERPRISE_SLOT => {
                scan.number()?;
                ParseOutcome::Continue
            }
            opcode::FREQUENCY => {
                scan.byte()?;
                ParseOutcome::Continue
            }
            opcode::SLOT_INFO => {
                // The slot number, its key count, and its count of keys with a TTL.
                for _ in 0..3 {
                    scan.number()?;
                }
                ParseOutcome::Continue
            }
            opcode::FUNCTIONS => {
                let code = scan.raw_string()?;
                code.decode(bytes, &mut self.value)?;
                ParseOutcome::Item(ItemBody::Library(code))
            }
            opcode::LEGACY_FUNCTIONS => {
                self.unread_value = Some(Layout::LegacyFunctions);
                ParseOutcome::Item(ItemBody::LegacyFunctions)
            }
            opcode::MODULE_AUX => {
                let name = kind::module_name(scan.number()?);
                self.unread_value = Some(Layout::ModuleAux);
                ParseOutcome::Item(ItemBody::Module(name))
            }
            opcode::END => ParseOutcome::End,
            kind::LEGACY_MODULE_TYPE => return Err(ParseError::LegacyModule),
            _ => return self.parse_by_dialect(type_byte),
        };
        Ok((outcome, scan.offset()))
    }

    /// Parses dialect-specific opcodes, and the keys of non-string values.
    fn parse_by_dialect(&mut self, type_byte: u8) -> Result<(ParseOutcome, usize), ParseError> {
        let bytes = self.window.buffered();
        let mut scan = Scanner::new(bytes, self.window.remaining());
        scan.byte()?;
        let outcome = match (self.dialect, type_byte) {
            (Dialect::Redis, opcode::NO_EVICT) => ParseOutcome::Continue,
            (Dialect::Redis, opcode::TEMPLATE) => {
                let (template, fields) = (scan.number()?, scan.number()?);
                let fields: Result<_, _> = (0..fields).map(|_| scan.string()).collect();
                self.templates.insert(template, fields?);
                ParseOutcome::Continue
            }
            (Dialect::Redis, opcode::KEY_META) => {
                self.unread_value = Some(Layout::KeyMeta(scan.number()?));
                ParseOutcome::Item(ItemBody::Other("what modules keep with a key"))
            }
            (Dialect::Valkey, opcode::SLOT_IMPORT) => {
                self.unread_value = Some(Layout::SlotImport);
                ParseOutcome::Item(ItemBody::Other("slots that were being imported"))
            }
            _ => {
                let (mut kind, mut layout) = kind::layout_of(type_byte, self.dialect)
                    .ok_or(ParseError::UnknownType(type_byte))?;
                let key = scan.raw_string()?;
                key.decode(bytes, &mut self.key)?;
                if layout == Layout::Module {
                    kind = ValueKind::Module(kind::module_name(scan.number()?));
                }
                if let Layout::ByTemplate { template, fields } = &mut layout {
                    *template = scan.number()?;
                    *fields = self.templates.get(template).ok_or(MISSING_TEMPLATE)?.len() as u64;
                }
                self.unread_value = Some(layout);
                self.collection = kind.is_supported().then_some(kind);
                ParseOutcome::Item(ItemBody::Value { key, kind })
            }
        };
        Ok((outcome, scan.offset()))
    }

    /// Builds the public item from a parsed one, borrowing its strings from the buffers.
    #[inline]
    fn to_item(&self, parsed: ParsedItem) -> Item<'_> {
        let bytes = self.window.last_consumed(parsed.len);
        let (offset, database) = (parsed.offset, self.database);
        match parsed.body {
            ItemBody::Entry { key, value } => Item::Entry {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                value: value.bytes(bytes, &self.value),
                deadline_ms: parsed.deadline_ms,
            },
            ItemBody::LongString { key } => Item::LongString {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                deadline_ms: parsed.deadline_ms,
            },
            ItemBody::Aux { name, value } => Item::Aux {
                name: name.bytes(bytes, &self.key),
                value: value.bytes(bytes, &self.value),
            },
            ItemBody::Select => Item::Select(database),
            ItemBody::KeyCounts(counts) => Item::KeyCounts(counts),
            ItemBody::Value { key, kind } if kind.is_supported() => Item::Collection {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                deadline_ms: parsed.deadline_ms,
                kind,
            },
            ItemBody::Value { key, kind } => Item::Unsupported {
                offset,
                database,
                key: key.bytes(bytes, &self.key),
                kind,
            },
            ItemBody::Library(code) => Item::Library {
                code: code.bytes(bytes, &self.value),
            },
            ItemBody::LegacyFunctions => Item::LegacyFunctions { offset },
            ItemBody::Module(name) => Item::Module { offset, name },
            ItemBody::Other(description) => Item::Other {
                offset,
                description,
            },
        }
    }

    /// Verifies the checksum, if there is one.
    async fn read_checksum(&mut self) -> Result<()> {
        let computed = self.window.checksum();
        let mut has_checksum = false;
        if self.version >= MIN_CHECKSUM_VERSION {
            self.window.fill(CHECKSUM_BYTES).await?;
            let stored = self.window.buffered().first_chunk().copied();
            let stored = u64::from_le_bytes(stored.unwrap_or_default());
            if stored != 0 && stored != computed {
                let detail =
                    format!("checksum mismatch: stored {stored:016x}, computed {computed:016x}");
                return Err(self.window.corrupt(detail));
            }
            has_checksum = stored != 0;
            self.window.consume(CHECKSUM_BYTES);
        }
        self.file_end = Some(FileEnd {
            offset: self.window.offset(),
            has_checksum,
        });
        Ok(())
    }
}

/// Converts a stored expiry time to a deadline. Times before 1970 become 1, because 0 means no TTL.
fn to_deadline(ms: i64) -> u64 {
    ms.max(1) as u64
}
