//! Carries out a [`BuildPlan`]: reads a pinned state, and logs the nodes of the result in bounded steps.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::archive::rdb::Piece;
use trilith_redis::collection::{
    ChunkKey, ChunkWrites, Chunks, Context, Draft, MapDraft, Merge, Namespace, Page, ReadPages,
    StoredValue, Type,
};
use trilith_redis::command::{
    BuildIncrement, BuildInput, BuildPlan, BuildStamp, BuiltValue, ListOrder, Reply, STAMP_CHUNK,
    WrittenChunks, build_increment_payload, internal_key,
};
use trilith_store::abort::Abort;
use trilith_store::db::{Pin, SortedRecords, Sorter};
use trilith_store::ranges::Records;
use trilith_store::{Error, Runtime, Storage};

use crate::ring::driver::response::into_reply;
use crate::ring::driver::{Consistency, Env, Failure, Handles, Op, Rounds, Shards};

/// More builds wait, because each takes up to an eighth of a command's memory.
pub(super) const MAX_CONCURRENT: usize = 4;

/// What an entry or a node takes in memory besides its bytes.
const ITEM_BYTES: u64 = 32;

/// Why a build has ended without a result. Nothing of it is visible.
pub enum Aborted {
    /// A source has changed, the nodes were removed or the leader has changed. The command has to plan again.
    Void,
    /// An element occurs twice, or cannot be sorted.
    Invalid,
    Failed(Reply),
}

impl From<Error> for Aborted {
    fn from(error: Error) -> Self {
        Self::Failed(error.into())
    }
}

struct Builder<'a, S: Storage, R: Runtime> {
    builders: &'a Builders<S, R>,
    /// The state that the plan was made on.
    pin: Pin<S, R>,
    written: WrittenChunks,
    sources: Vec<(Namespace, Bytes)>,
    draft: Draft,
    stamp: BuildStamp,
}

/// Starts the builds of a node.
pub(super) struct Builders<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    shards: Arc<Shards<S, R>>,
    rounds: Arc<Rounds<S, R>>,
}

impl<S: Storage, R: Runtime> Builders<S, R> {
    pub fn new(handles: &Handles<S, R>, rounds: &Arc<Rounds<S, R>>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            shards: Arc::clone(&handles.shards),
            rounds: Arc::clone(rounds),
        }
    }

    /// Builds a value. It is swept unless it is linked while `owner` has its hold.
    pub(super) async fn build(
        self: Arc<Self>,
        plan: BuildPlan,
        pin: Pin<S, R>,
        owner: u64,
    ) -> Result<BuiltValue, Aborted> {
        let context = Context {
            namespace: plan.namespace,
            limits: self.env.store.limits(),
            seed: self.env.runtime.seed(),
            ..Context::default()
        };
        let mut builder = Builder {
            builders: &self,
            pin,
            written: plan.written,
            sources: plan.sources,
            draft: Draft {
                kind: plan.kind,
                context,
                id: 0,
                record: None,
                len: 0,
            },
            stamp: BuildStamp {
                owner,
                increments: 0,
            },
        };
        builder.log(Vec::new()).await?;
        let filled = match (plan.content, plan.kind) {
            (BuildInput::Chunks(home, header), _) => builder.copy(home, header).await,
            (BuildInput::Pages(pages, merge), Type::Hash | Type::Set | Type::SortedSet) => {
                builder.fill_map(pages, merge).await
            }
            (BuildInput::Sorted(pages, order), _) => builder.fill_sorted(pages, &order).await,
            (BuildInput::Pages(pages, _), _) => builder.fill_sequence(pages).await,
        };
        let draft = match filled {
            Err(Aborted::Invalid) => None,
            filled => filled.map(|()| Some(builder.draft))?,
        };
        Ok(BuiltValue {
            fingerprint: plan.fingerprint,
            draft,
            stamp: builder.stamp,
        })
    }
}

impl<S: Storage, R: Runtime> Builder<'_, S, R> {
    /// The size of an entry. Other writes wait while it is applied.
    fn entry_bytes(&self) -> u64 {
        self.draft.context.limits.increment_bytes() / 4
    }

    async fn copy(&mut self, home: Namespace, header: StoredValue) -> Result<(), Aborted> {
        let mut next = Some(ChunkKey {
            namespace: home,
            collection: header.id().unwrap_or(0),
            chunk: STAMP_CHUNK + 1,
        });
        while let Some(first) = next.take() {
            // A scan keeps memtables in memory, so it must not be open while a step waits for a flush.
            let mut records = self.pin.scan(first.rest_of_value())?;
            let (mut nodes, mut bytes) = (Vec::new(), 0);
            while next.is_none()
                && let Some((key, value)) = records.next().await?
                && let Some(key) = ChunkKey::parse(key)
            {
                nodes.push((key.chunk, Some(Bytes::copy_from_slice(value))));
                bytes += ITEM_BYTES + value.len() as u64;
                next = (bytes >= self.entry_bytes()).then_some(ChunkKey {
                    chunk: key.chunk + 1,
                    ..key
                });
            }
            drop(records);
            self.log(nodes).await?;
        }
        self.draft.record = Some(header.with_id(self.draft.id));
        let written = std::mem::take(&mut self.written);
        self.log(written.into_writes()).await
    }

    async fn fill_sequence(&mut self, mut read: Box<dyn ReadPages>) -> Result<(), Aborted> {
        let (mut pages, mut cost) = (Vec::new(), 0);
        while let Some(page) = self.read(&mut *read).await? {
            cost += page.cost();
            pages.push(page);
            if cost >= self.entry_bytes() {
                self.append(&std::mem::take(&mut pages)).await?;
                cost = 0;
            }
        }
        self.append(&pages).await
    }

    async fn fill_sorted(
        &mut self,
        mut read: Box<dyn ReadPages>,
        order: &ListOrder,
    ) -> Result<(), Aborted> {
        let (mut sorter, mut positions) = (self.sorter(), 0..);
        while let Some(page) = self.read(&mut *read).await? {
            for (element, position) in page.into_members().iter().zip(&mut positions) {
                sorter.push(
                    &[&order.key(position, element).ok_or(Aborted::Invalid)?],
                    &[element],
                );
            }
            sorter.spill_if_full().await?;
        }
        let (mut sorted, mut elements, mut bytes) = (sorter.sorted().await?, Vec::new(), 0);
        for rank in 0..order.ranks.end {
            let (_, element) = sorted.peek().await?.ok_or(Aborted::Void)?;
            bytes += ITEM_BYTES + element.len() as u64;
            if rank >= order.ranks.start {
                elements.push(Bytes::copy_from_slice(element));
            }
            sorted.consume();
            if bytes >= self.entry_bytes() || rank + 1 == order.ranks.end {
                match std::mem::take(&mut elements) {
                    skipped if skipped.is_empty() => self.proceed().await?,
                    page => self.append(&[Page::Elements(Piece::List(page))]).await?,
                }
                bytes = 0;
            }
        }
        Ok(())
    }

    async fn append(&mut self, pages: &[Page]) -> Result<(), Aborted> {
        let mut draft = self.draft.clone();
        self.extend(&mut |nodes| draft.append(nodes, pages)).await?;
        self.draft = draft;
        Ok(())
    }

    async fn fill_map(
        &mut self,
        mut read: Box<dyn ReadPages>,
        merge: Option<Merge>,
    ) -> Result<(), Aborted> {
        let mut map = MapDraft::new(self.draft.clone());
        let (mut by_hash, mut by_score) = (self.sorter(), self.sorter());
        while let Some(page) = self.read(&mut *read).await? {
            map.entries(&page, |key, value| by_hash.push(key, &[value]));
            by_hash.spill_if_full().await?;
        }
        let mut sorted = by_hash.sorted().await?;
        while let Some(entries) = self.distinct(&mut sorted, &map, merge).await? {
            map.count(&entries, |key| by_score.push(key, &[]));
            by_score.spill_if_full().await?;
        }
        drop(sorted);
        let mut sorted = by_hash.sorted().await?;
        while let Some(entries) = self.distinct(&mut sorted, &map, merge).await? {
            match map.may_be_packed() {
                true => {
                    self.append(&[map.to_page(&entries).map_err(Abort::into_error)?])
                        .await?
                }
                false => self.log(map.fill_table(&entries)).await?,
            }
        }
        if map.may_be_packed() {
            return Ok(());
        }
        sorted = by_score.sorted().await?;
        while let Some(entries) = self.distinct(&mut sorted, &map, None).await? {
            self.extend(&mut |nodes| map.fill_tree(nodes, &entries))
                .await?;
        }
        let nodes;
        (self.draft, nodes) = map.finish().map_err(Abort::into_error)?;
        self.log(nodes).await
    }

    fn sorter(&self) -> Sorter<S, R> {
        let store = &self.builders.env.store;
        let run_bytes = (store.command_bytes() / 16).min(16 * self.entry_bytes());
        Sorter::new(Arc::clone(store.ranges().context()), run_bytes as usize)
    }

    /// The entries for the next step, with those of equal keys merged.
    async fn distinct(
        &self,
        sorted: &mut SortedRecords<'_, S>,
        map: &MapDraft,
        merge: Option<Merge>,
    ) -> Result<Option<Vec<(Bytes, Bytes)>>, Aborted> {
        self.proceed().await?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < self.entry_bytes()
            && let Some((key, value)) = sorted.peek().await?
        {
            let (key, mut value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            sorted.consume();
            while let Some((_, other)) = sorted.peek().await?.filter(|(next, _)| *next == key) {
                value = map.merge(merge.ok_or(Aborted::Invalid)?, &value, other);
                sorted.consume();
            }
            bytes += ITEM_BYTES + (key.len() + value.len()) as u64;
            entries.push((key, value));
        }
        Ok((!entries.is_empty()).then_some(entries))
    }

    async fn read(&self, read: &mut dyn ReadPages) -> Result<Option<Page>, Aborted> {
        self.proceed().await?;
        let mut pinned = self.builders.env.store.ranges().lookups(self.pin.seq());
        Ok(pinned.run(|nodes| read(&self.written.over(nodes))).await?)
    }

    /// Logs the nodes that `step` derives from those that were logged before.
    async fn extend(&mut self, step: &mut Step<'_>) -> Result<(), Aborted> {
        let (ranges, home) = (
            self.builders.env.store.ranges(),
            self.draft.context.namespace,
        );
        let pin = ranges.pin();
        let nodes = ranges
            .lookups(pin.seq())
            .run(|nodes| {
                self.stamp
                    .is_current(nodes, home, self.draft.id)?
                    .then(|| step(nodes))
                    .transpose()
            })
            .await?;
        drop(pin);
        self.log(nodes.ok_or(Aborted::Void)?).await
    }

    async fn log(&mut self, nodes: ChunkWrites) -> Result<(), Aborted> {
        self.proceed().await?;
        let Namespace { range, database } = self.draft.context.namespace;
        let payload = build_increment_payload(&BuildIncrement {
            database,
            id: self.draft.id,
            stamp: self.stamp,
            chunks: nodes,
        });
        let op = Op::write(range.into(), payload);
        match Box::pin(self.builders.rounds.run_one(op, Consistency::default())).await {
            Ok(Reply::Int(id @ 1..)) => self.draft.id = id.unsigned_abs(),
            Ok(reply) if !reply.is_error() => return Err(Aborted::Void),
            Err(Failure::Unknown) => return Err(Aborted::Void),
            error => return Err(Aborted::Failed(into_reply(error))),
        }
        self.stamp.increments += 1;
        // Writes that were under way when the hold began arrive during the first steps.
        match self.stamp.increments.is_power_of_two() && Box::pin(self.has_changed_source()).await?
        {
            true => Err(Aborted::Void),
            false => Ok(()),
        }
    }

    /// Yields, and checks that the result is still wanted.
    async fn proceed(&self) -> Result<(), Aborted> {
        let Builders { env, shards, .. } = self.builders;
        env.runtime.breathe().await;
        let is_wanted = env.store.holds_on_keys().has_owner(self.stamp.owner)
            && shards.leads(self.draft.context.namespace.range.into())
            && env.stop_reason().is_none();
        is_wanted.then_some(()).ok_or(Aborted::Void)
    }

    async fn has_changed_source(&self) -> Result<bool, Error> {
        let ranges = self.builders.env.store.ranges();
        let present = ranges.pin();
        for (home, key) in &self.sources {
            let (key, mut records) = (internal_key(*home, key), Vec::new());
            for seq in [self.pin.seq(), present.seq()] {
                let record = ranges.lookups(seq).run(|state| state.get(&key)).await?;
                records.push(record.map(|(bytes, _)| bytes));
            }
            if records[0] != records[1] {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

type Step<'a> = dyn FnMut(&dyn Chunks) -> Result<ChunkWrites, Abort> + Send + 'a;
