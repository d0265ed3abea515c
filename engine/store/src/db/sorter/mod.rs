//! An external merge sort, for more records than fit in memory.
//!
//! ```text
//! scratch file = block*
//! block        = (key bytes · value bytes)*
//! ```
//!
//! Blocks are compressed and checksummed like those of an SSTable. The scratch file is named like one too, but is not in the manifest, so recovery removes it after a crash.

mod merge;
mod run;

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::Context;
use crate::lsm::sstable::frame::{BlockFramer, Compression};
use crate::storage::{Durability, Writer};
use crate::{Object, Result, Runtime, Storage, Work};
use merge::BlockReader;
pub use merge::SortedRecords;
use run::Run;

const BLOCKS_PER_RUN: usize = 256;
const BLOCKS_PER_WRITE: usize = 16;

type Mailbox<T> = Arc<Mutex<Option<T>>>;

/// A stable external sort of records by key. It must be dropped after an error.
pub struct Sorter<S: Storage, R: Runtime> {
    context: Arc<Context<S, R>>,
    block_bytes: usize,
    run: Run,
    spilled_runs: usize,
    /// The scratch file, or `None` while a background task is writing to it. The task then stores it in `returned_file`.
    file: Option<ScratchFile<S, R>>,
    returned_file: Mailbox<Result<ScratchFile<S, R>>>,
}

struct ScratchFile<S: Storage, R: Runtime> {
    context: Arc<Context<S, R>>,
    id: u64,
    writer: S::Writer,
    framer: BlockFramer,
    len: u64,
    /// The run being written. Its buffers are reused afterwards.
    run: Run,
    runs: Vec<SpilledRun>,
}

/// A run in the scratch file.
struct SpilledRun {
    /// The offsets of the blocks, followed by the end offset.
    offsets: Vec<u64>,
    /// The uncompressed size of the largest block.
    max_block_bytes: usize,
}

impl SpilledRun {
    fn starting_at(offset: u64) -> Self {
        Self {
            offsets: vec![offset],
            max_block_bytes: 0,
        }
    }
}

impl<S: Storage, R: Runtime> Sorter<S, R> {
    /// Creates a sorter that keeps two runs of `run_bytes` in memory. Beyond 256 runs, the run size grows with the square
    /// root of the data size.
    pub fn new(context: Arc<Context<S, R>>, run_bytes: usize) -> Self {
        Self {
            context,
            block_bytes: run_bytes.div_ceil(BLOCKS_PER_RUN),
            run: Run::default(),
            spilled_runs: 0,
            file: None,
            returned_file: Arc::default(),
        }
    }

    /// Adds a record whose key and value are the concatenated parts. Call [`Self::spill_if_full`] periodically.
    #[inline]
    pub fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) {
        self.run.push(key, value);
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.run.bytes() > self.run_bytes()
    }

    fn run_bytes(&self) -> usize {
        // The merge keeps one block of each run in memory.
        self.block_bytes * self.spilled_runs.max(BLOCKS_PER_RUN)
    }

    /// If the in-memory run is full, sorts it and writes it to the scratch file in the background.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub async fn spill_if_full(&mut self) -> Result<()> {
        if !self.is_full() {
            return Ok(());
        }
        let mut file = self.take_file().await?;
        let (returned, block_bytes) = (Arc::clone(&self.returned_file), self.block_bytes);
        std::mem::swap(&mut file.run, &mut self.run);
        self.spilled_runs += 1;
        self.context.check_running()?;
        self.context.spawn(Work::Flush, async move {
            let written = file.write_run(block_bytes).await;
            *returned.lock() = Some(written.map(|()| file));
        });
        Ok(())
    }

    async fn take_file(&mut self) -> Result<ScratchFile<S, R>> {
        match self.file.take() {
            Some(file) => Ok(file),
            None if self.spilled_runs == 0 => ScratchFile::create(Arc::clone(&self.context)).await,
            None => {
                let take = || self.returned_file.lock().take();
                self.context.wait_until(take).await
            }
        }
    }

    /// Starts a sorted pass over all records added so far.
    ///
    /// # Errors
    /// Fails on a storage error.
    pub async fn sorted(&mut self) -> Result<SortedRecords<'_, S>> {
        if self.spilled_runs == 0 {
            let all = self.run.sorted_blocks(usize::MAX).next();
            let runs = vec![(all.unwrap_or_default().into(), &[][..])];
            return SortedRecords::new(None, runs).await;
        }
        let mut file = self.take_file().await?;
        file.run = std::mem::take(&mut self.run);
        file.write_run(self.block_bytes).await?;
        file.run = Run::default();
        // Large records produce large blocks, so one block per run may exceed the memory limit.
        let merge_bytes = 2 * self.run_bytes() as u64;
        while fan_in(&file.runs, merge_bytes) < file.runs.len() {
            file = Box::pin(file.with_longer_runs(merge_bytes, self.block_bytes)).await?;
        }
        let file = self.file.insert(file);
        merge(&self.context, file.id, &file.runs).await
    }
}

/// Returns how many leading runs can be merged within `bytes` of memory: at least eight, to limit the number of passes.
fn fan_in(runs: &[SpilledRun], mut bytes: u64) -> usize {
    let fitting = runs.iter().map_while(|run| {
        bytes = bytes.checked_sub(run.max_block_bytes as u64)?;
        Some(())
    });
    fitting.count().max(8).min(runs.len())
}

async fn merge<'a, S: Storage, R: Runtime>(
    context: &Context<S, R>,
    id: u64,
    runs: &'a [SpilledRun],
) -> Result<SortedRecords<'a, S>> {
    let reader = context.storage().open(Object::Table(id)).await?;
    let runs = runs.iter().map(|run| (Bytes::new(), &run.offsets[..]));
    SortedRecords::new(Some(BlockReader { reader, id }), runs.collect()).await
}

impl<S: Storage, R: Runtime> ScratchFile<S, R> {
    async fn create(context: Arc<Context<S, R>>) -> Result<Self> {
        let id = context.new_id();
        let writer = context.storage().create(Object::Table(id)).await?;
        Ok(Self {
            context,
            id,
            writer,
            framer: BlockFramer::new(Compression::Lz4),
            len: 0,
            run: Run::default(),
            runs: Vec::new(),
        })
    }

    /// Merges groups of adjacent runs into longer runs in a new file.
    async fn with_longer_runs(self, merge_bytes: u64, block_bytes: usize) -> Result<Self> {
        let mut merged = Self::create(Arc::clone(&self.context)).await?;
        let mut remaining = &self.runs[..];
        while let Some(runs @ [_, ..]) = remaining.split_off(..fan_in(remaining, merge_bytes)) {
            let mut sorted = merge(&self.context, self.id, runs).await?;
            let mut run = SpilledRun::starting_at(merged.len);
            while let Some((key, value)) = sorted.peek().await? {
                merged.run.push(&[key], &[value]);
                sorted.consume();
                if merged.run.bytes() > BLOCKS_PER_WRITE * block_bytes {
                    self.context.check_running()?;
                    merged.write_blocks(block_bytes, &mut run).await?;
                }
            }
            merged.write_blocks(block_bytes, &mut run).await?;
            merged.runs.push(run);
        }
        Ok(merged)
    }

    async fn write_run(&mut self, block_bytes: usize) -> Result<()> {
        let mut run = SpilledRun::starting_at(self.len);
        self.write_blocks(block_bytes, &mut run).await?;
        self.runs.push(run);
        Ok(())
    }

    /// Moves the records in memory to the file, and adds their blocks to `run`.
    async fn write_blocks(&mut self, block_bytes: usize, run: &mut SpilledRun) -> Result<()> {
        for mut block in self.run.sorted_blocks(block_bytes) {
            run.max_block_bytes = run.max_block_bytes.max(block.len());
            let stored = self.framer.frame(&mut block, self.id, self.len);
            self.len = self.writer.append(stored)?;
            run.offsets.push(self.len);
            // Write out periodically, because the storage buffers appends in memory.
            if run.offsets.len().is_multiple_of(BLOCKS_PER_WRITE) {
                self.writer.settle(self.len, Durability::Written).await?;
            }
        }
        self.run.clear();
        self.writer.settle(self.len, Durability::Written).await
    }
}

impl<S: Storage, R: Runtime> Drop for ScratchFile<S, R> {
    fn drop(&mut self) {
        if !self.context.is_stopping() {
            let (context, object) = (Arc::clone(&self.context), Object::Table(self.id));
            let discard = async move { context.discard(vec![object]).await };
            self.context.spawn(Work::Upkeep, discard);
        }
    }
}
