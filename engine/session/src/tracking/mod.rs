//! CLIENT TRACKING: invalidation messages for client-side caches.
//!
//! The store notifies a node of every change to the ranges that it replicates, whichever node leads them. A key in any
//! other range is invalidated immediately after the reply with its value, because a client must not cache a key whose
//! changes this node cannot observe.
//!
//! With NOLOOP, a client's writes are logged with its [`Author`], and it is not notified of changes by that author.

mod command;
mod keys;
mod pending;
mod recent;
mod table;
mod tracker;

use std::sync::Arc;

use trilith_redis::command::{Author, Command};

use crate::Client;
use crate::clients::TrackingInfo;

pub use command::{caching, configure, info, redirect};
pub use keys::TrackedKeys;
pub use pending::PendingReads;
use tracker::{Tracker, TrackingOptions};

/// Selects the keys for which a client receives invalidations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TrackingMode {
    /// All keys that the client reads.
    Read,
    /// Only keys read by the command after CLIENT CACHING YES.
    OptIn,
    /// All keys read, except by the command after CLIENT CACHING NO.
    OptOut,
    /// All keys with one of the client's prefixes, whether read or not.
    Broadcast,
}

/// The tracking state of one client. Dropping it ends the tracking.
#[derive(Clone, Debug)]
pub struct Tracking {
    tracker: Arc<Tracker>,
    mode: TrackingMode,
    /// The client's ID if NOLOOP is set, so that its own writes send it no invalidations.
    pub author: Option<Author>,
    /// Whether CLIENT CACHING was sent, which applies to the next command.
    has_caching_override: bool,
}

impl Tracking {
    /// Whether the reads of the current command are tracked.
    fn covers_command(&self) -> bool {
        match self.mode {
            TrackingMode::Read | TrackingMode::Broadcast => true,
            TrackingMode::OptIn => self.has_caching_override,
            TrackingMode::OptOut => !self.has_caching_override,
        }
    }

    /// Tracks the keys that `commands`, which run together, are about to read. `has_replica` reports whether this node
    /// replicates a key; `max_bytes` is the limit on a client's push backlog.
    pub fn track_reads(
        &mut self,
        commands: &[Command],
        has_replica: impl Fn(&[u8]) -> bool,
        max_bytes: usize,
    ) {
        let is_covered = self.covers_command();
        self.has_caching_override = false;
        if !is_covered {
            return;
        }
        // Scripts count as writes. Their reads are tracked afterwards, as `PendingReads`.
        let reads = commands.iter().filter(|command| !command.is_write());
        for key in reads.flat_map(Command::keys) {
            if self.mode != TrackingMode::Broadcast {
                self.tracker.track(key, max_bytes);
            }
            // Checked after registering, so that a replica that is removed later invalidates the key.
            if !has_replica(key) {
                self.tracker.invalidate_unobservable(key, max_bytes);
            }
        }
    }
}

/// A snapshot of a client's tracking state, restored if a transaction does not commit.
pub struct TrackingSnapshot {
    tracking: Option<(Tracking, TrackingOptions)>,
    info: Option<TrackingInfo>,
}

impl TrackingSnapshot {
    /// Takes a snapshot. The keys that the client has read stay tracked until it is dropped.
    pub fn capture(client: &Client) -> Self {
        let save = |tracking: &Tracking| (tracking.clone(), tracking.tracker.options());
        Self {
            tracking: client.tracking.as_ref().map(save),
            info: client.entry.attributes().tracking,
        }
    }

    /// Undoes all changes since the snapshot.
    pub fn restore(self, client: &mut Client) {
        client.tracking = self.tracking.map(|(tracking, options)| {
            tracking.tracker.set_options(options);
            tracking
        });
        let entry = &client.entry;
        entry.update(|attributes| attributes.tracking = self.info);
    }
}
