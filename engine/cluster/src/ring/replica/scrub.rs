//! Scrubbing: compares the replicas' states at one index (rule 13), and replaces a replica that differs.
//!
//! The leader appends a no-op entry, and notifies the followers before they can have applied it. At that entry, every
//! replica computes a digest of a span of its keys; a replica that was notified too late does not respond. The majority's
//! digest is taken as correct. With two members, the leader's digest wins; with more, a third digest must break the tie. The
//! next scrub continues after the span, or repeats the span if missing responses left the result undecided.

use bytes::Bytes;

use super::{Replica, Role};
use crate::ring::HAS_PEERS;
use crate::ring::entry::Content;
use crate::ring::ids::{Index, LogId, NodeId};
use crate::ring::membership::Member;
use crate::ring::message::{Body, ScrubSpan};
use crate::ring::trace::Event;
use trilith_store::sorted::SortedMap;

/// How long the leader waits for its own digest, and then for the followers' digests.
const OWN_DIGEST_WAIT_ELECTION_TIMEOUTS: u64 = 150;
const PEER_DIGEST_WAIT_ELECTION_TIMEOUTS: u64 = 4;

/// A replica's progress in the current scrub.
#[derive(Default)]
pub(super) struct ScrubState {
    /// The entry at which to compute a digest once it is applied, and the keys to cover.
    requested: Option<(LogId, ScrubSpan)>,
    /// The first key of the next span.
    from: Bytes,
    /// The entry of the digest that is being computed.
    in_progress: Option<LogId>,
    /// The entry whose digest was sent to the leader.
    reported: Option<LogId>,
}

/// The digests that the leader has received.
pub(super) struct ScrubDigests {
    at: Index,
    deadline_ms: u64,
    digests: SortedMap<NodeId, u64>,
    /// The key at which the leader's span ended.
    next: Bytes,
}

impl Replica {
    pub(super) fn scrub(&mut self) {
        let deadline_ms = self.now.monotonic_ms
            + OWN_DIGEST_WAIT_ELECTION_TIMEOUTS * self.options.election_timeout_ms;
        let may_append = self.campaigning_successor().is_none() && !self.is_read_only;
        let is_ready = self.leadership().is_some_and(|leadership| {
            leadership.scrub_digests.is_none() && self.commit >= leadership.term_start
        });
        // A sole member has nothing to compare with.
        if !may_append || !is_ready || self.log.configuration().has_one_member() {
            return;
        }
        let at = self.append(Content::NoOp);
        let (span, body) = self.next_span(at.index);
        self.scrubs.requested = Some((at, span));
        for member in self.log.configuration().members() {
            if member != self.me {
                self.send(member, body.clone());
            }
        }
        if let Role::Leader(leadership) = &mut self.role {
            leadership.scrub_digests = Some(ScrubDigests {
                at: at.index,
                deadline_ms,
                digests: SortedMap::new(),
                next: Bytes::new(),
            });
        }
    }

    /// Returns the next span of keys to compare, and the message that requests its digest. Releases before 0.2.0 compare the
    /// whole range.
    fn next_span(&self, at: Index) -> (ScrubSpan, Body) {
        if !self.supports_semantics_v4 {
            return (ScrubSpan::ALL, Body::Scrub { at });
        }
        let span = ScrubSpan {
            from: self.scrubs.from.clone(),
            max_bytes: self.options.scrub_bytes,
        };
        (span.clone(), Body::ScrubSpan { at, span })
    }

    pub(super) fn handle_scrub_request(&mut self, index: Index, span: ScrubSpan) {
        if !self.is_leader() && !self.state.has_diverged && index > self.applying {
            let term = self.state.term;
            // If this replica becomes leader, its scrubs continue from this key.
            self.scrubs.from = span.from.clone();
            self.scrubs.requested = Some((LogId { term, index }, span));
        }
    }

    /// Returns the index and span of the requested digest, if applying the entries up to `upto` will reach that index.
    pub(super) fn take_due_scrub(&mut self, upto: Index) -> Option<(Index, ScrubSpan)> {
        let (requested, span) = self.scrubs.requested.take_if(|(at, _)| at.index <= upto)?;
        if self.log.id_at(requested.index) != Some(requested) {
            return None;
        }
        self.scrubs.in_progress = Some(requested);
        Some((requested.index, span))
    }

    pub(super) fn on_digest_computed(&mut self, at: Index, digest: u64, next: Bytes) {
        let term = self.state.term;
        let in_progress = self.scrubs.in_progress.take_if(|id| id.index == at);
        let Some(id) = in_progress.filter(|id| id.term == term && !self.state.has_diverged) else {
            return;
        };
        if let Role::Leader(leadership) = &mut self.role {
            if let Some(scrub) = &mut leadership.scrub_digests {
                scrub.deadline_ms = self.now.monotonic_ms
                    + PEER_DIGEST_WAIT_ELECTION_TIMEOUTS * self.options.election_timeout_ms;
                scrub.next = next;
            }
            return self.record_digest(self.me.node, at, digest);
        }
        self.scrubs.reported = Some(id);
        self.send_to_leader(Body::ScrubResponse { at, digest });
    }

    pub(super) fn handle_digest(&mut self, from: Member, at: Index, digest: u64) {
        let follower = self.follower(from.node);
        if follower.is_some_and(|follower| follower.member == from) {
            self.record_digest(from.node, at, digest);
        }
    }

    fn record_digest(&mut self, node: NodeId, at: Index, digest: u64) {
        if let Role::Leader(leadership) = &mut self.role
            && let Some(scrub) = &mut leadership.scrub_digests
            && scrub.at == at
        {
            scrub.digests.insert(node, digest);
            self.compare_digests();
        }
    }

    /// Compares the digests, once all have arrived or the deadline has passed.
    pub(super) fn compare_digests(&mut self) {
        if !HAS_PEERS {
            return;
        }
        let configuration = self.log.configuration();
        let now_ms = self.now.monotonic_ms;
        let me = self.me.node;
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let is_complete = |scrub: &mut ScrubDigests| {
            let has_reported = |member: Member| scrub.digests.contains_key(&member.node);
            scrub.deadline_ms <= now_ms || configuration.iter_members().all(has_reported)
        };
        let Some(ScrubDigests {
            at, digests, next, ..
        }) = leadership.scrub_digests.take_if(is_complete)
        else {
            return;
        };
        let Some(&own) = digests.get(&me) else {
            return;
        };
        let count_of = |digest: u64| digests.values().filter(|&&other| other == digest).count();
        let has_majority = |digest: &u64| 2 * count_of(*digest) > digests.len();
        let majority = digests.values().copied().find(has_majority);
        let member_count = configuration.members().len();
        let Some(correct) = majority.or((member_count < 3).then_some(own)) else {
            if digests.len() == member_count {
                self.emit_event(Event::ScrubInconclusive { at });
                self.scrubs.from = next;
            }
            return;
        };
        if digests.len() > 1 && correct == own {
            self.scrubs.from = next;
        }
        let mismatched = digests.iter().filter(|&(_, &digest)| digest != correct);
        let mismatched: Vec<NodeId> = mismatched.map(|(&node, _)| node).collect();
        for node in mismatched {
            self.emit_event(Event::Mismatch { node, at });
            if node == me {
                self.step_down_on_mismatch();
            } else if let Some(member) = self.follower(node).map(|follower| follower.member) {
                self.send(member, Body::Replace { at });
            }
        }
    }

    /// Gives up leadership because the leader's own state differs. The next leader replaces that state with a snapshot.
    fn step_down_on_mismatch(&mut self) {
        if self.log.configuration().writes_survive_failover() {
            // The leader must stop serving reads immediately, so it does not wait for the successor to catch up.
            let successor = self.best_successor().and_then(|node| self.follower(node));
            if let Some(successor) = successor.map(|follower| follower.member) {
                self.request_campaign(successor);
            }
            self.step_down("its state differs from the others'");
            self.mark_corrupt();
        } else {
            // Transfer leadership normally, so that entries that only this replica has stored reach the successor first.
            self.hand_over(None);
        }
    }

    pub(super) fn handle_scrub_mismatch(&mut self, at: Index) {
        let reported = self.scrubs.reported.take_if(|id| id.index == at);
        let is_current_term = reported.is_some_and(|id| id.term == self.state.term);
        if is_current_term && !self.is_leader() && !self.state.has_diverged {
            // The replica may have started to campaign since it sent its digest, and a corrupt replica must not lead.
            self.role = Role::Follower;
            self.mark_corrupt();
        }
    }
}
