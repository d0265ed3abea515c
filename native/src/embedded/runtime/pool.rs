//! A thread pool that runs the tasks of one class of work.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use async_task::{Runnable, Task};
use parking_lot::{Condvar, Mutex};
use trilith::runtime::{Urgency, UrgencyGuard};

use super::pacing;
use crate::embedded::{blocking, threads};

pub(super) struct Pool {
    queue: Arc<Queue>,
    max_threads: usize,
    handles: Mutex<Handles>,
}

#[derive(Default)]
struct Handles {
    /// Dropping a task cancels it. Finished tasks are removed on the next spawn.
    tasks: Vec<Task<()>>,
    threads: Vec<JoinHandle<()>>,
    is_closed: bool,
}

impl Handles {
    fn closed() -> Self {
        Self {
            is_closed: true,
            ..Self::default()
        }
    }
}

/// Whether a pool's threads may block, and how they are paced.
#[derive(Clone, Copy, PartialEq)]
enum ThreadMode {
    /// The threads may block on disk I/O.
    Blocking,
    /// The threads may block on disk I/O, and pause briefly after each millisecond of work.
    Paced,
    /// The threads may block on disk I/O, and yield the CPU to other threads unless their work is urgent. See [`pacing`].
    Background,
    /// The threads must not block on disk I/O.
    NonBlocking,
}

struct Queue {
    name: &'static str,
    mode: ThreadMode,
    state: Mutex<State>,
    task_ready: Condvar,
    urgency: Arc<Urgency>,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Runnable>,
    is_closed: bool,
}

impl Pool {
    pub(super) fn new(name: &'static str, max_threads: usize) -> Self {
        Self::with_mode(name, max_threads, ThreadMode::Blocking)
    }

    /// Creates a pool for long work that can eventually stall writers.
    pub(super) fn paced(name: &'static str, max_threads: usize) -> Self {
        Self::with_mode(name, max_threads, ThreadMode::Paced)
    }

    /// Creates a pool for long work that clients rarely wait for.
    pub(super) fn background(name: &'static str, max_threads: usize) -> Self {
        Self::with_mode(name, max_threads, ThreadMode::Background)
    }

    /// Creates a pool with one thread, which must not block on disk I/O.
    pub(super) fn non_blocking(name: &'static str) -> Self {
        Self::with_mode(name, 1, ThreadMode::NonBlocking)
    }

    fn with_mode(name: &'static str, max_threads: usize, mode: ThreadMode) -> Self {
        Self {
            queue: Arc::new(Queue {
                name,
                mode,
                state: Mutex::default(),
                task_ready: Condvar::new(),
                urgency: Arc::default(),
            }),
            max_threads: max_threads.max(1),
            handles: Mutex::default(),
        }
    }

    /// Spawns a task. It is boxed so that the scheduler is compiled once, not for every type of task.
    pub(super) fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let mut handles = self.handles.lock();
        if handles.is_closed {
            drop(handles);
            return drop(task);
        }
        handles.tasks.retain(|task| !task.is_finished());
        if handles.threads.len() < self.max_threads {
            handles.threads.extend(self.start_thread());
        }
        let queue = self.queue.clone();
        let (runnable, task) = async_task::spawn(task, move |runnable| queue.push(runnable));
        handles.tasks.push(task);
        drop(handles);
        runnable.schedule();
    }

    /// Runs the pool's tasks at the clients' priority until the returned guard is dropped.
    pub(super) fn expedite(&self) -> UrgencyGuard {
        self.queue.urgency.raise()
    }

    /// Starts a worker thread, or returns `None` on failure. The next spawn retries; until then, tasks wait or share the
    /// existing threads.
    fn start_thread(&self) -> Option<JoinHandle<()>> {
        let queue = self.queue.clone();
        let started = threads::start(queue.name, move || queue.run_worker());
        if let Err(error) = &started {
            tracing::error!(%error, name = self.queue.name, "cannot start a thread");
        }
        started.ok()
    }

    /// Cancels the tasks and joins the threads.
    pub(super) fn close(&self) {
        let Handles { tasks, threads, .. } =
            std::mem::replace(&mut *self.handles.lock(), Handles::closed());
        // Dropping a task schedules it once more, so that a thread of the pool drops its future.
        drop(tasks);
        self.queue.state.lock().is_closed = true;
        self.queue.task_ready.notify_all();
        for thread in threads {
            if thread.thread().id() != thread::current().id() {
                // Panics in tasks are caught, so the join cannot report one.
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.close();
    }
}

impl Queue {
    fn push(&self, runnable: Runnable) {
        self.state.lock().ready.push_back(runnable);
        self.task_ready.notify_one();
    }

    fn run_worker(&self) {
        let _allowed = (self.mode != ThreadMode::NonBlocking).then(blocking::allow);
        match self.mode {
            ThreadMode::Paced => pacing::init_paced(),
            ThreadMode::Background => pacing::init_background(Arc::clone(&self.urgency)),
            ThreadMode::Blocking | ThreadMode::NonBlocking => {}
        }
        let mut state = self.state.lock();
        loop {
            if let Some(runnable) = state.ready.pop_front() {
                drop(state);
                pacing::update_policy();
                self.run(runnable);
                state = self.state.lock();
            } else if state.is_closed {
                return;
            } else {
                self.task_ready.wait(&mut state);
            }
        }
    }

    fn run(&self, runnable: Runnable) {
        // The panic hook has already printed the message. The thread continues with its other tasks.
        if panic::catch_unwind(AssertUnwindSafe(|| runnable.run())).is_err() {
            tracing::error!(name = self.name, "background task panicked");
        }
    }
}
