//! Repairing the log after a write or a sync of it has failed, while the store goes on.
//!
//! The entries that the log was asked to hold are in memory, in its order. They become durable once a new segment holds
//! them, with everything else that is still to be applied; until then no writes are taken.
//!
//! *No space*: the store checks each second whether there is room. An embedded store takes back the entries that were
//! not durable instead, and reports that: its program can make room, and a node's clients cannot. *Anything else*: the
//! file is never synced again. Applied entries go to tables, everything else to the new segment. The old segments stay
//! until then. If that cannot be done either, the store takes no writes until it is opened anew.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::applier::Applying;
use super::commit::{Commit, Pending, TakenBack, Ticket};
use super::core::Core;
use super::machine::Machine;
use crate::log::{HEADER_BYTES, Log};
use crate::storage::{Durability, Writer as _};
use crate::{Error, ErrorKind, Object, Result, Runtime, Storage, Work};

/// How often to check whether there is room again.
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// How often to try to begin a new segment on storage that fails.
const ATTEMPTS: u32 = 5;

/// Room that must be there before writes are taken again.
pub(super) const ROOM_LEAST_BYTES: u64 = 256 << 10;

impl<S: Storage, M: Machine> Commit<S, M> {
    /// From here on nothing is appended, and nothing becomes durable. False if a repair is running, or the log is
    /// broken for good.
    pub(super) fn begin_repair<R: Runtime>(&mut self, core: &Core<S, R, M>, error: &Error) -> bool {
        if self.repairing || self.broken.is_some() {
            return false;
        }
        if core.health.is_closed() {
            // The log of a store that is being closed is not repaired; waiting tasks get the error.
            self.broken = Some(error.clone());
        } else {
            self.repairing = true;
            core.health.refuse_writes(error.clone());
            if !M::HAS_RANGES && error.kind() == ErrorKind::Full {
                let bytes = self.take_back();
                core.log.pending_bytes.fetch_sub(bytes, SeqCst);
            }
            self.epoch += 1;
        }
        core.changed.notify();
        self.repairing
    }

    /// The length of the durable part of a segment, which includes its header.
    fn durable_bytes_of(&self, log: &Log<S::Writer>) -> u64 {
        let header_end = log.start() + HEADER_BYTES as u64;
        self.durable_upto.max(header_end) - log.start()
    }

    /// Takes back the entries that are not durable. Returns the length of their payloads.
    fn take_back(&mut self) -> usize {
        let durable_upto = self.durable_upto;
        let kept = |pending: &Pending<M>| pending.position <= durable_upto;
        let dropped = self.pending.split_off(self.pending.partition_point(kept));
        self.next_index -= dropped.len() as u64;
        self.taken_back = Some(TakenBack {
            epoch: self.epoch,
            kept_upto: durable_upto,
            error: None,
        });
        let payloads = dropped.iter().map(|pending| pending.entry.payload().len());
        payloads.sum()
    }
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Reports that the log of this epoch has failed: starts a repair, unless there was one.
    pub(crate) fn repair(&self, error: &Error, epoch: u64) {
        let begun = {
            let mut commit = self.log.commit.lock();
            commit.epoch == epoch && commit.begin_repair(self, error)
        };
        if begun {
            self.spawn_repair(error.clone());
        }
    }

    /// Goes on without a log to append to, as there is no room for one: takes only reads until it can be opened.
    pub(super) fn open_log_later(&self, error: Error) {
        tracing::warn!(%error, "the storage is full; the store is read-only until there is room");
        self.log.commit.lock().repairing = true;
        self.health.refuse_writes(error.clone());
        self.spawn_repair(error);
    }

    /// Repairs the log in the background; after that writes are taken again.
    pub(super) fn spawn_repair(&self, error: Error) {
        tracing::warn!(%error, "the log failed; no writes are taken while it is repaired");
        self.run_short(&error);
        self.spawn(Work::Upkeep, |this| async move {
            let Err(error) = this.repair_log(error).await else {
                return tracing::info!("the log is repaired: writes are taken again");
            };
            tracing::error!(%error, "the log could not be repaired: read-only until reopened");
            if M::HAS_RANGES {
                this.note_failed_log().await;
            }
            this.tell_taken_back(&error.clone().into_kind(ErrorKind::Unknown));
            this.log.commit.lock().broken = Some(error);
            this.changed.notify();
        });
    }

    async fn repair_log(&self, mut error: Error) -> Result<()> {
        if !M::HAS_RANGES && error.kind() == ErrorKind::Full {
            // Writing a new log needs a flush, which may need deletes first, which need a log. A cut needs no room.
            self.await_rotation().await;
            let has_segment = self.log.commit.lock().log.bytes() > 0;
            if has_segment {
                return self.cut_back(&error).await;
            }
        }
        let cause = error.clone();
        let mut attempts = 0;
        loop {
            match error.kind() {
                ErrorKind::Full if M::HAS_RANGES => self.await_room().await,
                _ if M::HAS_RANGES => self.note_failed_log().await,
                _ => {}
            }
            if self.work.stopping.load(SeqCst) {
                return Err(error);
            }
            let failed = match self.write_log_anew().await {
                Ok(()) => {
                    self.tell_taken_back(&cause);
                    return Ok(());
                }
                Err(failed) => failed,
            };
            attempts += 1;
            if attempts >= ATTEMPTS {
                self.tell_taken_back(&cause.clone().into_kind(ErrorKind::Unknown));
            }
            let may_pass = match failed.kind() {
                ErrorKind::Full | ErrorKind::OutOfDescriptors => true,
                ErrorKind::Failed => attempts < ATTEMPTS,
                _ => false,
            };
            if !may_pass {
                return Err(failed);
            }
            tracing::debug!(%failed, "the log could not be repaired; trying again");
            if !M::HAS_RANGES || failed.kind() != ErrorKind::Full {
                self.nap(PROBE_EVERY).await;
            }
            error = failed;
        }
    }

    /// Sets the error for the submitters of the entries that were taken back, unless there is one.
    fn tell_taken_back(&self, error: &Error) {
        if let Some(taken_back) = &mut self.log.commit.lock().taken_back {
            taken_back.error.get_or_insert(error.clone());
        }
        self.changed.notify();
    }

    /// Waits for a rotation that is under way: it ends by itself, finished or not.
    async fn await_rotation(&self) {
        self.changed
            .wait(|| (!self.log.commit.lock().rotating).then_some(()))
            .await;
    }

    /// Repeats `attempt` until it succeeds or the store stops. Submitters of entries that were taken back do not wait
    /// that long: the program may be waiting for them before it makes room, or closes the store.
    async fn keep_trying<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut attempts = 0;
        loop {
            let error = match attempt().await {
                Err(error) if !self.work.stopping.load(SeqCst) => error,
                done => return done,
            };
            attempts += 1;
            if attempts == ATTEMPTS {
                self.tell_taken_back(&error.into_kind(ErrorKind::Unknown));
            }
            self.nap(PROBE_EVERY).await;
        }
    }

    /// Cuts the current segment back to what was durable.
    async fn cut_current_segment(&self) -> Result<()> {
        let (segment, cut_at) = {
            let commit = self.log.commit.lock();
            (commit.log.segment(), commit.durable_bytes_of(&commit.log))
        };
        let resume = || self.storage.resume(Object::Segment(segment), cut_at);
        let writer = self.keep_trying(resume).await?;
        self.log.commit.lock().log.cut_back(writer, cut_at);
        Ok(())
    }

    /// After a rotation that failed: cuts the previous segment back to what was durable and syncs it, unless it was
    /// synced whole. Returns the position at which it ends.
    async fn cut_previous_segment(&self, cause: &Error) -> Result<u64> {
        let (segment, start, cut_at) = {
            let commit = self.log.commit.lock();
            let Some(previous) = &commit.previous else {
                return Ok(commit.log.start());
            };
            let cut_at = commit.durable_bytes_of(previous);
            (previous.segment(), previous.start(), cut_at)
        };
        let cut = || async move {
            match self.storage.resume(Object::Segment(segment), cut_at).await {
                // A flush has removed it: all its entries are in tables.
                Err(error) if error.kind() == ErrorKind::Missing => Ok(()),
                resumed => {
                    let writer = resumed?;
                    // The entries are gone, and the sync may have to wait for room.
                    self.tell_taken_back(cause);
                    let synced = writer.settle(cut_at, Durability::Synced);
                    synced.await
                }
            }
        };
        self.keep_trying(cut).await?;
        Ok(start + cut_at)
    }

    /// Begins the segment of a failed rotation again, at `start`. No record has reached it.
    async fn restart_segment(&self, start: u64) -> Result<()> {
        let (segment, time_ms) = {
            let commit = self.log.commit.lock();
            (commit.log.segment(), commit.last_time_ms)
        };
        let begin = || self.begin_log(segment, start, time_ms);
        let log = self.keep_trying(begin).await?;
        let mut commit = self.log.commit.lock();
        commit.segments.pop_back();
        commit.segments.push_back((segment, start));
        commit.previous = None;
        commit.log = log;
        Ok(())
    }

    /// Continues with the log as it is, cut back to what was durable.
    async fn cut_back(&self, error: &Error) -> Result<()> {
        let has_rotation_failed = self.log.commit.lock().log.is_held();
        if has_rotation_failed {
            let end = self.cut_previous_segment(error).await?;
            self.tell_taken_back(error);
            self.restart_segment(end).await?;
        } else {
            self.cut_current_segment().await?;
            self.tell_taken_back(error);
        }
        // The log is sound. Where there is a reserve, `reserve` decides which writes there is room for.
        while self.reserve.is_short() && !self.work.stopping.load(SeqCst) {
            if self.has_some_room().await {
                return self.take_writes_again();
            }
            self.nap(PROBE_EVERY).await;
        }
        self.await_room().await;
        self.take_writes_again()
    }

    fn take_writes_again(&self) -> Result<()> {
        self.log.commit.lock().repairing = false;
        self.health.recover();
        self.changed.notify();
        Ok(())
    }

    async fn await_room(&self) {
        while !self.work.stopping.load(SeqCst) {
            self.nap(PROBE_EVERY).await;
            match self.storage.room().await {
                Ok(Some(room)) if room < ROOM_LEAST_BYTES => {}
                Ok(_) => return,
                // An attempt will show what is wrong.
                Err(error) => return tracing::warn!(%error, "cannot tell how much room there is"),
            }
        }
    }

    /// Writes everything that is applied to tables, and everything else to a new log.
    async fn write_log_anew(&self) -> Result<()> {
        self.await_rotation().await;
        let applying = self.flush_applied().await?;
        let (start, time_ms) = {
            let commit = self.log.commit.lock();
            (commit.log.end(), commit.last_time_ms)
        };
        let (log, left) = self.rewrite_log(start, time_ms).await?;
        self.go_on_with(log)?;
        drop(applying);
        if let Err(error) = self.remove(left).await {
            // They are removed when the store is opened next.
            tracing::warn!(%error, "could not remove the segments of the log that failed");
        }
        Ok(())
    }

    /// Waits until everything that is applied is in tables. Nothing more is applied while the returned right is held.
    pub(super) async fn flush_applied(&self) -> Result<Applying<'_, S, R, M>> {
        loop {
            self.changed
                .wait(|| {
                    if self.tree.frozen.lock().is_empty() {
                        return Some(Ok(()));
                    }
                    let error = self.counters.flush_error();
                    error.or_else(|| self.health.failure()).map(Err)
                })
                .await?;
            let mut applying = self.begin_apply().await?;
            if !self.tree.frozen.lock().is_empty() {
                continue;
            }
            let is_in_tables = match M::HAS_RANGES {
                true => self.ranges.table.lock().is_in_tables(),
                false => self.view().active.entries() == 0,
            };
            if is_in_tables {
                return Ok(applying);
            }
            applying.freeze_even_empty();
        }
    }

    /// Replaces the log by `log`, which holds all that was to be kept a moment ago, and appends what has come since.
    fn go_on_with(&self, mut log: Log<S::Writer>) -> Result<()> {
        let mut table = self.ranges.table.lock();
        let mut commit = self.log.commit.lock();
        if M::HAS_RANGES {
            commit.catch_up(&mut log, &mut table)?;
        }
        commit.segments = [(log.segment(), log.start())].into();
        commit.previous = None;
        commit.durable_upto = log.synced_upto();
        commit.behind.error = None;
        commit.epoch += 1;
        commit.repaired = Ticket {
            position: log.end(),
            epoch: commit.epoch,
        };
        commit.repairing = false;
        commit.pending_is_in(&log);
        if commit.pending.is_empty() {
            self.log.applied.fetch_max(log.end(), SeqCst);
        }
        commit.log = log;
        // Before another task can find that the log has failed again.
        self.health.recover();
        drop(commit);
        drop(table);
        self.changed.notify();
        Ok(())
    }
}
