//! Bootstraps and gossips the cluster map, and reconciles the locally led ranges with its placement table.

use bytes::Bytes;

use super::packet::PeerMessage;
use super::{MuxEffect, ReplicaMux};
use crate::ring::HAS_PEERS;
use crate::ring::effect::{ConfigChange, Input, Now};
use crate::ring::ids::{META, NodeId, RangeId, RequestId};
use crate::ring::meta::{ClusterMap, Proposal, encode_proposal, mover};
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::SortedMap;

/// The interval between checks of the locally led ranges against their target placement.
const RECONCILE_INTERVAL_MS: u64 = 100;

/// The interval between comparisons of the cluster map's version with a random peer.
const GOSSIP_INTERVAL_MS: u64 = 1_000;

/// Marks the ids of requests that the multiplexer issues itself.
pub(super) const INTERNAL_REQUEST_BIT: RequestId = 1 << 62;

/// The local cluster map, and the state of gossip and reconciliation.
#[derive(Debug, Default)]
pub(super) struct Reconciler {
    pub(super) map: Option<ClusterMap>,
    /// The map version in the local meta replica: 0 before bootstrap, `None` until it has been read.
    meta_version: Option<u64>,
    /// The time of the first tick after the current map was received.
    pub(super) map_received_ms: Option<u64>,
    pub(super) next_probe_ms: u64,
    /// The seed nodes to gossip with until a map is received.
    seed_nodes: Vec<NodeId>,
    /// The encoded proposal that bootstraps the cluster.
    bootstrap_proposal: Option<Bytes>,
    /// The newest map version that each node has reported or been sent.
    peer_versions: SortedMap<NodeId, u64>,
    next_reconcile_ms: u64,
    next_gossip_ms: u64,
    last_request_id: RequestId,
}

/// The rebalancing progress of the locally led ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MoveProgress {
    /// The number of locally led ranges.
    pub led: usize,
    /// The number of led ranges that match their target placement and have the most preferred eligible leader.
    pub in_place: usize,
    /// The number of led ranges with replicas that are catching up.
    pub moving: usize,
    /// Bytes of snapshots and entries that this node has sent to new replicas since it started.
    pub sent_bytes: u64,
}

impl ReplicaMux {
    /// The newest cluster map that this node has received.
    pub fn map(&self) -> Option<&ClusterMap> {
        self.reconciler.map.as_ref()
    }

    /// The version of the local cluster map; 0 if there is none.
    pub(super) fn map_version(&self) -> u64 {
        self.map().map_or(0, |map| map.version)
    }

    /// Whether every member supports semantics version 4 (release 0.2.0).
    pub(super) fn supports_semantics_v4(&self) -> bool {
        self.map().is_some_and(|map| map.semantics >= 4)
    }

    /// Whether every member supports semantics version 5 (release 0.3.0).
    pub(super) fn supports_semantics_v5(&self) -> bool {
        self.map().is_some_and(|map| map.semantics >= SEMANTICS_0_3)
    }

    /// Adopts a cluster map if it is newer than the local one.
    pub fn update_map(&mut self, map: ClusterMap) {
        if map.version > self.map_version() {
            self.reconciler.map = Some(map);
            self.reconciler.map_received_ms = None;
            self.reconciler.next_reconcile_ms = 0;
            self.reconciler.bootstrap_proposal = None;
        }
    }

    /// Records the map version in the local meta replica; 0 before bootstrap.
    pub fn set_meta_version(&mut self, version: u64) {
        self.reconciler.meta_version = Some(version);
    }

    /// Sets the seed nodes of the cluster to join. One reachable node is enough.
    pub fn set_seed_nodes(&mut self, seed_nodes: Vec<NodeId>) {
        self.reconciler.seed_nodes = seed_nodes;
    }

    /// Bootstraps a cluster with `map` once this node leads the meta range, unless another map is received first.
    pub fn bootstrap_cluster(&mut self, map: ClusterMap) {
        let proposal = Proposal::Bootstrap(Box::new(map));
        self.reconciler.bootstrap_proposal = Some(encode_proposal(&proposal));
    }

    /// Handles a peer's announcement of its map version. A map that was sent to the peer earlier may have been lost.
    pub(super) fn handle_gossip(&mut self, peer: NodeId, version: u64) {
        self.reconciler.peer_versions.insert(peer, version);
        self.send_map_if_newer(peer, version);
    }

    /// Sends the cluster map to a peer that has an older version.
    pub(super) fn send_map_if_newer(&mut self, peer: NodeId, version: u64) {
        let peer_version = self.reconciler.peer_versions.entry(peer).or_default();
        *peer_version = version.max(*peer_version);
        if let Some(map) = &self.reconciler.map
            && map.version > *peer_version
        {
            *peer_version = map.version;
            let map = Box::new(map.clone());
            self.outbox.add(peer, PeerMessage::Map(map));
        }
    }

    pub(super) fn reconcile(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        if now.monotonic_ms >= self.reconciler.next_gossip_ms {
            self.reconciler.next_gossip_ms = now.monotonic_ms + GOSSIP_INTERVAL_MS;
            // Shard 0 gossips for the whole node.
            if HAS_PEERS && self.shard.0 == 0 {
                self.gossip();
            }
        }
        if now.monotonic_ms >= self.reconciler.next_reconcile_ms {
            self.reconciler.next_reconcile_ms = now.monotonic_ms + RECONCILE_INTERVAL_MS;
            self.propose_bootstrap(now, out);
            for (range, change) in self.next_changes() {
                let input = match self.leadership_transfer_target(range, &change) {
                    Some(to) => Input::Handover { to: Some(to) },
                    None => {
                        let request = self.next_internal_request();
                        Input::ChangeConfig { request, change }
                    }
                };
                self.step_range(now, range, input, out);
            }
        }
    }

    /// Returns the node to transfer leadership to before a change that removes this node from the voters.
    fn leadership_transfer_target(&self, range: RangeId, change: &ConfigChange) -> Option<NodeId> {
        let ConfigChange::Voters { nodes, .. } = change else {
            return None;
        };
        self.replicas.get(&range)?.successor_among(nodes)
    }

    fn next_internal_request(&mut self) -> RequestId {
        self.reconciler.last_request_id += 1;
        INTERNAL_REQUEST_BIT | self.reconciler.last_request_id
    }

    /// If this node leads the meta range, which stores the cluster map, proposes the initial map or restores a lost one.
    /// Also runs periodically on ticks.
    pub fn propose_bootstrap(&mut self, now: Now, out: &mut Vec<MuxEffect>) {
        let initial = &self.reconciler.bootstrap_proposal;
        if self.leader_of(META) == Some(self.id)
            && let Some(payload) = initial.clone().or_else(|| self.map_restore_proposal())
        {
            let request = self.next_internal_request();
            let input = Input::Propose {
                request,
                payloads: vec![payload],
                min_replicas: 0,
                deadline_ms: u64::MAX,
            };
            self.step_range(now, META, input, out);
        }
    }

    /// Returns a proposal to restore the local cluster map if the meta range has an older one, as after recovery from a
    /// lagging replica. Without the restore, all nodes would ignore the meta range's future maps as outdated.
    fn map_restore_proposal(&self) -> Option<Bytes> {
        let meta_version = self.reconciler.meta_version?;
        let newest = self.map().filter(|map| map.version > meta_version)?;
        let meta = self.replicas.get(&META)?;
        let has_applied_all = meta.applied() == meta.last();
        has_applied_all.then(|| encode_proposal(&Proposal::Bootstrap(Box::new(newest.clone()))))
    }

    fn gossip(&mut self) {
        let nodes = match &self.reconciler.map {
            Some(map) => map.members.keys().copied().collect(),
            None => self.reconciler.seed_nodes.clone(),
        };
        let peers = nodes.into_iter().filter(|&node| node != self.id);
        let peers: Vec<NodeId> = peers.collect();
        if !peers.is_empty() {
            let node = peers[self.rng.index(peers.len())];
            // The peer may have lost its map, or never received it.
            self.reconciler.peer_versions.remove(&node);
            self.outbox.add(node, PeerMessage::MapGossip);
        }
    }

    /// Returns the next membership changes of the locally led ranges, within the limit on concurrent moves.
    fn next_changes(&mut self) -> Vec<(RangeId, ConfigChange)> {
        let Some(map) = &self.reconciler.map else {
            return Vec::new();
        };
        if map.rebalancing.paused {
            return Vec::new();
        }
        let led = || self.replicas().filter(|replica| replica.is_leader());
        let moving = led().filter(|replica| is_moving(map, replica)).count();
        let mut available = usize::from(map.rebalancing.max_concurrent)
            .saturating_sub(moving + self.peers.other_shard_moves)
            .min(self.pacer.available_moves());
        let mut started = 0;
        let mut changes = Vec::new();
        for replica in led() {
            let (target, quorum) = map.target_placement(replica.id());
            let caught_up = |node| replica.has_caught_up(node);
            let change = mover::next_change(replica.configuration(), &target, quorum, caught_up);
            let adds_learner =
                matches!(&change, Some(ConfigChange::Learners { add, .. }) if !add.is_empty());
            // A range that was never written is exempt: the limits protect clients from the cost of copying data, and must
            // not delay a new cluster.
            let starts_move = adds_learner && !replica.was_never_written();
            // A learner on a dead node never catches up, and must not block the creation of another.
            if starts_move && available == 0 && !is_moving(map, replica) {
                continue;
            }
            available = available.saturating_sub(usize::from(starts_move));
            started += usize::from(starts_move);
            changes.extend(change.map(|change| (replica.id(), change)));
        }
        self.pacer.record_started(started);
        changes
    }

    /// Returns the rebalancing progress of the locally led ranges.
    pub fn progress(&self) -> MoveProgress {
        let Some(map) = &self.reconciler.map else {
            return MoveProgress {
                sent_bytes: self.throttle.sent_bytes,
                ..MoveProgress::default()
            };
        };
        let led = || self.replicas().filter(|replica| replica.is_leader());
        MoveProgress {
            led: led().count(),
            in_place: led()
                .filter(|replica| is_at_target(map, replica) && !replica.should_hand_over())
                .count(),
            moving: led().filter(|replica| is_moving(map, replica)).count(),
            sent_bytes: self.throttle.sent_bytes,
        }
    }
}

fn is_at_target(map: &ClusterMap, replica: &Replica) -> bool {
    let (target, quorum) = map.target_placement(replica.id());
    mover::is_at_target(replica.configuration(), &target, quorum)
}

/// Whether a range's learners serve clients, and so must receive entries as fast as its voters.
pub(super) fn has_permanent_learners(map: &ClusterMap, replica: &Replica) -> bool {
    map.mode == Mode::Standalone && replica.has_learners()
}

/// Whether a range is in joint consensus, or has learners and has not reached its target placement.
fn is_moving(map: &ClusterMap, replica: &Replica) -> bool {
    let configuration = replica.configuration();
    configuration.is_joint() || (!configuration.learners.is_empty() && !is_at_target(map, replica))
}
