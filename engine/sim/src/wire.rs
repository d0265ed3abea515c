//! The output of a simulated cluster's nodes, gathered until the simulator takes it: packets, events, results.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::TestRuntime;
use trilith_cluster::ring::driver::{Driver, Exchange, Observer, Transport};
use trilith_cluster::ring::effect::{Effect, Input, Record};
use trilith_cluster::ring::entry::Entry;
use trilith_cluster::ring::meta::Map;
use trilith_cluster::ring::node::Packet;
use trilith_cluster::ring::replica::Recovered;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId};
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedSet;
use trilith_store::{ErrorKind, FaultyStorage, Result};

/// The same node as in a server, on a simulated disk and network.
pub(super) type Node = Driver<FaultyStorage, TestRuntime>;

/// One output of a process.
pub(super) enum Said {
    Packet(Packet),
    Event(RangeId, Event),
    /// The exchange between a replica and its driver, if that is observed. First: the store found it, or it begins.
    Restored(Box<Recovered>),
    Begun(RangeId),
    /// It appends records to the log, and they are durable.
    Logs(RangeId, u64, Vec<Record>),
    Settled(RangeId, u64),
    /// It applies entries, and has applied them.
    Applies(RangeId, Vec<Arc<Entry>>),
    Applied(RangeId, LogId, Vec<(Index, Reply)>),
    /// This many bytes of its state were read for another replica.
    Copied(usize),
    /// The process has started, or failed to.
    Started(Result<Node>),
    /// A client's request has an answer.
    Answered(u64, Reply),
    /// The outcome of a proposal.
    Proposed(u64, std::result::Result<(), ErrorKind>),
}

/// Shared by all processes of a cluster.
#[derive(Default)]
pub(super) struct Gathered {
    /// The exchange between replicas and their drivers is observed, too.
    listens: bool,
    /// Machine, process and output.
    said: Mutex<Vec<(usize, u64, Said)>>,
    /// Nodes that can be connected to.
    up: Mutex<SortedSet<NodeId>>,
}

impl Gathered {
    /// Also gathers the exchange between replicas and their drivers.
    pub(super) fn listening() -> Self {
        Self {
            listens: true,
            ..Self::default()
        }
    }

    pub(super) fn take(&self) -> Vec<(usize, u64, Said)> {
        std::mem::take(&mut *self.said.lock())
    }

    pub(super) fn set_up(&self, node: NodeId, up: bool) {
        match up {
            true => self.up.lock().insert(node),
            false => self.up.lock().remove(&node),
        };
    }
}

/// One process of a machine, as the sender of its output.
#[derive(Clone)]
pub(super) struct Wire {
    gathered: Arc<Gathered>,
    place: usize,
    life: u64,
}

impl Wire {
    pub(super) fn new(gathered: &Arc<Gathered>, place: usize, life: u64) -> Self {
        Self {
            gathered: Arc::clone(gathered),
            place,
            life,
        }
    }

    pub(super) fn say(&self, said: Said) {
        let mut all = self.gathered.said.lock();
        all.push((self.place, self.life, said));
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "life {} of machine {}", self.life, self.place + 1)
    }
}

impl Transport for Wire {
    fn send(&self, packet: Packet) {
        self.say(Said::Packet(packet));
    }

    fn learn(&self, _map: &Map) {}

    /// A process that has ended refuses connections; one that is out of reach does not answer.
    fn is_cut(&self, node: NodeId) -> bool {
        !self.gathered.up.lock().contains(&node)
    }
}

impl Observer for Wire {
    fn saw(&self, range: RangeId, event: Event) {
        // If exchanges are observed, the event was reported there, in its order.
        if !self.gathered.listens {
            self.say(Said::Event(range, event));
        }
    }

    fn exchanged(&self, range: RangeId, exchange: Exchange<'_>) {
        if !self.gathered.listens {
            return;
        }
        self.say(match exchange {
            Exchange::Restored(recovered) => Said::Restored(Box::new(recovered.clone())),
            Exchange::Begun(_) => Said::Begun(range),
            Exchange::Effect(Effect::Append {
                append, records, ..
            }) => Said::Logs(range, *append, records.clone()),
            Exchange::Effect(Effect::Apply(entries)) => Said::Applies(range, entries.clone()),
            Exchange::Input(Input::Settled { append }) => Said::Settled(range, *append),
            Exchange::Input(Input::Applied { upto, replies }) => {
                Said::Applied(range, *upto, replies.clone())
            }
            Exchange::Input(Input::SnapshotRead { bytes, .. }) => Said::Copied(bytes.len()),
            // The exchanges report these in full.
            Exchange::Effect(Effect::Trace(
                Event::Sent { .. }
                | Event::Appended { .. }
                | Event::Stored { .. }
                | Event::Acked { .. }
                | Event::Applied { .. },
            )) => return,
            Exchange::Effect(Effect::Trace(event)) => Said::Event(range, event.clone()),
            Exchange::Effect(_) | Exchange::Input(_) => return,
        });
    }
}
