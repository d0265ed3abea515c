//! Sorts a memtable's records by key, and the versions of a key from the newest to the oldest.
//!
//! A comparison that reads two records misses the processor's caches twice, and the keys of a store tend to begin
//! alike. So only numbers are compared: entries are sorted by a digit of their keys, and each group of equal digits by
//! the digit at which its keys begin to differ.

use std::ops::Range;

use crate::lsm::sstable::block::common_prefix;
use crate::memory::{Addr, Chunks};

/// Bytes of a key in one digit.
const DIGIT_BYTES: usize = 7;

/// How many entries ahead of a walk records are prefetched.
pub(super) const AHEAD: usize = 8;

/// A record's place in a run.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    /// The first digit of the key, which saves most comparisons from reading the record.
    pub digit: u64,
    pub addr: Addr,
}

/// The first bytes of a key, followed by its length up to one more: digits that differ order as their keys do.
#[inline]
pub(super) fn digit_of(key: &[u8]) -> u64 {
    match key.first_chunk::<8>() {
        Some(bytes) => u64::from_be_bytes(*bytes) & !0xff | 8,
        None => {
            let mut bytes = [0; 8];
            bytes[..key.len()].copy_from_slice(key);
            u64::from_be_bytes(bytes) | key.len() as u64
        }
    }
}

/// Sorts the entries of records in `chunks`.
pub(super) fn sort(chunks: &Chunks, entries: &mut [Entry]) {
    sort_by_digit(entries);
    // A stack in place of recursion, whose depth the keys would decide.
    let mut ties = Vec::new();
    for group in entries.chunk_by_mut(is_tie).filter(|group| group.len() > 1) {
        let first_digit = group[0].digit;
        ties.push((0..group.len(), 0));
        while let Some((tie, equal_bytes)) = ties.pop() {
            break_tie(chunks, group, tie, equal_bytes, &mut ties);
        }
        group.iter_mut().for_each(|entry| entry.digit = first_digit);
    }
}

/// Sorts the entries of a tie, whose keys agree in their first `equal_bytes`, by one more digit. Adds the ties that
/// remain to `ties`.
fn break_tie(
    chunks: &Chunks,
    entries: &mut [Entry],
    tie: Range<usize>,
    equal_bytes: usize,
    ties: &mut Vec<(Range<usize>, usize)>,
) {
    let mut start = tie.start;
    let entries = &mut entries[tie];
    let differ_at = first_difference(chunks, entries, equal_bytes);
    for entry in entries.iter_mut() {
        let record = chunks.record(entry.addr, 0);
        entry.digit = differ_at.map_or(!record.seq, |at| digit_of(&record.key[at..]));
    }
    sort_by_digit(entries);
    let Some(differ_at) = differ_at else { return };
    for group in entries.chunk_by(is_tie) {
        if group.len() > 1 {
            let digit_bytes = usize::from(group[0].digit as u8).min(DIGIT_BYTES);
            ties.push((start..start + group.len(), differ_at + digit_bytes));
        }
        start += group.len();
    }
}

/// The length of the prefix that all keys share, which is at least `from`; `None` if they are all one key.
fn first_difference(chunks: &Chunks, entries: &[Entry], from: usize) -> Option<usize> {
    let mut shared = &chunks.record(entries.first()?.addr, 0).key[from..];
    let mut longest = 0;
    for (at, entry) in entries.iter().enumerate() {
        if let Some(ahead) = entries.get(at + AHEAD) {
            chunks.prefetch_key(ahead.addr);
        }
        let key = &chunks.record(entry.addr, 0).key[from..];
        shared = &shared[..common_prefix(shared, key)];
        longest = longest.max(key.len());
    }
    (shared.len() < longest).then_some(from + shared.len())
}

fn sort_by_digit(entries: &mut [Entry]) {
    entries.sort_unstable_by_key(|entry| entry.digit);
}

fn is_tie(a: &Entry, b: &Entry) -> bool {
    a.digit == b.digit
}
