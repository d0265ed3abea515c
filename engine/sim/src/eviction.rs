//! Simulation runs with a data size limit. Only keys with a TTL may be evicted, so all other checks still apply.

use trilith_cluster::ring::driver::DataLimit;
use trilith_cluster::ring::driver::EvictionPolicy::{VolatileLru, VolatileRandom, VolatileTtl};

use super::machine::poll_now;
use super::setup::Setup;
use super::simulation::Simulation;

pub(super) fn data_limit(setup: &Setup) -> DataLimit {
    DataLimit {
        bytes: setup.max_data,
        policy: [VolatileLru, VolatileRandom, VolatileTtl][(setup.seed % 3) as usize],
    }
}

impl Simulation {
    /// Compares the data sizes that the nodes have tracked through all faults with a fresh measurement.
    pub(super) fn check_data_sizes(&mut self) {
        let mut violations = Vec::new();
        for node in self
            .cluster
            .nodes()
            .filter(|node| !node.is_measuring_data_size())
        {
            let sizes = node.store().commands().data_size();
            for range in 0..self.setup.ranges() as u16 {
                if let Some(tracked) = sizes.range_size(range)
                    && let Some(Ok(())) = poll_now(node.store().measure_data_size(range))
                    && let Some(measured) = sizes.range_size(range)
                    && measured != tracked
                {
                    violations.push(format!(
                        "range {range} has {measured} bytes, but a node has counted {tracked}"
                    ));
                }
            }
        }
        self.cluster.invariants.add_violations(violations);
    }
}
