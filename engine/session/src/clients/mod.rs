//! The connections to this node, as they are to each other: which there are, what each is told, and which have to go.

mod command;
mod entry;
mod kill;
mod limits;
mod list;
mod memory;
mod outbox;
mod pause;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::{Attention, Cause};

pub(crate) use command::{BAD_NAME, answer, is_name};
pub(crate) use entry::Activity;
pub use entry::{Attributes, Entry, Origin, Tracks};
use kill::kill;
pub use limits::OutputLimit;
use list::list;
use memory::ClientMemory;
pub use memory::{Buffers, UNCOUNTED_BYTES};
pub(crate) use outbox::Push;
pub use outbox::{Loss, Outbox};
pub use pause::{DeclaresWrites, PauseClass};
pub(crate) use pause::{Pauses, may_replicate};

/// A connection that has asked for nothing for so long gives its buffers back.
pub const REST_AFTER_S: u64 = 5;

/// All clients that are connected.
#[derive(Debug, Default)]
pub struct Clients {
    entries: Mutex<BTreeMap<u64, Arc<Entry>>>,
    last_id: AtomicU64,
    /// Seconds since the start, as of the last tick: commands read no clock for it.
    now_s: AtomicU64,
    memory: ClientMemory,
    /// The clients that have sent MONITOR.
    monitors: Mutex<Vec<Arc<Entry>>>,
    /// Connections that were ended for each kind of [`Loss`].
    losses: [AtomicU64; 2],
    /// Those of ordinary clients and of subscribers.
    output_limits: Mutex<[OutputLimit; 2]>,
}

/// Statistics of the connected clients, for INFO.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// Clients with subscriptions.
    pub subscribers: usize,
    /// Clients that have sent a command since the last tick.
    pub active: usize,
    /// Clients that watch keys.
    pub watching: usize,
    /// The largest input buffer.
    pub max_input_bytes: usize,
    /// The most output that has gathered for a client since it was last idle.
    pub max_output_bytes: usize,
}

impl Clients {
    /// Takes a new connection in; `descriptor` is the number that the system has for it, -1 for none.
    pub(crate) fn add(&self, origin: Origin, descriptor: i32, user: &str) -> Arc<Entry> {
        let id = self.last_id.fetch_add(1, Relaxed) + 1;
        let entry = Arc::new(Entry::new(id, origin, descriptor, user, self.now_s()));
        self.entries.lock().insert(id, Arc::clone(&entry));
        entry
    }

    /// A connection has ended.
    pub(crate) fn remove(&self, entry: &Entry) {
        self.entries.lock().remove(&entry.id);
        self.memory.release(entry);
        if let Some(loss) = entry.outbox.loss() {
            self.losses[loss as usize].fetch_add(1, Relaxed);
        }
    }

    /// How many clients were disconnected because they had missed messages for this reason.
    pub fn disconnections(&self, loss: Loss) -> u64 {
        self.losses[loss as usize].load(Relaxed)
    }

    /// All clients, the oldest first.
    pub fn all(&self) -> Vec<Arc<Entry>> {
        self.entries.lock().values().cloned().collect()
    }

    /// The connection of this number, if it is there.
    pub fn get(&self, id: u64) -> Option<Arc<Entry>> {
        self.entries.lock().get(&id).cloned()
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.entries.lock().len()
    }

    /// How many wait in a blocking command, or for the end of a pause.
    pub fn blocked(&self) -> usize {
        let entries = self.entries.lock();
        entries.values().filter(|entry| entry.is_blocked()).count()
    }

    /// Collects their statistics.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for entry in self.all() {
            let buffers = &entry.buffers;
            let input = buffers.query.load(Relaxed) + buffers.query_free.load(Relaxed);
            let output = buffers
                .replies_peak
                .load(Relaxed)
                .max(entry.pending_bytes());
            summary.subscribers += usize::from(entry.kind() == "pubsub");
            summary.active += usize::from(entry.idle_s(self.now_s()) == 0);
            summary.watching += usize::from(entry.watches() > 0);
            summary.max_input_bytes = summary.max_input_bytes.max(input);
            summary.max_output_bytes = summary.max_output_bytes.max(output);
        }
        summary
    }

    /// Seconds since the start, to about a second.
    pub fn now_s(&self) -> u64 {
        self.now_s.load(Relaxed)
    }

    /// Wakes all connections, such as at the word to stop.
    pub fn wake_all(&self) {
        for entry in self.entries.lock().values() {
            entry.outbox.wake();
        }
    }

    /// Once a second: ends connections that have sent no request for `idle_s`, or have taken none of their replies for
    /// `stuck_s`; 0 for never.
    pub fn tick(&self, now_s: u64, idle_s: u64, stuck_s: u64) {
        self.now_s.store(now_s, Relaxed);
        for entry in self.entries.lock().values() {
            if (REST_AFTER_S..REST_AFTER_S + 2).contains(&entry.idle_s(now_s)) {
                entry.outbox.wake();
            }
            self.limit_output(entry);
            let is_idle = idle_s > 0
                && !entry.is_listener()
                && !entry.is_blocked()
                && entry.idle_s(now_s) > idle_s;
            if is_idle || (stuck_s > 0 && entry.stuck_for_s(now_s) > stuck_s) {
                entry.outbox.cut();
            }
        }
        // Messages and MULTI queues grow without a check.
        self.limit_memory();
    }

    /// Sends a connection all commands from now on.
    pub(crate) fn monitor(&self, entry: &Arc<Entry>, attention: &Attention) {
        let mut monitors = self.monitors.lock();
        if !monitors.iter().any(|known| known.id == entry.id) {
            monitors.push(Arc::clone(entry));
        }
        attention.set(Cause::Monitor, true);
    }

    /// Takes MONITOR back. The flag changes under the lock, so that a new monitor cannot lose it.
    pub(crate) fn stop_monitoring(&self, entry: &Entry, attention: &Attention) {
        let mut monitors = self.monitors.lock();
        monitors.retain(|known| known.id != entry.id);
        attention.set(Cause::Monitor, !monitors.is_empty());
    }

    /// Tells the clients that have sent MONITOR of a command.
    pub(crate) fn tell_monitors(&self, line: &str, max_bytes: usize) {
        let push = Push::Line(line.to_owned().into());
        for monitor in self.monitors.lock().iter() {
            monitor.outbox.post(push.clone(), max_bytes);
        }
    }
}
