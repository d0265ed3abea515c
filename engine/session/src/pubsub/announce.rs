//! Announces this node's subscriber counts, so that every node of a standalone cluster can report totals.
//!
//! An announcement lists the names whose counts have changed since the previous one. A node that detects a gap requests a
//! full snapshot: see [`remote`](super::remote). The host sends announcements one at a time and in order.

use std::collections::BTreeSet;
use std::task::{Context, Poll};

use atomic_waker::AtomicWaker;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Channels, SubscriptionKind};

/// A new announcement is started once the current one reaches this size.
const MAX_BYTES: usize = 1 << 20;
/// The maximum encoding overhead per name in an announcement.
const NAME_OVERHEAD_BYTES: usize = 16;

/// An update of one node's subscriber counts.
#[derive(Debug, Default)]
pub struct Announcement {
    /// The sequence number within a process, starting at 1.
    pub sequence: u64,
    /// Whether this announcement starts a full snapshot, which replaces all earlier counts.
    pub starts_snapshot: bool,
    /// For each [`SubscriptionKind`], names with their current subscriber counts.
    pub counts: [Vec<(Bytes, usize)>; SubscriptionKind::ALL.len()],
}

/// Collects the changes for the next announcement.
#[derive(Debug, Default)]
pub(super) struct Announcer {
    state: Mutex<State>,
    waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct State {
    /// The names that have changed. `None` while there are no other nodes, or when a full snapshot is needed.
    changed: Option<[BTreeSet<Bytes>; SubscriptionKind::ALL.len()]>,
    is_due: bool,
    /// The sequence number of the last announcement.
    sequence: u64,
}

impl Announcer {
    /// Records that a name's subscribers have changed. Call this after the change.
    pub(super) fn record(&self, name: &Bytes, kind: SubscriptionKind) {
        let mut state = self.state.lock();
        if let Some(changed) = &mut state.changed {
            // Copy the name, so that it does not retain the client's input buffer.
            changed[kind as usize].insert(Bytes::copy_from_slice(name));
            drop(state);
            self.request();
        }
    }

    /// Schedules an announcement.
    pub(super) fn request(&self) {
        self.state.lock().is_due = true;
        self.waker.wake();
    }
}

impl Channels {
    /// Ready if an announcement is due. Only one task may wait for this.
    pub fn poll_announcement(&self, context: &Context<'_>) -> Poll<()> {
        self.announcer.waker.register(context.waker());
        match self.announcer.state.lock().is_due {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    /// The sequence number of the last announcement. A later one covers every change that was made before this call.
    pub fn last_announcement(&self) -> u64 {
        self.announcer.state.lock().sequence
    }

    /// Stops recording changes, so that the next announcements are a full snapshot.
    pub fn reset_announcements(&self) {
        let mut state = self.announcer.state.lock();
        (state.changed, state.is_due) = (None, false);
    }

    /// Takes the recorded changes. Returns at least one announcement, as even an empty one reveals a gap.
    pub fn take_announcements(&self) -> Vec<Announcement> {
        // Keep the lock throughout, so that no change is lost between reading a count and assigning the sequence number.
        let mut state = self.announcer.state.lock();
        state.is_due = false;
        let changed = state.changed.replace(Default::default());
        let mut last = Announcement {
            starts_snapshot: changed.is_none(),
            ..Announcement::default()
        };
        let all_names = |kind| self.table(kind).read().keys().cloned().collect();
        let changed = changed.unwrap_or_else(|| SubscriptionKind::ALL.map(all_names));
        let (mut announcements, mut bytes) = (Vec::new(), 0);
        for (kind, names) in SubscriptionKind::ALL.into_iter().zip(changed) {
            for name in names {
                if bytes >= MAX_BYTES {
                    announcements.push(std::mem::take(&mut last));
                    bytes = 0;
                }
                bytes += name.len() + NAME_OVERHEAD_BYTES;
                let count = self.local_subscribers(&name, kind);
                last.counts[kind as usize].push((name, count));
            }
        }
        announcements.push(last);
        for announcement in &mut announcements {
            state.sequence += 1;
            announcement.sequence = state.sequence;
        }
        announcements
    }
}
