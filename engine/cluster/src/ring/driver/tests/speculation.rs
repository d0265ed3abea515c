//! Jobs that first run while other writes continue.

use super::super::route::CROSSSLOT;
use super::*;
use trilith_store::storage::faulty::{Fault, OpKind, Plan, When};

impl Cluster {
    /// Stores the key `{n}cold`, and restarts all nodes so that it is only on their disks.
    pub(super) fn store_cold_key(&mut self, place: usize) {
        self.ask(place, &format!("SET {{n}}cold {}", "x".repeat(20_000)));
        self.pass(200);
        for place in 0..self.machines.len() {
            let flush = self.node(place).store().db().flush();
            self.runtime.block_on(flush).unwrap();
            self.restart(place);
        }
        self.pass(2_000);
    }

    pub(super) fn hold_reads(&self, place: usize) {
        let disk = &self.machines[place].storage;
        disk.set_cold_reads(true);
        disk.set_plan(Plan::new().always(When::kind(OpKind::Read), Fault::Hold));
    }

    pub(super) fn release_reads(&self, place: usize) {
        let disk = &self.machines[place].storage;
        disk.set_plan(Plan::new());
        disk.release_all();
        self.pass(200);
    }
}

#[test]
fn a_slow_script_that_only_reads_does_not_hold_back_writes() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.store_cold_key(0);
    let (leader, _) = cluster.leader_and_follower();
    cluster.ask(leader, "SET n 0");

    cluster.hold_reads(leader);
    let script = cluster.script(leader, "GET n; SLOW; GET {n}cold; GET n");
    let scripted = cluster.client(leader, vec![vec![script]]);
    cluster.pass(100);
    assert_eq!(cluster.ask(leader, "INCR n"), Reply::Int(1));
    assert_eq!(*scripted.lock(), []);

    cluster.release_reads(leader);
    assert_eq!(*scripted.lock(), [bulk("0")]);
}

/// The reply to a request that waits for the key `{n}cold` on a single node, while another client sends a write.
fn reply_beside(mode: Mode, text: &str, write: &str) -> Reply {
    let mut cluster = Cluster::in_mode(mode, 1, BALANCED);
    cluster.store_cold_key(0);
    cluster.ask(0, "SET n 012");

    cluster.hold_reads(0);
    let replies = cluster.client(0, vec![vec![cluster.parse(0, text)]]);
    cluster.pass(100);
    cluster.client(0, vec![vec![command(write)]]);
    cluster.pass(100);
    assert_eq!(*replies.lock(), []);

    cluster.release_reads(0);
    replies.lock().pop().unwrap()
}

/// Counts of keys are not versioned, so a pin does not isolate them.
#[test]
fn a_transaction_counts_the_keys_that_it_sees() {
    let seen = |n| Reply::Array(vec![bulk("x"), Reply::Int(n), Reply::Int(1 + n)]);
    for mode in Mode::ALL {
        let reply = reply_beside(mode, "GETRANGE {n}cold 0 0; EXISTS n; DBSIZE", "DEL n");
        assert!([seen(0), seen(1)].contains(&reply), "{mode}: {reply:?}");
    }
}

#[test]
fn a_script_counts_the_keys_that_it_sees() {
    let script = "EVAL SLOW; GETRANGE {n}cold 0 0; DBSIZE; GETRANGE n $ $";
    for mode in Mode::ALL {
        let reply = reply_beside(mode, script, "DEL n");
        assert!([bulk(""), bulk("2")].contains(&reply), "{mode}: {reply:?}");
    }
}

#[test]
fn a_single_node_does_not_split_a_read_whose_quorum_it_lacks() {
    let cluster = Cluster::of(1, BALANCED);
    for (w, r) in [(2, 0), (0, 2)] {
        let how = Consistency {
            w,
            r,
            ..Consistency::default()
        };
        let replies = cluster.run_with(0, &["MGET a b", "EXISTS a b"], how);
        assert_eq!(replies, [CROSSSLOT, CROSSSLOT]);
    }
}
