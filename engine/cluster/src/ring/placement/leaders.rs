//! Chooses the leader of each range among its holders. Present leaders stay where they fit, and a path is found for
//! each range without one.

use super::path::{self, DeadEnds, Point, Step, Ways};
use super::shares::{self, Ideal};
use super::{OldRow, Roster};
use trilith_store::sorted::sort_cold_by_key;

/// The leader of each range, one of the members in its row of `rows`.
pub(super) fn assign(roster: &Roster, old: &[OldRow], rows: &[Vec<usize>]) -> Vec<usize> {
    let mut plan = Plan::new(roster, old, rows);
    plan.hand_over();
    let is_complete = (1..=roster.len() as i32).any(|limit| plan.fill(limit));
    debug_assert!(is_complete);
    let leaders = plan.leaders.iter().zip(rows);
    leaders
        .map(|(leader, row)| leader.unwrap_or(row[0]))
        .collect()
}

struct Plan<'a> {
    roster: &'a Roster,
    old: &'a [OldRow],
    rows: &'a [Vec<usize>],
    ideals: Vec<Ideal>,
    /// How many ranges each member should lead: the floor or the ceiling of its ideal. Not every choice of members for
    /// the ceiling is feasible, so a path may pass a ceiling on to another member.
    shares: Vec<usize>,
    /// The leader of each range, and the ranges that each member leads.
    leaders: Vec<Option<usize>>,
    led: Vec<Vec<usize>>,
}

impl<'a> Plan<'a> {
    fn new(roster: &'a Roster, old: &'a [OldRow], rows: &'a [Vec<usize>]) -> Self {
        let still_holds =
            |(old, row): (&OldRow, &Vec<usize>)| old.leader.filter(|leader| row.contains(leader));
        let leaders: Vec<Option<usize>> = old.iter().zip(rows).map(still_holds).collect();
        let mut led = vec![Vec::new(); roster.len()];
        for (range, leader) in leaders.iter().enumerate() {
            if let Some(leader) = *leader {
                led[leader].push(range);
            }
        }
        let held: Vec<usize> = led.iter().map(Vec::len).collect();
        let ideals = shares::of_leaders(roster, rows, &held);
        Self {
            shares: shares::apportion(rows.len(), &ideals),
            roster,
            old,
            rows,
            ideals,
            leaders,
            led,
        }
    }

    fn room(&self, member: usize) -> usize {
        self.shares[member].saturating_sub(self.led[member].len())
    }

    /// Whether the member's share is the ceiling of its ideal, not the floor.
    fn is_raised(&self, member: usize) -> bool {
        self.shares[member] > self.ideals[member].floor
    }

    /// The number of changes that it takes to have the member lead the range.
    fn cost(&self, range: usize, member: usize) -> i32 {
        i32::from(self.old[range].leader != Some(member))
    }

    fn appoint(&mut self, range: usize, member: usize) {
        self.dismiss(range);
        self.leaders[range] = Some(member);
        self.led[member].push(range);
    }

    fn dismiss(&mut self, range: usize) {
        if let Some(leader) = self.leaders[range].take() {
            self.led[leader].retain(|&other| other != range);
        }
    }

    /// Takes from members what they lead beyond their share: first where another holder has room for it.
    fn hand_over(&mut self) {
        for member in 0..self.roster.len() {
            if self.led[member].len() <= self.shares[member] {
                continue;
            }
            let mut ranges = self.led[member].clone();
            sort_cold_by_key(&mut ranges, |&range| self.roster.scatter(range, member));
            let mut surplus = ranges.len() - self.shares[member];
            for &range in &ranges {
                if surplus > 0
                    && let Some(successor) = self.freest(range)
                {
                    self.appoint(range, successor);
                    surplus -= 1;
                }
            }
            ranges.retain(|&range| self.leaders[range] == Some(member));
            ranges.truncate(surplus);
            ranges.into_iter().for_each(|range| self.dismiss(range));
        }
    }

    /// Finds leaders for ranges that have none, by paths that change at most `limit` leaders. Returns whether every
    /// range has one.
    fn fill(&mut self, limit: i32) -> bool {
        for range in 0..self.rows.len() {
            if self.leaders[range].is_some() {
                continue;
            }
            if let Some(member) = self.freest(range) {
                self.appoint(range, member);
                continue;
            }
            let path = path::find(self, Point::Replica(range), limit, &mut DeadEnds::default());
            for step in path.unwrap_or_default().windows(2) {
                match *step {
                    [Point::Replica(range), Point::Member(member)] => self.appoint(range, member),
                    [Point::Member(raised), Point::Member(lowered)] => {
                        self.shares[raised] += 1;
                        self.shares[lowered] -= 1;
                    }
                    _ => {}
                }
            }
        }
        self.leaders.iter().all(Option::is_some)
    }

    /// The holder of the range with most room to lead it.
    fn freest(&self, range: usize) -> Option<usize> {
        let holders = self.rows[range].iter().copied();
        holders
            .filter(|&member| self.room(member) > 0)
            .max_by_key(|&member| (self.room(member), self.roster.scatter(range, member)))
    }
}

/// The steps that a plan allows: a range looks for a leader among its holders; a member that leads its share gives up
/// another range, or takes over what a raised member has more than its floor.
impl Ways for Plan<'_> {
    fn steps(&self, point: Point, free_only: bool, out: &mut Vec<Step>) {
        match point {
            Point::Replica(range) => {
                let is_other = |&member: &usize| self.leaders[range] != Some(member);
                let others = self.rows[range].iter().copied().filter(is_other);
                out.extend(others.map(|member| Step {
                    to: Point::Member(member),
                    cost: self.cost(range, member),
                }));
            }
            Point::Member(member) => {
                out.extend(self.led[member].iter().map(|&range| Step {
                    to: Point::Replica(range),
                    cost: -self.cost(range, member),
                }));
                if self.ideals[member].rest > 0 && !self.is_raised(member) {
                    let raised = (0..self.roster.len()).filter(|&other| self.is_raised(other));
                    let to = raised.map(Point::Member);
                    out.extend(to.map(|to| Step { to, cost: 0 }));
                }
            }
            Point::Spot { .. } => {}
        }
        out.retain(|step| !free_only || step.cost == 0);
    }

    fn has_room(&self, point: Point) -> bool {
        matches!(point, Point::Member(member) if self.room(member) > 0)
    }
}
