//! Learns the outcome of forwarded requests from the local replica's log, where the leader does not answer (rule 6).
//!
//! A tracked request is valid in one term only, and its first entry carries a receipt. If the receipt is committed, the
//! request has taken effect, as far as its entries follow in that term. Once the replica applies an entry of a later term,
//! the rest never will.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::forward::Sent;
use super::{Node, NodeEffect};
use crate::ring::effect::{BatchReplies, Outcome};
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RangeId, RequestId, Term};
use crate::ring::replica::{Mutation, Replica};
use trilith_redis::command::{Reply, receipts_in};
use trilith_store::sorted::SortedMap;

/// Where the entry of a forwarded request can be.
#[derive(Debug)]
pub(super) struct Tracked {
    term: Term,
    /// It is after this index.
    after: Index,
    /// It is not after this one, as the leader has reported.
    last: Index,
    /// The last of its entries that is known to be committed.
    committed: Option<LogId>,
    /// The replies to those that are applied, once the receipt is found.
    pub(super) replies: Option<BatchReplies>,
}

/// What was found in the committed entries of each range.
#[derive(Debug, Default)]
pub(super) struct Receipts(SortedMap<RangeId, Scanned>);

#[derive(Debug, Default)]
struct Scanned {
    /// All entries after this index were scanned, up to `last`. A snapshot leaves a gap, and the span starts again.
    after: Index,
    last: Index,
    /// The entries of this node's requests that are yet to be applied, in order, with the results in their receipts.
    found: VecDeque<(LogId, RequestId, Bytes)>,
    /// The request whose writes the next entries of this term are, up to this one.
    batch: Option<(RequestId, LogId)>,
}

impl Tracked {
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

    pub(super) fn ends_by(&mut self, last: Index) {
        self.last = last;
    }
}

impl Node {
    /// Looks for this node's receipts in entries that are about to be applied.
    pub(super) fn scan_receipts(
        &mut self,
        range: RangeId,
        entries: &[Arc<Entry>],
        out: &mut Vec<NodeEffect>,
    ) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        let scanned = self.forwards.receipts.0.entry(range).or_default();
        if first.index != scanned.last + 1 {
            scanned.after = first.index - 1;
            scanned.found.clear();
            scanned.batch = None;
        }
        scanned.last = last.index;
        let ignores = self.options.breaks(Mutation::IgnoreReceipts);
        if self.forwards.sent.is_empty() || ignores {
            return;
        }
        for entry in entries {
            let (at, payload) = (entry.id(), entry.payload());
            let continued =
                (scanned.batch).filter(|(_, last)| at.term == last.term && at.index <= last.index);
            let continued = continued.map(|(number, _)| (number, Bytes::new()));
            let receipts = receipts_in(payload).filter(|receipt| receipt.origin == self.id.0);
            let begun =
                receipts.map(|receipt| (receipt.request, payload.slice_ref(receipt.result)));
            for (number, result) in continued.into_iter().chain(begun) {
                let Some(sent) = self.forwards.sent.get_mut(number) else {
                    continue;
                };
                let Some(tracked) = &mut sent.tracked else {
                    continue;
                };
                if tracked.committed.replace(at).is_none() {
                    let (request, count) = (sent.request, sent.payloads.len());
                    tracked.replies = Some(BatchReplies::new(at, count));
                    scanned.batch = Some((number, at.plus(count as u64 - 1)));
                    if sent.has_riders {
                        out.push(NodeEffect::Appended {
                            request,
                            range,
                            first: at,
                        });
                    }
                }
                scanned.found.push_back((at, number, result));
            }
        }
    }

    /// Answers the requests whose entries were just applied, unless the leader has answered them.
    pub(super) fn redeem_receipts(
        &mut self,
        range: RangeId,
        upto: Index,
        replies: &[(Index, Reply)],
        out: &mut Vec<NodeEffect>,
    ) {
        while let Some(scanned) = self.forwards.receipts.0.get_mut(&range)
            && scanned
                .found
                .front()
                .is_some_and(|(at, ..)| at.index <= upto)
            && let Some((at, number, result)) = scanned.found.pop_front()
        {
            let sent = self.forwards.sent.get(number);
            if !sent.is_some_and(|sent| self.can_tell_outcome(sent)) {
                continue;
            }
            let position = replies.binary_search_by_key(&at.index, |&(index, _)| index);
            let sent = self.forwards.sent.get_mut(number);
            let collected = sent.and_then(|sent| sent.tracked.as_mut()?.replies.as_mut());
            let rest = match (position, collected) {
                _ if !result.is_empty() => Outcome::Returned(result),
                (Ok(position), Some(collected)) if collected.next() == at => {
                    collected.push(replies[position].1.clone());
                    if !collected.is_complete() {
                        continue;
                    }
                    Outcome::Unknown
                }
                _ => Outcome::Unknown,
            };
            let sent = self.forwards.sent.remove(number);
            out.extend(sent.map(|sent| sent.finish(rest)));
        }
    }

    /// Whether a request counts as acknowledged once it is applied here. Only a leader can count more replicas than a
    /// commit needs.
    pub(super) fn can_tell_outcome(&self, sent: &Sent) -> bool {
        let replica = (self.ranges.get(&sent.range)).filter(|_| sent.tracked.is_some());
        replica.is_some_and(|replica| {
            let configuration = replica.configuration();
            configuration.writes_survive() && configuration.commit_acknowledges(sent.at_least)
        })
    }

    /// What is known here of a tracked request and its range's log.
    fn evidence<'a>(&'a self, sent: &'a Sent) -> Option<(&'a Tracked, &'a Replica, &'a Scanned)> {
        let scanned = self.forwards.receipts.0.get(&sent.range)?;
        Some((
            sent.tracked.as_ref()?,
            self.ranges.get(&sent.range)?,
            scanned,
        ))
    }

    /// Whether a snapshot has replaced entries that could be a request's.
    pub(super) fn may_have_skipped(&self, sent: &Sent) -> bool {
        let Some((tracked, replica, scanned)) = self.evidence(sent) else {
            return false;
        };
        scanned.after > tracked.after || replica.applied().index > scanned.last.max(tracked.after)
    }

    /// Whether the replica has applied every entry that could be a request's, so that its writes without a reply had no
    /// effect.
    pub(super) fn is_ruled_out(&self, sent: &Sent) -> bool {
        let Some((tracked, replica, scanned)) = self.evidence(sent) else {
            return false;
        };
        let applied = replica.applied();
        let has_seen_all = scanned.after <= tracked.after && scanned.last >= applied.index;
        let is_past = applied.term > tracked.term || applied.index >= tracked.last;
        let next = tracked.replies.as_ref().map(BatchReplies::next);
        let has_replies = tracked.committed.is_none_or(|last| next > Some(last));
        has_replies && has_seen_all && is_past && replica.configuration().writes_survive()
    }
}
