//! The output of a simulated cluster's nodes, queued until the event loop handles it: packets, events and results.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::TestRuntime;
use trilith_cluster::ring::driver::{Driver, Observer, ReplicaInteraction, Transport};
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

/// The server's node type, on a simulated disk and network.
pub(super) type Node = Driver<FaultyStorage, TestRuntime>;

/// One output of a process.
pub(super) enum Output {
    Packet(Packet),
    Event(RangeId, Event),
    /// The replica was recovered when the store was opened. This variant and the following ones through `SnapshotRead` trace
    /// a replica's inputs and effects, and are emitted only with `observes_replicas`.
    Restored(Box<RecoveredReplica>),
    Created(RangeId),
    /// The replica appends records to its log; `Persisted` follows when they are durable.
    Append(RangeId, u64, Vec<Record>),
    Persisted(RangeId, u64),
    /// The replica starts to apply entries; `Applied` follows when it has.
    Apply(RangeId, Vec<Arc<Entry>>),
    Applied(RangeId, LogId, Vec<(Index, Reply)>),
    /// The number of bytes that were read for a snapshot.
    SnapshotRead(usize),
    /// The process has started, or failed to.
    Started(Result<Node>),
    /// The reply to a client's request.
    Replied(u64, Reply),
    /// The outcome of a proposal.
    Proposed(u64, std::result::Result<(), ErrorKind>),
}

/// The output queue and connection state that all processes of a cluster share.
pub(super) struct Outputs {
    /// Whether each replica's inputs and effects are also reported.
    observes_replicas: bool,
    /// The machine index and incarnation of the sender, and its output.
    queue: Mutex<Vec<(usize, u64, Output)>>,
    /// Nodes that accept connections.
    listening: Mutex<SortedSet<NodeId>>,
    /// Pairs of a machine and a node to which it has no connection, although the node may be up.
    disconnected: Mutex<Vec<(usize, NodeId)>>,
}

impl Outputs {
    pub(super) fn new(observes_replicas: bool) -> Self {
        Self {
            observes_replicas,
            queue: Mutex::default(),
            listening: Mutex::default(),
            disconnected: Mutex::default(),
        }
    }

    pub(super) fn take(&self) -> Vec<(usize, u64, Output)> {
        std::mem::take(&mut *self.queue.lock())
    }

    pub(super) fn set_listening(&self, node: NodeId, up: bool) {
        match up {
            true => self.listening.lock().insert(node),
            false => self.listening.lock().remove(&node),
        };
    }

    pub(super) fn set_connected(&self, index: usize, node: NodeId, is_connected: bool) {
        let mut disconnected = self.disconnected.lock();
        disconnected.retain(|&pair| pair != (index, node));
        disconnected.extend((!is_connected).then_some((index, node)));
    }
}

/// The transport and observer of one process, which queue its output.
#[derive(Clone)]
pub(super) struct SimTransport {
    outputs: Arc<Outputs>,
    index: usize,
    incarnation: u64,
}

impl SimTransport {
    pub(super) fn new(outputs: &Arc<Outputs>, index: usize, incarnation: u64) -> Self {
        Self {
            outputs: Arc::clone(outputs),
            index,
            incarnation,
        }
    }

    pub(super) fn emit(&self, output: Output) {
        let mut queue = self.outputs.queue.lock();
        queue.push((self.index, self.incarnation, output));
    }
}

impl fmt::Debug for SimTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "life {} of machine {}", self.incarnation, self.index + 1)
    }
}

impl Transport for SimTransport {
    fn send(&self, packet: Packet) {
        self.emit(Output::Packet(packet));
    }

    fn on_map_change(&self, _map: &ClusterMap) {}

    /// A process that has ended refuses connections, whereas one that is merely unreachable does not respond.
    fn is_disconnected(&self, node: NodeId) -> bool {
        !self.outputs.listening.lock().contains(&node)
            || (self.outputs.disconnected.lock()).contains(&(self.index, node))
    }
}

impl Observer for SimTransport {
    fn on_event(&self, range: RangeId, event: Event) {
        // Otherwise `on_interaction` has already reported the event, in order with the replica's inputs and effects.
        if !self.outputs.observes_replicas {
            self.emit(Output::Event(range, event));
        }
    }

    fn on_interaction(&self, range: RangeId, interaction: ReplicaInteraction<'_>) {
        if !self.outputs.observes_replicas {
            return;
        }
        self.emit(match interaction {
            ReplicaInteraction::Restored(recovered) => {
                Output::Restored(Box::new(recovered.clone()))
            }
            ReplicaInteraction::Created(_) => Output::Created(range),
            ReplicaInteraction::Effect(Effect::Append {
                append, records, ..
            }) => Output::Append(range, *append, records.clone()),
            ReplicaInteraction::Effect(Effect::Apply(entries)) => {
                Output::Apply(range, entries.clone())
            }
            ReplicaInteraction::Input(Input::Persisted { append }) => {
                Output::Persisted(range, *append)
            }
            ReplicaInteraction::Input(Input::Applied { upto, replies }) => {
                Output::Applied(range, *upto, replies.clone())
            }
            ReplicaInteraction::Input(Input::SnapshotRead { bytes, .. }) => {
                Output::SnapshotRead(bytes.len())
            }
            // Skip these trace events: the inputs and effects above report the same in more detail.
            ReplicaInteraction::Effect(Effect::Trace(
                Event::Sent { .. }
                | Event::Appended { .. }
                | Event::Stored { .. }
                | Event::Acked { .. }
                | Event::Applied { .. },
            )) => return,
            ReplicaInteraction::Effect(Effect::Trace(event)) => Output::Event(range, event.clone()),
            ReplicaInteraction::Effect(_) | ReplicaInteraction::Input(_) => return,
        });
    }
}
