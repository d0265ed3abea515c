//! Chooses the members that hold each range. Existing replicas stay where they fit, and a path is found for each
//! missing one.

use super::path::{self, DeadEnds, Point, Step, Ways};
use super::shares::{self, CopyShares};
use super::{OldRow, Roster};
use trilith_store::sorted::sort_cold_by_key;

/// The holders of each range, `copies` of them, in no particular order.
pub(super) fn assign(roster: &Roster, old: &[OldRow], copies: usize) -> Vec<Vec<usize>> {
    let mut plan = Plan::new(roster, old, copies);
    plan.shed_by_range();
    plan.shed_by_member();
    // No path gives more than one replica to each member, so none costs more than this.
    let is_complete = (0..=roster.len() as i32).any(|limit| plan.fill(limit));
    debug_assert!(is_complete);
    plan.rows
}

struct Plan<'a> {
    roster: &'a Roster,
    old: &'a [OldRow],
    copies: usize,
    shares: CopyShares,
    /// Zones that hold replicas of every range: never more than there are replicas.
    required_zones: Vec<usize>,
    /// The members that hold replicas of each range, and the ranges that each member holds.
    rows: Vec<Vec<usize>>,
    held: Vec<Vec<usize>>,
}

impl<'a> Plan<'a> {
    fn new(roster: &'a Roster, old: &'a [OldRow], copies: usize) -> Self {
        let shares = shares::of_copies(roster, old, copies);
        let rows: Vec<Vec<usize>> = old.iter().map(|row| row.holders.clone()).collect();
        let mut held = vec![Vec::new(); roster.len()];
        for (range, row) in rows.iter().enumerate() {
            row.iter().for_each(|&member| held[member].push(range));
        }
        Self {
            required_zones: (0..shares.zones.len())
                .filter(|&zone| *shares.zones[zone].start() > 0)
                .collect(),
            roster,
            old,
            copies,
            shares,
            rows,
            held,
        }
    }

    fn zone_count(&self, range: usize, zone: usize) -> usize {
        let in_zone = |&&member: &&usize| self.roster.zones[member] == zone;
        self.rows[range].iter().filter(in_zone).count()
    }

    /// How many replicas of the range a zone still needs.
    fn zone_lack(&self, range: usize, zone: usize) -> usize {
        let least = *self.shares.zones[zone].start();
        least.saturating_sub(self.zone_count(range, zone))
    }

    /// The replicas of a range, including those that zones still need.
    fn promised(&self, range: usize) -> usize {
        let lacks = self.required_zones.iter();
        self.rows[range].len()
            + lacks
                .map(|&zone| self.zone_lack(range, zone))
                .sum::<usize>()
    }

    fn room(&self, member: usize) -> usize {
        self.shares.members[member].saturating_sub(self.held[member].len())
    }

    /// The number of moves that it takes to have the member hold the range.
    fn cost(&self, range: usize, member: usize) -> i32 {
        i32::from(!self.old[range].holders.contains(&member))
    }

    fn add(&mut self, range: usize, member: usize) {
        self.rows[range].push(member);
        self.held[member].push(range);
    }

    fn remove(&mut self, range: usize, member: usize) {
        self.rows[range].retain(|&other| other != member);
        self.held[member].retain(|&other| other != range);
    }

    /// Drops replicas that a range has too many of, in total or in one zone.
    fn shed_by_range(&mut self) {
        for range in 0..self.rows.len() {
            while let Some(member) = self.surplus_holder(range) {
                self.remove(range, member);
            }
        }
    }

    /// The member that should give up its replica of the range, if one has to: preferably one that has more than its
    /// share.
    fn surplus_holder(&self, range: usize) -> Option<usize> {
        let zone_is = |too_many: fn(usize, usize, usize) -> bool, member: usize| {
            let zone = self.roster.zones[member];
            let bounds = &self.shares.zones[zone];
            too_many(self.zone_count(range, zone), *bounds.start(), *bounds.end())
        };
        let too_many: fn(usize, usize, usize) -> bool = if self.promised(range) > self.copies {
            |count, least, _| count > least
        } else {
            |count, _, most| count > most
        };
        let candidates = self.rows[range].iter().copied();
        candidates
            .filter(|&member| zone_is(too_many, member))
            .max_by_key(|&member| {
                let surplus = self.held[member].len() as i64 - self.shares.members[member] as i64;
                let is_leader = self.old[range].leader == Some(member);
                (surplus, !is_leader, self.roster.scatter(range, member))
            })
    }

    /// Drops replicas that a member has beyond its share.
    ///
    /// A member that also leads too many ranges drops some that it leads, so that the member that gets the replica can
    /// take over the lead with it; otherwise it keeps what it leads. Among these it drops replicas of the ranges that
    /// have most left, so that no range needs several new ones at once.
    fn shed_by_member(&mut self) {
        for member in 0..self.roster.len() {
            let share = self.shares.members[member];
            let surplus = self.held[member].len().saturating_sub(share);
            if surplus == 0 {
                continue;
            }
            let mut ranges = std::mem::take(&mut self.held[member]);
            sort_cold_by_key(&mut ranges, |&range| {
                (self.rows[range].len(), self.roster.scatter(range, member))
            });
            let is_led = |&range: &usize| self.old[range].leader == Some(member);
            let (mut led, mut followed): (Vec<usize>, Vec<usize>) =
                ranges.into_iter().partition(is_led);
            let fewest = surplus.saturating_sub(followed.len());
            let led_share = share.div_ceil(self.copies);
            let led_surplus = led.len().saturating_sub(led_share).clamp(fewest, surplus);
            let dropped = led.split_off(led.len() - led_surplus);
            let others = followed.split_off(followed.len() - (surplus - led_surplus));
            for range in dropped.into_iter().chain(others) {
                self.rows[range].retain(|&other| other != member);
            }
            led.append(&mut followed);
            self.held[member] = led;
        }
    }

    /// Finds members for missing replicas by paths that cost at most `limit` moves: first for replicas that a certain
    /// zone has to have, then for those that may be anywhere. Returns whether none is missing.
    fn fill(&mut self, limit: i32) -> bool {
        let mut dead_ends = DeadEnds::default();
        for range in 0..self.rows.len() {
            for at in 0..self.required_zones.len() {
                let zone = self.required_zones[at];
                let spot = Point::Spot { range, zone };
                while self.zone_lack(range, zone) > 0 && self.give(spot, limit, &mut dead_ends) {}
            }
        }
        for range in 0..self.rows.len() {
            let point = Point::Replica(range);
            while self.promised(range) < self.copies && self.give(point, limit, &mut dead_ends) {}
        }
        self.rows.iter().all(|row| row.len() == self.copies)
    }

    /// Gives a replica that `point` lacks to a member, if a path within the limit leads to one.
    fn give(&mut self, point: Point, limit: i32, dead_ends: &mut DeadEnds) -> bool {
        if limit > 0
            && let Some((range, member)) = self.freest(point)
        {
            self.add(range, member);
            return true;
        }
        let Some(path) = path::find(self, point, limit, dead_ends) else {
            return false;
        };
        for step in path.windows(2) {
            match *step {
                [
                    Point::Replica(range) | Point::Spot { range, .. },
                    Point::Member(member),
                ] => {
                    self.add(range, member);
                }
                [Point::Member(member), Point::Spot { range, .. }] => self.remove(range, member),
                _ => {}
            }
        }
        true
    }

    /// Of the members that can take the replica at once, the one with most room.
    fn freest(&self, point: Point) -> Option<(usize, usize)> {
        let (range, only_zone) = match point {
            Point::Replica(range) => (range, None),
            Point::Spot { range, zone } => (range, Some(zone)),
            Point::Member(_) => return None,
        };
        let is_open = |member: usize| {
            let zone = self.roster.zones[member];
            match only_zone {
                Some(only) => zone == only,
                None => self.zone_count(range, zone) < *self.shares.zones[zone].end(),
            }
        };
        (0..self.roster.len())
            .filter(|&member| self.room(member) > 0 && !self.rows[range].contains(&member))
            .filter(|&member| is_open(member))
            .max_by_key(|&member| (self.room(member), self.roster.scatter(range, member)))
            .map(|member| (range, member))
    }

    /// The steps from a range to those members of a zone that have no replica of it.
    fn steps_into(&self, zone: usize, range: usize, free_only: bool, out: &mut Vec<Step>) {
        let mut push = |member: usize| {
            if self.roster.zones[member] == zone && !self.rows[range].contains(&member) {
                let (to, cost) = (Point::Member(member), self.cost(range, member));
                out.push(Step { to, cost });
            }
        };
        if free_only {
            self.old[range].holders.iter().copied().for_each(&mut push);
        } else {
            self.roster.by_zone[zone]
                .iter()
                .copied()
                .for_each(&mut push);
        }
    }
}

/// The steps that a plan allows. A range looks for a member in a zone that may have more of its replicas, or in the one
/// zone where one is missing. A full member passes on another of its replicas: that one's zone then has to find a
/// member for it or, if the zone can spare it, the range has to.
impl Ways for Plan<'_> {
    fn steps(&self, point: Point, free_only: bool, out: &mut Vec<Step>) {
        match point {
            Point::Replica(range) => {
                let zones = self.shares.zones.iter().enumerate();
                zones
                    .filter(|&(zone, bounds)| self.zone_count(range, zone) < *bounds.end())
                    .for_each(|(zone, _)| self.steps_into(zone, range, free_only, out));
            }
            Point::Spot { range, zone } => {
                if self.zone_count(range, zone) > *self.shares.zones[zone].start() {
                    let to = Point::Replica(range);
                    out.push(Step { to, cost: 0 });
                }
                self.steps_into(zone, range, free_only, out);
            }
            Point::Member(member) => {
                let zone = self.roster.zones[member];
                out.extend(self.held[member].iter().map(|&range| Step {
                    to: Point::Spot { range, zone },
                    cost: -self.cost(range, member),
                }));
            }
        }
    }

    fn has_room(&self, point: Point) -> bool {
        matches!(point, Point::Member(member) if self.room(member) > 0)
    }
}
