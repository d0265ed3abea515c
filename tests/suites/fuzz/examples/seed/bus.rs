//! Seeds for the cluster bus: a selector byte followed by a handshake, a connection's byte stream, or frames without
//! checksums.

use std::sync::Arc;

use bytes::Bytes;
use trilith_cluster::ring::effect::{Outcome, ReadLevel, Rejection};
use trilith_cluster::ring::entry::{Content, Entry};
use trilith_cluster::ring::membership::{Configuration, Member, Voters};
use trilith_cluster::ring::message::{
    Append, Body, FollowerReport, LogMismatch, Message, SnapshotHeader, SnapshotPart,
};
use trilith_cluster::ring::meta::{ClusterMap, Proposal};
use trilith_cluster::ring::mux::{ForwardedRead, ForwardedRequest, Packet, PeerMessage};
use trilith_cluster::ring::{LogId, NodeId, Quorum};
use trilith_redis::command::Reply;
use trilith_server::server::bus::PROTOCOL;
use trilith_server::server::bus::fuzz::{encode_frames, encode_packet};
use trilith_store::random::Random;

pub fn bus(random: &mut Random) -> Vec<u8> {
    match random.below(8) {
        0 => hello(random),
        1..4 => {
            let packets = packets(random);
            let framed = packets.iter().map(|bytes| (0, &bytes[..]));
            let mut out = vec![1 + 3 * random.below(80) as u8];
            out.extend_from_slice(&encode_frames(framed));
            out
        }
        _ => raw_frames(random),
    }
}

/// Returns seeds for messages that the random seeds lack: quotas, clocks, and Pub/Sub frames.
pub fn since_protocol_4() -> Vec<Vec<u8>> {
    let random = &mut Random::new(0);
    let clock = Message {
        range: 3,
        from: member(random),
        to: member(random),
        term: 2,
        body: Body::Clock {
            time_ms: 1_700_000_000_000,
            last: 9,
        },
    };
    let packet = encode_packet(Packet {
        from: NodeId(1),
        to: NodeId(2),
        map_version: 5,
        messages: vec![PeerMessage::Quota(32 << 20), PeerMessage::Replica(clock)],
    });
    let pubsub_frames: [&[(u8, &[u8])]; 3] = [
        &[(4, b"\x04\0\0\0ne"), (3, b"wsrain")],
        &[(5, &[0; 48]), (3, b"\x04\0\0\0newsrain")],
        &[(6, &[0; 16])],
    ];
    let seed = |frames: &[(u8, &[u8])]| {
        let mut out = vec![2];
        for &(kind, payload) in [(0, &packet[0][..])].iter().chain(frames) {
            put_frame(&mut out, kind, payload);
        }
        out
    };
    pubsub_frames.map(seed).into()
}

pub fn put_frame(out: &mut Vec<u8>, kind: u8, payload: &[u8]) {
    out.push(kind);
    out.extend_from_slice(&(payload.len() as u16).to_le_bytes());
    out.extend_from_slice(payload);
}

fn hello(random: &mut Random) -> Vec<u8> {
    let mut out = b"\0TRILBUS\n".to_vec();
    out.extend_from_slice(&PROTOCOL.to_le_bytes());
    out.extend_from_slice(&[0, random.below(4) as u8]);
    for _ in 0..5 {
        out.extend_from_slice(&random.next().to_le_bytes());
    }
    let address = format!("10.0.0.{}:6379", random.below(256));
    out.push(address.len() as u8);
    out.extend_from_slice(address.as_bytes());
    out
}

/// Generates frames whose checksums the target adds. Some packets are fragmented, with a heartbeat between the fragments.
fn raw_frames(random: &mut Random) -> Vec<u8> {
    let mut out = vec![2];
    let mut frame = |kind: u8, payload: &[u8]| put_frame(&mut out, kind, payload);
    for bytes in packets(random) {
        let (front, back) = bytes.split_at(random.below(bytes.len() as u64) as usize);
        if random.below(2) == 0 {
            frame(0, &bytes);
        } else {
            frame(1, front);
            frame(2, b"");
            frame(0, back);
        }
    }
    out
}

fn packets(random: &mut Random) -> Vec<Vec<u8>> {
    let count = 1 + random.below(3);
    let packets = (0..count).map(|_| Packet {
        from: node(random),
        to: node(random),
        map_version: random.below(99),
        messages: (0..1 + random.below(4)).map(|_| message(random)).collect(),
    });
    packets.flat_map(encode_packet).collect()
}

fn message(random: &mut Random) -> PeerMessage {
    let (request, range) = (random.next(), random.below(257) as u32);
    match random.below(12) {
        0 => PeerMessage::Map(Box::new(cluster_map(random))),
        1 => PeerMessage::MapGossip,
        2 => PeerMessage::Probe(range, member(random)),
        3 => PeerMessage::Request(ForwardedRequest {
            request,
            range,
            payload: payload(random),
            min_replicas: random.below(4) as u8,
        }),
        4 => PeerMessage::Response {
            request,
            outcome: outcome(random),
        },
        5 => PeerMessage::LedRanges((0..random.below(9)).map(|n| (n as u32, n)).collect()),
        6 => PeerMessage::ReadRequest(ForwardedRead {
            request,
            range,
            level: read_level(random),
            payload: payload(random),
        }),
        7 => PeerMessage::ReadResponse {
            request,
            outcome: outcome(random),
        },
        _ => PeerMessage::Replica(Message {
            range,
            from: member(random),
            to: member(random),
            term: random.below(9),
            body: body(random),
        }),
    }
}

fn body(random: &mut Random) -> Body {
    let (last, index) = (log_id(random), random.below(1 << 20));
    match random.below(16) {
        0 => Body::PreVote { last },
        1 => Body::Vote {
            last,
            handover: random.below(2) == 0,
        },
        2 => Body::VoteResponse {
            request_term: last.term,
            is_pre_vote: random.below(2) == 0,
            granted: random.below(2) == 0,
            may_have_lost_entries: random.below(2) == 0,
        },
        3 => Body::Report(FollowerReport {
            stored: index,
            mismatch: (random.below(2) == 0).then_some(LogMismatch {
                prev_index: index,
                match_hint: index + 7,
                needs_snapshot: random.below(2) == 0,
            }),
            applied: index,
            round: random.next(),
            nonce: (random.below(2) == 0).then(|| random.next()),
            wall_ms: 1_700_000_000_000,
            is_read_only: random.below(2) == 0,
        }),
        4 => Body::SnapshotPart(Box::new(snapshot_part(random))),
        5 => Body::PartStored {
            id: random.next(),
            next: index,
        },
        6 => Body::Handover,
        7 => Body::ReadIndexRequest {
            token: random.next(),
            min_replicas: 2,
        },
        8 => Body::ReadIndexResponse {
            token: random.next(),
            index: (random.below(2) == 0).then_some(index),
        },
        9 => Body::Probe {
            forwarded: random.below(2) == 0,
        },
        10 => Body::Removed { at: last },
        11 => Body::ScrubResponse {
            at: index,
            digest: random.next(),
        },
        _ => Body::Append(append(random)),
    }
}

fn append(random: &mut Random) -> Append {
    let prev = log_id(random);
    let entries = (1..=random.below(5)).map(|number| {
        let content = match random.below(4) {
            0 => Content::NoOp,
            1 => Content::from(&configuration(random)),
            _ => Content::Command(payload(random)),
        };
        Arc::new(Entry {
            term: prev.term,
            index: prev.index + number,
            time_ms: 1_700_000_000_000 + number,
            seed: random.next(),
            content,
        })
    });
    Append {
        prev,
        entries: entries.collect(),
        commit: prev.index,
        round: random.next(),
        nonce: (random.below(2) == 0).then(|| (random.next(), prev.index)),
        terms: (0..random.below(3)).map(|_| log_id(random)).collect(),
    }
}

fn snapshot_part(random: &mut Random) -> SnapshotPart {
    SnapshotPart {
        head: SnapshotHeader {
            id: random.next(),
            at: log_id(random),
            time_ms: 1_700_000_000_000,
            configuration: configuration(random),
            config_index: random.below(99),
        },
        number: random.below(9),
        last: random.below(2) == 0,
        bytes: payload(random),
        terms: (0..random.below(3)).map(|_| log_id(random)).collect(),
    }
}

fn outcome(random: &mut Random) -> Outcome {
    match random.below(6) {
        0 => Outcome::Read {
            index: random.below(1 << 20),
            behind_ms: (random.below(2) == 0).then(|| random.below(5000)),
        },
        1 => Outcome::ConfigChanged(configuration(random)),
        2 => Outcome::NotLeader((random.below(2) == 0).then(|| node(random))),
        3 => Outcome::Rejected(Rejection::TooFewReplicas),
        4 => Outcome::Unknown,
        _ => Outcome::Done {
            reply: reply(random, 0),
            at: log_id(random),
        },
    }
}

fn reply(random: &mut Random, depth: u64) -> Reply {
    let children = |random: &mut Random| {
        let count = random.below(4);
        (0..count).map(|_| reply(random, depth + 1)).collect()
    };
    match random.below(9 - depth.min(2)) {
        0 => Reply::OK,
        1 => Reply::SYNTAX,
        2 => Reply::Int(random.next() as i64),
        3 => Reply::Bulk(payload(random)),
        4 => Reply::Null,
        5 => Reply::NullArray,
        6 => Reply::text("text"),
        7 => Reply::Array(children(random)),
        _ => {
            let (keys, values): (Vec<_>, Vec<_>) = (children(random), children(random));
            Reply::Map(keys.into_iter().zip(values).collect())
        }
    }
}

fn cluster_map(random: &mut Random) -> ClusterMap {
    let address = |id: u64| format!("10.0.0.{id}:6379");
    let mut map = ClusterMap::single_node(NodeId(1), address(1), "here".into(), Quorum::SINGLE);
    for id in 2..2 + random.below(4) {
        let join = Proposal::join(NodeId(id), address(id), "there".into());
        if map.apply(&join).is_err() {
            break;
        }
    }
    map
}

pub fn configuration(random: &mut Random) -> Configuration {
    let mut voters = || Voters {
        members: (0..1 + random.below(3)).map(|_| member(random)).collect(),
        quorum: Quorum::SINGLE,
    };
    Configuration {
        voters: voters(),
        outgoing: Some(voters()),
        learners: Vec::new(),
        semantics: 1,
    }
}

fn read_level(random: &mut Random) -> ReadLevel {
    match random.below(3) {
        0 => ReadLevel::Default,
        1 => ReadLevel::Strong { min_replicas: 2 },
        _ => ReadLevel::Weak,
    }
}

pub fn member(random: &mut Random) -> Member {
    Member {
        node: node(random),
        incarnation: log_id(random),
    }
}

fn log_id(random: &mut Random) -> LogId {
    LogId {
        term: random.below(9),
        index: random.below(1 << 20),
    }
}

fn node(random: &mut Random) -> NodeId {
    NodeId(random.next() >> random.below(64))
}

fn payload(random: &mut Random) -> Bytes {
    let length = random.below(60);
    (0..length).map(|_| random.below(256) as u8).collect()
}
