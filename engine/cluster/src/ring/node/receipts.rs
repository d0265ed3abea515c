//! Learns the outcome of forwarded requests from the local replica's log, where the leader does not answer (rule 6).
//!
//! A tracked request is valid in one term only, and its entry carries a receipt. If the receipt is committed, the request
//! has taken effect. If the replica applies an entry of a later term without having seen it, the request never will.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::forward::Sent;
use super::{Node, NodeEffect};
use crate::ring::effect::Outcome;
use crate::ring::entry::{Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId, RangeId, RequestId, Term};
use crate::ring::replica::Mutation;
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
    is_committed: bool,
}

/// What was found in the committed entries of each range.
#[derive(Debug, Default)]
pub(super) struct Receipts(SortedMap<RangeId, Scanned>);

#[derive(Debug, Default)]
struct Scanned {
    /// All entries after this index were scanned, up to `last`. A snapshot leaves a gap, and the span starts again.
    after: Index,
    last: Index,
    /// This node's receipts whose entries are yet to be applied, in order, with their results.
    found: VecDeque<(LogId, RequestId, Bytes)>,
}

impl Tracked {
    pub(super) fn new(term: Term, after: Index) -> Self {
        Self {
            term,
            after,
            last: Index::MAX,
            is_committed: false,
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
    pub(super) fn scan_receipts(&mut self, range: RangeId, entries: &[Arc<Entry>]) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        let scanned = self.forwards.receipts.0.entry(range).or_default();
        if first.index != scanned.last + 1 {
            scanned.after = first.index - 1;
            scanned.found.clear();
        }
        scanned.last = last.index;
        let ignores = self.options.mutation == Some(Mutation::IgnoreReceipts);
        if self.forwards.sent.is_empty() || ignores {
            return;
        }
        for entry in entries {
            for receipt in receipts_in(entry.payload()).filter(|one| one.origin == self.id.0) {
                let sent = self.forwards.sent.get_mut(receipt.request);
                if let Some(tracked) = sent.and_then(|sent| sent.tracked.as_mut()) {
                    tracked.is_committed = true;
                    let result = entry.payload().slice_ref(receipt.result);
                    (scanned.found).push_back((entry.id(), receipt.request, result));
                }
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
            let outcome = match replies.binary_search_by_key(&at.index, |&(index, _)| index) {
                _ if !result.is_empty() => Outcome::Returned(result),
                Ok(position) => Outcome::Done {
                    reply: replies[position].1.clone(),
                    at,
                },
                Err(_) => Outcome::Unknown,
            };
            let sent = self.forwards.sent.remove(number);
            out.extend(sent.map(|sent| sent.answer(outcome)));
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

    /// Whether the replica has applied every entry that could be a request's, and none was.
    pub(super) fn is_ruled_out(&self, sent: &Sent) -> bool {
        let replica = self.ranges.get(&sent.range);
        let scanned = self.forwards.receipts.0.get(&sent.range);
        let (Some(tracked), Some(replica), Some(scanned)) = (&sent.tracked, replica, scanned)
        else {
            return false;
        };
        let applied = replica.applied();
        let has_seen_all = scanned.after <= tracked.after && scanned.last >= applied.index;
        let is_past = applied.term > tracked.term || applied.index >= tracked.last;
        !tracked.is_committed && has_seen_all && is_past && replica.configuration().writes_survive()
    }
}
