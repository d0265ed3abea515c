//! Resolves the outcome of forwarded requests from the local replica's log when the leader does not respond (rule 6).
//!
//! A tracked request is valid in one term only, and its first entry carries a receipt: the ids of the forwarding node and of
//! the request. Once the receipt is committed, each of the request's writes takes effect if its entry follows in the same
//! term. Once the replica applies an entry of a later term, the remaining writes can never take effect.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::forward::OutboundRequest;
use super::{MuxEffect, ReplicaMux};
use crate::ring::HAS_PEERS;
use crate::ring::effect::{BatchReplies, Outcome};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RangeId, RequestId, Term};
use crate::ring::replica::{Mutation, Replica};
use trilith_redis::command::{Reply, receipts_in};
use trilith_store::sorted::SortedMap;

/// Tracks the log positions at which a forwarded request's entries can appear.
#[derive(Debug)]
pub(super) struct RequestTracker {
    term: Term,
    /// The exclusive lower bound on the first entry's index.
    after: Index,
    /// The inclusive upper bound on the entries' indexes, as reported by the leader.
    last: Index,
    /// The request's last entry that is known to be committed.
    committed: Option<LogId>,
    /// The replies to the request's applied entries. Set once its first entry is found in the log.
    pub(super) replies: Option<BatchReplies>,
}

/// The progress of the search for this node's request ids (receipts) in each range's committed entries.
#[derive(Debug, Default)]
pub(super) struct ReceiptScans(SortedMap<RangeId, ReceiptScan>);

#[derive(Debug, Default)]
struct ReceiptScan {
    /// The entries in `(after, last]` have been scanned. A snapshot leaves a gap, and restarts the interval.
    after: Index,
    last: Index,
    /// The unapplied entries of this node's requests, in log order, each with the script result that it carries, if any.
    found: VecDeque<(LogId, RequestId, Bytes)>,
    /// The request whose batch is being scanned, and the id that its last entry would have.
    batch: Option<(RequestId, LogId)>,
}

impl RequestTracker {
    pub(super) fn new(term: Term, after: Index) -> Self {
        Self {
            term,
            after,
            last: Index::MAX,
            committed: None,
            replies: None,
        }
    }

    pub(super) fn term(&self) -> Term {
        self.term
    }

    pub(super) fn set_upper_bound(&mut self, last: Index) {
        self.last = last;
    }
}

impl ReplicaMux {
    /// Scans entries that are about to be applied for the ids (receipts) of requests that this node forwarded.
    pub(super) fn scan_receipts(
        &mut self,
        range: RangeId,
        entries: &[Arc<Entry>],
        out: &mut Vec<MuxEffect>,
    ) {
        if !HAS_PEERS {
            return;
        }
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        let scan = self.outbound.receipt_scans.0.entry(range).or_default();
        if first.index != scan.last + 1 {
            scan.after = first.index - 1;
            scan.found.clear();
            scan.batch = None;
        }
        scan.last = last.index;
        let ignores_receipts = self.options.has_mutation(Mutation::IgnoreReceipts);
        if self.outbound.pending.is_empty() || ignores_receipts {
            return;
        }
        for entry in entries {
            let (id, payload) = (entry.id(), entry.payload());
            let continued =
                (scan.batch).filter(|(_, last)| id.term == last.term && id.index <= last.index);
            let continued = continued.map(|(attempt_id, _)| (attempt_id, Bytes::new()));
            let receipts = receipts_in(payload).filter(|receipt| receipt.origin == self.id.0);
            let started =
                receipts.map(|receipt| (receipt.request, payload.slice_ref(receipt.result)));
            for (attempt_id, result) in continued.into_iter().chain(started) {
                let Some(pending) = self.outbound.pending.get_mut(attempt_id) else {
                    continue;
                };
                let Some(tracker) = &mut pending.tracker else {
                    continue;
                };
                if tracker.committed.replace(id).is_none() {
                    let (request, count) = (pending.request, pending.payloads.len());
                    tracker.replies = Some(BatchReplies::new(id, count));
                    scan.batch = Some((attempt_id, id.plus(count as u64 - 1)));
                    if pending.has_piggybacked_reads {
                        out.push(MuxEffect::Appended {
                            request,
                            range,
                            first: id,
                        });
                    }
                }
                scan.found.push_back((id, attempt_id, result));
            }
        }
    }

    /// Replies to the requests whose entries were just applied, unless the leader has already responded.
    pub(super) fn complete_from_receipts(
        &mut self,
        range: RangeId,
        upto: Index,
        replies: &[(Index, Reply)],
        out: &mut Vec<MuxEffect>,
    ) {
        if !HAS_PEERS {
            return;
        }
        while let Some(scan) = self.outbound.receipt_scans.0.get_mut(&range)
            && let Some((id, ..)) = scan.found.front()
            && id.index <= upto
            && let Some((entry_id, attempt_id, result)) = scan.found.pop_front()
        {
            let pending = self.outbound.pending.get(attempt_id);
            if !pending.is_some_and(|pending| self.can_resolve_locally(pending)) {
                continue;
            }
            let position = replies.binary_search_by_key(&entry_id.index, |&(index, _)| index);
            let mut pending = self.outbound.pending.get_mut(attempt_id);
            let awaits_response = |call: &mut &mut OutboundRequest| {
                call.has_partial_receipt && call.deferred_response.is_none()
            };
            if let Some(call) = pending.take_if(awaits_response) {
                call.deferred_response = Some(Outcome::CallResult(result));
                continue;
            }
            let collected = pending.and_then(|pending| pending.tracker.as_mut()?.replies.as_mut());
            let rest = match (position, collected) {
                _ if !result.is_empty() => Outcome::CallResult(result),
                (Ok(position), Some(collected)) if collected.next() == entry_id => {
                    collected.push(replies[position].1.clone());
                    if !collected.is_complete() {
                        continue;
                    }
                    Outcome::Unknown
                }
                _ => Outcome::Unknown,
            };
            let pending = self.outbound.pending.remove(attempt_id);
            out.extend(pending.map(|pending| pending.finish(rest)));
        }
    }

    /// Whether a request can be acknowledged once the local replica has applied it. False if the request needs more replicas
    /// than a commit does, since only the leader can count them.
    pub(super) fn can_resolve_locally(&self, pending: &OutboundRequest) -> bool {
        let replica = (self.replicas.get(&pending.range)).filter(|_| pending.tracker.is_some());
        replica.is_some_and(|replica| {
            let configuration = replica.configuration();
            configuration.writes_survive_failover()
                && configuration.commit_implies_ack(pending.min_replicas)
        })
    }

    /// Whether the leader that got a request still leads, and has not reported that it has already responded.
    pub(super) fn may_get_response(&self, pending: &OutboundRequest) -> bool {
        self.tracking_state(pending)
            .is_some_and(|(tracker, replica, _)| {
                tracker.last == Index::MAX
                    && replica.term() == tracker.term
                    && replica.leader().is_some()
            })
    }

    /// Returns a request's tracker, its range's replica, and the progress of the search in that replica's log.
    fn tracking_state<'a>(
        &'a self,
        pending: &'a OutboundRequest,
    ) -> Option<(&'a RequestTracker, &'a Replica, &'a ReceiptScan)> {
        let scan = self.outbound.receipt_scans.0.get(&pending.range)?;
        let replica = self.replicas.get(&pending.range)?;
        Some((pending.tracker.as_ref()?, replica, scan))
    }

    /// Whether a snapshot has skipped entries that could belong to the request.
    pub(super) fn snapshot_may_have_skipped_request(&self, pending: &OutboundRequest) -> bool {
        let Some((tracker, replica, scan)) = self.tracking_state(pending) else {
            return false;
        };
        scan.after > tracker.after || replica.applied().index > scan.last.max(tracker.after)
    }

    /// Whether the replica has applied every entry that could belong to the request, which proves that those of the
    /// request's writes that have no reply had no effect.
    pub(super) fn provably_had_no_effect(&self, pending: &OutboundRequest) -> bool {
        let Some((tracker, replica, scan)) = self.tracking_state(pending) else {
            return false;
        };
        let applied = replica.applied();
        let has_seen_all = scan.after <= tracker.after && scan.last >= applied.index;
        let is_past = applied.term > tracker.term || applied.index >= tracker.last;
        let next = tracker.replies.as_ref().map(BatchReplies::next);
        let has_replies = tracker.committed.is_none_or(|last| next > Some(last));
        has_replies && has_seen_all && is_past && replica.configuration().writes_survive_failover()
    }
}
