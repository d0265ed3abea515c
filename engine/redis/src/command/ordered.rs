//! SCANRANGE: keys in order, across all ranges.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;

use super::ReplyQuota;
use super::args::Args;
use super::keyspace::keys_of;
use super::{Command, KeySnapshot, Reply};
use crate::collection::Home;
use trilith_store::db::Range;
use trilith_store::{Result, Runtime, Storage};

/// The arguments of SCANRANGE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key; empty for the start of the keyspace.
    pub start: Bytes,
    /// The end, which is excluded; empty for the end of the keyspace.
    pub end: Bytes,
    /// The most keys to return.
    pub limit: Option<u64>,
    /// Whether the order is descending.
    pub is_reversed: bool,
}

pub(super) fn parse_scanrange(args: &mut Args<'_>) -> Result<Command, Reply> {
    let mut range = KeyRange {
        start: args.take(),
        end: args.take(),
        limit: None,
        is_reversed: false,
    };
    while let Some(word) = args.next() {
        if word.eq_ignore_ascii_case(b"limit") {
            let limit = u64::try_from(args.option_integer()?);
            range.limit = Some(limit.map_err(|_| Reply::SYNTAX)?);
        } else if word.eq_ignore_ascii_case(b"rev") {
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

    /// The part of this interval in one range, in internal keys.
    fn within(&self, home: Home) -> Range {
        let (first, behind) = keys_of(home);
        let end = match &self.end[..] {
            [] => behind.to_vec(),
            end => [&first, end].concat(),
        };
        Range {
            start: Some([&first, &self.start[..]].concat().into()),
            end: Some(end.into()),
            reverse: self.is_reversed,
        }
    }
}

/// The next key of a range, and that range's index among the scans.
type Next = (Bytes, u16);

/// The next key of each range, the next one in order first.
enum Heap {
    Rising(BinaryHeap<Reverse<Next>>),
    Falling(BinaryHeap<Next>),
}

impl Heap {
    fn push(&mut self, next: Next) {
        match self {
            Self::Rising(heap) => heap.push(Reverse(next)),
            Self::Falling(heap) => heap.push(next),
        }
    }

    fn pop(&mut self) -> Option<Next> {
        match self {
            Self::Rising(heap) => heap.pop().map(|Reverse(next)| next),
            Self::Falling(heap) => heap.pop(),
        }
    }
}

/// Merges the ranges. Keys that have expired by the time of their range are left out.
///
/// # Errors
/// Those of storage.
pub async fn keys_in_order<S: Storage, R: Runtime>(
    range: &KeyRange,
    homes: impl IntoIterator<Item = (Home, u64)>,
    mut quota: ReplyQuota,
    snapshot: &KeySnapshot<'_, S, R>,
) -> Result<Reply> {
    let limit = range.limit.unwrap_or(u64::MAX);
    let mut walks = Vec::new();
    let mut heap = if range.is_reversed {
        Heap::Falling(BinaryHeap::new())
    } else {
        Heap::Rising(BinaryHeap::new())
    };
    let is_empty = !range.end.is_empty() && range.start >= range.end;
    for (home, now_ms) in homes.into_iter().filter(|_| !is_empty) {
        let mut walk = snapshot.scan((home, now_ms), range.within(home))?;
        if let Some(key) = walk.next_alive().await? {
            heap.push((key, walks.len() as u16));
            walks.push(walk);
        }
    }
    let mut found = Vec::new();
    while (found.len() as u64) < limit
        && let Some((key, walk)) = heap.pop()
    {
        let key = Reply::Bulk(key);
        if let Err(refusal) = quota.charge(&key) {
            return Ok(refusal);
        }
        found.push(key);
        if let Some(key) = walks[usize::from(walk)].next_alive().await? {
            heap.push((key, walk));
        }
    }
    Ok(Reply::Array(found))
}
