//! The newest map that a node has heard of, and the one that the ring holds.

use super::*;
use crate::ring::META;
use crate::ring::meta::UserChange;
use trilith_store::storage::faulty::CrashMode;

fn user(name: &str) -> Proposal {
    Proposal::Users(vec![UserChange {
        name: name.into(),
        before: None,
        after: Some("on".into()),
    }])
}

fn map_of(cluster: &Cluster, place: usize) -> Map {
    cluster.node(place).view().map.clone().unwrap()
}

/// Starts a node again on the disk that it had.
pub(super) fn boot_again(cluster: &mut Cluster, place: usize) {
    let machine = &mut cluster.machines[place];
    machine.storage = machine.storage.restart(CrashMode::ProcessKilled);
    cluster.boot(place, Start::Join { contacts: vec![] });
}

#[test]
fn a_node_that_is_started_alone_goes_by_the_newest_map_it_had_heard_of() {
    let mut cluster = Cluster::of(3, BALANCED);
    let before = map_of(&cluster, 2);
    // It only hears of it: the entry is not known to be committed where it is in the log.
    cluster.propose(user("default"));
    let newest = map_of(&cluster, 0);
    assert!(newest.version > before.version);
    (0..3).for_each(|place| cluster.kill(place));
    boot_again(&mut cluster, 2);
    for older_comes_last in [&newest, &before] {
        cluster.node(2).remind(older_comes_last);
        assert_eq!(map_of(&cluster, 2), newest);
    }
    let confirmed = cluster.node(2).confirm_map();
    assert!(!cluster.runtime.block_on(confirmed), "nobody is there");
    boot_again(&mut cluster, 0);
    boot_again(&mut cluster, 1);
    for place in 0..3 {
        let confirmed = cluster.node(place).confirm_map();
        assert!(cluster.runtime.block_on(confirmed));
        assert_eq!(map_of(&cluster, place), newest);
    }
}

#[test]
fn a_meta_range_that_is_recovered_goes_on_from_the_newest_map_and_is_heeded() {
    let mut cluster = Cluster::of(3, BALANCED);
    let id = cluster.node(2).id();
    // No packet reaches it while the map changes.
    cluster.wire.queues.lock().remove(&id);
    cluster.propose(user("default"));
    let newest = map_of(&cluster, 0);
    let dead = cluster.node(0).id();
    cluster.kill(0);
    cluster.kill(1);
    cluster.wire.queues.lock().insert(id, Vec::new());
    assert!(map_of(&cluster, 2).version < newest.version);
    // As a node that did not have the range has told it, or the file beside its store.
    cluster.node(2).remind(&newest);
    cluster.pass(3_000);
    let recovered = cluster.node(2).recover(META);
    cluster.runtime.block_on(recovered).unwrap();
    for proposal in [user("alex"), Proposal::Remove(dead)] {
        let proposed = cluster.node(2).propose(proposal);
        cluster.runtime.block_on(proposed).unwrap();
    }
    let map = map_of(&cluster, 2);
    assert!(map.users.contains_key("default") && map.users.contains_key("alex"));
    assert!(!map.members.contains_key(&dead));
    // A node that comes back with the map that it knew brings nothing back.
    cluster.node(2).remind(&newest);
    assert_eq!(map_of(&cluster, 2), map);
}
