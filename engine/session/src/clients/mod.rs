//! The registry of this node's connections: their attributes, pending pushes, limits and timeouts.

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

use crate::{Precheck, Prechecks};

pub(crate) use command::{BAD_NAME, handle, is_valid_name};
pub(crate) use entry::Activity;
pub use entry::{Attributes, ClientEntry, Origin, TrackingInfo};
use kill::kill;
pub use limits::OutputLimit;
use list::list;
use memory::ClientMemory;
pub use memory::{Buffers, UNCOUNTED_BYTES};
pub(crate) use outbox::Push;
pub use outbox::{MessageLoss, Outbox};
pub use pause::{DeclaresWrites, PauseClass};
pub(crate) use pause::{Pauses, may_replicate};

/// A connection releases its buffers after this idle time.
pub const BUFFER_RELEASE_IDLE_S: u64 = 5;

/// The registry of connected clients.
#[derive(Debug, Default)]
pub struct Clients {
    entries: Mutex<BTreeMap<u64, Arc<ClientEntry>>>,
    last_id: AtomicU64,
    /// The uptime as of the last tick, cached so that commands need not read a clock.
    now_s: AtomicU64,
    memory: ClientMemory,
    /// The clients that have sent MONITOR.
    monitors: Mutex<Vec<Arc<ClientEntry>>>,
    /// The number of disconnections for each kind of [`MessageLoss`].
    losses: [AtomicU64; 2],
    /// The limits for normal clients and for subscribers.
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
    /// The largest output backlog of any client since it was last idle.
    pub max_output_bytes: usize,
}

impl Clients {
    /// Registers a new connection. `descriptor` is its file descriptor, or -1.
    pub(crate) fn add(&self, origin: Origin, descriptor: i32, user: &str) -> Arc<ClientEntry> {
        let id = self.last_id.fetch_add(1, Relaxed) + 1;
        let entry = Arc::new(ClientEntry::new(id, origin, descriptor, user, self.now_s()));
        self.entries.lock().insert(id, Arc::clone(&entry));
        entry
    }

    pub(crate) fn remove(&self, entry: &ClientEntry) {
        self.entries.lock().remove(&entry.id);
        self.memory.release(entry);
        if let Some(loss) = entry.outbox.loss() {
            self.losses[loss as usize].fetch_add(1, Relaxed);
        }
    }

    /// The number of clients that were disconnected because they lost messages for this reason.
    pub fn disconnections(&self, loss: MessageLoss) -> u64 {
        self.losses[loss as usize].load(Relaxed)
    }

    /// All clients, the oldest first.
    pub fn all(&self) -> Vec<Arc<ClientEntry>> {
        self.entries.lock().values().cloned().collect()
    }

    /// Looks up a connection by client ID.
    pub fn get(&self, id: u64) -> Option<Arc<ClientEntry>> {
        self.entries.lock().get(&id).cloned()
    }

    /// The number of connected clients.
    pub fn count(&self) -> usize {
        self.entries.lock().len()
    }

    /// The number of clients that are in a blocking command or paused.
    pub fn blocked_count(&self) -> usize {
        let entries = self.entries.lock();
        entries.values().filter(|entry| entry.is_blocked()).count()
    }

    /// Collects statistics over all clients.
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for entry in self.all() {
            let buffers = &entry.buffers;
            let input = buffers.query.load(Relaxed) + buffers.query_free.load(Relaxed);
            let output = (buffers.replies_peak.load(Relaxed)).max(entry.pending_bytes());
            summary.subscribers += usize::from(entry.kind() == "pubsub");
            summary.active += usize::from(entry.idle_s(self.now_s()) == 0);
            summary.watching += usize::from(entry.watches() > 0);
            summary.max_input_bytes = summary.max_input_bytes.max(input);
            summary.max_output_bytes = summary.max_output_bytes.max(output);
        }
        summary
    }

    /// The uptime in seconds, accurate to about a second.
    pub fn now_s(&self) -> u64 {
        self.now_s.load(Relaxed)
    }

    /// Wakes all connections, for example at shutdown.
    pub fn wake_all(&self) {
        for entry in self.entries.lock().values() {
            entry.outbox.wake();
        }
    }

    /// Call once a second. Closes connections that have sent no request for `idle_timeout_s`, or have read none of their
    /// output for `write_timeout_s`, and enforces the output and memory limits. 0 disables a timeout. Blocked and streaming
    /// clients are never idle.
    pub fn tick(&self, now_s: u64, idle_timeout_s: u64, write_timeout_s: u64) {
        self.now_s.store(now_s, Relaxed);
        for entry in self.entries.lock().values() {
            if (BUFFER_RELEASE_IDLE_S..BUFFER_RELEASE_IDLE_S + 2).contains(&entry.idle_s(now_s)) {
                entry.outbox.wake();
            }
            self.limit_output(entry);
            let is_idle = idle_timeout_s > 0
                && !entry.is_streaming()
                && !entry.is_blocked()
                && entry.idle_s(now_s) > idle_timeout_s;
            if is_idle || (write_timeout_s > 0 && entry.stalled_for_s(now_s) > write_timeout_s) {
                entry.outbox.close();
            }
        }
        // Enforce `maxmemory-clients` here, because it is not checked when push messages or MULTI commands are queued.
        self.limit_memory();
    }

    /// Registers a connection for MONITOR output.
    pub(crate) fn start_monitoring(&self, entry: &Arc<ClientEntry>, prechecks: &Prechecks) {
        let mut monitors = self.monitors.lock();
        if !monitors.iter().any(|monitor| monitor.id == entry.id) {
            monitors.push(Arc::clone(entry));
        }
        prechecks.set(Precheck::Monitor, true);
    }

    /// Unregisters a monitor. The flag is updated under the lock, so that it cannot be cleared after a concurrent MONITOR.
    pub(crate) fn stop_monitoring(&self, entry: &ClientEntry, prechecks: &Prechecks) {
        let mut monitors = self.monitors.lock();
        monitors.retain(|monitor| monitor.id != entry.id);
        prechecks.set(Precheck::Monitor, !monitors.is_empty());
    }

    /// Sends a line to all MONITOR clients.
    pub(crate) fn notify_monitors(&self, line: &str, max_bytes: usize) {
        let push = Push::MonitorLine(line.to_owned().into());
        for monitor in self.monitors.lock().iter() {
            monitor.outbox.post(push.clone(), max_bytes);
        }
    }
}
