//! The network: the recipients of each message, and the removal of obsolete messages.

use crate::log::Term;
use crate::mutation::Mutation;
use crate::quorum::Id;
use crate::state::{Message, Read, Role, State};

impl Message {
    pub fn is_addressed_to(&self, id: Id) -> bool {
        match *self {
            Self::RequestVote { from, .. }
            | Self::Append { from, .. }
            | Self::ConfirmRequest { from, .. }
            | Self::Probe { from, .. } => from != id,
            Self::Vote { to, .. }
            | Self::Ack { to, .. }
            | Self::ConfirmResponse { to, .. }
            | Self::ProbeResponse { to, .. } => to == id,
        }
    }
}

impl State {
    /// Drops messages and reads that can have no further effect, so that equivalent states compare equal.
    pub fn prune(&mut self, mutation: Option<Mutation>) {
        for read in &mut self.reads {
            if let Read::Waiting { leader, term, .. } = *read
                && !self.replicas[usize::from(leader)].leads(term)
            {
                *read = Read::Lost;
            }
        }
        let mut network = std::mem::take(&mut self.network);
        // The `AnyNonce` mutant acts on responses that would otherwise be obsolete.
        let any_nonce = mutation == Some(Mutation::AnyNonce);
        let is_kept = |message| any_nonce && matches!(message, Message::ProbeResponse { .. });
        network.retain(|message| self.has_effect(message) || is_kept(*message));
        self.network = network;
    }

    fn has_effect(&self, message: &Message) -> bool {
        let others = |from: Id| {
            let replicas = self.replicas.iter().zip(0..);
            replicas.filter(move |(_, id)| *id != from).map(|(r, _)| r)
        };
        let is_awaited = |leader: Id, leader_term: Term, read: u8| {
            matches!(self.reads[usize::from(read)],
                Read::Waiting { leader: l, term, .. } if l == leader && term == leader_term)
        };
        match *message {
            Message::RequestVote { term, from, .. } => others(from)
                .any(|r| r.ballot.term < term || r.ballot.term == term && r.ballot.vote.is_none()),
            Message::Vote { term, to, .. } => {
                let candidate = self.replica(to);
                candidate.role == Role::Candidate && candidate.ballot.term == term
            }
            Message::Append { term, from, .. } => others(from).any(|r| r.ballot.term <= term),
            Message::Ack {
                term,
                to,
                from,
                matched,
            } => {
                let leader = self.replica(to);
                leader.leads(term) && leader.matched[usize::from(from)] < matched
            }
            Message::ConfirmRequest { term, from, read } => is_awaited(from, term, read),
            Message::ConfirmResponse { term, to, read, .. } => is_awaited(to, term, read),
            Message::Probe { from, nonce } => {
                let prober = self.replica(from);
                prober.may_have_lost_entries && prober.nonce == nonce
            }
            Message::ProbeResponse {
                to, term, nonce, ..
            } => {
                let prober = self.replica(to);
                prober.may_have_lost_entries && prober.nonce == nonce && prober.ballot.term <= term
            }
        }
    }
}
