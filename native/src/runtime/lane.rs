//! The tasks of one kind of work and the threads that run them.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use async_task::{Runnable, Task};
use parking_lot::{Condvar, Mutex};
use trilith::runtime::{Urgency, Urgent};

use super::pacing;
use crate::{blocking, threads};

pub(super) struct Lane {
    queue: Arc<Queue>,
    threads_max: usize,
    owned: Mutex<Owned>,
}

#[derive(Default)]
struct Owned {
    /// Dropping a task cancels it. Those that are done go when the next one comes.
    tasks: Vec<Task<()>>,
    threads: Vec<JoinHandle<()>>,
    is_closed: bool,
}

impl Owned {
    fn closed() -> Self {
        Self {
            is_closed: true,
            ..Self::default()
        }
    }
}

/// How a lane's threads work.
#[derive(Clone, Copy, PartialEq)]
enum Manner {
    /// They may wait for the disk.
    Blocking,
    /// They may wait for the disk, and rest a moment each millisecond.
    Resting,
    /// They may wait for the disk, and give way to other threads unless their work is urgent. See [`pacing`].
    Patient,
    /// Nothing waits for the disk there.
    Unblocked,
}

struct Queue {
    name: &'static str,
    manner: Manner,
    state: Mutex<State>,
    work: Condvar,
    urgency: Arc<Urgency>,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Runnable>,
    is_closed: bool,
}

impl Lane {
    pub(super) fn new(name: &'static str, threads_max: usize) -> Self {
        Self::with(name, threads_max, Manner::Blocking)
    }

    /// For long work that writers may wait for in the end.
    pub(super) fn resting(name: &'static str, threads_max: usize) -> Self {
        Self::with(name, threads_max, Manner::Resting)
    }

    /// For long work that clients seldom wait for.
    pub(super) fn patient(name: &'static str, threads_max: usize) -> Self {
        Self::with(name, threads_max, Manner::Patient)
    }

    /// One thread, on which nothing waits for the disk.
    pub(super) fn unblocked(name: &'static str) -> Self {
        Self::with(name, 1, Manner::Unblocked)
    }

    fn with(name: &'static str, threads_max: usize, manner: Manner) -> Self {
        Self {
            queue: Arc::new(Queue {
                name,
                manner,
                state: Mutex::default(),
                work: Condvar::new(),
                urgency: Arc::default(),
            }),
            threads_max: threads_max.max(1),
            owned: Mutex::default(),
        }
    }

    /// The task is boxed so that the scheduler is compiled once, not for every type of task.
    pub(super) fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut owned = self.owned.lock();
        if owned.is_closed {
            drop(owned);
            return drop(task);
        }
        owned.tasks.retain(|task| !task.is_finished());
        if owned.threads.len() < self.threads_max {
            owned.threads.extend(self.start_thread());
        }
        let queue = self.queue.clone();
        let (runnable, task) = async_task::spawn(task, move |runnable| queue.push(runnable));
        owned.tasks.push(task);
        drop(owned);
        runnable.schedule();
    }

    /// Runs the lane's tasks at the clients' priority until the result is dropped.
    pub(super) fn expedite(&self) -> Urgent {
        self.queue.urgency.raise()
    }

    /// `None` if it cannot be: the next task tries again, until then this one waits, or shares a thread.
    fn start_thread(&self) -> Option<JoinHandle<()>> {
        let queue = self.queue.clone();
        match threads::start(queue.name, move || queue.serve()) {
            Ok(thread) => Some(thread),
            Err(error) => {
                tracing::error!(%error, name = self.queue.name, "cannot start a thread");
                None
            }
        }
    }

    /// Cancels the tasks and ends the threads.
    pub(super) fn close(&self) {
        let Owned { tasks, threads, .. } =
            std::mem::replace(&mut *self.owned.lock(), Owned::closed());
        // Schedules each once more, for its future to be dropped by a thread of the lane.
        drop(tasks);
        self.queue.state.lock().is_closed = true;
        self.queue.work.notify_all();
        for thread in threads {
            if thread.thread().id() != thread::current().id() {
                // Panics of tasks do not come this far.
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.close();
    }
}

impl Queue {
    fn push(&self, runnable: Runnable) {
        self.state.lock().ready.push_back(runnable);
        self.work.notify_one();
    }

    fn serve(&self) {
        let _allowed = (self.manner != Manner::Unblocked).then(blocking::allow);
        match self.manner {
            Manner::Resting => pacing::begin_resting(),
            Manner::Patient => pacing::begin_deferring(Arc::clone(&self.urgency)),
            Manner::Blocking | Manner::Unblocked => {}
        }
        let mut state = self.state.lock();
        loop {
            if let Some(runnable) = state.ready.pop_front() {
                drop(state);
                pacing::follow_urgency();
                self.run(runnable);
                state = self.state.lock();
            } else if state.is_closed {
                return;
            } else {
                self.work.wait(&mut state);
            }
        }
    }

    fn run(&self, runnable: Runnable) {
        // The panic's message has been printed by the hook; the other tasks of this thread go on.
        if panic::catch_unwind(AssertUnwindSafe(|| runnable.run())).is_err() {
            tracing::error!(name = self.name, "background task panicked");
        }
    }
}
