//! Each range's leader and replicas, kept up to date from the trace, because every frame needs them.

use super::action::Number;
use trilith_cluster::ring::meta::ClusterMap;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{Index, META, NodeId, RangeId, Term};
use trilith_redis::slot::RANGE_COUNT;

/// Leader and replicas of one range.
#[derive(Clone, Copy, Default)]
pub(super) struct Leadership {
    /// The latest term with an elected leader.
    pub(super) term: Term,
    /// The machine that leads; 0 for none.
    pub(super) leader: Number,
    /// Machines that vote or learn, one bit each: the first machine has the lowest.
    pub(super) holders: u64,
    /// The first entry of that term.
    began_at: Index,
    configured_at: Index,
}

/// See the module. The meta range comes last.
pub(super) struct Leaderships {
    all: Vec<Leadership>,
}

fn bits(nodes: impl Iterator<Item = NodeId>, number_of: impl Fn(NodeId) -> Number) -> u64 {
    let numbers = nodes.map(number_of).filter(|&number| number > 0);
    numbers.fold(0, |bits, number| bits | 1 << (number - 1))
}

fn position_of(range: RangeId) -> usize {
    match range {
        META => usize::from(RANGE_COUNT),
        range => range as usize,
    }
}

impl Leaderships {
    pub(super) fn new(map: &ClusterMap, number_of: impl Fn(NodeId) -> Number) -> Self {
        let ranges = (0..RangeId::from(RANGE_COUNT)).chain([META]);
        let leadership = |range| Leadership {
            holders: bits(map.target_placement(range).0.iter().copied(), &number_of),
            ..Leadership::default()
        };
        Self {
            all: ranges.map(leadership).collect(),
        }
    }

    /// Records an event of a machine's replica.
    pub(super) fn saw(
        &mut self,
        node: Number,
        range: RangeId,
        event: &Event,
        number_of: impl Fn(NodeId) -> Number,
    ) {
        let Some(leadership) = self.all.get_mut(position_of(range)) else {
            return;
        };
        match event {
            Event::Elected { term, last, .. } if *term >= leadership.term => {
                leadership.term = *term;
                leadership.leader = node;
                leadership.began_at = last.index + 1;
            }
            Event::SteppedDown { .. } if leadership.leader == node => leadership.leader = 0,
            Event::Configured {
                at,
                voters,
                outgoing,
                learners,
            } if *at >= leadership.configured_at => {
                let all = voters.iter().chain(outgoing).chain(learners);
                leadership.configured_at = *at;
                leadership.holders = bits(all.copied(), number_of);
            }
            _ => {}
        }
    }

    /// Records that a machine's process has ended.
    pub(super) fn vacate(&mut self, node: Number) {
        for leadership in &mut self.all {
            if leadership.leader == node {
                leadership.leader = 0;
            }
        }
    }

    /// The first entry of a term; `Index::MAX` if that is not the latest known term.
    pub(super) fn began_at(&self, range: RangeId, term: Term) -> Index {
        match self.all.get(position_of(range)) {
            Some(leadership) if leadership.term == term => leadership.began_at,
            _ => Index::MAX,
        }
    }

    /// Every range in order, then the meta range.
    pub(super) fn all(&self) -> &[Leadership] {
        &self.all
    }

    /// Counts the ranges that a machine leads.
    pub(super) fn led_by(&self, node: Number) -> usize {
        self.all.iter().filter(|range| range.leader == node).count()
    }

    /// Counts the ranges of which a machine has a replica.
    pub(super) fn held_by(&self, node: Number) -> usize {
        let is_held = |range: &&Leadership| range.holders >> (node - 1) & 1 == 1;
        self.all.iter().filter(is_held).count()
    }
}
