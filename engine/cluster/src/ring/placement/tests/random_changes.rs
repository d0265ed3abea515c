//! Property tests that check the table's invariants after each of a random sequence of membership changes.

use proptest::prelude::*;

use super::optimum::{min_leader_changes, min_replica_moves};
use super::*;

#[derive(Clone, Debug)]
enum Event {
    Join { zone: u64, weight: u32 },
    Leave(usize),
    Drain(usize),
    Reactivate(usize),
    SetZone(usize, u64),
    SetWeight(usize, u32),
    SetReplicaCount(usize),
}

/// Generates a membership change, with weights up to `max_weight`.
fn event(max_weight: u32) -> impl Strategy<Value = Event> {
    let index = 0..16_usize;
    prop_oneof![
        4 => (0..4_u64, 1..=max_weight).prop_map(|(zone, weight)| Event::Join { zone, weight }),
        2 => index.clone().prop_map(Event::Leave),
        1 => index.clone().prop_map(Event::Drain),
        1 => index.clone().prop_map(Event::Reactivate),
        1 => (index.clone(), 0..4_u64).prop_map(|(index, zone)| Event::SetZone(index, zone)),
        1 => (index, 1..=max_weight).prop_map(|(index, weight)| Event::SetWeight(index, weight)),
        1 => (1..5_usize).prop_map(Event::SetReplicaCount),
    ]
}

struct Cluster {
    members: Vec<Member>,
    replica_count: usize,
    table: Table,
    last_id: u64,
}

impl Cluster {
    fn new(ranges: u16) -> Self {
        Self {
            members: cluster(1, 1),
            replica_count: 3,
            table: single_node_table(ranges),
            last_id: 1,
        }
    }

    fn apply(&mut self, event: &Event) {
        let len = self.members.len();
        match *event {
            Event::Join { zone, weight } => {
                self.last_id += 1;
                self.members.push(member(self.last_id, zone, weight));
            }
            Event::Leave(index) if len > 1 => drop(self.members.remove(index % len)),
            Event::Leave(_) => {}
            Event::Drain(index) => self.members[index % len].state = State::Draining,
            Event::Reactivate(index) => self.members[index % len].state = State::Active,
            Event::SetZone(index, zone) => self.members[index % len].zone = format!("zone {zone}"),
            Event::SetWeight(index, weight) => self.members[index % len].weight = weight,
            Event::SetReplicaCount(replica_count) => self.replica_count = replica_count,
        }
    }

    fn active(&self) -> Vec<&Member> {
        let is_active = |member: &&Member| member.state == State::Active;
        self.members.iter().filter(is_active).collect()
    }

    /// Computes the next table, and asserts the invariants that hold after any change.
    fn place(&mut self) {
        let new = place(&self.table, &self.members, self.replica_count);
        new.check().unwrap();
        assert_eq!(new.range_count(), self.table.range_count());
        let backwards: Vec<Member> = self.members.iter().rev().cloned().collect();
        let reversed = place(&self.table, &backwards, self.replica_count);
        assert_eq!(reversed, new, "the order of members is irrelevant");
        let again = place(&new, &self.members, self.replica_count);
        assert_eq!(again, new, "placement is idempotent");
        if self.active().is_empty() {
            assert_eq!(new, self.table);
        } else {
            assert_eq!(
                new.replica_count(),
                self.replica_count.min(self.active().len())
            );
            self.assert_shares(&new);
            self.assert_zone_spread(&new);
            let added = moves(&self.table, &new).added.len();
            let fewest = min_replica_moves(&self.table, &new, &self.members);
            assert_eq!(added, fewest, "replica moves are minimal");
            let changed = moves(&self.table, &new).masters.len();
            let fewest = min_leader_changes(&self.table, &new);
            assert_eq!(changed, fewest, "leader changes are minimal");
        }
        self.table = new;
    }

    /// Asserts that each member holds the floor or the ceiling of its weighted share of replicas, capped at one per range,
    /// and that its leader count is within two of its share.
    fn assert_shares(&self, table: &Table) {
        let ranges = f64::from(table.range_count());
        let (replicas, leaders) = (replica_counts(table), leader_counts(table));
        let active = self.active();
        let is_active = |id: &NodeId| active.iter().any(|member| member.id == *id);
        assert!(replicas.keys().all(is_active));
        let weights: f64 = active.iter().map(|member| f64::from(member.weight)).sum();
        let per_weight = self.replicas_per_weight(table.replica_count());
        for member in active {
            let weight = f64::from(member.weight);
            let ideal = ranges * (per_weight * weight).min(1.0);
            let actual = replicas.get(&member.id).copied().unwrap_or(0) as f64;
            let bounds = (ideal - 1e-6).floor()..=(ideal + 1e-6).ceil();
            assert!(bounds.contains(&actual), "{actual} of {ideal}");
            let ideal = ranges * weight / weights;
            let leads = leaders.get(&member.id).copied().unwrap_or(0) as f64;
            assert!((leads - ideal).abs() < 2.0, "leads {leads}, not {ideal}");
        }
    }

    /// The replicas of a range per unit of weight, found by bisection.
    fn replicas_per_weight(&self, replica_count: usize) -> f64 {
        let total_replicas = |per_weight: f64| -> f64 {
            let share = |member: &Member| (per_weight * f64::from(member.weight)).min(1.0);
            self.active().into_iter().map(share).sum()
        };
        let (mut low, mut high) = (0.0, 1.0);
        for _ in 0..60 {
            let middle = (low + high) / 2.0;
            if total_replicas(middle) < replica_count as f64 - 1e-12 {
                low = middle
            } else {
                high = middle
            }
        }
        high
    }

    /// Asserts that each zone's replicas are spread evenly over the ranges, so that ranges span as many zones as possible.
    fn assert_zone_spread(&self, table: &Table) {
        let ranges = usize::from(table.range_count());
        let zones = zones_by_node(&self.members);
        let mut max_spread = 0;
        for zone in zones.values().collect::<BTreeSet<_>>() {
            let in_zone = |row: &[NodeId]| row.iter().filter(|id| zones[id] == *zone).count();
            let counts: Vec<usize> = table.rows().map(in_zone).collect();
            let total: usize = counts.iter().sum();
            let bounds = total / ranges..=total.div_ceil(ranges);
            assert!(counts.iter().all(|count| bounds.contains(count)));
            max_spread += total.min(ranges);
        }
        let spread: usize = zones_of_ranges(table, &self.members).iter().sum();
        assert_eq!(spread, max_spread);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn equal_weights_stay_balanced(events in proptest::collection::vec(event(1), 1..16)) {
        let mut cluster = Cluster::new(32);
        for event in &events {
            cluster.apply(event);
            cluster.place();
            if cluster.active().is_empty() {
                continue;
            }
            let nodes = cluster.active().len();
            assert_even(&replica_counts(&cluster.table), nodes, 32 * cluster.table.replica_count());
            assert_even(&leader_counts(&cluster.table), nodes, 32);
        }
    }

    #[test]
    fn unequal_weights_stay_balanced_by_weight(events in proptest::collection::vec(event(9), 1..16)) {
        let mut cluster = Cluster::new(32);
        for event in &events {
            cluster.apply(event);
            cluster.place();
        }
    }
}
