//! Planned changes of the leader.

use super::*;

#[test]
fn a_handover_takes_less_than_an_election() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.handover(1, Some(3));
    cluster.settle();
    assert!(cluster.range(3).is_leader());
    assert_eq!(cluster.leader(), Some(3));
    assert_sound(&cluster);
}

#[test]
fn no_entry_overtakes_a_successor_that_was_asked_to_campaign() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.handover(1, Some(3));
    cluster.scrub(1);
    cluster.elapse(1);
    cluster.settle();
    assert_eq!(cluster.leader(), Some(3));
    assert_sound(&cluster);
}

#[test]
fn a_joint_configuration_is_left_by_the_successor_that_was_asked() {
    let mut cluster = cluster((3, 2, 2), 3, None);
    cluster.hold_settles(1);
    cluster.hold_settles(2);
    cluster.change(1, voters(&[1, 2, 3], (3, 3, 1)));
    cluster.settle();
    assert!(cluster.range(1).configuration().is_joint());
    cluster.handover(1, Some(3));
    let asked = cluster.copy(|message| message.body == Body::Handover);
    assert_eq!(
        cluster.drop_messages(|message| message.body == Body::Handover),
        1
    );
    let last = cluster.range(1).last();
    cluster.release(1);
    cluster.release(2);
    cluster.run(20);
    assert_eq!(cluster.range(1).last(), last);
    cluster.replay(asked);
    cluster.run(50);
    assert_eq!(cluster.leader(), Some(3));
    assert!(!cluster.range(3).configuration().is_joint());
    assert_sound(&cluster);
}
