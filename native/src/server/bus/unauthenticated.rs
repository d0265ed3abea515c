//! Limits the number of unauthenticated connections. The oldest is evicted at the limit, so a client that holds idle
//! connections open cannot lock nodes out.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// A bounded set of connections that have not authenticated yet.
pub(super) struct HandshakeSlots {
    capacity: usize,
    registry: Mutex<Registry>,
}

#[derive(Default)]
struct Registry {
    next_id: u64,
    /// In order of arrival. Dropping a sender evicts its connection.
    slots: VecDeque<(u64, oneshot::Sender<()>)>,
}

/// The slot of one unauthenticated connection, released on drop.
pub(super) struct HandshakeSlot {
    id: u64,
    evicted: oneshot::Receiver<()>,
    pool: Arc<HandshakeSlots>,
}

impl HandshakeSlots {
    pub(super) fn new(capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            capacity,
            registry: Mutex::default(),
        })
    }

    /// Allocates a slot, and evicts the oldest connection if none is free.
    pub(super) fn acquire(self: &Arc<Self>) -> HandshakeSlot {
        let mut registry = self.registry.lock();
        if registry.slots.len() >= self.capacity {
            registry.slots.pop_front();
        }
        let id = registry.next_id;
        registry.next_id += 1;
        let (sender, evicted) = oneshot::channel();
        registry.slots.push_back((id, sender));
        HandshakeSlot {
            id,
            evicted,
            pool: Arc::clone(self),
        }
    }
}

impl HandshakeSlot {
    /// Waits until a newer connection evicts this one.
    pub(super) async fn evicted(&mut self) {
        // The sender never sends; it is only dropped.
        let _dropped = (&mut self.evicted).await;
    }
}

impl Drop for HandshakeSlot {
    fn drop(&mut self) {
        let slots = &mut self.pool.registry.lock().slots;
        slots.retain(|&(id, _)| id != self.id);
    }
}
