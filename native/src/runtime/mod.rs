//! [`NativeRuntime`], which runs a store's background tasks on dedicated threads.
//!
//! Each class of [`Work`] has its own threads, so background tasks never occupy an async executor and a long
//! compaction never delays a flush. Long-running, low-priority work yields the CPU to threads that serve clients,
//! unless a client is waiting for it.

mod lane;
mod pacing;
mod timer;

use std::future::Future;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant, SystemTime};

use trilith::runtime::Urgent;
use trilith::{Runtime, Work};

use crate::sys;
use lane::Lane;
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
    started: Instant,
    timer: Arc<Timer>,
    flush: Lane,
    compaction: Lane,
    upkeep: Lane,
    copies: Lane,
    ring: Lane,
    archive: Lane,
    dump: Lane,
    warm: Lane,
}

impl NativeRuntime {
    /// Creates a runtime with one thread for each class of [`Work`].
    pub fn new() -> Self {
        Self::with_threads(Threads::default())
    }

    /// Creates a runtime with the given thread counts. A count of 0 is treated as 1.
    pub fn with_threads(threads: Threads) -> Self {
        Self(Arc::new(Shared {
            started: Instant::now(),
            timer: Arc::default(),
            flush: Lane::resting("trilith-flush", threads.flush),
            compaction: Lane::patient("trilith-compact", threads.compaction),
            upkeep: Lane::new("trilith-upkeep", 1),
            copies: Lane::patient("trilith-copies", 1),
            ring: Lane::unblocked("trilith-ring"),
            archive: Lane::new("trilith-archive", 1),
            dump: Lane::patient("trilith-dump", 1),
            warm: Lane::patient("trilith-warm", 1),
        }))
    }

    /// Drops all tasks and stops the threads. Tasks spawned afterwards are dropped immediately.
    ///
    /// This waits for polls in progress to return, unless it is called from one of the runtime's tasks.
    pub fn shutdown(&self) {
        let Shared {
            ring,
            archive,
            dump,
            warm,
            upkeep,
            copies,
            compaction,
            flush,
            ..
        } = &*self.0;
        for lane in [ring, archive, dump, warm, upkeep, copies, compaction, flush] {
            lane.close();
        }
    }

    fn lane(&self, work: Work) -> &Lane {
        match work {
            Work::Flush => &self.0.flush,
            Work::Compaction => &self.0.compaction,
            Work::Upkeep => &self.0.upkeep,
            Work::Copies => &self.0.copies,
            Work::Ring => &self.0.ring,
            Work::Archive => &self.0.archive,
            Work::Dump => &self.0.dump,
            Work::Warm => &self.0.warm,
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
        self.0.started.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        // Not the coarse clock: a key that was given ten seconds would have some milliseconds more left.
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        since.map_or(0, |time| time.as_millis() as u64)
    }

    fn seed(&self) -> u64 {
        // Keyed from the system's entropy, and differently each time.
        RandomState::new().build_hasher().finish()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        Sleep::new(self.0.timer.clone(), time)
    }

    async fn breathe(&self) {
        if pacing::pause() {
            self.let_others_go().await;
        }
    }

    fn let_others_go(&self) -> impl Future<Output = ()> + Send {
        // A task that is woken while this one runs comes behind those that are ready.
        let mut has_let = false;
        std::future::poll_fn(move |context| {
            if std::mem::replace(&mut has_let, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    fn spawn<F: Future<Output = ()> + Send + 'static>(&self, work: Work, task: F) {
        self.lane(work).spawn(Box::pin(task));
    }

    fn expedite(&self, work: Work) -> Urgent {
        self.lane(work).expedite()
    }

    fn advise_huge(&self, start: *const u8, bytes: usize) {
        sys::advise_huge(start, bytes);
    }

    fn populate(&self, start: *const u8, bytes: usize) {
        sys::populate(start, bytes);
    }

    unsafe fn release(&self, start: *const u8, bytes: usize) {
        // SAFETY: the caller promises the same.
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

    use super::*;
    use crate::{block_on, blocking};

    #[test]
    fn each_kind_of_work_has_its_own_thread_which_may_block() {
        let runtime = NativeRuntime::new();
        let (send, receive) = mpsc::channel();
        for work in [
            Work::Flush,
            Work::Compaction,
            Work::Upkeep,
            Work::Copies,
            Work::Archive,
            Work::Dump,
            Work::Warm,
        ] {
            let send = send.clone();
            runtime.spawn(work, async move {
                let name = thread::current().name().unwrap().to_owned();
                send.send((name, blocking::is_allowed())).unwrap();
            });
        }
        let ran: HashSet<_> = receive.iter().take(7).collect();
        let names = [
            "trilith-flush",
            "trilith-compact",
            "trilith-upkeep",
            "trilith-copies",
            "trilith-archive",
            "trilith-dump",
            "trilith-warm",
        ];
        assert_eq!(ran, names.map(|name| (name.to_owned(), true)).into());
    }

    #[test]
    fn the_rings_thread_never_blocks() {
        let runtime = NativeRuntime::new();
        let (send, receive) = mpsc::channel();
        runtime.spawn(Work::Ring, async move {
            send.send(blocking::is_allowed()).unwrap();
        });
        assert!(!receive.recv().unwrap());
    }

    #[test]
    fn many_tasks_sleep_on_one_thread_at_once() {
        let runtime = NativeRuntime::new();
        let (send, receive) = mpsc::channel();
        let before = Instant::now();
        for n in (0..50).rev() {
            let (send, sleeper) = (send.clone(), runtime.clone());
            runtime.spawn(Work::Upkeep, async move {
                sleeper.sleep(Duration::from_millis(50 + n)).await;
                send.send(n).unwrap();
            });
        }
        assert_eq!(receive.iter().take(50).count(), 50);
        let took = before.elapsed();
        assert!(took >= Duration::from_millis(99), "{took:?}");
        assert!(
            took < Duration::from_millis(1500),
            "one after another: {took:?}"
        );
        runtime.shutdown();
    }

    #[test]
    fn a_task_that_yields_is_woken_at_once_and_goes_on() {
        struct Woken(AtomicBool);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Relaxed);
            }
        }
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&woken));
        let mut context = Context::from_waker(&waker);
        let runtime = NativeRuntime::new();
        let mut others = pin!(runtime.let_others_go());
        assert!(others.as_mut().poll(&mut context).is_pending());
        assert!(woken.0.load(Relaxed));
        assert!(others.as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn sleep_works_without_the_runtimes_threads() {
        let runtime = NativeRuntime::new();
        runtime.shutdown();
        let before = Instant::now();
        block_on(runtime.sleep(Duration::from_millis(10)));
        assert!(before.elapsed() >= Duration::from_millis(9));
    }

    #[test]
    fn shutdown_drops_the_tasks_that_wait() {
        let runtime = NativeRuntime::new();
        let (send, receive) = mpsc::channel::<()>();
        let (started, has_started) = mpsc::channel();
        let held = runtime.clone();
        runtime.spawn(Work::Upkeep, async move {
            let _send = send;
            started.send(()).unwrap();
            held.sleep(Duration::from_secs(3600)).await;
        });
        has_started.recv().unwrap();
        runtime.shutdown();
        assert_eq!(receive.try_recv(), Err(mpsc::TryRecvError::Disconnected));
        runtime.spawn(Work::Flush, async {
            unreachable!("spawned after shutdown")
        });
    }

    #[test]
    fn a_task_may_shut_its_own_runtime_down() {
        let runtime = NativeRuntime::new();
        let (send, receive) = mpsc::channel();
        let inside = runtime.clone();
        runtime.spawn(Work::Upkeep, async move {
            inside.shutdown();
            drop(inside);
            send.send(()).unwrap();
        });
        drop(runtime);
        receive.recv_timeout(Duration::from_secs(10)).unwrap();
    }

    #[test]
    fn a_panicking_task_leaves_its_thread_to_the_others() {
        let runtime = NativeRuntime::new();
        runtime.spawn(Work::Flush, async { panic!("on purpose") });
        let (send, receive) = mpsc::channel();
        runtime.spawn(Work::Flush, async move { send.send(()).unwrap() });
        receive.recv_timeout(Duration::from_secs(10)).unwrap();
    }

    #[test]
    fn the_clock_and_the_dice_are_plausible() {
        let runtime = NativeRuntime::new();
        // Never behind what others have read: more would be left of a key's life than it was given.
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
    fn whole_pages_that_are_released_are_zeroes_and_no_others_change() {
        use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

        let region: Vec<AtomicU8> = (0..5 << 20).map(|_| AtomicU8::new(7)).collect();
        let released = &region[1..4 << 20];
        // SAFETY: the region is this test's, which expects zeroes.
        unsafe { NativeRuntime::new().release(released.as_ptr().cast(), released.len()) };
        let is = |wanted: u8| move |byte: &&AtomicU8| byte.load(Relaxed) == wanted;
        let zeroes = region.iter().filter(is(0)).count();
        assert!(
            ((4 << 20) - (128 << 10)..4 << 20).contains(&zeroes),
            "{zeroes}"
        );
        assert_eq!(released.iter().filter(is(0)).count(), zeroes);
        assert_eq!(region.iter().filter(is(7)).count(), region.len() - zeroes);
    }

    #[test]
    fn advice_does_not_change_what_a_region_holds() {
        let region = vec![7_u8; 5 << 20];
        let runtime = NativeRuntime::new();
        runtime.advise_huge(region[1..].as_ptr(), region.len() - 1);
        runtime.populate(region[1..].as_ptr(), region.len() - 1);
        assert!(region.iter().all(|byte| *byte == 7));
    }
}
