//! The fence: lets the leader's driver compute an entry from the state that all earlier entries have produced (rule 14).
//!
//! While it is up, writes wait before they are appended. Once the log is applied, the driver runs its scripts and
//! commits their effects, which become the next entry; the waiting writes follow. Heartbeats, reads and configuration
//! entries pass. The fence ends with the leader's term, so effects are never appended anywhere else.

use bytes::Bytes;

use super::{Mutation, Replica, Role};
use crate::ring::effect::{Input, Outcome, Refusal};
use crate::ring::ids::{Index, RequestId};
use trilith_redis::command::Reply;

/// How long a request waits at the fence, or for it. It is then rejected, so that its sender knows that it had no effect.
const MAX_WAIT_MS: u64 = 1_000;

pub(super) struct Fence {
    /// The request that has raised it, until the log is applied up to that index.
    pub draining: Option<(RequestId, Index)>,
    /// Inputs that would append an entry, in order.
    pub waiting: Vec<Input>,
    pub waiting_bytes: usize,
    /// When the oldest of these requests arrived.
    since_ms: u64,
}

impl Replica {
    fn fence_mut(&mut self) -> Option<&mut Fence> {
        match &mut self.role {
            Role::Leader(leadership) => leadership.fence.as_mut(),
            _ => None,
        }
    }

    pub(super) fn is_fenced(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.fence.is_some())
    }

    pub(super) fn raise_fence(&mut self, request: RequestId) {
        if let Err(refusal) = self.may_fence() {
            return self.reply(request, refusal);
        }
        let fence = Fence {
            draining: Some((request, self.log.last().index)),
            waiting: Vec::new(),
            waiting_bytes: 0,
            since_ms: self.now.monotonic_ms,
        };
        if let Role::Leader(leadership) = &mut self.role {
            leadership.fence = Some(fence);
        }
        self.report_drained();
    }

    fn may_fence(&self) -> Result<(), Outcome> {
        self.check_leads()?;
        if self.applied != self.log.last() {
            // The rest of the log may never be applied here.
            self.check_writable()?;
        }
        if self.is_fenced() || self.doubts_clock(self.now) {
            return Err(Outcome::Refused(Refusal::Busy));
        }
        Ok(())
    }

    /// Answers the request for the fence, if all entries before it are applied.
    pub(super) fn report_drained(&mut self) {
        let (at, skips) = (self.applied, self.breaks(Mutation::FenceUndrained));
        let is_drained = |&mut (_, last): &mut (RequestId, Index)| last <= at.index || skips;
        let drained = (self.fence_mut()).and_then(|fence| fence.draining.take_if(is_drained));
        if let Some((request, _)) = drained {
            let reply = Reply::OK;
            self.reply(request, Outcome::Done { reply, at });
        }
    }

    /// Makes a request that would append an entry of this size wait at the fence.
    pub(super) fn wait_at_fence(&mut self, request: RequestId, input: Input, bytes: usize) {
        let (now_ms, max_bytes) = (self.now.monotonic_ms, self.options.uncommitted_bytes);
        let Some(fence) = (self.fence_mut()).filter(|fence| fence.waiting_bytes <= max_bytes)
        else {
            return self.reply(request, Outcome::Refused(Refusal::Busy));
        };
        if fence.waiting.is_empty() && fence.draining.is_none() {
            fence.since_ms = now_ms;
        }
        fence.waiting_bytes += bytes;
        fence.waiting.push(input);
    }

    /// Appends the effects that were computed behind the fence, and then the writes that have waited.
    pub(super) fn commit_fenced(
        &mut self,
        request: RequestId,
        payload: Bytes,
        at_least: u8,
        deadline_ms: u64,
    ) {
        let Some(fence) = self.take_fence() else {
            return self.reply(request, Outcome::NotLeader(self.leader()));
        };
        self.propose(request, vec![payload], at_least, deadline_ms);
        self.release(fence);
    }

    pub(super) fn lower_fence(&mut self) {
        if let Some(fence) = self.take_fence() {
            self.release(fence);
        }
    }

    fn take_fence(&mut self) -> Option<Fence> {
        match &mut self.role {
            Role::Leader(leadership) => leadership.fence.take(),
            _ => None,
        }
    }

    /// Handles the requests of a fence that is gone. A replica that no longer leads rejects them as usual.
    pub(super) fn release(&mut self, fence: Fence) {
        if let Some((request, _)) = fence.draining {
            self.reply(request, Outcome::Refused(Refusal::Busy));
        }
        for input in fence.waiting {
            self.take(input);
        }
    }

    pub(super) fn expire_fence(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = |fence: &&mut Fence| fence.since_ms + MAX_WAIT_MS <= now_ms;
        let Some(fence) = self.fence_mut().filter(is_late) else {
            return;
        };
        if fence.draining.is_some() {
            return self.lower_fence();
        }
        fence.waiting_bytes = 0;
        for input in std::mem::take(&mut fence.waiting) {
            if let Some(request) = super::request_of(&input) {
                self.reply(request, Outcome::Refused(Refusal::Busy));
            }
        }
    }
}
