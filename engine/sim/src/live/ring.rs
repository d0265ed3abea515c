//! The ring: opening and replaying it, advancing its time, and handling the output of its nodes.

use std::sync::Arc;

use super::action::{Action, NodeNumber};
use super::clients::{Clients, NoScripts};
use super::events::{Kind, Row, TraceBuffer, row_of};
use super::execute::NetworkFaults;
use super::leaderships::Leaderships;
use super::membership::CHECK_INTERVAL_US;
use super::options::RingOptions;
use super::recorder::Recorder;
use super::script::Script;
use super::traffic::Traffic;
use crate::cluster::{Cluster, Controller, is_strong};
use crate::invariants::Invariants;
use crate::output::Output;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::Result;
use trilith_store::sorted::SortedSet;

/// The maximum time by which [`Ring::advance_to_event`] advances.
const MAX_ADVANCE_US: u64 = 10_000_000;

pub(crate) enum ScheduledEvent {
    /// The packet with this id arrives.
    Arrival(u64),
    /// The load with this serial number sends its next request.
    Load(u64),
    /// Pending membership changes are checked.
    Membership,
}

/// A simulated cluster of real nodes that the caller controls interactively. The [module](super) has an example.
pub struct Ring {
    pub(super) options: RingOptions,
    pub(super) quorum: Quorum,
    /// Whether every quorum so far has ruled out lost writes and stale reads.
    pub(super) has_guarantees: bool,
    /// The warning for the first action that exceeded the quorum's fault tolerance.
    pub(super) accepted_risk: Option<String>,
    pub(super) cluster: Cluster<Self>,
    pub(super) network_faults: NetworkFaults,
    pub(super) traffic: Traffic,
    pub(super) clients: Clients,
    pub(super) recorder: Recorder,
    /// Ranges that were recovered or have elected a leader since a check last found all their replicas equal.
    pub(super) unverified_ranges: SortedSet<RangeId>,
    pub(super) leaderships: Leaderships,
    pub(super) events: TraceBuffer,
    pub(super) actions: Vec<(u64, Action)>,
}

impl Ring {
    /// Opens a ring whose nodes have bootstrapped their cluster and received no requests yet.
    ///
    /// # Errors
    /// `Invalid` if the options are invalid.
    pub fn open(options: RingOptions) -> Result<Self> {
        options.check()?;
        let mut cluster = Cluster::new(
            options.seed,
            options.driver_options(),
            Invariants::new(false),
        );
        let clients = Clients::new(cluster.random.fork());
        let map = cluster.bootstrap(options.nodes, options.quorum, RANGE_COUNT)?;
        for node in cluster.nodes() {
            node.set_service(Arc::new(NoScripts));
        }
        cluster.schedule_after(CHECK_INTERVAL_US, ScheduledEvent::Membership);
        let mut ring = Self {
            quorum: options.quorum,
            has_guarantees: is_strong(options.quorum),
            accepted_risk: None,
            network_faults: NetworkFaults::default(),
            traffic: Traffic::default(),
            clients,
            recorder: Recorder::default(),
            unverified_ranges: SortedSet::new(),
            leaderships: Leaderships::new(&map, |node| cluster.number_of(node)),
            events: TraceBuffer::default(),
            actions: Vec::new(),
            options,
            cluster,
        };
        ring.advance(0);
        Ok(ring)
    }

    /// Replays the run that a script describes.
    ///
    /// # Errors
    /// `Invalid` if an action of the script is not possible.
    pub fn replay(script: &Script) -> Result<Self> {
        let mut ring = Self::open(script.options.clone())?;
        for (at_us, action) in &script.actions {
            ring.run_until(*at_us);
            ring.act(action.clone())?;
        }
        ring.run_until(script.end_us);
        Ok(ring)
    }

    /// Returns a script with the ring's options and all actions so far.
    pub fn script(&self) -> Script {
        Script {
            options: self.options.clone(),
            actions: self.actions.clone(),
            end_us: self.cluster.now_us,
        }
    }

    /// The virtual time since the ring was opened.
    pub fn now_us(&self) -> u64 {
        self.cluster.now_us
    }

    /// Returns a hash of every packet, request and reply, and their times. Equal runs have equal hashes on any platform.
    pub fn trace_hash(&self) -> String {
        self.cluster.digest.to_hex()
    }

    /// Advances virtual time.
    pub fn advance(&mut self, by_us: u64) {
        self.run_until(self.cluster.now_us.saturating_add(by_us));
    }

    /// Advances to the next event, which may be only a node's timer tick.
    pub fn step(&mut self) {
        if let Some(at_us) = self.cluster.next_event_us() {
            self.run_until(at_us);
        }
    }

    /// Advances until a row is added to the trace, by at most ten virtual seconds.
    pub fn advance_to_event(&mut self) {
        let (before, until_us) = (self.events.count, self.cluster.now_us + MAX_ADVANCE_US);
        while self.events.count == before && self.cluster.now_us < until_us {
            let next_us = self.cluster.next_event_us().unwrap_or(until_us);
            self.run_until(next_us.min(until_us));
        }
    }

    /// Returns the trace since the last call, with [`COLUMNS`](super::COLUMNS) numbers per row, and the number of rows
    /// dropped before it.
    pub fn take_events(&mut self) -> (Vec<f64>, u64) {
        self.events.take()
    }

    /// Adds a row to the trace, at the current time.
    pub(super) fn trace(&mut self, kind: Kind, row: Row) {
        self.events.add(self.cluster.now_us, kind, row);
    }

    /// Records a machine-level event in the trace and in the trace hash.
    pub(super) fn trace_node(&mut self, kind: Kind, node: NodeNumber) {
        let fields = [self.cluster.now_us, kind as u64, u64::from(node)];
        self.cluster.digest.add_all(fields);
        let row = Row {
            node,
            ..Row::default()
        };
        self.trace(kind, row);
    }

    fn record_replica_event(&mut self, index: usize, range: RangeId, event: &Event) {
        let machine = &self.cluster.machines[index];
        let (node, id) = (machine.number, machine.id);
        let number_of = |id| self.cluster.number_of(id);
        self.leaderships.on_event(node, range, event, number_of);
        if let Some((kind, row)) = row_of(range, event, number_of) {
            self.trace(kind, Row { node, ..row });
        }
        if let Some(id) = id {
            self.cluster.invariants.on_event(id, range, event, |_| None);
        }
        if matches!(event, Event::Elected { .. } | Event::Recovered { .. }) {
            self.unverified_ranges.insert(range);
        }
    }
}

impl Controller for Ring {
    type Event = ScheduledEvent;

    const TICK_US: u64 = 1;
    const OBSERVES_REPLICAS: bool = false;
    const KEEPS_DIRECTORIES: bool = false;

    fn cluster(&mut self) -> &mut Cluster<Self> {
        &mut self.cluster
    }

    fn handle_event(&mut self, event: ScheduledEvent) {
        match event {
            ScheduledEvent::Arrival(id) => self.deliver_packet(id),
            ScheduledEvent::Load(serial) => self.send_load_request(serial),
            ScheduledEvent::Membership => self.check_membership(),
        }
    }

    fn handle_output(&mut self, index: usize, output: Output) {
        let number = self.cluster.machines[index].number;
        match output {
            Output::Packet(packet) => self.send_packet(index, packet),
            Output::Event(range, event) => self.record_replica_event(index, range, &event),
            Output::Started(Ok(node)) => {
                node.set_service(Arc::new(NoScripts));
                self.trace_node(Kind::Started, number);
            }
            Output::Started(Err(error)) => {
                let violation = format!("node {number} failed to start: {error}");
                self.cluster.invariants.add_violation(violation);
                self.trace_node(Kind::Failed, number);
            }
            Output::Replied(id, reply) => self.receive_reply(id, reply),
            Output::Proposed(id, result) => match self.cluster.proposals.complete(id, result) {
                Some(true) => self.trace_node(Kind::ProposalAccepted, 0),
                Some(false) => self.trace_node(Kind::Failed, 0),
                None => {}
            },
            // The other outputs are reported only with `OBSERVES_REPLICAS`.
            _ => {}
        }
    }
}

impl Cluster<Ring> {
    /// Returns the number of a node's machine, or 0 if the node's disk is lost.
    pub(super) fn number_of(&self, node: NodeId) -> NodeNumber {
        let index = self.index_of(node);
        index.map_or(0, |index| index as NodeNumber + 1)
    }
}
