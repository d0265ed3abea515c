//! Crashes, and rule 9: a *lossy* replica, which may have lost entries, is in no quorum until it has caught up.

use crate::log::{Index, Log, Term};
use crate::mutation::Mutation;
use crate::quorum::Id;
use crate::state::{Message, Replica, Role};
use crate::transition::Transition;

impl Transition {
    /// Crashes and restarts the process. Stored entries survive; incomplete appends are lost.
    pub fn crash_process(&mut self, id: Id) {
        self.state.process_crashes += 1;
        let replica = self.state.replica_mut(id);
        replica.restart(replica.log.prefix(replica.stored_index));
        if replica.may_have_lost_entries {
            self.probe_for_leader(id);
        }
    }

    /// Crashes the machine without `appendfsync always`. Unsynced entries may be lost, and the replica cannot detect
    /// whether they were (rule 9).
    pub fn crash_machine(&mut self, id: Id, surviving_log: Log) {
        self.state.machine_crashes += 1;
        let replica = self.state.replica_mut(id);
        replica.restart(surviving_log);
        replica.may_have_lost_entries = true;
        self.probe_for_leader(id);
        let lossy_count = self
            .state
            .replicas
            .iter()
            .filter(|r| r.may_have_lost_entries)
            .count() as u8;
        let peak = &mut self.state.observed.max_lossy;
        *peak = lossy_count.max(*peak);
    }

    fn probe_for_leader(&mut self, id: Id) {
        let replica = self.state.replica_mut(id);
        replica.nonce += 1;
        let nonce = replica.nonce;
        self.state.send(Message::Probe { from: id, nonce });
    }

    pub fn on_probe(&mut self, id: Id, from: Id, nonce: u8) {
        let replica = self.state.replica(id);
        if replica.role == Role::Leader {
            let response = Message::ProbeResponse {
                term: replica.ballot.term,
                to: from,
                nonce,
                last: replica.log.last_index(),
            };
            self.state.send(response);
        }
    }

    pub fn on_probe_response(&mut self, id: Id, term: Term, nonce: u8, last: Index) {
        let is_fresh = nonce == self.replica(id).nonce || self.is_mutated(Mutation::AnyNonce);
        let clears_at_once = self.is_mutated(Mutation::ClearLossFlagByLength);
        if self.accept_term(id, term) && is_fresh && self.state.replica(id).may_have_lost_entries {
            let replica = self.state.replica_mut(id);
            replica.catch_up_index = Some(last);
            if clears_at_once {
                let length = replica.log.last_index();
                self.try_clear_loss_flag(id, length);
            }
        }
    }

    /// Syncs the log and clears the data-loss flag, once the log matches the leader's up to the probe response's index.
    pub fn try_clear_loss_flag(&mut self, id: Id, matched: Index) {
        let replica = self.state.replica_mut(id);
        let target = replica.catch_up_index;
        if replica.may_have_lost_entries && target.is_some_and(|target| matched >= target) {
            replica.sync_and_clear_loss_flag();
        }
    }
}

impl Replica {
    fn restart(&mut self, surviving_log: Log) {
        self.step_down();
        self.ballot = self.durable_ballot;
        self.log = surviving_log;
        self.stored_index = surviving_log.last_index();
        self.synced_index = self.synced_index.min(self.stored_index);
        self.commit = 0;
        self.catch_up_index = None;
    }

    pub fn sync_and_clear_loss_flag(&mut self) {
        self.synced_index = self.stored_index;
        self.pre_truncation_log = Log::EMPTY;
        self.may_have_lost_entries = false;
        self.catch_up_index = None;
    }

    /// The logs that can survive a machine crash.
    pub fn surviving_logs(&self) -> Vec<Log> {
        let written = self.log.prefix(self.stored_index);
        let mut logs = Vec::new();
        for log in [written, self.pre_truncation_log] {
            for len in self.synced_index..=log.last_index() {
                let surviving_log = log.prefix(len);
                if !logs.contains(&surviving_log) {
                    logs.push(surviving_log);
                }
            }
        }
        logs
    }
}
