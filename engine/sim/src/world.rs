//! What all machines share: time, the queue of events, the network, and the checks that observe.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::sync::Arc;
use std::time::Duration;

use super::TestRuntime;
use super::digest::Digest;
use super::faults::Fault;
use super::growth;
use super::invariants::Invariants;
use super::network::Network;
use super::setup::Setup;
use super::wire::Gathered;
use trilith_cluster::ring::effect::Outcome;
use trilith_cluster::ring::entry::EntryExt as _;
use trilith_cluster::ring::message::{Body, Message};
use trilith_cluster::ring::node::{Packet, Said};
use trilith_cluster::ring::{LogId, NodeId, RangeId, RequestId};
use trilith_redis::command::Reply;
use trilith_store::Runtime;
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;

/// Times are multiples of this, so that events at about the same time arrive at once, as they do at a busy host.
const GRAIN_US: u64 = 250;

/// An event that is due at some time.
#[derive(Debug)]
pub(super) enum Event {
    /// A packet arrives.
    Packet { place: usize, packet: Packet },
    /// A process starts.
    Boot { place: usize, life: u64 },
    /// A client takes its next step.
    Client { client: usize, serial: u64 },
    /// A client gives up waiting.
    TimeOut { client: usize, serial: u64 },
    /// An answer reaches its client.
    Answer {
        client: usize,
        serial: u64,
        answer: Box<Answer>,
    },
    /// The clients of applications take their next steps.
    Apps,
    /// A fault begins.
    Strike(usize),
    /// A fault ends.
    Relent(usize),
    /// The operator checks the cluster.
    Steward,
}

/// A client's answer from a node.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Reply(Reply),
    /// This machine's node leads the range.
    Moved(usize),
    /// No process accepted the connection: the request had no effect.
    Refused,
    /// The connection broke.
    Gone,
}

struct Scheduled {
    at_us: u64,
    serial: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// The earliest event is the greatest, as the heap takes the greatest first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at_us, other.serial).cmp(&(self.at_us, self.serial))
    }
}

/// See the module.
pub(super) struct World {
    pub(super) setup: Setup,
    pub(super) runtime: TestRuntime,
    pub(super) now_us: u64,
    queue: BinaryHeap<Scheduled>,
    serial: u64,
    pub(super) network: Network,
    /// Random delays of disks, ticks and clients' links.
    pub(super) random: Random,
    pub(super) digest: Digest,
    pub(super) invariants: Invariants,
    /// By node, its machine; a node whose disk is lost has none.
    pub(super) places: SortedMap<NodeId, usize>,
    /// The output of nodes.
    pub(super) gathered: Arc<Gathered>,
    /// Ranges of forwarded writes, by the node that asked and its request.
    forwarded: SortedMap<(NodeId, RequestId), RangeId>,
    /// Replicas that were begun on nodes that joined their ranges, and bytes of snapshots that were read for them.
    pub(super) begun: u64,
    pub(super) moved_bytes: u64,
    /// The schedule of this run.
    pub(super) faults: Vec<Fault>,
}

impl World {
    pub(super) fn new(setup: Setup) -> Self {
        let mut random = Random::new(setup.seed);
        let runtime = TestRuntime::new(random.next());
        let faults = setup.faults_to_come();
        Self {
            runtime,
            now_us: 0,
            queue: BinaryHeap::new(),
            serial: 0,
            network: Network::new(setup.nodes + growth::SPARE_MACHINES, random.fork()),
            random: random.fork(),
            digest: Digest::default(),
            invariants: Invariants::new(setup.promises()),
            places: SortedMap::new(),
            gathered: Arc::new(Gathered::listening()),
            forwarded: SortedMap::new(),
            begun: 0,
            moved_bytes: 0,
            faults,
            setup,
        }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.now_us / 1000
    }

    /// Schedules an event after a delay.
    pub(super) fn after(&mut self, delay_us: u64, event: Event) {
        self.at(self.now_us + delay_us, event);
    }

    pub(super) fn at(&mut self, at_us: u64, event: Event) {
        let at_us = at_us.max(self.now_us + 1).next_multiple_of(GRAIN_US);
        self.serial += 1;
        let serial = self.serial;
        self.queue.push(Scheduled {
            at_us,
            serial,
            event,
        });
    }

    /// Sends an answer to a client after a delay.
    pub(super) fn tell(&mut self, client: usize, serial: u64, delay_us: u64, answer: Answer) {
        let answer = Box::new(answer);
        self.after(
            delay_us,
            Event::Answer {
                client,
                serial,
                answer,
            },
        );
    }

    /// When the next event is due, here or in a node.
    pub(super) fn next_at(&self) -> Option<u64> {
        let queued = self.queue.peek().map(|scheduled| scheduled.at_us);
        let timer = self.runtime.next_timer();
        let timer_us = timer.map(|due| (due.as_nanos().div_ceil(1_000)) as u64);
        let timer_us = timer_us.map(|due_us| due_us.next_multiple_of(GRAIN_US));
        queued.into_iter().chain(timer_us).min()
    }

    /// The next event that is due now, if any.
    pub(super) fn due(&mut self) -> Option<Event> {
        if self.queue.peek()?.at_us > self.now_us {
            return None;
        }
        self.queue.pop().map(|scheduled| scheduled.event)
    }

    /// Lets time pass, and runs the nodes meanwhile.
    pub(super) fn pass_to(&mut self, at_us: u64) {
        let by = Duration::from_micros(at_us).saturating_sub(self.runtime.monotonic());
        self.runtime.advance(by);
        self.now_us = at_us;
        self.invariants.set_now(at_us / 1000);
    }

    pub(super) fn send(&mut self, from: usize, packet: Packet) {
        let Some(&to) = self.places.get(&packet.to) else {
            return;
        };
        note_packet(&mut self.digest, self.now_us, &packet);
        self.look_into(&packet);
        let mut arrivals = Vec::new();
        self.network
            .send(self.now_us, from, to, packet, &mut |at, to, packet| {
                arrivals.push((at, to, packet))
            });
        self.deliver(arrivals);
    }

    /// A write that a leader reports as done to another node's client must be applied.
    fn look_into(&mut self, packet: &Packet) {
        for said in &packet.said {
            match said {
                Said::Asked(asked) => {
                    let asker = (packet.from, asked.request);
                    self.forwarded.insert(asker, asked.range);
                }
                Said::Answered { request, outcome } => {
                    let range = self.forwarded.remove(&(packet.to, *request));
                    if let (Some(range), Outcome::Done { at, .. }) = (range, outcome) {
                        self.invariants.acknowledged(range, *at);
                    }
                }
                _ => {}
            }
        }
    }

    pub(super) fn deliver(&mut self, arrivals: Vec<(u64, usize, Packet)>) {
        for (at_us, place, packet) in arrivals {
            self.at(at_us, Event::Packet { place, packet });
        }
    }

    /// Ends a network fault.
    pub(super) fn clear(&mut self, front: u64) {
        let mut arrivals = Vec::new();
        self.network.end(front, self.now_us, &mut |at, to, packet| {
            arrivals.push((at, to, packet))
        });
        self.deliver(arrivals);
    }

    /// Ends all network faults.
    pub(super) fn clear_up(&mut self) {
        let mut arrivals = Vec::new();
        self.network.heal(self.now_us, &mut |at, to, packet| {
            arrivals.push((at, to, packet))
        });
        self.deliver(arrivals);
    }
}

pub(super) fn note_packet(digest: &mut Digest, now_us: u64, packet: &Packet) {
    digest.add_all([now_us, packet.from.0, packet.to.0, packet.said.len() as u64]);
    for said in &packet.said {
        match said {
            Said::Replica(message) => note_message(digest, message),
            Said::Asked(asked) => digest.add_all([1, asked.request, u64::from(asked.range)]),
            Said::Answered { request, .. } => digest.add_all([2, *request]),
            Said::Map(_) | Said::Greeting => digest.add(3),
            // These are left out of the digest.
            Said::Led(_) | Said::Quota(_) | Said::AskedToRead(_) | Said::AnsweredRead { .. } => {}
            Said::Probe(range, member) => {
                let LogId { term, index } = member.incarnation;
                digest.add_all([4, u64::from(*range), term, index])
            }
        }
    }
}

fn note_message(digest: &mut Digest, message: &Message) {
    digest.add_all([
        u64::from(message.range),
        message.term,
        message.body.name().len() as u64,
    ]);
    match &message.body {
        Body::Append(append) => {
            let last = append
                .entries
                .last()
                .map_or(append.before, |entry| entry.id());
            digest.add_all([
                append.before.index,
                last.index,
                last.term,
                append.commit,
                append.round,
            ]);
        }
        Body::Report(report) => {
            let missing = report.missing.map_or(0, |missing| missing.behind + 1);
            digest.add_all([
                report.stored,
                report.applied,
                report.round,
                missing,
                report.wall_ms,
            ]);
        }
        Body::Ballot { asked, granted, .. } => digest.add_all([*asked, u64::from(*granted)]),
        Body::Chunk(chunk) => {
            digest.add_all([chunk.head.at.index, chunk.number, chunk.bytes.len() as u64])
        }
        _ => {}
    }
}
