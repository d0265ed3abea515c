//! The gate, at which a single node's writes wait while effects are computed from the state.

use async_lock::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use trilith_store::fifo_lock::{FifoGuard, FifoLock};

/// A readers-writer lock that is fair to both sides.
#[derive(Default)]
pub struct Gate {
    lock: RwLock<()>,
    /// All who have to wait do so here. In the lock's own queue, writes would starve behind a series of scripts, and
    /// wake each other in a busy loop.
    queue: FifoLock,
}

/// Keeps the gate closed until it is dropped.
pub type Closed<'a> = (RwLockWriteGuard<'a, ()>, FifoGuard<'a>);

impl Gate {
    /// Waits for the writes that are in progress, and holds back others.
    pub async fn close(&self) -> Closed<'_> {
        let turn = self.queue.acquire().await;
        (self.lock.write().await, turn)
    }

    /// Keeps the gate open until the result is dropped.
    pub async fn pass(&self) -> RwLockReadGuard<'_, ()> {
        if let Some(passes) = self.lock.try_read() {
            return passes;
        }
        let _turn = self.queue.acquire().await;
        self.lock.read().await
    }
}
