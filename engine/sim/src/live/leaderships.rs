//! Each range's leader and replicas, kept up to date from the trace, because every frame needs them.

use super::action::NodeNumber;
use trilith_cluster::ring::meta::ClusterMap;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, META, NodeId, RangeId, Term};
use trilith_redis::slot::RANGE_COUNT;

/// Leader and replicas of one range.
#[derive(Clone, Copy, Default)]
pub(super) struct Leadership {
    /// The latest term with an elected leader.
    pub(super) term: Term,
    /// The leader's machine number; 0 for none.
    pub(super) leader: NodeNumber,
    /// A bit mask of the machines with a voter or learner. The lowest bit is machine 1.
    pub(super) replica_mask: u64,
    /// The index of the first entry of `term`.
    term_start: Index,
    config_index: Index,
}

/// The [`Leadership`] of every range, with the meta range last.
pub(super) struct Leaderships {
    all: Vec<Leadership>,
}

fn mask_of(nodes: impl Iterator<Item = NodeId>, number_of: impl Fn(NodeId) -> NodeNumber) -> u64 {
    let numbers = nodes.map(number_of).filter(|&number| number > 0);
    numbers.fold(0, |mask, number| mask | 1 << (number - 1))
}

fn position_of(range: RangeId) -> usize {
    match range {
        META => usize::from(RANGE_COUNT),
        range => range as usize,
    }
}

impl Leaderships {
    pub(super) fn new(map: &ClusterMap, number_of: impl Fn(NodeId) -> NodeNumber) -> Self {
        let ranges = (0..RangeId::from(RANGE_COUNT)).chain([META]);
        let leadership = |range| Leadership {
            replica_mask: mask_of(map.target_placement(range).0.iter().copied(), &number_of),
            ..Leadership::default()
        };
        Self {
            all: ranges.map(leadership).collect(),
        }
    }

    /// Records an event of a machine's replica.
    pub(super) fn on_event(
        &mut self,
        node: NodeNumber,
        range: RangeId,
        event: &Event,
        number_of: impl Fn(NodeId) -> NodeNumber,
    ) {
        let Some(leadership) = self.all.get_mut(position_of(range)) else {
            return;
        };
        match event {
            Event::Elected { term, last, .. } if *term >= leadership.term => {
                leadership.term = *term;
                leadership.leader = node;
                leadership.term_start = last.index + 1;
            }
            Event::SteppedDown { .. } if leadership.leader == node => leadership.leader = 0,
            Event::ConfigChanged {
                at,
                voters,
                outgoing,
                learners,
            } if *at >= leadership.config_index => {
                let all = voters.iter().chain(outgoing).chain(learners);
                leadership.config_index = *at;
                leadership.replica_mask = mask_of(all.copied(), number_of);
            }
            _ => {}
        }
    }

    /// Clears the leader of each range that a killed machine led.
    pub(super) fn on_kill(&mut self, node: NodeNumber) {
        for leadership in &mut self.all {
            if leadership.leader == node {
                leadership.leader = 0;
            }
        }
    }

    /// Returns the index of a term's first entry, or `Index::MAX` if it is not the latest known term.
    pub(super) fn term_start(&self, range: RangeId, term: Term) -> Index {
        match self.all.get(position_of(range)) {
            Some(leadership) if leadership.term == term => leadership.term_start,
            _ => Index::MAX,
        }
    }

    /// Returns all ranges in order, followed by the meta range.
    pub(super) fn all(&self) -> &[Leadership] {
        &self.all
    }

    /// Counts the ranges that a machine leads.
    pub(super) fn leader_count(&self, node: NodeNumber) -> usize {
        self.all.iter().filter(|range| range.leader == node).count()
    }

    /// Counts the ranges of which a machine has a replica.
    pub(super) fn replica_count(&self, node: NodeNumber) -> usize {
        let is_held = |range: &&Leadership| range.replica_mask >> (node - 1) & 1 == 1;
        self.all.iter().filter(is_held).count()
    }
}
