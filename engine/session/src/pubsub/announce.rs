//! Announces this node's numbers of subscribers, so that every node of a standalone cluster counts them all.
//!
//! An announcement has the names whose numbers have changed since the one before. A node that finds a gap asks for all
//! names to be restated: see [`remote`](super::remote). The host sends announcements, one at a time and in order.

use std::collections::BTreeSet;
use std::task::{Context, Poll};

use atomic_waker::AtomicWaker;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Channels, Topic};

/// An announcement takes no further name at this size.
const MAX_BYTES: usize = 1 << 20;
/// What a name takes in an announcement besides its bytes, at most.
const NAME_BYTES: usize = 16;

/// Changes of one node's subscriptions.
#[derive(Debug, Default)]
pub struct Announcement {
    /// Counts the announcements of a process, from 1.
    pub number: u64,
    /// Whether it replaces everything that was announced before.
    pub restates: bool,
    /// For each [`Topic`], names with their present numbers of subscribers.
    pub counts: [Vec<(Bytes, usize)>; Topic::ALL.len()],
}

/// What is yet to be announced.
#[derive(Debug, Default)]
pub(super) struct Announcer {
    state: Mutex<State>,
    waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct State {
    /// The names that have changed. `None` while there is no node to tell, and if all have to be restated.
    changed: Option<[BTreeSet<Bytes>; Topic::ALL.len()]>,
    is_due: bool,
    /// The number of the last announcement.
    number: u64,
}

impl Announcer {
    /// Records a change of a name's subscribers, after it was made.
    pub(super) fn record(&self, name: &Bytes, topic: Topic) {
        let mut state = self.state.lock();
        if let Some(changed) = &mut state.changed {
            // The name may be part of a client's input buffer.
            changed[topic as usize].insert(Bytes::copy_from_slice(name));
            drop(state);
            self.request();
        }
    }

    /// Makes an announcement due.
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

    /// The number of the last announcement. A later one covers every change that was made before this call.
    pub fn last_announcement(&self) -> u64 {
        self.announcer.state.lock().number
    }

    /// Stops recording changes, so that the next announcements restate all names.
    pub fn reset_announcements(&self) {
        let mut state = self.announcer.state.lock();
        (state.changed, state.is_due) = (None, false);
    }

    /// Takes the changes so far. There is at least one announcement, as an empty one still reveals a gap.
    pub fn take_announcements(&self) -> Vec<Announcement> {
        // Held throughout, so that no change falls between the reading of its name and the new number.
        let mut state = self.announcer.state.lock();
        state.is_due = false;
        let changed = state.changed.replace(Default::default());
        let mut last = Announcement {
            restates: changed.is_none(),
            ..Announcement::default()
        };
        let all_of = |topic| self.of(topic).read().keys().cloned().collect();
        let changed = changed.unwrap_or_else(|| Topic::ALL.map(all_of));
        let (mut all, mut bytes) = (Vec::new(), 0);
        for (topic, names) in Topic::ALL.into_iter().zip(changed) {
            for name in names {
                if bytes >= MAX_BYTES {
                    all.push(std::mem::take(&mut last));
                    bytes = 0;
                }
                bytes += name.len() + NAME_BYTES;
                let count = self.subscribers_here(&name, topic);
                last.counts[topic as usize].push((name, count));
            }
        }
        all.push(last);
        for announcement in &mut all {
            state.number += 1;
            announcement.number = state.number;
        }
        all
    }
}
