//! Comparing the replicas' states at one index (rule 13), and replacing the one that differs.
//!
//! The leader appends an empty entry and tells the followers before they can have applied it. Every replica computes a
//! digest of a span of its keys there; one that was told too late does not answer. The state that more than half of them
//! have is right. Of two replicas that is the leader's; where three or more are to hold the range, two that differ wait
//! for a third. The next scrub continues after the span, or repeats it if it could not be judged.

use bytes::Bytes;

use super::{Replica, Role};
use crate::ring::entry::Content;
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, ScrubSpan};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// Election timeouts for which the leader waits for its own digest, and after that for the others.
const OWN_TIMEOUT: u64 = 150;
const OTHERS_TIMEOUT: u64 = 4;

/// A replica's part in a comparison.
#[derive(Default)]
pub(super) struct Scrubs {
    /// The entry to compute the digest at, once it is applied.
    wanted: Option<(LogId, ScrubSpan)>,
    /// Where the next span starts.
    from: Bytes,
    /// The entry of the digest that is being computed.
    underway: Option<LogId>,
    /// The entry whose digest was sent to the leader.
    told: Option<LogId>,
}

/// The digests that the leader has received.
pub(super) struct Findings {
    at: Index,
    until_ms: u64,
    digests: SortedMap<NodeId, u64>,
    /// Where the span ends at the leader.
    next: Bytes,
}

impl Replica {
    pub(super) fn scrub(&mut self) {
        let commit = self.commit;
        let until_ms = self.now.monotonic_ms + OWN_TIMEOUT * self.options.election_ms;
        match &self.role {
            Role::Leader(leadership)
                if leadership.findings.is_none()
                    && commit >= leadership.began_at
                    && self.asked_successor().is_none()
                    && !self.is_read_only => {}
            _ => return,
        }
        if self.log.configuration().has_one_member() {
            // There is nothing to compare with.
            return;
        }
        let at = self.append(Content::Empty);
        let (span, body) = self.next_span(at.index);
        self.scrubs.wanted = Some((at, span));
        for member in self.log.configuration().members() {
            if member != self.me {
                self.send(member, body.clone());
            }
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.findings = Some(Findings {
                at: at.index,
                until_ms,
                digests: SortedMap::new(),
                next: Bytes::new(),
            });
        }
    }

    /// The keys to compare next, and the message that asks for them. Earlier versions compare all.
    fn next_span(&self, at: Index) -> (ScrubSpan, Body) {
        if !self.is_upgraded {
            return (ScrubSpan::ALL, Body::Scrub { at });
        }
        let span = ScrubSpan {
            from: self.scrubs.from.clone(),
            max_bytes: self.options.scrub_bytes,
        };
        (span.clone(), Body::ScrubSpan { at, span })
    }

    pub(super) fn take_scrub(&mut self, index: Index, span: ScrubSpan) {
        if !self.is_leader() && !self.state.void && index > self.applying {
            let term = self.state.term;
            // The next leader continues from here.
            self.scrubs.from = span.from.clone();
            self.scrubs.wanted = Some((LogId { term, index }, span));
        }
    }

    /// The digest to compute, if its entry is among those that are handed out now, up to `upto`.
    pub(super) fn scrubs_at(&mut self, upto: Index) -> Option<(Index, ScrubSpan)> {
        let (wanted, span) = self.scrubs.wanted.take_if(|(at, _)| at.index <= upto)?;
        if self.log.id_at(wanted.index) != Some(wanted) {
            return None;
        }
        self.scrubs.underway = Some(wanted);
        Some((wanted.index, span))
    }

    pub(super) fn digested(&mut self, at: Index, digest: u64, next: Bytes) {
        let term = self.state.term;
        let underway = self.scrubs.underway.take_if(|id| id.index == at);
        let Some(id) = underway.filter(|id| id.term == term && !self.state.void) else {
            return;
        };
        if let Role::Leader(leadership) = &mut self.role {
            if let Some(findings) = &mut leadership.findings {
                findings.until_ms =
                    self.now.monotonic_ms + OTHERS_TIMEOUT * self.options.election_ms;
                findings.next = next;
            }
            return self.note_digest(self.me.node, at, digest);
        }
        self.scrubs.told = Some(id);
        self.tell_leader(Body::Digested { at, digest });
    }

    pub(super) fn take_digest(&mut self, from: Member, at: Index, digest: u64) {
        let follower = self.follower(from.node);
        if follower.is_some_and(|follower| follower.member == from) {
            self.note_digest(from.node, at, digest);
        }
    }

    fn note_digest(&mut self, node: NodeId, at: Index, digest: u64) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(findings) = &mut leadership.findings
            && findings.at == at
        {
            findings.digests.insert(node, digest);
            self.judge_copies();
        }
    }

    /// Compares the digests, once all have arrived or the time is up.
    pub(super) fn judge_copies(&mut self) {
        let members = self.log.configuration().members();
        let now_ms = self.now.monotonic_ms;
        let me = self.me.node;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let is_over = |findings: &mut Findings| {
            let is_in = |member: &Member| findings.digests.contains_key(&member.node);
            findings.until_ms <= now_ms || members.iter().all(is_in)
        };
        let Some(Findings {
            at, digests, next, ..
        }) = leadership.findings.take_if(is_over)
        else {
            return;
        };
        let Some(&own) = digests.get(&me) else {
            return;
        };
        let holders = |digest: u64| digests.values().filter(|&&other| other == digest).count();
        let is_held_by_most = |digest: &u64| 2 * holders(*digest) > digests.len();
        let most = digests.values().copied().find(is_held_by_most);
        let Some(right) = most.or((members.len() < 3).then_some(own)) else {
            if digests.len() == members.len() {
                self.notice(Event::Undecided { at });
                self.scrubs.from = next;
            }
            return;
        };
        if digests.len() > 1 && right == own {
            self.scrubs.from = next;
        }
        let differ = digests.iter().filter(|&(_, &digest)| digest != right);
        let differ: Vec<NodeId> = differ.map(|(&node, _)| node).collect();
        for node in differ {
            self.notice(Event::Mismatch { node, at });
            if node == me {
                self.give_way();
            } else if let Some(member) = self.follower(node).map(|follower| follower.member) {
                self.send(member, Body::Replace { at });
            }
        }
    }

    /// The leader's own state is the one that differs: another replica has to lead, and to replace it.
    fn give_way(&mut self) {
        if self.log.configuration().writes_survive() {
            // It must not answer from its state any longer, so it does not wait for the successor to catch up.
            let successor = self.best_successor().and_then(|node| self.follower(node));
            if let Some(successor) = successor.map(|follower| follower.member) {
                self.send(successor, Body::Handover);
            }
            self.resign("its state differs from the others'");
            self.distrust();
        } else {
            // Entries that only this replica has stored have yet to reach the others.
            self.hand_over(None);
        }
    }

    pub(super) fn take_replace(&mut self, at: Index) {
        let told = self.scrubs.told.take_if(|id| id.index == at);
        let is_of_term = told.is_some_and(|id| id.term == self.state.term);
        if is_of_term && !self.is_leader() && !self.state.void {
            // It may have begun to campaign since it sent its digest, and a void replica must not lead.
            self.role = Role::Follower;
            self.distrust();
        }
    }
}
