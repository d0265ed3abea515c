//! Rules 4 and 5: reads, strong and weak.

use crate::log::{Index, Term};
use crate::mutation::Mutation;
use crate::quorum::{Config, Id, ReplicaSet};
use crate::state::{Message, Read};
use crate::transition::Transition;

impl Transition {
    /// Starts a strong read: the leader records its commit index, and requests confirmations of its leadership (rule 5).
    pub fn begin_read(&mut self, id: Id, read: u8) {
        let replica = self.replica(id);
        let (term, index) = (replica.ballot.term, self.applied_index(id));
        let mut confirmed_by = ReplicaSet::only(id);
        if self.is_mutated(Mutation::OldConfirmation) {
            confirmed_by = ReplicaSet(confirmed_by.0 | replica.replicas_with(1).0);
        }
        self.state.history.begin_read(read);
        let waiting = Read::Waiting {
            leader: id,
            term,
            index,
            confirmed_by,
        };
        self.set_read(read, waiting);
        self.send(Message::ConfirmRequest {
            term,
            from: id,
            read,
        });
        self.record_confirmation(id, read, id);
    }

    pub fn on_confirm(&mut self, id: Id, term: Term, from: Id, read: u8) {
        if self.accept_term(id, term) && !self.replica(id).may_have_lost_entries {
            self.send(Message::ConfirmResponse {
                term,
                from: id,
                to: from,
                read,
            });
        }
    }

    /// Records that `from` has confirmed the leader at which the read is waiting.
    pub fn record_confirmation(&mut self, id: Id, read: u8, from: Id) {
        let mut status = self.state.reads[usize::from(read)];
        if let Read::Waiting {
            leader,
            index,
            confirmed_by,
            ..
        } = &mut status
            && *leader == id
        {
            *confirmed_by = confirmed_by.with(from);
            let is_quorum =
                |side: Config| side.count_members(*confirmed_by) >= side.confirmation_quorum();
            if self.has_quorum(id, is_quorum) || self.is_mutated(Mutation::ReadUnconfirmed) {
                status = Read::Ready { index: *index };
            }
            self.set_read(read, status);
        }
    }

    /// Serves a read from the replica's applied state.
    pub fn serve_read(&mut self, id: Id, read: u8) {
        let applied = self.replica(id).log.prefix(self.applied_index(id));
        let value = applied.register_value();
        self.set_read(read, Read::Done);
        self.state.history.complete_read(read, value);
        let is_linearizable = self.state.history.is_linearizable();
        self.state.observed.linearizable &= is_linearizable;
    }

    /// Serves a weak read locally, without confirmation.
    pub fn weak_read(&mut self, id: Id, read: u8) {
        self.state.history.begin_read(read);
        self.serve_read(id, read);
    }

    /// The applied index. Reads see only committed entries (rule 4).
    pub fn applied_index(&self, id: Id) -> Index {
        match self.is_mutated(Mutation::ApplyBeforeCommit) {
            true => self.replica(id).log.last_index(),
            false => self.replica(id).commit,
        }
    }

    fn set_read(&mut self, read: u8, status: Read) {
        self.state.reads[usize::from(read)] = status;
    }
}
