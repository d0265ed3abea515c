//! Paces long background work, so that it leaves the processors to the threads that serve clients.
//!
//! No thread may get a lower CPU share from the kernel (`nice`, `SCHED_IDLE`). On a busy machine it would be preempted
//! for seconds, possibly while it holds a lock or runs a compaction that writers need, and an unprivileged thread cannot
//! raise its priority again. Instead, a thread pauses voluntarily where its task [breathes](trilith::Runtime::breathe),
//! and only while other threads compete for its processor and no client [waits](trilith::Runtime::expedite) for it.

use std::cell::RefCell;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use trilith::runtime::Urgency;

use crate::sys::{self, SchedStat};

/// How long a thread works between two pauses.
const WORK: Duration = Duration::from_millis(1);

/// The shortest pause. Linux migrates a waiting thread to a processor only when that becomes idle.
const MIN_PAUSE: Duration = Duration::from_micros(50);

/// The longest pause, and so the longest delay before a thread notices that its work has become urgent.
const MAX_PAUSE: Duration = Duration::from_millis(20);

/// The ratio of pauses to work on a contended processor, of which the thread then takes a tenth.
const PAUSE_RATIO: u32 = 9;

thread_local! {
    static PACER: RefCell<Option<Pacer>> = const { RefCell::new(None) };
}

struct Pacer {
    resumed: Instant,
    /// `None` for work that always runs at the clients' priority.
    deferral: Option<Deferral>,
}

/// The state of a thread whose work can be put off.
struct Deferral {
    urgency: Arc<Urgency>,
    is_background: bool,
    stat: Option<SchedStat>,
    /// The thread's total time on a processor, and in a run queue, at the last pause.
    ran: Duration,
    waited: Duration,
}

/// Makes this thread take the shortest pause after each millisecond of work.
pub(super) fn begin_resting() {
    begin(None);
}

/// Makes this thread give way to others, except while `urgency` is raised.
pub(super) fn begin_deferring(urgency: Arc<Urgency>) {
    begin(Some(Deferral {
        urgency,
        is_background: false,
        stat: SchedStat::of_this_thread(),
        ran: Duration::ZERO,
        waited: Duration::ZERO,
    }));
}

fn begin(deferral: Option<Deferral>) {
    let resumed = Instant::now();
    PACER.set(Some(Pacer { resumed, deferral }));
}

/// Adapts this thread's scheduling policy to the urgency of its work.
pub(super) fn follow_urgency() {
    PACER.with_borrow_mut(|pacer| {
        if let Some(deferral) = pacer.as_mut().and_then(|pacer| pacer.deferral.as_mut()) {
            deferral.follow_urgency();
        }
    });
}

/// Pauses this thread if that is due. Returns whether its task should also yield to the thread's other tasks, which a
/// slowed task would hold up for long.
pub(super) fn pause() -> bool {
    PACER.with_borrow_mut(|pacer| {
        let Some(pacer) = pacer.as_mut().filter(|it| it.resumed.elapsed() >= WORK) else {
            return false;
        };
        thread::sleep((pacer.deferral.as_mut()).map_or(MIN_PAUSE, Deferral::next_pause));
        pacer.resumed = Instant::now();
        pacer.deferral.is_some()
    })
}

impl Deferral {
    fn follow_urgency(&mut self) {
        let is_background = !self.urgency.is_raised();
        if std::mem::replace(&mut self.is_background, is_background) != is_background {
            sys::set_background(is_background);
        }
    }

    fn next_pause(&mut self) -> Duration {
        self.follow_urgency();
        if !self.is_background {
            return Duration::ZERO;
        }
        let Some((ran, waited)) = self.stat.as_ref().and_then(SchedStat::read) else {
            return MIN_PAUSE;
        };
        pause_after(
            ran.saturating_sub(std::mem::replace(&mut self.ran, ran)),
            waited.saturating_sub(std::mem::replace(&mut self.waited, waited)),
        )
    }
}

/// The pause after a thread `ran` on a processor, and `waited` for one.
fn pause_after(ran: Duration, waited: Duration) -> Duration {
    // Waking up takes some time on an idle machine too.
    if waited < ran / 4 {
        return MIN_PAUSE;
    }
    (ran.min(waited) * PAUSE_RATIO).clamp(MIN_PAUSE, MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_contention_lengthens_a_pause() {
        assert_eq!(pause_after(WORK, WORK / 20), MIN_PAUSE);
        assert_eq!(pause_after(WORK, WORK * 5), WORK * PAUSE_RATIO);
        assert_eq!(pause_after(WORK * 1000, WORK * 1000), MAX_PAUSE);
    }

    #[test]
    fn urgent_work_never_pauses() {
        let urgency = Arc::new(Urgency::default());
        let pauses = move || {
            begin_deferring(Arc::clone(&urgency));
            let mut deferral = PACER.take().unwrap().deferral.unwrap();
            let urgent = urgency.raise();
            assert_eq!(deferral.next_pause(), Duration::ZERO);
            drop(urgent);
            assert!(deferral.next_pause() >= MIN_PAUSE);
        };
        thread::spawn(pauses).join().unwrap();
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn no_thread_has_a_lower_share_and_urgent_work_has_the_clients_policy() {
        use trilith::{Runtime, Work};

        fn scheduling() -> (libc::c_long, i32) {
            // SAFETY: takes a plain number.
            let policy = unsafe { libc::syscall(libc::SYS_sched_getscheduler, 0) };
            (policy, rustix::process::getpriority_process(None).unwrap())
        }

        let (runtime, client) = (crate::NativeRuntime::new(), scheduling());
        if client.0 != libc::c_long::from(libc::SCHED_OTHER) {
            // The tests were started under another policy, which threads keep.
            return;
        }
        let (send, receive) = std::sync::mpsc::channel();
        let scheduling_of = |work| {
            let send = send.clone();
            runtime.spawn(work, async move { send.send(scheduling()).unwrap() });
            receive.recv().unwrap()
        };
        for work in [Work::Compaction, Work::Copies, Work::Dump, Work::Warm] {
            let background = (libc::SCHED_BATCH.into(), client.1);
            assert_eq!(scheduling_of(work), background, "{work:?}");
            let urgent = runtime.expedite(work);
            assert_eq!(scheduling_of(work), client, "{work:?}");
            drop(urgent);
            assert_eq!(scheduling_of(work), background, "{work:?}");
        }
        // A thread that background work starts does not inherit its policy.
        let (starter, sent) = (runtime.clone(), send.clone());
        runtime.spawn(Work::Copies, async move {
            starter.spawn(Work::Ring, async move { sent.send(scheduling()).unwrap() });
        });
        assert_eq!(receive.recv().unwrap(), client);
        for work in [Work::Flush, Work::Upkeep, Work::Archive] {
            assert_eq!(scheduling_of(work), client, "{work:?}");
        }
    }
}
