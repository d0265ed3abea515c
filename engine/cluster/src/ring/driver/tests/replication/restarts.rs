//! A graceful shutdown delays no client of other nodes, and gives the node's own clients time to move.

use crate::ring::driver::tests::*;

#[test]
fn leadership_is_not_transferred_back_to_a_node_that_has_stepped_down() {
    let cluster = Cluster::standalone(3);
    cluster.sleep_ms(3_000);
    let old_leader = cluster.leader_of(0);
    cluster.block_on(cluster.node(old_leader).step_down());
    let successor = cluster.leader_of(0);
    for _ in 0..100 {
        let start = cluster.runtime.monotonic();
        assert_eq!(cluster.query(successor, "SET k v"), Reply::OK);
        assert!(cluster.runtime.monotonic() - start < Duration::from_millis(100));
        cluster.sleep_ms(50);
        assert_eq!(cluster.leader_of(0), successor);
    }
}

#[test]
fn a_write_does_not_wait_for_a_leader_that_hangs_after_its_handover() {
    let mut cluster = Cluster::standalone(3);
    for delay_ms in 0..12 {
        cluster.sleep_ms(3_000);
        let old_leader = cluster.leader_of(0);
        let node = cluster.node(old_leader).clone();
        let process = &cluster.machines[old_leader].process;
        process.spawn(Work::Ring, async move { node.step_down().await });
        cluster.sleep_ms(delay_ms);
        process.pause();
        let others = (0..3).filter(|&index| index != old_leader);
        let write = |index| cluster.spawn_client(index, vec![vec![command("INCR n")]]);
        let clients: Vec<_> = others.map(write).collect();
        cluster.sleep_ms(2_000);
        for replies in clients {
            assert!(matches!(replies.lock()[..], [Reply::Int(_)]), "{delay_ms}");
        }
        cluster.kill(old_leader);
        cluster.restart(old_leader);
    }
}

#[test]
fn stepping_down_waits_for_the_reply_to_a_slow_forwarded_write() {
    let cluster = Cluster::standalone(3);
    cluster.sleep_ms(3_000);
    let old_leader = cluster.leader_of(0);
    let is_done = Arc::new(Mutex::new(false));
    let (node, flag) = (cluster.node(old_leader).clone(), Arc::clone(&is_done));
    let process = &cluster.machines[old_leader].process;
    process.spawn(Work::Ring, async move {
        node.step_down().await;
        *flag.lock() = true;
    });
    cluster.sleep_ms(50);
    let successor = cluster.leader_of(0);
    assert_ne!(successor, old_leader);
    cluster.machines[successor].process.pause();
    let replies = cluster.spawn_client(old_leader, vec![vec![command("SET k v")]]);
    cluster.sleep_ms(250);
    assert!(replies.lock().is_empty());
    cluster.machines[successor].process.resume();
    cluster.sleep_ms(50);
    assert_eq!(*replies.lock(), [Reply::OK]);
    assert!(!*is_done.lock());
    cluster.sleep_ms(150);
    assert!(*is_done.lock());
}
