//! Rule 8: which configuration is in effect, and how it changes.

use crate::log::Payload;
use crate::mutation::Mutation;
use crate::quorum::{ActiveConfig, Config, Id};
use crate::state::{Role, last_change};
use crate::transition::Transition;

impl Transition {
    /// The configuration in effect at a replica: the last one in its log, so a truncation reverts it (rule 8).
    pub fn active_config(&self, id: Id) -> ActiveConfig {
        let replica = self.state.replica(id);
        let log = match self.mutation {
            Some(Mutation::ConfigOnCommit) => replica.log.prefix(replica.commit),
            _ => replica.log,
        };
        self.state.config_for_log(log)
    }

    /// Whether `is_quorum` holds for the active configuration, or for both sides of a joint one.
    pub fn has_quorum(&self, id: Id, is_quorum: impl Fn(Config) -> bool) -> bool {
        let config = self.active_config(id);
        match (self.mutation, config.second) {
            (Some(Mutation::NewConfigOnly), Some(new)) => is_quorum(new),
            _ => config.all(is_quorum),
        }
    }

    /// The next configuration entry, if the leader may append it now: one change at a time, and only after an entry of its
    /// own term is committed.
    pub fn next_change(&self, id: Id) -> Option<Payload> {
        let replica = self.state.replica(id);
        if replica.role != Role::Leader || !replica.has_committed_in_its_term() {
            return None;
        }
        match last_change(replica.log) {
            None if self.is_mutated(Mutation::SkipJointConfig) => Some(Payload::LeaveJoint),
            None => Some(Payload::EnterJoint),
            Some((index, Payload::EnterJoint)) if index <= replica.commit => {
                Some(Payload::LeaveJoint)
            }
            Some(_) => None,
        }
    }
}
