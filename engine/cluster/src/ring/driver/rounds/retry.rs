//! Decides whether a write that a leader has not carried out is tried again, and what its client is told if not.

use super::Rounds;
use crate::ring::driver::response::RETRY_TIMEOUT_MS;
use crate::ring::driver::{Caller, Failure, Response};
use crate::ring::effect::{Invalid, Outcome, Refusal};
use trilith_redis::command::{Reply, STORAGE_FULL};
use trilith_store::{Runtime, Storage};

/// How long a write waits until enough replicas are reachable.
pub const QUORUM_TIMEOUT_MS: u64 = 1_000;
/// The longest pause before another attempt.
const MAX_BACKOFF_MS: u64 = 16;

const NOREPLICAS: Reply = Reply::error("NOREPLICAS not enough replicas to write");
const READ_ONLY: Reply = Reply::error(
    "READONLY the leader for this key is rejecting writes, and nothing was written: free space on its disk or check \
     that it responds, and writes resume automatically",
);
const TOO_MANY_REPLICAS: Reply =
    Reply::error("ERR the requested consistency needs more replicas than the range has");

/// The failed attempts of one request.
#[derive(Default)]
pub struct Attempts {
    /// When its time began to run: at its arrival or else, as for a slow script, at its first failure.
    began_ms: Option<u64>,
    short_since_ms: Option<u64>,
    pause_ms: u64,
    lacked_leader: bool,
}

impl Attempts {
    /// For a write whose turn has just come.
    pub fn arriving(now_ms: u64) -> Self {
        Self {
            began_ms: Some(now_ms),
            ..Self::default()
        }
    }
}

impl<S: Storage, R: Runtime> Rounds<S, R> {
    /// Pauses before another attempt, for twice as long as the last time.
    pub(super) async fn back_off(&self, pause_ms: &mut u64) {
        self.env.counters.waits.add(1);
        *pause_ms = (2 * *pause_ms).clamp(2, MAX_BACKOFF_MS);
        self.env.sleep_ms(*pause_ms).await;
    }

    /// The reply to a rejection that no other attempt would change.
    pub(super) fn final_refusal(&self, outcome: &Outcome) -> Option<Reply> {
        match outcome {
            Outcome::Refused(Refusal::Invalid(Invalid::TooManyReplicas)) => Some(TOO_MANY_REPLICAS),
            Outcome::Refused(Refusal::ReadOnly) if self.env.lacked_space() => Some(STORAGE_FULL),
            Outcome::Refused(Refusal::ReadOnly) => {
                Some((self.env.store.trouble()).map_or(READ_ONLY, |error| Reply::from(&error)))
            }
            _ => None,
        }
    }

    /// The response to a write with this outcome; `None` to try again. `short_since_ms` is kept between its attempts.
    pub(super) fn judge_write(
        &self,
        outcome: &Outcome,
        short_since_ms: &mut Option<u64>,
        began_ms: u64,
    ) -> Option<Response> {
        let env = &self.env;
        if *outcome == Outcome::Unknown {
            env.counters.unknown.add(1);
            return Some(Err(Failure::Unknown));
        }
        if let Some(reply) = self.final_refusal(outcome) {
            return Some(Ok(reply));
        }
        // A new leader has yet to hear from its followers.
        let is_short = *outcome == Outcome::Refused(Refusal::TooFewReplicas);
        *short_since_ms = is_short.then(|| short_since_ms.unwrap_or(env.now_ms()));
        if short_since_ms.is_some_and(|since_ms| env.due_ms() >= since_ms + QUORUM_TIMEOUT_MS) {
            env.counters.refused.add(1);
            return Some(Ok(NOREPLICAS));
        }
        (self.has_timed_out(began_ms)).then(|| match env.is_delete_only() {
            true => Ok(STORAGE_FULL),
            false => Err(Failure::NoLeader),
        })
    }

    /// Whether no time is left for another attempt at a request that has had no effect.
    pub(super) fn has_timed_out(&self, began_ms: u64) -> bool {
        let is_late = (self.env).is_overdue(began_ms + RETRY_TIMEOUT_MS + self.cluster.slack_ms());
        self.env.counters.refused.add(is_late.into());
        is_late
    }

    /// The [deadline](Self::deadline) for the next attempt at a request.
    pub fn deadline_after(&self, attempts: &Attempts, caller: &Caller<'_>) -> Result<u64, Failure> {
        let began_ms = attempts.began_ms.unwrap_or_else(|| self.env.now_ms());
        self.deadline(began_ms, 0, attempts.lacked_leader, caller)
    }

    /// Waits for the next attempt after one with this outcome. Returns the client's response if there is to be none.
    pub async fn retry(&self, outcome: &Outcome, attempts: &mut Attempts) -> Option<Response> {
        let began_ms = *attempts.began_ms.get_or_insert(self.env.now_ms());
        attempts.lacked_leader = matches!(outcome, Outcome::NotLeader(_));
        if *outcome == Outcome::Unknown {
            self.await_forwarded().await;
        }
        let response = self.judge_write(outcome, &mut attempts.short_since_ms, began_ms);
        if response.is_none() {
            self.back_off(&mut attempts.pause_ms).await;
        }
        response
    }
}
