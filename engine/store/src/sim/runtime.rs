//! A deterministic, single-threaded runtime for tests: virtual time, seeded random numbers, a seeded scheduler.
//!
//! Virtual time does not advance while any task is ready, and jumps to the next timer when none is. The seed selects the
//! next ready task, so the same seed reproduces the same schedule. The runtime panics when a test hangs: when no task is
//! ready and no timer is set, when virtual time exceeds its limit, or when tasks spin without time advancing. It must never
//! be used from two threads at once.
//!
//! ```
//! # use trilith_store as trilith;
//! use std::time::Duration;
//! use trilith::{Runtime, Work, sim::TestRuntime};
//!
//! let runtime = TestRuntime::new(42);
//! let inner = runtime.clone();
//! let slept = runtime.block_on(async move {
//!     let start = inner.monotonic();
//!     inner.sleep(Duration::from_secs(3600)).await; // takes no real time
//!     inner.monotonic() - start
//! });
//! assert_eq!(slept, Duration::from_secs(3600));
//! ```

use std::fmt;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use crate::random::Random;
use crate::runtime::{Runtime, Urgency, UrgencyGuard, Work};
use crate::sorted::{SortedMap, SortedSet};
use crate::storage::MaybeSend;
use crate::task::Task;

/// Number of polls without time advancing after which tasks are considered to be spinning.
const SPIN_LIMIT: u64 = 10_000_000;
/// Default limit on the virtual time of one `block_on` call.
const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(24 * 3600);
/// Initial wall-clock time. It is fixed so that tests do not depend on the current date.
const WALL_START_MS: u64 = 1_700_000_000_000;

/// A deterministic runtime for one or more simulated processes that share a clock and a scheduler. Clones share all state.
///
/// A task that never finishes and holds a clone of the runtime forms a reference cycle. Drop such tasks with
/// [`kill`](Self::kill) or [`kill_all`](Self::kill_all).
#[derive(Clone)]
pub struct TestRuntime {
    inner: Arc<Inner>,
    process: u32,
}

struct Inner {
    state: Mutex<State>,
    ready: Arc<ReadySet>,
    urgencies: Mutex<SortedMap<(u32, Work), Urgency>>,
}

struct State {
    now: Duration,
    time_limit: Duration,
    timers: SortedMap<(Duration, u64), Waker>,
    last_id: u64,
    tasks: SortedMap<u64, SpawnedTask>,
    /// The task being polled and its process. If it is killed during the poll, it is dropped afterwards.
    polled: Option<(u64, u32)>,
    polled_was_killed: bool,
    in_block_on: bool,
    schedule_rng: Random,
    seed_rng: Random,
    fingerprint: u64,
    polls: u64,
    polls_at_last_tick: u64,
    process_count: u32,
    wall_skew_ms: SortedMap<u32, i64>,
    /// The processes whose monotonic clocks drift: since when, and by how many parts per million.
    monotonic_drift: SortedMap<u32, (Duration, i32)>,
    /// Processes whose tasks are not scheduled.
    paused: SortedSet<u32>,
    /// Kinds of work that are not scheduled, by process.
    starved: SortedSet<(u32, Work)>,
    /// Woken tasks that are paused or starved. They wait outside the ready set, which is scanned before every poll.
    parked: SortedSet<u64>,
}

struct SpawnedTask {
    process: u32,
    work: Work,
    task: Pin<Box<dyn Task>>,
}

/// The IDs of woken tasks. Kept separately because a waker must not own the tasks.
#[derive(Default)]
struct ReadySet {
    woken: Mutex<SortedSet<u64>>,
}

struct TaskWaker {
    id: u64,
    ready: Arc<ReadySet>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ready.woken.lock().insert(self.id);
    }
}

impl TestRuntime {
    /// Creates a runtime at virtual time zero.
    pub fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let state = State {
            now: Duration::ZERO,
            time_limit: DEFAULT_TIME_LIMIT,
            timers: SortedMap::new(),
            last_id: 0,
            tasks: SortedMap::new(),
            polled: None,
            polled_was_killed: false,
            in_block_on: false,
            schedule_rng: random.fork(),
            seed_rng: random.fork(),
            fingerprint: 0,
            polls: 0,
            polls_at_last_tick: 0,
            process_count: 0,
            wall_skew_ms: SortedMap::new(),
            monotonic_drift: SortedMap::new(),
            paused: SortedSet::new(),
            starved: SortedSet::new(),
            parked: SortedSet::new(),
        };
        let inner = Inner {
            state: Mutex::new(state),
            ready: Arc::default(),
            urgencies: Mutex::default(),
        };
        Self {
            inner: Arc::new(inner),
            process: 0,
        }
    }

    /// Returns a handle for a new simulated process, which shares virtual time and the scheduler but has its own tasks and
    /// wall clock.
    #[must_use]
    pub fn new_process(&self) -> Self {
        let mut state = self.inner.state.lock();
        state.process_count += 1;
        Self {
            inner: self.inner.clone(),
            process: state.process_count,
        }
    }

    /// Kills this process by dropping every task spawned through its handles. If one of those tasks is the caller, it is
    /// dropped when it next yields.
    pub fn kill(&self) {
        self.drop_tasks(|process| process == self.process);
    }

    /// Suspends this process's tasks until [`resume`](Self::resume). Virtual time keeps advancing.
    pub fn pause(&self) {
        self.inner.state.lock().paused.insert(self.process);
    }

    /// Resumes the tasks of a paused process.
    pub fn resume(&self) {
        self.inner.state.lock().paused.remove(&self.process);
        self.unpark_all();
    }

    /// Suspends this process's tasks of one kind until [`unstarve`](Self::unstarve), to simulate CPU starvation of their
    /// thread.
    pub fn starve(&self, work: Work) {
        self.inner.state.lock().starved.insert((self.process, work));
    }

    /// Whether this process has [expedited](Runtime::expedite) `work`. Expediting does not affect the schedule.
    pub fn is_expedited(&self, work: Work) -> bool {
        let urgencies = self.inner.urgencies.lock();
        let urgency = urgencies.get(&(self.process, work));
        urgency.is_some_and(Urgency::is_raised)
    }

    /// Resumes starved tasks.
    pub fn unstarve(&self, work: Work) {
        let mut state = self.inner.state.lock();
        state.starved.remove(&(self.process, work));
        drop(state);
        self.unpark_all();
    }

    /// Returns the parked tasks to the ready set. Those that are still suspended are parked again before the next poll.
    fn unpark_all(&self) {
        let parked = std::mem::take(&mut self.inner.state.lock().parked);
        self.inner.ready.woken.lock().extend(parked);
    }

    /// Drops every task of every process.
    pub fn kill_all(&self) {
        self.drop_tasks(|_| true);
    }

    fn drop_tasks(&self, in_scope: impl Fn(u32) -> bool) {
        let mut state = self.inner.state.lock();
        if state.polled.is_some_and(|(_, process)| in_scope(process)) {
            state.polled_was_killed = true;
        }
        let killed = state.tasks.extract_if(|_, task| in_scope(task.process));
        // Destructors may call the runtime.
        drop(state);
        drop(killed);
    }

    /// Sets the virtual time that one `block_on` call may take before the test is considered hung. The default is one day.
    pub fn set_time_limit(&self, limit: Duration) {
        self.inner.state.lock().time_limit = limit;
    }

    /// Steps this process's wall clock forwards or backwards. Monotonic time is not affected.
    pub fn step_wall_clock(&self, by_ms: i64) {
        let mut state = self.inner.state.lock();
        let skew_ms = state.wall_skew_ms.entry(self.process).or_default();
        *skew_ms = skew_ms.saturating_add(by_ms);
    }

    /// Makes this process's monotonic clock run fast or slow from now on. Only the first call counts. Sleeps are not affected.
    pub fn start_monotonic_drift(&self, parts_per_million: i32) {
        let mut state = self.inner.state.lock();
        let drift = (state.now, parts_per_million);
        state
            .monotonic_drift
            .entry(self.process)
            .or_insert_with(|| drift);
    }

    /// Returns the virtual time, which is the same for all processes.
    pub fn now(&self) -> Duration {
        self.inner.state.lock().now
    }

    /// Returns a digest of all scheduling decisions so far. Identical runs have the same digest.
    pub fn fingerprint(&self) -> u64 {
        self.inner.state.lock().fingerprint
    }

    /// Returns the deadline of the next timer, if any.
    pub fn next_timer(&self) -> Option<Duration> {
        let state = self.inner.state.lock();
        let first = state.timers.first_key_value();
        first.map(|(&(due, _), _)| due)
    }

    /// Returns the number of spawned tasks that have not finished.
    pub fn task_count(&self) -> usize {
        self.inner.state.lock().tasks.len()
    }

    /// Runs `future` and the spawned tasks until `future` completes. Unfinished tasks continue in the next call.
    ///
    /// # Panics
    ///
    /// If the test hangs, so that `future` can never complete.
    pub fn block_on<F: Future>(&self, future: F) -> F::Output {
        let (main, start) = {
            let mut state = self.inner.state.lock();
            assert!(!state.in_block_on, "block_on inside block_on");
            state.in_block_on = true;
            (state.next_id(), state.now)
        };
        let _guard = BlockOnGuard(&self.inner);
        let waker = self.waker(main);
        waker.wake_by_ref();
        let mut future = pin!(future);
        loop {
            match self.choose(Some(main)) {
                Some(id) if id == main => {
                    let mut context = Context::from_waker(&waker);
                    if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
                        return output;
                    }
                }
                Some(id) => self.poll_task(id),
                None => {
                    let timer_fired = self.skip_to_next_timer(None);
                    assert!(timer_fired, "deadlock: {self:?}");
                    let state = self.inner.state.lock();
                    let elapsed = state.now - start;
                    let limit = state.time_limit;
                    drop(state);
                    assert!(elapsed <= limit, "not done after {elapsed:?}: {self:?}");
                }
            }
        }
    }

    /// Runs tasks until none is ready, without advancing time.
    pub fn run_until_idle(&self) {
        while let Some(id) = self.choose(None) {
            self.poll_task(id);
        }
    }

    /// Advances virtual time by `time`, running tasks as they become ready.
    pub fn advance(&self, time: Duration) {
        let target = self.inner.state.lock().now.saturating_add(time);
        self.run_until_idle();
        while self.skip_to_next_timer(Some(target)) {
            self.run_until_idle();
        }
        self.inner.state.lock().now = target;
    }

    fn waker(&self, id: u64) -> Waker {
        Waker::from(Arc::new(TaskWaker {
            id,
            ready: self.inner.ready.clone(),
        }))
    }

    /// Chooses one of the ready tasks at random.
    fn choose(&self, main: Option<u64>) -> Option<u64> {
        let mut state = self.inner.state.lock();
        let mut woken = self.inner.ready.woken.lock();
        woken.retain(|&id| match state.tasks.get(&id) {
            Some(task) if state.is_suspended(task) => {
                state.parked.insert(id);
                false
            }
            Some(_) => true,
            // Wakers outlive their tasks.
            None => Some(id) == main,
        });
        if woken.is_empty() {
            return None;
        }
        let id = woken[state.schedule_rng.index(woken.len())];
        woken.remove(&id);
        state.record_poll(id);
        let polls_since_tick = state.polls - state.polls_at_last_tick;
        drop((state, woken));
        assert!(polls_since_tick < SPIN_LIMIT, "tasks spin: {self:?}");
        Some(id)
    }

    fn poll_task(&self, id: u64) {
        let mut spawned = {
            let mut state = self.inner.state.lock();
            let Some(spawned) = state.tasks.remove(&id) else {
                return;
            };
            state.polled = Some((id, spawned.process));
            spawned
        };
        let waker = self.waker(id);
        let poll = spawned.task.as_mut().poll(&mut Context::from_waker(&waker));
        let mut state = self.inner.state.lock();
        state.polled = None;
        let killed = std::mem::take(&mut state.polled_was_killed);
        if poll.is_pending() && !killed {
            state.tasks.insert(id, spawned);
        } else {
            drop(state);
            drop(spawned);
        }
    }

    /// Advances time to the next timer, if it is due by `target`, and wakes the tasks waiting for that instant.
    fn skip_to_next_timer(&self, target: Option<Duration>) -> bool {
        let mut state = self.inner.state.lock();
        let Some((&(due, _), _)) = state.timers.first_key_value() else {
            return false;
        };
        if target.is_some_and(|target| due > target) {
            return false;
        }
        state.now = state.now.max(due);
        state.polls_at_last_tick = state.polls;
        let later = state.timers.split_off(&(due, u64::MAX));
        let fired = std::mem::replace(&mut state.timers, later);
        drop(state);
        for waker in fired.into_values() {
            waker.wake();
        }
        true
    }
}

impl State {
    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    fn is_suspended(&self, task: &SpawnedTask) -> bool {
        self.paused.contains(&task.process) || self.starved.contains(&(task.process, task.work))
    }

    fn record_poll(&mut self, id: u64) {
        self.polls += 1;
        let event = id ^ (self.now.as_nanos() as u64).rotate_left(32);
        self.fingerprint = Random::new(self.fingerprint ^ event).next();
    }
}

struct BlockOnGuard<'a>(&'a Inner);

impl Drop for BlockOnGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().in_block_on = false;
    }
}

impl fmt::Debug for TestRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.inner.state.lock();
        let tasks = state.tasks.iter();
        let waiting: Vec<_> = tasks
            .map(|(id, task)| (id, task.process, task.work))
            .collect();
        f.debug_struct("TestRuntime")
            .field("now", &state.now)
            .field("timers", &state.timers.len())
            .field("waiting_id_process_work", &waiting)
            .finish()
    }
}

impl Runtime for TestRuntime {
    fn monotonic(&self) -> Duration {
        let state = self.inner.state.lock();
        match state.monotonic_drift.get(&self.process) {
            Some(&(since, ppm)) => {
                since + (state.now - since) * 1_000_000_u32.saturating_add_signed(ppm) / 1_000_000
            }
            None => state.now,
        }
    }

    fn wall_ms(&self) -> u64 {
        let state = self.inner.state.lock();
        let skew_ms = state.wall_skew_ms.get(&self.process).copied().unwrap_or(0);
        let true_ms = WALL_START_MS.saturating_add(state.now.as_millis() as u64);
        true_ms.saturating_add_signed(skew_ms)
    }

    fn seed(&self) -> u64 {
        self.inner.state.lock().seed_rng.next()
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + MaybeSend {
        let now = self.inner.state.lock().now;
        Sleep {
            inner: self.inner.clone(),
            due: now.saturating_add(time),
            timer: None,
        }
    }

    fn breathe(&self) -> impl Future<Output = ()> + MaybeSend {
        let mut yielded = false;
        std::future::poll_fn(move |context| {
            if std::mem::replace(&mut yielded, true) {
                return Poll::Ready(());
            }
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }

    fn expedite(&self, work: Work) -> UrgencyGuard {
        let (mut urgencies, key) = (self.inner.urgencies.lock(), (self.process, work));
        let urgency = urgencies.remove(&key).unwrap_or_default();
        let urgent = urgency.raise();
        urgencies.insert(key, urgency);
        urgent
    }

    fn spawn<F: Future<Output = ()> + MaybeSend + 'static>(&self, work: Work, task: F) {
        let mut state = self.inner.state.lock();
        let id = state.next_id();
        let spawned = SpawnedTask {
            process: self.process,
            work,
            task: Box::pin(task),
        };
        state.tasks.insert(id, spawned);
        self.inner.ready.woken.lock().insert(id);
    }
}

struct Sleep {
    inner: Arc<Inner>,
    due: Duration,
    timer: Option<u64>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let inner = self.inner.clone();
        let mut state = inner.state.lock();
        if state.now >= self.due {
            return Poll::Ready(());
        }
        let timer = *self.timer.get_or_insert_with(|| state.next_id());
        let waker = context.waker().clone();
        state.timers.insert((self.due, timer), waker);
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(timer) = self.timer {
            self.inner.state.lock().timers.remove(&(self.due, timer));
        }
    }
}

#[cfg(test)]
mod tests;
