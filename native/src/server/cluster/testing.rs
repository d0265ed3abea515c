//! Views of a cluster of three, and the answers that are computed from a view alone.

use trilith::command::testing::split_args as split;
use trilith::command::{Encoder, Protocol, Reply};
use trilith::ring::driver::{RangeStatus, View};
use trilith::ring::meta::{ClusterMap, Proposal};
use trilith::ring::mux::MoveProgress;
use trilith::ring::{NodeId, Quorum, RangeId};
use trilith::slot::RANGE_COUNT;

use super::answer::describe;
use super::{Reached, Topology};

pub const A: NodeId = NodeId(0xa1);
pub const B: NodeId = NodeId(0xb2);
pub const C: NodeId = NodeId(0xc3);

/// Where A listens.
pub const ADDRESS: &str = "127.0.0.1:7000";

/// The map of three nodes on ports 7000 to 7002, quorums 3 2 2.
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

/// What A knows: its map, and neighbouring ranges led by different nodes.
pub fn interleaved() -> View {
    let nodes = [A, B, C];
    View {
        conditions: Default::default(),
        on_probation: Vec::new(),
        me: A,
        map: Some(map()),
        routes: (0..RANGE_COUNT)
            .map(|range| nodes[usize::from(range % 3)])
            .collect(),
        has_leader: vec![true; usize::from(RANGE_COUNT)],
        unreachable: [].into(),
        progress: MoveProgress::default(),
    }
}

/// As [`interleaved`], with the first half of the ring led by A, then a quarter each.
pub fn in_blocks() -> View {
    let of = |range| match range {
        0..128 => A,
        128..192 => B,
        _ => C,
    };
    View {
        routes: (0..RANGE_COUNT).map(of).collect(),
        ..interleaved()
    }
}

/// A replica on A of a range that C leads.
pub fn copy(range: RangeId, role: &str) -> RangeStatus {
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

/// The replicas on A: it leads range 0, and follows range 2.
pub fn replicas() -> Vec<RangeStatus> {
    vec![copy(0, "master"), copy(2, "voter")]
}

/// A's answer to a subcommand of CLUSTER, for a client that has reached it in this way.
pub fn cluster_as(view: &View, reached: &Reached, line: &str) -> Reply {
    let name = line.split(' ').next().unwrap();
    let topology = Topology::new(view, ADDRESS, reached);
    describe(name, &split(line)[1..], &topology).unwrap()
}

pub fn cluster(view: &View, line: &str) -> Reply {
    cluster_as(view, &Reached::default(), line)
}

pub fn text(reply: Reply) -> String {
    match reply {
        Reply::Bulk(text) => String::from_utf8(text.into()).unwrap(),
        Reply::Verbatim(text) => text,
        reply => panic!("not a text: {reply:?}"),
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
