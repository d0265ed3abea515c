//! A timer that wakes sleeping futures, on any thread and under any executor.
//!
//! One thread serves all sleepers. It starts on demand, and exits when idle.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::embedded::threads;

/// The timer thread exits after this long without sleepers, and the next sleeper restarts it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Timer {
    state: Mutex<State>,
    deadline_changed: Condvar,
}

#[derive(Default)]
struct State {
    sleepers: BTreeMap<(Instant, u64), Waker>,
    last_id: u64,
    is_running: bool,
}

impl Timer {
    fn register(self: &Arc<Self>, deadline: Instant, waker: Waker) -> u64 {
        let mut state = self.state.lock();
        state.last_id += 1;
        let id = state.last_id;
        state.sleepers.insert((deadline, id), waker);
        if !state.is_running {
            state.is_running = self.start();
        } else if state.sleepers.first_key_value().map(|(key, _)| key.1) == Some(id) {
            self.deadline_changed.notify_one();
        }
        id
    }

    fn start(self: &Arc<Self>) -> bool {
        let timer = self.clone();
        let started = threads::start("trilith-timer", move || timer.run());
        if let Err(error) = &started {
            // The next sleeper retries.
            tracing::error!(%error, "cannot start the timer thread");
        }
        started.is_ok()
    }

    fn run(&self) {
        let mut state = self.state.lock();
        loop {
            let now = Instant::now();
            let due = state.take_due(now);
            if !due.is_empty() {
                drop(state);
                due.into_iter().for_each(Waker::wake);
                state = self.state.lock();
                continue;
            }
            let next = state.sleepers.first_key_value().map(|(key, _)| key.0);
            let deadline = next.unwrap_or(now + IDLE_TIMEOUT);
            let wait = self.deadline_changed.wait_until(&mut state, deadline);
            if wait.timed_out() && state.sleepers.is_empty() {
                state.is_running = false;
                return;
            }
        }
    }
}

impl State {
    fn take_due(&mut self, now: Instant) -> Vec<Waker> {
        let later = self.sleepers.split_off(&(now, u64::MAX));
        let due = std::mem::replace(&mut self.sleepers, later);
        due.into_values().collect()
    }
}

/// A future that completes at its deadline.
pub(super) struct Sleep {
    timer: Arc<Timer>,
    /// `None` if the deadline overflows `Instant`, in which case the future never completes.
    deadline: Option<Instant>,
    id: Option<u64>,
}

impl Sleep {
    pub(super) fn new(timer: Arc<Timer>, duration: Duration) -> Self {
        Self {
            timer,
            deadline: Instant::now().checked_add(duration),
            id: None,
        }
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Some(deadline) = self.deadline else {
            return Poll::Pending;
        };
        if Instant::now() >= deadline {
            return Poll::Ready(());
        }
        if let Some(id) = self.id {
            let mut state = self.timer.state.lock();
            if let Some(waker) = state.sleepers.get_mut(&(deadline, id)) {
                waker.clone_from(context.waker());
                return Poll::Pending;
            }
        }
        self.id = Some(self.timer.register(deadline, context.waker().clone()));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let (Some(deadline), Some(id)) = (self.deadline, self.id) {
            // Drop the waker outside the lock, because it may own a task that contains another `Sleep`.
            let waker = self.timer.state.lock().sleepers.remove(&(deadline, id));
            drop(waker);
        }
    }
}
