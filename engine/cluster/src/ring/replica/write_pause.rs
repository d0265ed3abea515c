//! Write pause: writes wait, so that the leader's driver can compute an entry from the state that all earlier entries have
//! produced (rule 14).
//!
//! During a pause, writes wait before they are appended. Once the log is applied, the driver runs its scripts and commits
//! their effects as the next entry; the waiting writes follow. Heartbeats, reads and configuration entries are not delayed.
//! A pause does not outlive the leader's term, so effects are never appended at any other position.

use bytes::Bytes;

use super::{Mutation, Replica, Role};
use crate::ring::effect::{Input, Outcome, Rejection};
use crate::ring::ids::{Index, RequestId};
use trilith_redis::command::Reply;

/// The maximum time that a request waits for a write pause to end, or for the log to be applied. The request is then
/// rejected, which tells its sender that it had no effect.
const MAX_WAIT_MS: u64 = 1_000;

pub(super) struct WritePause {
    /// The request that started the pause, and the index that must be applied before that request gets its reply.
    pub draining: Option<(RequestId, Index)>,
    /// The deferred inputs that would append an entry, in order.
    pub waiting: Vec<Input>,
    pub waiting_bytes: usize,
    /// The arrival time of the oldest waiting request.
    waiting_since_ms: u64,
}

impl Replica {
    fn write_pause_mut(&mut self) -> Option<&mut WritePause> {
        self.leadership_mut()?.write_pause.as_mut()
    }

    pub(super) fn are_writes_paused(&self) -> bool {
        matches!(&self.role, Role::Leader(leadership) if leadership.write_pause.is_some())
    }

    pub(super) fn pause_writes(&mut self, request: RequestId) {
        if let Err(rejection) = self.check_can_pause_writes() {
            return self.reply(request, rejection);
        }
        let pause = WritePause {
            draining: Some((request, self.log.last().index)),
            waiting: Vec::new(),
            waiting_bytes: 0,
            waiting_since_ms: self.now.monotonic_ms,
        };
        if let Role::Leader(leadership) = &mut self.role {
            leadership.write_pause = Some(pause);
        }
        self.report_drained();
    }

    fn check_can_pause_writes(&self) -> Result<(), Outcome> {
        self.check_leader()?;
        if self.applied != self.log.last() {
            // The rest of the log may never be applied here.
            self.check_writable()?;
        }
        if self.are_writes_paused() || self.is_clock_uncertain(self.now) {
            return Err(Outcome::Rejected(Rejection::Busy));
        }
        Ok(())
    }

    /// Replies to the request that started the write pause, once all earlier entries are applied.
    pub(super) fn report_drained(&mut self) {
        let (at, skips_drain) = (self.applied, self.has_mutation(Mutation::RunBeforeDrain));
        let is_drained = |&mut (_, last): &mut (RequestId, Index)| last <= at.index || skips_drain;
        let drained = (self.write_pause_mut()).and_then(|pause| pause.draining.take_if(is_drained));
        if let Some((request, _)) = drained {
            let reply = Reply::OK;
            self.reply(request, Outcome::Done { reply, at });
        }
    }

    /// Queues a request during a write pause. `bytes` is the size of its payloads.
    pub(super) fn defer_write(&mut self, request: RequestId, input: Input, bytes: usize) {
        let (now_ms, max_bytes) = (self.now.monotonic_ms, self.options.max_uncommitted_bytes);
        let Some(pause) = (self.write_pause_mut()).filter(|pause| pause.waiting_bytes <= max_bytes)
        else {
            return self.reply(request, Outcome::Rejected(Rejection::Busy));
        };
        if pause.waiting.is_empty() && pause.draining.is_none() {
            pause.waiting_since_ms = now_ms;
        }
        pause.waiting_bytes += bytes;
        pause.waiting.push(input);
    }

    /// Appends the script effects that were computed during the write pause, and then the queued writes.
    pub(super) fn commit_exclusive(
        &mut self,
        request: RequestId,
        payload: Bytes,
        min_replicas: u8,
        deadline_ms: u64,
    ) {
        let Some(pause) = self.take_write_pause() else {
            return self.reply(request, Outcome::NotLeader(self.leader()));
        };
        self.propose(request, vec![payload], min_replicas, deadline_ms);
        self.release_waiters(pause);
    }

    pub(super) fn resume_writes(&mut self) {
        if let Some(pause) = self.take_write_pause() {
            self.release_waiters(pause);
        }
    }

    fn take_write_pause(&mut self) -> Option<WritePause> {
        self.leadership_mut()?.write_pause.take()
    }

    /// Processes the requests that waited for the write pause to end. A replica that is no longer the leader rejects them as
    /// usual.
    pub(super) fn release_waiters(&mut self, pause: WritePause) {
        if let Some((request, _)) = pause.draining {
            self.reply(request, Outcome::Rejected(Rejection::Busy));
        }
        for input in pause.waiting {
            self.handle_input(input);
        }
    }

    pub(super) fn expire_write_pause(&mut self) {
        let now_ms = self.now.monotonic_ms;
        let is_late = |pause: &&mut WritePause| pause.waiting_since_ms + MAX_WAIT_MS <= now_ms;
        let Some(pause) = self.write_pause_mut().filter(is_late) else {
            return;
        };
        if pause.draining.is_some() {
            return self.resume_writes();
        }
        pause.waiting_bytes = 0;
        for input in std::mem::take(&mut pause.waiting) {
            self.reject(&input, Outcome::Rejected(Rejection::Busy));
        }
    }
}
