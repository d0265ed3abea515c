//! Assigns replicas to members. Existing replicas are kept where they fit the members' and zones' shares, and each missing
//! one is placed by an augmenting path.

use super::path::{self, DeadEnds, Edge, ResidualGraph, Vertex};
use super::shares::{self, ReplicaShares};
use super::{EligibleMembers, PreviousHolders};
use trilith_store::sorted::sort_cold_by_key;

/// Returns the `replica_count` members that hold each range, in no particular order.
pub(super) fn assign(
    eligible: &EligibleMembers,
    old: &[PreviousHolders],
    replica_count: usize,
) -> Vec<Vec<usize>> {
    let mut plan = Plan::new(eligible, old, replica_count);
    plan.drop_range_surplus();
    plan.drop_member_surplus();
    // A path gives each member at most one replica, so its cost is at most the number of members.
    let is_complete = (0..=eligible.len() as i32).any(|limit| plan.assign_missing(limit));
    debug_assert!(is_complete);
    plan.rows
}

struct Plan<'a> {
    eligible: &'a EligibleMembers,
    old: &'a [PreviousHolders],
    replica_count: usize,
    shares: ReplicaShares,
    /// The zones that must hold a replica of every range. There are at most `replica_count`.
    required_zones: Vec<usize>,
    /// The members that hold replicas of each range, and the ranges that each member holds.
    rows: Vec<Vec<usize>>,
    member_ranges: Vec<Vec<usize>>,
}

impl<'a> Plan<'a> {
    fn new(
        eligible: &'a EligibleMembers,
        old: &'a [PreviousHolders],
        replica_count: usize,
    ) -> Self {
        let shares = shares::replica_shares(eligible, old, replica_count);
        let rows: Vec<Vec<usize>> = old.iter().map(|row| row.holders.clone()).collect();
        let mut member_ranges = vec![Vec::new(); eligible.len()];
        for (range, row) in rows.iter().enumerate() {
            row.iter()
                .for_each(|&member| member_ranges[member].push(range));
        }
        Self {
            required_zones: (0..shares.zones.len())
                .filter(|&zone| *shares.zones[zone].start() > 0)
                .collect(),
            eligible,
            old,
            replica_count,
            shares,
            rows,
            member_ranges,
        }
    }

    fn zone_count(&self, range: usize, zone: usize) -> usize {
        let in_zone = |&&member: &&usize| self.eligible.zones[member] == zone;
        self.rows[range].iter().filter(in_zone).count()
    }

    /// The number of replicas of the range that a zone still needs.
    fn zone_deficit(&self, range: usize, zone: usize) -> usize {
        let min = *self.shares.zones[zone].start();
        min.saturating_sub(self.zone_count(range, zone))
    }

    /// The number of a range's assigned replicas, plus those reserved for zones with a deficit.
    fn reserved_count(&self, range: usize) -> usize {
        let zones = self.required_zones.iter();
        let deficits = zones.map(|&zone| self.zone_deficit(range, zone));
        self.rows[range].len() + deficits.sum::<usize>()
    }

    fn spare_capacity(&self, member: usize) -> usize {
        self.shares.members[member].saturating_sub(self.member_ranges[member].len())
    }

    /// The cost of assigning the range to the member: 1 if that moves a replica, otherwise 0.
    fn cost(&self, range: usize, member: usize) -> i32 {
        i32::from(!self.old[range].holders.contains(&member))
    }

    fn add(&mut self, range: usize, member: usize) {
        self.rows[range].push(member);
        self.member_ranges[member].push(range);
    }

    fn remove(&mut self, range: usize, member: usize) {
        self.rows[range].retain(|&other| other != member);
        self.member_ranges[member].retain(|&other| other != range);
    }

    /// Drops each range's surplus replicas, in total or in one zone.
    fn drop_range_surplus(&mut self) {
        for range in 0..self.rows.len() {
            while let Some(member) = self.surplus_holder(range) {
                self.remove(range, member);
            }
        }
    }

    /// Returns the member that should give up its replica of the range, if any, preferring members above their share.
    fn surplus_holder(&self, range: usize) -> Option<usize> {
        let is_overfull = self.reserved_count(range) > self.replica_count;
        let is_surplus = |&member: &usize| {
            let zone = self.eligible.zones[member];
            let (min, max) = self.shares.zones[zone].clone().into_inner();
            self.zone_count(range, zone) > if is_overfull { min } else { max }
        };
        let candidates = self.rows[range].iter().copied().filter(is_surplus);
        candidates.max_by_key(|&member| {
            let surplus =
                self.member_ranges[member].len() as i64 - self.shares.members[member] as i64;
            let is_leader = self.old[range].leader == Some(member);
            (
                surplus,
                !is_leader,
                self.eligible.tie_breaker(range, member),
            )
        })
    }

    /// Drops each member's replicas beyond its share.
    ///
    /// A member that also leads too many ranges drops some of the ranges that it leads, so that the new holder can take
    /// over leadership too. Any other member prefers to keep those ranges. Within each group (led or not), the ranges with
    /// the most remaining replicas are dropped first, so that no range needs several new replicas at once.
    fn drop_member_surplus(&mut self) {
        for member in 0..self.eligible.len() {
            let share = self.shares.members[member];
            let surplus = self.member_ranges[member].len().saturating_sub(share);
            if surplus == 0 {
                continue;
            }
            let mut ranges = std::mem::take(&mut self.member_ranges[member]);
            sort_cold_by_key(&mut ranges, |&range| {
                let replicas = self.rows[range].len();
                (replicas, self.eligible.tie_breaker(range, member))
            });
            let is_led = |&range: &usize| self.old[range].leader == Some(member);
            let (mut led, mut followed): (Vec<usize>, Vec<usize>) =
                ranges.into_iter().partition(is_led);
            let min_led_surplus = surplus.saturating_sub(followed.len());
            let led_share = share.div_ceil(self.replica_count);
            let led_surplus = led.len().saturating_sub(led_share);
            let led_surplus = led_surplus.clamp(min_led_surplus, surplus);
            let dropped = led.split_off(led.len() - led_surplus);
            let others = followed.split_off(followed.len() - (surplus - led_surplus));
            for range in dropped.into_iter().chain(others) {
                self.rows[range].retain(|&other| other != member);
            }
            led.append(&mut followed);
            self.member_ranges[member] = led;
        }
    }

    /// Places missing replicas by augmenting paths that cost at most `limit` moves: first those that a specific zone needs,
    /// then the rest. Returns whether all are placed.
    fn assign_missing(&mut self, limit: i32) -> bool {
        let mut dead_ends = DeadEnds::default();
        for range in 0..self.rows.len() {
            for at in 0..self.required_zones.len() {
                let zone = self.required_zones[at];
                let vertex = Vertex::RangeInZone { range, zone };
                while self.zone_deficit(range, zone) > 0
                    && self.augment(vertex, limit, &mut dead_ends)
                {}
            }
        }
        for range in 0..self.rows.len() {
            let vertex = Vertex::Range(range);
            while self.reserved_count(range) < self.replica_count
                && self.augment(vertex, limit, &mut dead_ends)
            {}
        }
        self.rows.iter().all(|row| row.len() == self.replica_count)
    }

    /// Places one replica that `vertex` lacks. Returns false if no path within the cost limit exists.
    fn augment(&mut self, vertex: Vertex, limit: i32, dead_ends: &mut DeadEnds) -> bool {
        if limit > 0
            && let Some((range, member)) = self.best_candidate(vertex)
        {
            self.add(range, member);
            return true;
        }
        let Some(path) = path::find(self, vertex, limit, dead_ends) else {
            return false;
        };
        for edge in path.windows(2) {
            match *edge {
                [
                    Vertex::Range(range) | Vertex::RangeInZone { range, .. },
                    Vertex::Member(member),
                ] => {
                    self.add(range, member);
                }
                [Vertex::Member(member), Vertex::RangeInZone { range, .. }] => {
                    self.remove(range, member)
                }
                _ => {}
            }
        }
        true
    }

    /// Returns the range of `vertex`, and the member with the most spare capacity that can take a replica of that range
    /// without displacing another replica.
    fn best_candidate(&self, vertex: Vertex) -> Option<(usize, usize)> {
        let (range, only_zone) = match vertex {
            Vertex::Range(range) => (range, None),
            Vertex::RangeInZone { range, zone } => (range, Some(zone)),
            Vertex::Member(_) => return None,
        };
        let is_zone_allowed = |member: usize| {
            let zone = self.eligible.zones[member];
            match only_zone {
                Some(only) => zone == only,
                None => self.zone_count(range, zone) < *self.shares.zones[zone].end(),
            }
        };
        let spare = |member| self.spare_capacity(member);
        (0..self.eligible.len())
            .filter(|&member| spare(member) > 0 && !self.rows[range].contains(&member))
            .filter(|&member| is_zone_allowed(member))
            .max_by_key(|&member| (spare(member), self.eligible.tie_breaker(range, member)))
            .map(|member| (range, member))
    }

    /// Appends the edges from a range to the members of a zone that have no replica of it.
    fn edges_into(&self, zone: usize, range: usize, zero_cost_only: bool, out: &mut Vec<Edge>) {
        let members = match zero_cost_only {
            true => &self.old[range].holders,
            false => &self.eligible.by_zone[zone],
        };
        for &member in members {
            if self.eligible.zones[member] == zone && !self.rows[range].contains(&member) {
                let (to, cost) = (Vertex::Member(member), self.cost(range, member));
                out.push(Edge { to, cost });
            }
        }
    }
}

/// The residual graph of the replica assignment. A range has edges to members in zones below their upper bound, or in the
/// one zone with a deficit. A full member gives up another of its replicas, which must then be placed in the same zone or,
/// if that zone is above its lower bound, in any zone.
impl ResidualGraph for Plan<'_> {
    fn edges(&self, vertex: Vertex, zero_cost_only: bool, out: &mut Vec<Edge>) {
        match vertex {
            Vertex::Range(range) => {
                let zones = self.shares.zones.iter().enumerate();
                zones
                    .filter(|&(zone, bounds)| self.zone_count(range, zone) < *bounds.end())
                    .for_each(|(zone, _)| self.edges_into(zone, range, zero_cost_only, out));
            }
            Vertex::RangeInZone { range, zone } => {
                if self.zone_count(range, zone) > *self.shares.zones[zone].start() {
                    let to = Vertex::Range(range);
                    out.push(Edge { to, cost: 0 });
                }
                self.edges_into(zone, range, zero_cost_only, out);
            }
            Vertex::Member(member) => {
                let zone = self.eligible.zones[member];
                out.extend(self.member_ranges[member].iter().map(|&range| Edge {
                    to: Vertex::RangeInZone { range, zone },
                    cost: -self.cost(range, member),
                }));
            }
        }
    }

    fn has_capacity(&self, vertex: Vertex) -> bool {
        matches!(vertex, Vertex::Member(member) if self.spare_capacity(member) > 0)
    }
}
