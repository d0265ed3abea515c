//! Packets, and the payloads within them. Private types are written as the tuples that postcard encodes identically.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use trilith_cluster::ring::effect::{self, ReadLevel};
use trilith_cluster::ring::health::{Condition, HealthReport};
use trilith_cluster::ring::lineage::{AdmissionVerdict, Lineage, LineageClaim};
use trilith_cluster::ring::message::{Body, Message, ScrubSpan};
use trilith_cluster::ring::meta::{Proposal, encode_map, encode_proposal};
use trilith_cluster::ring::mux::{
    Deadline, ForwardedRead, ForwardedRequest, LeadershipClaim, OldestWaiter, Packet, PageRequest,
    PeerMessage, RequestKind, RequestStatus, StatusQuery,
};
use trilith_cluster::ring::{LogId, Mode, NodeId};
use trilith_frontend::broadcast::Broadcast;
use trilith_frontend::scripting::ScriptKind;
use trilith_fuzz::keyspace::{KEYSPACES, parse_commands};
use trilith_fuzz::node::cluster_map;
use trilith_redis::command::{Reply, SEMANTICS_0_3, Shape, WaitSource, fuzz};
use trilith_session::pubsub::Announcement;
use trilith_store::random::Random;

use super::data::{large_index, transaction};
use super::write;
use crate::bus::{member, put_frame};
use crate::{SeedResult, encode_command, split_args};

pub fn write_all() -> SeedResult {
    packet("forwarding", forwarding(), &[])?;
    packet("pages", pages(), &[])?;
    packet("notices", notices(), &[])?;
    packet("replication", replication(), &[])?;
    let mut lineage = Lineage::default();
    lineage.push(5, 100, false);
    let claim = postcard::to_allocvec(&LineageClaim {
        lineage,
        has_marked_replicas_lossy: false,
    })?;
    let verdict = postcard::to_allocvec(&AdmissionVerdict::Copy("127.0.0.1:6379".into()))?;
    packet("health", health(), &[(7, &claim), (7, &verdict)])?;
    let resume = [&[1; 16][..], &[0; 9], b"\x04\0\0\0news"].concat();
    let frames = [(5, &resume[..]), (3, b"\x04\0\0\0newsrain")];
    packet("gap", vec![PeerMessage::MapGossip], &frames)?;
    let standalone = cluster_map(3).with_mode(Mode::Standalone);
    write("cluster", "standalone", &[0], encode_map(&standalone))?;
    let json = serde_json::to_vec(&standalone)?;
    write("cluster", "standalone-json", &[2], json)?;
    proposal("found", Proposal::Bootstrap(standalone.into()))?;
    proposal("prefer", Proposal::PreferLeader(NodeId(2)))?;
    replacements()?;
    calls()?;
    results()?;
    broadcasts()
}

fn proposal(name: &str, proposal: Proposal) -> SeedResult {
    write("cluster", name, &[1], encode_proposal(&proposal))
}

/// Writes a seed whose packet follows `frames`, so that the packet is decoded only if those frames are valid.
fn packet(name: &str, messages: Vec<PeerMessage>, frames: &[(u8, &[u8])]) -> SeedResult {
    let mut out = Vec::new();
    for (kind, payload) in frames {
        put_frame(&mut out, *kind, payload);
    }
    for bytes in trilith_server::server::bus::fuzz::encode_packet(Packet {
        from: NodeId(1),
        to: NodeId(2),
        map_version: 5,
        messages,
    }) {
        put_frame(&mut out, 0, &bytes);
    }
    write("bus", name, &[2], out)
}

fn forwarding() -> Vec<PeerMessage> {
    let (request, range, term) = (7, 3, Some(2));
    let forward = |kind| PeerMessage::RequestInTerm {
        forwarded: ForwardedRequest {
            request,
            range,
            payload: "first".into(),
            min_replicas: 2,
        },
        more_writes: split_args("second third"),
        kind,
        term,
    };
    let response = |outcome| PeerMessage::Response { request, outcome };
    let status = |status| PeerMessage::Status { request, status };
    vec![
        forward(RequestKind::Write),
        forward(RequestKind::Call),
        PeerMessage::StatusQuery(StatusQuery {
            range,
            term,
            requests: vec![request],
        }),
        status(RequestStatus::InProgress),
        status(RequestStatus::Ended { last: 9 }),
        response(effect::Outcome::CallResult("result".into())),
        response(effect::Outcome::Batch {
            replies: replies(),
            first: LogId::default(),
            is_rest_unknown: true,
        }),
    ]
}

fn pages() -> Vec<PeerMessage> {
    vec![
        PeerMessage::PagedReadRequest(ForwardedRead {
            request: 7,
            range: 3,
            level: ReadLevel::Weak,
            payload: "read".into(),
        }),
        PeerMessage::Pages(PageRequest::Fetch {
            request: 8,
            id: 1,
            number: 0,
        }),
        PeerMessage::Pages(PageRequest::Renew(1)),
        PeerMessage::Pages(PageRequest::Close(1)),
    ]
}

fn notices() -> Vec<PeerMessage> {
    vec![
        PeerMessage::Waiters(vec![OldestWaiter {
            database: 1,
            key: "k".into(),
            source: WaitSource::Claim("g".into(), 5),
            client: 2,
            waited_ms: 3,
        }]),
        PeerMessage::Watches {
            ended: vec![1],
            renewed: vec![2, 3],
        },
        PeerMessage::HostRequest {
            request: 7,
            payload: "request".into(),
        },
        PeerMessage::LargeTransfer(1 << 28),
        PeerMessage::KeyLock {
            owner: 1,
            keys: vec![2, 3],
        },
    ]
}

fn health() -> Vec<PeerMessage> {
    let deadline = Deadline {
        token: 5,
        at_ms: 6_000,
    };
    let report = HealthReport {
        condition: Condition::CatchingUp,
        reaches: vec![(NodeId(2), 5)],
        unavailable_voters: vec![NodeId(3)],
        ..HealthReport::default()
    };
    let extend = PeerMessage::ExtendDeadline {
        request: 7,
        range: 3,
        deadline,
    };
    let claim = LeadershipClaim {
        range: 3,
        term: 2,
        follower: LogId::default(),
    };
    let (request, claims, refused) = (8, vec![claim], vec![3]);
    let mut messages = vec![
        PeerMessage::Health(report.into()),
        extend,
        PeerMessage::ConfirmLeader { request, claims },
        PeerMessage::LeaderConfirmed { request, refused },
    ];
    for message in forwarding() {
        if let PeerMessage::RequestInTerm {
            forwarded,
            more_writes,
            kind,
            term,
        } = message
        {
            messages.push(PeerMessage::RequestWithDeadline {
                forwarded,
                more_writes,
                kind,
                term,
                deadline,
            });
        }
    }
    messages
}

fn replacements() -> SeedResult {
    let mut replaced = cluster_map(3);
    replaced.semantics = SEMANTICS_0_3;
    replaced.replacements.after_ms = 600_000;
    (replaced.replacements.replaced).insert(NodeId(9), Some(NodeId(2)));
    write("cluster", "replaced", &[0], encode_map(&replaced))?;
    let replace = Proposal::Replace {
        dead: NodeId(2),
        node: NodeId(4),
        info: replaced.members[&NodeId(2)].clone(),
    };
    proposal("replace", replace)?;
    proposal("retire", Proposal::Retire(NodeId(2)))?;
    proposal("replace-after", Proposal::ReplaceAfter(600_000))
}

fn replication() -> Vec<PeerMessage> {
    let random = &mut Random::new(1);
    let span = ScrubSpan {
        from: "key".into(),
        max_bytes: 1 << 20,
    };
    let bodies = [
        Body::Scrub { at: 9 },
        Body::ScrubSpan { at: 9, span },
        Body::Replace { at: 9 },
        Body::Committed { upto: 9 },
        Body::ConfirmingIndexRequest {
            token: 1,
            min_replicas: 2,
        },
        Body::HandoverDeclined,
    ];
    let to_message = |body| {
        PeerMessage::Replica(Message {
            range: 3,
            from: member(random),
            to: member(random),
            term: 2,
            body,
        })
    };
    bodies.map(to_message).into()
}

fn replies() -> Vec<Reply> {
    let paged = |shape, len| Reply::Paged((shape, len, 1));
    vec![
        Reply::Keyed(vec![(Reply::text("k"), paged(Shape::Array, 2))]),
        paged(Shape::Map, 1),
        paged(Shape::Pairs, 1),
        paged(Shape::Bulk, 2),
        paged(Shape::Deferred, 1),
        Reply::Set(vec![Reply::Bool(true), Reply::Double("1.5".into())]),
        Reply::Formatted("txt:text".into()),
    ]
}

fn payload(name: &str, selector: u8, value: impl Serialize) -> SeedResult {
    write("cluster", name, &[selector], postcard::to_allocvec(&value)?)
}

fn script(source: impl Serialize) -> SeedResult<Vec<u8>> {
    let limits = (Duration::from_secs(5), 1_u32 << 20, false, false);
    let args = split_args("EVALSHA ab 1 k v");
    let script = (source, args, 1_u8, 0_u8, Some("user"), limits);
    Ok(postcard::to_allocvec(&script)?)
}

fn calls() -> SeedResult {
    let options = ((2_u8, 2_u8, false, true), 9_u64, false);
    let scripts = vec![
        (0_u8, script((1_u8, "return 1"))?),
        (0, script((2_u8, 5_u64))?),
    ];
    payload("scripts", 6, (0_u8, scripts, options))?;
    let exec = encode_command(&transaction(parse_commands("GET k; INCR k")));
    let exec = (1_u8, exec, vec![(1_u8, script(0_u8)?)], vec![1_u128 << 64]);
    payload("transaction", 6, (0_u8, vec![exec], options))?;
    payload("watch", 6, (1_u8, 1_u128 << 64, 0_u8, split_args("a b")))
}

fn results() -> SeedResult {
    let result = (0_u8, replies(), NodeId(1), split_args("output"), false);
    payload("job-result", 7, result)?;
    let fingerprints = Reply::Array(vec![Reply::Null, Reply::text("0123456789abcdef")]);
    payload("watch-result", 8, (NodeId(1), fingerprints))?;
    let effects = (
        4_u8,
        (0_u8, "news", "rain", false),
        (1_u8, 2_u8, "log"),
        (2_u8, "line"),
        (3_u8, "key", "k"),
    );
    payload("script-output", 9, (effects, 99_u8, Some(Reply::SYNTAX)))?;
    let page = vec![Reply::text("a"), Reply::text("b")];
    let pages: Vec<_> = [page, Vec::new()].into_iter().cycle().take(9).collect();
    payload("pages", 11, (Reply::Array(replies()), pages))?;
    let hash = fuzz::records(&mut KEYSPACES[large_index(0) - 1].clone())[0].clone();
    let part = (("\0a", 5_u8, "value"), ("", 6_u8, "\0k", 0_u8, hash));
    payload("snapshot-part", 12, part)
}

fn broadcasts() -> SeedResult {
    let subscribers = |sequence| Broadcast::Subscribers {
        node: 1,
        run_id: 2,
        announcement: Announcement {
            sequence,
            starts_snapshot: sequence == 1,
            counts: ["news", "n*", "shard"].map(|name| vec![(name.into(), 3)]),
        },
    };
    payload("subscribers", 10, Vec::from([1, 2, 4].map(subscribers)))?;
    let sentinel = ["\0\x04name", "\x01", "\x02", "\x03"].map(Bytes::from);
    payload("sentinel", 10, Vec::from(sentinel.map(Broadcast::Host)))?;
    let others = vec![
        Broadcast::Kill(ScriptKind::Script),
        Broadcast::LoadScript("return 1".into()),
        Broadcast::FlushScripts,
        Broadcast::KeyspaceEvents(7),
        Broadcast::CountKeys,
        Broadcast::Fence(Some(true)),
        Broadcast::Fsync,
    ];
    payload("broadcasts", 10, others)
}
