//! The layout of a record in words of eight bytes: `seq << 8 | kind`; lengths and flags; the deadline if there is one;
//! the key, padded with zeroes; the value, padded. Bytes keep their order in memory, so a record that does not change
//! any more can be borrowed as a slice.

use std::sync::atomic::{AtomicU64, Ordering};

use super::probe::prefetch;
use crate::record::{Kind, Record};

/// Where a record lies: counted in words from the arena's start. Below 2^46, unless the record has spilled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Addr(u64);

impl Addr {
    /// Marks the index of a spilled record.
    const SPILLED: u64 = 1 << 63;

    pub(super) fn of_spilled(index: usize) -> Self {
        Self(Self::SPILLED | index as u64)
    }

    /// Its index among the spilled records of its set, unless it lies in the arena.
    #[inline]
    pub(super) fn spilled(self) -> Option<usize> {
        (self.0 & Self::SPILLED != 0).then_some((self.0 & !Self::SPILLED) as usize)
    }

    pub(super) fn new(index: usize) -> Self {
        Self(index as u64)
    }

    pub(super) fn from_raw(raw: u64) -> Self {
        Self(raw)
    }

    /// The number behind it, for packing addresses.
    pub fn raw(self) -> u64 {
        self.0
    }

    #[inline]
    pub(super) fn index(self) -> usize {
        // Made from an index, so it fits one.
        self.0 as usize
    }
}

/// Words in a cache line.
const LINE_WORDS: usize = 8;

const HAS_DEADLINE: u64 = 1 << 48;
/// A newer version of the key lies in the same memtable. The only bit that changes after a record is written.
pub(super) const SUPERSEDED: u64 = 1 << 49;

/// The first two words of a record, which say how long it is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) seq_and_kind: u64,
    pub(super) lengths: u64,
}

impl Header {
    pub(super) fn of(record: &Record<'_>) -> Self {
        let flags = if record.deadline_ms == 0 {
            0
        } else {
            HAS_DEADLINE
        };
        Self {
            seq_and_kind: record.seq << 8 | u64::from(record.kind.to_u8()),
            lengths: record.value.len() as u64 | (record.key.len() as u64) << 32 | flags,
        }
    }

    #[inline]
    pub(super) fn seq(self) -> u64 {
        self.seq_and_kind >> 8
    }

    /// `None` only for the invalid bytes that a race can leave.
    #[inline]
    pub(super) fn kind(self) -> Option<Kind> {
        Kind::from_u8(self.seq_and_kind as u8)
    }

    #[inline]
    pub(super) fn key_len(self) -> usize {
        usize::from((self.lengths >> 32) as u16)
    }

    #[inline]
    pub(super) fn value_len(self) -> usize {
        self.lengths as u32 as usize
    }

    #[inline]
    pub(super) fn has_deadline(self) -> bool {
        self.lengths & HAS_DEADLINE != 0
    }

    #[inline]
    pub(super) fn is_superseded(self) -> bool {
        self.lengths & SUPERSEDED != 0
    }

    #[inline]
    pub(super) fn key_at(self) -> usize {
        2 + usize::from(self.has_deadline())
    }

    #[inline]
    pub(super) fn value_at(self) -> usize {
        self.key_at() + self.key_len().div_ceil(8)
    }

    /// The whole record's length in words.
    #[inline]
    pub(super) fn words(self) -> usize {
        self.value_at() + self.value_len().div_ceil(8)
    }
}

/// The bytes behind the last whole word, one to seven, padded with zeroes. Words keep bytes in memory's order.
#[inline]
pub(super) fn padded_rest(bytes: &[u8]) -> u64 {
    // No copy of a variable length: it would be a call, and reading its result back as a word stalls the processor.
    let word = match bytes.last_chunk::<8>() {
        Some(last) => u64::from_le_bytes(*last) >> (64 - 8 * (bytes.len() % 8)),
        None => bytes
            .iter()
            .rfold(0, |word, &byte| word << 8 | u64::from(byte)),
    };
    word.to_le()
}

#[inline]
pub(super) fn store_bytes(words: &[AtomicU64], bytes: &[u8]) {
    let (whole, rest) = bytes.as_chunks::<8>();
    for (word, bytes) in words.iter().zip(whole) {
        word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
    }
    if !rest.is_empty() {
        words[whole.len()].store(padded_rest(bytes), Ordering::Relaxed);
    }
}

#[inline]
pub(super) fn load_bytes(words: &[AtomicU64], len: usize, out: &mut Vec<u8>) {
    let words = &words[..len.div_ceil(8)];
    // A probe has prefetched the first lines. The others of a long value miss the cache together, not in turn.
    let mut ahead = 2 * LINE_WORDS;
    while let Some(word) = words.get(ahead) {
        prefetch(word.as_ptr().cast_const().cast());
        ahead += LINE_WORDS;
    }
    out.reserve_exact(len);
    let start = out.len();
    let (whole, rest) = (len / 8, len % 8);
    let load = |i: usize| words[i].load(Ordering::Relaxed);
    // SAFETY: `len` bytes behind `start` are reserved, and all of them are written before the length
    // is set: eight by each whole word, `rest` by the last.
    unsafe {
        let to = out.as_mut_ptr().add(start);
        for (i, word) in words[..whole].iter().enumerate() {
            let word = word.load(Ordering::Relaxed);
            to.add(i * 8).cast::<u64>().write_unaligned(word);
        }
        if rest != 0 && whole != 0 {
            // The last eight bytes lie across two words: one store, where a copy would be a call.
            let (low, high) = (u64::from_le(load(whole - 1)), u64::from_le(load(whole)));
            let word = low >> (8 * rest) | high << (64 - 8 * rest);
            to.add(len - 8).cast::<u64>().write_unaligned(word.to_le());
        } else if rest != 0 {
            let word = load(0).to_ne_bytes();
            std::ptr::copy_nonoverlapping(word.as_ptr(), to, rest);
        }
        out.set_len(start + len);
    }
}
