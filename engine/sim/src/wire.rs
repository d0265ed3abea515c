//! The output of a simulated cluster's nodes, queued until the event loop handles it: packets, events and results.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::TestRuntime;
use trilith_cluster::ring::driver::{Driver, Exchange, Observer, Transport};
use trilith_cluster::ring::effect::{Effect, Input, Record};
use trilith_cluster::ring::entry::Entry;
use trilith_cluster::ring::meta::ClusterMap;
use trilith_cluster::ring::mux::Packet;
use trilith_cluster::ring::replica::RecoveredReplica;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, LogId, NodeId, RangeId};
use trilith_redis::command::Reply;
use trilith_store::sorted::SortedSet;
use trilith_store::{ErrorKind, FaultyStorage, Result};

/// The same node as in a server, on a simulated disk and network.
pub(super) type Node = Driver<FaultyStorage, TestRuntime>;

/// One output of a process.
pub(super) enum Output {
    Packet(Packet),
    Event(RangeId, Event),
    /// The exchange between a replica and its driver, if that is observed. First: the store found it, or it begins.
    Restored(Box<RecoveredReplica>),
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
pub(super) struct Outputs {
    /// The exchange between replicas and their drivers is observed, too.
    observes_replicas: bool,
    /// Machine, process and output.
    queue: Mutex<Vec<(usize, u64, Output)>>,
    /// Nodes that can be connected to.
    up: Mutex<SortedSet<NodeId>>,
    /// Machines, each with a node to which it has no connection although that may be up.
    unconnected: Mutex<Vec<(usize, NodeId)>>,
}

impl Outputs {
    pub(super) fn new(observes_replicas: bool) -> Self {
        Self {
            observes_replicas,
            queue: Mutex::default(),
            up: Mutex::default(),
            unconnected: Mutex::default(),
        }
    }

    pub(super) fn take(&self) -> Vec<(usize, u64, Output)> {
        std::mem::take(&mut *self.queue.lock())
    }

    pub(super) fn set_up(&self, node: NodeId, up: bool) {
        match up {
            true => self.up.lock().insert(node),
            false => self.up.lock().remove(&node),
        };
    }

    pub(super) fn set_connected(&self, index: usize, node: NodeId, is_connected: bool) {
        let mut unconnected = self.unconnected.lock();
        unconnected.retain(|&pair| pair != (index, node));
        unconnected.extend((!is_connected).then_some((index, node)));
    }
}

/// One process of a machine, as the sender of its output.
#[derive(Clone)]
pub(super) struct Wire {
    outputs: Arc<Outputs>,
    index: usize,
    life: u64,
}

impl Wire {
    pub(super) fn new(outputs: &Arc<Outputs>, index: usize, life: u64) -> Self {
        Self {
            outputs: Arc::clone(outputs),
            index,
            life,
        }
    }

    pub(super) fn emit(&self, output: Output) {
        let mut all = self.outputs.queue.lock();
        all.push((self.index, self.life, output));
    }
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "life {} of machine {}", self.life, self.index + 1)
    }
}

impl Transport for Wire {
    fn send(&self, packet: Packet) {
        self.emit(Output::Packet(packet));
    }

    fn on_map_change(&self, _map: &ClusterMap) {}

    /// A process that has ended refuses connections; one that is out of reach does not answer.
    fn is_disconnected(&self, node: NodeId) -> bool {
        !self.outputs.up.lock().contains(&node)
            || (self.outputs.unconnected.lock()).contains(&(self.index, node))
    }
}

impl Observer for Wire {
    fn on_event(&self, range: RangeId, event: Event) {
        // If exchanges are observed, the event was reported there, in its order.
        if !self.outputs.observes_replicas {
            self.emit(Output::Event(range, event));
        }
    }

    fn on_exchange(&self, range: RangeId, exchange: Exchange<'_>) {
        if !self.outputs.observes_replicas {
            return;
        }
        self.emit(match exchange {
            Exchange::Restored(recovered) => Output::Restored(Box::new(recovered.clone())),
            Exchange::Created(_) => Output::Begun(range),
            Exchange::Effect(Effect::Append {
                append, records, ..
            }) => Output::Logs(range, *append, records.clone()),
            Exchange::Effect(Effect::Apply(entries)) => Output::Applies(range, entries.clone()),
            Exchange::Input(Input::Persisted { append }) => Output::Settled(range, *append),
            Exchange::Input(Input::Applied { upto, replies }) => {
                Output::Applied(range, *upto, replies.clone())
            }
            Exchange::Input(Input::SnapshotRead { bytes, .. }) => Output::Copied(bytes.len()),
            // The exchanges report these in full.
            Exchange::Effect(Effect::Trace(
                Event::Sent { .. }
                | Event::Appended { .. }
                | Event::Stored { .. }
                | Event::Acked { .. }
                | Event::Applied { .. },
            )) => return,
            Exchange::Effect(Effect::Trace(event)) => Output::Event(range, event.clone()),
            Exchange::Effect(_) | Exchange::Input(_) => return,
        });
    }
}
