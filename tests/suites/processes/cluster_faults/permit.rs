//! Limits the number of concurrent test clusters, which are busy and share a small machine.

use std::sync::{Condvar, Mutex};

const MAX_CLUSTERS: usize = 2;

static RUNNING: Mutex<usize> = Mutex::new(0);
static FREED: Condvar = Condvar::new();

/// A semaphore permit to run one cluster, released on drop.
pub struct Permit(());

impl Permit {
    pub fn acquire() -> Self {
        let running = RUNNING.lock().unwrap();
        let full = |running: &mut usize| *running == MAX_CLUSTERS;
        let mut running = FREED.wait_while(running, full).unwrap();
        *running += 1;
        Self(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        // No code panics while holding this lock, so it cannot be poisoned.
        if let Ok(mut running) = RUNNING.lock() {
            *running -= 1;
        }
        FREED.notify_one();
    }
}
