//! Eviction and the expiry of hash fields, under all faults.

use super::*;
use trilith_redis::Mode::{Cluster, Standalone};

#[test]
fn only_keys_with_a_ttl_are_evicted_and_replicas_agree() {
    for (seed, mode) in [(1, Cluster), (2, Standalone), (3, Standalone)] {
        let report = assert_guarantees(Setup {
            mode,
            duration_ms: 10_000,
            field_ttls: mode == Cluster,
            max_data: 2_000,
            ..setup(seed, (3, 2, 2), &FaultKind::ALL)
        });
        assert!(report.evicted > 0, "{report:#?}");
    }
}

#[test]
fn fields_of_packed_and_large_hashes_expire_on_time() {
    for (seed, mode) in [(1, Standalone), (2, Cluster), (3, Cluster)] {
        let report = assert_guarantees(Setup {
            mode,
            duration_ms: 10_000,
            field_ttls: true,
            ..setup(seed, (3, 2, 2), &FaultKind::ALL)
        });
        assert!(report.expired_fields > 0, "{report:#?}");
    }
}
