//! Forwards clients' requests to the leaders of their ranges (rule 6).
//!
//! A batch of writes is one request, so that it keeps its order. A request is forwarded again only if it certainly had no
//! effect. Each attempt has a number of its own, by which the leader recognizes a duplicate, and by which an answer from
//! before a restart matches nothing. If no answer comes, the local replica's log may tell the outcome (`receipts`);
//! otherwise it is unknown, which is reported only once the leader can no longer append the request (rule 17).

use bytes::Bytes;

use super::deadline::Deadline;
use super::packet::{Forwarded, Inquiry, RequestKind, RequestStatus, Said};
use super::receipts::{Receipts, Tracked};
use super::{Node, NodeEffect};
use crate::ring::effect::{Input, Now, Outcome, ReadLevel, Refusal};
use crate::ring::ids::{META, NodeId, RangeId, RequestId, Term};
use trilith_redis::command::{Receipt, with_receipts};
use trilith_store::sorted::{Queue, SortedMap};

/// How long a forwarded request may take before its outcome is unknown.
const TIMEOUT_MS: u64 = 5_000;
/// The same, if the node that was asked is silent and nothing else can tell the outcome.
const SILENT_TIMEOUT_MS: u64 = 2_000;
/// How often the leader is asked about a request that it has not answered.
const INQUIRY_INTERVAL_MS: u64 = 1_000;
/// The most nodes that are asked, one after the other.
const MAX_ASKED: usize = 6;

/// The requests that this node has forwarded.
#[derive(Debug, Default)]
pub(super) struct Forwards {
    /// By the number that they were forwarded under.
    pub(super) sent: Queue<Sent>,
    pub(super) receipts: Receipts,
    next_number: RequestId,
    /// How far apart the numbers are.
    stride: RequestId,
}

/// A client's request for the leader of a range.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) request: RequestId,
    pub(super) range: RangeId,
    kind: RequestKind,
    pub(super) payloads: Vec<Bytes>,
    pub(super) at_least: u8,
    pub(super) has_riders: bool,
    /// The leader's answer, while the riders wait for the local replica.
    early_answer: Option<Outcome>,
    /// Its client's deadline. Each attempt may have an earlier one.
    deadline_ms: u64,
    /// Until when the node that was asked last may append it.
    valid_until_ms: u64,
    since_ms: u64,
    inquired_ms: u64,
    /// The nodes that were asked.
    asked: Vec<NodeId>,
    pub(super) tracked: Option<Tracked>,
}

impl Forwards {
    /// `salt` makes the numbers of this run differ from those of others.
    pub(super) fn new(salt: u64) -> Self {
        Self {
            next_number: salt >> 2,
            stride: 1,
            ..Self::default()
        }
    }

    /// From now on numbers are `place` modulo `of`.
    pub(super) fn share_numbers(&mut self, place: u64, of: u64) {
        self.next_number = self.next_number - self.next_number % of + place;
        self.stride = of;
    }
}

impl Sent {
    pub(super) fn new(
        now: Now,
        kind: RequestKind,
        (request, range): (RequestId, RangeId),
        payloads: Vec<Bytes>,
        at_least: u8,
        deadline_ms: u64,
    ) -> Self {
        Self {
            request,
            range,
            kind,
            payloads,
            at_least,
            has_riders: false,
            early_answer: None,
            deadline_ms,
            valid_until_ms: 0,
            since_ms: now.monotonic_ms,
            inquired_ms: now.monotonic_ms,
            asked: Vec::new(),
            tracked: None,
        }
    }

    pub(super) fn answer(&self, outcome: Outcome) -> NodeEffect {
        let request = self.request;
        NodeEffect::Reply { request, outcome }
    }

    /// Answers with what is known so far. `rest` is the outcome of the writes without a reply.
    pub(super) fn finish(mut self, rest: Outcome) -> NodeEffect {
        let replies = self.tracked.take().and_then(|tracked| tracked.replies);
        let outcome = match (self.early_answer.take(), replies) {
            (Some(answer), _) if rest == Outcome::Unknown && !answer.has_unknown() => answer,
            (_, Some(replies)) => replies.finish(rest),
            (_, None) => rest,
        };
        self.answer(outcome)
    }
}

impl Node {
    /// Submits a request to the leader of its range, which may be this node.
    pub(super) fn submit(&mut self, now: Now, sent: Sent, out: &mut Vec<NodeEffect>) {
        match self.leader_of(sent.range) {
            Some(leader) if leader == self.id => self.submit_here(now, sent, out),
            leader => {
                let claimed = || Some(self.others.leaders.get(&sent.range)?.1);
                let leader = leader.or_else(claimed);
                self.send_on(sent, leader, out);
            }
        }
    }

    fn submit_here(&mut self, now: Now, sent: Sent, out: &mut Vec<NodeEffect>) {
        // The driver runs its own calls without the node.
        if sent.kind == RequestKind::Call || !self.ranges.contains_key(&sent.range) {
            return out.push(sent.answer(Outcome::NotLeader(None)));
        }
        let input = Input::Propose {
            request: sent.request,
            payloads: sent.payloads,
            at_least: sent.at_least,
            deadline_ms: sent.deadline_ms,
        };
        self.step_range(now, sent.range, input, out);
    }

    /// Asks the leader, if it is known, or else the nodes that hold the range by the map, each of them once. Silent
    /// nodes are not asked: the outcome would only be unknown.
    fn send_on(&mut self, mut sent: Sent, leader: Option<NodeId>, out: &mut Vec<NodeEffect>) {
        let is_new = |node: &NodeId| {
            *node != self.id && !sent.asked.contains(node) && !self.others.silent.contains(node)
        };
        let holder = || self.holders_elsewhere(sent.range).into_iter().find(is_new);
        let next = leader.filter(is_new).or_else(holder);
        let Some(next) = next.filter(|_| sent.asked.len() < MAX_ASKED) else {
            return out.push(sent.answer(Outcome::NotLeader(None)));
        };
        sent.tracked = self.track(sent.range);
        let clock = self.others.clocks.get(&next);
        // A node asks to join before any member reports to it.
        let awaits_clock = clock.is_none() && self.has_deadlines() && sent.range != META;
        if awaits_clock || (sent.has_riders && !self.can_tell_outcome(&sent)) {
            return out.push(sent.answer(Outcome::NotLeader(None)));
        }
        sent.valid_until_ms = self.attempt_deadline_ms(&sent);
        let deadline = clock.map(|clock| clock.deadline(sent.valid_until_ms));
        if !self.is_upgraded() {
            // Earlier versions know no batches. The driver submits the rest again.
            sent.payloads.truncate(1);
        }
        let number = self.forwards.next_number;
        self.forwards.next_number += self.forwards.stride;
        self.packets
            .add(next, self.message_for(&sent, number, deadline));
        sent.asked.push(next);
        self.forwards.sent.insert(number, sent);
    }

    /// The deadline that a leader is given for a request: not after its client's, or after this node stops waiting.
    fn attempt_deadline_ms(&self, sent: &Sent) -> u64 {
        let timeout_ms = match sent.kind == RequestKind::Call || self.can_tell_outcome(sent) {
            true => TIMEOUT_MS,
            false => SILENT_TIMEOUT_MS,
        };
        // The slack for this very request is not known here yet.
        let bytes = sent.payloads.iter().map(|it| it.len() as u64).sum();
        let slack_ms = self.others.slack_ms.max(self.options.transfer_ms(bytes));
        sent.deadline_ms.min(sent.since_ms + timeout_ms + slack_ms)
    }

    /// Starts to track a request, if there is a replica here whose log can tell its outcome.
    fn track(&self, range: RangeId) -> Option<Tracked> {
        let replica = self.ranges.get(&range)?;
        // Where writes may be lost, a committed entry may be lost, and one that was replaced may win after all.
        let is_reliable = replica.configuration().writes_survive();
        // A replica that is being removed hears of no new term.
        let claimed = self.others.leaders.get(&range).map_or(0, |&(term, _)| term);
        let term = replica.term().max(claimed);
        (self.is_upgraded() && is_reliable && range != META && term > 0)
            .then(|| Tracked::new(term, replica.applied().index))
    }

    fn message_for(&self, sent: &Sent, number: RequestId, deadline: Option<Deadline>) -> Said {
        let (first, more) = (&sent.payloads[0], sent.payloads[1..].to_vec());
        let payload = match (sent.kind, &sent.tracked) {
            (RequestKind::Write, Some(_)) => {
                let mut receipts = Vec::with_capacity(24);
                let receipt = Receipt {
                    origin: self.id.0,
                    request: number,
                    result: &[],
                };
                receipt.encode(&mut receipts);
                with_receipts(&receipts, first)
            }
            _ => first.clone(),
        };
        let asked = Forwarded {
            request: number,
            range: sent.range,
            payload,
            at_least: sent.at_least,
        };
        match (
            sent.kind,
            sent.tracked.as_ref().map(Tracked::term),
            deadline,
        ) {
            (kind, term, Some(deadline)) => Said::Request {
                asked,
                more,
                kind,
                term,
                deadline,
            },
            (RequestKind::Write, None, None) if more.is_empty() => Said::Asked(asked),
            (kind, term, None) => Said::AskedInTerm {
                asked,
                more,
                kind,
                term,
            },
        }
    }

    /// Handles the leader's answer. The request goes to another node only if it certainly had no effect.
    pub(super) fn take_answer(
        &mut self,
        now: Now,
        number: RequestId,
        outcome: Outcome,
        out: &mut Vec<NodeEffect>,
    ) {
        let can_tell = |sent: &Sent| self.can_tell_outcome(sent);
        if self.forwards.sent.get(number).is_some_and(can_tell)
            && let Some(sent) = self.forwards.sent.get_mut(number)
        {
            let is_done = matches!(outcome, Outcome::Done { .. } | Outcome::Batch { .. });
            if outcome.has_unknown() || (is_done && sent.has_riders) {
                sent.early_answer = Some(outcome);
                return;
            }
        }
        let Some(sent) = self.forwards.sent.remove(number) else {
            return;
        };
        match outcome {
            // This node may lead the range now.
            Outcome::NotLeader(Some(leader)) if leader == self.id => {
                self.submit_here(now, sent, out)
            }
            Outcome::NotLeader(leader) => self.send_on(sent, leader, out),
            Outcome::Refused(Refusal::Void) => self.send_on(sent, None, out),
            outcome => out.push(sent.answer(outcome)),
        }
    }

    /// Handles the leader's answer to an inquiry.
    pub(super) fn take_status(&mut self, now: Now, number: RequestId, status: RequestStatus) {
        let Some(sent) = self.forwards.sent.get_mut(number) else {
            return;
        };
        match (status, &mut sent.tracked) {
            // A script may run for as long as its time limit allows.
            (RequestStatus::InProgress, _) if sent.kind == RequestKind::Call => {
                sent.since_ms = now.monotonic_ms;
                self.extend(number);
            }
            (RequestStatus::Ended { last }, Some(tracked)) => tracked.ends_by(last),
            _ => {}
        }
    }

    /// Postpones the deadline of a call in progress, as far as its client's deadline allows.
    fn extend(&mut self, request: RequestId) -> Option<()> {
        let until_ms = self.attempt_deadline_ms(self.forwards.sent.get(request)?);
        let sent =
            (self.forwards.sent.get_mut(request)).filter(|it| it.valid_until_ms < until_ms)?;
        let (to, range) = (*sent.asked.last()?, sent.range);
        let deadline = self.others.clocks.get(&to)?.deadline(until_ms);
        sent.valid_until_ms = until_ms;
        let extension = Said::Extend {
            request,
            range,
            deadline,
        };
        self.packets.add(to, extension);
        Some(())
    }

    /// Ends the requests that are ruled out or have timed out, and asks about those that are late.
    pub(super) fn tick_forwards(&mut self, now: Now, out: &mut Vec<NodeEffect>) {
        let all = self.forwards.sent.iter();
        let ended = all.filter_map(|(number, sent)| Some((number, self.ending(now, sent)?)));
        for (number, outcome) in ended.collect::<Vec<_>>() {
            let sent = self.forwards.sent.remove(number);
            out.extend(sent.map(|sent| sent.finish(outcome)));
        }
        let mut late: SortedMap<(NodeId, RangeId, Option<Term>), Vec<RequestId>> = SortedMap::new();
        for (number, sent) in self.forwards.sent.iter_mut() {
            let term = sent.tracked.as_ref().map(Tracked::term);
            let is_due = sent.inquired_ms + INQUIRY_INTERVAL_MS <= now.monotonic_ms;
            let is_useful = term.is_some() || sent.kind == RequestKind::Call;
            if let Some(&to) = sent.asked.last().filter(|_| is_due && is_useful) {
                sent.inquired_ms = now.monotonic_ms;
                late.entry((to, sent.range, term)).or_default().push(number);
            }
        }
        for ((to, range, term), requests) in late {
            let inquiry = Inquiry {
                range,
                term,
                requests,
            };
            self.packets.add(to, Said::Inquiry(inquiry));
        }
    }

    /// The outcome of a request whose answer is no longer awaited.
    fn ending(&self, now: Now, sent: &Sent) -> Option<Outcome> {
        if self.is_ruled_out(sent) || self.is_misdirected(sent) {
            return Some(Outcome::NotLeader(None));
        }
        if let Some(answer) = &sent.early_answer
            && (!self.can_tell_outcome(sent)
                || (!answer.has_unknown() && self.may_have_skipped(sent)))
        {
            // The local replica is gone, or may never apply the entry. The leader's answer stands.
            return Some(Outcome::Unknown);
        }
        let is_silent = |node| self.others.silent.contains(node);
        let timeout_ms = match sent.asked.last().is_some_and(is_silent) {
            true if !self.can_tell_outcome(sent) => SILENT_TIMEOUT_MS,
            _ => TIMEOUT_MS + self.others.slack_ms,
        };
        let due_ms = self.pauses.due_ms(now.monotonic_ms);
        let is_void = sent.valid_until_ms <= now.monotonic_ms;
        (is_void && sent.since_ms + timeout_ms <= due_ms).then_some(Outcome::Unknown)
    }

    /// Whether another node has turned out to lead the only term in which a request is valid. The node that was asked
    /// during the election cannot accept it then, and may be gone without saying so.
    fn is_misdirected(&self, sent: &Sent) -> bool {
        let (Some(tracked), Some(replica)) = (&sent.tracked, self.ranges.get(&sent.range)) else {
            return false;
        };
        let is_other = |leader| sent.asked.last() != Some(&leader);
        replica.term() == tracked.term()
            && replica.leader().is_some_and(is_other)
            && replica.configuration().writes_survive()
    }

    /// Until when a leader may append some request that has no answer yet.
    pub fn forwarded_until_ms(&self) -> u64 {
        let all = self.forwards.sent.iter();
        all.map(|(_, sent)| sent.valid_until_ms).max().unwrap_or(0)
    }

    /// A node that may know about a range that is not here.
    pub(super) fn hint(&self, range: RangeId) -> Option<NodeId> {
        self.holders_elsewhere(range).first().copied()
    }

    pub(super) fn read(
        &mut self,
        now: Now,
        request: RequestId,
        range: RangeId,
        level: ReadLevel,
        out: &mut Vec<NodeEffect>,
    ) {
        if self.ranges.contains_key(&range) {
            return self.step_range(now, range, Input::Read { request, level }, out);
        }
        out.push(NodeEffect::Reply {
            request,
            outcome: Outcome::NotLeader(self.hint(range)),
        });
    }

    /// The leader of a range, as far as this node knows.
    pub fn leader_of(&self, range: RangeId) -> Option<NodeId> {
        self.ranges.get(&range)?.leader()
    }
}
