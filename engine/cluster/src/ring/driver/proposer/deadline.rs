//! Limits the time in which a client's write can be appended, so that it cannot take effect after a later write of that
//! client (rule 17).

use super::Proposer;
use super::response_buffer::ResponseBuffer;
use crate::ring::driver::client::MAX_HANDOVER_WAIT_MS;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Caller, Failure, Kind, Op};
use crate::ring::replica::Mutation;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Proposer<S, R> {
    /// Returns the deadline for the next attempt at `bytes` of writes that became ready to run at `start_ms`.
    ///
    /// # Errors
    /// The failure to report for the writes, if no further attempt should be made.
    #[inline]
    pub fn deadline(
        &self,
        start_ms: u64,
        bytes: usize,
        was_leaderless: bool,
        caller: &Caller<'_>,
    ) -> Result<u64, Failure> {
        let (env, ring) = (&self.env, &self.env.options.ring);
        // On a single node, no other node can have accepted a later write meanwhile.
        if self.cluster.is_single_node() || ring.has_mutation(Mutation::AppendLate) {
            return Ok(u64::MAX);
        }
        let (now_ms, transfer_ms) = (env.now_ms(), ring.transfer_ms(bytes as u64));
        if now_ms < start_ms + MAX_HANDOVER_WAIT_MS {
            return Ok(start_ms + RETRY_TIMEOUT_MS + transfer_ms);
        }
        let has_waited = was_leaderless || env.outages.occurred_since(start_ms, now_ms);
        if has_waited && !ring.has_mutation(Mutation::IgnoreHangUp) {
            caller.check();
        }
        // If the client is still connected, time in which this process was suspended does not count.
        let pause_ms = now_ms.saturating_sub(env.deadline_clock_ms());
        let paused_ms = env
            .outages
            .suspension_overlap_ms(start_ms, pause_ms, now_ms);
        let extension_ms = transfer_ms.max(self.cluster.timeout_extension_ms());
        let deadline_ms = start_ms + RETRY_TIMEOUT_MS + extension_ms + paused_ms;
        if caller.is_disconnected() {
            Err(Failure::Abandoned)
        } else if now_ms >= deadline_ms {
            env.counters.rejected.add(1);
            Err(Failure::NoLeader)
        } else {
            Ok(deadline_ms)
        }
    }

    /// If this node has failed, waits until no leader can still append a write that the node forwarded. The wait is needed
    /// because a failed node ends all requests immediately.
    pub(super) async fn await_forwarded_write_deadline(&self) {
        if self.env.failure().is_some() {
            let shards = self.shards.lock_each();
            let until_ms = shards
                .map(|shard| shard.mux.latest_forwarded_deadline_ms())
                .max();
            let left_ms = until_ms.unwrap_or(0).saturating_sub(self.env.now_ms());
            self.env.sleep_ms(left_ms).await;
        }
    }
}

impl ResponseBuffer {
    /// Sets the deadline of the writes that are about to be proposed. If `deadline` is a failure, removes the writes and
    /// fails them.
    #[inline]
    pub(super) fn set_deadline(&mut self, round: &mut Vec<Op<'_>>, deadline: Result<u64, Failure>) {
        round.retain_mut(|op| match (op.kind, &deadline) {
            (Kind::Write, Ok(deadline_ms)) => {
                op.deadline_ms = *deadline_ms;
                self.record_write(op.index);
                true
            }
            (Kind::Write, Err(failure)) => {
                self.set(op.index, Err(failure.clone()));
                false
            }
            (Kind::Read | Kind::AdvanceClock, _) => {
                op.is_piggybacked &= deadline.is_ok();
                true
            }
        });
    }
}
