//! Tracking for scripts, whose keys are known only after they have been read, perhaps on another node.
//!
//! An ordinary read registers its keys first, so it cannot miss a change. For a script, this node instead records all
//! changes until the reply is there, and invalidates the keys that have changed meanwhile.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::listener::Listener;
use super::recent::Epoch;
use crate::{Client, Hub};

/// The reads of a script that is about to run. Changes are recorded until this is dropped.
#[derive(Debug)]
pub struct PendingReads {
    hub: Arc<Hub>,
    /// Weak, because a transaction may turn tracking off after the script.
    listener: Weak<Listener>,
    is_broadcast: bool,
    since: Epoch,
}

impl Client {
    /// Prepares to track the reads of a script. `None` if the current command is not tracked.
    pub fn begin_reads(&self) -> Option<PendingReads> {
        let tracking = self.tracking.as_ref().filter(|it| it.covers_command())?;
        Some(PendingReads {
            hub: Arc::clone(&self.hub),
            listener: Arc::downgrade(&tracking.listener),
            is_broadcast: tracking.mode == super::Mode::Broadcast,
            since: self.hub.tracked_keys.begin_recording(),
        })
    }
}

impl PendingReads {
    /// Tracks the keys that were read. Call this before the reply is sent. `holds` reports whether this node sees a
    /// key's changes.
    pub fn track<'a>(self, keys: impl Iterator<Item = &'a Bytes>, holds: impl Fn(&[u8]) -> bool) {
        let Some(listener) = self.listener.upgrade() else {
            return;
        };
        let (table, max_bytes) = (&self.hub.tracked_keys, self.hub.max_push_bytes());
        for key in keys {
            if !self.is_broadcast {
                table.remember(key, &listener, max_bytes);
            }
            if !holds(key) {
                table.invalidate(key, None, max_bytes);
            } else if !self.is_broadcast {
                table.invalidate_if_changed(key, &listener, self.since, max_bytes);
            }
        }
    }

    /// Invalidates the client's whole cache, because the keys that were read are unknown.
    pub fn invalidate_all(self) {
        if let Some(listener) = self.listener.upgrade() {
            listener.tell(None, self.hub.max_push_bytes());
        }
    }
}

impl Drop for PendingReads {
    fn drop(&mut self) {
        self.hub.tracked_keys.end_recording();
    }
}
