//! Removes drained nodes from a ring, and reports whether its membership changes are complete.

use super::events::Kind;
use super::ring::{Ring, ScheduledEvent};
use crate::machine::{Machine, State};
use trilith_cluster::ring::meta::Proposal;

/// How often pending membership changes are checked.
pub(super) const CHECK_INTERVAL_US: u64 = 100_000;
/// The number of ranges, including the meta range.
const RANGES: usize = trilith_redis::slot::RANGE_COUNT as usize + 1;

impl Ring {
    /// Retries pending proposals, and removes each draining node once it has no replicas.
    pub(super) fn check_membership(&mut self) {
        let cluster = &mut self.cluster;
        cluster.schedule_after(CHECK_INTERVAL_US, ScheduledEvent::Membership);
        cluster.send_proposals();
        let draining = cluster.indexes(|machine| machine.is_draining && !machine.is_removed);
        if draining.is_empty() {
            return;
        }
        let Some(map) = cluster.newest_map() else {
            return;
        };
        let is_in_place = self.is_fully_placed();
        for index in draining {
            let machine = &self.cluster.machines[index];
            let Some(id) = machine.id else { continue };
            let is_empty = machine.node.iter().all(|node| node.ranges().is_empty());
            if map.removed.contains(&id) {
                self.kill(index, false);
                self.cluster.machines[index].is_removed = true;
                self.trace_node(Kind::Removed, self.cluster.machines[index].number);
            } else if map.is_draining(id) && is_in_place && is_empty {
                self.cluster.proposals.add_if_absent(Proposal::Remove(id));
                self.cluster.send_proposals();
            }
        }
    }

    /// Whether the running nodes report that every range has a leader and is placed as the cluster map specifies.
    pub fn is_fully_placed(&self) -> bool {
        let mut led = 0;
        for node in self.cluster.nodes() {
            let progress = node.view().progress;
            if progress.in_place != progress.led {
                return false;
            }
            led += progress.led;
        }
        led == RANGES
    }

    /// Whether every machine is running, no change to the cluster map is pending, and every range is correctly placed.
    pub fn is_healthy(&self) -> bool {
        let is_up = |machine: &Machine| {
            machine.is_removed || matches!(machine.state(), State::Running | State::Draining)
        };
        let members = self.member_count();
        let map_is_current = self.cluster.newest_map().is_some_and(|map| {
            let active = map.members.keys().filter(|&&node| !map.is_draining(node));
            active.count() == members
        });
        self.cluster.machines.iter().all(is_up)
            && self.cluster.proposals.len() == 0
            && map_is_current
            && self.is_fully_placed()
    }
}
