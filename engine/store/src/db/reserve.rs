//! A reserve of storage, so that a store whose storage is full can still be deleted from, closed and opened.
//!
//! The reserve is a few objects that are never read. When something finds no room they are removed, and only deletes
//! are taken: the log, flushes and compactions then have the room to free what is dead. Once the reserve could be
//! written again there is room for every write. That is the test, and not what the host reports: browsers do not tell.
//!
//! A store needs as much as one flush may write, and a little for its log. That is written in the background, as the store
//! grows. The *minimum*, which is enough to empty the store, is written before the first write is accepted. It allows for
//! what the storage allocates ahead ([`Storage::allocation_bytes`]).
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
use crate::lsm::levels::TableMeta;
use crate::random::Random;
use crate::storage::{Contents, Durability, Writer as _};
use crate::turns::Lock;
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage, Work};

const PIECE_PREFIX: &str = "reserve/";
/// How large an object of the reserve is: browsers free larger values at once, and smaller ones when they see fit.
const PIECE_BYTES: u64 = 256 << 10;
/// The objects that are written at the same time to free space: a segment, an SSTable and a value file.
const RECLAIM_OBJECTS: u64 = 3;
/// The time between two attempts to make room.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The same once there was some room, but not enough: each attempt writes a part of the reserve.
const AGAIN_AFTER_MOST: Duration = Duration::from_secs(16);
/// How long a delete may wait for the room that it needs itself.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);
const DELETE_POLL: Duration = Duration::from_millis(50);

/// See the module.
#[derive(Debug)]
pub(super) struct Reserve {
    /// Locked while pieces are written or removed, so that no task removes or replaces what another one writes.
    pieces: Lock<Pieces>,
    /// The position of the log from which on there should be more.
    grows_at: AtomicU64,
    is_growing: AtomicBool,
    /// Room is being made.
    is_short: AtomicBool,
}

/// The objects of the reserve that are in the storage, numbered from 0.
#[derive(Debug, Default)]
struct Pieces {
    /// All pieces below this number are complete.
    complete: u64,
    /// No piece has this number or a higher one. A crash can leave pieces after a missing or incomplete one.
    end: u64,
}

impl Default for Reserve {
    fn default() -> Self {
        Self {
            pieces: Lock::new(Pieces::default()),
            grows_at: AtomicU64::new(u64::MAX),
            is_growing: AtomicBool::new(false),
            is_short: AtomicBool::new(false),
        }
    }
}

fn piece(number: u64) -> Object {
    Object::Archive(format!("{PIECE_PREFIX}{number}").into())
}

fn piece_number(object: &Object) -> Option<u64> {
    let Object::Archive(name) = object else {
        return None;
    };
    // The type bounds what a stray name can make `give_up_reserve` enumerate.
    let number: u16 = name.strip_prefix(PIECE_PREFIX)?.parse().ok()?;
    Some(number.into())
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Core<S, R, L> {
    #[inline]
    pub(crate) fn keeps_reserve(&self) -> bool {
        self.context.storage.keeps_reserve()
    }

    /// Whether a log without space is cut back. Otherwise it waits for space, and is rewritten.
    #[inline]
    pub(super) fn cuts_full_log(&self) -> bool {
        L::POLICY.on_full == OnFull::Reject || self.keeps_reserve()
    }

    /// Whether room is being made.
    pub(crate) fn is_short(&self) -> bool {
        self.reserve.is_short.load(SeqCst)
    }

    /// Grows the reserve if the log, which ends at `position`, has outgrown it.
    #[inline]
    pub(crate) fn grow_reserve_for(&self, position: u64) {
        if position >= self.reserve.grows_at.load(Relaxed) {
            self.grow_reserve();
        }
    }

    /// Counts the pieces that an earlier run has left.
    pub(super) async fn find_reserve(&self, contents: &Contents) {
        let is_whole = |number: &u64| contents.objects.contains(&(piece(*number), PIECE_BYTES));
        let objects = contents.objects.iter();
        let last = objects.filter_map(|(object, _)| piece_number(object)).max();
        *self.reserve.pieces.lock().await = Pieces {
            complete: (0..).take_while(is_whole).count() as u64,
            end: last.map_or(0, |last| last + 1),
        };
    }

    /// How many pieces one object needs beyond its length while it is written.
    fn pieces_per_object(&self) -> u64 {
        self.context
            .storage
            .allocation_bytes()
            .div_ceil(PIECE_BYTES)
    }

    fn min_pieces(&self) -> u64 {
        1 + RECLAIM_OBJECTS * self.pieces_per_object()
    }

    /// How many pieces there should be, and whether there will never have to be more.
    fn wanted_pieces(&self) -> (u64, bool) {
        let view = self.tree.view();
        let log_bytes = {
            let wal = self.wal.lock();
            let start = wal.segments().front().map_or(0, |first| first.start);
            wal.end().position.saturating_sub(start)
        };
        let (stored, most) = (
            log_bytes + view.levels.total_bytes(),
            self.context.budget.memtable_bytes() as u64,
        );
        let for_flush = stored.min(most).div_ceil(PIECE_BYTES);
        (self.min_pieces() + for_flush, stored >= most)
    }

    /// Writes the minimum, and starts on the rest. A store that was full may have lost its reserve, and writes that ran
    /// ahead of the refill would take that space for good.
    pub(super) async fn open_reserve(&self) {
        if !self.keeps_reserve() || self.is_short() {
            return;
        }
        let filled = self
            .write_pieces(&mut *self.reserve.pieces.lock().await, self.min_pieces())
            .await;
        if let Err(error) = filled {
            self.run_short(&error);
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
            if !this.is_short()
                && let Err(error) = this.fill_reserve().await
                && error.kind() == ErrorKind::Full
            {
                this.run_short(&error);
            }
            this.reserve.is_growing.store(false, SeqCst);
        });
    }

    /// Writes the missing pieces of the reserve.
    async fn fill_reserve(&self) -> Result<()> {
        let mut pieces = self.reserve.pieces.lock().await;
        let end = self.wal.lock().end().position;
        let (wanted, is_all) = self.wanted_pieces();
        self.write_pieces(&mut pieces, wanted).await?;
        let next = if is_all { u64::MAX } else { end + PIECE_BYTES };
        self.reserve.grows_at.store(next, Relaxed);
        Ok(())
    }

    async fn write_pieces(&self, pieces: &mut Pieces, wanted: u64) -> Result<()> {
        for number in pieces.complete..wanted {
            pieces.end = pieces.end.max(number + 1);
            self.write_piece(number).await?;
            pieces.complete = number + 1;
        }
        Ok(())
    }

    async fn write_piece(&self, number: u64) -> Result<()> {
        // Random bytes, as storages may compress.
        let mut random = Random::new(self.context.runtime.seed());
        let words = std::iter::repeat_with(|| random.next().to_le_bytes());
        let bytes: Vec<u8> = words.take(PIECE_BYTES as usize / 8).flatten().collect();
        let written = async {
            let mut writer = self.context.storage.create(piece(number)).await?;
            let end = writer.append(&bytes)?;
            writer.settle(end, Durability::Written).await
        };
        let written = written.await;
        if written.is_err() {
            let _ = self.context.storage.remove(vec![piece(number)]).await;
        }
        written
    }

    /// Removes the reserve. Returns how many complete pieces it had.
    pub(crate) async fn give_up_reserve(&self) -> u64 {
        let mut pieces = self.reserve.pieces.lock().await;
        match self
            .context
            .storage
            .remove((0..pieces.end).map(piece).collect())
            .await
        {
            Ok(()) => pieces.end = 0,
            Err(error) => tracing::warn!(%error, "cannot release reserved space"),
        }
        std::mem::take(&mut pieces.complete)
    }

    /// Commits the meta blob, using the room of the reserve if necessary. Returns the error if there is still no room.
    pub(super) async fn commit_at_all(&self, meta: Bytes) -> Result<Option<Error>> {
        let is_full = |error: &Error| error.kind() == ErrorKind::Full;
        let mut committed = self.context.storage.commit(meta.clone()).await;
        if committed.as_ref().is_err_and(is_full) && self.keeps_reserve() {
            self.give_up_reserve().await;
            committed = self.context.storage.commit(meta).await;
        }
        match committed {
            Err(error) if is_full(&error) => Ok(Some(error)),
            committed => committed.map(|()| None),
        }
    }

    /// Whether there is room for as little as the meta blob.
    pub(super) async fn has_some_room(&self) -> bool {
        let manifest = self.tree.edit_manifest().await;
        !matches!(self.commit_at_all(manifest.encode()).await, Ok(Some(_)))
    }

    /// Whether the released reserve still has room for a new segment and an SSTable, which emptying the store needs.
    pub(crate) async fn has_headroom(&self) -> bool {
        let mut pieces = self.reserve.pieces.lock().await;
        if pieces.complete > 0 {
            return true;
        }
        // The last piece stands for the second object.
        let count = self.pieces_per_object() + 1;
        let is_written = self.write_pieces(&mut pieces, count).await.is_ok();
        // Any that stay behind are removed with the reserve.
        pieces.complete = 0;
        self.context.discard((0..count).map(piece).collect()).await;
        is_written
    }

    /// Leaves as much of the reserve as there is room for to the next opening of the store.
    pub(super) async fn leave_reserve(&self) {
        if self.is_short()
            && let Err(error) = self.fill_reserve().await
        {
            tracing::debug!(%error, "cannot refill reserved space");
        }
    }

    /// Something has found no room: from now on only deletes are taken, until there is enough again.
    pub(crate) fn run_short(&self, error: &Error) {
        if error.kind() != ErrorKind::Full || !self.keeps_reserve() {
            return;
        }
        self.context.health.take_deletes_only(error.clone());
        if self.reserve.is_short.swap(true, SeqCst) {
            return;
        }
        tracing::warn!(%error, "storage is full; accepting only deletes until space is freed");
        self.spawn(Work::Upkeep, Self::make_room_again);
    }

    /// Frees what is dead until the reserve can be written again.
    async fn make_room_again(self: Arc<Self>) {
        let mut freed_at = None;
        let mut pause = AGAIN_AFTER;
        self.give_up_reserve().await;
        loop {
            self.await_log().await;
            if self.context.is_stopping() {
                return;
            }
            let applied = self.wal.applied();
            if freed_at != Some(applied) {
                match self.free_what_is_dead().await {
                    Ok(()) => freed_at = Some(applied),
                    Err(error) => tracing::debug!(%error, "cannot reclaim space"),
                }
            }
            if self.is_at_ease()
                && L::may_refill_reserve(&self)
                && self.fill_reserve().await.is_ok()
            {
                break;
            }
            pause = match self.give_up_reserve().await {
                0 => AGAIN_AFTER,
                _ => (pause * 2).min(AGAIN_AFTER_MOST),
            };
            self.context.sleep(pause).await;
        }
        self.reserve.is_short.store(false, SeqCst);
        self.context.health.take_all();
        self.context.notify();
    }

    /// Waits until the log is not being replayed or repaired.
    async fn await_log(&self) {
        let is_ready = || !self.wal.is_replaying() && !self.wal.lock().is_repairing();
        self.context
            .wait_until(|| (is_ready() || self.context.is_stopping()).then_some(()))
            .await;
    }

    /// Whether no flush and no compaction waits for room.
    fn is_at_ease(&self) -> bool {
        let error = self.context.counters.background_error();
        error.is_none_or(|error| error.kind() != ErrorKind::Full)
    }

    /// Has the log begin a new segment, which frees the old ones once their entries are in tables; then merges tables,
    /// all of them if any holds deletes.
    async fn free_what_is_dead(&self) -> Result<()> {
        let epoch = {
            let mut wal = self.wal.lock();
            // This is repeated while there is no room, and empty segments would use up the rest.
            (wal.has_records() && wal.begin_rotation()).then(|| wal.end().epoch)
        };
        if let Some(epoch) = epoch {
            self.spawn_rotation(epoch);
        }
        self.wal.await_rotation().await;
        // They failed for lack of room, and may try again.
        self.context.counters.set_background_error(FLUSH, None);
        self.context.counters.set_background_error(COMPACTION, None);
        self.flush_all().await?;
        L::drop_flushed_segments(self).await?;
        self.tree.quiesce().await?;
        let levels = Arc::clone(&self.tree.view().levels);
        let holds_deletes = |meta: &TableMeta| meta.deletes > 0 || meta.range_deletes > 0;
        if levels.all().any(|(_, meta)| holds_deletes(meta)) {
            self.tree.compact_all().await?;
        }
        Ok(())
    }

    /// Waits and returns true if a delete that has failed is to be repeated: the reserve is there for it. `deadline` is
    /// kept from one attempt to the next.
    pub(super) async fn await_delete_retry(
        &self,
        error: &Error,
        deadline: &mut Option<Duration>,
    ) -> bool {
        if error.kind() != ErrorKind::Full || !self.is_short() {
            return false;
        }
        let now = self.context.runtime.monotonic();
        let retries = now < *deadline.get_or_insert(now + DELETE_TIMEOUT);
        if retries {
            self.context.sleep(DELETE_POLL).await;
        }
        retries
    }
}

/// Ignores a lack of room, for writes that the store can do without, such as a note that it was closed.
pub(crate) fn unless_full(done: Result<()>) -> Result<()> {
    match done {
        Err(error) if error.kind() == ErrorKind::Full => Ok(()),
        done => done,
    }
}
