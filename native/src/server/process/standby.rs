//! Keeps the server running while one of its threads hangs in a write.
//!
//! The threads that serve clients write the WAL themselves, which is normally a copy into the page cache. On a stalled disk
//! one of them hangs, and a small machine has no other. The node could then not report the stall, or even respond to a
//! liveness probe. So the runtime has one extra worker, which is blocked, at no cost, until it is needed. It stays active
//! afterwards, because a worker that has run other tasks may hold some that no other worker can steal.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use trilith::storage::Operation;

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The number of checks without progress after which the workers count as hung. Unlike a timeout, a count tolerates
/// suspension of the process.
const MAX_HUNG_CHECKS: u32 = 4;

/// A runtime's blocked standby worker. Dropping this value releases the worker.
pub struct Standby {
    runtime: Handle,
    release_on_drop: Option<Sender<()>>,
}

/// The thread that checks for hung workers. Dropping this value stops it.
pub struct Watchdog(Option<(Sender<()>, thread::JoinHandle<()>)>);

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _panicked = thread.join();
        }
    }
}

impl Standby {
    /// Builds a runtime with `workers` active workers and one standby worker.
    pub fn build(builder: &mut Builder, workers: usize) -> io::Result<(Runtime, Self)> {
        let runtime = builder.worker_threads(workers + 1).build()?;
        let (release_on_drop, released) = mpsc::channel();
        let (started, has_started) = mpsc::channel::<()>();
        runtime.spawn(async move {
            drop(started);
            let _dropped = released.recv();
        });
        let _dropped = has_started.recv();
        let this = Self {
            runtime: runtime.handle().clone(),
            release_on_drop: Some(release_on_drop),
        };
        Ok((runtime, this))
    }

    /// Starts the watchdog, which releases the standby worker if no task runs for `MAX_HUNG_CHECKS` checks during one disk
    /// operation.
    pub fn start_watchdog(
        mut self,
        oldest_operation: impl Fn() -> Option<Operation> + Send + 'static,
    ) -> io::Result<Watchdog> {
        let (stop, stopped) = mpsc::channel();
        let thread = crate::embedded::threads::start("trilith-standby", move || {
            let (mut last, mut probe, mut checks) = (None, None::<JoinHandle<()>>, 0);
            while stopped.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let operation = oldest_operation();
                if operation.is_none() || operation != last {
                    (last, probe, checks) = (operation, None, 0);
                } else if probe.as_ref().is_none_or(JoinHandle::is_finished) {
                    // The probe also wakes an idle worker, in case the hung worker was the one polling for I/O.
                    (probe, checks) = (Some(self.runtime.spawn(async {})), 0);
                } else {
                    checks += 1;
                    if checks == MAX_HUNG_CHECKS {
                        self.release();
                    }
                }
            }
        })?;
        Ok(Watchdog(Some((stop, thread))))
    }

    fn release(&mut self) {
        if self.release_on_drop.take().is_some() {
            tracing::warn!("all threads that serve clients are waiting for the disk; adding one");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

    use super::*;

    #[test]
    fn the_standby_worker_runs_tasks_only_once_another_hangs_in_a_disk_operation() {
        let (runtime, standby) = Standby::build(&mut Builder::new_multi_thread(), 1).unwrap();
        let is_writing = Arc::new(AtomicBool::new(false));
        let (flag, action) = (Arc::clone(&is_writing), "writing");
        let operation = move || {
            let (id, object) = (1, None);
            flag.load(SeqCst)
                .then_some(Operation { id, action, object })
        };
        let _watchdog = standby.start_watchdog(operation).unwrap();

        let ((_hang, hanging), (events, event)) = (mpsc::channel::<()>(), mpsc::channel());
        let first = events.clone();
        runtime.spawn(async move { (first.send("hangs"), hanging.recv()) });
        assert_eq!(event.recv(), Ok("hangs"));
        runtime.spawn(async move { events.send("runs") });
        assert!(
            event
                .recv_timeout(CHECK_INTERVAL * 2 * MAX_HUNG_CHECKS)
                .is_err()
        );
        is_writing.store(true, SeqCst);
        assert_eq!(event.recv_timeout(Duration::from_secs(30)), Ok("runs"));
    }
}
