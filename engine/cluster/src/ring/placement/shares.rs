//! Computes shares: the target numbers of replicas and leaders per member, and of a range's replicas per zone.
//!
//! Ideal shares are fractions, stored as a floor and a remainder over a common denominator, so that sums and comparisons
//! are exact.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::{EligibleMembers, PreviousHolders};
use trilith_store::sorted::sort_short;

/// An exact share, before it is rounded down or up.
#[derive(Clone, Copy, Default)]
pub(super) struct IdealShare {
    pub floor: usize,
    /// The remainder above the floor, as the numerator over the common denominator.
    pub remainder: u128,
    /// The number of replicas or leaderships currently assigned.
    pub current: usize,
}

impl IdealShare {
    fn new(whole: usize, numerator: u128, denominator: u128, current: usize) -> Self {
        Self {
            floor: whole + (numerator / denominator) as usize,
            remainder: numerator % denominator,
            current,
        }
    }
}

/// Divides `total` by the largest remainder method: each share is the floor or the ceiling of its ideal. Members or zones
/// that already hold more than their floor are rounded up first, since that moves nothing.
pub(super) fn apportion(total: usize, ideals: &[IdealShare]) -> Vec<usize> {
    let mut shares: Vec<usize> = ideals.iter().map(|ideal| ideal.floor).collect();
    let leftover = total - shares.iter().sum::<usize>();
    let mut order: Vec<usize> = (0..ideals.len())
        .filter(|&at| ideals[at].remainder > 0)
        .collect();
    sort_short(&mut order, |&at| {
        let ideal = ideals[at];
        Reverse((ideal.current > ideal.floor, ideal.remainder))
    });
    for at in order.into_iter().take(leftover) {
        shares[at] += 1;
    }
    shares
}

/// The members' weights. A member is *full* if its weight entitles it to at least one replica of every range: it holds
/// exactly one of each, and the other members share the remainder.
struct Weights<'a> {
    all: &'a [u32],
    holds_every_range: Vec<bool>,
    /// The number of replicas per range left for the members that are not full, and those members' total weight (never 0).
    rest_replicas: u128,
    rest_weight: u128,
}

impl<'a> Weights<'a> {
    fn new(all: &'a [u32], replica_count: usize) -> Self {
        let mut holds_every_range = vec![false; all.len()];
        let mut rest_replicas = replica_count as u128;
        let mut rest_weight: u128 = all.iter().copied().map(u128::from).sum();
        let mut heaviest_first: Vec<usize> = (0..all.len()).collect();
        sort_short(&mut heaviest_first, |&member| Reverse(all[member]));
        for member in heaviest_first {
            let weight = u128::from(all[member]);
            if rest_replicas * weight < rest_weight || rest_replicas == 0 {
                break;
            }
            holds_every_range[member] = true;
            rest_replicas -= 1;
            rest_weight -= weight;
        }
        Self {
            all,
            holds_every_range,
            rest_replicas,
            rest_weight: rest_weight.max(1),
        }
    }

    /// The ideal total number of replicas of `members`.
    fn ideal_replicas(&self, members: &[usize], ranges: usize, current: usize) -> IdealShare {
        let full = members
            .iter()
            .filter(|&&member| self.holds_every_range[member]);
        let others = members
            .iter()
            .filter(|&&member| !self.holds_every_range[member]);
        let weight: u128 = others.map(|&member| u128::from(self.all[member])).sum();
        let numerator = ranges as u128 * self.rest_replicas * weight;
        IdealShare::new(full.count() * ranges, numerator, self.rest_weight, current)
    }
}

/// The division of replicas among members and zones.
pub(super) struct ReplicaShares {
    /// The number of replicas of each member.
    pub members: Vec<usize>,
    /// The bounds on the number of one range's replicas in each zone.
    pub zones: Vec<RangeInclusive<usize>>,
}

/// Divides replicas among zones, and those of each zone among its members. A zone's replicas are spread evenly over the
/// ranges, so that each range is in as many zones as possible.
pub(super) fn replica_shares(
    eligible: &EligibleMembers,
    old: &[PreviousHolders],
    replica_count: usize,
) -> ReplicaShares {
    let ranges = old.len();
    let weights = Weights::new(&eligible.weights, replica_count);
    let mut replica_counts = vec![0; eligible.len()];
    for &member in old.iter().flat_map(|row| &row.holders) {
        replica_counts[member] += 1;
    }
    let ideal_of = |members: &[usize]| {
        let current = members.iter().map(|&member| replica_counts[member]).sum();
        weights.ideal_replicas(members, ranges, current)
    };
    let zone_ideals = Vec::from_iter(eligible.by_zone.iter().map(|zone| ideal_of(zone)));
    let zone_shares = apportion(ranges * replica_count, &zone_ideals);

    let mut shares = vec![0; eligible.len()];
    for (zone, &total) in eligible.by_zone.iter().zip(&zone_shares) {
        let ideals = Vec::from_iter(zone.iter().map(|&member| ideal_of(&[member])));
        for (&member, share) in zone.iter().zip(apportion(total, &ideals)) {
            shares[member] = share;
        }
    }
    let bounds = |share: &usize| share / ranges..=share.div_ceil(ranges);
    ReplicaShares {
        members: shares,
        zones: zone_shares.iter().map(bounds).collect(),
    }
}

/// Returns the ideal number of ranges that each member leads: in proportion to its weight if the member has a replica of
/// every range, and otherwise in proportion to its number of replicas.
pub(super) fn leader_shares(
    eligible: &EligibleMembers,
    rows: &[Vec<usize>],
    led_counts: &[usize],
) -> Vec<IdealShare> {
    let ranges = rows.len() as u128;
    let weights = Weights::new(&eligible.weights, rows[0].len());
    let total: u128 = eligible.weights.iter().copied().map(u128::from).sum();
    let denominator = total * weights.rest_replicas.max(1);
    let mut replica_counts = vec![0_u128; eligible.len()];
    for &member in rows.iter().flatten() {
        replica_counts[member] += 1;
    }
    (0..eligible.len())
        .map(|member| {
            let numerator = if weights.holds_every_range[member] {
                ranges * u128::from(eligible.weights[member]) * weights.rest_replicas.max(1)
            } else {
                replica_counts[member] * weights.rest_weight
            };
            IdealShare::new(0, numerator, denominator, led_counts[member])
        })
        .collect()
}
