//! The trace: one row of numbers per event, so that a web page can fetch thousands of events as one array.
//!
//! A row has [`COLUMNS`] numbers: time in virtual milliseconds, kind (a code of [`kinds`]), machine, peer machine (0 for
//! none), range (256 for the meta range, -1 for none), term, index, id (of a packet or a request), and two more whose
//! meaning depends on the kind.

use super::action::NodeNumber;
use crate::named_enum::named_enum;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{META, NodeId, RangeId};
use trilith_redis::slot::RANGE_COUNT;

/// The number of values in a trace row.
pub const COLUMNS: usize = 10;

/// The capacity of the trace buffer. When it is full, the oldest rows are dropped.
const MAX_ROWS: usize = 100_000;

named_enum! {
    /// The kind of a trace event. Codes and names never change; new ones are added at the end.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    #[repr(u8)]
    pub(super) enum Kind {
        Sent = 1 => "sent",
        Delivered = 2 => "delivered",
        Dropped = 3 => "dropped",
        PreVote = 10 => "pre-vote",
        Campaign = 11 => "campaign",
        Voted = 12 => "voted",
        Elected = 13 => "elected",
        SteppedDown = 14 => "stepped-down",
        Appended = 15 => "appended",
        Stored = 16 => "stored",
        Acked = 17 => "acked",
        Committed = 18 => "committed",
        Applied = 19 => "applied",
        Truncated = 20 => "truncated",
        Confirmed = 21 => "confirmed",
        Configured = 22 => "configured",
        SnapshotStarted = 23 => "snapshot-started",
        SnapshotInstalled = 24 => "snapshot-installed",
        LossFlagSet = 25 => "amnesiac",
        LossFlagCleared = 26 => "remembered",
        Diverged = 27 => "diverged",
        Recovered = 28 => "recovered",
        Mismatch = 29 => "mismatch",
        Destroyed = 30 => "destroyed",
        ScrubUndecided = 31 => "undecided",
        Requested = 40 => "asked",
        Replied = 41 => "answered",
        Started = 50 => "started",
        Killed = 51 => "killed",
        Paused = 52 => "paused",
        Resumed = 53 => "resumed",
        Wiped = 54 => "wiped",
        Removed = 55 => "gone",
        Failed = 56 => "failed",
        ProposalAccepted = 60 => "done",
    }
}

/// Returns the code and name of each kind of trace event.
pub fn kinds() -> impl Iterator<Item = (u8, &'static str)> {
    Kind::ALL.into_iter().map(|kind| (kind as u8, kind.name()))
}

/// A trace row, before it is encoded as numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Row {
    pub(super) node: NodeNumber,
    pub(super) peer: NodeNumber,
    pub(super) range: Option<RangeId>,
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) id: u64,
    pub(super) detail: f64,
    pub(super) detail2: f64,
}

/// Buffers trace rows until the caller takes them.
#[derive(Default)]
pub(super) struct TraceBuffer {
    rows: Vec<f64>,
    dropped: u64,
    /// The total number of rows, including those taken or dropped.
    pub(super) count: u64,
}

/// A range's number in the trace and in frames.
pub(super) fn range_number(range: RangeId) -> f64 {
    match range {
        META => f64::from(RANGE_COUNT),
        range => f64::from(range),
    }
}

impl TraceBuffer {
    pub(super) fn add(&mut self, now_us: u64, kind: Kind, row: Row) {
        self.count += 1;
        if self.rows.len() >= MAX_ROWS * COLUMNS {
            let half = MAX_ROWS / 2;
            self.rows.drain(..half * COLUMNS);
            self.dropped += half as u64;
        }
        self.rows.extend([
            now_us as f64 / 1000.0,
            f64::from(kind as u8),
            f64::from(row.node),
            f64::from(row.peer),
            row.range.map_or(-1.0, range_number),
            row.term as f64,
            row.index as f64,
            row.id as f64,
            row.detail,
            row.detail2,
        ]);
    }

    /// Returns the rows since the last call, concatenated, and the number of rows dropped before them.
    pub(super) fn take(&mut self) -> (Vec<f64>, u64) {
        let rows = std::mem::take(&mut self.rows);
        (rows, std::mem::take(&mut self.dropped))
    }
}

/// Converts a replica's event to a row. `number_of` maps a node to its machine, or to 0 if it no longer has one.
pub(super) fn row_of(
    range: RangeId,
    event: &Event,
    number_of: impl Fn(NodeId) -> NodeNumber,
) -> Option<(Kind, Row)> {
    let (kind, term, index) = match *event {
        Event::Sent { .. } | Event::EntriesLost { .. } => return None,
        Event::PreVote { term } => (Kind::PreVote, term, 0),
        Event::Campaign { term } => (Kind::Campaign, term, 0),
        Event::Voted { term, .. } => (Kind::Voted, term, 0),
        Event::Elected { term, last, .. } => (Kind::Elected, term, last.index),
        Event::SteppedDown { term, .. } => (Kind::SteppedDown, term, 0),
        Event::Appended { at, .. } => (Kind::Appended, at.term, at.index),
        Event::Stored { upto } => (Kind::Stored, 0, upto),
        Event::Acked { upto, .. } => (Kind::Acked, 0, upto),
        Event::Committed { upto } => (Kind::Committed, upto.term, upto.index),
        Event::Applied { upto } => (Kind::Applied, upto.term, upto.index),
        Event::Truncated { from } => (Kind::Truncated, 0, from),
        Event::Confirmed { index, .. } => (Kind::Confirmed, 0, index),
        Event::ConfigChanged { at, .. } => (Kind::Configured, 0, at),
        Event::SnapshotStarted { at, .. } => (Kind::SnapshotStarted, at.term, at.index),
        Event::SnapshotInstalled { at } => (Kind::SnapshotInstalled, at.term, at.index),
        Event::LossFlagSet => (Kind::LossFlagSet, 0, 0),
        Event::LossFlagCleared => (Kind::LossFlagCleared, 0, 0),
        Event::Diverged { last_common, .. } => {
            (Kind::Diverged, last_common.term, last_common.index)
        }
        Event::Recovered { last: last_common } => {
            (Kind::Recovered, last_common.term, last_common.index)
        }
        Event::Mismatch { at, .. } => (Kind::Mismatch, 0, at),
        Event::ScrubInconclusive { at } => (Kind::ScrubUndecided, 0, at),
        Event::Destroyed => (Kind::Destroyed, 0, 0),
    };
    let mut row = Row {
        range: Some(range),
        term,
        index,
        ..Row::default()
    };
    match *event {
        Event::Voted { candidate, .. } => row.peer = number_of(candidate),
        Event::Acked { by, .. } => row.peer = number_of(by),
        Event::SnapshotStarted { to, .. } => row.peer = number_of(to),
        Event::Mismatch { node, .. } => row.peer = number_of(node),
        Event::Elected { by_lossy_votes, .. } => row.detail = u8::from(by_lossy_votes).into(),
        Event::Appended { request, .. } => row.detail = u8::from(request.is_some()).into(),
        Event::Confirmed { round, .. } => row.detail = round as f64,
        Event::Diverged { entries, .. } => row.detail = entries as f64,
        _ => {}
    }
    Some((kind, row))
}
