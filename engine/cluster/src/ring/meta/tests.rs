//! Tests of the cluster map and of the proposals that change it.

use super::{ClusterMap, Proposal, ProposalError, UserChange};
use crate::ring::placement::State;
use crate::ring::{Mode, NodeId, Quorum};

fn join(id: u64) -> Proposal {
    Proposal::join(NodeId(id), format!("{id}:6379"), "a".into())
}

fn bootstrap(map: ClusterMap) -> Proposal {
    Proposal::Bootstrap(Box::new(map))
}

fn map(nodes: u64) -> ClusterMap {
    let quorum = Quorum::new(3, 2, 2).unwrap();
    let mut map = ClusterMap::single_node(NodeId(1), "1:6379".into(), "a".into(), quorum);
    for id in 2..=nodes {
        map.apply(&join(id)).unwrap();
    }
    map
}

#[test]
fn each_node_that_joins_takes_its_share() {
    let replica_count = |map: &ClusterMap, node| {
        let rows = map.table.rows();
        rows.filter(|row| row.contains(&NodeId(node))).count()
    };
    assert_eq!(replica_count(&map(2), 2), 256);
    assert_eq!(replica_count(&map(4), 4), 192);
    assert!((153..=154).contains(&replica_count(&map(5), 5)));
}

#[test]
fn in_standalone_mode_a_join_adds_a_learner_and_moves_nothing() {
    let mut map = map(1).with_mode(Mode::Standalone);
    for (count, id) in (2..).zip([9, 0, 4, 7, 2]) {
        let before = map.holders(0).to_vec();
        map.apply(&join(id)).unwrap();
        assert!(map.holders(0).starts_with(&before), "{map:?}");
        assert_eq!(map.target_placement(0).0.len(), count);
    }
    assert_eq!((map.table.range_count(), map.holders(0).len()), (1, 3));
    map.apply(&Proposal::Drain(NodeId(7))).unwrap();
    assert_eq!(*map.target_placement(0).0, [1, 9, 0, 2, 4].map(NodeId));
    assert!(map.target_placement(1).0.is_empty());
}

#[test]
fn preferred_leader_survives_other_changes_regardless_of_weights() {
    let mut heavy_join = join(2);
    if let Proposal::Join { info, .. } = &mut heavy_join {
        info.weight = 100;
    }
    let mut standalone = map(1).with_mode(Mode::Standalone);
    let prefer_third = Proposal::PreferLeader(NodeId(3));
    for proposal in [heavy_join, join(3), prefer_third, join(4)] {
        standalone.apply(&proposal).unwrap();
    }
    assert_eq!(standalone.holders(0), [3, 1, 2].map(NodeId));
    let prefer = |map: &mut ClusterMap, id| map.apply(&Proposal::PreferLeader(NodeId(id)));
    assert_eq!(prefer(&mut standalone, 4), Err(ProposalError::NotVoter));
    assert_eq!(prefer(&mut map(3), 2), Err(ProposalError::NotVoter));
}

#[test]
fn repeated_proposal_is_a_no_op() {
    let mut map = map(3);
    let before = map.clone();
    map.apply(&join(2)).unwrap();
    assert_eq!(map, before);
}

#[test]
fn draining_node_is_assigned_no_replicas() {
    let mut map = map(4);
    map.apply(&Proposal::Drain(NodeId(3))).unwrap();
    let mut rows = map.table.rows();
    assert!(rows.all(|row| !row.contains(&NodeId(3)) && row.len() == 3));
    assert!(map.members.contains_key(&NodeId(3)));
}

#[test]
fn delayed_join_does_not_undo_drain_or_removal() {
    let mut map = map(4);
    map.apply(&Proposal::Drain(NodeId(3))).unwrap();
    map.apply(&join(3)).unwrap();
    assert_eq!(map.members[&NodeId(3)].state, State::Draining);
    map.apply(&Proposal::Remove(NodeId(3))).unwrap();
    assert_eq!(map.apply(&join(3)), Err(ProposalError::Removed));
    assert!(!map.members.contains_key(&NodeId(3)));
}

#[test]
fn conflicting_user_change_is_rejected() {
    let change = |before: Option<&str>, after: Option<&str>| {
        Proposal::Users(vec![UserChange {
            name: "alex".into(),
            before: before.map(Into::into),
            after: after.map(Into::into),
        }])
    };
    let mut map = map(1);
    for _ in 0..2 {
        map.apply(&change(None, Some("on"))).unwrap();
    }
    let conflicting = change(None, Some("off"));
    assert_eq!(map.apply(&conflicting), Err(ProposalError::Conflict));
    map.apply(&change(Some("on"), None)).unwrap();
    assert!(map.users.is_empty());
}

#[test]
fn lost_changes_are_restored_from_a_newer_map() {
    let user = UserChange {
        name: "default".into(),
        before: None,
        after: Some("on #1".into()),
    };
    let mut newer = map(4);
    newer.apply(&Proposal::Users(vec![user])).unwrap();
    // The newer map lacks this change.
    let mut older = map(3);
    older.apply(&Proposal::Remove(NodeId(3))).unwrap();
    let stale = older.clone();
    assert!(newer.version == older.version + 1);
    older.apply(&bootstrap(newer.clone())).unwrap();
    assert_eq!(older.users["default"], "on #1");
    assert!(older.version > newer.version);
    let members: Vec<u64> = older.members.keys().map(|node| node.0).collect();
    assert_eq!(members, [1, 2, 4]);
    assert!(older.removed.contains(&NodeId(3)));
    // Neither an older map nor a repeated bootstrap proposal has any effect.
    let after = older.clone();
    for map in [stale, map(1)] {
        older.apply(&bootstrap(map)).unwrap();
        assert_eq!(older, after);
    }
}

#[test]
fn semantics_upgrade_needs_all_members_and_never_decreases() {
    let raise = |semantics, nodes| Proposal::Semantics {
        semantics,
        supported_by: (1..=nodes).map(NodeId).collect(),
    };
    let mut raised = map(3);
    assert_eq!(raised.apply(&raise(9, 2)), Err(ProposalError::OlderMember));
    for proposal in [raise(9, 3), raise(8, 3), bootstrap(map(6))] {
        raised.apply(&proposal).unwrap();
        assert_eq!(raised.semantics, 9);
    }
    assert_eq!(raised.members.len(), 6);
}

#[test]
fn last_node_cannot_be_removed_or_drained() {
    let mut map = map(1);
    for proposal in [Proposal::Remove(NodeId(1)), Proposal::Drain(NodeId(1))] {
        assert_eq!(map.apply(&proposal), Err(ProposalError::LastNode));
    }
}

#[test]
fn meta_range_has_an_odd_number_of_replicas() {
    let replica_count = |nodes| map(nodes).meta_replica_nodes().len();
    assert_eq!([1, 2, 3, 4, 5, 8].map(replica_count), [1, 1, 3, 3, 5, 5]);
    assert_eq!(map(5).meta_quorum(), Quorum::new(5, 3, 3).unwrap());
}
