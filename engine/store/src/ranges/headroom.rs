//! Finds out when deletes have nearly used up the released reserve.
//!
//! A delete takes space until it is compacted, and removing an element rewrites its neighbours. If the log lost its last
//! byte that way, the store could neither be emptied nor opened. Browsers do not report free space, so this writes a probe.

use std::time::Duration;

use super::{Machine, RangeDb};
use crate::{Runtime, Storage};

/// The result of a probe is used for so long, and for so much of the log.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_INTERVAL_BYTES: u64 = 64 << 10;

/// The last probe. Positions are [logged bytes](RangeDb::logged_bytes).
#[derive(Clone, Copy, Default)]
pub(super) struct Probe {
    valid_until: Duration,
    valid_upto: u64,
    /// The position since which all probes have failed.
    failing_since: Option<u64>,
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Updates the [overdraft](Self::overdraft) of a delete-only store, if that is due.
    pub async fn probe_headroom(&self) {
        let (core, position) = (&*self.core, self.logged_bytes());
        {
            let (mut probe, now) = (core.layer.probe.lock(), core.context.runtime.monotonic());
            if now < probe.valid_until && position < probe.valid_upto {
                return;
            }
            (probe.valid_until, probe.valid_upto) =
                (now + PROBE_INTERVAL, position + PROBE_INTERVAL_BYTES);
        }
        let has_room = core.has_headroom().await;
        let mut probe = core.layer.probe.lock();
        probe.failing_since = (!has_room).then(|| probe.failing_since.unwrap_or(position));
    }

    /// How many bytes were logged since probes began to fail; `None` while they succeed.
    pub fn overdraft(&self) -> Option<u64> {
        let since = self.core.layer.probe.lock().failing_since?;
        Some(self.logged_bytes().saturating_sub(since))
    }
}
