//! The leader's side of forwarding: accepts other nodes' requests at most once, and answers them (rule 6).

use std::collections::VecDeque;

use bytes::Bytes;

use super::deadline::Deadline;
use super::packet::{Inquiry, RequestKind, RequestStatus, Said};
use super::{Node, NodeEffect};
use crate::ring::effect::{Input, Now, Outcome};
use crate::ring::ids::{NodeId, RangeId, RequestId, Term};
use trilith_store::sorted::{Queue, SortedMap, SortedSet};

/// Requests with this bit came from another node.
const FOREIGN: RequestId = 1 << 63;
/// The most numbers that are remembered of each node, to recognize duplicates.
const MAX_HEARD: usize = 4096;
/// How long a request stays barred. No connection delivers a message that late.
const BARRED_MS: u64 = 600_000;

/// Another node's request that the driver has to run and [answer](super::NodeInput::Answer).
#[derive(Clone, Debug)]
pub struct Call {
    /// Its number here.
    pub request: RequestId,
    /// The range, which is led here.
    pub range: RangeId,
    /// What to do, as the drivers encode it.
    pub payload: Bytes,
    /// Present if its origin looks for it in the log.
    pub origin: Option<Origin>,
}

/// What an entry has to satisfy if it carries out a [`Call`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The node that its receipt names.
    pub node: NodeId,
    /// The number that its receipt names.
    pub request: RequestId,
    /// Its term. In any other, the origin may have sent the request again.
    pub term: Term,
}

/// A request in progress.
#[derive(Debug)]
struct Open {
    origin: NodeId,
    /// Its number there.
    number: RequestId,
    deadline_ms: u64,
}

/// Other nodes' requests.
#[derive(Debug, Default)]
pub(super) struct Served {
    /// Those in progress, by their numbers here.
    open: Queue<Open>,
    next: RequestId,
    heard: SortedMap<NodeId, Heard>,
    /// Requests that were reported to have ended, and when. They must not be accepted if they arrive after all.
    barred: SortedMap<(NodeId, RequestId), u64>,
}

/// A node's numbers are forgotten after this long without a request, as it may have left the cluster.
const HEARD_MS: u64 = 600_000;

/// The numbers that one node has sent lately.
#[derive(Debug, Default)]
struct Heard {
    numbers: Queue<()>,
    in_order: VecDeque<RequestId>,
    last_ms: u64,
}

impl Heard {
    /// Whether this number is new.
    fn is_first(&mut self, number: RequestId) -> bool {
        let first = self.numbers.get(number).is_none();
        if first {
            self.numbers.insert(number, ());
            self.in_order.push_back(number);
            if self.in_order.len() > MAX_HEARD
                && let Some(oldest) = self.in_order.pop_front()
            {
                self.numbers.remove(oldest);
            }
        }
        first
    }
}

impl Served {
    fn accepts(&mut self, now: Now, from: NodeId, request: RequestId) -> bool {
        let heard = self.heard.entry(from).or_default();
        heard.last_ms = now.monotonic_ms;
        !self.barred.contains_key(&(from, request)) && heard.is_first(request)
    }

    pub(super) fn expire(&mut self, now: Now) {
        (self.barred).retain(|_, since_ms| now.monotonic_ms < *since_ms + BARRED_MS);
        (self.heard).retain(|_, heard| now.monotonic_ms < heard.last_ms + HEARD_MS);
    }
}

impl Node {
    pub(super) fn take_forwarded(
        &mut self,
        now: Now,
        from: NodeId,
        said: Said,
        out: &mut Vec<NodeEffect>,
    ) {
        // Nodes of version 0.1.0 send the first form, and those of 0.2.0 the second too.
        let (asked, more, kind, term, deadline) = match said {
            Said::Asked(asked) => (asked, Vec::new(), RequestKind::Write, None, None),
            Said::AskedInTerm {
                asked,
                more,
                kind,
                term,
            } => (asked, more, kind, term, None),
            Said::Request {
                asked,
                more,
                kind,
                term,
                deadline,
            } => (asked, more, kind, term, Some(deadline)),
            _ => return,
        };
        let (number, range) = (asked.request, asked.range);
        if !self.served.accepts(now, from, number) {
            return;
        }
        let redirect = match self.ranges.get(&range) {
            None => Some(self.hint(range)),
            Some(replica) if !replica.is_leader() => Some(replica.leader()),
            Some(replica) if term.is_some_and(|term| term != replica.term()) => Some(None),
            Some(_) => None,
        };
        if let Some(leader) = redirect {
            let (request, outcome) = (number, Outcome::NotLeader(leader));
            return self.packets.add(from, Said::Answered { request, outcome });
        }
        let request = FOREIGN | self.served.next;
        self.served.next += 1;
        let deadline_ms = deadline.map_or(u64::MAX, |it| it.for_process(self.process.token));
        let open = Open {
            origin: from,
            number,
            deadline_ms,
        };
        self.served.open.insert(request, open);
        match kind {
            RequestKind::Write => {
                let input = Input::Propose {
                    request,
                    payloads: [asked.payload].into_iter().chain(more).collect(),
                    at_least: asked.at_least,
                    deadline_ms,
                };
                self.step_range(now, range, input, out);
            }
            RequestKind::Call => out.push(NodeEffect::Call(Call {
                request,
                range,
                payload: asked.payload,
                origin: term.map(|term| Origin {
                    node: from,
                    request: number,
                    term,
                }),
            })),
        }
    }

    /// The deadline of a [`Call`] in progress, by the monotonic clock.
    pub fn deadline_of(&self, call: RequestId) -> u64 {
        self.served
            .open
            .get(call)
            .map_or(0, |open| open.deadline_ms)
    }

    pub(super) fn take_extension(&mut self, from: NodeId, number: RequestId, deadline: Deadline) {
        for (_, open) in self.served.open.iter_mut() {
            if (open.origin, open.number) == (from, number) {
                open.deadline_ms = (open.deadline_ms).max(deadline.for_process(self.process.token));
            }
        }
    }

    /// Reports on requests whose answers are late. One that is not in progress was lost, or its answer was.
    pub(super) fn take_inquiry(&mut self, now: Now, from: NodeId, inquiry: Inquiry) {
        let open = self
            .served
            .open
            .iter()
            .filter(|(_, open)| open.origin == from);
        let open: SortedSet<RequestId> = open.map(|(_, open)| open.number).collect();
        let replica = self.ranges.get(&inquiry.range);
        let last = replica
            .filter(|replica| replica.is_leader() && Some(replica.term()) == inquiry.term)
            .map(|replica| replica.last().index);
        for request in inquiry.requests {
            let status = match last {
                _ if open.contains(&request) => RequestStatus::InProgress,
                Some(last) => {
                    self.served.barred.insert((from, request), now.monotonic_ms);
                    RequestStatus::Ended { last }
                }
                None => continue,
            };
            self.packets.add(from, Said::Status { request, status });
        }
    }

    /// Answers a client of this node, or the node that forwarded the request.
    pub(super) fn answer(
        &mut self,
        request: RequestId,
        outcome: Outcome,
        out: &mut Vec<NodeEffect>,
    ) {
        match self.served.open.remove(request) {
            Some(Open {
                origin,
                number: request,
                ..
            }) => self
                .packets
                .add(origin, Said::Answered { request, outcome }),
            None => out.push(NodeEffect::Reply { request, outcome }),
        }
    }
}
