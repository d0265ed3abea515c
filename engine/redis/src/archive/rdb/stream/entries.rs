//! The entries of one listpack.
//!
//! ```text
//! live count · deleted count · number of shared fields · shared fields · 0
//! for each entry: flags · ms - base · sequence - base · content · number of the entry's elements before this one
//! content: the values of the shared fields, or a count and so many fields with their values
//! ```

use bytes::Bytes;

use super::super::listpack::{self, BackLength, Builder, Element};
use super::super::scan::Stop;
use super::{Entry, Id};

const DELETED: i64 = 1;
const SHARES_FIELDS: i64 = 2;
/// The flags and both parts of the ID.
const HEAD_ELEMENTS: usize = 3;

const MALFORMED: Stop = Stop::Damage("malformed stream entries");

/// The defaults of Redis's `stream-node-max-entries` and `stream-node-max-bytes`.
pub(crate) const MAX_BLOCK_ENTRIES: u64 = 100;
pub(crate) const MAX_BLOCK_BYTES: u64 = 4096;

/// How many entries with these fields and values Redis keeps in one listpack.
pub(crate) fn block_len(fields: &[Bytes]) -> u64 {
    // The listpack's header and end mark, and four small integers.
    const BLOCK_OVERHEAD: u64 = 15;
    const ENTRY_OVERHEAD: u64 = 8;
    let [names, values] = [0, 1].map(|first| {
        let words = fields.iter().skip(first).step_by(2);
        words
            .map(|word| listpack::string_bytes(word.len()) as u64)
            .sum::<u64>()
    });
    // Redis tests whether the next entry fits by its unencoded size.
    let unencoded: u64 = fields.iter().map(|word| word.len() as u64).sum();
    let room = MAX_BLOCK_BYTES.saturating_sub(BLOCK_OVERHEAD + names + unencoded);
    room.div_ceil(ENTRY_OVERHEAD + values)
        .clamp(1, MAX_BLOCK_ENTRIES)
}

/// The listpack of `entries`. The ID of `first` is the base, and its fields are the shared ones.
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
        let shares = fields.iter().step_by(2).eq(shared());
        pack.integer(if shares { SHARES_FIELDS } else { 0 });
        pack.integer(id.ms.wrapping_sub(first.id.ms) as i64);
        pack.integer(id.sequence.wrapping_sub(first.id.sequence) as i64);
        let content_elements = if shares {
            for value in fields.iter().skip(1).step_by(2) {
                pack.string(value);
            }
            fields.len() / 2
        } else {
            pack.integer((fields.len() / 2) as i64);
            for word in fields {
                pack.string(word);
            }
            fields.len() + 1
        };
        pack.integer((HEAD_ELEMENTS + content_elements) as i64);
    }
    pack.finish()
}

/// The entries of a listpack that are not marked as deleted.
pub(super) fn decode(base: Id, pack: &Bytes) -> Result<Vec<Entry>, Stop> {
    let mut elements = Elements(listpack::read(pack)?.into_iter());
    let (live, deleted, shared) = (elements.count()?, elements.count()?, elements.count()?);
    let shared = elements.strings(shared)?;
    elements.integer()?;
    let mut entries = Vec::new();
    for _ in 0..live + deleted {
        entries.extend(elements.entry(base, &shared)?);
    }
    if entries.len() != live || elements.0.next().is_some() {
        return Err(MALFORMED);
    }
    Ok(entries)
}

struct Elements(std::vec::IntoIter<Element>);

impl Elements {
    /// The next entry, unless it is marked as deleted.
    fn entry(&mut self, base: Id, shared: &[Bytes]) -> Result<Option<Entry>, Stop> {
        let flags = self.integer()?;
        let ms = base.ms.wrapping_add_signed(self.integer()?);
        let id = Id::new(ms, base.sequence.wrapping_add_signed(self.integer()?));
        let fields = if flags & SHARES_FIELDS == 0 {
            let pairs = self.count()?;
            self.strings(2 * pairs)?
        } else {
            let pairs = shared.iter().zip(self.strings(shared.len())?);
            pairs
                .flat_map(|(field, value)| [field.clone(), value])
                .collect()
        };
        self.integer()?;
        if fields.is_empty() {
            return Err(MALFORMED);
        }
        Ok((flags & DELETED == 0).then_some(Entry { id, fields }))
    }

    fn integer(&mut self) -> Result<i64, Stop> {
        self.0.next().ok_or(MALFORMED)?.integer().ok_or(MALFORMED)
    }

    /// A count, which cannot exceed the number of elements that are left.
    fn count(&mut self) -> Result<usize, Stop> {
        let count = usize::try_from(self.integer()?).ok();
        count
            .filter(|&count| count <= self.0.len())
            .ok_or(MALFORMED)
    }

    fn strings(&mut self, count: usize) -> Result<Vec<Bytes>, Stop> {
        (0..count)
            .map(|_| self.0.next().map(Element::into_bytes).ok_or(MALFORMED))
            .collect()
    }
}
