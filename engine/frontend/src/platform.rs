//! The part of a host that does not depend on the front end's state: the node, its limits and its scheduler.

use std::fmt;
use std::ops::Deref;
use std::pin::Pin;

use trilith_cluster::ring::driver::Driver;
use trilith_redis::command::{Reply, Task};
use trilith_store::{MaybeSend, MaybeSync, Runtime, Storage};

/// A handle to a running node and its scheduler. The defaults suit a single thread.
///
/// [`Shared`](crate::Shared) and its parts need only this trait. [`Host`](crate::Host) adds the hooks that use them.
#[expect(
    async_fn_in_trait,
    reason = "hosts spawn the tasks, and know their concrete types"
)]
pub trait Platform:
    Deref<Target = Driver<Self::Storage, Self::Runtime>>
    + Clone
    + fmt::Debug
    + MaybeSend
    + MaybeSync
    + 'static
{
    /// The node's storage.
    type Storage: Storage;
    /// The node's runtime.
    type Runtime: Runtime;
    /// The host's own part of [`Shared`](crate::Shared).
    type Extension: fmt::Debug + MaybeSend + MaybeSync;

    /// The highest `maxmemory` that CONFIG SET accepts.
    const MAX_MEMORY_BYTES: u64 = u64::MAX;
    /// Advice on restarting the server, to which errors append the flags, as in "restart the node with --save".
    const RESTART_ADVICE: &'static str = "restart the node";

    /// Lets the event loop poll for I/O.
    async fn yield_now();

    /// Reads a cheap clock, in milliseconds, that may be off by a few.
    fn coarse_ms() -> u64;

    /// Runs work that may take too long for a thread that serves clients.
    async fn off_thread<T: Send + 'static>(
        work: impl FnOnce() -> Result<T, Reply> + Send + 'static,
    ) -> Result<T, Reply> {
        work()
    }

    /// Runs the task of a slow script.
    fn spawn_slow(&self, task: Pin<Box<dyn Task>>);

    /// Blocks on a future from within a slow script's task. `None` if the future is pending and the host cannot block.
    fn block_on<T>(future: impl Future<Output = T>) -> Option<T>;

    /// Called for the first CROSSSLOT error, so that the host can log an explanation.
    fn on_first_crossslot() {}
}
