//! The expiry deadlines of a hash's fields. They are stored separately from the fields, so setting the first deadline does
//! not rewrite a large hash, and a hash without deadlines keeps its original format.
//!
//! ```text
//! packed record = 0 · earliest u64 · (run of field, deadline) bytes · run of field, value
//! header        = ... · table of the fields · table of field, deadline · tree of deadline · field · earliest u64 · 255
//! ```
//!
//! No other packed hash begins with 0, and no other header of a hash ends with 255. Deadlines in runs are big-endian.

use std::ops::Range;

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::sorted::sort_cold;

use crate::collection::buffer::Buffer;
use crate::collection::map::{Layout, Map, find};
use crate::collection::run::{Part, Run};
use crate::collection::table::Table;
use crate::collection::tree::Tree;
use crate::collection::{Chunks, Corrupt, End, NoChunks};

const PACKED_MARK: u8 = 0;
const HEADER_MARK: u8 = u8::MAX;
pub(in crate::collection) const DEADLINE_BYTES: usize = size_of::<u64>();

/// Returns the earliest field deadline in a hash's record; 0 if no field has one.
#[inline]
pub fn first_field_deadline(record: &[u8], is_large: bool) -> u64 {
    let bytes = match (record, is_large) {
        ([PACKED_MARK, rest @ ..], false) => rest.first_chunk(),
        ([rest @ .., HEADER_MARK], true) => rest.last_chunk(),
        _ => None,
    };
    bytes.copied().map_or(0, u64::from_le_bytes)
}

/// The field deadlines of a hash, indexed by field and by time. Exists only while at least one field has a deadline.
#[derive(Clone, Debug)]
pub(in crate::collection) struct Deadlines {
    pub first_ms: u64,
    pub by_field: Layout,
    /// Empty while the hash is packed.
    pub by_time: Tree,
}

/// Reads the deadline at the start of `bytes`.
pub(in crate::collection) fn decode_deadline(bytes: &[u8]) -> Result<u64, Corrupt> {
    let bytes = bytes.first_chunk().ok_or(Corrupt)?;
    Ok(u64::from_be_bytes(*bytes))
}

fn time_key(deadline_ms: u64, field: &[u8]) -> Vec<u8> {
    [&deadline_ms.to_be_bytes(), field].concat()
}

impl Deadlines {
    /// Creates an empty set of deadlines with the same layout as `fields`.
    pub(super) fn new(fields: &mut Map) -> Self {
        Self {
            first_ms: u64::MAX,
            by_field: match &fields.layout {
                Layout::Packed(_) => Layout::Packed(Run::default()),
                Layout::Large(table) => Layout::Large(table.new_second(&mut fields.buffer)),
            },
            by_time: Tree::default(),
        }
    }

    /// Splits the deadlines off the front of a packed record.
    pub(super) fn split_packed(record: &mut Bytes) -> Result<Self, Corrupt> {
        let mut decoder = Decoder::new(record);
        let first_ms = decoder.u8().and(decoder.u64()).ok_or(Corrupt)?;
        let run = Run::decode(record.slice_ref(decoder.bytes().ok_or(Corrupt)?))?;
        *record = record.slice_ref(decoder.rest());
        Ok(Self {
            first_ms,
            by_field: Layout::Packed(run),
            by_time: Tree::default(),
        })
    }

    pub(super) fn decode_large(decoder: &mut Decoder<'_>) -> Result<Self, Corrupt> {
        Ok(Self {
            by_field: Layout::Large(Table::decode(decoder)?.into_second()),
            by_time: Tree::decode(decoder)?,
            first_ms: decoder.u64().ok_or(Corrupt)?,
        })
    }

    /// Encodes the deadlines as the prefix of a packed record, or the suffix of a header.
    pub(in crate::collection) fn encode(&self, out: &mut Vec<u8>) {
        match &self.by_field {
            Layout::Packed(run) => {
                out.push(PACKED_MARK);
                out.extend_from_slice(&self.first_ms.to_le_bytes());
                put_bytes(out, run.bytes());
            }
            Layout::Large(table) => {
                table.encode(out);
                self.by_time.encode(out);
                out.extend_from_slice(&self.first_ms.to_le_bytes());
                out.push(HEADER_MARK);
            }
        }
    }

    /// The number of fields that have a deadline.
    pub(super) fn len(&self) -> u64 {
        match &self.by_field {
            Layout::Packed(run) => run.len() as u64,
            Layout::Large(table) => table.len(),
        }
    }

    /// An upper bound on the bytes that the deadlines add to a packed record.
    pub(super) fn packed_bytes(&self) -> usize {
        match &self.by_field {
            Layout::Packed(run) => run.size() + DEADLINE_BYTES + 4,
            Layout::Large(_) => 0,
        }
    }

    /// Moves packed deadlines into chunks, after `fields` has been converted to the large layout.
    pub(super) fn unpack(&mut self, fields: &mut Map) -> Result<(), Abort> {
        if let Layout::Packed(run) = std::mem::replace(self, Self::new(fields)).by_field {
            for (deadline_ms, field) in sorted_deadlines(&run)? {
                self.insert(&NoChunks, &mut fields.buffer, &field, deadline_ms)?;
            }
        }
        Ok(())
    }

    /// The deadline of `field`; 0 if it has none.
    pub(super) fn get(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        field: &[u8],
    ) -> Result<u64, Abort> {
        let deadline = match &self.by_field {
            Layout::Packed(run) => {
                find(run, field)?.map(|entry| decode_deadline(entry.value.bytes))
            }
            Layout::Large(table) => table
                .get(chunks, buffer, field)?
                .as_deref()
                .map(decode_deadline),
        };
        Ok(deadline.unwrap_or(Ok(0))?)
    }

    /// Adds the deadline of a field that has none.
    pub(super) fn insert(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        field: &[u8],
        deadline_ms: u64,
    ) -> Result<(), Abort> {
        let value = deadline_ms.to_be_bytes();
        match &mut self.by_field {
            Layout::Packed(run) => {
                let pair = (Part::inline(field), Part::inline(&value));
                *run = run.splice(run.end(End::Back), &[pair]);
            }
            Layout::Large(table) => {
                table.insert(chunks, buffer, field, &value)?;
                let key = time_key(deadline_ms, field);
                self.by_time.insert(chunks, buffer, &key, &[])?;
            }
        }
        self.first_ms = self.first_ms.min(deadline_ms);
        Ok(())
    }

    /// Removes the existing deadline of `field`. Returns whether any deadlines remain; if not, their chunks are freed too.
    pub(super) fn remove(
        &mut self,
        chunks: &dyn Chunks,
        buffer: &mut Buffer,
        field: &[u8],
        deadline_ms: u64,
    ) -> Result<bool, Abort> {
        match &mut self.by_field {
            Layout::Packed(run) => *run = run.splice(find(run, field)?.ok_or(Corrupt)?.span, &[]),
            Layout::Large(table) => {
                table.remove(chunks, buffer, field)?;
                let key = time_key(deadline_ms, field);
                self.by_time.remove(chunks, buffer, &key)?;
                if table.len() == 0 {
                    table.destroy(chunks, buffer)?;
                }
            }
        }
        if deadline_ms == self.first_ms {
            self.first_ms = self.split_at(chunks, buffer, 0)?.1.unwrap_or(0);
        }
        Ok(self.first_ms != 0)
    }

    /// Returns the number of deadlines at or before `now_ms`, and the first later deadline.
    pub(super) fn split_at(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        now_ms: u64,
    ) -> Result<(u64, Option<u64>), Abort> {
        let Layout::Packed(run) = &self.by_field else {
            let key = now_ms.saturating_add(1).to_be_bytes();
            let (count, _) = self.by_time.rank(chunks, buffer, &key)?;
            let next = self.range(chunks, buffer, count..count + 1)?.pop();
            return Ok((count, next.map(|(deadline_ms, _)| deadline_ms)));
        };
        let (mut count, mut next_ms) = (0, None);
        for entry in run.entries() {
            match decode_deadline(entry?.value.bytes)? {
                at_ms if at_ms <= now_ms => count += 1,
                at_ms => next_ms = Some(at_ms.min(next_ms.unwrap_or(u64::MAX))),
            }
        }
        Ok((count, next_ms))
    }

    /// Returns the deadlines at `ranks` in time order, with their fields. May return only a prefix if the field names are
    /// long.
    pub(super) fn range(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<Vec<(u64, Bytes)>, Abort> {
        if let Layout::Packed(run) = &self.by_field {
            let prefix = sorted_deadlines(run)?.into_iter().take(ranks.end as usize);
            return Ok(prefix.skip(ranks.start as usize).collect());
        }
        let contents = self.by_time.contents(chunks, buffer, ranks)?;
        let page = contents.page(buffer, End::Front);
        let keys = page.finish(chunks, buffer)?.into_iter();
        keys.map(|(key, _)| Ok((decode_deadline(&key)?, key.slice(DEADLINE_BYTES..))))
            .collect()
    }

    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        fields: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        match &self.by_field {
            Layout::Packed(_) => Ok(()),
            Layout::Large(table) => table.prefetch(chunks, buffer, fields),
        }
    }

    /// Prefetches the chunks needed to remove the deadlines of `fields`. Call it after [`Self::prefetch`].
    pub(super) fn prefetch_removals(
        &self,
        chunks: &dyn Chunks,
        buffer: &Buffer,
        fields: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let mut keys = Vec::new();
        for field in fields.take_while(|_| !self.by_time.is_empty()) {
            if let deadline_ms @ 1.. = self.get(chunks, buffer, field.as_ref())? {
                keys.push(time_key(deadline_ms, field.as_ref()));
            }
        }
        self.by_time.prefetch(chunks, buffer, &keys)
    }
}

fn sorted_deadlines(run: &Run) -> Result<Vec<(u64, Bytes)>, Corrupt> {
    let mut all = Vec::with_capacity(run.len());
    for entry in run.entries() {
        let entry = entry?;
        let field = run.bytes().slice_ref(entry.key.bytes);
        all.push((decode_deadline(entry.value.bytes)?, field));
    }
    sort_cold(&mut all, Ord::cmp);
    Ok(all)
}
