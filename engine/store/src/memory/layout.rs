//! The layout of a record in 8-byte words: `seq << 8 | kind`; lengths and flags; an optional deadline; the key, padded with
//! zeroes; the value, padded; and slack, which lets a longer value be written in place. Words preserve byte order, so an
//! immutable record can be borrowed as a slice.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::prefetch::prefetch;
use crate::record::{Kind, Record};

/// A record's address: its offset in words from the start of the arena, and its number of cache lines, so that they can be
/// prefetched together. Less than 2^48 - 1, unless the record has spilled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Addr(u64);

impl Addr {
    /// Flag: the other bits are the index of a spilled record.
    const SPILLED: u64 = 1 << 63;
    /// Enough for 128 TiB.
    pub(super) const INDEX_BITS: u32 = 44;

    pub(super) fn of_spilled(index: usize) -> Self {
        Self(Self::SPILLED | index as u64)
    }

    /// Returns the index among the set's spilled records, or `None` for a record in the arena.
    #[inline]
    pub(super) fn spilled(self) -> Option<usize> {
        (self.0 & Self::SPILLED != 0).then_some((self.0 & !Self::SPILLED) as usize)
    }

    /// Creates the address of a record that is `words` long, at word offset `index`.
    #[inline]
    pub(super) fn new(index: usize, words: usize) -> Self {
        let lines = (index % LINE_WORDS + words).div_ceil(LINE_WORDS);
        Self(index as u64 | (lines.min(MAX_PREFETCHED_LINES) as u64) << Self::INDEX_BITS)
    }

    /// The number of the record's cache lines, up to [`MAX_PREFETCHED_LINES`].
    #[inline]
    pub(super) fn lines(self) -> usize {
        (self.0 >> Self::INDEX_BITS) as usize & MAX_PREFETCHED_LINES
    }

    pub(super) fn from_raw(raw: u64) -> Self {
        Self(raw)
    }

    /// Returns the address as an integer, for packing.
    pub fn raw(self) -> u64 {
        self.0
    }

    #[inline]
    pub(super) fn index(self) -> usize {
        // The offset came from a `usize`, so the cast is lossless.
        (self.0 & ((1 << Self::INDEX_BITS) - 1)) as usize
    }
}

const LINE_WORDS: usize = 8;
/// An address stores the line count in four bits.
const MAX_PREFETCHED_LINES: usize = 15;

const HAS_DEADLINE: u64 = 1 << 48;
/// Flag: the same memtable has a newer version of the key.
pub(super) const SUPERSEDED: u64 = 1 << 49;
/// The remaining bits count the unused words after the value.
const SLACK_SHIFT: u32 = 50;
const MAX_SLACK_WORDS: usize = (1 << (64 - SLACK_SHIFT)) - 1;

/// The first two words of a record, which determine its length.
#[derive(Clone, Copy, Debug)]
pub(super) struct Header {
    pub(super) seq_and_kind: u64,
    pub(super) lengths: u64,
}

impl Header {
    pub(super) fn of(record: &Record<'_>) -> Self {
        let has_deadline = record.deadline_ms != 0;
        let flags = if has_deadline { HAS_DEADLINE } else { 0 };
        Self {
            seq_and_kind: record.seq << 8 | u64::from(record.kind.to_u8()),
            lengths: record.value.len() as u64 | (record.key.len() as u64) << 32 | flags,
        }
    }

    /// Returns the header with slack added up to `words` words. `None` if the record is longer, or the slack is too large.
    #[inline]
    pub(super) fn padded_to(self, words: usize) -> Option<Self> {
        let slack = words.checked_sub(self.words())?;
        (slack <= MAX_SLACK_WORDS).then_some(Self {
            lengths: self.lengths | (slack as u64) << SLACK_SHIFT,
            ..self
        })
    }

    /// Returns the header for overwriting this record with `record`, if it fits. The key and the record's end do not move.
    #[inline]
    pub(super) fn overwritten_by(self, record: &Record<'_>) -> Option<Self> {
        let mut new = Self::of(record);
        if new.has_deadline() && !self.has_deadline() {
            return None;
        }
        new.lengths |= self.lengths & HAS_DEADLINE;
        new.padded_to(self.words())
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
    pub(super) fn key_offset(self) -> usize {
        2 + usize::from(self.has_deadline())
    }

    #[inline]
    pub(super) fn value_offset(self) -> usize {
        self.key_offset() + self.key_len().div_ceil(8)
    }

    /// The whole record's length in words, with its slack.
    #[inline]
    pub(super) fn words(self) -> usize {
        self.value_offset() + self.value_len().div_ceil(8) + (self.lengths >> SLACK_SHIFT) as usize
    }
}

/// Returns the one to seven bytes after the last full word, padded with zeroes, in memory order.
#[inline]
pub(super) fn padded_tail(bytes: &[u8]) -> u64 {
    // Avoid a variable-length copy: it would be a function call, and reading its result as a word stalls the CPU.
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
    let (full_words, rest) = bytes.as_chunks::<8>();
    for (word, bytes) in words.iter().zip(full_words) {
        word.store(u64::from_ne_bytes(*bytes), Ordering::Relaxed);
    }
    if !rest.is_empty() {
        words[full_words.len()].store(padded_tail(bytes), Ordering::Relaxed);
    }
}

#[inline]
pub(super) fn load_bytes(words: &[AtomicU64], len: usize, out: &mut Vec<u8>) {
    let words = &words[..len.div_ceil(8)];
    // The probe has prefetched the first cache lines. Prefetch the rest of a long value, so that the misses overlap.
    let mut ahead = (MAX_PREFETCHED_LINES - 1) * LINE_WORDS;
    while let Some(word) = words.get(ahead) {
        prefetch(word.as_ptr().cast_const().cast());
        ahead += LINE_WORDS;
    }
    out.reserve_exact(len);
    let start = out.len();
    let (full_words, rest) = (len / 8, len % 8);
    let load = |i: usize| words[i].load(Ordering::Relaxed);
    // SAFETY: `len` bytes after `start` are reserved, and all of them are written before the length is set: eight for each
    // full word, and `rest` for the last word.
    unsafe {
        let to = out.as_mut_ptr().add(start);
        for (i, word) in words[..full_words].iter().enumerate() {
            let word = word.load(Ordering::Relaxed);
            to.add(i * 8).cast::<u64>().write_unaligned(word);
        }
        if rest != 0 && full_words != 0 {
            // The last eight bytes span two words. One store writes them, whereas a copy would be a function call.
            let low = u64::from_le(load(full_words - 1));
            let high = u64::from_le(load(full_words));
            let word = low >> (8 * rest) | high << (64 - 8 * rest);
            to.add(len - 8).cast::<u64>().write_unaligned(word.to_le());
        } else if rest != 0 {
            let word = load(0).to_ne_bytes();
            std::ptr::copy_nonoverlapping(word.as_ptr(), to, rest);
        }
        out.set_len(start + len);
    }
}
