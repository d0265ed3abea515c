//! Runs with a limit on the data. Only keys with a TTL may be evicted, so every other check still holds.

use trilith_cluster::ring::driver::{DataLimit, EvictionPolicy};

use super::machine::poll_now;
use super::setup::Setup;
use super::simulation::Simulation;

pub(super) fn limit_of(setup: &Setup) -> DataLimit {
    let policies = [
        EvictionPolicy::VolatileLru,
        EvictionPolicy::VolatileRandom,
        EvictionPolicy::VolatileTtl,
    ];
    DataLimit {
        bytes: setup.max_data,
        policy: policies[(setup.seed % 3) as usize],
    }
}

impl Simulation {
    /// Compares the sizes that the nodes have kept through all faults with a new measurement.
    pub(super) fn check_data_sizes(&mut self) {
        let mut wrong = Vec::new();
        for node in self.cluster.nodes().filter(|node| !node.is_measuring()) {
            let sizes = node.store().commands().data_size();
            for range in 0..self.setup.ranges() as u16 {
                if let Some(kept) = sizes.range_size(range)
                    && let Some(Ok(())) = poll_now(node.store().measure(range))
                    && let Some(found) = sizes.range_size(range).filter(|&found| found != kept)
                {
                    wrong.push(format!(
                        "range {range} has {found} bytes, but a node has counted {kept}"
                    ));
                }
            }
        }
        wrong
            .into_iter()
            .for_each(|what| self.cluster.invariants.violate(what));
    }
}
