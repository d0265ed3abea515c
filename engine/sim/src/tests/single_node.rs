//! A cluster of one node, whose writes bypass the replica's state machine (the `Solo` log).

use super::*;
use crate::dispatch::execute_observed;
use crate::machine::poll_now;
use crate::workload::parse_line;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::Mode;
use trilith_redis::command::Reply;

#[test]
fn a_single_node_owns_its_ranges_and_replies_to_reads_at_once() {
    for (mode, range_count) in [(Mode::Standalone, 1), (Mode::Cluster, 256)] {
        let mut simulation = Simulation::new(Setup {
            mode,
            range_count,
            nodes: 1,
            ..setup(1, (1, 1, 1), &[])
        });
        simulation.run_to(2_000);
        let node = simulation.cluster.machines[0].node.clone().unwrap();

        let mut batched = 0;
        let read = vec![parse_line("GET absent")];
        let reading = execute_observed(&node, read, Consistency::default(), |_| batched += 1);
        assert_eq!(poll_now(reading), Some(vec![Reply::Null]));
        assert_eq!(batched, 0, "{mode}");

        // The replica's last index lags behind the store's, because it learns of `Solo` entries only when it takes over.
        let is_local = |range| {
            let applied = node.store().ranges().applied(range).unwrap().0;
            node.inspect(range, |replica| replica.last().index < applied.index) == Some(true)
        };
        assert!(simulation.ranges().into_iter().any(is_local), "{mode}");

        let report = simulation.finish();
        assert_clean(&report);
        assert!(report.transactions.scripts > 0, "{report:#?}");
    }
}
