//! The log position at which a script or transaction reads, and the writes that it produces.

use bytes::Bytes;

use crate::ring::ids::{LogId, RangeId, Term};
use trilith_store::sorted::{SortedMap, SortedSet};

/// The point in the logs of some ranges at which a script or transaction reads.
#[derive(Default)]
pub struct ReadPoint {
    /// The time on the ranges' clocks.
    pub time_ms: u64,
    /// The leader's term, for a replicated log.
    pub term: Option<Term>,
    /// The last entry of each range, for owned ranges. `None` if the store cannot apply the entries.
    pub(super) last_entries: Option<Vec<(RangeId, LogId)>>,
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

    /// Whether the state is provably unchanged since an earlier read point.
    pub fn is_unchanged_since(&self, earlier: &Self) -> bool {
        self.last_entries.is_some()
            && self.last_entries == earlier.last_entries
            && self.is_delete_only == earlier.is_delete_only
    }
}

/// The results of a script or transaction that must be logged.
#[derive(Default)]
pub struct Effects {
    /// The encoded writes of the run, by range.
    pub payloads: SortedMap<RangeId, Bytes>,
    /// The results of forwarded jobs, which their origin nodes look up in the log if the leader fails.
    pub receipts: Vec<u8>,
    /// Whether any command ran to completion. If none did, no reply depends on the state.
    pub has_read: bool,
    /// The ranges in which a key or field was missing because it had expired.
    pub ranges_with_expired: SortedSet<RangeId>,
}
