//! The arena: records appended to fixed-size chunks of atomic words.
//!
//! Every access is atomic, so a reader that races with the reuse of a chunk reads garbage but causes no undefined
//! behaviour. Lock-free readers must validate afterwards (see the parent module), and must not trust a length until then.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};

use super::layout::{Addr, Header, SUPERSEDED, load_bytes, padded_tail, store_bytes};
use super::probe::ValueSink;
use super::region::Region;
use crate::prefetch::prefetch;
use crate::record::{Kind, MAX_KEY_BYTES, MAX_SEQ, Record};
use crate::{Error, ErrorKind, Result};

/// Flag in [`Chunk::live_counts`]: the chunk belongs to a memtable.
const OWNED: u64 = 1 << 63;
/// Increment of [`Chunk::live_counts`] for a record that is not a tombstone. The lower bits count all records.
const VALUE_WEIGHT: u64 = 1 << 32;

const WRITE_PREFETCH_BYTES: usize = 2048;

pub(super) struct Chunk {
    /// The id of the owning chunk set; 0 for none. Used only for comparison.
    owner: AtomicU64,
    /// Words written so far.
    used: AtomicUsize,
    /// The sum of [`weight`] over the records that a hash table slot may point to, plus the [`OWNED`] flag.
    live_counts: AtomicU64,
}

/// A record's contribution to [`Chunk::live_counts`]. Both counts share a word, so that one atomic operation updates them.
#[inline]
fn weight(header: Header) -> u64 {
    1 + VALUE_WEIGHT * u64::from(header.kind() != Some(Kind::Delete))
}

pub(super) struct Arena {
    words: Region<AtomicU64>,
    chunks: Box<[Chunk]>,
    chunk_shift: u32,
    /// The number of records in owned chunks that have, or will have, a hash table slot.
    dirty_count: AtomicUsize,
}

impl Arena {
    pub(super) fn new(arena_bytes: usize, chunk_bytes: usize) -> Result<Self> {
        let chunk_words = chunk_bytes / 8;
        let count = arena_bytes / chunk_bytes;
        if u32::try_from(count).is_err() || (arena_bytes / 8) as u64 >> Addr::INDEX_BITS != 0 {
            let detail = format!("{arena_bytes} bytes is too large; lower the memory budget");
            return Err(Error::new(ErrorKind::Invalid, "allocating memory", detail));
        }
        let chunk = |_| Chunk {
            owner: AtomicU64::new(0),
            used: AtomicUsize::new(0),
            live_counts: AtomicU64::new(0),
        };
        Ok(Self {
            words: Region::new(count * chunk_words)?,
            chunks: (0..count).map(chunk).collect(),
            chunk_shift: chunk_words.ilog2(),
            dirty_count: AtomicUsize::new(0),
        })
    }

    pub(super) fn region(&self) -> (*const u8, usize) {
        (self.words.as_ptr().cast(), self.words.bytes())
    }

    pub(super) fn start_of(&self, chunk: u32) -> *const u8 {
        self.pointer(Addr::new((chunk as usize) << self.chunk_shift, 0))
    }

    pub(super) fn chunk_count(&self) -> u32 {
        self.chunks.len() as u32
    }

    pub(super) fn chunk_words(&self) -> usize {
        1 << self.chunk_shift
    }

    pub(super) fn dirty_count(&self) -> usize {
        self.dirty_count.load(Ordering::Relaxed)
    }

    /// Returns the record's size in words, or `None` if no chunk can hold it.
    #[inline]
    pub(super) fn words_of(&self, record: &Record<'_>) -> Option<usize> {
        if record.key.len() > MAX_KEY_BYTES || record.seq > MAX_SEQ {
            return None;
        }
        if u32::try_from(record.value.len()).is_err() {
            return None;
        }
        let words = Header::of(record).words();
        (words <= self.chunk_words()).then_some(words)
    }

    #[inline]
    fn chunk_of(&self, addr: Addr) -> &Chunk {
        &self.chunks[addr.index() >> self.chunk_shift]
    }

    /// Empties a chunk and assigns it to `owner`. No slot may point into the chunk.
    pub(super) fn reset(&self, chunk: u32, owner: Option<u64>) {
        let chunk = &self.chunks[chunk as usize];
        chunk.used.store(0, Ordering::Relaxed);
        chunk.owner.store(owner.unwrap_or(0), Ordering::Relaxed);
        let live = if owner.is_some() { OWNED } else { 0 };
        chunk.live_counts.store(live, Ordering::Relaxed);
    }

    /// Clears a chunk's owner. Returns whether the chunk contains any record.
    pub(super) fn clear_owner(&self, chunk: u32) -> bool {
        let chunk = &self.chunks[chunk as usize];
        chunk.owner.store(0, Ordering::Relaxed);
        let live = chunk.live_counts.fetch_and(!OWNED, Ordering::AcqRel) % VALUE_WEIGHT;
        self.dirty_count.fetch_sub(live as usize, Ordering::Relaxed);
        chunk.used.load(Ordering::Relaxed) != 0
    }

    /// Whether any slot may still point into the chunk.
    pub(super) fn is_live(&self, chunk: u32) -> bool {
        self.chunks[chunk as usize]
            .live_counts
            .load(Ordering::Acquire)
            & !OWNED
            != 0
    }

    /// Whether the chunk belongs to no memtable and has no live values. Tombstones may remain.
    pub(super) fn is_garbage(&self, chunk: u32) -> bool {
        self.chunks[chunk as usize]
            .live_counts
            .load(Ordering::Relaxed)
            < VALUE_WEIGHT
    }

    #[inline]
    pub(super) fn free_words(&self, chunk: u32) -> usize {
        self.chunk_words() - self.used_words(chunk)
    }

    #[inline]
    pub(super) fn used_words(&self, chunk: u32) -> usize {
        self.chunks[chunk as usize].used.load(Ordering::Acquire)
    }

    /// Appends a record to a chunk, and counts it as live. Only the chunk's single writer may call this. The chunk must
    /// have `words` free: the record's size plus any slack.
    pub(super) fn append(&self, chunk: u32, record: &Record<'_>, words: usize) -> Addr {
        let (addr, target) = self.begin_append(chunk, words);
        let header = Header::of(record).padded_to(words);
        let header = header.expect("the record fits, and its slack is limited");
        store_bytes(&target[header.key_offset()..], record.key);
        store_all_but_key(target, header, record);
        self.finish_append(chunk, header, words);
        addr
    }

    /// Replaces the record at `addr` with another version of the same key. The caller holds the lock of the key's home
    /// bucket.
    #[inline]
    pub(super) fn overwrite(&self, addr: Addr, header: Header, record: &Record<'_>) {
        let change = weight(header).wrapping_sub(weight(self.header(addr)));
        if change != 0 {
            let live = &self.chunk_of(addr).live_counts;
            live.fetch_add(change, Ordering::Relaxed);
        }
        store_all_but_key(&self.words[addr.index()..], header, record);
    }

    #[inline]
    pub(super) fn is_owned_by(&self, addr: Addr, owner: u64) -> bool {
        self.chunk_of(addr).owner.load(Ordering::Relaxed) == owner
    }

    /// Appends a copy of the record at `from`, which must not change meanwhile. Otherwise like [`Self::append`].
    pub(super) fn append_copy(&self, chunk: u32, from: Addr, words: usize) -> Addr {
        let (addr, target) = self.begin_append(chunk, words);
        for (to, from) in target.iter().zip(&self.words[from.index()..]) {
            to.store(from.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        self.finish_append(chunk, self.header(addr), words);
        addr
    }

    #[inline]
    fn begin_append(&self, chunk: u32, words: usize) -> (Addr, &[AtomicU64]) {
        let used = self.chunks[chunk as usize].used.load(Ordering::Relaxed);
        let index = ((chunk as usize) << self.chunk_shift) + used;
        // Prefetch for later appends: the next atomic read-modify-write stalls until the record's stores have completed.
        let addr = Addr::new(index, words);
        let ahead = self.pointer(addr).wrapping_add(WRITE_PREFETCH_BYTES);
        for offset in (0..WRITE_PREFETCH_BYTES.min(words * 8)).step_by(64) {
            prefetch(ahead.wrapping_add(offset));
        }
        // Ensures that a reader of the previous record here who sees a new word also sees the new bucket versions.
        fence(Ordering::Release);
        (addr, &self.words[index..index + words])
    }

    #[inline]
    fn finish_append(&self, chunk: u32, header: Header, words: usize) {
        let chunk = &self.chunks[chunk as usize];
        let used = chunk.used.load(Ordering::Relaxed);
        if chunk
            .live_counts
            .fetch_add(weight(header), Ordering::Relaxed)
            & OWNED
            != 0
        {
            self.dirty_count.fetch_add(1, Ordering::Relaxed);
        }
        chunk.used.store(used + words, Ordering::Release);
    }

    /// Removes a chunk's last record, to which no slot has ever pointed.
    pub(super) fn undo_append(&self, addr: Addr, words: usize) {
        self.chunk_of(addr).used.fetch_sub(words, Ordering::Relaxed);
        self.unlink(addr);
    }

    /// Records that no slot points to `addr` any longer. The bucket must still be locked: eviction locks the same bucket
    /// before the chunk is reused.
    #[inline]
    pub(super) fn unlink(&self, addr: Addr) {
        let weight = weight(self.header(addr));
        if self
            .chunk_of(addr)
            .live_counts
            .fetch_sub(weight, Ordering::AcqRel)
            & OWNED
            != 0
        {
            self.dirty_count.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Marks the record at `old` as superseded if its successor at `new` is in the same memtable. Call this before
    /// [`Self::unlink`], after which a clean chunk may be reused.
    #[inline]
    pub(super) fn supersede(&self, old: Addr, header: Header, new: Addr) {
        let owner = |addr| self.chunk_of(addr).owner.load(Ordering::Relaxed);
        if owner(old) == owner(new) {
            self.words[old.index() + 1].store(header.lengths | SUPERSEDED, Ordering::Relaxed);
        }
    }

    /// Iterates over a chunk's records in write order. The chunk must not be reused meanwhile.
    pub(super) fn walk(&self, chunk: u32) -> impl Iterator<Item = (Addr, Header)> + '_ {
        let start = (chunk as usize) << self.chunk_shift;
        let end = start + self.used_words(chunk);
        let mut at = start;
        std::iter::from_fn(move || {
            let header = (at < end).then(|| self.header(Addr::new(at, 0)))?;
            let addr = Addr::new(at, header.words());
            at += header.words();
            Some((addr, header))
        })
    }

    /// Returns a raw pointer to the record, for prefetching.
    #[inline]
    pub(super) fn pointer(&self, addr: Addr) -> *const u8 {
        self.words.as_ptr().wrapping_add(addr.index()).cast()
    }

    #[inline]
    pub(super) fn header(&self, addr: Addr) -> Header {
        Header {
            seq_and_kind: self.words[addr.index()].load(Ordering::Relaxed),
            lengths: self.words[addr.index() + 1].load(Ordering::Relaxed),
        }
    }

    /// Returns the record's words, or `None` if the header's length extends past the end of the chunk.
    #[inline]
    fn record_words(&self, addr: Addr, header: Header) -> Option<&[AtomicU64]> {
        let offset = addr.index() & (self.chunk_words() - 1);
        let words = header.words();
        if words > self.chunk_words() - offset {
            return None;
        }
        self.words.get(addr.index()..addr.index() + words)
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn has_key(&self, addr: Addr, header: Header, key: &[u8]) -> bool {
        if header.key_len() != key.len() {
            return false;
        }
        let Some(words) = self.record_words(addr, header) else {
            return false;
        };
        let (full_words, rest) = key.as_chunks::<8>();
        let words = &words[header.key_offset()..];
        let (head, tail) = words.split_at(full_words.len());
        let equal = head
            .iter()
            .zip(full_words)
            .all(|(word, bytes)| word.load(Ordering::Relaxed) == u64::from_ne_bytes(*bytes));
        equal && (rest.is_empty() || tail[0].load(Ordering::Relaxed) == padded_tail(key))
    }

    /// Whether the records at `addr` and `other` have the same key. Only the record at `other` may change concurrently.
    #[inline]
    pub(super) fn same_key(&self, addr: Addr, header: Header, other: Addr) -> bool {
        let other_header = self.header(other);
        if other_header.key_len() != header.key_len() {
            return false;
        }
        let words = self.record_words(addr, header);
        let other_words = self.record_words(other, other_header);
        let (Some(words), Some(other_words)) = (words, other_words) else {
            return false;
        };
        // Padding is zero, so whole words can be compared.
        let words = &words[header.key_offset()..header.value_offset()];
        let other_words = &other_words[other_header.key_offset()..other_header.value_offset()];
        let load = |word: &AtomicU64| word.load(Ordering::Relaxed);
        words.iter().map(load).eq(other_words.iter().map(load))
    }

    #[inline]
    pub(super) fn deadline_ms(&self, addr: Addr, header: Header) -> u64 {
        match self.words.get(addr.index() + 2) {
            Some(word) if header.has_deadline() => word.load(Ordering::Relaxed),
            _ => 0,
        }
    }

    /// Appends the record's value to `out`. Returns `None` if the header is invalid.
    #[inline]
    pub(super) fn copy_value(
        &self,
        addr: Addr,
        header: Header,
        out: &mut impl ValueSink,
    ) -> Option<()> {
        let words = self.record_words(addr, header)?;
        out.load(&words[header.value_offset()..], header.value_len());
        Some(())
    }

    /// Replaces the contents of `out` with the record's key.
    pub(super) fn copy_key(&self, addr: Addr, header: Header, out: &mut Vec<u8>) {
        out.clear();
        if let Some(words) = self.record_words(addr, header) {
            load_bytes(&words[header.key_offset()..], header.key_len(), out);
        }
    }

    /// Borrows the record at `addr`. Omits the value if the record is newer than `max_seq`, because it may be overwritten.
    /// Panics unless `owner` (non-zero) owns the chunk and the record has been written.
    ///
    /// # Safety
    /// The owner must keep the chunk while the record is borrowed, and no record up to `max_seq` may be overwritten
    /// meanwhile.
    #[inline]
    pub(super) unsafe fn record(&self, addr: Addr, owner: u64, max_seq: u64) -> Record<'_> {
        let chunk = self.chunk_of(addr);
        let used = chunk.used.load(Ordering::Acquire);
        let header = self.header(addr);
        let offset = addr.index() & (self.chunk_words() - 1);
        assert!(
            chunk.owner.load(Ordering::Relaxed) == owner && offset + header.words() <= used,
            "the chunk set does not own this record"
        );
        let start = self.pointer(addr);
        // SAFETY: the words up to `used` of an owned chunk were written before `used` was stored. A key never changes while
        // its chunk is owned, and the caller guarantees the same for values up to `max_seq`. Atomic words are plain bytes.
        let bytes =
            |at: usize, len: usize| unsafe { std::slice::from_raw_parts(start.add(at * 8), len) };
        let value_len = usize::from(header.seq() <= max_seq) * header.value_len();
        Record {
            key: bytes(header.key_offset(), header.key_len()),
            seq: header.seq(),
            kind: header.kind().unwrap_or(Kind::Delete),
            deadline_ms: self.deadline_ms(addr, header),
            value: bytes(header.value_offset(), value_len),
        }
    }
}

#[inline]
fn store_all_but_key(words: &[AtomicU64], header: Header, record: &Record<'_>) {
    words[0].store(header.seq_and_kind, Ordering::Relaxed);
    words[1].store(header.lengths, Ordering::Relaxed);
    if header.has_deadline() {
        words[2].store(record.deadline_ms, Ordering::Relaxed);
    }
    store_bytes(&words[header.value_offset()..], record.value);
}
