//! Opens a store of any kind: its manifest, the tables that it names, and the log since.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::applier::ApplyLock;
use super::contents::{new_store, note_objects, orphans, segments_of};
use super::context::{Context, Options};
use super::core::Core;
use super::layer::{Layer, ReplayEnd};
use super::reserve::unless_full;
use super::tree::{self, Tree};
use super::wal::{Pending, Wal, WalReader};
use super::{Db, Handle, warm};
use crate::log::{Log, SegmentEnd};
use crate::lsm::manifest::{LogPosition, Manifest};
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// Entries that are known to be committed are applied while the log is read, once they span this much of it.
const REPLAY_BATCH_BYTES: u64 = 256 << 10;

/// What the log needs before it can be appended to.
enum LogState {
    Sound,
    /// Space, for which the store waits in the background.
    Full(Error),
    /// To be rewritten, as it cannot be synced.
    Failed,
}

/// A store whose log has been read. Call [`Self::apply_log`], then [`Self::finish`]; dropping it stops the store.
pub(crate) struct Opening<S: Storage, R: Runtime, L: Layer<S, R>> {
    db: Db<S, R, L>,
    contents: Contents,
    log: LogState,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Opening<S, R, L> {
    /// Reads the store in `storage`, or creates one there.
    pub(crate) async fn begin(storage: S, runtime: R, layer: L, options: Options) -> Result<Self> {
        let contents = storage.load().await?;
        let mut manifest = match &contents.meta {
            Some(meta) => Manifest::decode(meta)?,
            None => new_store(&contents, &runtime)?,
        };
        let replay = layer.begin_replay(&mut manifest, &contents)?;
        let has_crashed = contents.meta.is_some() && !manifest.clean;
        // After the next commit, a crash is not a clean end.
        (manifest.clean, manifest.host_epoch) = (false, contents.host_epoch);
        note_objects(&contents, &mut manifest);
        let segments = segments_of(&storage, &contents, &manifest).await?;
        let orphans = orphans(&contents, &manifest, &segments);
        let watermark = manifest.log_synced;
        let last_segment = segments.last().copied().unwrap_or(0);
        let core = Core::new(storage, runtime, layer, options, manifest, last_segment).await?;
        let db = Db {
            handle: Arc::new(Handle(core)),
        };
        let core = db.core();
        core.find_reserve(&contents).await;
        core.spawn(Work::Flush, Core::flush_forever);
        if has_crashed && core.tree.has_huge_pages() {
            // While the log is read. Otherwise page faults take a quarter of the time of replay.
            core.spawn(Work::Upkeep, |core| async move {
                core.tree.populate_hash_table().await
            });
        }
        let recovered = core.recover(
            replay,
            &segments,
            watermark,
            orphans,
            contents.meta.is_none(),
        );
        let log = core.stop_on_error(recovered.await).await?;
        Ok(Self { db, contents, log })
    }

    pub(crate) fn db(&self) -> &Db<S, R, L> {
        &self.db
    }

    /// What the storage contained before anything was changed.
    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Applies the committed entries that are left.
    pub(crate) async fn apply_log(&self) -> Result<()> {
        let core = self.db.core();
        let end = core.wal.lock().end().position;
        core.stop_on_error(core.replay_upto(end).await).await?;
        core.wal.end_replay();
        Ok(())
    }

    /// Makes the log ready for appends, and starts the background tasks.
    pub(crate) async fn finish(self) -> Result<Db<S, R, L>> {
        let core = self.db.core();
        match self.log {
            LogState::Sound => core.open_reserve().await,
            LogState::Full(error) => {
                tracing::warn!(%error, "storage is full; read-only until space is freed");
                core.context.health.refuse_writes(error.clone());
                core.spawn_repair(error);
            }
            LogState::Failed => {
                tracing::warn!("cannot sync the WAL; rewriting it");
                core.stop_on_error(core.rewrite_log().await).await?;
                core.open_reserve().await;
            }
        }
        core.spawn(Work::Compaction, Core::compact_forever);
        core.spawn(Work::Upkeep, Core::sync_forever);
        if let Some(interval) = core.context.storage.owner_check_interval() {
            core.spawn(Work::Upkeep, |core| core.watch_owner(interval));
        }
        core.spawn(Work::Upkeep, |core| async move {
            core.tree.prepare_pages_forever().await
        });
        warm::start(&core.warm, &core.context, &core.tree, &self.contents);
        Ok(self.db)
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    async fn new(
        storage: S,
        runtime: R,
        layer: L,
        mut options: Options,
        manifest: Manifest,
        last_segment: u64,
    ) -> Result<Arc<Self>> {
        let memory = tree::allocate(&mut options, &runtime)?;
        let context = Arc::new(Context::new(
            storage,
            runtime,
            options,
            L::POLICY,
            &manifest,
        ));
        let flushed = manifest.ranges.first();
        let (index, time_ms) =
            flushed.map_or((0, 0), |range| (range.applied_index, range.applied_time_ms));
        let (tree, writer) = Tree::open(Arc::clone(&context), memory, manifest).await?;
        Ok(Arc::new_cyclic(|myself| Self {
            myself: myself.clone(),
            wal: Wal::new(Arc::clone(&context), last_segment),
            context,
            tree: Arc::new(tree),
            layer,
            applier: ApplyLock::new(writer, index, time_ms),
            reserve: Default::default(),
            warm: Arc::default(),
            is_resized: AtomicBool::new(false),
        }))
    }

    /// Reads the log, records in the manifest that the store is in use, and reopens the log.
    async fn recover(
        &self,
        mut replay: L::Replay,
        segments: &[u64],
        watermark: LogPosition,
        mut orphans: Vec<Object>,
        is_new: bool,
    ) -> Result<LogState> {
        let mut reader = WalReader::new(&self.wal, segments, watermark);
        let mut committed = self
            .read_log(&mut reader, &mut replay, &mut orphans)
            .await?;
        let mut manifest = self.edit_manifest().await;
        let end = L::end_replay(self, replay, &mut manifest, &mut committed)?;
        self.wal.queue_replayed(&mut committed);
        let no_space = self.commit_at_all(manifest.encode()).await?;
        let has_data = manifest.install().applied_seq > 0;
        let opens_full = self.cuts_full_log();
        if let Some(error) = no_space.as_ref().filter(|_| is_new || !opens_full) {
            return Err(error.clone());
        }
        unless_full(self.context.storage.remove(orphans).await)?;
        let last = reader.end();
        let is_readable = opens_full && (has_data || last.is_some());
        let (log, state) = match self.reopen_log(last, &end).await? {
            (_, LogState::Full(error)) if !is_readable => return Err(error),
            (log, LogState::Sound) => (log, no_space.map_or(LogState::Sound, LogState::Full)),
            other => other,
        };
        self.wal.resume(
            log,
            matches!(state, LogState::Sound),
            end.next_index,
            end.time_ms,
        );
        Ok(state)
    }

    /// Hands every record to the layer. Returns the committed entries that are not applied yet.
    async fn read_log(
        &self,
        reader: &mut WalReader<'_, S, R, L::Waiter>,
        replay: &mut L::Replay,
        orphans: &mut Vec<Object>,
    ) -> Result<VecDeque<Pending<L::Waiter>>> {
        let (mut committed, mut position) = (VecDeque::new(), 0);
        while let Some((segment, record)) = reader.next().await? {
            let start = std::mem::replace(&mut position, record.position);
            let replayed = self.layer.replay(replay, record, start, &mut committed);
            replayed.map_err(|error| error.on(Object::Segment(segment)))?;
            if (committed.front()).is_some_and(|first| position - first.start >= REPLAY_BATCH_BYTES)
            {
                self.remove_orphans_early(std::mem::take(orphans)).await?;
                self.replay_upto(self.wal.queue_replayed(&mut committed))
                    .await?;
            }
        }
        Ok(committed)
    }

    /// Frees their space for the flushes of replay. The manifest that does not name them has to be durable first.
    async fn remove_orphans_early(&self, orphans: Vec<Object>) -> Result<()> {
        if orphans.is_empty() {
            return Ok(());
        }
        let manifest = self.edit_manifest().await;
        self.commit_at_all(manifest.encode()).await?;
        unless_full(self.context.storage.remove(orphans).await)
    }

    async fn replay_upto(&self, position: u64) -> Result<()> {
        let health = &self.context.health;
        // No write is waiting, so the cause of a failure is of more use than that an outcome is unknown.
        let cause = || health.check_alive().err().and_then(|_| health.stopped());
        self.apply_upto(position)
            .await
            .map_err(|error| cause().unwrap_or(error))
    }

    /// Continues the last segment, or creates the first.
    async fn reopen_log(
        &self,
        last: Option<(u64, SegmentEnd)>,
        end: &ReplayEnd,
    ) -> Result<(Log<S::Writer>, LogState)> {
        let (opened, closed) = match &last {
            Some((id, last)) if end.has_failed => {
                return Ok((Log::unresumed(*id, last), LogState::Failed));
            }
            Some((id, last)) => (
                self.wal.reopen_segment(*id, last).await,
                Log::unresumed(*id, last),
            ),
            None => {
                let id = self.context.new_id();
                (
                    self.wal.create_segment(id, end.start, end.time_ms).await,
                    Log::unopened(0),
                )
            }
        };
        match opened {
            Ok(log) => Ok((log, LogState::Sound)),
            Err(error) if error.kind() == ErrorKind::Full => Ok((closed, LogState::Full(error))),
            Err(error) if error.kind() == ErrorKind::Failed && last.is_some() => {
                Ok((closed, LogState::Failed))
            }
            Err(error) => Err(error),
        }
    }
}
