//! The single node's write gate, which blocks writes while effects are computed from the state.

use async_lock::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use trilith_store::fifo_lock::{FifoGuard, FifoLock};

/// A readers-writer lock that starves neither readers nor writers.
#[derive(Default)]
pub struct Gate {
    lock: RwLock<()>,
    /// The FIFO queue of all waiters. In the lock's own queue, writes would starve behind a series of scripts, and wake
    /// each other in a busy loop.
    queue: FifoLock,
}

/// Keeps the gate closed until it is dropped.
pub type ClosedGate<'a> = (RwLockWriteGuard<'a, ()>, FifoGuard<'a>);

impl Gate {
    /// Waits for the writes in progress, and blocks new ones.
    pub async fn close(&self) -> ClosedGate<'_> {
        let turn = self.queue.acquire().await;
        (self.lock.write().await, turn)
    }

    /// Waits until the gate is open, and keeps it open until the guard is dropped.
    pub async fn enter(&self) -> RwLockReadGuard<'_, ()> {
        if let Some(guard) = self.lock.try_read() {
            return guard;
        }
        let _turn = self.queue.acquire().await;
        self.lock.read().await
    }
}
