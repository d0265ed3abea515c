//! The leader's side of forwarding: accepts other nodes' requests at most once, and responds to them (rule 6).

use std::collections::VecDeque;

use bytes::Bytes;

use super::deadline::Deadline;
use super::packet::{PeerMessage, RequestKind, RequestStatus, StatusQuery};
use super::{MuxEffect, ReplicaMux};
use crate::ring::effect::{Input, Now, Outcome};
use crate::ring::ids::{NodeId, RangeId, RequestId, Term};
use trilith_store::sorted::{Queue, SortedMap, SortedSet};

/// Marks the ids of requests that came from another node.
const REMOTE_REQUEST_BIT: RequestId = 1 << 63;
/// The maximum number of request ids retained per node for duplicate detection.
const MAX_DEDUP_IDS: usize = 4096;
/// The time for which a late request is ignored after its status was reported as `Ended`. This exceeds any delay of a
/// message on a connection.
const TOMBSTONE_TTL_MS: u64 = 600_000;

/// A script or `WATCH` from another node, which the driver must run and [complete](super::MuxInput::CallFinished).
#[derive(Clone, Debug)]
pub struct Call {
    /// The call's local id.
    pub request: RequestId,
    /// The locally led range on which the call runs.
    pub range: RangeId,
    /// The script or `WATCH`, as encoded by the sender's driver.
    pub payload: Bytes,
    /// Set if the calling node watches its own log for the outcome.
    pub origin: Option<CallOrigin>,
}

/// The request id (receipt) and the term that the log entry with a [`Call`]'s writes must carry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallOrigin {
    /// The calling node, recorded in the log entry.
    pub node: NodeId,
    /// The calling node's request id, recorded in the log entry.
    pub request: RequestId,
    /// The only term in which the writes may be appended. In any other term, the calling node may have retried the request.
    pub term: Term,
}

/// A request from another node that is in progress.
#[derive(Debug)]
struct InboundRequest {
    origin: NodeId,
    /// The request's id on the origin node.
    remote_id: RequestId,
    deadline_ms: u64,
}

/// The requests that other nodes have forwarded to this one.
#[derive(Debug, Default)]
pub(super) struct InboundRequests {
    /// The requests in progress, by local id.
    in_progress: Queue<InboundRequest>,
    next_id: RequestId,
    dedup: SortedMap<NodeId, DedupWindow>,
    /// The requests that were reported as ended, with the time of the report. They are ignored if they arrive late.
    tombstones: SortedMap<(NodeId, RequestId), u64>,
}

/// A node's `DedupWindow` is dropped after this long without a request, as the node may have left the cluster.
const DEDUP_TTL_MS: u64 = 600_000;

/// The ids of one node's recent requests, for duplicate detection.
#[derive(Debug, Default)]
struct DedupWindow {
    ids: Queue<()>,
    insertion_order: VecDeque<RequestId>,
    last_seen_ms: u64,
}

impl DedupWindow {
    /// Records an id, and returns whether it is new.
    fn insert(&mut self, id: RequestId) -> bool {
        let is_new = self.ids.get(id).is_none();
        if is_new {
            self.ids.insert(id, ());
            self.insertion_order.push_back(id);
            if self.insertion_order.len() > MAX_DEDUP_IDS
                && let Some(oldest) = self.insertion_order.pop_front()
            {
                self.ids.remove(oldest);
            }
        }
        is_new
    }
}

impl InboundRequests {
    fn admit(&mut self, now: Now, from: NodeId, request: RequestId) -> bool {
        let window = self.dedup.entry(from).or_default();
        window.last_seen_ms = now.monotonic_ms;
        !self.tombstones.contains_key(&(from, request)) && window.insert(request)
    }

    pub(super) fn expire(&mut self, now: Now) {
        (self.tombstones).retain(|_, since_ms| now.monotonic_ms < *since_ms + TOMBSTONE_TTL_MS);
        (self.dedup).retain(|_, window| now.monotonic_ms < window.last_seen_ms + DEDUP_TTL_MS);
    }
}

impl ReplicaMux {
    pub(super) fn handle_forwarded(
        &mut self,
        now: Now,
        from: NodeId,
        message: PeerMessage,
        out: &mut Vec<MuxEffect>,
    ) {
        // Release 0.1.0 sends only the first variant, and 0.2.0 the first two.
        let (forwarded, more_writes, kind, term, deadline) = match message {
            PeerMessage::Request(forwarded) => {
                (forwarded, Vec::new(), RequestKind::Write, None, None)
            }
            PeerMessage::RequestInTerm {
                forwarded,
                more_writes,
                kind,
                term,
            } => (forwarded, more_writes, kind, term, None),
            PeerMessage::RequestWithDeadline {
                forwarded,
                more_writes,
                kind,
                term,
                deadline,
            } => (forwarded, more_writes, kind, term, Some(deadline)),
            _ => return,
        };
        let (remote_id, range) = (forwarded.request, forwarded.range);
        if !self.inbound.admit(now, from, remote_id) {
            return;
        }
        let redirect = match self.replicas.get(&range) {
            None => Some(self.redirect_hint(range)),
            Some(replica) if !replica.is_leader() => Some(replica.leader()),
            Some(replica) if term.is_some_and(|term| term != replica.term()) => Some(None),
            Some(_) => None,
        };
        if let Some(leader) = redirect {
            let outcome = Outcome::NotLeader(leader);
            return self.outbox.add_response(from, remote_id, outcome);
        }
        let request = REMOTE_REQUEST_BIT | self.inbound.next_id;
        self.inbound.next_id += 1;
        let token = self.process.token;
        let deadline_ms = deadline.map_or(u64::MAX, |deadline| deadline.for_process(token));
        let inbound = InboundRequest {
            origin: from,
            remote_id,
            deadline_ms,
        };
        self.inbound.in_progress.insert(request, inbound);
        match kind {
            RequestKind::Write => {
                let input = Input::Propose {
                    request,
                    payloads: [forwarded.payload].into_iter().chain(more_writes).collect(),
                    min_replicas: forwarded.min_replicas,
                    deadline_ms,
                };
                self.step_range(now, range, input, out);
            }
            RequestKind::Call => out.push(MuxEffect::Call(Call {
                request,
                range,
                payload: forwarded.payload,
                origin: term.map(|term| CallOrigin {
                    node: from,
                    request: remote_id,
                    term,
                }),
            })),
        }
    }

    /// The deadline of a [`Call`] in progress, in local monotonic time.
    pub fn deadline_of(&self, call: RequestId) -> u64 {
        let inbound = self.inbound.in_progress.get(call);
        inbound.map_or(0, |inbound| inbound.deadline_ms)
    }

    pub(super) fn handle_extend_deadline(
        &mut self,
        from: NodeId,
        id: RequestId,
        deadline: Deadline,
    ) {
        let deadline_ms = deadline.for_process(self.process.token);
        for (_, inbound) in self.inbound.in_progress.iter_mut() {
            if (inbound.origin, inbound.remote_id) == (from, id) {
                inbound.deadline_ms = inbound.deadline_ms.max(deadline_ms);
            }
        }
    }

    /// Reports the status of overdue requests. If a request is not in progress, either it or its response was lost.
    pub(super) fn handle_status_query(&mut self, now: Now, from: NodeId, inquiry: StatusQuery) {
        let all = self.inbound.in_progress.iter().map(|(_, inbound)| inbound);
        let from_peer = all.filter(|inbound| inbound.origin == from);
        let in_progress: SortedSet<_> = from_peer.map(|inbound| inbound.remote_id).collect();
        let replica = self.replicas.get(&inquiry.range);
        let last = replica
            .filter(|replica| replica.is_leader() && Some(replica.term()) == inquiry.term)
            .map(|replica| replica.last().index);
        for request in inquiry.requests {
            let status = match last {
                _ if in_progress.contains(&request) => RequestStatus::InProgress,
                Some(last) => {
                    let tombstones = &mut self.inbound.tombstones;
                    tombstones.insert((from, request), now.monotonic_ms);
                    RequestStatus::Ended { last }
                }
                None => continue,
            };
            self.outbox
                .add(from, PeerMessage::Status { request, status });
        }
    }

    /// Sends a request's outcome to the local client, or to the node that forwarded the request.
    pub(super) fn respond(
        &mut self,
        request: RequestId,
        outcome: Outcome,
        out: &mut Vec<MuxEffect>,
    ) {
        let Some(inbound) = self.inbound.in_progress.remove(request) else {
            return out.push(MuxEffect::Reply { request, outcome });
        };
        self.outbox
            .add_response(inbound.origin, inbound.remote_id, outcome);
    }
}
