//! Paces long background work, so that it leaves the CPUs to the threads that serve clients.
//!
//! No thread may get a lower CPU share from the kernel (`nice`, `SCHED_IDLE`). On a busy machine it would be preempted for
//! seconds, possibly while it holds a lock or runs a compaction that writers need, and an unprivileged thread cannot raise
//! its priority again. Instead, a thread pauses voluntarily at its task's [yield points](trilith::Runtime::breathe), and
//! only while other threads compete for its CPU and no client [waits](trilith::Runtime::expedite) for it.

use std::cell::RefCell;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use trilith::runtime::Urgency;

use crate::embedded::sys::{self, SchedStat};

/// How long a thread works between two pauses.
const TIME_SLICE: Duration = Duration::from_millis(1);

/// Linux migrates a waiting thread to a CPU only when that CPU becomes idle, so even an uncontended thread pauses this
/// long.
const MIN_PAUSE: Duration = Duration::from_micros(50);

/// Bounds the delay before a thread detects that its work has become urgent.
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// The ratio of pause time to run time on a contended CPU, which limits the thread to a tenth of that CPU.
const PAUSE_RATIO: u32 = 9;

thread_local! {
    static PACER: RefCell<Option<Pacer>> = const { RefCell::new(None) };
}

struct Pacer {
    resumed_at: Instant,
    /// `None` for work that always runs at the clients' priority.
    throttle: Option<Throttle>,
}

/// The pacing state of a thread that runs low-priority background work.
struct Throttle {
    urgency: Arc<Urgency>,
    is_background: bool,
    stat: Option<SchedStat>,
    /// The thread's total CPU time and total run-queue time, as of the last pause.
    cpu_time: Duration,
    queue_time: Duration,
}

/// Makes this thread pause for `MIN_PAUSE` after each time slice.
pub(super) fn init_paced() {
    init(None);
}

/// Makes this thread yield the CPU to other threads, except while `urgency` shows that a client waits for its work.
pub(super) fn init_background(urgency: Arc<Urgency>) {
    init(Some(Throttle {
        urgency,
        is_background: false,
        stat: SchedStat::for_current_thread(),
        cpu_time: Duration::ZERO,
        queue_time: Duration::ZERO,
    }));
}

fn init(throttle: Option<Throttle>) {
    PACER.set(Some(Pacer {
        resumed_at: Instant::now(),
        throttle,
    }));
}

/// Adapts this thread's scheduling policy to the urgency of its work.
pub(super) fn update_policy() {
    PACER.with_borrow_mut(|pacer| {
        if let Some(deferral) = pacer.as_mut().and_then(|pacer| pacer.throttle.as_mut()) {
            deferral.update_policy();
        }
    });
}

/// Pauses this thread if its time slice has elapsed. Returns whether the task should also yield, because a throttled task
/// would otherwise delay the thread's other tasks for a long time.
pub(super) fn pause() -> bool {
    PACER.with_borrow_mut(|pacer| {
        let is_due = |pacer: &&mut Pacer| pacer.resumed_at.elapsed() >= TIME_SLICE;
        let Some(pacer) = pacer.as_mut().filter(is_due) else {
            return false;
        };
        thread::sleep((pacer.throttle.as_mut()).map_or(MIN_PAUSE, Throttle::next_pause));
        pacer.resumed_at = Instant::now();
        pacer.throttle.is_some()
    })
}

impl Throttle {
    fn update_policy(&mut self) {
        let is_background = !self.urgency.is_raised();
        if std::mem::replace(&mut self.is_background, is_background) != is_background {
            sys::set_background(is_background);
        }
    }

    fn next_pause(&mut self) -> Duration {
        self.update_policy();
        if !self.is_background {
            return Duration::ZERO;
        }
        let Some((cpu_time, queue_time)) = self.stat.as_ref().and_then(SchedStat::read) else {
            return MIN_PAUSE;
        };
        pause_after(
            cpu_time.saturating_sub(std::mem::replace(&mut self.cpu_time, cpu_time)),
            queue_time.saturating_sub(std::mem::replace(&mut self.queue_time, queue_time)),
        )
    }
}

/// Computes the pause from the CPU time and the run-queue time since the last pause.
fn pause_after(cpu_time: Duration, queue_time: Duration) -> Duration {
    // Even an idle machine has some wake-up latency.
    if queue_time < cpu_time / 4 {
        return MIN_PAUSE;
    }
    (cpu_time.min(queue_time) * PAUSE_RATIO).clamp(MIN_PAUSE, MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_contention_lengthens_a_pause() {
        assert_eq!(pause_after(TIME_SLICE, TIME_SLICE / 20), MIN_PAUSE);
        let contended = pause_after(TIME_SLICE, TIME_SLICE * 5);
        assert_eq!(contended, TIME_SLICE * PAUSE_RATIO);
        assert_eq!(pause_after(TIME_SLICE * 1000, TIME_SLICE * 1000), MAX_PAUSE);
    }

    #[test]
    fn urgent_work_never_pauses() {
        let urgency = Arc::new(Urgency::default());
        let check_pauses = move || {
            init_background(Arc::clone(&urgency));
            let mut deferral = PACER.take().unwrap().throttle.unwrap();
            let urgent = urgency.raise();
            assert_eq!(deferral.next_pause(), Duration::ZERO);
            drop(urgent);
            assert!(deferral.next_pause() >= MIN_PAUSE);
        };
        thread::spawn(check_pauses).join().unwrap();
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn threads_keep_their_nice_value_and_urgent_work_uses_the_normal_policy() {
        use trilith::{Runtime, Work};

        fn scheduling() -> (libc::c_long, i32) {
            // SAFETY: the system call takes no pointers.
            let policy = unsafe { libc::syscall(libc::SYS_sched_getscheduler, 0) };
            (policy, rustix::process::getpriority_process(None).unwrap())
        }

        let (runtime, normal) = (crate::NativeRuntime::new(), scheduling());
        if normal.0 != libc::c_long::from(libc::SCHED_OTHER) {
            // Skip the test: it runs under a non-default scheduling policy, which new threads inherit.
            return;
        }
        let (sender, receiver) = std::sync::mpsc::channel();
        let scheduling_of = |work| {
            let sender = sender.clone();
            runtime.spawn(work, async move { sender.send(scheduling()).unwrap() });
            receiver.recv().unwrap()
        };
        for work in [Work::Compaction, Work::Copies, Work::Dump, Work::Warm] {
            let background = (libc::SCHED_BATCH.into(), normal.1);
            assert_eq!(scheduling_of(work), background, "{work:?}");
            let urgent = runtime.expedite(work);
            assert_eq!(scheduling_of(work), normal, "{work:?}");
            drop(urgent);
            assert_eq!(scheduling_of(work), background, "{work:?}");
        }
        // A thread that is spawned from background work does not inherit the background policy.
        let (handle, sender) = (runtime.clone(), sender.clone());
        let report = async move { sender.send(scheduling()).unwrap() };
        let parent = async move { handle.spawn(Work::Ring, report) };
        runtime.spawn(Work::Copies, parent);
        assert_eq!(receiver.recv().unwrap(), normal);
        for work in [Work::Flush, Work::Upkeep, Work::Archive] {
            assert_eq!(scheduling_of(work), normal, "{work:?}");
        }
    }
}
