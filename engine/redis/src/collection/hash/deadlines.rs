//! The deadlines of a hash's fields. They lie beside the fields, so the first one does not rewrite a large hash, and a hash
//! without any keeps the format that it had before there were deadlines.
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
use crate::collection::{Damaged, End, NoNodes, Nodes};

const PACKED_MARK: u8 = 0;
const HEADER_MARK: u8 = u8::MAX;
pub(in crate::collection) const DEADLINE_BYTES: usize = size_of::<u64>();

/// The earliest deadline of a field, given the record of a hash; 0 if no field has one.
#[inline]
pub fn first_field_deadline(record: &[u8], is_large: bool) -> u64 {
    let bytes = match (record, is_large) {
        ([PACKED_MARK, rest @ ..], false) => rest.first_chunk(),
        ([rest @ .., HEADER_MARK], true) => rest.last_chunk(),
        _ => None,
    };
    bytes.copied().map_or(0, u64::from_le_bytes)
}

/// The deadlines of at least one field.
#[derive(Clone, Debug)]
pub(in crate::collection) struct Deadlines {
    pub first_ms: u64,
    pub by_field: Layout,
    /// Empty while the hash is packed.
    pub by_time: Tree,
}

/// Reads the deadline at the start of `bytes`.
pub(in crate::collection) fn deadline_in(bytes: &[u8]) -> Result<u64, Damaged> {
    bytes
        .first_chunk()
        .copied()
        .map(u64::from_be_bytes)
        .ok_or(Damaged)
}

fn time_key(deadline_ms: u64, field: &[u8]) -> Vec<u8> {
    [&deadline_ms.to_be_bytes(), field].concat()
}

impl Deadlines {
    /// An empty set of deadlines in the layout of `fields`.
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

    /// Takes the deadlines off the front of a packed record.
    pub(super) fn split_packed(record: &mut Bytes) -> Result<Self, Damaged> {
        let mut decoder = Decoder::new(record);
        let first_ms = decoder.u8().and(decoder.u64()).ok_or(Damaged)?;
        let run = Run::decode(record.slice_ref(decoder.bytes().ok_or(Damaged)?))?;
        *record = record.slice_ref(decoder.rest());
        Ok(Self {
            first_ms,
            by_field: Layout::Packed(run),
            by_time: Tree::default(),
        })
    }

    pub(super) fn decode_large(decoder: &mut Decoder<'_>) -> Result<Self, Damaged> {
        Ok(Self {
            by_field: Layout::Large(Table::decode(decoder)?.into_second()),
            by_time: Tree::decode(decoder)?,
            first_ms: decoder.u64().ok_or(Damaged)?,
        })
    }

    /// Appends the start of a packed record, or the end of a header.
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

    /// An upper bound of what they add to a packed record.
    pub(super) fn packed_bytes(&self) -> usize {
        match &self.by_field {
            Layout::Packed(run) => run.size() + DEADLINE_BYTES + 4,
            Layout::Large(_) => 0,
        }
    }

    /// Moves packed deadlines into nodes, after `fields` have become large.
    pub(super) fn unpack(&mut self, fields: &mut Map) -> Result<(), Abort> {
        if let Layout::Packed(run) = std::mem::replace(self, Self::new(fields)).by_field {
            for (deadline_ms, field) in sorted(&run)? {
                self.insert(&NoNodes, &mut fields.buffer, &field, deadline_ms)?;
            }
        }
        Ok(())
    }

    /// The deadline of `field`; 0 if it has none.
    pub(super) fn get(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        field: &[u8],
    ) -> Result<u64, Abort> {
        let deadline = match &self.by_field {
            Layout::Packed(run) => find(run, field)?.map(|entry| deadline_in(entry.value.bytes)),
            Layout::Large(table) => table.get(nodes, buffer, field)?.as_deref().map(deadline_in),
        };
        Ok(deadline.unwrap_or(Ok(0))?)
    }

    /// Adds the deadline of a field that has none.
    pub(super) fn insert(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        field: &[u8],
        deadline_ms: u64,
    ) -> Result<(), Abort> {
        let value = deadline_ms.to_be_bytes();
        match &mut self.by_field {
            Layout::Packed(run) => {
                *run = run.splice(
                    run.end(End::Back),
                    &[(Part::inline(field), Part::inline(&value))],
                )
            }
            Layout::Large(table) => {
                table.insert(nodes, buffer, field, &value)?;
                self.by_time
                    .insert(nodes, buffer, &time_key(deadline_ms, field), &[])?;
            }
        }
        self.first_ms = self.first_ms.min(deadline_ms);
        Ok(())
    }

    /// Removes the deadline that `field` has. Returns whether any are left; if not, their nodes are gone too.
    pub(super) fn remove(
        &mut self,
        nodes: &dyn Nodes,
        buffer: &mut Buffer,
        field: &[u8],
        deadline_ms: u64,
    ) -> Result<bool, Abort> {
        match &mut self.by_field {
            Layout::Packed(run) => *run = run.splice(find(run, field)?.ok_or(Damaged)?.span, &[]),
            Layout::Large(table) => {
                table.remove(nodes, buffer, field)?;
                self.by_time
                    .remove(nodes, buffer, &time_key(deadline_ms, field))?;
                if table.len() == 0 {
                    table.destroy(nodes, buffer)?;
                }
            }
        }
        if deadline_ms == self.first_ms {
            self.first_ms = self.split_at(nodes, buffer, 0)?.1.unwrap_or(0);
        }
        Ok(self.first_ms != 0)
    }

    /// The number of deadlines up to `now_ms`, and the first one after it.
    pub(super) fn split_at(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        now_ms: u64,
    ) -> Result<(u64, Option<u64>), Abort> {
        let Layout::Packed(run) = &self.by_field else {
            let (count, _) =
                self.by_time
                    .rank(nodes, buffer, &now_ms.saturating_add(1).to_be_bytes())?;
            let next = self.in_order(nodes, buffer, count..count + 1)?.pop();
            return Ok((count, next.map(|(deadline_ms, _)| deadline_ms)));
        };
        let (mut count, mut next_ms) = (0, None);
        for entry in run.entries() {
            match deadline_in(entry?.value.bytes)? {
                at_ms if at_ms <= now_ms => count += 1,
                at_ms => next_ms = Some(at_ms.min(next_ms.unwrap_or(u64::MAX))),
            }
        }
        Ok((count, next_ms))
    }

    /// The deadlines at `ranks` with their fields, or only the first of them if the fields are long.
    pub(super) fn in_order(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        ranks: Range<u64>,
    ) -> Result<Vec<(u64, Bytes)>, Abort> {
        if let Layout::Packed(run) = &self.by_field {
            let all = sorted(run)?.into_iter();
            return Ok(all
                .take(ranks.end as usize)
                .skip(ranks.start as usize)
                .collect());
        }
        let page = self
            .by_time
            .contents(nodes, buffer, ranks)?
            .page(buffer, End::Front);
        let keys = page.finish(nodes, buffer)?.into_iter();
        keys.map(|(key, _)| Ok((deadline_in(&key)?, key.slice(DEADLINE_BYTES..))))
            .collect()
    }

    /// Loads the deadlines of these fields.
    pub(super) fn prefetch(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        fields: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        match &self.by_field {
            Layout::Packed(_) => Ok(()),
            Layout::Large(table) => table.prefetch(nodes, buffer, fields),
        }
    }

    /// Loads what it takes to remove them, once they are loaded themselves.
    pub(super) fn prefetch_removals(
        &self,
        nodes: &dyn Nodes,
        buffer: &Buffer,
        fields: impl Iterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let mut keys = Vec::new();
        for field in fields.take_while(|_| !self.by_time.is_empty()) {
            if let deadline_ms @ 1.. = self.get(nodes, buffer, field.as_ref())? {
                keys.push(time_key(deadline_ms, field.as_ref()));
            }
        }
        self.by_time.prefetch(nodes, buffer, &keys)
    }
}

fn sorted(run: &Run) -> Result<Vec<(u64, Bytes)>, Damaged> {
    let mut all = Vec::with_capacity(run.len());
    for entry in run.entries() {
        let entry = entry?;
        all.push((
            deadline_in(entry.value.bytes)?,
            run.bytes().slice_ref(entry.key.bytes),
        ));
    }
    sort_cold(&mut all, Ord::cmp);
    Ok(all)
}
