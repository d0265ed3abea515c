//! What a run on an overlay starts from, and what it produces.

use bytes::Bytes;

use crate::ring::ids::{LogId, RangeId, Term};
use trilith_store::sorted::{SortedMap, SortedSet};

/// The point in the logs of some ranges at which a run reads.
#[derive(Default)]
pub struct ReadPoint {
    /// The time by their clocks.
    pub time_ms: u64,
    /// The leader's term, for a replicated log.
    pub term: Option<Term>,
    /// The last entries of solo logs, unless the store cannot apply them.
    pub(super) last: Option<Vec<(RangeId, LogId)>>,
    /// Whether commands that add data were being rejected.
    pub(super) is_delete_only: bool,
}

impl ReadPoint {
    pub fn at(time_ms: u64) -> Self {
        Self {
            time_ms,
            ..Self::default()
        }
    }

    /// Whether it is known that nothing has changed since an earlier point.
    pub fn is_unchanged_since(&self, then: &Self) -> bool {
        self.last.is_some() && self.last == then.last && self.is_delete_only == then.is_delete_only
    }
}

/// What has to be logged for a run.
#[derive(Default)]
pub struct Effects {
    /// The records that it has written in each range.
    pub payloads: SortedMap<RangeId, Bytes>,
    /// The results of forwarded jobs, which their nodes look for in the log if the leader fails.
    pub receipts: Vec<u8>,
    /// Whether any command has run to its end. Otherwise no reply depends on the state.
    pub has_read: bool,
    /// The ranges in which a key or field was missing because it had expired.
    pub expired_in: SortedSet<RangeId>,
}
