//! Write admission on a single node: blocks other writes while a script or transaction computes its effects from the
//! state.

use async_lock::{RwLock, RwLockReadGuard, RwLockWriteGuard};

use trilith_store::fifo_lock::{FifoGuard, FifoLock};

/// A readers-writer lock that starves neither readers nor writers.
#[derive(Default)]
pub struct WriteAdmission {
    lock: RwLock<()>,
    /// The FIFO queue of all waiters. In the lock's own queue, writes would starve behind a series of scripts, and wake
    /// each other in a busy loop.
    queue: FifoLock,
}

/// Blocks write admission until it is dropped.
pub type SoloPauseGuard<'a> = (RwLockWriteGuard<'a, ()>, FifoGuard<'a>);

impl WriteAdmission {
    /// Waits for the writes in progress, and blocks new ones.
    pub async fn pause(&self) -> SoloPauseGuard<'_> {
        let turn = self.queue.acquire().await;
        (self.lock.write().await, turn)
    }

    /// Waits until writes are admitted. Writes cannot be paused again until the guard is dropped.
    pub async fn admit(&self) -> RwLockReadGuard<'_, ()> {
        if let Some(guard) = self.lock.try_read() {
            return guard;
        }
        let _turn = self.queue.acquire().await;
        self.lock.read().await
    }
}
