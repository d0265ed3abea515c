//! Speculative execution: scripts and transactions whose first run is concurrent with other writes.

use crate::ring::driver::route::CROSSSLOT;
use crate::ring::driver::tests::*;
use trilith_store::storage::faulty::{Fault, OpKind, Plan, When};

impl Cluster {
    /// Stores the key `{n}cold`, and restarts all nodes so that it is only on their disks.
    pub(crate) fn store_cold_key(&mut self, index: usize) {
        self.query(index, &format!("SET {{n}}cold {}", "x".repeat(20_000)));
        self.sleep_ms(200);
        for index in 0..self.machines.len() {
            self.flush(index);
            self.restart(index);
        }
        self.sleep_ms(2_000);
    }

    pub(crate) fn stall_reads(&self, index: usize) {
        let disk = &self.machines[index].storage;
        disk.set_cold_reads(true);
        disk.set_plan(Plan::new().always(When::kind(OpKind::Read), Fault::Hold));
    }

    pub(crate) fn release_reads(&self, index: usize) {
        let disk = &self.machines[index].storage;
        disk.set_plan(Plan::new());
        disk.release_all();
        self.sleep_ms(200);
    }
}

#[test]
fn a_slow_read_only_script_does_not_block_writes() {
    let mut cluster = Cluster::standalone(3);
    cluster.store_cold_key(0);
    let (leader, _) = cluster.leader_and_follower();
    cluster.query(leader, "SET n 0");

    cluster.stall_reads(leader);
    let script = cluster.script(leader, "GET n; SLOW; GET {n}cold; GET n");
    let script_replies = cluster.spawn_client(leader, vec![vec![script]]);
    cluster.sleep_ms(100);
    assert_eq!(cluster.query(leader, "INCR n"), Reply::Int(1));
    assert_eq!(*script_replies.lock(), []);

    cluster.release_reads(leader);
    assert_eq!(*script_replies.lock(), [bulk("0")]);
}

/// Returns a single node's reply to a request that waits for `{n}cold` while another client sends `write`.
fn run_with_concurrent_write(mode: Mode, text: &str, write: &str) -> Reply {
    let mut cluster = Cluster::in_mode(mode, 1, MAJORITY);
    cluster.store_cold_key(0);
    cluster.query(0, "SET n 012");

    cluster.stall_reads(0);
    let replies = cluster.spawn_client(0, vec![vec![cluster.parse(0, text)]]);
    cluster.sleep_ms(100);
    cluster.spawn_client(0, vec![vec![command(write)]]);
    cluster.sleep_ms(100);
    assert_eq!(*replies.lock(), []);

    cluster.release_reads(0);
    replies.lock().pop().unwrap()
}

/// Key counts are not versioned, so a pinned snapshot does not isolate them.
#[test]
fn dbsize_in_a_transaction_is_consistent_with_its_reads() {
    let text = "GETRANGE {n}cold 0 0; EXISTS n; DBSIZE";
    let expected = [0, 1].map(|n| Reply::Array(vec![bulk("x"), Reply::Int(n), Reply::Int(1 + n)]));
    for mode in Mode::ALL {
        let reply = run_with_concurrent_write(mode, text, "DEL n");
        assert!(expected.contains(&reply), "{mode}: {reply:?}");
    }
}

#[test]
fn dbsize_in_a_script_is_consistent_with_its_reads() {
    let script = "EVAL SLOW; GETRANGE {n}cold 0 0; DBSIZE; GETRANGE n $ $";
    for mode in Mode::ALL {
        let reply = run_with_concurrent_write(mode, script, "DEL n");
        assert!([bulk(""), bulk("2")].contains(&reply), "{mode}: {reply:?}");
    }
}

#[test]
fn a_single_node_rejects_cross_slot_reads_with_a_quorum_above_one() {
    let cluster = Cluster::new(1, MAJORITY);
    for (w, r) in [(2, 0), (0, 2)] {
        let consistency = Consistency {
            w,
            r,
            ..Consistency::default()
        };
        let replies = cluster.run_with(0, &["MGET a b", "EXISTS a b"], consistency);
        assert_eq!(replies, [CROSSSLOT, CROSSSLOT]);
    }
}
