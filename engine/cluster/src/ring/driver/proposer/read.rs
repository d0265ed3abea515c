//! Reads the state of a range on this node, after a read barrier.

use std::pin::pin;

use super::Proposer;
use crate::ring::driver::Consistency;
use crate::ring::ids::{Index, LogId, RangeId};
use trilith_redis::command::{Command, Paging, Reply};
use trilith_store::{Result, Runtime, Storage};

/// The result of a read of the local state.
pub enum ReadResult {
    Reply(Reply),
    /// A key may have expired, so the log's clock must be advanced first.
    StaleClock,
    /// The read must be retried: the replica is being replaced, its disk has stalled, or a clock has just stepped back.
    Retry,
}

impl<S: Storage, R: Runtime> Proposer<S, R> {
    /// Reads the local state: at `read_index` or later for a strong read, otherwise as it currently is.
    pub async fn read_state(
        &self,
        range: RangeId,
        command: &Command,
        read_index: Option<Index>,
        has_advanced_clock: bool,
        paging: Paging,
    ) -> Result<ReadResult> {
        let (min_index, time_ms) = (read_index.unwrap_or(0), || self.logs.time_of(range));
        let read = || (self.env.store).read_range(range, command, min_index, time_ms, paging);
        let is_replicated = || self.cluster.next_candidate(range, 0).is_some();
        let result = self.env.unless_stalled(pin!(read()), &is_replicated).await;
        let Some(result) = result.unwrap_or(Ok(None))? else {
            return Ok(ReadResult::Retry);
        };
        self.env.counters.record_reads(result.hits, result.misses);
        if let Some(first_ms) = result.expired_field_ms {
            self.expiry.expire_fields_lazily(command, range, first_ms);
        }
        Ok(match (result.has_unlogged_expiry, read_index) {
            (true, Some(_)) if !has_advanced_clock => ReadResult::StaleClock,
            // The key is still live by the log's clock, which is authoritative.
            (true, Some(_)) => ReadResult::Reply(result.reply),
            _ => ReadResult::Reply(result.reply_at_clock.unwrap_or(result.reply)),
        })
    }

    /// Whether a forwarded weak read saw an older state than the local replica has. Such a read must be retried: a client
    /// that this node has notified of a change, by a wake-up or an invalidation, would miss the change and never be
    /// notified again.
    pub(super) fn is_stale(&self, range: RangeId, at: LogId, consistency: Consistency) -> bool {
        // The index of a replica that has diverged from the leader's log is not comparable. A replica with a full disk may
        // have diverged undetected, but it sends clients no change notifications.
        let is_comparable = self.shards.replica_matches(range, |replica| {
            !replica.state().has_diverged
                && !replica.is_read_only()
                && !replica.is_stalled()
                && replica.may_be_stale(consistency.read_level())
        });
        // Use the store's applied index: the store reports a change before the replica learns that the entry is applied.
        is_comparable
            && (self.env.store.ranges().status(range))
                .is_ok_and(|status| at.index < status.applied.index)
    }
}
