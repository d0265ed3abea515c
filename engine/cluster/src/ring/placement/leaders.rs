//! Chooses each range's leader among its replicas. Current leaders are kept where they fit their members' shares, and each
//! range without a leader is assigned one by an augmenting path.

use super::path::{self, DeadEnds, Edge, ResidualGraph, Vertex};
use super::shares::{self, IdealShare};
use super::{EligibleMembers, PreviousHolders};
use trilith_store::sorted::sort_cold_by_key;

/// Returns the leader of each range, chosen from its row in `rows`.
pub(super) fn assign(
    eligible: &EligibleMembers,
    old: &[PreviousHolders],
    rows: &[Vec<usize>],
) -> Vec<usize> {
    let mut plan = Plan::new(eligible, old, rows);
    plan.drop_surplus_leaderships();
    let is_complete = (1..=eligible.len() as i32).any(|limit| plan.assign_missing(limit));
    debug_assert!(is_complete);
    let leaders = plan.leaders.iter().zip(rows);
    leaders
        .map(|(leader, row)| leader.unwrap_or(row[0]))
        .collect()
}

struct Plan<'a> {
    eligible: &'a EligibleMembers,
    old: &'a [PreviousHolders],
    rows: &'a [Vec<usize>],
    ideals: Vec<IdealShare>,
    /// The number of ranges that each member should lead: the floor or the ceiling of its ideal share. Not every choice of
    /// members to round up is feasible, so an augmenting path may round one member up and another down.
    shares: Vec<usize>,
    /// The leader of each range, and the ranges that each member leads.
    leaders: Vec<Option<usize>>,
    led: Vec<Vec<usize>>,
}

impl<'a> Plan<'a> {
    fn new(
        eligible: &'a EligibleMembers,
        old: &'a [PreviousHolders],
        rows: &'a [Vec<usize>],
    ) -> Self {
        let still_holds = |(old, row): (&PreviousHolders, &Vec<usize>)| {
            old.leader.filter(|leader| row.contains(leader))
        };
        let leaders: Vec<Option<usize>> = old.iter().zip(rows).map(still_holds).collect();
        let mut led = vec![Vec::new(); eligible.len()];
        for (range, leader) in leaders.iter().enumerate() {
            if let Some(leader) = *leader {
                led[leader].push(range);
            }
        }
        let led_counts: Vec<usize> = led.iter().map(Vec::len).collect();
        let ideals = shares::leader_shares(eligible, rows, &led_counts);
        Self {
            shares: shares::apportion(rows.len(), &ideals),
            eligible,
            old,
            rows,
            ideals,
            leaders,
            led,
        }
    }

    fn spare_capacity(&self, member: usize) -> usize {
        self.shares[member].saturating_sub(self.led[member].len())
    }

    /// Whether the member's share is the ceiling of its ideal share rather than the floor.
    fn is_rounded_up(&self, member: usize) -> bool {
        self.shares[member] > self.ideals[member].floor
    }

    /// The cost of making the member the range's leader: 1 if that changes the leader, otherwise 0.
    fn cost(&self, range: usize, member: usize) -> i32 {
        i32::from(self.old[range].leader != Some(member))
    }

    fn set_leader(&mut self, range: usize, member: usize) {
        self.clear_leader(range);
        self.leaders[range] = Some(member);
        self.led[member].push(range);
    }

    fn clear_leader(&mut self, range: usize) {
        if let Some(leader) = self.leaders[range].take() {
            self.led[leader].retain(|&other| other != range);
        }
    }

    /// Removes leaderships from members above their share, starting with the ranges that another member with a replica and
    /// spare capacity can lead.
    fn drop_surplus_leaderships(&mut self) {
        for member in 0..self.eligible.len() {
            if self.led[member].len() <= self.shares[member] {
                continue;
            }
            let mut ranges = self.led[member].clone();
            sort_cold_by_key(&mut ranges, |&range| {
                self.eligible.tie_breaker(range, member)
            });
            let mut surplus = ranges.len() - self.shares[member];
            for &range in &ranges {
                if surplus > 0
                    && let Some(successor) = self.best_candidate(range)
                {
                    self.set_leader(range, successor);
                    surplus -= 1;
                }
            }
            ranges.retain(|&range| self.leaders[range] == Some(member));
            ranges.truncate(surplus);
            for range in ranges {
                self.clear_leader(range);
            }
        }
    }

    /// Finds leaders for ranges that have none, by augmenting paths that change at most `limit` leaders. Returns whether
    /// every range has one.
    fn assign_missing(&mut self, limit: i32) -> bool {
        for range in 0..self.rows.len() {
            if self.leaders[range].is_some() {
                continue;
            }
            if let Some(member) = self.best_candidate(range) {
                self.set_leader(range, member);
                continue;
            }
            let path = path::find(self, Vertex::Range(range), limit, &mut DeadEnds::default());
            for edge in path.unwrap_or_default().windows(2) {
                match *edge {
                    [Vertex::Range(range), Vertex::Member(member)] => {
                        self.set_leader(range, member)
                    }
                    [Vertex::Member(raised), Vertex::Member(lowered)] => {
                        self.shares[raised] += 1;
                        self.shares[lowered] -= 1;
                    }
                    _ => {}
                }
            }
        }
        self.leaders.iter().all(Option::is_some)
    }

    /// Returns the member with the most spare capacity for leaderships, among those with a replica of the range.
    fn best_candidate(&self, range: usize) -> Option<usize> {
        let holders = self.rows[range].iter().copied();
        let spare = |member| self.spare_capacity(member);
        let candidates = holders.filter(|&member| spare(member) > 0);
        candidates.max_by_key(|&member| (spare(member), self.eligible.tie_breaker(range, member)))
    }
}

/// The residual graph of the leader assignment. A range has edges to the members that hold its replicas. A member at its
/// share gives up another range, or takes over the extra leadership of a member whose share was rounded up.
impl ResidualGraph for Plan<'_> {
    fn edges(&self, vertex: Vertex, zero_cost_only: bool, out: &mut Vec<Edge>) {
        match vertex {
            Vertex::Range(range) => {
                let is_other = |&member: &usize| self.leaders[range] != Some(member);
                let others = self.rows[range].iter().copied().filter(is_other);
                out.extend(others.map(|member| Edge {
                    to: Vertex::Member(member),
                    cost: self.cost(range, member),
                }));
            }
            Vertex::Member(member) => {
                out.extend(self.led[member].iter().map(|&range| Edge {
                    to: Vertex::Range(range),
                    cost: -self.cost(range, member),
                }));
                if self.ideals[member].remainder > 0 && !self.is_rounded_up(member) {
                    let members = 0..self.eligible.len();
                    let rounded_up = members.filter(|&other| self.is_rounded_up(other));
                    let to = rounded_up.map(Vertex::Member);
                    out.extend(to.map(|to| Edge { to, cost: 0 }));
                }
            }
            Vertex::RangeInZone { .. } => {}
        }
        out.retain(|edge| !zero_cost_only || edge.cost == 0);
    }

    fn has_capacity(&self, vertex: Vertex) -> bool {
        matches!(vertex, Vertex::Member(member) if self.spare_capacity(member) > 0)
    }
}
