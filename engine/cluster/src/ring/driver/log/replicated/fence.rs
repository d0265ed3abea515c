//! Commits effects on the leader of a replicated range, behind its replica's fence (rule 14).

use super::{Replicated, riders};
use crate::ring::driver::Consistency;
use crate::ring::driver::log::{Effects, ReadPoint};
use crate::ring::driver::response::{ATOMIC_LIMIT, Abort, MAX_ATOMIC_BYTES, RETRY};
use crate::ring::effect::{Input, Outcome, Refusal};
use crate::ring::ids::{RangeId, Term};
use crate::ring::replica::Replica;
use trilith_redis::command::{no_effects_payload, with_receipts};
use trilith_store::{Runtime, Storage};

/// A raised fence. It is lowered when this is dropped, so that a cancelled task holds back no writes.
pub struct Fence<'a, S: Storage, R: Runtime> {
    log: &'a Replicated<S, R>,
    range: RangeId,
    term: Term,
    is_up: bool,
}

impl<S: Storage, R: Runtime> Replicated<S, R> {
    pub async fn fence(&self, range: RangeId) -> Result<(Fence<'_, S, R>, ReadPoint), Abort> {
        // An owned range returns to its replica only once the store has applied its entries.
        if self.env.is_read_only() && self.shards.lock(range).node.is_granted(range) {
            return Err(Abort::Outcome(Outcome::Refused(Refusal::ReadOnly)));
        }
        let mut fence = Fence {
            log: self,
            range,
            term: 0,
            is_up: true,
        };
        let raise = |request| Input::Fence { request };
        match (self.shards.request(range, Outcome::NotLeader(None), raise)).await {
            Outcome::Done { at, .. } => fence.term = at.term,
            outcome => return Err(Abort::Outcome(outcome)),
        }
        let point = self.point(range, fence.term);
        Ok((fence, point))
    }

    pub async fn read_point(&self, range: RangeId, how: Consistency) -> Result<ReadPoint, Abort> {
        let term = self.shards.term_as_leader(range).ok_or(RETRY)?;
        self.confirm_term(range, term, how).await?;
        // A weak read does not wait for the entries of earlier leaders.
        match self.shards.is(range, Replica::is_taking_over) || self.shards.doubts_clock(range) {
            true => Err(RETRY),
            false => Ok(self.point(range, term)),
        }
    }

    fn point(&self, range: RangeId, term: Term) -> ReadPoint {
        ReadPoint {
            term: Some(term),
            ..ReadPoint::at(self.clocks.time_of(range))
        }
    }

    async fn confirm_term(
        &self,
        range: RangeId,
        term: Term,
        how: Consistency,
    ) -> Result<(), Abort> {
        match self.shards.read_index(range, how.level()).await {
            Outcome::Read { .. } if self.shards.term_as_leader(range) == Some(term) => Ok(()),
            outcome @ Outcome::Refused(_) => Err(Abort::Outcome(outcome)),
            _ => Err(RETRY),
        }
    }
}

impl<S: Storage, R: Runtime> Fence<'_, S, R> {
    /// Logs the effects or, if there are none, confirms that the run has read the newest state.
    pub async fn commit(
        mut self,
        effects: &mut Effects,
        how: Consistency,
        deadline_ms: u64,
    ) -> Result<(), Abort> {
        let (log, range, term) = (self.log, self.range, self.term);
        // A key that has expired by the clock must also have by the log, or the next leader could revive it (rule 11).
        let elapses = !effects.expired_in.is_empty() && !log.env.is_read_only();
        let payload = effects.payloads.remove(&range);
        let Some(mut payload) = payload.or_else(|| elapses.then(no_effects_payload)) else {
            drop(self);
            if effects.has_read {
                log.confirm_term(range, term, how).await?;
            }
            return Ok(());
        };
        let confirms =
            |it: &Replica| it.is_leader() && riders::commit_confirms(it.configuration(), how);
        if !log.shards.is(range, confirms) {
            log.confirm_term(range, term, how).await?;
        }
        if !effects.receipts.is_empty() {
            payload = with_receipts(&effects.receipts, &payload);
        }
        if payload.len() > MAX_ATOMIC_BYTES {
            return Err(ATOMIC_LIMIT.into());
        }
        // On a full disk the replica decides, as another may be able to take over.
        if !log.env.is_read_only() {
            log.env.store.admit(payload.len()).await?;
        }
        let _large = log.cluster.announce_write(payload.len()).await;
        let commit = |request| Input::Commit {
            request,
            payload,
            at_least: how.w,
            deadline_ms,
        };
        // The input lowers the fence, and is stepped before the next await.
        self.is_up = false;
        match log.shards.request(range, Outcome::Unknown, commit).await {
            Outcome::Done { .. } => Ok(()),
            outcome => Err(Abort::Outcome(outcome)),
        }
    }
}

impl<S: Storage, R: Runtime> Drop for Fence<'_, S, R> {
    fn drop(&mut self) {
        if self.is_up {
            self.log.shards.input(self.range, Input::Unfence);
        }
    }
}
