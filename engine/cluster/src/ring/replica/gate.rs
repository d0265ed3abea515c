//! Write admission (the gate): pauses writes, so that the leader's driver can compute an entry from the state that all
//! earlier entries have produced (rule 14).
//!
//! While admission is paused (the gate is closed), writes wait before they are appended. Once the log is applied, the driver
//! runs its scripts and commits their effects as the next entry; the waiting writes follow. Heartbeats, reads and
//! configuration entries pass. A pause does not outlive the leader's term, so effects are never appended at any other
//! position.

use bytes::Bytes;

use super::{Mutation, Replica, Role};
use crate::ring::effect::{Input, Outcome, Rejection};
use crate::ring::ids::{Index, RequestId};
use trilith_redis::command::Reply;

/// The maximum time that a request waits for write admission, or for the log to be applied. It is then rejected, which
/// proves to its sender that it had no effect.
const MAX_WAIT_MS: u64 = 1_000;

pub(super) struct WriteGate {
    /// The request that paused write admission, and the index that must be applied before it gets its reply.
    pub draining: Option<(RequestId, Index)>,
    /// The deferred inputs that would append an entry, in order.
    pub waiting: Vec<Input>,
    pub waiting_bytes: usize,
    /// The arrival time of the oldest waiting request.
    since_ms: u64,
}

impl Replica {
    fn gate_mut(&mut self) -> Option<&mut WriteGate> {
        self.leadership_mut()?.gate.as_mut()
    }

    pub(super) fn is_gate_closed(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.gate.is_some())
    }

    pub(super) fn close_gate(&mut self, request: RequestId) {
        if let Err(rejection) = self.check_can_close_gate() {
            return self.reply(request, rejection);
        }
        let gate = WriteGate {
            draining: Some((request, self.log.last().index)),
            waiting: Vec::new(),
            waiting_bytes: 0,
            since_ms: self.now.monotonic_ms,
        };
        if let Role::Leader(leadership) = &mut self.role {
            leadership.gate = Some(gate);
        }
        self.report_drained();
    }

    fn check_can_close_gate(&self) -> Result<(), Outcome> {
        self.check_leader()?;
        if self.applied != self.log.last() {
            // The rest of the log may never be applied here.
            self.check_writable()?;
        }
        if self.is_gate_closed() || self.is_clock_uncertain(self.now) {
            return Err(Outcome::Rejected(Rejection::Busy));
        }
        Ok(())
    }

    /// Replies to the request that paused write admission, once all earlier entries are applied.
    pub(super) fn report_drained(&mut self) {
        let (at, skips_drain) = (self.applied, self.has_mutation(Mutation::FenceUndrained));
        let is_drained = |&mut (_, last): &mut (RequestId, Index)| last <= at.index || skips_drain;
        let drained = (self.gate_mut()).and_then(|gate| gate.draining.take_if(is_drained));
        if let Some((request, _)) = drained {
            let reply = Reply::OK;
            self.reply(request, Outcome::Done { reply, at });
        }
    }

    /// Queues a request while write admission is paused. `bytes` is the size of its payloads.
    pub(super) fn wait_at_gate(&mut self, request: RequestId, input: Input, bytes: usize) {
        let (now_ms, max_bytes) = (self.now.monotonic_ms, self.options.uncommitted_bytes);
        let Some(gate) = (self.gate_mut()).filter(|gate| gate.waiting_bytes <= max_bytes) else {
            return self.reply(request, Outcome::Rejected(Rejection::Busy));
        };
        if gate.waiting.is_empty() && gate.draining.is_none() {
            gate.since_ms = now_ms;
        }
        gate.waiting_bytes += bytes;
        gate.waiting.push(input);
    }

    /// Appends the script effects that were computed while write admission was paused, and then the queued writes.
    pub(super) fn commit_exclusive(
        &mut self,
        request: RequestId,
        payload: Bytes,
        min_replicas: u8,
        deadline_ms: u64,
    ) {
        let Some(gate) = self.take_gate() else {
            return self.reply(request, Outcome::NotLeader(self.leader()));
        };
        self.propose(request, vec![payload], min_replicas, deadline_ms);
        self.release_waiters(gate);
    }

    pub(super) fn open_gate(&mut self) {
        if let Some(gate) = self.take_gate() {
            self.release_waiters(gate);
        }
    }

    fn take_gate(&mut self) -> Option<WriteGate> {
        self.leadership_mut()?.gate.take()
    }

    /// Processes the requests that waited for write admission. A replica that is no longer the leader rejects them as usual.
    pub(super) fn release_waiters(&mut self, gate: WriteGate) {
        if let Some((request, _)) = gate.draining {
            self.reply(request, Outcome::Rejected(Rejection::Busy));
        }
        for input in gate.waiting {
            self.handle_input(input);
        }
    }

    pub(super) fn expire_gate(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = |gate: &&mut WriteGate| gate.since_ms + MAX_WAIT_MS <= now_ms;
        let Some(gate) = self.gate_mut().filter(is_late) else {
            return;
        };
        if gate.draining.is_some() {
            return self.open_gate();
        }
        gate.waiting_bytes = 0;
        for input in std::mem::take(&mut gate.waiting) {
            self.reject(&input, Outcome::Rejected(Rejection::Busy));
        }
    }
}
