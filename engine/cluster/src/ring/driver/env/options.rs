//! The options of a driver, and the interface to its network.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use super::data_limit::DataLimit;
use crate::ring::effect::{Effect, Input};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::lineage::{Lineage, Sighting};
use crate::ring::membership::Member;
use crate::ring::meta::Map;
use crate::ring::node::Packet;
use crate::ring::quorum::Quorum;
use crate::ring::replica::{self, Recovered};
use crate::ring::trace::Event;
use trilith_redis::Mode;
use trilith_redis::command::{SEMANTICS, Task};
use trilith_store::sorted::SortedMap;
use trilith_store::{MaybeSend, MaybeSync, db};

/// Carries packets to other nodes. May lose, delay and duplicate them; must neither block nor call the driver.
pub trait Transport: MaybeSend + MaybeSync + 'static {
    /// Sends a packet to the node that it names.
    fn send(&self, packet: Packet);

    /// The members and their addresses: called whenever the map has changed.
    fn learn(&self, map: &Map);

    /// Has the host remember a map, so that the node knows it when it is started again
    /// ([`Driver::remind`](crate::ring::driver::Driver::remind)). Ready when it is durable: only then does the node go by it, and
    /// tell other nodes of it.
    fn keep(&self, _map: &Map) -> Pin<Box<dyn Task>> {
        Box::pin(async {})
    }

    /// Whether the connection to a node has broken and there is no new one yet: what is sent to it now does not arrive.
    fn is_cut(&self, _node: NodeId) -> bool {
        false
    }

    /// Where this node's clients reach it, if the transport has found that out. Asked for where
    /// [`DriverOptions::address`] leaves the host open.
    fn own_address(&self) -> Option<String> {
        None
    }

    /// The newest [`SEMANTICS`] that another node has shown to know. The default suits a transport whose nodes all run
    /// the same program.
    fn semantics_of(&self, _node: NodeId) -> u8 {
        SEMANTICS
    }

    /// The oldest semantics of nodes that the transport admits.
    fn oldest_semantics(&self) -> u8 {
        SEMANTICS
    }
}

/// The transport of a node that is only restored or read from.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _packet: Packet) {}

    fn learn(&self, _map: &Map) {}

    fn is_cut(&self, _node: NodeId) -> bool {
        true
    }
}

/// Observes a running node, for example to draw it.
pub trait Observer: fmt::Debug + MaybeSend + MaybeSync {
    /// Called for each event of a replica on this node, in their order; must return soon, and never call the driver
    /// back.
    fn saw(&self, range: RangeId, event: Event);

    /// Called for each exchange between a replica and its driver: for checks that follow logs and states entry by
    /// entry. Runs under the replica's lock, and under the same conditions.
    fn exchanged(&self, _range: RangeId, _exchange: Exchange<'_>) {}
}

/// What passes between a replica and its driver.
#[derive(Clone, Copy, Debug)]
pub enum Exchange<'a> {
    /// The store had the replica when it was opened.
    Restored(&'a Recovered),
    /// The replica begins here, and holds nothing yet.
    Begun(Member),
    /// An effect that the replica asks for.
    Effect(&'a Effect),
    /// An input that the replica takes.
    Input(&'a Input),
}

/// The options of a driver.
#[derive(Clone, Debug)]
pub struct DriverOptions {
    /// How its store is opened.
    pub store: db::Options,
    /// How its ranges behave. All nodes should have the same options.
    pub ring: replica::Options,
    /// Where its clients reach it: host and port. Without a host (`:6379`) the transport has to find that out.
    pub address: String,
    /// Its failure domain: a machine, a rack, a data centre.
    pub zone: String,
    /// Its share of the data, relative to that of other nodes.
    pub weight: u32,
    /// What it does if its store belongs to no cluster.
    pub start: Start,
    /// The mode of the cluster that it founds alone or joins. A store that has had replicas keeps its own mode.
    pub mode: Mode,
    /// How it detects and repairs failures.
    pub health: HealthOptions,
    /// Shards that its ranges are divided among: as many as there are processors.
    pub shards: usize,
    /// Time between the scrub of one range that it leads and that of the next.
    pub scrub_every: Duration,
    /// Bytes of the log that are retained on disk, so that a replica that was away needs no snapshot.
    pub wal_retention: u64,
    /// The limit of its data, until [another is set](crate::ring::driver::Driver::set_data_limit).
    pub data_limit: DataLimit,
    /// About how many bytes a part of a snapshot has.
    pub part_bytes: usize,
    /// Observes its ranges: all events if [`replica::Options::trace`] is set, otherwise those that operators have to know
    /// of.
    pub observer: Option<Arc<dyn Observer>>,
}

impl DriverOptions {
    /// The defaults for a node with this address.
    pub fn new(address: impl Into<String>, start: Start) -> Self {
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
            // All 256 ranges in about ten minutes.
            scrub_every: Duration::from_millis(2_500),
            wal_retention: 1 << 30,
            data_limit: DataLimit::default(),
            part_bytes: 256 << 10,
            observer: None,
        }
    }
}

/// The options for a node's health and that of its peers (rules 16, 18 and 19).
#[derive(Clone, Debug)]
pub struct HealthOptions {
    /// Whether, as a new node, it replaces a dead member that has its address, which must then name a host.
    pub replaces: bool,
    /// The starts on its data directory, with this one: see [`Opened::record_start`](crate::ring::driver::Opened::record_start).
    /// Empty if the host does not keep them.
    pub lineage: Lineage,
    /// What [`Driver::sightings`](crate::ring::driver::Driver::sightings) last returned before this start.
    pub sightings: SortedMap<NodeId, Sighting>,
    /// How long one disk operation may take before the disk counts as stalled.
    pub stall_timeout: Duration,
}

impl Default for HealthOptions {
    fn default() -> Self {
        Self {
            replaces: false,
            lineage: Lineage::default(),
            sightings: SortedMap::new(),
            stall_timeout: Duration::from_secs(5),
        }
    }
}

/// What a node does if its store belongs to no cluster.
#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "a node has one")]
pub enum Start {
    /// It founds one, of which it is the only node.
    Found {
        /// The cluster's quorums, which apply as soon as there are enough nodes.
        quorum: Quorum,
    },
    /// It founds one together with the others that the map names, each of which is started with the same map.
    FoundTogether {
        /// The members, and what each of them holds.
        map: Map,
    },
    /// It joins one.
    Join {
        /// Nodes of the cluster; the transport knows their addresses.
        contacts: Vec<NodeId>,
    },
}
