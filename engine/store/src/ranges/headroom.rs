//! Detects when deletes have nearly exhausted the released reserve.
//!
//! A delete takes space until it is compacted, and removing an element rewrites its neighbours. If that left no space for
//! the WAL, the store could be neither emptied nor opened. Browsers do not report free space, so a probe write tests for
//! it.

use std::time::Duration;

use super::{Machine, RangeDb};
use crate::{Runtime, Storage};

/// A probe's result expires after this time, or after [`PROBE_INTERVAL_BYTES`] more bytes are logged.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
const PROBE_INTERVAL_BYTES: u64 = 64 << 10;

/// The state of the last free-space probe. Positions are [logged bytes](RangeDb::logged_bytes).
#[derive(Clone, Copy, Default)]
pub(super) struct HeadroomProbe {
    valid_until: Duration,
    valid_upto: u64,
    /// The position since which all probes have failed.
    failing_since: Option<u64>,
}

impl<S: Storage, R: Runtime, M: Machine> RangeDb<S, R, M> {
    /// Probes for free space, unless the last result is still valid, and updates a delete-only store's
    /// [`Self::bytes_past_headroom`].
    pub async fn probe_headroom(&self) {
        let (core, position) = (&*self.core, self.logged_bytes());
        {
            let (mut probe, now) = (core.layer.probe.lock(), core.context.runtime.monotonic());
            if now < probe.valid_until && position < probe.valid_upto {
                return;
            }
            probe.valid_until = now + PROBE_INTERVAL;
            probe.valid_upto = position + PROBE_INTERVAL_BYTES;
        }
        let has_headroom = core.has_headroom().await;
        let mut probe = core.layer.probe.lock();
        probe.failing_since = (!has_headroom).then(|| probe.failing_since.unwrap_or(position));
    }

    /// Returns the bytes logged since free-space probes began to fail; `None` while they succeed.
    pub fn bytes_past_headroom(&self) -> Option<u64> {
        let since = self.core.layer.probe.lock().failing_since?;
        Some(self.logged_bytes().saturating_sub(since))
    }
}
