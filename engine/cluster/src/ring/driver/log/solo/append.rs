//! Appends entries to the WAL for owned ranges, and waits until the entries are applied.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use super::SoloLog;
use super::full::REJECTED_BY_STORE;
use crate::ring::driver::log::ownership::OwnedRangesGuard;
use crate::ring::driver::requests::done_outcome;
use crate::ring::driver::{Consistency, Kind, Op};
use crate::ring::effect::Outcome;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{LocalEntry, Submission, WalAppendEnd};
use trilith_redis::command::PipelineResult;
use trilith_store::{Result, Runtime, Storage};

/// An entry's range and content, and whether the entry is atomic with the next one.
pub(super) type EntryWrite = (RangeId, Content, bool);

/// An append, with the index and the range of each of its operations.
type PendingAppend<S, R> = (WalAppendEnd, Submission<S, R>, Vec<(usize, RangeId)>);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AppendOutcome {
    Applied,
    /// The storage is full, and the entries have no effect.
    Discarded,
    /// The outcome is unknown. The entries take effect if and when the WAL is repaired or the memtables are flushed.
    Interrupted,
}

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    /// Appends writes to the WAL for owned ranges, which fixes the order of the writes. Each of `ranges` stays owned
    /// until the writes are applied. On error, nothing is appended and `writes` is not consumed.
    #[inline]
    pub(super) fn append(
        &self,
        mut owned: OwnedRangesGuard<'_>,
        writes: impl Iterator<Item = EntryWrite>,
        ranges: impl Iterator<Item = RangeId>,
        submission: &Submission<S, R>,
    ) -> Result<WalAppendEnd> {
        let (now, atomics) = (owned.now, owned.atomics);
        let entries = writes.filter_map(|(range, content, is_atomic_with_next)| {
            let is_command = matches!(content, Content::Command(_));
            let entry = owned.get(range)?.ownership.next_entry(now, content);
            let state = &atomics[range as usize];
            state.time_ms.store(entry.time_ms, Relaxed);
            // A load and a store suffice, because the count changes only under the lock.
            let writes = state.writes.load(Relaxed) + u64::from(is_command);
            state.writes.store(writes, Relaxed);
            Some(LocalEntry {
                range,
                entry,
                atomic_with_next: is_atomic_with_next,
            })
        });
        let append_end = match self.env.store.ranges().append_local(entries, submission) {
            Ok(append_end) => append_end,
            Err(error) => {
                drop(owned);
                self.shards.check_store();
                return Err(error);
            }
        };
        for range in ranges {
            if let Some(owned) = owned.get(range) {
                owned.append_end = Some(append_end);
            }
        }
        self.env.counters.appends.add(1);
        Ok(append_end)
    }

    /// Waits until appended entries are durable and applied.
    pub(super) async fn finish(
        &self,
        append_end: WalAppendEnd,
        submission: &Submission<S, R>,
    ) -> AppendOutcome {
        let (ranges, keeps_reserve) = (self.env.store.ranges(), self.env.keeps_reserve());
        // Yield for group commit: entries that other tasks append meanwhile are written and applied together with these.
        self.env.runtime.let_others_go().await;
        let result = {
            let mut finish = pin!(ranges.await_applied(append_end));
            let mut interruption = pin!(ranges.await_interruption(append_end));
            poll_fn(|context| match finish.as_mut().poll(context) {
                Poll::Ready(result) => Poll::Ready(Some(result)),
                Poll::Pending => interruption.as_mut().poll(context).map(|()| None),
            })
            .await
        };
        let is_known = match result {
            Some(result) => result.map_err(|error| self.shards.fail(error)).is_ok(),
            None => {
                self.apply_in_background(append_end);
                keeps_reserve && Box::pin(ranges.await_outcome(append_end, submission)).await
            }
        };
        match is_known {
            true if keeps_reserve && submission.is_void() => AppendOutcome::Discarded,
            true => AppendOutcome::Applied,
            false => AppendOutcome::Interrupted,
        }
    }

    /// Applies entries in the background, after their task has stopped waiting for them.
    fn apply_in_background(&self, append_end: WalAppendEnd) {
        self.shards.check_store();
        let (env, shards) = (Arc::clone(&self.env), Arc::clone(&self.shards));
        self.env.spawn(async move {
            if let Err(error) = env.store.ranges().await_applied(append_end).await {
                shards.fail(error);
            }
        });
    }

    pub async fn propose(&self, ops: &mut [Op<'_>], consistency: Consistency) {
        if self.env.is_delete_only() {
            Box::pin(self.probe_headroom(ops)).await;
        }
        let has_writes = ops.iter().any(|op| op.kind != Kind::Read);
        let _admitted = match has_writes {
            true => Some(self.admission.admit().await),
            false => None,
        };
        if self.env.is_delete_only() {
            self.reject_ops_without_space(ops);
        }
        // A direct append cannot satisfy W > 1, and would overtake piggybacked reads.
        let may_append =
            has_writes && consistency.w <= 1 && !ops.iter().any(|op| op.is_piggybacked);
        let appended = may_append.then(|| self.append_ops(ops));
        let round = self.replicated.submit(ops, consistency).await;
        if let Some((append_end, submission, appended)) = appended.flatten() {
            let outcome = self.finish(append_end, &submission).await;
            let mut replies = submission.take().requests.results.into_iter();
            for (index, range) in appended {
                ops[index].outcome = Some(match (outcome, replies.next()) {
                    (AppendOutcome::Applied, Some(PipelineResult::Reply(reply))) => {
                        done_outcome(reply, 0)
                    }
                    (AppendOutcome::Applied, Some(PipelineResult::Empty)) => {
                        self.read_at_applied(range)
                    }
                    (AppendOutcome::Discarded, _) => REJECTED_BY_STORE,
                    _ => Outcome::Unknown,
                });
            }
        }
        self.replicated.finish(round, ops).await;
    }

    /// Appends the operations on owned ranges. Their outcome is unknown until the caller has awaited `finish`.
    fn append_ops(&self, ops: &mut [Op<'_>]) -> Option<PendingAppend<S, R>> {
        let is_read_only = self.env.is_read_only() && self.env.store.transient_error().is_some();
        let (mut owned, mut pending) = (self.lock(), Vec::with_capacity(ops.len()));
        for (index, op) in ops.iter().enumerate() {
            if owned.is_clock_ahead(op.range) {
                // Fall back to the replicas, which delay these writes until the ranges' clocks have stepped back.
                return None;
            }
            if op.kind != Kind::Read && op.outcome.is_none() && owned.get(op.range).is_some() {
                pending.push((index, op.range));
            }
        }
        let writes = pending.iter().map(|&(index, range)| {
            let op = &mut ops[index];
            let content = match op.kind {
                // Keep the payload, because the entry may be discarded on a full storage and then retried.
                Kind::Write if self.env.keeps_reserve() => Content::Command(op.payload.clone()),
                Kind::Write => Content::Command(std::mem::take(&mut op.payload)),
                Kind::AdvanceClock | Kind::Read => Content::NoOp,
            };
            (range, content, op.is_atomic_with_next)
        });
        let ranges = pending.iter().map(|&(_, range)| range);
        let submission = Submission::default();
        let append_end = (!pending.is_empty() && !is_read_only)
            .then(|| self.append(owned, writes, ranges, &submission));
        // Rejected writes must not fall back to their replicas, which would first reclaim the ranges, and so wait for
        // entries that cannot be applied.
        let append_end = append_end.and_then(Result::ok);
        for &(index, _) in &pending {
            ops[index].outcome = Some(append_end.map_or(REJECTED_BY_STORE, |_| Outcome::Unknown));
        }
        Some((append_end?, submission, pending))
    }
}
