//! Bounds the time in which a client's write can be appended, so that it cannot overtake a later one (rule 17).

use super::Rounds;
use super::backlog::Backlog;
use crate::ring::driver::client::BRIEF_MS;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Caller, Failure, Kind, Op};
use crate::ring::replica::Mutation;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Rounds<S, R> {
    /// The deadline for the next attempt at writes of this size, whose turn came at `began_ms`.
    ///
    /// # Errors
    /// Their response, if there is to be no attempt.
    #[inline]
    pub fn deadline(
        &self,
        began_ms: u64,
        bytes: usize,
        lacked_leader: bool,
        caller: &Caller<'_>,
    ) -> Result<u64, Failure> {
        let (env, ring) = (&self.env, &self.env.options.ring);
        // No other node can have accepted a later write meanwhile.
        if self.cluster.is_single_node() || ring.breaks(Mutation::AppendLate) {
            return Ok(u64::MAX);
        }
        let (now_ms, transfer_ms) = (env.now_ms(), ring.transfer_ms(bytes as u64));
        if now_ms < began_ms + BRIEF_MS {
            return Ok(began_ms + RETRY_TIMEOUT_MS + transfer_ms);
        }
        let has_waited = lacked_leader || env.outages.has_had_since(began_ms, now_ms);
        if has_waited && !ring.breaks(Mutation::IgnoreHangUp) {
            caller.check();
        }
        // A client that still waits after a suspension of this process gets its time back.
        let pause_ms = now_ms.saturating_sub(env.due_ms());
        let paused_ms = env.outages.suspended_since_ms(began_ms, pause_ms, now_ms);
        let slack_ms = transfer_ms.max(self.cluster.slack_ms());
        let deadline_ms = began_ms + RETRY_TIMEOUT_MS + slack_ms + paused_ms;
        if caller.is_gone() {
            Err(Failure::Abandoned)
        } else if now_ms >= deadline_ms {
            env.counters.refused.add(1);
            Err(Failure::NoLeader)
        } else {
            Ok(deadline_ms)
        }
    }

    /// A node that has stopped ends all requests at once. Waits until no leader can append one of them any more.
    pub(super) async fn await_forwarded(&self) {
        if self.env.failure().is_some() {
            let until_ms = self
                .shards
                .each()
                .map(|it| it.node.forwarded_until_ms())
                .max();
            let left_ms = until_ms.unwrap_or(0).saturating_sub(self.env.now_ms());
            self.env.sleep_ms(left_ms).await;
        }
    }
}

impl Backlog {
    /// Gives the writes of a round their deadline, or else removes them and sets their responses.
    #[inline]
    pub(super) fn set_deadline(&mut self, round: &mut Vec<Op<'_>>, deadline: Result<u64, Failure>) {
        round.retain_mut(|op| match (op.kind, &deadline) {
            (Kind::Write, Ok(deadline_ms)) => {
                op.deadline_ms = *deadline_ms;
                self.note_write(op.index);
                true
            }
            (Kind::Write, Err(failure)) => {
                self.set(op.index, Err(failure.clone()));
                false
            }
            (Kind::Read | Kind::Elapse, _) => {
                op.rides &= deadline.is_ok();
                true
            }
        });
    }
}
