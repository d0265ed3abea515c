//! An operator makes one replica the whole range (rule 9): when too many others are gone for a leader to be elected,
//! and only this one is left.
//!
//! What only the others knew is lost. It never happens by itself.

use std::sync::Arc;

use super::{Following, Replica};
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{RequestId, Term};
use crate::ring::membership::{Configuration, Voters};
use crate::ring::quorum::Quorum;
use crate::ring::trace::Event;

/// Terms that are skipped, and up to twice that by chance: replicas that are gone may have led in terms that this one
/// has not heard of, and none of their entries may have the identity of one that is appended here. Nor may those of two
/// replicas that are both recovered by mistake: the later term wins.
const TERMS_PASSED: Term = 1 << 20;

impl Replica {
    pub(super) fn recover(&mut self, request: RequestId) {
        if let Some(refusal) = self.cannot_recover() {
            return self.reply(request, Outcome::Refused(refusal));
        }
        self.resign("it is made the whole range");
        self.following = Following::new(None);
        let behind = self.log.last();
        self.trace(|| Event::Recovered { behind });
        let passed = TERMS_PASSED + self.random.below(TERMS_PASSED);
        self.set_vote(self.state.term + passed, Some(self.me.node));
        (self.state.amnesiac, self.state.void) = (false, false);
        self.record_state();
        // The entry is in the same append as the vote, and takes effect before it: no other node is asked for a vote.
        self.push(Arc::new(Entry {
            term: self.state.term,
            index: behind.index + 1,
            time_ms: self.log.last_time_ms(),
            seed: 0,
            content: Content::from(&self.alone()),
        }));
        self.recovering = Some(request);
        self.stand();
    }

    fn cannot_recover(&self) -> Option<Refusal> {
        if self.hears_a_leader() || self.is_leader() {
            return Some(Refusal::Led);
        }
        // A replica that was started and never told the members holds nothing.
        let knows_nothing = self.log.configuration().members().is_empty();
        knows_nothing.then_some(Refusal::Void)
    }

    /// A configuration with this member only.
    fn alone(&self) -> Configuration {
        Configuration {
            voters: Voters {
                members: vec![self.me],
                quorum: Quorum::ALONE,
            },
            outgoing: None,
            learners: Vec::new(),
            semantics: self.log.configuration().semantics,
        }
    }
}
