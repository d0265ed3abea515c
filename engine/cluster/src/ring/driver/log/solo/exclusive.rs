//! Commits effects to several owned ranges at once.
//!
//! A range's log is independent of the others. So the effects become one entry for each range, and all of them are
//! appended in one WAL record, which a crash cannot split.

use bytes::Bytes;

use super::Solo;
use super::append::Finished;
use super::gate::Closed;
use crate::ring::driver::log::{Effects, ReadPoint};
use crate::ring::driver::response::{ATOMIC_LIMIT, Abort, MAX_ATOMIC_BYTES, RETRY};
use crate::ring::effect::Outcome;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{Submission, Ticket};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Solo<S, R> {
    pub async fn close_gate(&self) -> Closed<'_> {
        self.gate.close().await
    }

    pub async fn read_point(&self, ranges: &[RangeId]) -> Result<ReadPoint, Abort> {
        let store = &self.env.store;
        if let Some((mut point, ticket)) = self.position(ranges) {
            let finished = match ticket {
                Some(ticket) => store.unless_unwritable(store.ranges().finish(ticket)).await,
                None => Ok(Ok(())),
            };
            if let Ok(finished) = finished {
                finished?;
                point.is_delete_only = self.env.is_delete_only();
                return Ok(point);
            }
        }
        // Entries that are stuck were not acknowledged, so reads need not see them. On a healthy store, some range is
        // not owned yet, or another node has joined.
        store.trouble().ok_or(RETRY)?;
        Ok(ReadPoint::at(self.replicas.clocks.latest_time()))
    }

    /// Moves the clocks of ranges to one time. Returns where their logs end, and the ticket of their last append. `None`
    /// unless all of them can be written to.
    fn position(&self, ranges: &[RangeId]) -> Option<(ReadPoint, Option<Ticket>)> {
        let (mut owned, mut last) = (self.lock(), Vec::with_capacity(ranges.len()));
        let (mut point, mut ticket) = (ReadPoint::at(owned.now.wall_ms), None);
        for &range in ranges {
            let owned = owned.writable(range)?;
            last.push((range, owned.ownership.last()));
            point.time_ms = point.time_ms.max(owned.ownership.time_ms());
            ticket = ticket.max(owned.ticket);
        }
        for &range in ranges {
            owned.advance_clock(range, point.time_ms);
        }
        point.last = Some(last);
        Some((point, ticket))
    }

    pub async fn commit(
        &self,
        gate: Closed<'_>,
        point: &ReadPoint,
        effects: &mut Effects,
    ) -> Result<(), Abort> {
        let payloads = std::mem::take(&mut effects.payloads);
        if payloads.is_empty() {
            return Ok(());
        }
        (self.admit(payloads.values().map(Bytes::len).sum(), point)).await?;
        let (ranges, submission) = (
            Vec::from_iter(payloads.keys().copied()),
            Submission::default(),
        );
        let ticket = {
            // A range may have been reclaimed meanwhile, for example because a node has joined.
            let mut owned = self.lock();
            let mut last = |range| Some(owned.get(range)?.ownership.last());
            if !(point.last.iter().flatten()).all(|&(range, at)| last(range) == Some(at))
                || !ranges.iter().all(|&range| last(range).is_some())
            {
                return Err(RETRY);
            }
            let write = |(range, payload)| (range, Content::Command(payload), true);
            let writes = payloads.into_iter().map(write);
            self.append(owned, writes, ranges.into_iter(), &submission)?
        };
        drop(gate);
        match self.finish(ticket, &submission).await {
            Finished::Applied => Ok(()),
            Finished::Void => Err(RETRY),
            Finished::Interrupted => Err(Abort::Outcome(Outcome::Unknown)),
        }
    }

    /// Checks that the store takes effects of this size, which were computed from `point`.
    async fn admit(&self, bytes: usize, point: &ReadPoint) -> Result<(), Abort> {
        let (env, store) = (&self.env, &self.env.store);
        if point.last.is_none() {
            // With a reserve the effects only remove data, and the log is about to have space for that.
            let error = store.trouble().filter(|_| !env.lacked_space());
            return Err(error.map_or(RETRY, Abort::from));
        }
        if bytes > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_LIMIT.into());
        }
        if env.is_read_only()
            && !env.is_delete_only()
            && let Some(error) = store.trouble()
        {
            return Err(error.into());
        }
        store.admit(bytes).await?;
        if env.is_delete_only() {
            Box::pin(store.ranges().probe_headroom()).await;
            // Only a run that knew of the full storage has certainly added no data.
            if !point.is_delete_only
                || store.ranges().overdraft().is_some()
                || store.trouble().is_some()
            {
                return Err(RETRY);
            }
        }
        Ok(())
    }
}
