//! Tracking for scripts, whose keys are known only after they have been read, perhaps on another node.
//!
//! An ordinary read registers its keys first, so it cannot miss a change. For a script, this node instead records all
//! changes until the reply arrives, and invalidates the keys that have changed meanwhile.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::recent::Epoch;
use super::tracker::Tracker;
use crate::{Client, Hub};

/// The reads of a script that is about to run. Changes are recorded until this is dropped.
#[derive(Debug)]
pub struct PendingReads {
    hub: Arc<Hub>,
    /// Weak, because a transaction may turn tracking off after the script.
    tracker: Weak<Tracker>,
    is_broadcast: bool,
    since: Epoch,
}

impl Client {
    /// Prepares to track the reads of a script. `None` if the current command is not tracked.
    pub fn begin_reads(&self) -> Option<PendingReads> {
        let tracking = self.tracking.as_ref().filter(|it| it.covers_command())?;
        Some(PendingReads {
            hub: Arc::clone(&self.hub),
            tracker: Arc::downgrade(&tracking.tracker),
            is_broadcast: tracking.mode == super::TrackingMode::Broadcast,
            since: self.hub.tracked_keys.begin_recording(),
        })
    }
}

impl PendingReads {
    /// Tracks the keys that were read. Call this before the reply is sent. `has_replica` reports whether this node receives
    /// a key's changes.
    pub fn track<'a>(
        self,
        keys: impl Iterator<Item = &'a Bytes>,
        has_replica: impl Fn(&[u8]) -> bool,
    ) {
        let Some(tracker) = self.tracker.upgrade() else {
            return;
        };
        let (table, max_bytes) = (&self.hub.tracked_keys, self.hub.max_push_bytes());
        for key in keys {
            if !self.is_broadcast {
                table.track(key, &tracker, max_bytes);
            }
            if !has_replica(key) {
                table.invalidate(key, None, max_bytes);
            } else if !self.is_broadcast {
                table.invalidate_if_changed(key, &tracker, self.since, max_bytes);
            }
        }
    }

    /// Invalidates the client's whole cache, because the keys that were read are unknown.
    pub fn invalidate_all(self) {
        if let Some(tracker) = self.tracker.upgrade() {
            tracker.notify(None, self.hub.max_push_bytes());
        }
    }
}

impl Drop for PendingReads {
    fn drop(&mut self) {
        self.hub.tracked_keys.end_recording();
    }
}
