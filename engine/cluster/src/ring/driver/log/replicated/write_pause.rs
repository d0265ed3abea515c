//! Commits a script's or transaction's writes on a range's leader, while the leader admits no other writes (rule 14).

use super::{ReplicatedLog, piggyback};
use crate::ring::driver::Consistency;
use crate::ring::driver::log::{Effects, ReadPoint};
use crate::ring::driver::response::{ATOMIC_WRITE_TOO_LARGE, JobError, MAX_ATOMIC_BYTES, RETRY};
use crate::ring::effect::{Input, Outcome, Rejection};
use crate::ring::ids::{RangeId, Term};
use crate::ring::replica::Replica;
use trilith_redis::command::{no_effects_payload, with_receipts};
use trilith_store::{Runtime, Storage};

/// Keeps a replica's write admission blocked. Dropping the guard resumes writes, so that a cancelled task blocks no
/// writes.
pub struct WritePauseGuard<'a, S: Storage, R: Runtime> {
    log: &'a ReplicatedLog<S, R>,
    range: RangeId,
    term: Term,
    is_paused: bool,
}

impl<S: Storage, R: Runtime> ReplicatedLog<S, R> {
    pub async fn pause_writes(
        &self,
        range: RangeId,
    ) -> Result<(WritePauseGuard<'_, S, R>, ReadPoint), JobError> {
        // An owned range returns to its replica only once the store has applied the range's entries.
        if self.env.is_read_only() && self.shards.lock(range).mux.is_raft_bypassed(range) {
            return Err(JobError::Outcome(Outcome::Rejected(Rejection::ReadOnly)));
        }
        let mut guard = WritePauseGuard {
            log: self,
            range,
            term: 0,
            is_paused: true,
        };
        let pause = |request| Input::PauseWrites { request };
        match (self.shards.request(range, Outcome::NotLeader(None), pause)).await {
            Outcome::Done { at, .. } => guard.term = at.term,
            outcome => return Err(JobError::Outcome(outcome)),
        }
        let point = self.current_point(range, guard.term);
        Ok((guard, point))
    }

    pub async fn read_point(
        &self,
        range: RangeId,
        consistency: Consistency,
    ) -> Result<ReadPoint, JobError> {
        let term = self.shards.term_as_leader(range).ok_or(RETRY)?;
        self.confirm_term(range, term, consistency).await?;
        // A weak read does not wait for the entries of earlier leaders.
        let is_applying_previous_terms = self
            .shards
            .replica_matches(range, Replica::is_applying_previous_terms);
        match is_applying_previous_terms || self.shards.is_clock_uncertain(range) {
            true => Err(RETRY),
            false => Ok(self.current_point(range, term)),
        }
    }

    fn current_point(&self, range: RangeId, term: Term) -> ReadPoint {
        ReadPoint {
            term: Some(term),
            ..ReadPoint::at(self.clocks.time_of(range))
        }
    }

    async fn confirm_term(
        &self,
        range: RangeId,
        term: Term,
        consistency: Consistency,
    ) -> Result<(), JobError> {
        let level = consistency.read_level();
        match self.shards.read_index(range, level).await {
            Outcome::Read { .. } if self.shards.term_as_leader(range) == Some(term) => Ok(()),
            outcome @ Outcome::Rejected(_) => Err(JobError::Outcome(outcome)),
            _ => Err(RETRY),
        }
    }
}

impl<S: Storage, R: Runtime> WritePauseGuard<'_, S, R> {
    /// Logs the writes in `effects` or, if there are none, confirms that the commands have read the newest state.
    pub async fn commit(
        mut self,
        effects: &mut Effects,
        consistency: Consistency,
        deadline_ms: u64,
    ) -> Result<(), JobError> {
        let (log, range, term) = (self.log, self.range, self.term);
        // If a key was seen as expired, log the current time, so that the next leader cannot resurrect the key (rule
        // 11).
        let advances_clock = !effects.ranges_with_expired.is_empty() && !log.env.is_read_only();
        let payload = effects.payloads.remove(&range);
        let Some(mut payload) = payload.or_else(|| advances_clock.then(no_effects_payload)) else {
            drop(self);
            if effects.has_read {
                log.confirm_term(range, term, consistency).await?;
            }
            return Ok(());
        };
        let commit_confirms_leadership = |replica: &Replica| {
            replica.is_leader()
                && piggyback::commit_confirms_leadership(replica.configuration(), consistency)
        };
        if !log
            .shards
            .replica_matches(range, commit_confirms_leadership)
        {
            log.confirm_term(range, term, consistency).await?;
        }
        if !effects.receipts.is_empty() {
            payload = with_receipts(&effects.receipts, &payload);
        }
        if payload.len() > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_WRITE_TOO_LARGE.into());
        }
        // On a full disk, leave the decision to the replica, because another replica may be able to take over.
        if !log.env.is_read_only() {
            log.env.store.admit(payload.len()).await?;
        }
        let _announcement = log.cluster.announce_write(payload.len()).await;
        let commit = |request| Input::CommitExclusive {
            request,
            payload,
            min_replicas: consistency.w,
            deadline_ms,
        };
        // The commit input unblocks write admission, and reaches the replica before the next await point.
        self.is_paused = false;
        match log.shards.request(range, Outcome::Unknown, commit).await {
            Outcome::Done { .. } => Ok(()),
            outcome => Err(JobError::Outcome(outcome)),
        }
    }
}

impl<S: Storage, R: Runtime> Drop for WritePauseGuard<'_, S, R> {
    fn drop(&mut self) {
        if self.is_paused {
            self.log.shards.input(self.range, Input::ResumeWrites);
        }
    }
}
