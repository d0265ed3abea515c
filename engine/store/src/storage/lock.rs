//! The exclusive lock of an in-memory storage. The first handle to call `load` holds it until that handle and its later
//! clones are dropped.
//!
//! Only clones made after `load` share the lock. A test can therefore keep one unloaded handle, open clones of it, and
//! reopen the store once they are dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use crate::{Error, ErrorKind, Result};

/// A storage's lock. `holder` is the token of the current holder, or zero if unlocked.
#[derive(Debug, Default)]
pub(super) struct StorageLock {
    holder: Arc<AtomicU64>,
    last_token: AtomicU64,
}

impl StorageLock {
    fn acquire(&self) -> Result<Arc<LockGuard>> {
        let token = self.last_token.fetch_add(1, Relaxed) + 1;
        let locked = self.holder.compare_exchange(0, token, Relaxed, Relaxed);
        if locked.is_err() {
            let detail = "the store is already open";
            return Err(Error::new(ErrorKind::Locked, "loading the store", detail));
        }
        let holder = self.holder.clone();
        Ok(Arc::new(LockGuard { holder, token }))
    }

    /// Releases the lock even if a handle holds it.
    pub(super) fn force_unlock(&self) {
        self.holder.store(0, Relaxed);
    }
}

#[derive(Debug)]
struct LockGuard {
    holder: Arc<AtomicU64>,
    token: u64,
}

impl Drop for LockGuard {
    fn drop(&mut self) {
        // After `force_unlock`, the lock may have another holder.
        let _ = self
            .holder
            .compare_exchange(self.token, 0, Relaxed, Relaxed);
    }
}

/// A storage handle's shared reference to the lock guard, if it holds the lock.
#[derive(Debug, Default)]
pub(super) struct LockHandle(Mutex<Option<Arc<LockGuard>>>);

impl LockHandle {
    /// Acquires the lock for this handle and its future clones.
    pub(super) fn acquire(&self, lock: &StorageLock) -> Result<()> {
        let guard = lock.acquire()?;
        // A stale guard from before a forced unlock is dropped only after the mutex is released.
        let _stale_guard = self.0.lock().replace(guard);
        Ok(())
    }
}

impl Clone for LockHandle {
    fn clone(&self) -> Self {
        Self(Mutex::new(self.0.lock().clone()))
    }
}
