//! The trace: one row of numbers for each event, so that a page takes thousands of them as one array.
//!
//! A row has [`COLUMNS`] numbers: time in virtual milliseconds, kind (a code of [`kinds`]), machine, the other machine
//! (0 for none), range (256 for the meta range, -1 for none), term, index, id (of a packet or a request), and two more
//! whose meaning depends on the kind.

use super::action::Number;
use trilith_cluster::ring::trace::Event;
use trilith_cluster::ring::{META, NodeId, RangeId};
use trilith_redis::slot::RANGE_COUNT;

/// Numbers in a row.
pub const COLUMNS: usize = 10;

/// Rows that are kept until they are taken; beyond this, the oldest are dropped.
const ROWS_MOST: usize = 100_000;

/// Defines [`Kind`] and [`kinds`] from one list.
macro_rules! define_kinds {
    ($($kind:ident = $code:literal $name:literal,)*) => {
        /// What a row is about.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub(super) enum Kind { $($kind = $code,)* }

        /// Each kind's code and name.
        pub fn kinds() -> impl Iterator<Item = (u8, &'static str)> {
            [$(($code, $name),)*].iter().copied()
        }
    };
}

// Codes and names never change. Add new ones at the end.
define_kinds! {
    Sent = 1 "sent",
    Delivered = 2 "delivered",
    Dropped = 3 "dropped",
    PreVote = 10 "pre-vote",
    Campaign = 11 "campaign",
    Voted = 12 "voted",
    Elected = 13 "elected",
    SteppedDown = 14 "stepped-down",
    Appended = 15 "appended",
    Stored = 16 "stored",
    Acked = 17 "acked",
    Committed = 18 "committed",
    Applied = 19 "applied",
    Truncated = 20 "truncated",
    Confirmed = 21 "confirmed",
    Configured = 22 "configured",
    SnapshotStarted = 23 "snapshot-started",
    SnapshotInstalled = 24 "snapshot-installed",
    Amnesiac = 25 "amnesiac",
    Remembered = 26 "remembered",
    Diverged = 27 "diverged",
    Recovered = 28 "recovered",
    Mismatch = 29 "mismatch",
    Destroyed = 30 "destroyed",
    Undecided = 31 "undecided",
    Asked = 40 "asked",
    Answered = 41 "answered",
    Started = 50 "started",
    Killed = 51 "killed",
    Paused = 52 "paused",
    Resumed = 53 "resumed",
    Wiped = 54 "wiped",
    Gone = 55 "gone",
    Failed = 56 "failed",
    Done = 60 "done",
}

/// One row, before it is turned into numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Row {
    pub(super) node: Number,
    pub(super) peer: Number,
    pub(super) range: Option<RangeId>,
    pub(super) term: u64,
    pub(super) index: u64,
    pub(super) id: u64,
    pub(super) detail: f64,
    pub(super) more: f64,
}

/// Rows that were not taken yet.
#[derive(Default)]
pub(super) struct Events {
    rows: Vec<f64>,
    dropped: u64,
    /// All rows so far, those taken or dropped included.
    pub(super) count: u64,
}

/// A range's number in the trace and in frames.
pub(super) fn range_number(range: RangeId) -> f64 {
    match range {
        META => f64::from(RANGE_COUNT),
        range => f64::from(range),
    }
}

impl Events {
    pub(super) fn add(&mut self, now_us: u64, kind: Kind, row: Row) {
        self.count += 1;
        if self.rows.len() >= ROWS_MOST * COLUMNS {
            let half = ROWS_MOST / 2;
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
            row.more,
        ]);
    }

    /// The rows since the last call, one after another, and how many were dropped before them.
    pub(super) fn take(&mut self) -> (Vec<f64>, u64) {
        (
            std::mem::take(&mut self.rows),
            std::mem::take(&mut self.dropped),
        )
    }
}

/// A replica's event as a row. `number_of` gives a node's machine, 0 if it has none any more.
pub(super) fn row_of(
    range: RangeId,
    event: &Event,
    number_of: impl Fn(NodeId) -> Number,
) -> Option<(Kind, Row)> {
    let mut row = Row {
        range: Some(range),
        ..Row::default()
    };
    let kind = match *event {
        Event::Sent { .. } => return None,
        Event::PreVote { term } => {
            row.term = term;
            Kind::PreVote
        }
        Event::Campaign { term } => {
            row.term = term;
            Kind::Campaign
        }
        Event::Voted { term, candidate } => {
            (row.term, row.peer) = (term, number_of(candidate));
            Kind::Voted
        }
        Event::Elected {
            term,
            last,
            by_flagged,
        } => {
            (row.term, row.index) = (term, last.index);
            row.detail = f64::from(u8::from(by_flagged));
            Kind::Elected
        }
        Event::SteppedDown { term, .. } => {
            row.term = term;
            Kind::SteppedDown
        }
        Event::Appended { at, request } => {
            (row.term, row.index) = (at.term, at.index);
            row.detail = f64::from(u8::from(request.is_some()));
            Kind::Appended
        }
        Event::Stored { upto } => {
            row.index = upto;
            Kind::Stored
        }
        Event::Acked { by, upto } => {
            (row.peer, row.index) = (number_of(by), upto);
            Kind::Acked
        }
        Event::Committed { upto } => {
            (row.term, row.index) = (upto.term, upto.index);
            Kind::Committed
        }
        Event::Applied { upto } => {
            (row.term, row.index) = (upto.term, upto.index);
            Kind::Applied
        }
        Event::Truncated { from } => {
            row.index = from;
            Kind::Truncated
        }
        Event::Confirmed { round, index } => {
            (row.index, row.detail) = (index, round as f64);
            Kind::Confirmed
        }
        Event::Configured { at, .. } => {
            row.index = at;
            Kind::Configured
        }
        Event::SnapshotStarted { to, at } => {
            (row.peer, row.term, row.index) = (number_of(to), at.term, at.index);
            Kind::SnapshotStarted
        }
        Event::SnapshotInstalled { at } => {
            (row.term, row.index) = (at.term, at.index);
            Kind::SnapshotInstalled
        }
        Event::Amnesiac => Kind::Amnesiac,
        Event::Remembered => Kind::Remembered,
        Event::Diverged { behind, entries } => {
            (row.term, row.index) = (behind.term, behind.index);
            row.detail = entries as f64;
            Kind::Diverged
        }
        Event::Recovered { behind } => {
            (row.term, row.index) = (behind.term, behind.index);
            Kind::Recovered
        }
        Event::Mismatch { node, at } => {
            (row.peer, row.index) = (number_of(node), at);
            Kind::Mismatch
        }
        Event::Undecided { at } => {
            row.index = at;
            Kind::Undecided
        }
        Event::Destroyed => Kind::Destroyed,
    };
    Some((kind, row))
}
