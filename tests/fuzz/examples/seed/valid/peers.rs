//! Packets, and the payloads within them. Private types are written as the tuples that postcard encodes identically.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use trilith::command::{Reply, SEMANTICS_0_3, Shape, Source, fuzz};
use trilith::random::Random;
use trilith::ring::effect::{self, ReadLevel};
use trilith::ring::health::{Condition, HealthReport};
use trilith::ring::lineage::{Claim, Lineage, Verdict};
use trilith::ring::message::{Body, Message, ScrubSpan};
use trilith::ring::meta::{Proposal, encode_map, encode_proposal};
use trilith::ring::mux::{
    Deadline, ForwardedRead, ForwardedRequest, Inquiry, OldestWaiter, Packet, PageRequest,
    PeerMessage, RequestKind, RequestStatus,
};
use trilith::ring::{LogId, Mode, NodeId};
use trilith_frontend::broadcast::Broadcast;
use trilith_frontend::scripting::ScriptKind;
use trilith_fuzz::keyspace::{KEYSPACES, commands};
use trilith_fuzz::node::map;
use trilith_session::pubsub::Announcement;

use super::data::{encoded, large, transaction};
use super::write;
use crate::bus::{member, put_frame};
use crate::{Outcome, words};

pub fn write_all() -> Outcome {
    packet("forwarding", forwarding(), &[])?;
    packet("pages", pages(), &[])?;
    packet("notices", notices(), &[])?;
    packet("replication", replication(), &[])?;
    let mut lineage = Lineage::default();
    lineage.push(5, 100, false);
    let claim = postcard::to_allocvec(&Claim {
        lineage,
        is_flagged: false,
    })?;
    let verdict = postcard::to_allocvec(&Verdict::Copy("127.0.0.1:6379".into()))?;
    packet("health", health(), &[(7, &claim), (7, &verdict)])?;
    let resume = [&[1; 16][..], &[0; 9], b"\x04\0\0\0news"].concat();
    packet(
        "gap",
        vec![PeerMessage::MapGossip],
        &[(5, &resume), (3, b"\x04\0\0\0newsrain")],
    )?;
    let standalone = map(3).with_mode(Mode::Standalone);
    write("cluster", "standalone", &[0], encode_map(&standalone))?;
    write(
        "cluster",
        "standalone-json",
        &[2],
        serde_json::to_vec(&standalone)?,
    )?;
    write(
        "cluster",
        "found",
        &[1],
        encode_proposal(&Proposal::Bootstrap(standalone.into())),
    )?;
    write(
        "cluster",
        "prefer",
        &[1],
        encode_proposal(&Proposal::PreferLeader(NodeId(2))),
    )?;
    replacements()?;
    calls()?;
    results()?;
    broadcasts()
}

/// Writes a packet after other frames, so that it is understood only if they are.
fn packet(name: &str, said: Vec<PeerMessage>, frames: &[(u8, &[u8])]) -> Outcome {
    let mut out = Vec::new();
    for (kind, payload) in frames {
        put_frame(&mut out, *kind, payload);
    }
    for bytes in trilith_server::bus::fuzz::encode_packet(Packet {
        from: NodeId(1),
        to: NodeId(2),
        map_version: 5,
        messages: said,
    }) {
        put_frame(&mut out, 0, &bytes);
    }
    write("bus", name, &[2], out)
}

fn forwarding() -> Vec<PeerMessage> {
    let (request, range, term) = (7, 3, Some(2));
    let asked = |kind| PeerMessage::RequestInTerm {
        forwarded: ForwardedRequest {
            request,
            range,
            payload: "first".into(),
            min_replicas: 2,
        },
        more_writes: words("second third"),
        kind,
        term,
    };
    let answered = |outcome| PeerMessage::Response { request, outcome };
    let status = |status| PeerMessage::Status { request, status };
    vec![
        asked(RequestKind::Write),
        asked(RequestKind::Call),
        PeerMessage::Inquiry(Inquiry {
            range,
            term,
            requests: vec![request],
        }),
        status(RequestStatus::InProgress),
        status(RequestStatus::Ended { last: 9 }),
        answered(effect::Outcome::Returned("result".into())),
        answered(effect::Outcome::Batch {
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
            source: Source::Claim("g".into(), 5),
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
        PeerMessage::Hold {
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
        absent_voters: vec![NodeId(3)],
        ..HealthReport::default()
    };
    let extend = PeerMessage::ExtendDeadline {
        request: 7,
        range: 3,
        deadline,
    };
    let mut said = vec![PeerMessage::Health(report.into()), extend];
    said.extend(forwarding().into_iter().filter_map(|said| match said {
        PeerMessage::RequestInTerm {
            forwarded: asked,
            more_writes: more,
            kind,
            term,
        } => Some(PeerMessage::RequestWithDeadline {
            forwarded: asked,
            more_writes: more,
            kind,
            term,
            deadline,
        }),
        _ => None,
    }));
    said
}

fn replacements() -> Outcome {
    let mut replaced = map(3);
    replaced.semantics = SEMANTICS_0_3;
    replaced.replacements.after_ms = 600_000;
    (replaced.replacements.replaced).insert(NodeId(9), Some(NodeId(2)));
    write("cluster", "replaced", &[0], encode_map(&replaced))?;
    let replace = Proposal::Replace {
        dead: NodeId(2),
        node: NodeId(4),
        info: replaced.members[&NodeId(2)].clone(),
    };
    let proposals = [
        ("replace", replace),
        ("retire", Proposal::Retire(NodeId(2))),
        ("replace-after", Proposal::ReplaceAfter(600_000)),
    ];
    (proposals.iter()).try_for_each(|(name, it)| write("cluster", name, &[1], encode_proposal(it)))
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
    let said = |body| {
        PeerMessage::Replica(Message {
            range: 3,
            from: member(random),
            to: member(random),
            term: 2,
            body,
        })
    };
    bodies.map(said).into()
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

fn payload(name: &str, how: u8, value: impl Serialize) -> Outcome {
    write("cluster", name, &[how], postcard::to_allocvec(&value)?)
}

fn script(source: impl Serialize) -> Outcome<Vec<u8>> {
    let limits = (Duration::from_secs(5), 1_u32 << 20, false, false);
    Ok(postcard::to_allocvec(&(
        source,
        words("EVALSHA ab 1 k v"),
        1_u8,
        0_u8,
        Some("user"),
        limits,
    ))?)
}

fn calls() -> Outcome {
    let options = ((2_u8, 2_u8, false, true), 9_u64, false);
    let scripts = vec![
        (0_u8, script((1_u8, "return 1"))?),
        (0, script((2_u8, 5_u64))?),
    ];
    payload("scripts", 6, (0_u8, scripts, options))?;
    let exec = encoded(&transaction(commands("GET k; INCR k")));
    let exec = (1_u8, exec, vec![(1_u8, script(0_u8)?)], vec![1_u128 << 64]);
    payload("transaction", 6, (0_u8, vec![exec], options))?;
    payload("watch", 6, (1_u8, 1_u128 << 64, 0_u8, words("a b")))
}

fn results() -> Outcome {
    payload(
        "job-result",
        7,
        (0_u8, replies(), NodeId(1), words("output"), false),
    )?;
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
    let hash = fuzz::records(&mut KEYSPACES[large(0) - 1].clone())[0].clone();
    payload(
        "snapshot-part",
        12,
        (("\0a", 5_u8, "value"), ("", 6_u8, "\0k", 0_u8, hash)),
    )
}

fn broadcasts() -> Outcome {
    let subscribers = |number| Broadcast::Subscribers {
        node: 1,
        run_id: 2,
        announcement: Announcement {
            sequence: number,
            starts_snapshot: number == 1,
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
