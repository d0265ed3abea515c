//! Decodes packets for display: as summaries for the animation, and in full for inspection.

use bytes::Bytes;
use serde::Serialize;

use super::action::NodeNumber;
use trilith_cluster::ring::entry::{Content, Entry, EntryExt as _};
use trilith_cluster::ring::message::{Body, Message};
use trilith_cluster::ring::mux::{Packet, PeerMessage};
use trilith_cluster::ring::{Index, RangeId, Term};
use trilith_redis::command::command_in;
use trilith_store::sorted::SortedMap;

/// The names of the message kinds, indexed by code.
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

/// The maximum number of messages recorded per packet.
pub(super) const MAX_MESSAGES: usize = 16;

/// The summary of a message, for the trace and for frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MessageSummary {
    /// An index into [`KINDS`].
    pub(super) kind: usize,
    pub(super) range: Option<RangeId>,
    pub(super) term: Term,
    /// The index of the last entry that the message carries, requests or confirms; 0 for none.
    pub(super) index: Index,
}

/// Separates significant messages from heartbeats. It tracks each replica's last reported index, to detect repeated
/// reports.
#[derive(Default)]
pub(super) struct HeartbeatFilter(SortedMap<(RangeId, usize), Index>);

impl HeartbeatFilter {
    /// Summarises the messages in a machine's packet that are more than heartbeats.
    pub(super) fn summarize(&mut self, from: usize, packet: &Packet) -> Vec<MessageSummary> {
        let messages = packet.messages.iter();
        let significant = messages.filter(|message| self.is_significant(from, message));
        significant.map(summary_of).collect()
    }

    fn is_significant(&mut self, from: usize, message: &PeerMessage) -> bool {
        match message {
            PeerMessage::Replica(message) => match &message.body {
                Body::Append(append) => !append.entries.is_empty(),
                Body::Report(report) => {
                    let before = self.0.entry((message.range, from)).or_default();
                    let has_advanced = report.stored > *before;
                    *before = report.stored;
                    has_advanced || report.mismatch.is_some()
                }
                Body::Clock { .. } | Body::Committed { .. } => false,
                _ => true,
            },
            PeerMessage::MapGossip
            | PeerMessage::LedRanges(_)
            | PeerMessage::Health(_)
            | PeerMessage::Quota(_)
            | PeerMessage::ConfirmLeader { .. }
            | PeerMessage::LeaderConfirmed { .. }
            | PeerMessage::Waiters(_) => false,
            _ => true,
        }
    }
}

pub(super) fn summary_of(message: &PeerMessage) -> MessageSummary {
    let (name, range, term, index) = match message {
        PeerMessage::Replica(message) => {
            let (name, index) = (message.body.name(), index_of(message));
            (name, Some(message.range), message.term, index)
        }
        PeerMessage::Request(forwarded)
        | PeerMessage::RequestInTerm { forwarded, .. }
        | PeerMessage::RequestWithDeadline { forwarded, .. } => {
            ("write", Some(forwarded.range), 0, 0)
        }
        PeerMessage::Response { .. } => ("written", None, 0, 0),
        PeerMessage::ReadRequest(request) | PeerMessage::PagedReadRequest(request) => {
            ("read", Some(request.range), 0, 0)
        }
        PeerMessage::ReadResponse { .. } | PeerMessage::Status { .. } => ("answer", None, 0, 0),
        PeerMessage::Map(map) => ("map", None, 0, map.version),
        PeerMessage::Probe(range, _) | PeerMessage::ExtendDeadline { range, .. } => {
            ("knock", Some(*range), 0, 0)
        }
        PeerMessage::ConfirmLeader { .. } => ("heartbeat", None, 0, 0),
        PeerMessage::LeaderConfirmed { .. } => ("report", None, 0, 0),
        PeerMessage::StatusQuery(inquiry) => ("knock", Some(inquiry.range), 0, 0),
        PeerMessage::MapGossip
        | PeerMessage::Watches { .. }
        | PeerMessage::HostRequest { .. }
        | PeerMessage::LargeTransfer(_)
        | PeerMessage::KeyLock { .. }
        | PeerMessage::Pages(_) => ("greeting", None, 0, 0),
        PeerMessage::LedRanges(_)
        | PeerMessage::Health(_)
        | PeerMessage::Quota(_)
        | PeerMessage::Waiters(_) => ("led", None, 0, 0),
    };
    MessageSummary {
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
        Body::SnapshotPart(part) => part.head.at.index,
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
    /// The packet id.
    pub id: u64,
    /// The sender's machine number.
    pub from: NodeNumber,
    /// The receiver's machine number; 0 for a node that no longer exists.
    pub to: NodeNumber,
    /// The virtual time at which the packet was sent.
    pub sent_ms: f64,
    /// The total number of messages, including those omitted from `messages`.
    pub count: usize,
    /// The first few messages other than heartbeats.
    pub messages: Vec<MessageView>,
}

/// A message, decoded for display.
#[derive(Clone, Debug, Serialize)]
pub struct MessageView {
    /// A name from [`message_kinds`](super::message_kinds).
    pub kind: &'static str,
    /// The range, or `None` for a node-level message. The meta range is 4294967295.
    pub range: Option<RangeId>,
    /// The sender's term in the range.
    pub term: Term,
    /// The name and value of each field.
    pub fields: Vec<(&'static str, String)>,
}

/// Decodes a message in full.
pub(super) fn view(message: &PeerMessage) -> MessageView {
    let summary = summary_of(message);
    let fields = match message {
        PeerMessage::Replica(message) => fields_of(message),
        PeerMessage::Request(forwarded)
        | PeerMessage::RequestInTerm { forwarded, .. }
        | PeerMessage::RequestWithDeadline { forwarded, .. } => vec![
            ("command", command_of(&forwarded.payload)),
            ("atLeast", forwarded.min_replicas.to_string()),
        ],
        PeerMessage::ReadRequest(request) | PeerMessage::PagedReadRequest(request) => vec![
            ("command", command_of(&request.payload)),
            ("level", format!("{:?}", request.level)),
        ],
        PeerMessage::Response { outcome, .. } | PeerMessage::ReadResponse { outcome, .. } => {
            vec![("outcome", format!("{outcome:?}"))]
        }
        PeerMessage::Map(map) => vec![
            ("version", map.version.to_string()),
            ("members", map.members.len().to_string()),
        ],
        PeerMessage::Probe(_, member) => vec![("member", member.node.to_string())],
        PeerMessage::StatusQuery(inquiry) => vec![("requests", inquiry.requests.len().to_string())],
        PeerMessage::Status { status, .. } => vec![("status", format!("{status:?}"))],
        PeerMessage::Watches { .. } | PeerMessage::HostRequest { .. } => Vec::new(),
        PeerMessage::LedRanges(led) => vec![("ranges", led.len().to_string())],
        PeerMessage::Waiters(waiters) => vec![("waiters", waiters.len().to_string())],
        PeerMessage::LargeTransfer(bytes) => vec![("bytes", bytes.to_string())],
        PeerMessage::ConfirmLeader { claims, .. } => vec![("ranges", claims.len().to_string())],
        PeerMessage::LeaderConfirmed { refused, .. } => {
            vec![("refused", refused.len().to_string())]
        }
        PeerMessage::Quota(bytes) => vec![("quota", bytes.to_string())],
        PeerMessage::KeyLock { keys, .. } => vec![("keys", keys.len().to_string())],
        PeerMessage::Health(report) => vec![("condition", report.condition.name().to_owned())],
        PeerMessage::MapGossip | PeerMessage::Pages(_) | PeerMessage::ExtendDeadline { .. } => {
            Vec::new()
        }
    };
    MessageView {
        kind: KINDS[summary.kind],
        range: summary.range,
        term: summary.term,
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
            request_term,
            is_pre_vote,
            granted,
            may_have_lost_entries,
        } => vec![
            ("asked", request_term.to_string()),
            ("preVote", is_pre_vote.to_string()),
            ("granted", granted.to_string()),
            ("mayHaveForgotten", may_have_lost_entries.to_string()),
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
        Body::SnapshotPart(part) => vec![
            ("at", part.head.at.to_string()),
            ("number", part.number.to_string()),
            ("bytes", part.bytes.len().to_string()),
            ("last", part.last.to_string()),
        ],
        Body::PartStored { next, .. } => vec![("next", next.to_string())],
        Body::Committed { upto } => vec![("commit", upto.to_string())],
        Body::ReadIndexRequest { min_replicas, .. }
        | Body::ConfirmingIndexRequest { min_replicas, .. } => {
            vec![("atLeast", min_replicas.to_string())]
        }
        Body::ReadIndexResponse { index, .. } => vec![("index", format!("{index:?}"))],
        Body::Removed { at } => vec![("at", at.to_string())],
        Body::Scrub { at } | Body::ScrubSpan { at, .. } | Body::Replace { at } => {
            vec![("at", at.to_string())]
        }
        Body::ScrubResponse { at, digest } => {
            vec![("at", at.to_string()), ("digest", format!("{digest:016x}"))]
        }
        Body::Probe { forwarded } => vec![("passedOn", forwarded.to_string())],
        Body::Clock { time_ms, .. } => vec![("timeMs", time_ms.to_string())],
        Body::Handover | Body::HandoverDeclined | Body::Destroyed => Vec::new(),
    }
}

fn text_of(entry: &Entry) -> String {
    let content = match &entry.content {
        Content::NoOp => "no-op".to_owned(),
        Content::Command(payload) => command_of(payload),
        Content::Configuration(_) => "configuration change".to_owned(),
    };
    format!("{} {content}", entry.id())
}

/// Formats a payload as the command that the client sent.
fn command_of(payload: &[u8]) -> String {
    let Some(command) = command_in(&Bytes::copy_from_slice(payload)) else {
        return format!("{} bytes", payload.len());
    };
    let args = command.to_args();
    let texts = args.iter().map(|arg| String::from_utf8_lossy(arg));
    texts.collect::<Vec<_>>().join(" ")
}
