//! Executes a [`BuildPlan`]: computes a large result, such as that of SUNIONSTORE, from a snapshot, and logs its chunks
//! in entries of bounded size, called increments.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::archive::rdb::Piece;
use trilith_redis::collection::{
    ChunkKey, ChunkWrites, Chunks, Context, MapBuilder, Merge, Namespace, Page, ReadPages,
    StoredValue, Type, ValueBuilder,
};
use trilith_redis::command::{
    BUILD_PROGRESS_CHUNK, BuildIncrement, BuildInput, BuildPlan, BuildProgress, BuiltValue,
    ListOrder, Reply, WrittenChunks, build_increment_payload, internal_key,
};
use trilith_store::abort::Abort;
use trilith_store::db::{Pin, SortedRecords, Sorter};
use trilith_store::ranges::Records;
use trilith_store::{Error, Runtime, Storage};

use crate::ring::driver::response::into_reply;
use crate::ring::driver::{Consistency, Env, Failure, Handles, Op, Proposer, Shards};

/// The number of large values that may be built at once. Each uses up to an eighth of a command's memory quota.
pub(super) const MAX_CONCURRENT_BUILDS: usize = 4;

/// The memory overhead of one element or chunk.
const ITEM_OVERHEAD_BYTES: u64 = 32;

/// The reason that a large value could not be built. The failed attempt has no visible effect.
pub enum BuildError {
    /// A source key changed, the chunks were garbage-collected or the leader changed. The command must be planned
    /// again.
    Invalidated,
    /// An element occurs twice, or cannot be sorted.
    InvalidElement,
    Failed(Reply),
}

impl From<Error> for BuildError {
    fn from(error: Error) -> Self {
        Self::Failed(error.into())
    }
}

struct Builder<'a, S: Storage, R: Runtime> {
    runner: &'a BuildRunner<S, R>,
    /// The state from which the plan was computed.
    pin: Pin<S, R>,
    written: WrittenChunks,
    sources: Vec<(Namespace, Bytes)>,
    value: ValueBuilder,
    progress: BuildProgress,
}

/// Builds large result values on this node, over several log entries.
pub(super) struct BuildRunner<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    proposer: Arc<Proposer<S, R>>,
}

impl<S: Storage, R: Runtime> BuildRunner<S, R> {
    pub fn new(handles: &Handles<S, R>, proposer: &Arc<Proposer<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            shards: Arc::clone(&handles.shards),
            proposer: Arc::clone(proposer),
        }
    }

    /// Builds a value. The value is garbage-collected unless it is stored under a key before `owner` releases its key lock.
    pub(super) async fn build(
        self: Arc<Self>,
        plan: BuildPlan,
        pin: Pin<S, R>,
        owner: u64,
    ) -> Result<BuiltValue, BuildError> {
        let context = Context {
            namespace: plan.namespace,
            limits: self.env.store.limits(),
            seed: self.env.runtime.seed(),
            ..Context::default()
        };
        let mut builder = Builder {
            runner: &self,
            pin,
            written: plan.written,
            sources: plan.sources,
            value: ValueBuilder {
                kind: plan.kind,
                context,
                id: 0,
                record: None,
                len: 0,
            },
            progress: BuildProgress {
                owner,
                increment_count: 0,
            },
        };
        builder.log_chunk_writes(Vec::new()).await?;
        let filled = match (plan.content, plan.kind) {
            (BuildInput::Chunks(namespace, header), _) => builder.copy(namespace, header).await,
            (BuildInput::Pages(pages, merge), Type::Hash | Type::Set | Type::SortedSet) => {
                builder.fill_map(pages, merge).await
            }
            (BuildInput::Sorted(pages, order), _) => builder.fill_sorted(pages, &order).await,
            (BuildInput::Pages(pages, _), _) => builder.fill_sequence(pages).await,
        };
        let value = match filled {
            Err(BuildError::InvalidElement) => None,
            result => result.map(|()| Some(builder.value))?,
        };
        Ok(BuiltValue {
            fingerprint: plan.fingerprint,
            value,
            progress: builder.progress,
        })
    }
}

impl<S: Storage, R: Runtime> Builder<'_, S, R> {
    /// The target size of a log entry. Other writes wait while the entry is applied.
    fn target_entry_bytes(&self) -> u64 {
        self.value.context.limits.increment_bytes() / 4
    }

    async fn copy(&mut self, namespace: Namespace, header: StoredValue) -> Result<(), BuildError> {
        let mut next = Some(ChunkKey {
            namespace,
            collection: header.id().unwrap_or(0),
            chunk: BUILD_PROGRESS_CHUNK + 1,
        });
        while let Some(first) = next.take() {
            // A scan pins memtables in memory, so it must not stay open while an append waits for a flush.
            let mut records = self.pin.scan(first.rest_of_value())?;
            let (mut chunks, mut bytes) = (Vec::new(), 0);
            while next.is_none()
                && let Some((key, value)) = records.next().await?
                && let Some(key) = ChunkKey::parse(key)
            {
                chunks.push((key.chunk, Some(Bytes::copy_from_slice(value))));
                bytes += ITEM_OVERHEAD_BYTES + value.len() as u64;
                next = (bytes >= self.target_entry_bytes()).then_some(ChunkKey {
                    chunk: key.chunk + 1,
                    ..key
                });
            }
            drop(records);
            self.log_chunk_writes(chunks).await?;
        }
        self.value.record = Some(header.with_id(self.value.id));
        let written = std::mem::take(&mut self.written);
        self.log_chunk_writes(written.into_writes()).await
    }

    async fn fill_sequence(&mut self, mut reader: Box<dyn ReadPages>) -> Result<(), BuildError> {
        let (mut pages, mut cost) = (Vec::new(), 0);
        while let Some(page) = self.read_page(&mut *reader).await? {
            cost += page.memory_cost();
            pages.push(page);
            if cost >= self.target_entry_bytes() {
                self.append(&std::mem::take(&mut pages)).await?;
                cost = 0;
            }
        }
        self.append(&pages).await
    }

    async fn fill_sorted(
        &mut self,
        mut reader: Box<dyn ReadPages>,
        order: &ListOrder,
    ) -> Result<(), BuildError> {
        let (mut sorter, mut positions) = (self.sorter(), 0..);
        while let Some(page) = self.read_page(&mut *reader).await? {
            for (element, position) in page.into_members().iter().zip(&mut positions) {
                let key = order.key(position, element);
                sorter.push(&[&key.ok_or(BuildError::InvalidElement)?], &[element]);
            }
            sorter.spill_if_full().await?;
        }
        let (mut sorted, mut elements, mut bytes) = (sorter.sorted().await?, Vec::new(), 0);
        for rank in 0..order.ranks.end {
            let (_, element) = sorted.peek().await?.ok_or(BuildError::Invalidated)?;
            bytes += ITEM_OVERHEAD_BYTES + element.len() as u64;
            if rank >= order.ranks.start {
                elements.push(Bytes::copy_from_slice(element));
            }
            sorted.consume();
            if bytes >= self.target_entry_bytes() || rank + 1 == order.ranks.end {
                match std::mem::take(&mut elements) {
                    skipped if skipped.is_empty() => self.yield_and_check().await?,
                    page => self.append(&[Page::Elements(Piece::List(page))]).await?,
                }
                bytes = 0;
            }
        }
        Ok(())
    }

    async fn append(&mut self, pages: &[Page]) -> Result<(), BuildError> {
        let mut draft = self.value.clone();
        self.extend(&mut |chunks| draft.append(chunks, pages))
            .await?;
        self.value = draft;
        Ok(())
    }

    async fn fill_map(
        &mut self,
        mut reader: Box<dyn ReadPages>,
        merge: Option<Merge>,
    ) -> Result<(), BuildError> {
        let mut map = MapBuilder::new(self.value.clone());
        let (mut by_hash, mut by_score) = (self.sorter(), self.sorter());
        while let Some(page) = self.read_page(&mut *reader).await? {
            map.entries(&page, |key, value| by_hash.push(key, &[value]));
            by_hash.spill_if_full().await?;
        }
        let mut sorted = by_hash.sorted().await?;
        while let Some(entries) = self.next_distinct(&mut sorted, &map, merge).await? {
            map.count(&entries, |key| by_score.push(key, &[]));
            by_score.spill_if_full().await?;
        }
        drop(sorted);
        let mut sorted = by_hash.sorted().await?;
        while let Some(entries) = self.next_distinct(&mut sorted, &map, merge).await? {
            match map.may_be_packed() {
                true => {
                    let page = map.to_page(&entries).map_err(Abort::into_error)?;
                    self.append(&[page]).await?
                }
                false => self.log_chunk_writes(map.fill_table(&entries)).await?,
            }
        }
        if map.may_be_packed() {
            return Ok(());
        }
        sorted = by_score.sorted().await?;
        while let Some(entries) = self.next_distinct(&mut sorted, &map, None).await? {
            self.extend(&mut |chunks| map.fill_tree(chunks, &entries))
                .await?;
        }
        let chunks;
        (self.value, chunks) = map.finish().map_err(Abort::into_error)?;
        self.log_chunk_writes(chunks).await
    }

    fn sorter(&self) -> Sorter<S, R> {
        let store = &self.runner.env.store;
        let run_bytes = (store.max_command_bytes() / 16).min(16 * self.target_entry_bytes());
        Sorter::new(Arc::clone(store.ranges().context()), run_bytes as usize)
    }

    /// Returns the records for the next log entry, merging those with equal keys.
    async fn next_distinct(
        &self,
        sorted: &mut SortedRecords<'_, S>,
        map: &MapBuilder,
        merge: Option<Merge>,
    ) -> Result<Option<Vec<(Bytes, Bytes)>>, BuildError> {
        self.yield_and_check().await?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < self.target_entry_bytes()
            && let Some((key, value)) = sorted.peek().await?
        {
            let (key, mut value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            sorted.consume();
            while let Some((_, other)) = sorted.peek().await?.filter(|(next, _)| *next == key) {
                value = map.merge(merge.ok_or(BuildError::InvalidElement)?, &value, other);
                sorted.consume();
            }
            bytes += ITEM_OVERHEAD_BYTES + (key.len() + value.len()) as u64;
            entries.push((key, value));
        }
        Ok((!entries.is_empty()).then_some(entries))
    }

    async fn read_page(&self, reader: &mut dyn ReadPages) -> Result<Option<Page>, BuildError> {
        self.yield_and_check().await?;
        let mut pinned = self.runner.env.store.ranges().reader(self.pin.seq());
        let page = pinned.run(|chunks| reader(&self.written.over(chunks)));
        Ok(page.await?)
    }

    /// Logs the chunks that `increment` derives from the chunks logged so far.
    async fn extend(&mut self, increment: &mut IncrementFn<'_>) -> Result<(), BuildError> {
        let (ranges, namespace) = (self.runner.env.store.ranges(), self.value.context.namespace);
        let pin = ranges.pin();
        let chunks = (ranges.reader(pin.seq()))
            .run(|chunks| {
                let is_current = self.progress.is_current(chunks, namespace, self.value.id)?;
                is_current.then(|| increment(chunks)).transpose()
            })
            .await?;
        drop(pin);
        let chunks = chunks.ok_or(BuildError::Invalidated)?;
        self.log_chunk_writes(chunks).await
    }

    async fn log_chunk_writes(&mut self, chunks: ChunkWrites) -> Result<(), BuildError> {
        self.yield_and_check().await?;
        let Namespace { range, database } = self.value.context.namespace;
        let payload = build_increment_payload(&BuildIncrement {
            database,
            id: self.value.id,
            progress: self.progress,
            chunks,
        });
        let op = Op::write(range.into(), payload);
        match Box::pin(self.runner.proposer.run_one(op, Consistency::default())).await {
            Ok(Reply::Int(id @ 1..)) => self.value.id = id.unsigned_abs(),
            Ok(reply) if !reply.is_error() => return Err(BuildError::Invalidated),
            Err(Failure::Unknown) => return Err(BuildError::Invalidated),
            error => return Err(BuildError::Failed(into_reply(error))),
        }
        self.progress.increment_count += 1;
        // Check the source keys most often early in the build: writes that were already in flight when the key lock was
        // taken are applied then.
        let must_check = self.progress.increment_count.is_power_of_two();
        match must_check && Box::pin(self.has_source_changed()).await? {
            true => Err(BuildError::Invalidated),
            false => Ok(()),
        }
    }

    /// Yields, and then fails if the key lock was released, leadership was lost or the node is stopping.
    async fn yield_and_check(&self) -> Result<(), BuildError> {
        let BuildRunner { env, shards, .. } = self.runner;
        env.runtime.breathe().await;
        let may_continue = env.store.key_locks().has_owner(self.progress.owner)
            && shards.leads(self.value.context.namespace.range.into())
            && env.stop_reason().is_none();
        may_continue.then_some(()).ok_or(BuildError::Invalidated)
    }

    async fn has_source_changed(&self) -> Result<bool, Error> {
        let ranges = self.runner.env.store.ranges();
        let current = ranges.pin();
        for (home, key) in &self.sources {
            let (key, mut records) = (internal_key(*home, key), Vec::new());
            for seq in [self.pin.seq(), current.seq()] {
                let record = ranges.reader(seq).run(|state| state.get(&key)).await?;
                records.push(record.map(|(bytes, _)| bytes));
            }
            if records[0] != records[1] {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

type IncrementFn<'a> = dyn FnMut(&dyn Chunks) -> Result<ChunkWrites, Abort> + Send + 'a;
