//! Test fixtures: views of a three-node cluster, and the replies that depend only on a view.

use trilith_cluster::ring::driver::{RangeStatus, View};
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::mux::MoveProgress;
use trilith_cluster::ring::{NodeId, Quorum, RangeId};
use trilith_redis::command::testing::split_args as split;
use trilith_redis::command::{Encoder, Protocol, Reply};
use trilith_redis::slot::RANGE_COUNT;

use super::commands::topology_reply;
use super::{HostRewriter, Topology};

pub const A: NodeId = NodeId(0xa1);
pub const B: NodeId = NodeId(0xb2);
pub const C: NodeId = NodeId(0xc3);

/// The client address of node A.
pub const ADDRESS: &str = "127.0.0.1:7000";

/// Returns a cluster map with three nodes on ports 7000 to 7002, and N=3, W=2, R=2.
pub fn map() -> ClusterMap {
    let quorum = Quorum::new(3, 2, 2).unwrap();
    let address = |port: u16| format!("127.0.0.1:{port}");
    let mut map = ClusterMap::single_node(A, address(7000), "east".into(), quorum);
    for (node, port) in [(B, 7001), (C, 7002)] {
        map.apply(&Proposal::join(node, address(port), "west".into()))
            .unwrap();
    }
    map
}

/// Returns a view on node A in which adjacent ranges have different leaders.
pub fn interleaved() -> View {
    let leader_of = |range: u16| [A, B, C][usize::from(range % 3)];
    View {
        conditions: Default::default(),
        on_probation: Vec::new(),
        me: A,
        map: Some(map()),
        routes: (0..RANGE_COUNT).map(leader_of).collect(),
        has_leader: vec![true; usize::from(RANGE_COUNT)],
        unreachable: [].into(),
        progress: MoveProgress::default(),
    }
}

/// Like [`interleaved`], but A leads the first half of the ranges, and B and C a quarter each.
pub fn contiguous() -> View {
    let leader_of = |range| match range {
        0..128 => A,
        128..192 => B,
        _ => C,
    };
    View {
        routes: (0..RANGE_COUNT).map(leader_of).collect(),
        ..interleaved()
    }
}

/// Returns a replica on node A. The range's leader is A if `role` is `master`, and C otherwise.
pub fn replica(range: RangeId, role: &str) -> RangeStatus {
    RangeStatus {
        range,
        role: role.into(),
        leader: Some(if role == "master" { A } else { C }),
        term: 3,
        last: 9,
        commit: 8,
        applied: 7,
        voters: vec![A, B, C],
        learners: Vec::new(),
        n: 3,
        w: 2,
        r: 2,
        writes: 5,
        reads: 6,
    }
}

/// Returns node A's replicas: the leader of range 0, and a follower of range 2.
pub fn replicas() -> Vec<RangeStatus> {
    vec![replica(0, "master"), replica(2, "voter")]
}

/// Returns node A's reply to a CLUSTER subcommand, with hosts chosen by `rewriter`.
pub fn cluster_with(view: &View, rewriter: &HostRewriter, line: &str) -> Reply {
    let name = line.split(' ').next().unwrap();
    let topology = Topology::new(view, ADDRESS, rewriter);
    topology_reply(name, &split(line)[1..], &topology).unwrap()
}

pub fn cluster(view: &View, line: &str) -> Reply {
    cluster_with(view, &HostRewriter::default(), line)
}

pub fn text(reply: Reply) -> String {
    match reply {
        Reply::Bulk(text) => String::from_utf8(text.into()).unwrap(),
        Reply::Verbatim(text) => text,
        reply => panic!("not a string: {reply:?}"),
    }
}

pub fn error(reply: Reply) -> String {
    match reply {
        Reply::Error(text) => text.into_owned(),
        reply => panic!("not an error: {reply:?}"),
    }
}

pub fn resp2(reply: &Reply) -> String {
    let mut out = Vec::new();
    Encoder::new(&mut out, Protocol::Resp2).reply(reply);
    String::from_utf8(out).unwrap()
}
