//! Decides how much WAL to retain for lagging followers, and when reading it is cheaper than sending a snapshot.

use std::sync::atomic::Ordering::Relaxed;

use super::RangeStore;
use crate::ring::effect::LogRequest;
use crate::ring::ids::RangeId;
use trilith_store::ranges::{LogRead, LoggedEntries};
use trilith_store::{Runtime, Storage};

/// Scanning this many bytes of the WAL costs about as much as sending one byte of a snapshot.
const LOG_BYTES_PER_TABLE_BYTE: u64 = 8;
/// The number of WAL bytes that are always scanned in preference to sending a snapshot.
const MIN_SCAN_BYTES: u64 = 1 << 20;
/// While a snapshot is sent, the retained WAL may exceed its limit by this multiple of the SSTables' size.
const SNAPSHOT_HEADROOM: u64 = 2;

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Retains as much WAL as is worth scanning, up to `max_bytes`. The limit is raised while a snapshot is being sent.
    pub(crate) fn retain_log(&self, max_bytes: u64, has_snapshot: bool) {
        self.inner.wal_retention.store(max_bytes, Relaxed);
        let ranges = self.ranges();
        let segment_bytes = ranges.context().options().segment_bytes;
        ranges.set_log_retention(match has_snapshot {
            true => max_bytes
                .saturating_add(SNAPSHOT_HEADROOM * (ranges.stored_bytes() + segment_bytes)),
            false => self.max_scan_bytes(),
        });
    }

    /// The number of WAL bytes worth scanning for one range. The ranges share the WAL, so a scan for one range also reads
    /// the other ranges' entries.
    fn max_scan_bytes(&self) -> u64 {
        let ranges = self.ranges();
        let segment_bytes = ranges.context().options().segment_bytes;
        let total = LOG_BYTES_PER_TABLE_BYTE * ranges.stored_bytes() + segment_bytes;
        let useful = MIN_SCAN_BYTES.max(total / u64::from(self.mode().range_count()));
        useful.min(self.inner.wal_retention.load(Relaxed))
    }

    /// Reads a follower's next entries from the WAL. Returns `None` if the follower needs a snapshot.
    pub(crate) async fn read_log(
        &self,
        range: RangeId,
        request: LogRequest,
    ) -> Option<LoggedEntries> {
        let read = LogRead {
            range,
            from: request.from,
            upto: request.upto,
            max_bytes: request.max_bytes,
            max_distance: match request.ignores_scan_limit {
                true => u64::MAX,
                false => self.max_scan_bytes(),
            },
        };
        self.ranges().read_log(read).await.unwrap_or_else(|error| {
            tracing::warn!(%error, range, "cannot read the WAL for a follower; sending a snapshot instead");
            None
        })
    }
}
