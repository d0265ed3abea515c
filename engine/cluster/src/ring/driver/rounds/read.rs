//! Reads the state of a range on this node, once a read barrier has permitted it.

use std::pin::pin;

use super::Rounds;
use crate::ring::driver::Consistency;
use crate::ring::ids::{Index, LogId, RangeId};
use trilith_redis::command::{Command, Paging, Reply};
use trilith_store::{Result, Runtime, Storage};

/// The result of a read.
pub enum Read {
    Answer(Reply),
    /// A key may have expired: the log's clock has to move forward first.
    Elapses,
    /// The replica that was read is being replaced, its disk has stalled, or a clock has just stepped back.
    Again,
}

impl<S: Storage, R: Runtime> Rounds<S, R> {
    /// Reads at an index that was confirmed, or the state as it is.
    pub async fn read_state(
        &self,
        range: RangeId,
        command: &Command,
        strong_at: Option<Index>,
        has_elapsed: bool,
        paging: Paging,
    ) -> Result<Read> {
        let (at_least, time_ms) = (strong_at.unwrap_or(0), || self.logs.time_of(range));
        let read = || (self.env.store).read_in(range, command, at_least, time_ms, paging);
        let is_replicated = || self.cluster.next_holder(range, 0).is_some();
        let seen = self.env.unless_stalled(pin!(read()), &is_replicated).await;
        let Some(seen) = seen.unwrap_or(Ok(None))? else {
            return Ok(Read::Again);
        };
        self.env.counters.note_reads(seen.hits, seen.misses);
        if let Some(first_ms) = seen.expired_field_ms {
            self.expiry.remove_fields_read_by(command, range, first_ms);
        }
        Ok(match (seen.elapses, strong_at) {
            (true, Some(_)) if !has_elapsed => Read::Elapses,
            // By the log's clock the key is alive, and that clock decides.
            (true, Some(_)) => Read::Answer(seen.reply),
            _ => Read::Answer(seen.later.unwrap_or(seen.reply)),
        })
    }

    /// Whether a forwarded weak read saw an older state than the local replica has. It must then be repeated: a client
    /// that was told of a change here, by a wake-up or an invalidation, would miss it and never be told again.
    pub(super) fn is_outdated(&self, range: RangeId, read_at: LogId, how: Consistency) -> bool {
        // A void replica has another history. So may one with a full disk, which cannot find out; it reports no changes.
        let is_comparable = self.shards.is(range, |replica| {
            !replica.state().void
                && !replica.is_read_only()
                && !replica.is_stalled()
                && replica.may_be_stale(how.level())
        });
        // The store reports a change before the replica learns that it is applied.
        is_comparable
            && (self.env.store.ranges().status(range))
                .is_ok_and(|status| read_at.index < status.applied.index)
    }
}
