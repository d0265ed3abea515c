//! Sorts a memtable's records by key, and the versions of a key from the newest to the oldest.
//!
//! Comparing two records causes two CPU cache misses, and keys tend to share prefixes. So, as in an MSD radix sort, only
//! integers are compared: entries are sorted by the first digit (7 bytes) of their keys, and each group of ties by the
//! digit at which its keys start to differ.

use std::ops::Range;

use crate::lsm::sstable::block::common_prefix;
use crate::memory::{Addr, SharedChunks};

/// The number of key bytes in one radix digit.
const DIGIT_BYTES: usize = 7;

/// The number of entries by which prefetching runs ahead of an iteration.
pub(super) const PREFETCH_DISTANCE: usize = 8;

/// A reference to a record in a sorted run.
#[derive(Clone, Copy)]
pub(super) struct Entry {
    /// The key's first radix digit, which lets most comparisons avoid reading the record.
    pub digit: u64,
    pub addr: Addr,
}

/// Returns the key's first radix digit: its first 7 bytes, followed by its length capped at 8. If two digits differ, they
/// order like their keys.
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
pub(super) fn sort(chunks: &SharedChunks, entries: &mut [Entry]) {
    sort_by_digit(entries);
    // Use an explicit stack, because the recursion depth would depend on the keys.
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

/// Sorts tied entries, whose keys share their first `equal_bytes`, by the next digit. Pushes the remaining ties onto
/// `ties`.
fn break_tie(
    chunks: &SharedChunks,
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

/// Returns the length of the keys' common prefix, which is at least `from`, or `None` if all keys are equal.
fn first_difference(chunks: &SharedChunks, entries: &[Entry], from: usize) -> Option<usize> {
    let mut shared = &chunks.record(entries.first()?.addr, 0).key[from..];
    let mut longest = 0;
    for (at, entry) in entries.iter().enumerate() {
        if let Some(ahead) = entries.get(at + PREFETCH_DISTANCE) {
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
