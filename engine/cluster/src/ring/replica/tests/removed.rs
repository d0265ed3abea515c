//! Membership queries (probes), by which a replica discovers that it was removed while it was offline.

use super::*;
use crate::ring::effect::{Effect, Input, Now};
use crate::ring::ids::LogId;
use crate::ring::membership::Member;
use crate::ring::replica::Replica;

/// If the quorums allow lost writes, a follower cannot determine whether a removal is final.
#[test]
fn a_follower_forwards_a_non_members_probe_to_the_leader() {
    let mut cluster = cluster((3, 1, 1), 4, None);
    let non_member = Member {
        node: NodeId(4),
        incarnation: LogId::default(),
    };
    let follower = cluster.replica(2);
    let probe = Message {
        range: follower.id(),
        from: non_member,
        to: follower.me(),
        term: 0,
        body: Body::Probe { forwarded: false },
    };
    cluster.replay(vec![probe]);
    let is_forwarded = |probe: &Message| probe.from == non_member && probe.to.node == NodeId(1);
    assert_eq!(cluster.deliver(is_forwarded), 1);
}

/// Voters normally discover their removal by campaigning, but a diverged voter cannot campaign.
#[test]
fn a_diverged_voter_probes_for_its_removal() {
    let cluster = cluster((3, 1, 1), 3, None);
    let voter = cluster.replica(2);
    let (me, configuration) = (voter.me(), voter.configuration().clone());
    let mut replica = Replica::bootstrap(voter.id(), me, configuration, Options::default(), 1);
    replica.state.has_diverged = true;
    let mut effects = Vec::new();
    for now_ms in (1..5_000).step_by(50) {
        let now = Now {
            monotonic_ms: now_ms,
            wall_ms: now_ms,
        };
        replica.step(now, Input::Tick, &mut effects);
        replica.flush(now, &mut effects);
    }
    let is_probe = |effect: &Effect| match effect {
        Effect::Send(message) => matches!(message.body, Body::Probe { .. }),
        _ => false,
    };
    assert!(effects.iter().any(is_probe));
}
