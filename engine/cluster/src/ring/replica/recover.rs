//! Forced recovery (rule 9): an operator makes one replica the sole voter, when too few replicas remain to elect a leader.
//!
//! Entries that only the other replicas had are lost. Recovery is never automatic.

use std::sync::Arc;

use super::{FollowerState, Replica};
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{RequestId, Term};
use crate::ring::membership::Configuration;
use crate::ring::trace::Event;

/// Recovery skips a random number of terms between one and two times this value. Lost replicas may have led in terms that
/// this replica never saw, and their entries must not share an id with new entries. If two replicas are both recovered by
/// accident, the randomness gives them different terms, and the later term wins.
const MIN_SKIPPED_TERMS: Term = 1 << 20;

impl Replica {
    pub(super) fn recover(&mut self, request: RequestId) {
        if let Some(rejection) = self.recovery_rejection() {
            return self.reply(request, Outcome::Rejected(rejection));
        }
        self.step_down("it is made the whole range");
        self.follower_state = FollowerState::new(None);
        let last = self.log.last();
        self.trace(|| Event::Recovered { last });
        let skipped = MIN_SKIPPED_TERMS + self.rng.below(MIN_SKIPPED_TERMS);
        self.set_vote(self.state.term + skipped, Some(self.me.node));
        (self.state.may_have_lost_entries, self.state.has_diverged) = (false, false);
        self.record_hard_state();
        // The configuration entry is logged in the same append as the vote, and takes effect before votes are counted, so no
        // other node's vote is needed.
        self.push(Arc::new(Entry {
            term: self.state.term,
            index: last.index + 1,
            time_ms: self.log.last_time_ms(),
            seed: 0,
            content: Content::from(&self.sole_voter_configuration()),
        }));
        self.recovery_request = Some(request);
        self.become_candidate();
    }

    fn recovery_rejection(&self) -> Option<Rejection> {
        if self.has_live_leader() || self.is_leader() {
            return Some(Rejection::HasLeader);
        }
        // A new replica that never received a configuration has no data.
        let is_empty = self.log.configuration().members().is_empty();
        is_empty.then_some(Rejection::Void)
    }

    fn sole_voter_configuration(&self) -> Configuration {
        Configuration {
            semantics: self.log.configuration().semantics,
            ..Configuration::single(self.me)
        }
    }
}
