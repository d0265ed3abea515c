//! The retry policy for writes that a leader has not executed, and the error replies for those that are not retried.

use super::Proposer;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Caller, Failure, Response};
use crate::ring::effect::{InvalidRequest, Outcome, Rejection};
use trilith_redis::command::{Reply, STORAGE_FULL};
use trilith_store::{Runtime, Storage};

/// How long a write waits for enough replicas to become reachable.
pub const QUORUM_TIMEOUT_MS: u64 = 1_000;
const MAX_BACKOFF_MS: u64 = 16;

const NOREPLICAS: Reply = Reply::error("NOREPLICAS not enough replicas to write");
const READ_ONLY: Reply = Reply::error(
    "READONLY the leader for this key is rejecting writes, and nothing was written: free space on its disk or check \
     that it responds, and writes resume automatically",
);
const TOO_MANY_REPLICAS: Reply =
    Reply::error("ERR the requested consistency needs more replicas than the range has");

/// The retry state of one request.
#[derive(Default)]
pub struct Attempts {
    /// The start of the request's timeout: the time of its arrival or, for some requests such as slow scripts, of its first
    /// failure.
    start_ms: Option<u64>,
    no_quorum_since_ms: Option<u64>,
    backoff_ms: u64,
    was_leaderless: bool,
}

impl Attempts {
    /// Creates the retry state of a write whose timeout starts at `now_ms`.
    pub fn starting_at(now_ms: u64) -> Self {
        Self {
            start_ms: Some(now_ms),
            ..Self::default()
        }
    }
}

impl<S: Storage, R: Runtime> Proposer<S, R> {
    /// Sleeps before the next attempt, with exponential backoff.
    pub(super) async fn back_off(&self, backoff_ms: &mut u64) {
        self.env.counters.quorum_waits.add(1);
        *backoff_ms = (2 * *backoff_ms).clamp(2, MAX_BACKOFF_MS);
        self.env.sleep_ms(*backoff_ms).await;
    }

    /// Returns the error reply for a rejection that is not retryable.
    pub fn final_rejection(&self, outcome: &Outcome) -> Option<Reply> {
        match outcome {
            Outcome::Rejected(Rejection::Invalid(InvalidRequest::TooManyReplicas)) => {
                Some(TOO_MANY_REPLICAS)
            }
            Outcome::Rejected(Rejection::ReadOnly) if self.env.was_storage_full() => {
                Some(STORAGE_FULL)
            }
            Outcome::Rejected(Rejection::ReadOnly) => Some(
                (self.env.store.transient_error()).map_or(READ_ONLY, |error| Reply::from(&error)),
            ),
            _ => None,
        }
    }

    /// Returns the response to a failed write, or `None` to retry it. `no_quorum_since_ms` persists across its attempts.
    pub(super) fn resolve_write(
        &self,
        outcome: &Outcome,
        no_quorum_since_ms: &mut Option<u64>,
        start_ms: u64,
    ) -> Option<Response> {
        let env = &self.env;
        if *outcome == Outcome::Unknown {
            env.counters.unknown.add(1);
            return Some(Err(Failure::Unknown));
        }
        if let Some(reply) = self.final_rejection(outcome) {
            return Some(Ok(reply));
        }
        // Wait before failing, because a new leader may not have received responses from its followers yet.
        let lacks_quorum = *outcome == Outcome::Rejected(Rejection::TooFewReplicas);
        *no_quorum_since_ms = lacks_quorum.then(|| no_quorum_since_ms.unwrap_or(env.now_ms()));
        let is_overdue = |since_ms| env.deadline_clock_ms() >= since_ms + QUORUM_TIMEOUT_MS;
        if no_quorum_since_ms.is_some_and(is_overdue) {
            env.counters.rejected.add(1);
            return Some(Ok(NOREPLICAS));
        }
        (self.has_timed_out(start_ms)).then(|| match env.is_delete_only() {
            true => Ok(STORAGE_FULL),
            false => Err(Failure::NoLeader),
        })
    }

    /// Whether the retry timeout of a request that has had no effect has expired.
    pub(super) fn has_timed_out(&self, start_ms: u64) -> bool {
        let is_late = (self.env)
            .is_overdue(start_ms + RETRY_TIMEOUT_MS + self.cluster.timeout_extension_ms());
        self.env.counters.rejected.add(is_late.into());
        is_late
    }

    /// The [deadline](Self::deadline) for the next attempt at a request.
    pub fn next_deadline(&self, attempts: &Attempts, caller: &Caller<'_>) -> Result<u64, Failure> {
        let start_ms = attempts.start_ms.unwrap_or_else(|| self.env.now_ms());
        self.deadline(start_ms, 0, attempts.was_leaderless, caller)
    }

    /// Backs off after a failed attempt. Returns the client's response instead if the request is not to be retried.
    pub async fn retry(&self, outcome: &Outcome, attempts: &mut Attempts) -> Option<Response> {
        let start_ms = *attempts.start_ms.get_or_insert(self.env.now_ms());
        attempts.was_leaderless = matches!(outcome, Outcome::NotLeader(_));
        if *outcome == Outcome::Unknown {
            self.await_forwarded_write_deadline().await;
        }
        let response = self.resolve_write(outcome, &mut attempts.no_quorum_since_ms, start_ms);
        if response.is_none() {
            self.back_off(&mut attempts.backoff_ms).await;
        }
        response
    }
}
