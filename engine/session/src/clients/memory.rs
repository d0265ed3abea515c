//! `maxmemory-clients`: accounts for the memory of connections, and evicts those that hold the most.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use trilith_store::sorted::sort_cold_by_key;

use super::{ClientEntry, Clients};

/// A connection's buffers count only above this size, so that ordinary requests touch no shared counter.
pub const UNCOUNTED_BYTES: usize = 64 * 1024;

/// The sizes of a connection's buffers, in bytes. Only the connection's own task writes them.
#[derive(Debug, Default)]
pub struct Buffers {
    /// Input received for incomplete requests.
    pub query: AtomicUsize,
    /// Free space in the input buffer.
    pub query_free: AtomicUsize,
    /// The buffers of encoded replies, including the one that is being sent.
    pub replies: AtomicUsize,
    /// Encoded replies that the client has not read.
    pub replies_waiting: AtomicUsize,
    /// Queued replies that are not encoded yet.
    pub replies_queued: AtomicUsize,
    /// The peak size of buffered replies since the client was last idle for long.
    pub replies_peak: AtomicUsize,
    /// This connection's contribution to [`ClientMemory::buffers`].
    accounted_bytes: AtomicUsize,
}

impl Buffers {
    pub(super) fn bytes(&self) -> usize {
        let all = [
            &self.query,
            &self.query_free,
            &self.replies,
            &self.replies_queued,
        ];
        all.into_iter().map(|bytes| bytes.load(Relaxed)).sum()
    }
}

/// The memory of all connections.
#[derive(Debug, Default)]
pub(super) struct ClientMemory {
    /// The total size of all buffers that count towards the limit.
    buffers: AtomicUsize,
    /// 0 for no limit.
    max_bytes: AtomicUsize,
    evicted: AtomicU64,
}

impl ClientMemory {
    /// Removes a closed connection from the total.
    pub(super) fn release(&self, entry: &ClientEntry) {
        (self.buffers).fetch_sub(entry.buffers.accounted_bytes.swap(0, Relaxed), Relaxed);
    }
}

impl ClientEntry {
    /// The memory that counts towards `maxmemory-clients`: large buffers, unread messages, and the MULTI queue.
    fn memory_bytes(&self) -> usize {
        self.buffers.accounted_bytes.load(Relaxed) + self.outbox.backlog().1 + self.multi_bytes()
    }
}

impl Clients {
    /// Sets `maxmemory-clients`, and enforces it. 0 is no limit.
    pub fn set_memory_limit(&self, max_bytes: usize) {
        self.memory.max_bytes.store(max_bytes, Relaxed);
        self.limit_memory();
    }

    /// Accounts for a change in a connection's [`Buffers`], which may evict any client. Only the connection's own task may
    /// call this.
    #[inline]
    pub fn account_buffers(&self, entry: &ClientEntry) {
        let bytes = Some(entry.buffers.bytes()).filter(|&bytes| bytes > UNCOUNTED_BYTES);
        let (bytes, before) = (
            bytes.unwrap_or(0),
            entry.buffers.accounted_bytes.load(Relaxed),
        );
        if bytes == before {
            return;
        }
        entry.buffers.accounted_bytes.store(bytes, Relaxed);
        let change = bytes.wrapping_sub(before);
        let total = (self.memory.buffers.fetch_add(change, Relaxed)).wrapping_add(change);
        if bytes > before && (1..total).contains(&self.memory.max_bytes.load(Relaxed)) {
            self.limit_memory();
        }
    }

    /// Disconnects the clients with the most memory until the others fit the limit.
    pub(super) fn limit_memory(&self) {
        let max_bytes = self.memory.max_bytes.load(Relaxed);
        if max_bytes == 0 {
            return;
        }
        // The lock keeps two tasks from evicting for the same excess.
        let entries = self.entries.lock();
        // Connections that are closing are about to free their memory.
        let open = entries.values().filter(|entry| !entry.outbox.is_closed());
        let sized = open.map(|entry| (entry.memory_bytes(), entry));
        let mut sized: Vec<_> = sized.filter(|(bytes, _)| *bytes > 0).collect();
        let mut total: usize = sized.iter().map(|(bytes, _)| bytes).sum();
        sort_cold_by_key(&mut sized, |(bytes, _)| *bytes);
        while total > max_bytes
            && let Some((bytes, entry)) = sized.pop()
        {
            if entry.is_evictable() {
                tracing::warn!(
                    id = entry.id,
                    address = %entry.origin,
                    bytes,
                    "closing the client with the largest buffers: total exceeds maxmemory-clients"
                );
                self.memory.evicted.fetch_add(1, Relaxed);
                entry.outbox.close();
                total -= bytes;
            }
        }
    }

    /// The memory that counts towards `maxmemory-clients`.
    pub fn memory_bytes(&self) -> usize {
        let entries = self.entries.lock();
        entries.values().map(|entry| entry.memory_bytes()).sum()
    }

    /// The number of clients evicted because of `maxmemory-clients`.
    pub fn evicted(&self) -> u64 {
        self.memory.evicted.load(Relaxed)
    }
}
