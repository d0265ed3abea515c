//! Leadership transfers.

use super::*;

#[test]
fn a_handover_needs_no_election_timeout() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.handover(1, Some(3));
    cluster.quiesce();
    assert!(cluster.replica(3).is_leader());
    assert_eq!(cluster.leader(), Some(3));
    assert_no_violations(&cluster);
}

#[test]
fn a_leader_appends_nothing_after_telling_its_successor_to_campaign() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.handover(1, Some(3));
    cluster.scrub(1);
    cluster.advance_log_time(1);
    cluster.quiesce();
    assert_eq!(cluster.leader(), Some(3));
    assert_no_violations(&cluster);
}

#[test]
fn the_successor_leaves_a_joint_configuration_after_a_handover() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.stall_disk(1);
    cluster.stall_disk(2);
    cluster.change(1, voters(&[1, 2, 3], (3, 3, 1)));
    cluster.quiesce();
    assert!(cluster.replica(1).configuration().is_joint());
    cluster.handover(1, Some(3));
    let handover = cluster.take_messages(|message| message.body == Body::Handover);
    assert_eq!(handover.len(), 1);
    let last = cluster.replica(1).last();
    cluster.resume_disk(1);
    cluster.resume_disk(2);
    cluster.run(20);
    assert_eq!(cluster.replica(1).last(), last);
    cluster.replay(handover);
    cluster.run(50);
    assert_eq!(cluster.leader(), Some(3));
    assert!(!cluster.replica(3).configuration().is_joint());
    assert_no_violations(&cluster);
}
