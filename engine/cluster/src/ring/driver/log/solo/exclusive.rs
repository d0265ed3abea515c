//! Atomically commits the writes (effects) of a script or transaction to several owned ranges.
//!
//! The logs of ranges are independent, so the effects become one entry per range. All entries are appended in one WAL
//! record, which a crash cannot split.

use bytes::Bytes;

use super::SoloLog;
use super::admission::SoloPauseGuard;
use super::append::AppendOutcome;
use crate::ring::driver::log::{Effects, ReadPoint};
use crate::ring::driver::response::{ATOMIC_WRITE_TOO_LARGE, JobError, MAX_ATOMIC_BYTES, RETRY};
use crate::ring::effect::Outcome;
use crate::ring::entry::Content;
use crate::ring::ids::RangeId;
use crate::ring::store::{Submission, WalAppendEnd};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    pub async fn pause_writes(&self) -> SoloPauseGuard<'_> {
        self.admission.pause().await
    }

    pub async fn read_point(&self, ranges: &[RangeId]) -> Result<ReadPoint, JobError> {
        let store = &self.env.store;
        if let Some((mut point, append_end)) = self.log_tail(ranges) {
            let result = match append_end {
                Some(append_end) => {
                    store
                        .cancel_if_unwritable(store.ranges().await_applied(append_end))
                        .await
                }
                None => Ok(Ok(())),
            };
            if let Ok(result) = result {
                result?;
                point.is_delete_only = self.env.is_delete_only();
                return Ok(point);
            }
        }
        // Entries that the store cannot apply were never acknowledged, so reads need not see them. If the store is
        // healthy, retry: some range is not owned yet, or another node has joined.
        store.transient_error().ok_or(RETRY)?;
        Ok(ReadPoint::at(self.replicated.clocks.latest_time()))
    }

    /// Advances the clocks of `ranges` to a common time. Returns the ends of their logs and the end of their last WAL
    /// append. Returns `None` unless every range is owned and writable.
    fn log_tail(&self, ranges: &[RangeId]) -> Option<(ReadPoint, Option<WalAppendEnd>)> {
        let (mut owned, mut last) = (self.lock(), Vec::with_capacity(ranges.len()));
        let (mut point, mut append_end) = (ReadPoint::at(owned.now.wall_ms), None);
        for &range in ranges {
            let owned = owned.writable(range)?;
            last.push((range, owned.ownership.last()));
            point.time_ms = point.time_ms.max(owned.ownership.time_ms());
            append_end = append_end.max(owned.append_end);
        }
        for &range in ranges {
            owned.advance_clock(range, point.time_ms);
        }
        point.last_entries = Some(last);
        Some((point, append_end))
    }

    pub async fn commit(
        &self,
        pause: SoloPauseGuard<'_>,
        point: &ReadPoint,
        effects: &mut Effects,
    ) -> Result<(), JobError> {
        let payloads = std::mem::take(&mut effects.payloads);
        if payloads.is_empty() {
            return Ok(());
        }
        (self.admit(payloads.values().map(Bytes::len).sum(), point)).await?;
        let ranges = Vec::from_iter(payloads.keys().copied());
        let submission = Submission::default();
        let append_end = {
            // The driver may have released a range meanwhile, for example because a node has joined.
            let mut owned = self.lock();
            let mut last = |range| Some(owned.get(range)?.ownership.last());
            let mut read = point.last_entries.iter().flatten();
            let is_unchanged = read.all(|&(range, id)| last(range) == Some(id));
            if !is_unchanged || !ranges.iter().all(|&range| last(range).is_some()) {
                return Err(RETRY);
            }
            let write = |(range, payload)| (range, Content::Command(payload), true);
            let writes = payloads.into_iter().map(write);
            self.append(owned, writes, ranges.into_iter(), &submission)?
        };
        drop(pause);
        match self.finish(append_end, &submission).await {
            AppendOutcome::Applied => Ok(()),
            AppendOutcome::Discarded => Err(RETRY),
            AppendOutcome::Interrupted => Err(JobError::Outcome(Outcome::Unknown)),
        }
    }

    /// Checks that the store accepts `bytes` of effects that were computed at `point`.
    async fn admit(&self, bytes: usize, point: &ReadPoint) -> Result<(), JobError> {
        let (env, store) = (&self.env, &self.env.store);
        if point.last_entries.is_none() {
            // If the storage keeps a space reserve, retry: the effects only remove data, and the log will soon have space.
            let error = store.transient_error().filter(|_| !env.was_storage_full());
            return Err(error.map_or(RETRY, JobError::from));
        }
        if bytes > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_WRITE_TOO_LARGE.into());
        }
        if env.is_read_only()
            && !env.is_delete_only()
            && let Some(error) = store.transient_error()
        {
            return Err(error.into());
        }
        store.admit(bytes).await?;
        if env.is_delete_only() {
            Box::pin(store.ranges().probe_headroom()).await;
            // Only a run that started in delete-only mode is guaranteed to have added no data.
            if !point.is_delete_only
                || store.ranges().bytes_past_headroom().is_some()
                || store.transient_error().is_some()
            {
                return Err(RETRY);
            }
        }
        Ok(())
    }
}
