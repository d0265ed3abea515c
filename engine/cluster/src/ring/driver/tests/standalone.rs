//! Standalone mode: every node serves every command, whatever its keys.

use super::*;
use trilith_store::storage::faulty::CrashMode;

const NODES: usize = 4;

fn standalone() -> Cluster {
    Cluster::in_mode(Mode::Standalone, NODES, (3, 2, 2))
}

#[test]
fn every_member_has_a_replica_and_those_beyond_n_are_learners() {
    let cluster = standalone();
    let range = cluster.range(cluster.leader_of(0), 0).unwrap();
    assert_eq!((range.voters.len(), range.learners.len()), (3, 1));
    for node in 0..NODES {
        assert!(cluster.range(node, 0).is_some() && cluster.range(node, 1).is_none());
    }
}

#[test]
fn commands_take_keys_of_any_slots_at_any_node() {
    let cluster = standalone();
    for node in 0..NODES {
        let ask = |line| cluster.ask(node, line);
        assert_eq!(ask("MSETNX weight:a 2 weight:b 1"), Reply::Int(1));
        assert_eq!(ask("RPUSH list a b"), Reply::Int(2));
        assert_eq!(ask("RENAME list renamed"), Reply::OK);
        let sorted = Reply::Array(vec![bulk("b"), bulk("a")]);
        assert_eq!(ask("SORT renamed BY weight:*"), sorted);
        assert_eq!(ask("SORT renamed BY weight:* STORE sorted"), Reply::Int(2));
        let other = (node + 1) % NODES;
        assert_eq!(cluster.ask(other, "LRANGE sorted 0 -1"), sorted);
        assert_eq!(cluster.ask(other, "DBSIZE"), Reply::Int(4));
        assert_eq!(
            cluster.ask(other, "KEYS s*"),
            Reply::Array(vec![bulk("sorted")])
        );
        assert_eq!(ask("FLUSHDB"), Reply::OK);
        assert_eq!(cluster.ask(other, "RANDOMKEY"), Reply::Null);
    }
}

#[test]
fn a_store_keeps_its_mode_whatever_the_options_say() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 1, (3, 2, 2));
    assert_eq!(cluster.ask(0, "SET foo 1"), Reply::OK);
    cluster.runtime.block_on(cluster.node(0).close()).unwrap();
    cluster.kill(0);
    let machine = &mut cluster.machines[0];
    machine.storage = machine.storage.restart(CrashMode::ProcessKilled);
    cluster.mode = Mode::Cluster;
    let quorum = Quorum::ALONE;
    cluster.boot(0, Start::Found { quorum });
    assert_eq!(cluster.node(0).mode(), Mode::Standalone);
    assert_eq!(cluster.ask(0, "GET foo"), bulk("1"));
}

#[test]
fn a_node_does_not_join_a_cluster_of_the_other_mode() {
    let mut cluster = Cluster::in_mode(Mode::Standalone, 1, (3, 2, 2));
    cluster.mode = Mode::Cluster;
    let contacts = vec![cluster.node(0).id()];
    cluster.add(Start::Join { contacts });
    cluster.pass(10_000);
    assert!(cluster.node(1).view().map.is_none());
    assert!(cluster.node(1).ranges().is_empty());
}
