//! Forwards clients' requests to the leaders of their ranges (rule 6).
//!
//! A batch of writes is one request, which preserves its order. A request is retried only if it certainly had no effect.
//! Each attempt has a unique id, so the leader can detect duplicates, and a response from before a restart matches nothing.
//! Without a response, the local replica's log may reveal the outcome (`receipts`). If the log does not, the outcome is
//! reported as unknown, but only once the leader can no longer append the request (rule 17).

use bytes::Bytes;

use super::deadline::Deadline;
use super::packet::{ForwardedRequest, PeerMessage, RequestKind, RequestStatus, StatusQuery};
use super::receipts::{ReceiptScans, RequestTracker};
use super::{CallOptions, MuxEffect, ReplicaMux};
use crate::ring::HAS_PEERS;
use crate::ring::effect::{Input, Now, Outcome, ReadLevel, Rejection};
use crate::ring::ids::{META, NodeId, RangeId, RequestId, Term};
use trilith_redis::command::{Receipt, with_receipts};
use trilith_store::sorted::{Queue, SortedMap};

/// The time after which a forwarded request's outcome is reported as unknown.
const FORWARD_TIMEOUT_MS: u64 = 5_000;
/// The shorter timeout for when the target node is unreachable and the local log cannot reveal the outcome.
const UNREACHABLE_TIMEOUT_MS: u64 = 2_000;
/// The interval between status queries about a request without a response.
const STATUS_QUERY_INTERVAL_MS: u64 = 1_000;
/// The maximum number of nodes to which one request is forwarded in turn.
const MAX_ATTEMPTS: usize = 6;

/// The requests that this node has forwarded.
#[derive(Debug, Default)]
pub(super) struct OutboundRequests {
    /// The requests that await a response, by the id of their current attempt.
    pub(super) pending: Queue<OutboundRequest>,
    pub(super) receipt_scans: ReceiptScans,
    next_attempt_id: RequestId,
    /// The increment between attempt ids.
    attempt_id_stride: RequestId,
}

/// A client's request for the leader of a range.
#[derive(Debug)]
pub(super) struct OutboundRequest {
    pub(super) request: RequestId,
    pub(super) range: RangeId,
    kind: RequestKind,
    pub(super) payloads: Vec<Bytes>,
    pub(super) min_replicas: u8,
    pub(super) has_piggybacked_reads: bool,
    pub(super) has_partial_receipt: bool,
    /// The leader's response, held until the local replica has applied the writes or resolved their outcome. Or a partial
    /// receipt, held while the leader may still respond.
    pub(super) deferred_response: Option<Outcome>,
    /// The client's deadline. Each attempt may have an earlier one.
    deadline_ms: u64,
    /// The time until which the current target may append the request.
    valid_until_ms: u64,
    timeout_start_ms: u64,
    last_status_query_ms: u64,
    /// The nodes that the request was sent to, in order.
    targets: Vec<NodeId>,
    pub(super) tracker: Option<RequestTracker>,
}

impl OutboundRequests {
    /// `salt` makes this process's attempt ids differ from those of earlier processes.
    pub(super) fn new(salt: u64) -> Self {
        Self {
            next_attempt_id: salt >> 2,
            attempt_id_stride: 1,
            ..Self::default()
        }
    }

    /// Makes future attempt ids congruent to `index` modulo `count`, so that they are unique across shards.
    pub(super) fn set_shard(&mut self, index: u64, count: u64) {
        self.next_attempt_id = self.next_attempt_id - self.next_attempt_id % count + index;
        self.attempt_id_stride = count;
    }

    /// Returns a new id for a message that expects a response.
    pub(super) fn next_id(&mut self) -> RequestId {
        let id = self.next_attempt_id;
        self.next_attempt_id += self.attempt_id_stride;
        id
    }
}

impl OutboundRequest {
    pub(super) fn new(
        now: Now,
        kind: RequestKind,
        (request, range): (RequestId, RangeId),
        payloads: Vec<Bytes>,
        min_replicas: u8,
        deadline_ms: u64,
    ) -> Self {
        Self {
            request,
            range,
            kind,
            payloads,
            min_replicas,
            has_piggybacked_reads: false,
            has_partial_receipt: false,
            deferred_response: None,
            deadline_ms,
            valid_until_ms: 0,
            timeout_start_ms: now.monotonic_ms,
            last_status_query_ms: now.monotonic_ms,
            targets: Vec::new(),
            tracker: None,
        }
    }

    pub(super) fn call(
        now: Now,
        key: (RequestId, RangeId),
        payload: Bytes,
        options: CallOptions,
    ) -> Self {
        let (kind, payloads) = (RequestKind::Call, vec![payload]);
        Self {
            has_partial_receipt: options.has_partial_receipt,
            ..Self::new(
                now,
                kind,
                key,
                payloads,
                options.min_replicas,
                options.deadline_ms,
            )
        }
    }

    fn holds_receipt(&self) -> bool {
        matches!(self.deferred_response, Some(Outcome::CallResult(_)))
    }

    pub(super) fn reply(&self, outcome: Outcome) -> MuxEffect {
        let request = self.request;
        MuxEffect::Reply { request, outcome }
    }

    /// Replies with the results known so far. `rest` is the outcome of the writes without a reply.
    pub(super) fn finish(mut self, rest: Outcome) -> MuxEffect {
        let replies = self.tracker.take().and_then(|tracker| tracker.replies);
        let outcome = match (self.deferred_response.take(), replies) {
            (Some(response), _) if rest == Outcome::Unknown && !response.has_unknown_outcome() => {
                response
            }
            (_, Some(replies)) => replies.finish(rest),
            (_, None) => rest,
        };
        self.reply(outcome)
    }
}

impl ReplicaMux {
    /// Submits a request to the leader of its range, which may be this node.
    pub(super) fn submit(&mut self, now: Now, pending: OutboundRequest, out: &mut Vec<MuxEffect>) {
        match self.leader_of(pending.range) {
            Some(leader) if leader == self.id => self.submit_locally(now, pending, out),
            leader => {
                let announced_leader = || Some(self.peers.leaders.get(&pending.range)?.1);
                let leader = leader.or_else(announced_leader);
                self.forward(pending, leader, out);
            }
        }
    }

    fn submit_locally(&mut self, now: Now, pending: OutboundRequest, out: &mut Vec<MuxEffect>) {
        // On the leader's own node, the driver runs scripts and `WATCH` without the multiplexer.
        if pending.kind == RequestKind::Call || !self.replicas.contains_key(&pending.range) {
            return out.push(pending.reply(Outcome::NotLeader(None)));
        }
        let input = Input::Propose {
            request: pending.request,
            payloads: pending.payloads,
            min_replicas: pending.min_replicas,
            deadline_ms: pending.deadline_ms,
        };
        self.step_range(now, pending.range, input, out);
    }

    /// Forwards a request to the leader, if known, or else to the range's nodes in the cluster map, each at most once.
    /// Unreachable nodes are skipped, because a request sent there could only end with an unknown outcome.
    fn forward(
        &mut self,
        mut pending: OutboundRequest,
        leader: Option<NodeId>,
        out: &mut Vec<MuxEffect>,
    ) {
        let is_candidate = |node: &NodeId| {
            *node != self.id
                && !pending.targets.contains(node)
                && !self.peers.unreachable.contains(node)
        };
        let holders = || self.remote_replica_nodes(pending.range).into_iter();
        let next = (leader.filter(is_candidate)).or_else(|| holders().find(is_candidate));
        let Some(next) = next.filter(|_| HAS_PEERS && pending.targets.len() < MAX_ATTEMPTS) else {
            return out.push(pending.reply(Outcome::NotLeader(None)));
        };
        pending.tracker = self.track(pending.range);
        let clock = self.peers.clocks.get(&next);
        // A deadline needs the target's clock. The meta range is exempt: a joining node knows no peer's clock yet.
        let awaits_clock = clock.is_none() && self.supports_semantics_v5() && pending.range != META;
        if awaits_clock || (pending.has_piggybacked_reads && !self.can_resolve_locally(&pending)) {
            return out.push(pending.reply(Outcome::NotLeader(None)));
        }
        pending.valid_until_ms = self.attempt_deadline_ms(&pending);
        let deadline = clock.map(|clock| clock.deadline(pending.valid_until_ms));
        if !self.supports_semantics_v4() {
            // Releases before 0.2.0 do not support batches. The driver resubmits the rest.
            pending.payloads.truncate(1);
        }
        let attempt_id = self.outbound.next_id();
        let message = self.message_for(&pending, attempt_id, deadline);
        self.outbox.add(next, message);
        pending.targets.push(next);
        self.outbound.pending.insert(attempt_id, pending);
    }

    /// Returns the deadline of an attempt: the client's deadline or the local timeout, whichever is earlier.
    fn attempt_deadline_ms(&self, pending: &OutboundRequest) -> u64 {
        let timeout_ms =
            match pending.kind == RequestKind::Call || self.can_resolve_locally(pending) {
                true => FORWARD_TIMEOUT_MS,
                false => UNREACHABLE_TIMEOUT_MS,
            };
        // `peers.timeout_extension_ms` does not account for this request yet.
        let sizes = pending.payloads.iter().map(|payload| payload.len() as u64);
        let transfer_ms = self.options.transfer_ms(sizes.sum());
        let extension_ms = self.peers.timeout_extension_ms.max(transfer_ms);
        (pending.timeout_start_ms + timeout_ms + extension_ms).min(pending.deadline_ms)
    }

    /// Starts to track a request, if a local replica's log can reveal its outcome.
    fn track(&self, range: RangeId) -> Option<RequestTracker> {
        let replica = self.replicas.get(&range)?;
        // If the quorums allow lost writes, a committed entry may be lost, and an overwritten one may still be committed.
        let is_reliable = replica.configuration().writes_survive_failover();
        // A replica that is being removed does not learn of new terms.
        let announced_term = self.peers.leaders.get(&range).map_or(0, |&(term, _)| term);
        let term = replica.term().max(announced_term);
        (self.supports_semantics_v4() && is_reliable && range != META && term > 0)
            .then(|| RequestTracker::new(term, replica.applied().index))
    }

    fn message_for(
        &self,
        pending: &OutboundRequest,
        attempt_id: RequestId,
        deadline: Option<Deadline>,
    ) -> PeerMessage {
        let (first, more_writes) = (&pending.payloads[0], pending.payloads[1..].to_vec());
        let payload = match (pending.kind, &pending.tracker) {
            (RequestKind::Write, Some(_)) => {
                let mut receipts = Vec::with_capacity(24);
                let receipt = Receipt {
                    origin: self.id.0,
                    request: attempt_id,
                    result: &[],
                };
                receipt.encode(&mut receipts);
                with_receipts(&receipts, first)
            }
            _ => first.clone(),
        };
        let forwarded = ForwardedRequest {
            request: attempt_id,
            range: pending.range,
            payload,
            min_replicas: pending.min_replicas,
        };
        let term = pending.tracker.as_ref().map(RequestTracker::term);
        match (pending.kind, term, deadline) {
            (kind, term, Some(deadline)) => PeerMessage::RequestWithDeadline {
                forwarded,
                more_writes,
                kind,
                term,
                deadline,
            },
            (RequestKind::Write, None, None) if more_writes.is_empty() => {
                PeerMessage::Request(forwarded)
            }
            (kind, term, None) => PeerMessage::RequestInTerm {
                forwarded,
                more_writes,
                kind,
                term,
            },
        }
    }

    /// Handles the leader's response. The request is retried on another node only if it certainly had no effect.
    pub(super) fn handle_response(
        &mut self,
        now: Now,
        attempt_id: RequestId,
        outcome: Outcome,
        out: &mut Vec<MuxEffect>,
    ) {
        let pending = self.outbound.pending.get(attempt_id);
        if pending
            .is_some_and(|pending| self.can_resolve_locally(pending) && !pending.holds_receipt())
            && let Some(pending) = self.outbound.pending.get_mut(attempt_id)
        {
            let is_done = matches!(outcome, Outcome::Done { .. } | Outcome::Batch { .. });
            if outcome.has_unknown_outcome() || (is_done && pending.has_piggybacked_reads) {
                pending.deferred_response = Some(outcome);
                return;
            }
        }
        let Some(pending) = self.outbound.pending.remove(attempt_id) else {
            return;
        };
        match outcome {
            Outcome::Unknown if pending.holds_receipt() => out.push(pending.finish(outcome)),
            // This node may lead the range now.
            Outcome::NotLeader(Some(leader)) if leader == self.id => {
                self.submit_locally(now, pending, out)
            }
            Outcome::NotLeader(leader) => self.forward(pending, leader, out),
            Outcome::Rejected(Rejection::Void) => self.forward(pending, None, out),
            outcome => out.push(pending.reply(outcome)),
        }
    }

    /// Handles the leader's response to a query for a request's status.
    pub(super) fn handle_status(&mut self, now: Now, attempt_id: RequestId, status: RequestStatus) {
        let Some(pending) = self.outbound.pending.get_mut(attempt_id) else {
            return;
        };
        match (status, &mut pending.tracker) {
            // A script may run for as long as its time limit allows.
            (RequestStatus::InProgress, _) if pending.kind == RequestKind::Call => {
                pending.timeout_start_ms = now.monotonic_ms;
                self.extend_deadline(attempt_id);
            }
            (RequestStatus::Ended { last }, Some(tracker)) => tracker.set_upper_bound(last),
            _ => {}
        }
    }

    /// Extends the deadline of a forwarded script that is still running, up to the client's deadline.
    fn extend_deadline(&mut self, request: RequestId) -> Option<()> {
        let until_ms = self.attempt_deadline_ms(self.outbound.pending.get(request)?);
        let pending = (self.outbound.pending.get_mut(request))
            .filter(|call| call.valid_until_ms < until_ms)?;
        let (to, range) = (*pending.targets.last()?, pending.range);
        let deadline = self.peers.clocks.get(&to)?.deadline(until_ms);
        pending.valid_until_ms = until_ms;
        let extension = PeerMessage::ExtendDeadline {
            request,
            range,
            deadline,
        };
        self.outbox.add(to, extension);
        Some(())
    }

    /// Completes the requests that provably had no effect or have timed out, and queries the status of overdue ones.
    pub(super) fn tick_outbound(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        let all = self.outbound.pending.iter();
        let ended = all.filter_map(|(id, pending)| Some((id, self.final_outcome(now, pending)?)));
        for (attempt_id, outcome) in ended.collect::<Vec<_>>() {
            let pending = self.outbound.pending.remove(attempt_id);
            out.extend(pending.map(|pending| pending.finish(outcome)));
        }
        let mut overdue = SortedMap::<(NodeId, RangeId, Option<Term>), Vec<RequestId>>::new();
        for (attempt_id, pending) in self.outbound.pending.iter_mut() {
            let term = pending.tracker.as_ref().map(RequestTracker::term);
            let is_due =
                pending.last_status_query_ms + STATUS_QUERY_INTERVAL_MS <= now.monotonic_ms;
            let is_useful = term.is_some() || pending.kind == RequestKind::Call;
            if let Some(&to) = pending.targets.last().filter(|_| is_due && is_useful) {
                pending.last_status_query_ms = now.monotonic_ms;
                let requests = overdue.entry((to, pending.range, term)).or_default();
                requests.push(attempt_id);
            }
        }
        for ((to, range, term), requests) in overdue {
            let inquiry = StatusQuery {
                range,
                term,
                requests,
            };
            self.outbox.add(to, PeerMessage::StatusQuery(inquiry));
        }
    }

    /// Returns the outcome of a request if its response should no longer be awaited.
    fn final_outcome(&self, now: Now, pending: &OutboundRequest) -> Option<Outcome> {
        if pending.holds_receipt() && !self.may_get_response(pending) {
            return Some(Outcome::Unknown);
        }
        if self.provably_had_no_effect(pending) || self.is_misdirected(pending) {
            return Some(Outcome::NotLeader(None));
        }
        if let Some(response) = &pending.deferred_response
            && (!self.can_resolve_locally(pending)
                || (!response.has_unknown_outcome()
                    && self.snapshot_may_have_skipped_request(pending)))
        {
            // The local replica was removed, or may never apply the entry, so stop waiting. `OutboundRequest::finish`
            // replaces `Unknown` with the leader's response, if that has a known outcome.
            return Some(Outcome::Unknown);
        }
        let is_unreachable = |node| self.peers.unreachable.contains(node);
        let timeout_ms = match pending.targets.last().is_some_and(is_unreachable) {
            true if !self.can_resolve_locally(pending) => UNREACHABLE_TIMEOUT_MS,
            _ => FORWARD_TIMEOUT_MS + self.peers.timeout_extension_ms,
        };
        let cutoff_ms = self.pauses.expiry_cutoff_ms(now.monotonic_ms);
        let is_expired = pending.valid_until_ms <= now.monotonic_ms;
        (is_expired && pending.timeout_start_ms + timeout_ms <= cutoff_ms)
            .then_some(Outcome::Unknown)
    }

    /// Whether the request's target is not the leader of the only term in which the request is valid. Such a target, chosen
    /// while the election was in progress, cannot accept the request, and may have failed without responding.
    fn is_misdirected(&self, pending: &OutboundRequest) -> bool {
        let (Some(tracker), Some(replica)) = (&pending.tracker, self.replica(pending.range)) else {
            return false;
        };
        let is_other = |leader| pending.targets.last() != Some(&leader);
        replica.term() == tracker.term()
            && replica.leader().is_some_and(is_other)
            && replica.configuration().writes_survive_failover()
    }

    /// The latest time at which a leader may still append a pending forwarded request.
    pub fn latest_forwarded_deadline_ms(&self) -> u64 {
        let all = self.outbound.pending.iter();
        let deadlines = all.map(|(_, pending)| pending.valid_until_ms);
        deadlines.max().unwrap_or(0)
    }

    /// Returns another node that should hold the range, as a redirection hint.
    pub(super) fn redirect_hint(&self, range: RangeId) -> Option<NodeId> {
        self.remote_replica_nodes(range).first().copied()
    }

    pub(super) fn read(
        &mut self,
        now: Now,
        request: RequestId,
        range: RangeId,
        level: ReadLevel,
        out: &mut Vec<MuxEffect>,
    ) {
        if self.share_confirmation(now, request, range, level) {
            return;
        }
        if self.replicas.contains_key(&range) {
            return self.step_range(now, range, Input::Read { request, level }, out);
        }
        let outcome = Outcome::NotLeader(self.redirect_hint(range));
        out.push(MuxEffect::Reply { request, outcome });
    }

    /// The leader of a range, according to the local replica.
    pub fn leader_of(&self, range: RangeId) -> Option<NodeId> {
        self.replicas.get(&range)?.leader()
    }
}
