//! Reserved space, so that a store on a full storage can still be deleted from, closed and opened.
//!
//! The reserve consists of filler objects (*pieces*) that are never read. When a write runs out of space, they are removed
//! and only deletes are accepted, so the WAL, flushes and compactions can reclaim garbage. All writes are accepted again
//! once the reserve can be refilled. The host's free space is not consulted, because browsers do not report it.
//!
//! The reserve covers one flush, plus a little for the WAL, and grows with the store in the background. The *minimum*,
//! which is enough to empty the store, is written before the first write is accepted. It allows for the storage's
//! preallocation ([`Storage::allocation_bytes`]).
//!
//! While the reserve is released, all frozen memtables are flushed together, which drops the records that were deleted
//! since, and value files are rewritten from 5% garbage. A delete waits up to 10 s for the space that it needs.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;

use super::context::{COMPACTION, FLUSH, OnFull};
use super::core::Core;
use super::layer::Layer;
use crate::fifo_lock::FifoMutex;
use crate::lsm::levels::TableMeta;
use crate::random::Random;
use crate::storage::{Contents, Durability, Writer as _};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage, Work};

const PIECE_PREFIX: &str = "reserve/";
/// The size of one filler object. Browsers free larger values immediately, but smaller ones only lazily.
const PIECE_BYTES: u64 = 256 << 10;
/// The number of objects written concurrently to reclaim space: a segment, an SSTable and a value file.
const RECLAIM_OBJECTS: u64 = 3;
/// The interval between attempts to reclaim space.
const RECLAIM_INTERVAL: Duration = Duration::from_secs(1);
/// The backoff limit while the reserve can be refilled only in part, since each attempt writes that part again.
const MAX_RECLAIM_INTERVAL: Duration = Duration::from_secs(16);
/// The longest that a delete waits for the space to record it.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
const DELETE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state of the reserved space, which is released when the storage fills up.
#[derive(Debug)]
pub(super) struct Reserve {
    /// Locked while pieces are written or removed, so that no task removes or replaces a piece that another is writing.
    pieces: FifoMutex<Pieces>,
    /// The WAL position at which the reserve must grow next.
    growth_position: AtomicU64,
    is_growing: AtomicBool,
    /// Whether the storage is full and space is being reclaimed.
    is_reclaiming: AtomicBool,
}

/// The reserve's filler objects that exist in the storage, numbered from 0.
#[derive(Debug, Default)]
struct Pieces {
    /// All pieces below this number are complete.
    complete: u64,
    /// One past the highest piece number. A crash can leave pieces after a missing or incomplete one.
    end: u64,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            pieces: FifoMutex::new(Pieces::default()),
            growth_position: AtomicU64::new(u64::MAX),
            is_growing: AtomicBool::new(false),
            is_reclaiming: AtomicBool::new(false),
        }
    }
}

fn piece_object(number: u64) -> Object {
    Object::Archive(format!("{PIECE_PREFIX}{number}").into())
}

fn piece_number(object: &Object) -> Option<u64> {
    let Object::Archive(name) = object else {
        return None;
    };
    // Parsing as `u16` limits the number of pieces that a stray file name can make `release_reserve` enumerate.
    let number: u16 = name.strip_prefix(PIECE_PREFIX)?.parse().ok()?;
    Some(number.into())
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    #[inline]
    pub(crate) fn keeps_reserve(&self) -> bool {
        self.context.storage.keeps_reserve()
    }

    /// Whether a full WAL is truncated. Otherwise the store waits for space and rewrites it.
    #[inline]
    pub(super) fn truncates_full_log(&self) -> bool {
        L::POLICY.on_full == OnFull::Reject || self.keeps_reserve()
    }

    pub(crate) fn is_reclaiming(&self) -> bool {
        self.reserve.is_reclaiming.load(SeqCst)
    }

    /// Grows the reserve if the WAL, which ends at `position`, has outgrown it.
    #[inline]
    pub(crate) fn grow_reserve_for(&self, position: u64) {
        if position >= self.reserve.growth_position.load(Relaxed) {
            self.grow_reserve();
        }
    }

    /// Counts the reserve's pieces left by a previous run.
    pub(super) async fn load_reserve(&self, contents: &Contents) {
        let objects = &contents.objects;
        let is_complete = |&number: &u64| objects.contains(&(piece_object(number), PIECE_BYTES));
        let numbers = objects
            .iter()
            .filter_map(|(object, _)| piece_number(object));
        *self.reserve.pieces.lock().await = Pieces {
            complete: (0..).take_while(is_complete).count() as u64,
            end: numbers.max().map_or(0, |last| last + 1),
        };
    }

    /// The number of pieces that cover the preallocation of one object while it is written.
    fn pieces_per_object(&self) -> u64 {
        let bytes = self.context.storage.allocation_bytes();
        bytes.div_ceil(PIECE_BYTES)
    }

    fn min_pieces(&self) -> u64 {
        1 + RECLAIM_OBJECTS * self.pieces_per_object()
    }

    /// Returns the target number of pieces, and whether that is the reserve's final size.
    fn target_pieces(&self) -> (u64, bool) {
        let view = self.tree.view();
        let log_bytes = {
            let wal = self.wal.lock();
            let start = wal.segments().front().map_or(0, |first| first.start);
            wal.end().position.saturating_sub(start)
        };
        let stored_bytes = log_bytes + view.levels.total_bytes();
        let max_bytes = self.context.budget.memtable_bytes() as u64;
        let flush_pieces = stored_bytes.min(max_bytes).div_ceil(PIECE_BYTES);
        (self.min_pieces() + flush_pieces, stored_bytes >= max_bytes)
    }

    /// Writes the minimum reserve, and the rest in the background. A store that was full may have lost its reserve, and
    /// writes ahead of the refill would consume that space permanently.
    pub(super) async fn open_reserve(&self) {
        if !self.keeps_reserve() || self.is_reclaiming() {
            return;
        }
        let filled = self
            .write_pieces(&mut *self.reserve.pieces.lock().await, self.min_pieces())
            .await;
        if let Err(error) = filled {
            self.reclaim_if_full(&error);
        }
        self.grow_reserve();
    }

    /// Grows the reserve with the store, in the background.
    #[cold]
    fn grow_reserve(&self) {
        if !self.keeps_reserve() || self.reserve.is_growing.swap(true, SeqCst) {
            return;
        }
        self.spawn(Work::Upkeep, |this| async move {
            if !this.is_reclaiming()
                && let Err(error) = this.fill_reserve().await
                && error.kind() == ErrorKind::Full
            {
                this.reclaim_if_full(&error);
            }
            this.reserve.is_growing.store(false, SeqCst);
        });
    }

    async fn fill_reserve(&self) -> Result<()> {
        let mut pieces = self.reserve.pieces.lock().await;
        let next = self.wal.lock().end().position + PIECE_BYTES;
        let (target, is_final) = self.target_pieces();
        self.write_pieces(&mut pieces, target).await?;
        let next = if is_final { u64::MAX } else { next };
        self.reserve.growth_position.store(next, Relaxed);
        Ok(())
    }

    async fn write_pieces(&self, pieces: &mut Pieces, target: u64) -> Result<()> {
        for number in pieces.complete..target {
            pieces.end = pieces.end.max(number + 1);
            self.write_piece(number).await?;
            pieces.complete = number + 1;
        }
        Ok(())
    }

    async fn write_piece(&self, number: u64) -> Result<()> {
        // Random bytes, because the storage may compress.
        let mut rng = Random::new(self.context.runtime.seed());
        let words = std::iter::repeat_with(|| rng.next().to_le_bytes());
        let bytes: Vec<u8> = words.take(PIECE_BYTES as usize / 8).flatten().collect();
        let storage = &self.context.storage;
        let written = async {
            let mut writer = storage.create(piece_object(number)).await?;
            let end = writer.append(&bytes)?;
            writer.settle(end, Durability::Written).await
        };
        let written = written.await;
        if written.is_err() {
            let _ = storage.remove(vec![piece_object(number)]).await;
        }
        written
    }

    /// Removes the reserve's pieces. Returns how many were complete.
    pub(crate) async fn release_reserve(&self) -> u64 {
        let mut pieces = self.reserve.pieces.lock().await;
        let objects = (0..pieces.end).map(piece_object).collect();
        match self.context.storage.remove(objects).await {
            Ok(()) => pieces.end = 0,
            Err(error) => tracing::warn!(%error, "cannot release reserved space"),
        }
        std::mem::take(&mut pieces.complete)
    }

    /// Commits the meta blob, releasing the reserve if necessary. Returns `Ok(Some(error))` if the storage is still full.
    pub(super) async fn commit_using_reserve(&self, meta: Bytes) -> Result<Option<Error>> {
        let is_full = |error: &Error| error.kind() == ErrorKind::Full;
        let mut committed = self.context.storage.commit(meta.clone()).await;
        if committed.as_ref().is_err_and(is_full) && self.keeps_reserve() {
            self.release_reserve().await;
            committed = self.context.storage.commit(meta).await;
        }
        match committed {
            Err(error) if is_full(&error) => Ok(Some(error)),
            committed => committed.map(|()| None),
        }
    }

    /// Probes for free space by committing the manifest, using the reserve if necessary. Only a full disk returns false.
    pub(super) async fn has_space_for_manifest(&self) -> bool {
        let manifest = self.tree.edit_manifest().await;
        let committed = self.commit_using_reserve(manifest.encode()).await;
        !matches!(committed, Ok(Some(_)))
    }

    /// Whether the released reserve still has space for a new segment and an SSTable, as needed to empty the store.
    pub(crate) async fn has_headroom(&self) -> bool {
        let mut pieces = self.reserve.pieces.lock().await;
        if pieces.complete > 0 {
            return true;
        }
        // The preallocation of one object, plus one piece for the second object.
        let count = self.pieces_per_object() + 1;
        let is_written = self.write_pieces(&mut pieces, count).await.is_ok();
        // Pieces that cannot be removed now are removed with the reserve.
        pieces.complete = 0;
        let objects = (0..count).map(piece_object).collect();
        self.context.discard(objects).await;
        is_written
    }

    /// Refills as much of the reserve as fits, for the next open.
    pub(super) async fn refill_reserve_on_close(&self) {
        if self.is_reclaiming()
            && let Err(error) = self.fill_reserve().await
        {
            tracing::debug!(%error, "cannot refill reserved space");
        }
    }

    /// Handles an out-of-space error: accepts only deletes until enough space is reclaimed. Ignores other errors.
    pub(crate) fn reclaim_if_full(&self, error: &Error) {
        if error.kind() != ErrorKind::Full || !self.keeps_reserve() {
            return;
        }
        self.context.health.set_delete_only(error.clone());
        if self.reserve.is_reclaiming.swap(true, SeqCst) {
            return;
        }
        tracing::warn!(%error, "storage is full; accepting only deletes until space is freed");
        self.spawn(Work::Upkeep, Self::reclaim_until_refilled);
    }

    /// Reclaims garbage until the reserve can be refilled.
    async fn reclaim_until_refilled(self: Arc<Self>) {
        let mut reclaimed_at = None;
        let mut backoff = RECLAIM_INTERVAL;
        self.release_reserve().await;
        loop {
            self.await_wal_ready().await;
            if self.context.is_stopping() {
                return;
            }
            let applied = self.wal.applied_upto();
            if reclaimed_at != Some(applied) {
                match self.reclaim_garbage().await {
                    Ok(()) => reclaimed_at = Some(applied),
                    Err(error) => tracing::debug!(%error, "cannot reclaim space"),
                }
            }
            if self.background_work_has_space()
                && L::may_refill_reserve(&self)
                && self.fill_reserve().await.is_ok()
            {
                break;
            }
            backoff = match self.release_reserve().await {
                0 => RECLAIM_INTERVAL,
                _ => (backoff * 2).min(MAX_RECLAIM_INTERVAL),
            };
            self.context.sleep(backoff).await;
        }
        self.reserve.is_reclaiming.store(false, SeqCst);
        self.context.health.clear_delete_only();
        self.context.notify();
    }

    /// Waits until the WAL is not being replayed or repaired.
    async fn await_wal_ready(&self) {
        let is_ready = || !self.wal.is_replaying() && !self.wal.lock().is_repairing();
        let check = || (is_ready() || self.context.is_stopping()).then_some(());
        self.context.wait_until(check).await;
    }

    /// Whether no flush or compaction is waiting for free space.
    fn background_work_has_space(&self) -> bool {
        let error = self.context.counters.background_error();
        error.is_none_or(|error| error.kind() != ErrorKind::Full)
    }

    /// Rotates the WAL and flushes, so that the old segments can be removed. Then compacts the SSTables, all of them if any
    /// contains tombstones.
    async fn reclaim_garbage(&self) -> Result<()> {
        let epoch = {
            let mut wal = self.wal.lock();
            // Never rotate an empty segment: this runs repeatedly on a full storage, and would use up the remaining space.
            (wal.has_records() && wal.begin_rotation()).then(|| wal.end().epoch)
        };
        if let Some(epoch) = epoch {
            self.spawn_rotation(epoch);
        }
        self.wal.await_rotation().await;
        // Let flushes and compactions that ran out of space retry.
        self.context.counters.set_background_error(FLUSH, None);
        self.context.counters.set_background_error(COMPACTION, None);
        self.flush_all().await?;
        L::drop_flushed_segments(self).await?;
        self.tree.quiesce().await?;
        let levels = Arc::clone(&self.tree.view().levels);
        let has_tombstones = |meta: &TableMeta| meta.deletes > 0 || meta.range_deletes > 0;
        if levels.all().any(|(_, meta)| has_tombstones(meta)) {
            self.tree.compact_all().await?;
        }
        Ok(())
    }

    /// Returns whether to retry a delete that ran out of space, after a pause for the reserve to be released. `deadline`
    /// persists across attempts.
    pub(super) async fn await_delete_retry(
        &self,
        error: &Error,
        deadline: &mut Option<Duration>,
    ) -> bool {
        if error.kind() != ErrorKind::Full || !self.is_reclaiming() {
            return false;
        }
        let now = self.context.runtime.monotonic();
        let should_retry = now < *deadline.get_or_insert(now + DELETE_TIMEOUT);
        if should_retry {
            self.context.sleep(DELETE_POLL_INTERVAL).await;
        }
        should_retry
    }
}

/// Ignores out-of-space errors, for optional writes such as the clean-shutdown flag.
pub(crate) fn ignore_full(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::Full => Ok(()),
        result => result,
    }
}
