//! The key-value map that underlies hashes, sets and sorted sets.

use bytes::Bytes;

use super::buffer::{Buffer, at_most_one};
use super::overflow::EntryCollector;
use super::run::{Entry, Run, keys_equal};
use super::table::Table;
use super::{
    Chunks, Context, Corrupt, NoChunks, Pager, Pairs, Sampling, SavedChanges, StoredValue, page_len,
};
use trilith_store::abort::Abort;
use trilith_store::codec::Decoder;
use trilith_store::random::Random;

#[derive(Clone, Debug)]
pub(super) enum Layout {
    /// Each collection type orders the entries differently, and so implements its own insertion.
    Packed(Run),
    Large(Table),
}

/// A map that is either packed into its key's record or stored in a hash table of chunks.
#[derive(Clone, Debug)]
pub(super) struct Map {
    pub(super) buffer: Box<Buffer>,
    pub(super) layout: Layout,
}

/// Finds the entry for `key` in a packed map.
#[cfg_attr(not(target_family = "wasm"), inline(always))]
pub(super) fn find<'a>(run: &'a Run, key: &[u8]) -> Result<Option<Entry<'a>>, Corrupt> {
    let (_, position) = run.skip_while(|_, stored| !keys_equal(stored.bytes, key))?;
    run.entry_after(position)
}

impl Map {
    pub(super) fn new(context: Context) -> Self {
        Self {
            buffer: Buffer::new(context),
            layout: Layout::Packed(Run::default()),
        }
    }

    /// Opens a map from its key's record. `rest` decodes the part of the header that follows the table.
    #[cfg_attr(not(target_family = "wasm"), inline(always))]
    pub(super) fn open(
        context: Context,
        stored: StoredValue,
        rest: impl FnOnce(&mut Decoder<'_>) -> Result<(), Corrupt>,
    ) -> Result<Self, Abort> {
        if !stored.is_large {
            let layout = Layout::Packed(Run::decode(stored.bytes)?);
            return Ok(Self {
                buffer: Buffer::new(context),
                layout,
            });
        }
        let (buffer, mut decoder) = Buffer::open(context, &stored.bytes)?;
        let layout = Layout::Large(Table::decode(&mut decoder)?);
        rest(&mut decoder)?;
        Ok(Self { buffer, layout })
    }

    /// Saves the map. `rest` encodes the part of the header that follows the table.
    pub(super) fn save(
        self,
        new_id: &mut dyn FnMut() -> Result<u64, Abort>,
        rest: impl FnOnce(&mut Vec<u8>),
    ) -> Result<SavedChanges, Abort> {
        match self.layout {
            Layout::Packed(run) => Ok(self.buffer.save_packed(run)),
            Layout::Large(table) if table.len() == 0 => Ok(self.buffer.save_packed(Run::default())),
            Layout::Large(table) => self.buffer.save_large(new_id, |header| {
                table.encode(header);
                rest(header);
            }),
        }
    }

    pub(super) fn len(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.len() as u64,
            Layout::Large(table) => table.len(),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        match &self.layout {
            Layout::Packed(run) => run.size() as u64,
            Layout::Large(_) => self.buffer.chunk_bytes(),
        }
    }

    pub(super) fn is_large(&self) -> bool {
        matches!(self.layout, Layout::Large(_))
    }

    /// Converts a packed map that exceeds the size limit into a table. Returns the old run if it was converted.
    pub(super) fn unpack_if_full(&mut self) -> Result<Option<Run>, Abort> {
        self.unpack_if_full_with(0)
    }

    /// Like [`Self::unpack_if_full`], for a record that contains `extra_bytes` besides the map.
    pub(super) fn unpack_if_full_with(&mut self, extra_bytes: usize) -> Result<Option<Run>, Abort> {
        let run = match &mut self.layout {
            Layout::Packed(run) if run.size() + extra_bytes > self.buffer.limits().packed_bytes => {
                std::mem::take(run)
            }
            _ => return Ok(None),
        };
        let mut table = Table::new(&mut self.buffer);
        for entry in run.entries() {
            let Entry { key, value, .. } = entry?;
            table.insert(&NoChunks, &mut self.buffer, key.bytes, value.bytes)?;
        }
        self.layout = Layout::Large(table);
        Ok(Some(run))
    }

    pub(super) fn contains(&self, chunks: &dyn Chunks, key: &[u8]) -> Result<bool, Abort> {
        match &self.layout {
            Layout::Packed(run) => Ok(find(run, key)?.is_some()),
            Layout::Large(table) => table.contains(chunks, &self.buffer, key),
        }
    }

    pub(super) fn get(&self, chunks: &dyn Chunks, key: &[u8]) -> Result<Option<Bytes>, Abort> {
        match &self.layout {
            Layout::Packed(run) => {
                Ok(find(run, key)?.map(|entry| run.bytes().slice_ref(entry.value.bytes)))
            }
            Layout::Large(table) => table.get(chunks, &self.buffer, key),
        }
    }

    /// Removes `key` and journals the removal as `command`. Returns whether the key existed.
    pub(super) fn remove(
        &mut self,
        chunks: &dyn Chunks,
        command: &'static str,
        key: &[u8],
    ) -> Result<bool, Abort> {
        let existed = match &mut self.layout {
            Layout::Packed(run) => match find(run, key)? {
                Some(old) => {
                    *run = run.splice(old.span, &[]);
                    true
                }
                None => false,
            },
            Layout::Large(table) => table.remove(chunks, &mut self.buffer, key)?,
        };
        if existed {
            self.buffer.journal_variadic(chunks, command, &[key])?;
        }
        Ok(existed)
    }

    pub(super) fn prefetch(
        &self,
        chunks: &dyn Chunks,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<(), Abort> {
        let keys = keys.into_iter();
        match &self.layout {
            Layout::Large(table) if !at_most_one(&keys) => {
                table.prefetch(chunks, &self.buffer, keys)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn all(&self, chunks: &dyn Chunks) -> Result<Pairs, Abort> {
        match &self.layout {
            Layout::Packed(run) => {
                let mut contents = EntryCollector::for_len(chunks, 0)?;
                contents.push_all(chunks, run)?;
                contents.finish(chunks, &self.buffer)
            }
            Layout::Large(table) => {
                table.page(chunks, &self.buffer, &mut Pager::default(), u64::MAX)
            }
        }
    }

    /// Visits the keys and values of a packed map. Returns false if the map is large.
    pub(super) fn visit_packed(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<bool, Abort> {
        let Layout::Packed(run) = &self.layout else {
            return Ok(false);
        };
        for entry in run.entries() {
            let entry = entry?;
            visit(entry.key.bytes, entry.value.bytes);
        }
        Ok(true)
    }

    pub(super) fn page(&self, chunks: &dyn Chunks, pager: &mut Pager) -> Result<Pairs, Abort> {
        match &self.layout {
            Layout::Packed(_) if pager.bucket > 0 => Ok(Vec::new()),
            Layout::Packed(_) => self.all(chunks).inspect(|_| pager.bucket = 1),
            Layout::Large(table) => {
                let len = page_len(self.bytes(), self.len());
                table.page(chunks, &self.buffer, pager, len)
            }
        }
    }

    pub(super) fn scan(
        &self,
        chunks: &dyn Chunks,
        cursor: u64,
        count: usize,
    ) -> Result<(u64, Pairs), Abort> {
        match &self.layout {
            Layout::Packed(_) => Ok((0, self.all(chunks)?)),
            Layout::Large(table) => table.scan(chunks, &self.buffer, cursor, count),
        }
    }

    pub(super) fn random(
        &self,
        chunks: &dyn Chunks,
        random: &mut Random,
        count: usize,
        sampling: Sampling,
    ) -> Result<Pairs, Abort> {
        let run = match &self.layout {
            Layout::Packed(run) => run,
            Layout::Large(table) => {
                return table.random(chunks, &self.buffer, random, count, sampling);
            }
        };
        if count != 1 || run.is_empty() {
            return sampling.sample(chunks, self.all(chunks)?, random, count);
        }
        let mut contents = EntryCollector::for_len(chunks, 1)?;
        contents.push(run, run.entry(random.index(run.len()))?)?;
        contents.finish(chunks, &self.buffer)
    }
}
