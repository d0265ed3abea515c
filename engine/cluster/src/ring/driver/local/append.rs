//! Logs operations and atomic batches on ranges under exclusive ownership, and waits until they are applied.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;

use super::full::NOT_WRITTEN;
use super::{Finished, Standing, clock};
use crate::ring::driver::clients::{Kind, Op};
use crate::ring::driver::inner::Inner;
use crate::ring::effect::Outcome;
use crate::ring::entry::{Content, EntryExt as _};
use crate::ring::ids::{LogId, RangeId};
use crate::ring::store::{LocalEntry, Submission, Ticket};
use trilith_redis::command::Answer;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// Logged entries, and the indexes of the operations that wait for them.
pub(in crate::ring::driver) struct Appended<S: Storage, R: Runtime> {
    ticket: Ticket,
    submission: Submission<S, R>,
    places: Vec<(usize, LogId)>,
}

impl<S: Storage, R: Runtime> Appended<S, R> {
    /// Whether the operation at `place` was appended.
    pub(in crate::ring::driver) fn has(&self, place: usize) -> bool {
        let places = &self.places;
        places
            .binary_search_by_key(&place, |&(place, _)| place)
            .is_ok()
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Logs the operations that can take the local path, if there are any. It takes their payloads, unless they may be
    /// voided and tried again. While the store takes no writes, it sets their outcomes instead.
    pub(in crate::ring::driver) fn append_local(
        self: &Arc<Self>,
        ops: &mut [Op<'_>],
        outcomes: &mut [Option<Outcome>],
    ) -> Option<Appended<S, R>> {
        let is_read_only = self.is_read_only() && self.store.trouble().is_some();
        let mut table = self.local.table.lock();
        let is_owned = |op: &Op<'_>| table.get(op.range as usize).is_some_and(Option::is_some);
        let is_due = |place: usize, op: &Op<'_>| op.kind != Kind::Read && outcomes[place].is_none();
        if !(0..)
            .zip(&*ops)
            .any(|(place, op)| is_due(place, op) && is_owned(op))
        {
            return None;
        }
        let now = self.now();
        if ops.iter().any(|op| clock::is_ahead(&table, op.range, now)) {
            // The replicas hold these writes back until their clocks have stepped back.
            return None;
        }
        let mut places = Vec::with_capacity(ops.len());
        let entries = ops.iter_mut().enumerate().filter_map(|(place, op)| {
            if !is_due(place, op) {
                return None;
            }
            let owned = table.get_mut(op.range as usize)?.as_mut()?;
            let content = match op.kind {
                Kind::Write if self.keeps_reserve() => Content::Command(op.payload.clone()),
                Kind::Write => Content::Command(std::mem::take(&mut op.payload)),
                // This entry only moves the clock forward; the payload is for the read that follows.
                _ => Content::Empty,
            };
            let entry = owned.ownership.next(now, content);
            self.local.slots[op.range as usize].note_entry(op.kind, entry.time_ms);
            places.push((place, entry.id()));
            Some(LocalEntry {
                range: op.range,
                entry,
                continues: op.continues,
            })
        });
        let submission = Submission::default();
        let appended =
            (!is_read_only).then(|| self.store.ranges().append_local(entries, &submission));
        let Some(Ok(ticket)) = appended else {
            drop(table);
            self.refuse_local(ops, outcomes);
            return None;
        };
        for &(place, _) in &places {
            if let Some(Some(owned)) = table.get_mut(ops[place].range as usize) {
                owned.ticket = Some(ticket);
            }
        }
        self.counters.appends.add(1);
        Some(Appended {
            ticket,
            submission,
            places,
        })
    }

    /// Rejects the writes to ranges under exclusive ownership. Their replicas may not know yet that the store takes
    /// none, and would first reclaim the ranges, which waits for entries that cannot be applied.
    #[cold]
    fn refuse_local(self: &Arc<Self>, ops: &[Op<'_>], outcomes: &mut [Option<Outcome>]) {
        for (op, outcome) in ops.iter().zip(outcomes) {
            if op.kind != Kind::Read && self.local.has(op.range) {
                *outcome = Some(NOT_WRITTEN);
            }
        }
        self.look_at_store();
    }

    /// Logs an entry for each of several ranges, all of them atomically, if nothing was logged for the ranges since
    /// `standing`. `None` if something was, or if not all of them are under exclusive ownership.
    pub(in crate::ring::driver) fn append_atomic(
        self: &Arc<Self>,
        standing: &Standing,
        payloads: SortedMap<RangeId, Bytes>,
        submission: &Submission<S, R>,
    ) -> Result<Option<Ticket>> {
        let mut table = self.local.table.lock();
        let last = |range: RangeId| {
            let owned = table.get(range as usize)?.as_ref()?;
            Some(owned.ownership.last())
        };
        let is_as_before = standing
            .last
            .iter()
            .all(|&(range, at)| last(range) == Some(at));
        if !is_as_before || payloads.keys().any(|&range| last(range).is_none()) {
            return Ok(None);
        }
        let ranges: Vec<RangeId> = payloads.keys().copied().collect();
        let now = self.now();
        let entries = payloads.into_iter().filter_map(|(range, payload)| {
            let owned = table.get_mut(range as usize)?.as_mut()?;
            let entry = owned.ownership.next(now, Content::Command(payload));
            self.local.slots[range as usize].note_entry(Kind::Write, entry.time_ms);
            Some(LocalEntry {
                range,
                entry,
                continues: true,
            })
        });
        let ticket = match self.store.ranges().append_local(entries, submission) {
            Ok(ticket) => ticket,
            Err(error) => {
                drop(table);
                self.look_at_store();
                return Err(error);
            }
        };
        for range in ranges {
            if let Some(Some(owned)) = table.get_mut(range as usize) {
                owned.ticket = Some(ticket);
            }
        }
        self.counters.appends.add(1);
        Ok(Some(ticket))
    }

    /// Waits until entries are applied.
    pub(in crate::ring::driver) async fn finish_local(
        self: &Arc<Self>,
        ticket: Ticket,
        submission: &Submission<S, R>,
    ) -> Finished {
        let is_known = match self.finish_or_give_up(ticket).await {
            Ok(Finished::Interrupted) => {
                self.finish_later(ticket);
                self.keeps_reserve()
                    && Box::pin(self.store.ranges().await_outcome(ticket, submission)).await
            }
            Ok(_) => true,
            Err(error) => {
                self.fail(error);
                false
            }
        };
        match is_known {
            true if self.keeps_reserve() && submission.is_void() => Finished::Void,
            true => Finished::Applied,
            false => Finished::Interrupted,
        }
    }

    /// Waits until appended operations are applied, and stores their outcomes.
    pub(in crate::ring::driver) async fn finish_appended(
        self: &Arc<Self>,
        appended: Appended<S, R>,
        outcomes: &mut [Option<Outcome>],
    ) {
        let finished = self
            .finish_local(appended.ticket, &appended.submission)
            .await;
        let is_applied = finished == Finished::Applied;
        let mut answers = appended.submission.take().requests.answers.into_iter();
        for (place, at) in appended.places {
            outcomes[place] = Some(match answers.next().filter(|_| is_applied) {
                Some(Answer::Reply(reply)) => Outcome::Done { reply, at },
                Some(Answer::Empty) => Outcome::Read {
                    index: at.index,
                    behind_ms: None,
                },
                None if finished == Finished::Void => NOT_WRITTEN,
                Some(Answer::Pinned(_)) | None => Outcome::Unknown,
            });
        }
    }

    async fn finish_or_give_up(&self, ticket: Ticket) -> Result<Finished> {
        // Yields: what other tasks log meanwhile is written and applied in the same batch.
        self.runtime.let_others_go().await;
        let mut finish = pin!(self.store.ranges().finish(ticket));
        let mut interrupt = pin!(self.store.ranges().await_interruption(ticket));
        poll_fn(|context| match finish.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(done.map(|()| Finished::Applied)),
            Poll::Pending => {
                let interrupted = interrupt.as_mut().poll(context);
                interrupted.map(|()| Ok(Finished::Interrupted))
            }
        })
        .await
    }

    /// Applies entries in the background, once no task waits for them any more.
    fn finish_later(self: &Arc<Self>, ticket: Ticket) {
        self.look_at_store();
        let this = Arc::clone(self);
        self.run(async move {
            if let Err(error) = this.store.ranges().finish(ticket).await {
                this.fail(error);
            }
        });
    }
}
