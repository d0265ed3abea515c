//! How a replica that was removed while it was away learns of it.

use super::*;
use crate::ring::effect::{Effect, Input, Now};
use crate::ring::ids::LogId;
use crate::ring::membership::Member;
use crate::ring::replica::Replica;

/// Where writes may be lost, a follower cannot tell whether a replica was removed for good.
#[test]
fn a_follower_passes_the_probe_of_a_stranger_on_to_the_leader() {
    let mut cluster = cluster((3, 1, 1), 4, None);
    let stranger = Member {
        node: NodeId(4),
        incarnation: LogId::default(),
    };
    let follower = cluster.range(2);
    let probe = Message {
        range: follower.id(),
        from: stranger,
        to: follower.me(),
        term: 0,
        body: Body::Probe { passed_on: false },
    };
    cluster.replay(vec![probe]);
    assert_eq!(
        cluster.deliver(|message| message.from == stranger && message.to.node == NodeId(1)),
        1
    );
}

/// It cannot campaign, which is how other voters learn that they were removed.
#[test]
fn a_voter_that_has_lost_its_state_probes() {
    let cluster = cluster((3, 1, 1), 3, None);
    let voter = cluster.range(2);
    let mut replica = Replica::found(
        voter.id(),
        voter.me(),
        voter.configuration().clone(),
        Options::default(),
        1,
    );
    replica.state.void = true;
    let mut effects = Vec::new();
    for now_ms in (1..5_000).step_by(50) {
        let now = Now {
            monotonic_ms: now_ms,
            wall_ms: now_ms,
        };
        replica.step(now, Input::Tick, &mut effects);
        replica.flush(now, &mut effects);
    }
    let is_probe = |effect: &Effect| {
        matches!(
            effect,
            Effect::Send(Message {
                body: Body::Probe { .. },
                ..
            })
        )
    };
    assert!(effects.iter().any(is_probe));
}
