//! SCANRANGE: lists keys in order, across all ranges.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;

use crate::collection::Namespace;
use crate::command::keyspace::key_record_bounds;
use crate::command::parse::args::Args;
use crate::command::{Command, KeySnapshot, Reply, ReplyQuota};
use trilith_store::db::Range;
use trilith_store::{Result, Runtime, Storage};

/// The arguments of SCANRANGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The inclusive start; empty for the start of the keyspace.
    pub start: Bytes,
    /// The exclusive end; empty for the end of the keyspace.
    pub end: Bytes,
    /// The maximum number of keys to return.
    pub limit: Option<u64>,
    /// Whether the order is descending.
    pub is_reversed: bool,
}

pub(crate) fn parse_scanrange(args: &mut Args<'_>) -> Result<Command, Reply> {
    let mut range = KeyRange {
        start: args.take(),
        end: args.take(),
        limit: None,
        is_reversed: false,
    };
    while let Some(arg) = args.next() {
        if arg.eq_ignore_ascii_case(b"limit") {
            let limit = u64::try_from(args.option_integer()?);
            range.limit = Some(limit.map_err(|_| Reply::SYNTAX)?);
        } else if arg.eq_ignore_ascii_case(b"rev") {
            range.is_reversed = true;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(Command::ScanRange(range))
}

impl KeyRange {
    /// Whether a key lies in this interval.
    pub fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.start && (self.end.is_empty() || *key < *self.end)
    }

    /// Converts this interval to a range of internal keys in `namespace`.
    fn to_internal_range(&self, namespace: Namespace) -> Range {
        let (prefix, prefix_end) = key_record_bounds(namespace);
        let end = match &self.end[..] {
            [] => prefix_end.to_vec(),
            end => [&prefix, end].concat(),
        };
        Range {
            start: Some([&prefix, &self.start[..]].concat().into()),
            end: Some(end.into()),
            reverse: self.is_reversed,
        }
    }
}

/// A scan's next key, and the index of that scan.
type HeapEntry = (Bytes, u16);

/// A merge heap that holds the next key of each scan, and pops them in scan order.
enum MergeHeap {
    Ascending(BinaryHeap<Reverse<HeapEntry>>),
    Descending(BinaryHeap<HeapEntry>),
}

impl MergeHeap {
    fn push(&mut self, next: HeapEntry) {
        match self {
            Self::Ascending(heap) => heap.push(Reverse(next)),
            Self::Descending(heap) => heap.push(next),
        }
    }

    fn pop(&mut self) -> Option<HeapEntry> {
        match self {
            Self::Ascending(heap) => heap.pop().map(|Reverse(next)| next),
            Self::Descending(heap) => heap.pop(),
        }
    }
}

/// Returns the keys of `range` in order, by merging one scan per namespace. Omits keys that have expired by their range's
/// clock.
///
/// # Errors
/// On a storage error.
pub async fn keys_in_order<S: Storage, R: Runtime>(
    range: &KeyRange,
    namespaces: impl IntoIterator<Item = (Namespace, u64)>,
    mut quota: ReplyQuota,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Reply> {
    let limit = range.limit.unwrap_or(u64::MAX);
    let mut scans = Vec::new();
    let mut heap = match range.is_reversed {
        true => MergeHeap::Descending(BinaryHeap::new()),
        false => MergeHeap::Ascending(BinaryHeap::new()),
    };
    let is_empty = !range.end.is_empty() && range.start >= range.end;
    for (namespace, now_ms) in namespaces.into_iter().filter(|_| !is_empty) {
        let mut scan = snapshot.scan((namespace, now_ms), range.to_internal_range(namespace))?;
        if let Some(key) = scan.next_live().await? {
            heap.push((key, scans.len() as u16));
            scans.push(scan);
        }
    }
    let mut found = Vec::new();
    while (found.len() as u64) < limit
        && let Some((key, scan_index)) = heap.pop()
    {
        let key = Reply::Bulk(key);
        if let Err(rejection) = quota.charge(&key) {
            return Ok(rejection);
        }
        found.push(key);
        if let Some(key) = scans[usize::from(scan_index)].next_live().await? {
            heap.push((key, scan_index));
        }
    }
    Ok(Reply::Array(found))
}
