//! State common to all handles: the modified chunks, the journal, and the start of the header.
//!
//! ```text
//! header = id u64 · changes varint · [0 · detached varint] · next chunk varint · bytes of all chunks varint · body
//! ```
//!
//! `changes` increases with every command that saves, so that WATCH can detect a change to any chunk from the key's record.
//! The optional part is present from a command that detaches subtrees until the first command after they are pruned.

use bytes::Bytes;

use super::changed::ChangedChunks;
use super::journal::Journal;
use super::run::Run;
use super::{ChunkKey, ChunkWrites, Chunks, Context, Corrupt, Limits, SavedChanges, StoredValue};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_varint};
use trilith_store::sorted::sort_long;

/// The first computed chunk number, used for the buckets of a hash table or the chunks of a string. Lower numbers are
/// allocated sequentially from 1.
pub(super) const FIRST_BUCKET: u64 = 1 << 63;

/// The memory overhead of each modified chunk.
const CHUNK_OVERHEAD_BYTES: u64 = 96;
/// The journal's overhead for each argument.
const ARG_OVERHEAD_BYTES: usize = 12;

/// A handle's write buffer and common header fields. Boxed, because a command moves its handle several times.
#[derive(Clone, Debug)]
pub(super) struct Buffer {
    context: Context,
    /// `None` until the collection has been saved in the large layout.
    id: Option<u64>,
    change_count: u64,
    /// The first chunk in the chain of detached subtrees; 0 for none.
    pub(super) detached_head: u64,
    /// Whether the handle is only pruning, which does not count as a change to the value.
    pub(super) is_pruning: bool,
    next_chunk: u64,
    /// The first chunk number that this handle allocates.
    first_new_chunk: u64,
    chunk_bytes: u64,
    header_bytes: usize,
    changed: ChangedChunks,
    is_changed: bool,
    journal: Journal,
    /// The approximate size of the journal, tracked even if it is disabled.
    journal_bytes: usize,
    /// The total size of the modified chunks.
    changed_bytes: u64,
    /// The memory that has been charged for the changed chunks and the journal.
    charged_bytes: u64,
}

impl Buffer {
    /// Creates the buffer of a collection without chunks.
    #[inline]
    pub(super) fn new(context: Context) -> Box<Self> {
        // Allocating first lets the fields be written in place.
        Box::write(
            Box::new_uninit(),
            Self {
                context,
                id: None,
                change_count: 0,
                detached_head: 0,
                is_pruning: false,
                next_chunk: 1,
                first_new_chunk: 1,
                chunk_bytes: 0,
                header_bytes: 0,
                changed: ChangedChunks::default(),
                is_changed: false,
                journal: Journal::default(),
                journal_bytes: 0,
                changed_bytes: 0,
                charged_bytes: 0,
            },
        )
    }

    /// Parses a large collection's header. Returns the buffer, and a decoder for the type-specific rest.
    #[inline]
    pub(super) fn open(context: Context, header: &[u8]) -> Result<(Box<Self>, Decoder<'_>), Abort> {
        let mut decoder = Decoder::new(header);
        let mut buffer = Self::new(context);
        buffer.id = Some(decoder.u64().ok_or(Corrupt)?);
        buffer.change_count = read_count(&mut decoder)?;
        buffer.next_chunk = read_count(&mut decoder)?;
        if buffer.next_chunk == 0 {
            buffer.detached_head = read_count(&mut decoder)?;
            buffer.next_chunk = read_count(&mut decoder)?;
        }
        buffer.first_new_chunk = buffer.next_chunk;
        buffer.chunk_bytes = read_count(&mut decoder)?;
        buffer.header_bytes = header.len();
        Ok((buffer, decoder))
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.context.key
    }

    pub(super) fn limits(&self) -> Limits {
        self.context.limits
    }

    pub(super) fn is_legacy(&self) -> bool {
        self.context.is_legacy
    }

    pub(super) fn has_dummy_entries(&self) -> bool {
        self.context.has_dummy_entries
    }

    pub(super) fn seed(&self) -> u64 {
        self.context.seed
    }

    /// The total size of all chunks.
    pub(super) fn chunk_bytes(&self) -> u64 {
        self.chunk_bytes
    }

    pub(super) fn changed_chunk_count(&self) -> usize {
        self.changed.len()
    }

    pub(super) fn is_changed(&self) -> bool {
        self.is_changed
    }

    pub(super) fn mark_changed(&mut self) {
        self.is_changed = true;
    }

    /// Charges the handle's growth since the last call to the quota. Journalling calls this for every change.
    pub(super) fn charge(&mut self, chunks: &dyn Chunks) -> Result<(), Abort> {
        let overhead = CHUNK_OVERHEAD_BYTES * self.changed.len() as u64;
        let used_bytes = self.changed_bytes + overhead + self.journal_bytes as u64;
        let growth = used_bytes.saturating_sub(self.charged_bytes);
        self.charged_bytes += growth;
        chunks.charge(growth)
    }

    /// Marks the collection as modified by a command that adds `bytes` to the journal.
    fn record_change(&mut self, chunks: &dyn Chunks, bytes: usize) -> Result<(), Abort> {
        self.mark_changed();
        self.journal_bytes += bytes;
        self.charge(chunks)
    }

    /// Records a change as the command `name key arguments`, which has at most three arguments.
    pub(super) fn journal(
        &mut self,
        chunks: &dyn Chunks,
        name: &str,
        arguments: &[&[u8]],
    ) -> Result<(), Abort> {
        let mut args = [name.as_bytes(), &self.context.key, &[], &[], &[]];
        let args = &mut args[..2 + arguments.len()];
        args[2..].copy_from_slice(arguments);
        if self.context.has_journal {
            self.journal.push(args);
        }
        self.record_change(chunks, journal_bytes(args))
    }

    /// Records a change as the command `args`, which starts with the command name.
    pub(super) fn journal_command(
        &mut self,
        chunks: &dyn Chunks,
        args: &[impl AsRef<[u8]>],
    ) -> Result<(), Abort> {
        self.record_change(chunks, journal_bytes(args))?;
        if self.context.has_journal {
            self.journal.push(args);
        }
        Ok(())
    }

    /// Records a change as additional arguments of the variadic command `name key`.
    pub(super) fn journal_variadic(
        &mut self,
        chunks: &dyn Chunks,
        name: &'static str,
        arguments: &[&[u8]],
    ) -> Result<(), Abort> {
        // The key is written once, and again whenever the command is full.
        self.journal_bytes += match self.is_changed {
            true => self.key().len() / 512,
            false => self.key().len(),
        };
        self.record_change(chunks, journal_bytes(arguments))?;
        if self.context.has_journal {
            self.journal.extend(name, &self.context.key, arguments);
        }
        Ok(())
    }

    fn chunk_key(&self, chunk: u64) -> Option<ChunkKey> {
        Some(ChunkKey {
            namespace: self.context.namespace,
            collection: self.id?,
            chunk,
        })
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn read(&self, chunks: &dyn Chunks, number: u64) -> Result<Bytes, Abort> {
        match self.changed.get(number) {
            Some(changed) => Ok(changed.clone().ok_or(Corrupt)?),
            None => chunks.chunk(self.chunk_key(number).ok_or(Corrupt)?),
        }
    }

    /// Reads a chunk, or returns `None` if it does not exist.
    pub(super) fn find(&self, chunks: &dyn Chunks, number: u64) -> Result<Option<Bytes>, Abort> {
        match self.changed.get(number) {
            Some(changed) => Ok(changed.clone()),
            None => self
                .chunk_key(number)
                .map_or(Ok(None), |key| chunks.find(key)),
        }
    }

    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn read_run(&self, chunks: &dyn Chunks, number: u64) -> Result<Run, Abort> {
        Ok(Run::decode(self.read(chunks, number)?)?)
    }

    /// Prefetches these chunks with a single cache miss. Does nothing for one chunk, which its read will load.
    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        numbers: impl IntoIterator<Item = u64>,
    ) -> Result<(), Abort> {
        let numbers = numbers.into_iter();
        if at_most_one(&numbers) {
            return Ok(());
        }
        let stored = numbers.filter(|&number| self.changed.get(number).is_none());
        let mut keys: Vec<_> = stored.filter_map(|number| self.chunk_key(number)).collect();
        sort_long(&mut keys, |a, b| a.chunk.cmp(&b.chunk));
        keys.dedup();
        chunks.prefetch(&keys)
    }

    /// Hints that two chunks are about to be read, so that their CPU cache misses overlap. Loads nothing from disk.
    pub(super) fn hint(&self, chunks: &dyn Chunks, numbers: [u64; 2]) {
        if let [Some(one), Some(other)] = numbers.map(|number| self.chunk_key(number)) {
            chunks.hint(&[one, other]);
        }
    }

    /// Writes a new chunk and returns its number.
    pub(super) fn add(&mut self, bytes: Bytes) -> u64 {
        let number = self.next_chunk;
        self.next_chunk += 1;
        self.replace(number, 0, bytes);
        number
    }

    pub(super) fn replace(&mut self, number: u64, old_len: usize, bytes: Bytes) {
        self.chunk_bytes = self.chunk_bytes.saturating_sub(old_len as u64) + bytes.len() as u64;
        self.changed_bytes += bytes.len() as u64;
        let old = self.changed.insert(number, Some(bytes));
        self.release(old);
    }

    pub(super) fn remove(&mut self, number: u64, old_len: usize) {
        self.chunk_bytes = self.chunk_bytes.saturating_sub(old_len as u64);
        // A chunk that was never stored needs no tombstone.
        let old = if self.id.is_none() || (self.first_new_chunk..FIRST_BUCKET).contains(&number) {
            self.changed.remove(number)
        } else {
            self.changed.insert(number, None)
        };
        self.release(old);
    }

    /// Subtracts the size of a superseded chunk write.
    fn release(&mut self, old: Option<Option<Bytes>>) {
        self.changed_bytes -= old.flatten().map_or(0, |bytes| bytes.len() as u64);
    }

    /// Drops the collection's id, leaving all its chunks to the background sweep.
    pub(super) fn abandon_chunks(&mut self) {
        self.id = None;
        self.detached_head = 0;
        self.chunk_bytes = 0;
        self.changed = ChangedChunks::default();
        self.changed_bytes = 0;
    }

    /// Whether the remaining elements are small enough for a command to rebuild the collection from them. `estimated_bytes`,
    /// derived from the mean element size, is not sufficient, because the remaining elements may be the few long ones.
    pub(super) fn may_rebuild(
        &self,
        estimated_bytes: u64,
        overflow_bytes: impl FnOnce() -> Result<u64, Abort>,
    ) -> Result<bool, Abort> {
        let max_bytes = self.limits().increment_bytes() / 4;
        Ok(self.is_legacy() || (estimated_bytes <= max_bytes && overflow_bytes()? <= max_bytes))
    }

    /// Takes the modified chunks. The caller must store them under `id` before the handle reads any chunk.
    pub(super) fn take_changed(&mut self, id: u64) -> ChunkWrites {
        (self.id, self.first_new_chunk, self.changed_bytes) = (Some(id), self.next_chunk, 0);
        self.changed.take_sorted()
    }

    /// Saves a packed collection. If `run` has no entries, the key is removed.
    pub(super) fn save_packed(mut self: Box<Self>, run: Run) -> SavedChanges {
        SavedChanges {
            record: (!run.is_empty()).then(|| StoredValue {
                bytes: run.into_bytes(),
                is_large: false,
            }),
            chunks: Vec::new(),
            journal: self.journal.finish(),
            journal_bytes: self.journal_bytes,
        }
    }

    /// Saves a large collection. `body` appends the type-specific part of the header.
    pub(super) fn save_large(
        mut self: Box<Self>,
        new_id: &mut dyn FnMut() -> Result<u64, Abort>,
        body: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SavedChanges, Abort> {
        let id = self.id.map_or_else(new_id, Ok)?;
        let mut header = Vec::with_capacity(self.header_bytes + 160);
        header.extend_from_slice(&id.to_le_bytes());
        put_varint(&mut header, self.change_count + u64::from(!self.is_pruning));
        if self.detached_head != 0 || self.is_pruning {
            header.push(0);
            put_varint(&mut header, self.detached_head);
        }
        for number in [self.next_chunk, self.chunk_bytes] {
            put_varint(&mut header, number);
        }
        body(&mut header);
        Ok(SavedChanges {
            record: Some(StoredValue {
                bytes: header.into(),
                is_large: true,
            }),
            chunks: self.changed.take_sorted(),
            journal: self.journal.finish(),
            journal_bytes: self.journal_bytes,
        })
    }
}

/// Returns the part of a header before `detached`, which pruning does not change, and whether any subtree remains to be
/// pruned. Returns `None` if the header has no `detached` field.
#[inline]
pub(crate) fn parse_detached(header: &[u8]) -> Option<(&[u8], bool)> {
    let mut decoder = Decoder::new(header);
    decoder.u64().and(decoder.varint())?;
    match decoder.rest() {
        rest @ [0, first, ..] => Some((&header[..header.len() - rest.len()], *first != 0)),
        _ => None,
    }
}

fn journal_bytes(args: &[impl AsRef<[u8]>]) -> usize {
    let lengths = args.iter().map(|arg| arg.as_ref().len());
    lengths.map(|len| len + ARG_OVERHEAD_BYTES).sum()
}

/// Reads a varint, rejecting values so large that a sum of a few could overflow.
#[inline]
pub(super) fn read_count(decoder: &mut Decoder<'_>) -> Result<u64, Corrupt> {
    let count = decoder.varint();
    count.filter(|&count| count < 1 << 56).ok_or(Corrupt)
}

/// Whether there are too few items for a prefetch to save a cache miss.
pub(super) fn at_most_one(items: &impl Iterator) -> bool {
    matches!(items.size_hint().1, Some(0 | 1))
}
