//! The encoding of stream entries in a listpack.
//!
//! ```text
//! live count · deleted count · number of shared fields · shared fields · 0
//! for each entry: flags · ms - base · sequence - base · content · number of the entry's elements before this one
//! content: the values of the shared fields, or a count and so many fields with their values
//! ```

use bytes::Bytes;
use trilith_store::record::MAX_VALUE_BYTES;

use super::super::listpack::{self, BackLength, Builder, Element};
use super::super::packed::{PackedReader, Packing};
use super::super::scan::{ParseError, Scanner};
use super::{Entry, Id};

const DELETED: i64 = 1;
const SHARES_FIELDS: i64 = 2;
/// The elements that start an entry: the flags and both parts of the ID. The listpack's header starts with as many counts.
const PREFIX_ELEMENTS: usize = 3;

/// Shorter strings are copied, so that they do not keep a whole buffer alive.
const MIN_SHARED_BYTES: usize = 16 << 10;

const MALFORMED: ParseError = ParseError::Corrupt("malformed stream entries");

/// The defaults of Redis's `stream-node-max-entries` and `stream-node-max-bytes`.
pub(crate) const MAX_BLOCK_ENTRIES: u64 = 100;
pub(crate) const MAX_BLOCK_BYTES: u64 = 4096;

/// Returns how many entries with these fields and values Redis stores in one listpack.
pub(crate) fn block_len(fields: &[Bytes]) -> u64 {
    // The listpack's header and terminator, and four small integers.
    const BLOCK_OVERHEAD: u64 = 15;
    const ENTRY_OVERHEAD: u64 = 8;
    let size = |string: &Bytes| listpack::string_bytes(string.len()) as u64;
    let names: u64 = fields.iter().step_by(2).map(size).sum();
    let values: u64 = fields.iter().skip(1).step_by(2).map(size).sum();
    // Redis tests whether the next entry fits by its unencoded size.
    let unencoded: u64 = fields.iter().map(|string| string.len() as u64).sum();
    let available = MAX_BLOCK_BYTES.saturating_sub(BLOCK_OVERHEAD + names + unencoded);
    let len = available.div_ceil(ENTRY_OVERHEAD + values);
    len.clamp(1, MAX_BLOCK_ENTRIES)
}

/// Encodes `entries` as a listpack. `first` supplies the base ID and the shared fields.
pub(super) fn encode(first: &Entry, entries: &[Entry], form: BackLength) -> Vec<u8> {
    let shared = || first.fields.iter().step_by(2);
    let mut pack = Builder::new(form);
    pack.integer(entries.len() as i64);
    pack.integer(0);
    pack.integer(shared().len() as i64);
    for field in shared() {
        pack.string(field);
    }
    pack.integer(0);
    for Entry { id, fields } in entries {
        let shares_fields = fields.iter().step_by(2).eq(shared());
        pack.integer(if shares_fields { SHARES_FIELDS } else { 0 });
        pack.integer(id.ms.wrapping_sub(first.id.ms) as i64);
        pack.integer(id.sequence.wrapping_sub(first.id.sequence) as i64);
        let content_elements = if shares_fields {
            for value in fields.iter().skip(1).step_by(2) {
                pack.string(value);
            }
            fields.len() / 2
        } else {
            pack.integer((fields.len() / 2) as i64);
            for string in fields {
                pack.string(string);
            }
            fields.len() + 1
        };
        pack.integer((PREFIX_ELEMENTS + content_elements) as i64);
    }
    pack.finish()
}

/// Reads the entries of one listpack.
#[derive(Debug)]
pub(super) struct Block {
    base: Id,
    packed: PackedReader,
    /// `None` until the header has been read.
    header: Option<Header>,
    /// The elements read so far of the header or the next entry, and their size in memory.
    elements: Vec<Element>,
    element_bytes: usize,
}

#[derive(Debug)]
struct Header {
    live_left: usize,
    deleted_left: usize,
    shared_fields: Vec<Bytes>,
}

impl Block {
    /// Reads the base ID, and opens the listpack that follows it.
    pub(super) fn open(scan: &mut Scanner<'_>) -> Result<Self, ParseError> {
        let base = <[u8; 16]>::try_from(&scan.string()?[..]);
        let base =
            base.map_err(|_| ParseError::Corrupt("stream listpack key is not a valid ID"))?;
        Ok(Self {
            base: Id::from_bytes(base),
            packed: PackedReader::open(Packing::Listpack, scan)?,
            header: None,
            elements: Vec::new(),
            element_bytes: 0,
        })
    }

    /// Returns the next entry that is not marked as deleted, or `None` after the last. Can be retried after
    /// [`ParseError::Incomplete`].
    pub(super) fn next(&mut self, scan: &mut Scanner<'_>) -> Result<Option<Entry>, ParseError> {
        loop {
            let Some(header) = &self.header else {
                self.header = Some(self.read_header(scan)?);
                continue;
            };
            if header.live_left == 0 && header.deleted_left == 0 {
                return self.packed.next(scan)?.map_or(Ok(None), |_| Err(MALFORMED));
            }
            if let Some(entry) = self.read_entry(scan, header.shared_fields.len())? {
                return Ok(Some(entry));
            }
        }
    }

    fn read_header(&mut self, scan: &mut Scanner<'_>) -> Result<Header, ParseError> {
        self.buffer_elements(scan, PREFIX_ELEMENTS)?;
        Ok(Header {
            live_left: self.count(0)?,
            deleted_left: self.count(1)?,
            shared_fields: self.take_strings(scan, PREFIX_ELEMENTS, self.count(2)?)?,
        })
    }

    /// Reads an entry, and returns it unless it is marked as deleted.
    fn read_entry(
        &mut self,
        scan: &mut Scanner<'_>,
        shared_count: usize,
    ) -> Result<Option<Entry>, ParseError> {
        self.buffer_elements(scan, PREFIX_ELEMENTS + 1)?;
        let flags = self.integer(0)?;
        let ms = self.base.ms.wrapping_add_signed(self.integer(1)?);
        let id = Id::new(ms, self.base.sequence.wrapping_add_signed(self.integer(2)?));
        let mut fields = match flags & SHARES_FIELDS {
            0 => self.take_strings(scan, PREFIX_ELEMENTS + 1, 2 * self.count(PREFIX_ELEMENTS)?)?,
            _ => self.take_strings(scan, PREFIX_ELEMENTS, shared_count)?,
        };
        let header = self.header.as_mut().filter(|_| !fields.is_empty());
        let header = header.ok_or(MALFORMED)?;
        if flags & DELETED != 0 {
            header.deleted_left = header.deleted_left.checked_sub(1).ok_or(MALFORMED)?;
            return Ok(None);
        }
        header.live_left = header.live_left.checked_sub(1).ok_or(MALFORMED)?;
        if flags & SHARES_FIELDS != 0 {
            let pairs = header.shared_fields.iter().zip(fields);
            fields = Vec::from_iter(pairs.flat_map(|(field, value)| [field.clone(), value]));
        }
        Ok(Some(Entry { id, fields }))
    }

    /// Reads elements until `len` are buffered.
    fn buffer_elements(&mut self, scan: &mut Scanner<'_>, len: usize) -> Result<(), ParseError> {
        while self.elements.len() < len {
            let mut element = self.packed.next(scan)?.ok_or(MALFORMED)?;
            self.element_bytes += size_of::<Element>();
            if let Element::String(string) = &mut element {
                self.element_bytes += string.len();
                if string.len() < MIN_SHARED_BYTES {
                    *string = Bytes::copy_from_slice(string);
                }
            }
            scan.check_element(self.element_bytes)?;
            self.elements.push(element);
        }
        Ok(())
    }

    /// Completes the header or an entry, and returns its `len` strings, which start at element `first` and precede a final
    /// integer.
    fn take_strings(
        &mut self,
        scan: &mut Scanner<'_>,
        first: usize,
        len: usize,
    ) -> Result<Vec<Bytes>, ParseError> {
        self.buffer_elements(scan, first + len + 1)?;
        self.integer(first + len)?;
        self.element_bytes = 0;
        let strings = self.elements.drain(..).skip(first).take(len);
        Ok(strings.map(Element::into_bytes).collect())
    }

    fn integer(&self, index: usize) -> Result<i64, ParseError> {
        self.elements[index].integer().ok_or(MALFORMED)
    }

    /// Parses the element at `index` as a count, which cannot exceed the maximum length of a listpack.
    fn count(&self, index: usize) -> Result<usize, ParseError> {
        let count = usize::try_from(self.integer(index)?).map_err(|_| MALFORMED)?;
        (count <= MAX_VALUE_BYTES).then_some(count).ok_or(MALFORMED)
    }
}
