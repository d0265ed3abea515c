//! A node that is shutting down delays no client of the others, and gives its own time to move.

use super::*;

#[test]
fn a_node_that_has_stepped_down_is_not_handed_the_lead_back() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.pass(3_000);
    let leaver = cluster.leader_of(0);
    cluster.runtime.block_on(cluster.node(leaver).step_down());
    let successor = cluster.leader_of(0);
    for _ in 0..100 {
        let began = cluster.runtime.monotonic();
        assert_eq!(cluster.ask(successor, "SET k v"), Reply::OK);
        assert!(cluster.runtime.monotonic() - began < Duration::from_millis(100));
        cluster.pass(50);
        assert_eq!(cluster.leader_of(0), successor);
    }
}

#[test]
fn a_write_does_not_wait_for_a_leader_that_vanishes_after_its_handover() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    for delay_ms in 0..12 {
        cluster.pass(3_000);
        let leaver = cluster.leader_of(0);
        let node = cluster.node(leaver).clone();
        let process = &cluster.machines[leaver].process;
        process.spawn(Work::Ring, async move { node.step_down().await });
        cluster.pass(delay_ms);
        process.pause();
        let others = (0..3).filter(|&place| place != leaver);
        let write = |place| cluster.client(place, vec![vec![command("INCR n")]]);
        let clients: Vec<_> = others.map(write).collect();
        cluster.pass(2_000);
        for replies in clients {
            assert!(matches!(replies.lock()[..], [Reply::Int(_)]), "{delay_ms}");
        }
        cluster.kill(leaver);
        cluster.restart(leaver);
    }
}

#[test]
fn a_node_that_steps_down_still_answers_after_a_slow_forwarded_write() {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.pass(3_000);
    let leaver = cluster.leader_of(0);
    let is_done = Arc::new(Mutex::new(false));
    let (node, flag) = (cluster.node(leaver).clone(), Arc::clone(&is_done));
    cluster.machines[leaver]
        .process
        .spawn(Work::Ring, async move {
            node.step_down().await;
            *flag.lock() = true;
        });
    cluster.pass(50);
    let successor = cluster.leader_of(0);
    assert_ne!(successor, leaver);
    cluster.machines[successor].process.pause();
    let replies = cluster.client(leaver, vec![vec![command("SET k v")]]);
    cluster.pass(250);
    assert!(replies.lock().is_empty());
    cluster.machines[successor].process.resume();
    cluster.pass(50);
    assert_eq!(*replies.lock(), [Reply::OK]);
    assert!(!*is_done.lock());
    cluster.pass(150);
    assert!(*is_done.lock());
}
