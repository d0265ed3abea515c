//! Opens a store of any kind: loads the manifest and its SSTables, and replays the WAL.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::applier::ApplyLock;
use super::contents::{new_manifest, orphans, segments_to_replay, skip_used_ids};
use super::context::{Context, Options};
use super::core::Core;
use super::layer::{Layer, ReplayEnd};
use super::reserve::ignore_full;
use super::tree::{self, Tree};
use super::wal::{PendingEntry, Wal, WalReader};
use super::{Db, Handle, warm_restart};
use crate::log::{SegmentEnd, SegmentWriter};
use crate::lsm::manifest::{LogPosition, Manifest};
use crate::{Contents, Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// During replay, committed entries are applied whenever they span this many bytes of the WAL.
const REPLAY_BATCH_BYTES: u64 = 256 << 10;

/// The state of the WAL after recovery, which determines what must happen before the first append.
enum LogState {
    Writable,
    /// The storage is full; the store waits for space in the background.
    Full(Error),
    /// The WAL cannot be synced, and must be rewritten.
    Failed,
}

/// A store whose WAL has been read. Call [`Self::apply_log`], then [`Self::finish`]; dropping it stops the store.
pub(crate) struct OpeningDb<S: Storage, R: Runtime, L: Layer<S, R>> {
    db: Db<S, R, L>,
    contents: Contents,
    log: LogState,
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> OpeningDb<S, R, L> {
    /// Loads the store in `storage`, or creates a new one.
    pub(crate) async fn begin(storage: S, runtime: R, layer: L, options: Options) -> Result<Self> {
        let contents = storage.load().await?;
        let mut manifest = match &contents.meta {
            Some(meta) => Manifest::decode(meta)?,
            None => new_manifest(&contents, &runtime)?,
        };
        let replay = layer.begin_replay(&mut manifest, &contents)?;
        let is_new = contents.meta.is_none();
        let has_crashed = !is_new && !manifest.clean_shutdown;
        // Clear the clean-shutdown flag, so that a crash after the next commit is detected.
        (manifest.clean_shutdown, manifest.boot_id) = (false, contents.host_epoch);
        skip_used_ids(&contents, &mut manifest);
        let segments = segments_to_replay(&storage, &contents, &manifest).await?;
        let orphans = orphans(&contents, &manifest, &segments);
        let watermark = manifest.log_synced;
        let last_segment = segments.last().copied().unwrap_or(0);
        let core = Core::new(storage, runtime, layer, options, manifest, last_segment).await?;
        let db = Db {
            handle: Arc::new(Handle(core)),
        };
        let core = db.core();
        core.load_reserve(&contents).await;
        core.spawn(Work::Flush, Core::flush_forever);
        if has_crashed && core.tree.has_huge_pages() {
            // Pre-fault the hash table during replay. Otherwise page faults take a quarter of the replay time.
            core.spawn(Work::Upkeep, |core| async move {
                core.tree.populate_hash_table().await
            });
        }
        let recovery = core.recover(replay, &segments, watermark, orphans, is_new);
        let log = core.stop_on_error(recovery.await).await?;
        Ok(Self { db, contents, log })
    }

    pub(crate) fn db(&self) -> &Db<S, R, L> {
        &self.db
    }

    /// The storage's contents before recovery changed anything.
    pub(crate) fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Applies the remaining committed entries.
    pub(crate) async fn apply_log(&self) -> Result<()> {
        let core = self.db.core();
        let end = core.wal.lock().end().position;
        core.stop_on_error(core.replay_upto(end).await).await?;
        core.wal.end_replay();
        Ok(())
    }

    /// Makes the WAL writable, and starts the background tasks.
    pub(crate) async fn finish(self) -> Result<Db<S, R, L>> {
        let core = self.db.core();
        match self.log {
            LogState::Writable => core.open_reserve().await,
            LogState::Full(error) => {
                tracing::warn!(%error, "storage is full; read-only until space is freed");
                core.context.health.set_read_only(error.clone());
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
            core.spawn(Work::Upkeep, |core| core.monitor_ownership(interval));
        }
        core.spawn(Work::Upkeep, |core| async move {
            core.tree.populate_arena_forever().await
        });
        warm_restart::start(
            &core.warm_restart,
            &core.context,
            &core.tree,
            &self.contents,
        );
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
        let context = Context::new(storage, runtime, options, L::POLICY, &manifest);
        let context = Arc::new(context);
        let flushed = manifest.ranges.first();
        let (index, time_ms) =
            flushed.map_or((0, 0), |range| (range.applied_index, range.applied_time_ms));
        let (tree, writer) = Tree::open(Arc::clone(&context), memory, manifest).await?;
        Ok(Arc::new_cyclic(|weak_self| Self {
            weak_self: weak_self.clone(),
            wal: Wal::new(Arc::clone(&context), last_segment),
            context,
            tree: Arc::new(tree),
            layer,
            applier: ApplyLock::new(writer, index, time_ms),
            reserve: Default::default(),
            warm_restart: Arc::default(),
            is_resized: AtomicBool::new(false),
        }))
    }

    /// Replays the WAL, marks the store as open in the manifest, and reopens the WAL for appends.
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
        let full_error = self.commit_using_reserve(manifest.encode()).await?;
        let has_data = manifest.install().applied_seq > 0;
        let can_open_full = self.truncates_full_log();
        if let Some(error) = full_error.as_ref().filter(|_| is_new || !can_open_full) {
            return Err(error.clone());
        }
        ignore_full(self.context.storage.remove(orphans).await)?;
        let last = reader.end();
        let is_readable = can_open_full && (has_data || last.is_some());
        let (log, state) = self.reopen_log(last, &end).await?;
        let state = match state {
            LogState::Full(error) if !is_readable => return Err(error),
            LogState::Writable => full_error.map_or(LogState::Writable, LogState::Full),
            other => other,
        };
        let is_writable = matches!(state, LogState::Writable);
        self.wal.resume(log, is_writable, &end);
        Ok(state)
    }

    /// Passes every WAL record to the layer. Returns the committed entries that are not yet applied.
    async fn read_log(
        &self,
        reader: &mut WalReader<'_, S, R, L::Waiter>,
        replay: &mut L::Replay,
        orphans: &mut Vec<Object>,
    ) -> Result<VecDeque<PendingEntry<L::Waiter>>> {
        let (mut committed, mut position) = (VecDeque::new(), 0);
        while let Some((segment, record)) = reader.next().await? {
            let start = std::mem::replace(&mut position, record.position);
            let replayed = self.layer.replay(replay, record, start, &mut committed);
            replayed.map_err(|error| error.on(Object::Segment(segment)))?;
            let span_bytes = committed.front().map_or(0, |first| position - first.start);
            if span_bytes >= REPLAY_BATCH_BYTES {
                self.remove_orphans_early(std::mem::take(orphans)).await?;
                let end = self.wal.queue_replayed(&mut committed);
                self.replay_upto(end).await?;
            }
        }
        Ok(committed)
    }

    /// Removes orphans to free space for flushes during replay. The manifest that omits them must be durable first.
    async fn remove_orphans_early(&self, orphans: Vec<Object>) -> Result<()> {
        if orphans.is_empty() {
            return Ok(());
        }
        let manifest = self.edit_manifest().await;
        self.commit_using_reserve(manifest.encode()).await?;
        ignore_full(self.context.storage.remove(orphans).await)
    }

    async fn replay_upto(&self, position: u64) -> Result<()> {
        let health = &self.context.health;
        // No writer is waiting, so the root cause is more useful than an unknown-outcome error.
        let cause = || {
            health
                .check_not_failed()
                .err()
                .and_then(|_| health.read_only_error())
        };
        let applied = self.apply_upto(position).await;
        applied.map_err(|error| cause().unwrap_or(error))
    }

    /// Reopens the last segment, or creates the first.
    async fn reopen_log(
        &self,
        last: Option<(u64, SegmentEnd)>,
        end: &ReplayEnd,
    ) -> Result<(SegmentWriter<S::Writer>, LogState)> {
        let (opened, fallback) = match &last {
            Some((id, last)) if end.has_failed => {
                return Ok((SegmentWriter::without_writer(*id, last), LogState::Failed));
            }
            Some((id, last)) => (
                self.wal.reopen_segment(*id, last).await,
                SegmentWriter::without_writer(*id, last),
            ),
            None => {
                let id = self.context.new_id();
                let created = self.wal.create_segment(id, end.start, end.time_ms).await;
                (created, SegmentWriter::unopened(0))
            }
        };
        match opened {
            Ok(log) => Ok((log, LogState::Writable)),
            Err(error) if error.kind() == ErrorKind::Full => Ok((fallback, LogState::Full(error))),
            Err(error) if error.kind() == ErrorKind::Failed && last.is_some() => {
                Ok((fallback, LogState::Failed))
            }
            Err(error) => Err(error),
        }
    }
}
