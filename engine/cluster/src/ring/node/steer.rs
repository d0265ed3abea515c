//! The cluster's map on this node: how it begins, how it spreads, and how the ranges that are led here follow it.

use bytes::Bytes;

use super::packet::Said;
use super::{Node, NodeEffect};
use crate::ring::effect::{Change, Input, Now};
use crate::ring::ids::{META, NodeId, RangeId, RequestId};
use crate::ring::meta::{Map, Proposal, encode_proposal, mover};
use crate::ring::replica::Replica;
use trilith_redis::Mode;
use trilith_redis::command::SEMANTICS_0_3;
use trilith_store::sorted::SortedMap;

/// How often a node checks whether its ranges are where the map wants them.
const STEER_EVERY_MS: u64 = 100;

/// How often a node greets another one, to compare the versions of their maps.
const GREET_EVERY_MS: u64 = 1_000;

/// Requests with this bit are the node's own.
pub(super) const OWN: RequestId = 1 << 62;

/// What a node knows of the map, and of the other nodes' maps.
#[derive(Debug, Default)]
pub(super) struct Steering {
    pub(super) map: Option<Map>,
    /// The version of the map in the meta range's state here; 0 before the first, `None` if it is not known yet.
    held: Option<u64>,
    /// The time of the first step after the map was learned.
    pub(super) learned_ms: Option<u64>,
    pub(super) next_probe_ms: u64,
    /// Nodes to greet while there is no map.
    contacts: Vec<NodeId>,
    /// The map to found the cluster with.
    founding: Option<Bytes>,
    /// The newest version that each node was sent, or has.
    told: SortedMap<NodeId, u64>,
    next_steer_ms: u64,
    next_greeting_ms: u64,
    changes: RequestId,
}

/// The progress of moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Ranges that are led here.
    pub led: usize,
    /// Those of them that are where the map wants them, and are led by the node that it prefers of those that can.
    pub in_place: usize,
    /// Those of them that have replicas which are catching up.
    pub moving: usize,
    /// Bytes of snapshots and entries that this node has sent to new replicas since it started.
    pub sent_bytes: u64,
}

impl Node {
    /// The newest map that this node has heard of.
    pub fn map(&self) -> Option<&Map> {
        self.steering.map.as_ref()
    }

    /// The version of that map; 0 for none.
    pub(super) fn map_version(&self) -> u64 {
        self.map().map_or(0, |map| map.version)
    }

    /// Whether every member knows semantics 4.
    pub(super) fn is_upgraded(&self) -> bool {
        self.map().is_some_and(|map| map.semantics >= 4)
    }

    /// Whether every member reports its clock, and honours deadlines.
    pub(super) fn has_deadlines(&self) -> bool {
        self.map().is_some_and(|map| map.semantics >= SEMANTICS_0_3)
    }

    /// Notes a map, if it is newer than the known one.
    pub fn learn(&mut self, map: Map) {
        if map.version > self.map_version() {
            self.steering.map = Some(map);
            self.steering.learned_ms = None;
            self.steering.next_steer_ms = 0;
            self.steering.founding = None;
        }
    }

    /// Notes the version of the map in the meta range's state here; 0 before the first.
    pub fn note_held(&mut self, version: u64) {
        self.steering.held = Some(version);
    }

    /// Names nodes of the cluster that this node is to join: one that it can reach is enough.
    pub fn meet(&mut self, contacts: Vec<NodeId>) {
        self.steering.contacts = contacts;
    }

    /// Founds a cluster with this map, once this node leads the meta range, unless it learns of a map before.
    pub fn found_cluster(&mut self, map: Map) {
        let found = Proposal::Found(Box::new(map));
        self.steering.founding = Some(encode_proposal(&found));
    }

    /// Another node greets: the map that it was sent may have been lost.
    pub(super) fn greeted(&mut self, by: NodeId, version: u64) {
        self.steering.told.insert(by, version);
        self.compare_maps(by, version);
    }

    /// Sends the map to a node that has an older one.
    pub(super) fn compare_maps(&mut self, with: NodeId, version: u64) {
        let told = self.steering.told.entry(with).or_default();
        *told = version.max(*told);
        if let Some(map) = &self.steering.map
            && map.version > *told
        {
            *told = map.version;
            let map = Box::new(map.clone());
            self.packets.add(with, Said::Map(map));
        }
    }

    pub(super) fn steer(&mut self, now: Now, out: &mut Vec<NodeEffect>) {
        if now.monotonic_ms >= self.steering.next_greeting_ms {
            self.steering.next_greeting_ms = now.monotonic_ms + GREET_EVERY_MS;
            // The first share of the node greets for all.
            if self.share.0 == 0 {
                self.greet();
            }
        }
        if now.monotonic_ms >= self.steering.next_steer_ms {
            self.steering.next_steer_ms = now.monotonic_ms + STEER_EVERY_MS;
            self.propose_founding(now, out);
            for (range, change) in self.changes() {
                let successor = self.successor(range, &change);
                let input = match successor {
                    Some(to) => Input::Handover { to: Some(to) },
                    None => {
                        let request = self.own_request();
                        Input::Change { request, change }
                    }
                };
                self.step_range(now, range, input, out);
            }
        }
    }

    /// The node that should lead the range before a change that removes this node from its voters.
    fn successor(&self, range: RangeId, change: &Change) -> Option<NodeId> {
        let Change::Voters { nodes, .. } = change else {
            return None;
        };
        self.ranges.get(&range)?.successor_among(nodes)
    }

    fn own_request(&mut self) -> RequestId {
        self.steering.changes += 1;
        OWN | self.steering.changes
    }

    /// Proposes the first map, or one that the meta range has lost, if that range is led here. Ticks do so periodically.
    pub fn propose_founding(&mut self, now: Now, out: &mut Vec<NodeEffect>) {
        if self.leader_of(META) == Some(self.id)
            && let Some(payload) = self.steering.founding.clone().or_else(|| self.lost_map())
        {
            let request = self.own_request();
            let input = Input::Propose {
                request,
                payloads: vec![payload],
                at_least: 0,
                deadline_ms: u64::MAX,
            };
            self.step_range(now, META, input, out);
        }
    }

    /// The newest map, if the meta range has lost changes that it has: then a replica that was behind was made the
    /// whole range. Without this, all nodes would ignore what the meta range decides from now on, as older than what
    /// they know.
    fn lost_map(&self) -> Option<Bytes> {
        let held = self.steering.held?;
        let newest = self.map().filter(|map| map.version > held)?;
        let meta = self.ranges.get(&META)?;
        let has_applied_all = meta.applied() == meta.last();
        has_applied_all.then(|| encode_proposal(&Proposal::Found(Box::new(newest.clone()))))
    }

    fn greet(&mut self) {
        let known = match &self.steering.map {
            Some(map) => map.members.keys().copied().collect(),
            None => self.steering.contacts.clone(),
        };
        let others = known.into_iter().filter(|&node| node != self.id);
        let others: Vec<NodeId> = others.collect();
        if !others.is_empty() {
            let node = others[self.random.index(others.len())];
            // A node may have lost its map, or never received it.
            self.steering.told.remove(&node);
            self.packets.add(node, Said::Greeting);
        }
    }

    /// The next changes of the ranges that are led here, for no more ranges at a time than the map allows.
    fn changes(&mut self) -> Vec<(RangeId, Change)> {
        let Some(map) = &self.steering.map else {
            return Vec::new();
        };
        if map.moving.paused {
            return Vec::new();
        }
        let moving = self.progress().moving + self.others.moving;
        let mut free = usize::from(map.moving.at_once)
            .saturating_sub(moving)
            .min(self.pace.may_begin());
        let mut begun = 0;
        let mut changes = Vec::new();
        for replica in self.ranges().filter(|replica| replica.is_leader()) {
            let (target, quorum) = map.wanted(replica.id());
            let caught_up = |node| replica.has_caught_up(node);
            let change = mover::next_change(replica.configuration(), &target, quorum, caught_up);
            let adds = matches!(&change, Some(Change::Learners { add, .. }) if !add.is_empty());
            // The limits protect clients from the cost of copying data, and must not delay a new cluster.
            let begins = adds && !replica.is_blank();
            // A replica that will never catch up, as its node is gone, must not keep another from being begun.
            if begins && free == 0 && !is_moving(map, replica) {
                continue;
            }
            free = free.saturating_sub(usize::from(begins));
            begun += usize::from(begins);
            changes.extend(change.map(|change| (replica.id(), change)));
        }
        self.pace.have_begun(begun);
        changes
    }

    /// How far the ranges that are led here are from where the map wants them.
    pub fn progress(&self) -> Progress {
        let Some(map) = &self.steering.map else {
            return Progress {
                sent_bytes: self.throttle.sent_bytes,
                ..Progress::default()
            };
        };
        let led = || self.ranges().filter(|replica| replica.is_leader());
        Progress {
            led: led().count(),
            in_place: led()
                .filter(|replica| is_in_place(map, replica) && !replica.has_better_leader())
                .count(),
            moving: led().filter(|replica| is_moving(map, replica)).count(),
            sent_bytes: self.throttle.sent_bytes,
        }
    }
}

fn is_in_place(map: &Map, replica: &Replica) -> bool {
    let (target, quorum) = map.wanted(replica.id());
    mover::is_in_place(replica.configuration(), &target, quorum)
}

/// Whether a range's learners are there to serve clients, and so must get its entries as fast as its voters do.
pub(super) fn has_permanent_learners(map: &Map, replica: &Replica) -> bool {
    map.mode == Mode::Standalone && replica.has_learners()
}

/// Whether a new replica that is to vote is catching up.
fn is_moving(map: &Map, replica: &Replica) -> bool {
    let configuration = replica.configuration();
    configuration.is_joint() || (!configuration.learners.is_empty() && !is_in_place(map, replica))
}
