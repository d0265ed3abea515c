//! Admission control: writers are let in at the pace that background work can follow.

use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::time::Duration;

use super::batch::{Op, Ops};
use super::commit::Ticket;
use super::core::Core;
use super::health::Effect;
use super::machine::Machine;
use super::pressure::{Behind, Limits};
use super::view::View;
use crate::{Error, ErrorKind, Result, Runtime, Storage};

/// How long stalled writers wait for readers to release memory. Most readers hold it for a moment, as the flush does
/// that has just ended.
const PINNED_PATIENCE: Duration = Duration::from_secs(1);
/// How often stalled writers check: no signal is sent when the last reader releases memory.
const PINNED_LOOK: Duration = Duration::from_millis(5);

/// What stalled writers wait for.
enum Relief {
    /// They may go on.
    Here,
    /// Nothing is left to flush, and readers hold the memory.
    Pinned,
}

impl<S: Storage, R: Runtime, M: Machine> Core<S, R, M> {
    /// Waits, if it must, before `bytes` may be appended. Costs two loads while nothing is behind.
    #[inline]
    pub(crate) async fn admit(&self, bytes: usize, effect: Effect) -> Result<()> {
        if self.pressure.is_off()
            && self.log.pending_bytes.load(Relaxed) < self.budget.pending_bytes()
        {
            return Ok(());
        }
        self.admit_slowly(bytes, effect).await
    }

    #[cold]
    async fn admit_slowly(&self, bytes: usize, effect: Effect) -> Result<()> {
        loop {
            self.health.check_takes(effect)?;
            self.pressure_changed();
            let rate = self.pressure.rate();
            if rate == 0.0 {
                match self.await_relief().await {
                    // A flush or compaction that waits for room may need this very delete, and memory has room for it.
                    Err(error)
                        if error.kind() == ErrorKind::Full
                            && effect == Effect::Frees
                            && !self.is_pinned(&self.view()) =>
                    {
                        return Ok(());
                    }
                    relieved => relieved?,
                }
                continue;
            }
            if !self.pressure.is_off()
                && let Some(delay) = self.pressure.delay(self.runtime.monotonic(), bytes, rate)
            {
                self.counters.delayed_writes.fetch_add(1, Relaxed);
                self.runtime.sleep(delay).await;
            }
            self.make_room().await;
            return Ok(());
        }
    }

    /// Waits until the entries that are yet to be applied are few enough, and helps to apply them: their submitters may
    /// be waiting here themselves, or be gone.
    async fn make_room(&self) {
        loop {
            if self.log.pending_bytes.load(Relaxed) < self.budget.pending_bytes()
                || self.health.stopped().is_some()
            {
                return;
            }
            let last = {
                let commit = self.log.commit.lock();
                let epoch = commit.epoch;
                commit.pending.back().map(|pending| Ticket {
                    position: pending.position,
                    epoch,
                })
            };
            match last {
                // The outcome is reported to the entry's submitter.
                Some(ticket) => drop(self.finish(ticket).await),
                None => {
                    let room =
                        || self.log.pending_bytes.load(Relaxed) < self.budget.pending_bytes();
                    self.changed
                        .wait(|| (room() || self.health.stopped().is_some()).then_some(()))
                        .await;
                }
            }
        }
    }

    /// Waits until stalled writers may go on, or until there is no hope of that.
    async fn await_relief(&self) -> Result<()> {
        self.counters.stopped_writes.fetch_add(1, Relaxed);
        self.work.flush_wanted.notify();
        self.work.compaction_wanted.notify();
        let mut pinned_since = None;
        while let Relief::Pinned = self.changed.wait(|| self.relief()).await? {
            let now = self.runtime.monotonic();
            if now >= *pinned_since.get_or_insert(now) + PINNED_PATIENCE {
                return Err(Error::new(
                    ErrorKind::Full,
                    "writing",
                    "open scans hold the memory that writes need: finish or drop them, or raise the budget",
                ));
            }
            self.nap(PINNED_LOOK).await;
        }
        Ok(())
    }

    /// What has become of stalled writers; `None` while they have to wait for the background.
    fn relief(&self) -> Option<Result<Relief>> {
        self.pressure_changed();
        if self.pressure.rate() > 0.0 {
            return Some(Ok(Relief::Here));
        }
        if self.work.stopping.load(SeqCst) {
            return Some(self.health.check_writable().map(|()| Relief::Here));
        }
        let view = self.view();
        if view.frozen.is_empty() && self.is_pinned(&view) {
            return Some(Ok(Relief::Pinned));
        }
        let error = self.counters.background_error()?;
        let kind = if error.kind() == ErrorKind::Full {
            ErrorKind::Full
        } else {
            ErrorKind::ReadOnly
        };
        Some(Err(error.into_kind(kind)))
    }

    /// Measures the backlog again. Called whenever a memtable or a table comes or goes.
    pub(crate) fn pressure_changed(&self) {
        let view = self.view();
        let debt = crate::lsm::compaction::debt(&view.levels, &self.tree.compaction);
        let behind = Behind {
            frozen: view.frozen.len(),
            active: self.fullness(&view.active),
            l0_runs: debt.l0_runs,
            debt_bytes: debt.bytes,
            pinned: self.is_pinned(&view),
        };
        self.pressure.set(behind, &Limits::default());
    }

    /// Whether memtables that were flushed long ago, but that idle scans still hold, leave too little of the
    /// arena for the active one.
    fn is_pinned(&self, view: &View<S>) -> bool {
        let memory = self.tree.memory.stats();
        let reclaimable = (memory.free_chunks + memory.clean_chunks) * memory.chunk_bytes;
        let left = 1.0 - self.fullness(&view.active).min(1.0);
        let wanted = (self.budget.memtable_bytes() as f64 * left) as usize;
        reclaimable < wanted + memory.chunk_bytes
    }

    /// The most memory that the records of one entry may take.
    pub(crate) fn entry_bytes_max(&self) -> usize {
        // Where memtables are small there is room for more than one holds.
        let budget = &self.budget;
        budget.memtable_bytes().max(budget.arena_bytes() / 8)
    }

    /// The most memory that one command, transaction or script may take: half of the budget.
    pub(crate) fn command_bytes_max(&self) -> usize {
        (self.budget.arena_bytes() / 9 * 8).max(MIN_COMMAND_BYTES)
    }

    /// Refuses an entry that could not be applied within the memory budget.
    pub(crate) fn check_size(&self, payload_bytes: usize, needs: &Needs) -> Result<()> {
        let invalid = |detail| Err(Error::new(ErrorKind::Invalid, "writing a batch", detail));
        if payload_bytes > crate::log::PAYLOAD_BYTES_MAX {
            return invalid(format!("it is too large: {payload_bytes} bytes; split it"));
        }
        let (chunk, slots) = (self.tree.memory.chunk_bytes(), self.tree.memory.slots());
        let most = self.entry_bytes_max();
        if needs.bytes > most || needs.records > slots / 5 {
            return invalid(format!(
                "it is too large: {} records of {} bytes where the memory budget allows {} of {most}; split it",
                needs.records,
                needs.bytes,
                slots / 5
            ));
        }
        if needs.largest_bytes > chunk {
            return invalid(format!(
                "a record of {} bytes is too long for the memory budget, which allows {chunk}",
                needs.largest_bytes
            ));
        }
        Ok(())
    }

    /// What a batch needs of the memory budget.
    pub(crate) fn needs_of(&self, payload: &[u8]) -> Result<Needs> {
        let mut needs = Needs::default();
        // However small its records are, this much always fits.
        if payload.len() < NEEDS_NO_LOOK_BYTES {
            return Ok(needs);
        }
        for op in Ops::new(payload).into_iter().flatten() {
            match op? {
                Op::Put { key, value, .. } if value.len() >= self.options.large_value_bytes => {
                    needs.add(key.len());
                }
                Op::Put { key, value, .. } => needs.add(key.len() + value.len()),
                Op::Delete { key } => needs.add(key.len()),
                Op::DeleteRange { .. } => {}
            }
        }
        Ok(needs)
    }
}

/// A command may take this much memory however small the budget is.
pub(crate) const MIN_COMMAND_BYTES: usize = 32 << 20;
/// Entries shorter than this need not be looked into before they are appended.
pub(crate) const NEEDS_NO_LOOK_BYTES: usize = 1024;
/// What a record takes in the arena and the memtable besides its key and its value, at most.
const RECORD_EXTRA_BYTES: usize = 64;

/// What an entry needs of the memory budget when it is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Needs {
    records: usize,
    bytes: usize,
    largest_bytes: usize,
}

impl Needs {
    /// Adds one record with so many bytes of key and value.
    pub(crate) fn add(&mut self, bytes: usize) {
        let bytes = bytes.saturating_add(RECORD_EXTRA_BYTES);
        self.records += 1;
        self.bytes = self.bytes.saturating_add(bytes);
        self.largest_bytes = self.largest_bytes.max(bytes);
    }
}
