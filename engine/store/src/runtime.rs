//! The interface to the host besides storage: time, randomness, tasks.

use std::time::Duration;

use crate::storage::{MaybeSend, MaybeSync};

/// The kind of work of a spawned task, so that a host can give each its own thread or priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Work {
    /// Turning a frozen memtable into tables. Writers wait for it when it falls behind.
    Flush,
    /// Merging tables. Long, and never urgent.
    Compaction,
    /// Short periodic duties: the sync of each second, expiry, probing for space, populating memory before it is
    /// written to.
    Upkeep,
    /// Replicas of ranges that come to a node, are compared and leave it. Long; clients have priority.
    Copies,
    /// A ring's ticks, and its work after a storage operation has ended. Short, and must not be delayed by anything
    /// that blocks: a node that is late is taken for dead.
    Ring,
    /// Appending to the archive: a task that writes a little each second. Flushes wait for it.
    Archive,
    /// Writing all keys out: a snapshot, or a new base of the AOF. One task at a time; long, and clients have priority.
    Dump,
    /// Recording which keys are in use, and reading them back after a restart. Never urgent; one task.
    Warm,
}

/// The host's clock, random numbers and scheduler. The engine has no other source of time, randomness or tasks.
pub trait Runtime: Clone + MaybeSend + MaybeSync + 'static {
    /// Time since some fixed moment; never goes back.
    fn monotonic(&self) -> Duration;

    /// Milliseconds since the Unix epoch, from the clock that the store's callers read, too: with a clock that lags
    /// behind, keys live longer than they were given. Called on every read of a key that expires.
    fn wall_ms(&self) -> u64;

    /// Fresh random bits.
    fn seed(&self) -> u64;

    /// Ready after `time`.
    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + MaybeSend;

    /// Yields in long work: ready at once where work has its own thread, after the event loop has turned in a page.
    fn breathe(&self) -> impl Future<Output = ()> + MaybeSend;

    /// Yields to other tasks on this thread that are ready: what they write is then written in one go. A node's writes
    /// call it; hosts without threads that many tasks share have nothing to do.
    fn let_others_go(&self) -> impl Future<Output = ()> + MaybeSend {
        std::future::ready(())
    }

    /// Runs `task` beside the caller, on the thread or queue that the host keeps for `work`.
    fn spawn<F: Future<Output = ()> + MaybeSend + 'static>(&self, work: Work, task: F);

    /// Called once for each large, long-lived, randomly accessed region, so that a host that can may ask for huge
    /// pages. Must not change what the region holds.
    fn advise_huge(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }

    /// Called for a part of such a region that will soon be written to for the first time, so that a host that can may
    /// populate its pages. Must not change what the region holds.
    fn populate(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }

    /// Called for a part of such a region that holds nothing any more, so that a host that can may take its pages back.
    /// It may be written to again.
    ///
    /// # Safety
    /// The region must be there, and no code may rely on its content, which may become zeroes.
    unsafe fn release(&self, start: *const u8, bytes: usize) {
        let _ = (start, bytes);
    }
}
