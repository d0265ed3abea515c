//! The newest cluster map that a node has received, versus the map that the meta range stores.

use crate::ring::META;
use crate::ring::driver::tests::*;
use crate::ring::meta::UserChange;

fn add_user(name: &str) -> Proposal {
    Proposal::Users(vec![UserChange {
        name: name.into(),
        before: None,
        after: Some("on".into()),
    }])
}

#[test]
fn a_node_restarted_without_peers_uses_the_newest_map_it_had_received() {
    let mut cluster = Cluster::new(3, MAJORITY);
    let before = cluster.map(2);
    // Node 2 only receives the new map in a message: if its log has the entry, the entry is not yet marked committed.
    cluster.propose(add_user("default"));
    let newest = cluster.map(0);
    assert!(newest.version > before.version);
    (0..3).for_each(|index| cluster.kill(index));
    cluster.restart(2);
    for map in [&newest, &before] {
        cluster.node(2).restore_map(map);
        assert_eq!(cluster.map(2), newest);
    }
    let confirmed = cluster.node(2).confirm_map();
    assert!(!cluster.block_on(confirmed), "no other node is running");
    cluster.restart(0);
    cluster.restart(1);
    for index in 0..3 {
        let confirmed = cluster.node(index).confirm_map();
        assert!(cluster.block_on(confirmed));
        assert_eq!(cluster.map(index), newest);
    }
}

#[test]
fn a_recovered_meta_range_continues_from_the_newest_map_and_its_changes_take_effect() {
    let mut cluster = Cluster::new(3, MAJORITY);
    let id = cluster.node(2).id();
    // No packet reaches node 2 while the cluster map changes.
    cluster.network.queues.lock().remove(&id);
    cluster.propose(add_user("default"));
    let newest = cluster.map(0);
    let dead = cluster.node(0).id();
    cluster.kill(0);
    cluster.kill(1);
    cluster.network.queues.lock().insert(id, Vec::new());
    assert!(cluster.map(2).version < newest.version);
    // Supply the newest map, which would normally come from a node without a meta replica, or from the saved map file.
    cluster.node(2).restore_map(&newest);
    cluster.sleep_ms(3_000);
    cluster.block_on(cluster.node(2).recover(META)).unwrap();
    for proposal in [add_user("alex"), Proposal::Remove(dead)] {
        cluster.block_on(cluster.node(2).propose(proposal)).unwrap();
    }
    let map = cluster.map(2);
    assert!(map.users.contains_key("default") && map.users.contains_key("alex"));
    assert!(!map.members.contains_key(&dead));
    // An older map from a returning node does not undo the changes.
    cluster.node(2).restore_map(&newest);
    assert_eq!(cluster.map(2), map);
}
