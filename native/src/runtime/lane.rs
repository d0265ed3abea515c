//! The tasks of one kind of work and the threads that run them.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use async_task::{Runnable, Task};
use parking_lot::{Condvar, Mutex};

use super::shift::{self, RELIEF};
use crate::{blocking, sys, threads};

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
    relief: Option<JoinHandle<()>>,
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
    /// They may wait for the disk, get less of a processor than the threads that serve clients, and rest a moment each
    /// millisecond.
    Resting,
    /// They may wait for the disk, and leave the processors to other threads that have something to do. See `shift`.
    Patient,
    /// Nothing waits for the disk there.
    Unblocked,
}

struct Queue {
    name: &'static str,
    manner: Manner,
    state: Mutex<State>,
    work: Condvar,
    /// Wakes the thread that relieves the patient ones.
    relief: Condvar,
}

#[derive(Default)]
struct State {
    ready: VecDeque<Runnable>,
    /// Until then the tasks are the relief's.
    relieved_until: Option<Instant>,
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

    /// For long work that nothing waits for.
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
                relief: Condvar::new(),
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
            self.start(&mut owned);
        }
        let queue = self.queue.clone();
        let (runnable, task) = async_task::spawn(task, move |runnable| queue.push(runnable));
        owned.tasks.push(task);
        drop(owned);
        runnable.schedule();
    }

    fn start(&self, owned: &mut Owned) {
        if self.queue.manner == Manner::Patient && owned.relief.is_none() {
            owned.relief = self.start_thread(Queue::relieve);
        }
        owned.threads.extend(self.start_thread(Queue::serve));
    }

    /// `None` if it cannot be: the next task tries again, until then this one waits, or shares a thread.
    fn start_thread(&self, work: fn(&Queue)) -> Option<JoinHandle<()>> {
        let queue = self.queue.clone();
        match threads::start(queue.name, move || work(&queue)) {
            Ok(thread) => Some(thread),
            Err(error) => {
                tracing::error!(%error, name = self.queue.name, "cannot start a thread");
                None
            }
        }
    }

    /// Cancels the tasks and ends the threads.
    pub(super) fn close(&self) {
        let Owned {
            tasks,
            threads,
            relief,
            ..
        } = std::mem::replace(&mut *self.owned.lock(), Owned::closed());
        // Schedules each once more, for its future to be dropped by a thread of the lane.
        drop(tasks);
        self.queue.state.lock().is_closed = true;
        self.queue.work.notify_all();
        self.queue.relief.notify_all();
        for thread in threads.into_iter().chain(relief) {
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

impl State {
    /// Until when a relief does the work, if it does.
    fn relief_ends(&mut self) -> Option<Instant> {
        self.relieved_until = self.relieved_until.filter(|until| Instant::now() < *until);
        self.relieved_until
    }
}

impl Queue {
    fn push(&self, runnable: Runnable) {
        let mut state = self.state.lock();
        state.ready.push_back(runnable);
        let is_relieved = state.relief_ends().is_some();
        drop(state);
        match is_relieved {
            true => self.relief.notify_one(),
            false => self.work.notify_one(),
        };
    }

    fn serve(&self) {
        let _allowed = (self.manner != Manner::Unblocked).then(blocking::allow);
        match self.manner {
            Manner::Resting => {
                shift::begin_resting();
                sys::give_way(shift::SOMEWHAT);
            }
            Manner::Patient => shift::begin_patient(),
            Manner::Blocking | Manner::Unblocked => {}
        }
        let mut state = self.state.lock();
        loop {
            if !state.is_closed
                && let Some(until) = state.relief_ends()
            {
                self.work.wait_until(&mut state, until);
            } else if let Some(runnable) = state.ready.pop_front() {
                drop(state);
                self.run(runnable);
                let is_over = shift::is_over();
                state = self.state.lock();
                if is_over {
                    state.relieved_until = Some(Instant::now() + RELIEF);
                    self.relief.notify_one();
                }
            } else if state.is_closed {
                return;
            } else {
                self.work.wait(&mut state);
            }
        }
    }

    /// Does what the patient threads do not get to.
    fn relieve(&self) {
        let _allowed = blocking::allow();
        sys::give_way(shift::BARELY);
        let mut state = self.state.lock();
        loop {
            let until = state.relief_ends();
            if (until.is_some() || state.is_closed)
                && let Some(runnable) = state.ready.pop_front()
            {
                drop(state);
                shift::begin_relief(until);
                self.run(runnable);
                state = self.state.lock();
            } else if state.is_closed {
                return;
            } else {
                self.relief.wait(&mut state);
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
