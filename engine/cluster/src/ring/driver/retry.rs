//! Decides whether a write that a leader has not carried out is tried again, and what its client is told if not.

use super::execute::{NO_LEADER, RETRY_TIMEOUT_MS, UNKNOWN};
use super::inner::Inner;
use crate::ring::effect::{Invalid, Outcome, Refusal};
use trilith_redis::command::{Reply, STORAGE_FULL};
use trilith_store::{Runtime, Storage};

/// How long a write waits until enough replicas are reachable.
pub(super) const QUORUM_TIMEOUT_MS: u64 = 1_000;
/// The longest pause before another attempt.
const MAX_BACKOFF_MS: u64 = 16;

const NOREPLICAS: Reply = Reply::error("NOREPLICAS not enough replicas to write");
const READ_ONLY: Reply = Reply::error(
    "READONLY the leader for this key is rejecting writes, and nothing was written: free space on its disk, and \
     writes resume automatically",
);
const TOO_MANY_REPLICAS: Reply =
    Reply::error("ERR the requested consistency needs more replicas than the range has");

/// The pauses between attempts.
pub(super) struct Backoff(u64);

/// The failed attempts of one request.
#[derive(Default)]
pub(super) struct Attempts {
    first_failure_ms: Option<u64>,
    short_since_ms: Option<u64>,
    backoff: Backoff,
}

impl Default for Backoff {
    fn default() -> Self {
        Self(2)
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn back_off(&self, backoff: &mut Backoff) {
        self.counters.waits.add(1);
        self.sleep_ms(backoff.0).await;
        backoff.0 = (2 * backoff.0).min(MAX_BACKOFF_MS);
    }

    /// The reply to a rejection that no other attempt would change.
    pub(super) fn final_refusal(&self, outcome: &Outcome) -> Option<Reply> {
        match outcome {
            Outcome::Refused(Refusal::Invalid(Invalid::TooManyReplicas)) => Some(TOO_MANY_REPLICAS),
            Outcome::Refused(Refusal::ReadOnly) if self.lacked_space() => Some(STORAGE_FULL),
            Outcome::Refused(Refusal::ReadOnly) => {
                Some((self.store.trouble()).map_or(READ_ONLY, |error| Reply::from(&error)))
            }
            _ => None,
        }
    }

    /// The reply to a write with this outcome; `None` to try again. `short_since_ms` is kept between its attempts.
    pub(super) fn judge_write(
        &self,
        outcome: &Outcome,
        short_since_ms: &mut Option<u64>,
        began_ms: u64,
    ) -> Option<Reply> {
        if *outcome == Outcome::Unknown {
            self.counters.unknown.add(1);
            return Some(UNKNOWN);
        }
        if let Some(reply) = self.final_refusal(outcome) {
            return Some(reply);
        }
        // A new leader has yet to hear from its followers.
        let is_short = *outcome == Outcome::Refused(Refusal::TooFewReplicas);
        *short_since_ms = is_short.then(|| short_since_ms.unwrap_or(self.now_ms()));
        if short_since_ms.is_some_and(|since_ms| self.due_ms() >= since_ms + QUORUM_TIMEOUT_MS) {
            self.counters.refused.add(1);
            return Some(NOREPLICAS);
        }
        let reply = self.timed_out(began_ms)?;
        Some(if self.is_delete_only() {
            STORAGE_FULL
        } else {
            reply
        })
    }

    /// The reply to a request that has had no effect, if there is no time left for another attempt.
    pub(super) fn timed_out(&self, began_ms: u64) -> Option<Reply> {
        let is_late = self.due_ms() >= began_ms + RETRY_TIMEOUT_MS + self.slack_ms()
            || self.stop_reason().is_some();
        self.counters.refused.add(is_late.into());
        is_late.then_some(NO_LEADER)
    }

    /// Waits for the next attempt after one with this outcome.
    ///
    /// # Errors
    /// The client's reply, if there is to be none.
    pub(super) async fn retry(
        &self,
        outcome: &Outcome,
        attempts: &mut Attempts,
    ) -> Result<(), Reply> {
        // The first attempt may have been a slow script.
        let began_ms = *attempts.first_failure_ms.get_or_insert(self.now_ms());
        if let Some(reply) = self.judge_write(outcome, &mut attempts.short_since_ms, began_ms) {
            return Err(reply);
        }
        self.back_off(&mut attempts.backoff).await;
        Ok(())
    }
}
