//! What packets contain, in short for the picture of packets under way, and in full for a packet that is inspected.

use bytes::Bytes;
use serde::Serialize;

use super::action::Number;
use trilith_cluster::ring::entry::{Content, Entry, EntryExt as _};
use trilith_cluster::ring::message::{Body, Message};
use trilith_cluster::ring::node::{Packet, Said};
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
        let said = packet.said.iter().filter(|said| self.is_news(from, said));
        said.map(gist).collect()
    }

    fn is_news(&mut self, from: usize, said: &Said) -> bool {
        match said {
            Said::Replica(message) => match &message.body {
                Body::Append(append) => !append.entries.is_empty(),
                Body::Report(report) => {
                    let before = self.0.entry((message.range, from)).or_default();
                    let is_more = report.stored > *before;
                    *before = report.stored;
                    is_more || report.missing.is_some()
                }
                Body::Clock { .. } | Body::Committed { .. } => false,
                _ => true,
            },
            Said::Greeting | Said::Led(_) | Said::Health(_) | Said::Quota(_) | Said::Waiting(_) => {
                false
            }
            _ => true,
        }
    }
}

/// A message in short.
pub(super) fn gist(said: &Said) -> Gist {
    let (name, range, term, index) = match said {
        Said::Replica(message) => {
            let (name, index) = (message.body.name(), index_of(message));
            (name, Some(message.range), message.term, index)
        }
        Said::Asked(asked) | Said::AskedInTerm { asked, .. } | Said::Request { asked, .. } => {
            ("write", Some(asked.range), 0, 0)
        }
        Said::Answered { .. } => ("written", None, 0, 0),
        Said::AskedToRead(asked) | Said::AskedToPage(asked) => ("read", Some(asked.range), 0, 0),
        Said::AnsweredRead { .. } | Said::Status { .. } => ("answer", None, 0, 0),
        Said::Map(map) => ("map", None, 0, map.version),
        Said::Probe(range, _) | Said::Extend { range, .. } => ("knock", Some(*range), 0, 0),
        Said::Inquiry(inquiry) => ("knock", Some(inquiry.range), 0, 0),
        Said::Greeting
        | Said::Watches { .. }
        | Said::AskedHost { .. }
        | Said::LargeTransfer(_)
        | Said::Hold { .. }
        | Said::Pages(_) => ("greeting", None, 0, 0),
        Said::Led(_) | Said::Health(_) | Said::Quota(_) | Said::Waiting(_) => ("led", None, 0, 0),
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
            last.map_or(append.before.index, |entry| entry.index)
        }
        Body::Report(report) => report.stored,
        Body::Chunk(chunk) => chunk.head.at.index,
        Body::ReadIndex { index, .. } => index.unwrap_or(0),
        Body::Scrub { at }
        | Body::ScrubSpan { at, .. }
        | Body::Digested { at, .. }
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
pub(super) fn view(said: &Said) -> MessageView {
    let Gist {
        kind, range, term, ..
    } = gist(said);
    let fields = match said {
        Said::Replica(message) => fields_of(message),
        Said::Asked(asked) | Said::AskedInTerm { asked, .. } | Said::Request { asked, .. } => vec![
            ("command", command_of(&asked.payload)),
            ("atLeast", asked.at_least.to_string()),
        ],
        Said::AskedToRead(asked) | Said::AskedToPage(asked) => vec![
            ("command", command_of(&asked.payload)),
            ("level", format!("{:?}", asked.level)),
        ],
        Said::Answered { outcome, .. } | Said::AnsweredRead { outcome, .. } => {
            vec![("outcome", format!("{outcome:?}"))]
        }
        Said::Map(map) => vec![
            ("version", map.version.to_string()),
            ("members", map.members.len().to_string()),
        ],
        Said::Probe(_, member) => vec![("member", member.node.to_string())],
        Said::Inquiry(inquiry) => vec![("requests", inquiry.requests.len().to_string())],
        Said::Status { status, .. } => vec![("status", format!("{status:?}"))],
        Said::Watches { .. } | Said::AskedHost { .. } => Vec::new(),
        Said::Led(led) => vec![("ranges", led.len().to_string())],
        Said::Waiting(waiters) => vec![("waiters", waiters.len().to_string())],
        Said::LargeTransfer(bytes) => vec![("bytes", bytes.to_string())],
        Said::Quota(bytes) => vec![("quota", bytes.to_string())],
        Said::Hold { keys, .. } => vec![("keys", keys.len().to_string())],
        Said::Health(report) => vec![("condition", report.condition.name().to_owned())],
        Said::Greeting | Said::Pages(_) | Said::Extend { .. } => Vec::new(),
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
        Body::Ballot {
            asked,
            pre,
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
                ("before", append.before.to_string()),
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
            ("missing", report.missing.is_some().to_string()),
        ],
        Body::Chunk(chunk) => vec![
            ("at", chunk.head.at.to_string()),
            ("number", chunk.number.to_string()),
            ("bytes", chunk.bytes.len().to_string()),
            ("last", chunk.last.to_string()),
        ],
        Body::ChunkStored { next, .. } => vec![("next", next.to_string())],
        Body::Committed { upto } => vec![("commit", upto.to_string())],
        Body::AskIndex { at_least, .. } | Body::ConfirmIndex { at_least, .. } => {
            vec![("atLeast", at_least.to_string())]
        }
        Body::ReadIndex { index, .. } => vec![("index", format!("{index:?}"))],
        Body::Removed { at } => vec![("at", at.to_string())],
        Body::Scrub { at } | Body::ScrubSpan { at, .. } | Body::Replace { at } => {
            vec![("at", at.to_string())]
        }
        Body::Digested { at, digest } => {
            vec![("at", at.to_string()), ("digest", format!("{digest:016x}"))]
        }
        Body::Probe { passed_on } => vec![("passedOn", passed_on.to_string())],
        Body::Clock { time_ms, .. } => vec![("timeMs", time_ms.to_string())],
        Body::Handover | Body::HandoverDeclined | Body::Gone => Vec::new(),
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
