//! The options of a driver, and the interface to its network.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::data_limit::DataLimit;
use crate::ring::effect::{Effect, Input};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::lineage::{LastSeenRun, Lineage};
use crate::ring::membership::Member;
use crate::ring::meta::ClusterMap;
use crate::ring::mux::Packet;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{self, RecoveredReplica};
use crate::ring::trace::Event;
use trilith_redis::Mode;
use trilith_redis::command::{SEMANTICS, Task};
use trilith_store::sorted::SortedMap;
use trilith_store::{MaybeSend, MaybeSync, db};

/// Delivers packets to other nodes. A transport may lose, delay or duplicate packets, but must not block or call the
/// driver.
pub trait Transport: MaybeSend + MaybeSync + 'static {
    /// Sends a packet to its destination node.
    fn send(&self, packet: Packet);

    /// Updates the members and their addresses. Called whenever the cluster map changes.
    fn on_map_change(&self, map: &ClusterMap);

    /// Persists a cluster map for the next start ([`Driver::restore_map`](crate::ring::driver::Driver::restore_map)).
    /// Completes once the map is durable; only then does the node use and propagate it.
    fn persist_map(&self, _map: &ClusterMap) -> Pin<Box<dyn Task>> {
        Box::pin(async {})
    }

    /// Whether the connection to a node is broken and not yet re-established, so that packets to it are lost.
    fn is_disconnected(&self, _node: NodeId) -> bool {
        false
    }

    /// Returns this node's client address, if the transport has discovered it. Used when [`DriverOptions::address`] has no
    /// host.
    fn own_address(&self) -> Option<String> {
        None
    }

    /// Returns the newest [`SEMANTICS`] that another node is known to support. The default suits a transport whose nodes
    /// all run the same version.
    fn semantics_of(&self, _node: NodeId) -> u8 {
        SEMANTICS
    }

    /// The oldest semantics version of nodes that the transport admits.
    fn oldest_semantics(&self) -> u8 {
        SEMANTICS
    }
}

/// A transport that drops all packets, for a node that is only restored or read from.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _packet: Packet) {}

    fn on_map_change(&self, _map: &ClusterMap) {}

    fn is_disconnected(&self, _node: NodeId) -> bool {
        true
    }
}

/// Observes a running node, for example to visualise it.
pub trait Observer: fmt::Debug + MaybeSend + MaybeSync {
    /// Called for each event of a local replica, in order. Must return quickly and must not call the driver.
    fn on_event(&self, range: RangeId, event: Event);

    /// Called for each input to a replica and each action that it requests, for checkers that track logs and states entry
    /// by entry. Runs under the replica's lock, with the same restrictions as [`Self::on_event`].
    fn on_interaction(&self, _range: RangeId, _interaction: ReplicaInteraction<'_>) {}
}

/// An interaction between a replica and its driver.
#[derive(Clone, Copy, Debug)]
pub enum ReplicaInteraction<'a> {
    /// The replica was loaded from the store at startup.
    Restored(&'a RecoveredReplica),
    /// A new, empty replica was created.
    Created(Member),
    /// An action that the replica requests, such as an append or a message.
    Effect(&'a Effect),
    /// An input to the replica.
    Input(&'a Input),
}

/// The options of a driver.
#[derive(Clone, Debug)]
pub struct DriverOptions {
    /// Options for opening the store.
    pub store: db::Options,
    /// Replication options. They should be the same on all nodes.
    pub ring: replica::Options,
    /// The node's client address, as host and port. Without a host (`:6379`), the transport must discover it.
    pub address: String,
    /// The node's failure domain, such as a machine, rack or data centre.
    pub zone: String,
    /// The node's share of the data, relative to other nodes.
    pub weight: u32,
    /// How the node starts if its store belongs to no cluster.
    pub start: StartMode,
    /// The mode of the cluster that the node bootstraps by itself or joins. A store that has had replicas keeps its own
    /// mode.
    pub mode: Mode,
    /// Options for detecting and repairing failures.
    pub health: HealthOptions,
    /// The number of shards that the node's ranges are divided among, normally one per processor.
    pub shards: usize,
    /// The interval between scrubs. Each scrub compares the replicas' digests for the next locally led range.
    pub scrub_interval: Duration,
    /// Bytes of WAL retained on disk, so that a returning replica can catch up without a snapshot.
    pub wal_retention: u64,
    /// The initial data limit, until [another is set](crate::ring::driver::Driver::set_data_limit).
    pub data_limit: DataLimit,
    /// The approximate size of each part of a snapshot.
    pub snapshot_part_bytes: usize,
    /// Receives the replicas' events: all of them if [`replica::Options::trace`] is set, otherwise only those that need an
    /// operator's attention.
    pub observer: Option<Arc<dyn Observer>>,
}

impl DriverOptions {
    /// The defaults for a node with this address.
    pub fn new(address: impl Into<String>, start: StartMode) -> Self {
        Self {
            store: db::Options::default(),
            ring: replica::Options::default(),
            address: address.into(),
            zone: String::new(),
            weight: 1,
            start,
            mode: Mode::Cluster,
            health: HealthOptions::default(),
            shards: 1,
            // Scrubs all 256 ranges in about ten minutes.
            scrub_interval: Duration::from_millis(2_500),
            wal_retention: 1 << 30,
            data_limit: DataLimit::default(),
            snapshot_part_bytes: 256 << 10,
            observer: None,
        }
    }
}

/// The options for a node's health and that of its peers (rules 16, 18 and 19).
#[derive(Clone, Debug)]
pub struct HealthOptions {
    /// Whether a new node replaces a dead member with the same address. The address must then include a host.
    pub replaces_predecessor: bool,
    /// The history of starts on the data directory, including this one; see
    /// [`OpenedStore::record_start`](crate::ring::driver::OpenedStore::record_start). Empty if the host does not persist it.
    pub lineage: Lineage,
    /// The last result of [`Driver::last_seen_runs`](crate::ring::driver::Driver::last_seen_runs) before this start.
    pub last_seen_runs: SortedMap<NodeId, LastSeenRun>,
    /// How long one disk operation may take before the disk counts as stalled.
    pub stall_timeout: Duration,
}

impl Default for HealthOptions {
    fn default() -> Self {
        Self {
            replaces_predecessor: false,
            lineage: Lineage::default(),
            last_seen_runs: SortedMap::new(),
            stall_timeout: Duration::from_secs(5),
        }
    }
}

/// The startup action of a node whose store belongs to no cluster.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "one value per node")]
pub enum StartMode {
    /// Bootstraps a single-node cluster.
    Bootstrap {
        /// The cluster's quorums, which apply as soon as there are enough nodes.
        quorum: Quorum,
    },
    /// Bootstraps a cluster with the other members of `map`, each of which must start with the same map.
    BootstrapWithPeers {
        /// The initial members and their ranges.
        map: ClusterMap,
    },
    /// Joins an existing cluster.
    Join {
        /// Nodes of the cluster, whose addresses the transport must have.
        contacts: Vec<NodeId>,
    },
}
