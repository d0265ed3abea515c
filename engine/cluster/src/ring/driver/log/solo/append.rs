//! Appends entries to the WAL for owned ranges, and waits until they are applied.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;

use super::Solo;
use super::full::NOT_WRITTEN;
use crate::ring::driver::log::ownership::Locked;
use crate::ring::driver::requests::done;
use crate::ring::driver::{Consistency, Kind, Op};
use crate::ring::effect::Outcome;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{LocalEntry, Submission, Ticket};
use trilith_redis::command::PipelineResult;
use trilith_store::{Result, Runtime, Storage};

/// The range of an entry, its content, and whether it takes effect atomically with the next one.
pub(super) type Write = (RangeId, Content, bool);

/// An append, with the index and the range of each of its operations.
type Appended<S, R> = (Ticket, Submission<S, R>, Vec<(usize, RangeId)>);

/// What has become of appended entries.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Finished {
    Applied,
    /// The storage is full, and they have no effect.
    Void,
    /// Their outcome is unknown. They take effect once the log has been repaired or memory flushed, if that can be done.
    Interrupted,
}

impl<S: Storage, R: Runtime> Solo<S, R> {
    /// Appends writes to owned ranges, which fixes their order. None of `ranges` returns to its replica before they
    /// are applied. After an error nothing is appended, and `writes` is unread.
    #[inline]
    pub(super) fn append(
        &self,
        mut owned: Locked<'_>,
        writes: impl Iterator<Item = Write>,
        ranges: impl Iterator<Item = RangeId>,
        submission: &Submission<S, R>,
    ) -> Result<Ticket> {
        let (now, slots) = (owned.now, owned.slots);
        let entries = writes.filter_map(|(range, content, continues)| {
            let is_command = matches!(content, Content::Command(_));
            let entry = owned.get(range)?.ownership.next(now, content);
            let slot = &slots[range as usize];
            slot.time_ms.store(entry.time_ms, Relaxed);
            // The count changes only under the lock.
            let writes = slot.writes.load(Relaxed) + u64::from(is_command);
            slot.writes.store(writes, Relaxed);
            Some(LocalEntry {
                range,
                entry,
                continues,
            })
        });
        let ticket = match self.env.store.ranges().append_local(entries, submission) {
            Ok(ticket) => ticket,
            Err(error) => {
                drop(owned);
                self.shards.check_store();
                return Err(error);
            }
        };
        for range in ranges {
            if let Some(owned) = owned.get(range) {
                owned.ticket = Some(ticket);
            }
        }
        self.env.counters.appends.add(1);
        Ok(ticket)
    }

    /// Waits until appended entries are durable and applied.
    pub(super) async fn finish(&self, ticket: Ticket, submission: &Submission<S, R>) -> Finished {
        let (ranges, keeps_reserve) = (self.env.store.ranges(), self.env.keeps_reserve());
        // What other tasks append meanwhile is written and applied in the same batch.
        self.env.runtime.let_others_go().await;
        let finished = {
            let mut finish = pin!(ranges.finish(ticket));
            let mut interruption = pin!(ranges.await_interruption(ticket));
            poll_fn(|context| match finish.as_mut().poll(context) {
                Poll::Ready(finished) => Poll::Ready(Some(finished)),
                Poll::Pending => interruption.as_mut().poll(context).map(|()| None),
            })
            .await
        };
        let is_known = match finished {
            Some(finished) => finished.map_err(|error| self.shards.fail(error)).is_ok(),
            None => {
                self.finish_later(ticket);
                keeps_reserve && Box::pin(ranges.await_outcome(ticket, submission)).await
            }
        };
        match is_known {
            true if keeps_reserve && submission.is_void() => Finished::Void,
            true => Finished::Applied,
            false => Finished::Interrupted,
        }
    }

    /// Applies entries in the background, once no task waits for them any more.
    fn finish_later(&self, ticket: Ticket) {
        self.shards.check_store();
        let (env, shards) = (Arc::clone(&self.env), Arc::clone(&self.shards));
        self.env.spawn(async move {
            if let Err(error) = env.store.ranges().finish(ticket).await {
                shards.fail(error);
            }
        });
    }

    pub async fn propose(&self, ops: &mut [Op<'_>], how: Consistency) {
        if self.env.is_delete_only() {
            Box::pin(self.probe_headroom(ops)).await;
        }
        let has_writes = ops.iter().any(|op| op.kind != Kind::Read);
        let _passes = match has_writes {
            true => Some(self.gate.pass().await),
            false => None,
        };
        if self.env.is_delete_only() {
            self.reject_growth(ops);
        }
        // One replica is too few if more are asked for, and writes here would overtake riders.
        let may_append = has_writes && how.w <= 1 && !ops.iter().any(|op| op.rides);
        let appended = may_append.then(|| self.append_ops(ops));
        let submitted = self.replicas.submit(ops, how).await;
        if let Some((ticket, submission, appended)) = appended.flatten() {
            let finished = self.finish(ticket, &submission).await;
            let mut answers = submission.take().requests.results.into_iter();
            for (index, range) in appended {
                ops[index].outcome = Some(match (finished, answers.next()) {
                    (Finished::Applied, Some(PipelineResult::Reply(reply))) => done(reply, 0),
                    (Finished::Applied, Some(PipelineResult::Empty)) => self.applied(range),
                    (Finished::Void, _) => NOT_WRITTEN,
                    _ => Outcome::Unknown,
                });
            }
        }
        self.replicas.finish(submitted, ops).await;
    }

    /// Appends the operations on owned ranges. Their outcome is unknown until they are finished.
    fn append_ops(&self, ops: &mut [Op<'_>]) -> Option<Appended<S, R>> {
        let is_read_only = self.env.is_read_only() && self.env.store.trouble().is_some();
        let (mut owned, mut due) = (self.lock(), Vec::with_capacity(ops.len()));
        for (index, op) in ops.iter().enumerate() {
            if owned.is_ahead(op.range) {
                // The replicas hold these writes back until their clocks have stepped back.
                return None;
            }
            if op.kind != Kind::Read && op.outcome.is_none() && owned.get(op.range).is_some() {
                due.push((index, op.range));
            }
        }
        let writes = due.iter().map(|&(index, range)| {
            let op = &mut ops[index];
            let content = match op.kind {
                // It may be voided, and tried again.
                Kind::Write if self.env.keeps_reserve() => Content::Command(op.payload.clone()),
                Kind::Write => Content::Command(std::mem::take(&mut op.payload)),
                Kind::Elapse | Kind::Read => Content::Empty,
            };
            (range, content, op.continues)
        });
        let (ranges, submission) = (due.iter().map(|&(_, range)| range), Submission::default());
        let ticket = (!due.is_empty() && !is_read_only)
            .then(|| self.append(owned, writes, ranges, &submission));
        // Rejected writes must not go to their replicas. Those would first reclaim the ranges, which waits for entries
        // that cannot be applied.
        let ticket = ticket.and_then(Result::ok);
        for &(index, _) in &due {
            ops[index].outcome = Some(ticket.map_or(NOT_WRITTEN, |_| Outcome::Unknown));
        }
        Some((ticket?, submission, due))
    }
}
