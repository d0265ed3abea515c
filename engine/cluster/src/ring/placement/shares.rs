//! Shares: how many replicas and leaders each member should have, and how many replicas of a range each zone.
//!
//! Ideals are fractions, kept as a floor and a remainder over a denominator that all have in common, so
//! that sums and comparisons are exact.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::{OldRow, Roster};
use trilith_store::sorted::sort_short;

/// An exact share, before it is rounded down or up.
#[derive(Clone, Copy, Default)]
pub(super) struct Ideal {
    pub floor: usize,
    /// The remainder above the floor, as the numerator over the common denominator.
    pub rest: u128,
    /// The present number.
    pub held: usize,
}

impl Ideal {
    fn new(whole: usize, numerator: u128, denominator: u128, held: usize) -> Self {
        Self {
            floor: whole + (numerator / denominator) as usize,
            rest: numerator % denominator,
            held,
        }
    }
}

/// Divides `total`: each gets the floor or the ceiling of its ideal. What the floors leave goes first to members or
/// zones that hold more than their floor, as then nothing has to move, then by the largest remainder.
pub(super) fn apportion(total: usize, ideals: &[Ideal]) -> Vec<usize> {
    let mut shares: Vec<usize> = ideals.iter().map(|ideal| ideal.floor).collect();
    let left = total - shares.iter().sum::<usize>();
    let mut order: Vec<usize> = (0..ideals.len())
        .filter(|&at| ideals[at].rest > 0)
        .collect();
    sort_short(&mut order, |&at| {
        let Ideal { floor, rest, held } = ideals[at];
        Reverse((held > floor, rest))
    });
    for at in order.into_iter().take(left) {
        shares[at] += 1;
    }
    shares
}

/// Weights, with full members set apart, whose weight entitles them to more than one replica of each range: they hold
/// one of each, and the others share what is left.
struct Weights<'a> {
    all: &'a [u32],
    is_full: Vec<bool>,
    /// Replicas of each range that the others share, and their weight, never 0.
    rest_copies: u128,
    rest_weight: u128,
}

impl<'a> Weights<'a> {
    fn new(all: &'a [u32], copies: usize) -> Self {
        let mut is_full = vec![false; all.len()];
        let mut rest_copies = copies as u128;
        let mut rest_weight: u128 = all.iter().copied().map(u128::from).sum();
        let mut heaviest_first: Vec<usize> = (0..all.len()).collect();
        sort_short(&mut heaviest_first, |&member| Reverse(all[member]));
        for member in heaviest_first {
            let weight = u128::from(all[member]);
            if rest_copies * weight < rest_weight || rest_copies == 0 {
                break;
            }
            is_full[member] = true;
            rest_copies -= 1;
            rest_weight -= weight;
        }
        Self {
            all,
            is_full,
            rest_copies,
            rest_weight: rest_weight.max(1),
        }
    }

    /// The ideal number of replicas of some members in total.
    fn copies(&self, members: &[usize], ranges: usize, held: usize) -> Ideal {
        let full = members.iter().filter(|&&member| self.is_full[member]);
        let others = members.iter().filter(|&&member| !self.is_full[member]);
        let weight: u128 = others.map(|&member| u128::from(self.all[member])).sum();
        let numerator = ranges as u128 * self.rest_copies * weight;
        Ideal::new(full.count() * ranges, numerator, self.rest_weight, held)
    }
}

/// How replicas are divided among members and zones.
pub(super) struct CopyShares {
    /// The number of replicas of each member.
    pub members: Vec<usize>,
    /// How many replicas of one range are in each zone.
    pub zones: Vec<RangeInclusive<usize>>,
}

/// Divides replicas among zones, and those of each zone among its members. A zone's replicas are spread evenly over the
/// ranges, so that each range is in as many zones as possible.
pub(super) fn of_copies(roster: &Roster, old: &[OldRow], copies: usize) -> CopyShares {
    let ranges = old.len();
    let weights = Weights::new(&roster.weights, copies);
    let mut held = vec![0; roster.len()];
    for &member in old.iter().flat_map(|row| &row.holders) {
        held[member] += 1;
    }
    let zone_ideals: Vec<Ideal> = roster
        .by_zone
        .iter()
        .map(|zone| weights.copies(zone, ranges, zone.iter().map(|&member| held[member]).sum()))
        .collect();
    let zone_shares = apportion(ranges * copies, &zone_ideals);

    let mut shares = vec![0; roster.len()];
    for (zone, &total) in roster.by_zone.iter().zip(&zone_shares) {
        let ideal_of = |&member: &usize| weights.copies(&[member], ranges, held[member]);
        let ideals: Vec<Ideal> = zone.iter().map(ideal_of).collect();
        for (&member, share) in zone.iter().zip(apportion(total, &ideals)) {
            shares[member] = share;
        }
    }
    CopyShares {
        members: shares,
        zones: zone_shares
            .iter()
            .map(|share| share / ranges..=share.div_ceil(ranges))
            .collect(),
    }
}

/// The ideal number of ranges that each member leads: a full member's by its weight, another's by the replicas that it
/// holds.
pub(super) fn of_leaders(roster: &Roster, rows: &[Vec<usize>], held: &[usize]) -> Vec<Ideal> {
    let ranges = rows.len() as u128;
    let weights = Weights::new(&roster.weights, rows[0].len());
    let total: u128 = roster.weights.iter().copied().map(u128::from).sum();
    let denominator = total * weights.rest_copies.max(1);
    let mut copies = vec![0_u128; roster.len()];
    for &member in rows.iter().flatten() {
        copies[member] += 1;
    }
    (0..roster.len())
        .map(|member| {
            let numerator = if weights.is_full[member] {
                ranges * u128::from(roster.weights[member]) * weights.rest_copies.max(1)
            } else {
                copies[member] * weights.rest_weight
            };
            Ideal::new(0, numerator, denominator, held[member])
        })
        .collect()
}
