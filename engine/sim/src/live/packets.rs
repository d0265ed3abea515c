//! What packets contain, in short for the picture of packets under way, and in full for a packet that is inspected.

use bytes::Bytes;
use serde::Serialize;

use super::action::Number;
use trilith_cluster::ring::entry::{Content, Entry, EntryExt as _};
use trilith_cluster::ring::message::{Body, Message};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_cluster::ring::{Index, RangeId, Term};
use trilith_redis::command::command_in;
use trilith_store::sorted::SortedMap;

/// Kinds of messages; a kind's code is its index here.
pub(super) const KINDS: [&str; 24] = [
    "heartbeat",
    "append",
    "report",
    "pre-vote",
    "vote",
    "ballot",
    "chunk",
    "chunk-stored",
    "handover",
    "ask-index",
    "read-index",
    "knock",
    "removed",
    "gone",
    "scrub",
    "digested",
    "replace",
    "write",
    "written",
    "read",
    "answer",
    "map",
    "greeting",
    "led",
];

/// Messages of one packet that are kept.
pub(super) const MAX_MESSAGES: usize = 16;

/// One message, in short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Gist {
    /// Its index in [`KINDS`].
    pub(super) kind: usize,
    pub(super) range: Option<RangeId>,
    pub(super) term: Term,
    /// The last entry that it carries, asks for or confirms; 0 for none.
    pub(super) index: Index,
}

/// What replicas have last reported, to tell a report with news from a repeated one.
#[derive(Default)]
pub(super) struct Reported(SortedMap<(RangeId, usize), Index>);

impl Reported {
    /// The messages of a machine's packet that say more than that the machine is alive.
    pub(super) fn news(&mut self, from: usize, packet: &Packet) -> Vec<Gist> {
        let said = packet
            .messages
            .iter()
            .filter(|said| self.is_news(from, said));
        said.map(gist).collect()
    }

    fn is_news(&mut self, from: usize, said: &PeerMessage) -> bool {
        match said {
            PeerMessage::Replica(message) => match &message.body {
                Body::Append(append) => !append.entries.is_empty(),
                Body::Report(report) => {
                    let before = self.0.entry((message.range, from)).or_default();
                    let is_more = report.stored > *before;
                    *before = report.stored;
                    is_more || report.mismatch.is_some()
                }
                Body::Clock { .. } | Body::Committed { .. } => false,
                _ => true,
            },
            PeerMessage::MapGossip
            | PeerMessage::LedRanges(_)
            | PeerMessage::Health(_)
            | PeerMessage::Quota(_)
            | PeerMessage::Waiters(_) => false,
            _ => true,
        }
    }
}

/// A message in short.
pub(super) fn gist(said: &PeerMessage) -> Gist {
    let (name, range, term, index) = match said {
        PeerMessage::Replica(message) => {
            let (name, index) = (message.body.name(), index_of(message));
            (name, Some(message.range), message.term, index)
        }
        PeerMessage::Request(asked)
        | PeerMessage::RequestInTerm {
            forwarded: asked, ..
        }
        | PeerMessage::RequestWithDeadline {
            forwarded: asked, ..
        } => ("write", Some(asked.range), 0, 0),
        PeerMessage::Response { .. } => ("written", None, 0, 0),
        PeerMessage::ReadRequest(asked) | PeerMessage::PagedReadRequest(asked) => {
            ("read", Some(asked.range), 0, 0)
        }
        PeerMessage::ReadResponse { .. } | PeerMessage::Status { .. } => ("answer", None, 0, 0),
        PeerMessage::Map(map) => ("map", None, 0, map.version),
        PeerMessage::Probe(range, _) | PeerMessage::ExtendDeadline { range, .. } => {
            ("knock", Some(*range), 0, 0)
        }
        PeerMessage::Inquiry(inquiry) => ("knock", Some(inquiry.range), 0, 0),
        PeerMessage::MapGossip
        | PeerMessage::Watches { .. }
        | PeerMessage::HostRequest { .. }
        | PeerMessage::LargeTransfer(_)
        | PeerMessage::Hold { .. }
        | PeerMessage::Pages(_) => ("greeting", None, 0, 0),
        PeerMessage::LedRanges(_)
        | PeerMessage::Health(_)
        | PeerMessage::Quota(_)
        | PeerMessage::Waiters(_) => ("led", None, 0, 0),
    };
    Gist {
        kind: KINDS.iter().position(|kind| *kind == name).unwrap_or(0),
        range,
        term,
        index,
    }
}

fn index_of(message: &Message) -> Index {
    match &message.body {
        Body::PreVote { last } | Body::Vote { last, .. } => last.index,
        Body::Append(append) => {
            let last = append.entries.last();
            last.map_or(append.prev.index, |entry| entry.index)
        }
        Body::Report(report) => report.stored,
        Body::SnapshotPart(chunk) => chunk.head.at.index,
        Body::ReadIndexResponse { index, .. } => index.unwrap_or(0),
        Body::Scrub { at }
        | Body::ScrubSpan { at, .. }
        | Body::ScrubResponse { at, .. }
        | Body::Replace { at } => *at,
        Body::Removed { at } => at.index,
        _ => 0,
    }
}

/// A packet, decoded for display.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PacketView {
    /// Its number.
    pub id: u64,
    /// The machine that sent it.
    pub from: Number,
    /// The machine that it was sent to; 0 for a node that is gone.
    pub to: Number,
    /// When it was sent, in virtual milliseconds.
    pub sent_ms: f64,
    /// Messages in it, those left out here included.
    pub count: usize,
    /// Its first messages with news.
    pub messages: Vec<MessageView>,
}

/// A message, decoded for display.
#[derive(Clone, Debug, Serialize)]
pub struct MessageView {
    /// One of the message kinds.
    pub kind: &'static str,
    /// Its range; none if it is about the whole node. The meta range is 4294967295.
    pub range: Option<RangeId>,
    /// Its sender's term there.
    pub term: Term,
    /// Its fields: name and value.
    pub fields: Vec<(&'static str, String)>,
}

/// A message in full.
pub(super) fn view(said: &PeerMessage) -> MessageView {
    let Gist {
        kind, range, term, ..
    } = gist(said);
    let fields = match said {
        PeerMessage::Replica(message) => fields_of(message),
        PeerMessage::Request(asked)
        | PeerMessage::RequestInTerm {
            forwarded: asked, ..
        }
        | PeerMessage::RequestWithDeadline {
            forwarded: asked, ..
        } => vec![
            ("command", command_of(&asked.payload)),
            ("atLeast", asked.min_replicas.to_string()),
        ],
        PeerMessage::ReadRequest(asked) | PeerMessage::PagedReadRequest(asked) => vec![
            ("command", command_of(&asked.payload)),
            ("level", format!("{:?}", asked.level)),
        ],
        PeerMessage::Response { outcome, .. } | PeerMessage::ReadResponse { outcome, .. } => {
            vec![("outcome", format!("{outcome:?}"))]
        }
        PeerMessage::Map(map) => vec![
            ("version", map.version.to_string()),
            ("members", map.members.len().to_string()),
        ],
        PeerMessage::Probe(_, member) => vec![("member", member.node.to_string())],
        PeerMessage::Inquiry(inquiry) => vec![("requests", inquiry.requests.len().to_string())],
        PeerMessage::Status { status, .. } => vec![("status", format!("{status:?}"))],
        PeerMessage::Watches { .. } | PeerMessage::HostRequest { .. } => Vec::new(),
        PeerMessage::LedRanges(led) => vec![("ranges", led.len().to_string())],
        PeerMessage::Waiters(waiters) => vec![("waiters", waiters.len().to_string())],
        PeerMessage::LargeTransfer(bytes) => vec![("bytes", bytes.to_string())],
        PeerMessage::Quota(bytes) => vec![("quota", bytes.to_string())],
        PeerMessage::Hold { keys, .. } => vec![("keys", keys.len().to_string())],
        PeerMessage::Health(report) => vec![("condition", report.condition.name().to_owned())],
        PeerMessage::MapGossip | PeerMessage::Pages(_) | PeerMessage::ExtendDeadline { .. } => {
            Vec::new()
        }
    };
    MessageView {
        kind: KINDS[kind],
        range,
        term,
        fields,
    }
}

fn fields_of(message: &Message) -> Vec<(&'static str, String)> {
    match &message.body {
        Body::PreVote { last } => vec![("last", last.to_string())],
        Body::Vote { last, handover } => vec![
            ("last", last.to_string()),
            ("handover", handover.to_string()),
        ],
        Body::VoteResponse {
            request_term: asked,
            is_pre_vote: pre,
            granted,
            flagged,
        } => vec![
            ("asked", asked.to_string()),
            ("preVote", pre.to_string()),
            ("granted", granted.to_string()),
            ("mayHaveForgotten", flagged.to_string()),
        ],
        Body::Append(append) => {
            let mut fields = vec![
                ("before", append.prev.to_string()),
                ("commit", append.commit.to_string()),
                ("round", append.round.to_string()),
            ];
            let entries = append.entries.iter().take(MAX_MESSAGES);
            fields.extend(entries.map(|entry| ("entry", text_of(entry))));
            fields
        }
        Body::Report(report) => vec![
            ("stored", report.stored.to_string()),
            ("applied", report.applied.to_string()),
            ("round", report.round.to_string()),
            ("missing", report.mismatch.is_some().to_string()),
        ],
        Body::SnapshotPart(chunk) => vec![
            ("at", chunk.head.at.to_string()),
            ("number", chunk.number.to_string()),
            ("bytes", chunk.bytes.len().to_string()),
            ("last", chunk.last.to_string()),
        ],
        Body::PartStored { next, .. } => vec![("next", next.to_string())],
        Body::Committed { upto } => vec![("commit", upto.to_string())],
        Body::ReadIndexRequest {
            min_replicas: at_least,
            ..
        }
        | Body::ConfirmingIndexRequest {
            min_replicas: at_least,
            ..
        } => {
            vec![("atLeast", at_least.to_string())]
        }
        Body::ReadIndexResponse { index, .. } => vec![("index", format!("{index:?}"))],
        Body::Removed { at } => vec![("at", at.to_string())],
        Body::Scrub { at } | Body::ScrubSpan { at, .. } | Body::Replace { at } => {
            vec![("at", at.to_string())]
        }
        Body::ScrubResponse { at, digest } => {
            vec![("at", at.to_string()), ("digest", format!("{digest:016x}"))]
        }
        Body::Probe {
            forwarded: passed_on,
        } => vec![("passedOn", passed_on.to_string())],
        Body::Clock { time_ms, .. } => vec![("timeMs", time_ms.to_string())],
        Body::Handover | Body::HandoverDeclined | Body::Destroyed => Vec::new(),
    }
}

fn text_of(entry: &Entry) -> String {
    let what = match &entry.content {
        Content::Empty => "no-op".to_owned(),
        Content::Command(payload) => command_of(payload),
        Content::Configuration(_) => "configuration change".to_owned(),
    };
    format!("{} {what}", entry.id())
}

/// A payload as the words that a client sent.
fn command_of(payload: &[u8]) -> String {
    let Some(command) = command_in(&Bytes::copy_from_slice(payload)) else {
        return format!("{} bytes", payload.len());
    };
    let words = command.to_args();
    let texts = words.iter().map(|word| String::from_utf8_lossy(word));
    texts.collect::<Vec<_>>().join(" ")
}
