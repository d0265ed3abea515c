//! [`NativeRuntime`], which runs a store's background tasks on dedicated threads.
//!
//! Each class of [`Work`] has its own threads, so background tasks never occupy an async executor and a long
//! compaction never delays a flush. Long-running, low-priority work yields the CPU to threads that serve clients,
//! unless a client is waiting for it.

mod pacing;
mod pool;
mod timer;

use std::future::Future;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use trilith::runtime::UrgencyGuard;
use trilith::{Runtime, Work};

use crate::embedded::sys;
use pool::Pool;
use timer::{Sleep, Timer};

/// A [`Runtime`] that uses the system clock and operating system threads.
///
/// Clones share the threads. They start on first use, and stop when [`shutdown`](Self::shutdown) is called or the last
/// clone is dropped. Unfinished tasks are then dropped.
#[derive(Clone)]
pub struct NativeRuntime(Arc<Shared>);

/// Thread counts for [`NativeRuntime::with_threads`].
///
/// A store runs one flush and one compaction at a time, so more threads help only if several stores share a runtime.
#[derive(Clone, Copy, Debug)]
pub struct Threads {
    /// Number of flush threads. Default: 1.
    pub flush: usize,
    /// Number of compaction threads. Default: 1.
    pub compaction: usize,
}

impl Default for Threads {
    fn default() -> Self {
        Self {
            flush: 1,
            compaction: 1,
        }
    }
}

struct Shared {
    start_time: Duration,
    timer: Arc<Timer>,
    flush: Pool,
    compaction: Pool,
    maintenance: Pool,
    replica_work: Pool,
    ring: Pool,
    archive: Pool,
    dump: Pool,
    warm_up: Pool,
}

impl NativeRuntime {
    /// Creates a runtime with one thread for each class of [`Work`].
    pub fn new() -> Self {
        Self::with_threads(Threads::default())
    }

    /// Creates a runtime with the given thread counts. A count of 0 is treated as 1.
    pub fn with_threads(threads: Threads) -> Self {
        Self(Arc::new(Shared {
            start_time: sys::uptime(),
            timer: Arc::default(),
            flush: Pool::paced("trilith-flush", threads.flush),
            compaction: Pool::background("trilith-compact", threads.compaction),
            maintenance: Pool::new("trilith-upkeep", 1),
            replica_work: Pool::background("trilith-copies", 1),
            ring: Pool::non_blocking("trilith-ring"),
            archive: Pool::new("trilith-archive", 1),
            dump: Pool::background("trilith-dump", 1),
            warm_up: Pool::background("trilith-warm", 1),
        }))
    }

    /// Drops all tasks and stops the threads. Tasks spawned afterwards are dropped immediately.
    ///
    /// This waits for polls in progress to return, unless it is called from one of the runtime's tasks.
    pub fn shutdown(&self) {
        for work in [
            Work::Ring,
            Work::Archive,
            Work::Dump,
            Work::Warm,
            Work::Upkeep,
            Work::Copies,
            Work::Compaction,
            Work::Flush,
        ] {
            self.pool(work).close();
        }
    }

    fn pool(&self, work: Work) -> &Pool {
        match work {
            Work::Flush => &self.0.flush,
            Work::Compaction => &self.0.compaction,
            Work::Upkeep => &self.0.maintenance,
            Work::Copies => &self.0.replica_work,
            Work::Ring => &self.0.ring,
            Work::Archive => &self.0.archive,
            Work::Dump => &self.0.dump,
            Work::Warm => &self.0.warm_up,
        }
    }
}

impl Default for NativeRuntime {
    fn default() -> Self {
        Self::new()
    }
}

impl Runtime for NativeRuntime {
    fn monotonic(&self) -> Duration {
        // Unlike `Instant`, this clock runs while the machine is suspended, which leases rely on.
        sys::uptime().saturating_sub(self.0.start_time)
    }

    fn wall_ms(&self) -> u64 {
        // Use the precise clock. The coarse one lags, so a key's remaining TTL could exceed the TTL that was set.
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        since_epoch.map_or(0, |time| time.as_millis() as u64)
    }

    fn seed(&self) -> u64 {
        // Each `RandomState` has different keys, derived from system entropy.
        RandomState::new().build_hasher().finish()
    }

    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        Sleep::new(self.0.timer.clone(), duration)
    }

    async fn breathe(&self) {
        if pacing::pause() {
            self.let_others_go().await;
        }
    }

    fn let_others_go(&self) -> impl Future<Output = ()> + Send {
        // A task that wakes itself is queued behind the tasks that are already runnable.
        let mut has_yielded = false;
        std::future::poll_fn(move |context| {
            if std::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, work: Work, task: F) {
        self.pool(work).spawn(Box::pin(task));
    }

    fn expedite(&self, work: Work) -> UrgencyGuard {
        self.pool(work).expedite()
    }

    fn advise_huge(&self, start: *const u8, bytes: usize) {
        sys::advise_huge(start, bytes);
    }

    fn populate(&self, start: *const u8, bytes: usize) {
        sys::populate(start, bytes);
    }

    unsafe fn release(&self, start: *const u8, bytes: usize) {
        // SAFETY: the caller upholds the same contract.
        unsafe { sys::release(start, bytes) };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
    use std::sync::mpsc;
    use std::task::{Context, Wake, Waker};
    use std::thread;
    use std::time::Instant;

    use super::*;
    use crate::block_on;
    use crate::embedded::blocking;

    #[test]
    fn each_kind_of_work_has_its_own_thread_which_may_block() {
        let runtime = NativeRuntime::new();
        let (sender, receiver) = mpsc::channel();
        for work in [
            Work::Flush,
            Work::Compaction,
            Work::Upkeep,
            Work::Copies,
            Work::Archive,
            Work::Dump,
            Work::Warm,
        ] {
            let sender = sender.clone();
            runtime.spawn(work, async move {
                let name = thread::current().name().unwrap().to_owned();
                sender.send((name, blocking::is_allowed())).unwrap();
            });
        }
        let observed: HashSet<_> = receiver.iter().take(7).collect();
        let names = [
            "trilith-flush",
            "trilith-compact",
            "trilith-upkeep",
            "trilith-copies",
            "trilith-archive",
            "trilith-dump",
            "trilith-warm",
        ];
        assert_eq!(observed, names.map(|name| (name.to_owned(), true)).into());
    }

    #[test]
    fn blocking_is_forbidden_on_the_ring_thread() {
        let runtime = NativeRuntime::new();
        let (sender, receiver) = mpsc::channel();
        runtime.spawn(Work::Ring, async move {
            sender.send(blocking::is_allowed()).unwrap();
        });
        assert!(!receiver.recv().unwrap());
    }

    #[test]
    fn tasks_on_one_thread_sleep_concurrently() {
        let runtime = NativeRuntime::new();
        let (sender, receiver) = mpsc::channel();
        let start = Instant::now();
        for n in (0..50).rev() {
            let (sender, sleeper) = (sender.clone(), runtime.clone());
            runtime.spawn(Work::Upkeep, async move {
                sleeper.sleep(Duration::from_millis(50 + n)).await;
                sender.send(n).unwrap();
            });
        }
        assert_eq!(receiver.iter().take(50).count(), 50);
        let elapsed = start.elapsed();
        assert!(elapsed >= Duration::from_millis(99), "{elapsed:?}");
        assert!(
            elapsed < Duration::from_millis(1500),
            "the sleeps ran sequentially: {elapsed:?}"
        );
        runtime.shutdown();
    }

    #[test]
    fn a_yielding_task_wakes_itself_and_then_completes() {
        struct WakeFlag(AtomicBool);
        impl Wake for WakeFlag {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Relaxed);
            }
        }
        let woken = Arc::new(WakeFlag(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&woken));
        let mut context = Context::from_waker(&waker);
        let runtime = NativeRuntime::new();
        let mut yield_future = pin!(runtime.let_others_go());
        assert!(yield_future.as_mut().poll(&mut context).is_pending());
        assert!(woken.0.load(Relaxed));
        assert!(yield_future.as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn sleep_works_without_the_runtimes_threads() {
        let runtime = NativeRuntime::new();
        runtime.shutdown();
        let start = Instant::now();
        block_on(runtime.sleep(Duration::from_millis(10)));
        assert!(start.elapsed() >= Duration::from_millis(9));
    }

    #[test]
    fn shutdown_drops_pending_tasks() {
        let runtime = NativeRuntime::new();
        let (sender, receiver) = mpsc::channel::<()>();
        let (started_tx, started_rx) = mpsc::channel();
        let handle = runtime.clone();
        runtime.spawn(Work::Upkeep, async move {
            let _sender = sender;
            started_tx.send(()).unwrap();
            handle.sleep(Duration::from_secs(3600)).await;
        });
        started_rx.recv().unwrap();
        runtime.shutdown();
        assert_eq!(receiver.try_recv(), Err(mpsc::TryRecvError::Disconnected));
        runtime.spawn(Work::Flush, async {
            unreachable!("spawned after shutdown")
        });
    }

    #[test]
    fn a_task_may_shut_its_own_runtime_down() {
        let runtime = NativeRuntime::new();
        let (sender, receiver) = mpsc::channel();
        let handle = runtime.clone();
        runtime.spawn(Work::Upkeep, async move {
            handle.shutdown();
            drop(handle);
            sender.send(()).unwrap();
        });
        drop(runtime);
        receiver.recv_timeout(Duration::from_secs(10)).unwrap();
    }

    #[test]
    fn a_panicking_task_does_not_kill_its_thread() {
        let runtime = NativeRuntime::new();
        runtime.spawn(Work::Flush, async { panic!("on purpose") });
        let (sender, receiver) = mpsc::channel();
        runtime.spawn(Work::Flush, async move { sender.send(()).unwrap() });
        receiver.recv_timeout(Duration::from_secs(10)).unwrap();
    }

    #[test]
    fn the_wall_clock_is_current_and_seeds_are_distinct() {
        let runtime = NativeRuntime::new();
        // `wall_ms` must never lag the system clock, or a key's remaining TTL could exceed the TTL that was set.
        for _ in 0..10_000 {
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
            let now_ms = now.unwrap().as_millis() as u64;
            assert!((now_ms..now_ms + 1000).contains(&runtime.wall_ms()));
        }
        let seeds: HashSet<u64> = (0..1000).map(|_| runtime.seed()).collect();
        assert_eq!(seeds.len(), 1000);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn release_zeroes_only_whole_pages_within_the_region() {
        use std::sync::atomic::AtomicU8;

        let region: Vec<AtomicU8> = (0..5 << 20).map(|_| AtomicU8::new(7)).collect();
        let released = &region[1..4 << 20];
        // SAFETY: this test owns the region, and expects it to be zeroed.
        unsafe { NativeRuntime::new().release(released.as_ptr().cast(), released.len()) };
        let equals = |value: u8| move |byte: &&AtomicU8| byte.load(Relaxed) == value;
        let zeroes = region.iter().filter(equals(0)).count();
        let expected = (4 << 20) - (128 << 10)..4 << 20;
        assert!(expected.contains(&zeroes), "{zeroes}");
        assert_eq!(released.iter().filter(equals(0)).count(), zeroes);
        let intact = region.iter().filter(equals(7)).count();
        assert_eq!(intact, region.len() - zeroes);
    }

    #[test]
    fn memory_advice_preserves_the_contents() {
        let region = vec![7_u8; 5 << 20];
        let runtime = NativeRuntime::new();
        runtime.advise_huge(region[1..].as_ptr(), region.len() - 1);
        runtime.populate(region[1..].as_ptr(), region.len() - 1);
        assert!(region.iter().all(|byte| *byte == 7));
    }
}
