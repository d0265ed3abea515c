//! The arena: records written one behind the other into fixed chunks of atomic words.
//!
//! Every access is atomic, so a reader that races with the reuse of a chunk reads nonsense, never undefined behaviour.
//! Code that reads without holding the record in place must check afterwards (see the parent module) and must not trust
//! a length before.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering, fence};

use super::layout::{Addr, Header, SUPERSEDED, load_bytes, padded_rest, store_bytes};
use super::probe::ValueOut;
use super::region::Region;
use crate::prefetch::prefetch;
use crate::record::{KEY_BYTES_MAX, Kind, Record, SEQ_MAX};
use crate::{Error, ErrorKind, Result};

/// In [`Chunk::live`]: the chunk belongs to a memtable.
const OWNED: u64 = 1 << 63;
/// In [`Chunk::live`]: one record that is not a tombstone. The bits below it count all records.
const VALUE: u64 = 1 << 32;

/// How far ahead of its writer a chunk is prefetched.
const AHEAD_BYTES: usize = 2048;

/// The state of one chunk besides its contents.
pub(super) struct Chunk {
    /// The set that owns it; 0 for none. Only compared.
    owner: AtomicU64,
    /// Words written so far.
    used: AtomicUsize,
    /// The sum of [`weight`] over the records that a slot of the table may point at, and [`OWNED`].
    live: AtomicU64,
}

/// What a record adds to [`Chunk::live`]. Both counts share a word, so that a write changes them in one operation.
#[inline]
fn weight(header: Header) -> u64 {
    1 + VALUE * u64::from(header.kind() != Some(Kind::Delete))
}

pub(super) struct Arena {
    words: Region<AtomicU64>,
    chunks: Box<[Chunk]>,
    chunk_shift: u32,
    /// Records in owned chunks that a slot points at, or will.
    dirty: AtomicUsize,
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
            live: AtomicU64::new(0),
        };
        Ok(Self {
            words: Region::new(count * chunk_words)?,
            chunks: (0..count).map(chunk).collect(),
            chunk_shift: chunk_words.ilog2(),
            dirty: AtomicUsize::new(0),
        })
    }

    pub(super) fn region(&self) -> (*const u8, usize) {
        (self.words.as_ptr().cast(), self.words.bytes())
    }

    /// Where a chunk lies.
    pub(super) fn start_of(&self, chunk: u32) -> *const u8 {
        self.pointer(Addr::new((chunk as usize) << self.chunk_shift, 0))
    }

    pub(super) fn chunk_count(&self) -> u32 {
        self.chunks.len() as u32
    }

    pub(super) fn chunk_words(&self) -> usize {
        1 << self.chunk_shift
    }

    pub(super) fn dirty(&self) -> usize {
        self.dirty.load(Ordering::Relaxed)
    }

    /// The words this record takes, or `None` if no chunk can hold it.
    #[inline]
    pub(super) fn words_of(&self, record: &Record<'_>) -> Option<usize> {
        if record.key.len() > KEY_BYTES_MAX || record.seq > SEQ_MAX {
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

    /// Empties a chunk and makes `owner` its owner. No slot may point into it.
    pub(super) fn start(&self, chunk: u32, owner: Option<u64>) {
        let chunk = &self.chunks[chunk as usize];
        chunk.used.store(0, Ordering::Relaxed);
        chunk.owner.store(owner.unwrap_or(0), Ordering::Relaxed);
        let live = if owner.is_some() { OWNED } else { 0 };
        chunk.live.store(live, Ordering::Relaxed);
    }

    /// Ends a chunk's ownership. Returns whether it holds any record.
    pub(super) fn disown(&self, chunk: u32) -> bool {
        let chunk = &self.chunks[chunk as usize];
        chunk.owner.store(0, Ordering::Relaxed);
        let live = chunk.live.fetch_and(!OWNED, Ordering::AcqRel) % VALUE;
        self.dirty.fetch_sub(live as usize, Ordering::Relaxed);
        chunk.used.load(Ordering::Relaxed) != 0
    }

    /// Whether any slot may still point into the chunk.
    pub(super) fn is_live(&self, chunk: u32) -> bool {
        self.chunks[chunk as usize].live.load(Ordering::Acquire) & !OWNED != 0
    }

    /// Whether the chunk belongs to no memtable, and no slot points at a value in it. Tombstones may be left.
    pub(super) fn is_garbage(&self, chunk: u32) -> bool {
        self.chunks[chunk as usize].live.load(Ordering::Relaxed) < VALUE
    }

    /// Words left in a chunk.
    #[inline]
    pub(super) fn room(&self, chunk: u32) -> usize {
        self.chunk_words() - self.used(chunk)
    }

    /// Words written to a chunk.
    #[inline]
    pub(super) fn used(&self, chunk: u32) -> usize {
        self.chunks[chunk as usize].used.load(Ordering::Acquire)
    }

    /// Writes a record after the chunk's last and counts the slot that will point at it. Only the one writer of the
    /// chunk calls this, and only if `words` are left: those of the record, and any slack.
    pub(super) fn append(&self, chunk: u32, record: &Record<'_>, words: usize) -> Addr {
        let (addr, slots) = self.begin(chunk, words);
        let header = Header::of(record).padded_to(words);
        let header = header.expect("the record fits, and its slack is limited");
        store_bytes(&slots[header.key_at()..], record.key);
        store_all_but_key(slots, header, record);
        self.finish(chunk, header, words);
        addr
    }

    /// Replaces the record at `addr` by one of the same key. The caller holds the lock of the key's home bucket.
    #[inline]
    pub(super) fn overwrite(&self, addr: Addr, header: Header, record: &Record<'_>) {
        let change = weight(header).wrapping_sub(weight(self.header(addr)));
        if change != 0 {
            let live = &self.chunk_of(addr).live;
            live.fetch_add(change, Ordering::Relaxed);
        }
        store_all_but_key(&self.words[addr.index()..], header, record);
    }

    /// Whether the record lies in a chunk of this owner.
    #[inline]
    pub(super) fn is_owned_by(&self, addr: Addr, owner: u64) -> bool {
        self.chunk_of(addr).owner.load(Ordering::Relaxed) == owner
    }

    /// Copies a record that stays in place meanwhile, as [`Self::append`] would write it.
    pub(super) fn append_copy(&self, chunk: u32, from: Addr, words: usize) -> Addr {
        let (addr, slots) = self.begin(chunk, words);
        for (to, from) in slots.iter().zip(&self.words[from.index()..]) {
            to.store(from.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        self.finish(chunk, self.header(addr), words);
        addr
    }

    #[inline]
    fn begin(&self, chunk: u32, words: usize) -> (Addr, &[AtomicU64]) {
        let used = self.chunks[chunk as usize].used.load(Ordering::Relaxed);
        let index = ((chunk as usize) << self.chunk_shift) + used;
        // The next locked instruction waits for the stores into the record, so their lines must be cached by then.
        let addr = Addr::new(index, words);
        let ahead = self.pointer(addr).wrapping_add(AHEAD_BYTES);
        for offset in (0..AHEAD_BYTES.min(words * 8)).step_by(64) {
            prefetch(ahead.wrapping_add(offset));
        }
        // A reader of the record that lay here before, if it sees a new word, sees the new versions too.
        fence(Ordering::Release);
        (addr, &self.words[index..index + words])
    }

    #[inline]
    fn finish(&self, chunk: u32, header: Header, words: usize) {
        let chunk = &self.chunks[chunk as usize];
        let used = chunk.used.load(Ordering::Relaxed);
        if chunk.live.fetch_add(weight(header), Ordering::Relaxed) & OWNED != 0 {
            self.dirty.fetch_add(1, Ordering::Relaxed);
        }
        chunk.used.store(used + words, Ordering::Release);
    }

    /// Removes a chunk's last record, which no slot ever pointed at.
    pub(super) fn take_back(&self, addr: Addr, words: usize) {
        self.chunk_of(addr).used.fetch_sub(words, Ordering::Relaxed);
        self.unlink(addr);
    }

    /// Records that the slot that pointed at `addr` does so no more. Call it with the bucket still locked: eviction
    /// locks the same bucket before the chunk is reused.
    #[inline]
    pub(super) fn unlink(&self, addr: Addr) {
        let weight = weight(self.header(addr));
        if self.chunk_of(addr).live.fetch_sub(weight, Ordering::AcqRel) & OWNED != 0 {
            self.dirty.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// Marks the record at `old` if it is of the same memtable as its successor at `new`. Call it before
    /// [`Self::unlink`], which allows the reuse of other chunks.
    #[inline]
    pub(super) fn supersede(&self, old: Addr, header: Header, new: Addr) {
        let owner = |addr| self.chunk_of(addr).owner.load(Ordering::Relaxed);
        if owner(old) == owner(new) {
            self.words[old.index() + 1].store(header.lengths | SUPERSEDED, Ordering::Relaxed);
        }
    }

    /// The records of a chunk that is not reused meanwhile, in the order of writing.
    pub(super) fn walk(&self, chunk: u32) -> impl Iterator<Item = (Addr, Header)> + '_ {
        let start = (chunk as usize) << self.chunk_shift;
        let end = start + self.used(chunk);
        let mut at = start;
        std::iter::from_fn(move || {
            let header = (at < end).then(|| self.header(Addr::new(at, 0)))?;
            let addr = Addr::new(at, header.words());
            at += header.words();
            Some((addr, header))
        })
    }

    /// Where the record's words are, for a prefetch.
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

    /// The words of the record, unless they cannot be: it would leave its chunk.
    #[inline]
    fn record_words(&self, addr: Addr, header: Header) -> Option<&[AtomicU64]> {
        let offset = addr.index() & (self.chunk_words() - 1);
        let words = header.words();
        if words > self.chunk_words() - offset {
            return None;
        }
        self.words.get(addr.index()..addr.index() + words)
    }

    /// Whether the record's key is `key`.
    #[inline]
    pub(super) fn has_key(&self, addr: Addr, header: Header, key: &[u8]) -> bool {
        if header.key_len() != key.len() {
            return false;
        }
        let Some(words) = self.record_words(addr, header) else {
            return false;
        };
        let (whole, rest) = key.as_chunks::<8>();
        let words = &words[header.key_at()..];
        let (head, tail) = words.split_at(whole.len());
        let equal = head
            .iter()
            .zip(whole)
            .all(|(word, bytes)| word.load(Ordering::Relaxed) == u64::from_ne_bytes(*bytes));
        equal && (rest.is_empty() || tail[0].load(Ordering::Relaxed) == padded_rest(key))
    }

    /// Whether the record at `other`, which may change meanwhile, has the same key as the one at
    /// `addr`, which does not.
    #[inline]
    pub(super) fn same_key(&self, addr: Addr, header: Header, other: Addr) -> bool {
        let theirs = self.header(other);
        if theirs.key_len() != header.key_len() {
            return false;
        }
        let (Some(ours), Some(words)) = (
            self.record_words(addr, header),
            self.record_words(other, theirs),
        ) else {
            return false;
        };
        // Padding is zero, so whole words compare.
        let ours = &ours[header.key_at()..header.value_at()];
        let words = &words[theirs.key_at()..theirs.value_at()];
        let load = |word: &AtomicU64| word.load(Ordering::Relaxed);
        ours.iter().map(load).eq(words.iter().map(load))
    }

    #[inline]
    pub(super) fn deadline_ms(&self, addr: Addr, header: Header) -> u64 {
        match self.words.get(addr.index() + 2) {
            Some(word) if header.has_deadline() => word.load(Ordering::Relaxed),
            _ => 0,
        }
    }

    /// Appends the record's value to `out`; `None` if the record cannot be one.
    #[inline]
    pub(super) fn copy_value(
        &self,
        addr: Addr,
        header: Header,
        out: &mut impl ValueOut,
    ) -> Option<()> {
        let words = self.record_words(addr, header)?;
        out.load(&words[header.value_at()..], header.value_len());
        Some(())
    }

    /// Replaces what is in `out` by the record's key.
    pub(super) fn copy_key(&self, addr: Addr, header: Header, out: &mut Vec<u8>) {
        out.clear();
        if let Some(words) = self.record_words(addr, header) {
            load_bytes(&words[header.key_at()..], header.key_len(), out);
        }
    }

    /// The record at `addr`, in place. Its value is left out if it is newer than `seq_max`, as it may be overwritten.
    /// Panics unless `owner`, which is not 0, owns the chunk and the record was written.
    ///
    /// # Safety
    /// The owner must keep the chunk for as long as the record is borrowed, and no record up to `seq_max` may be
    /// overwritten meanwhile.
    #[inline]
    pub(super) unsafe fn record(&self, addr: Addr, owner: u64, seq_max: u64) -> Record<'_> {
        let chunk = self.chunk_of(addr);
        let used = chunk.used.load(Ordering::Acquire);
        let header = self.header(addr);
        let offset = addr.index() & (self.chunk_words() - 1);
        assert!(
            chunk.owner.load(Ordering::Relaxed) == owner && offset + header.words() <= used,
            "a record is asked of a set that does not own it"
        );
        let start = self.pointer(addr);
        // SAFETY: the words up to `used` of an owned chunk were written before `used` was stored. A key never changes
        // while its chunk is owned, nor does a value up to `seq_max`, which the caller sees to. Atomic words are plain
        // bytes.
        let bytes =
            |at: usize, len: usize| unsafe { std::slice::from_raw_parts(start.add(at * 8), len) };
        let is_stable = header.seq() <= seq_max;
        Record {
            key: bytes(header.key_at(), header.key_len()),
            seq: header.seq(),
            kind: header.kind().unwrap_or(Kind::Delete),
            deadline_ms: self.deadline_ms(addr, header),
            value: bytes(
                header.value_at(),
                usize::from(is_stable) * header.value_len(),
            ),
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
    store_bytes(&words[header.value_at()..], record.value);
}
