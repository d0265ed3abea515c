//! A small thread pool that runs blocking disk I/O for callers that must not block.
//!
//! Threads start on demand. When the pool is dropped, they finish the queued jobs and exit. A job that no thread can take
//! runs on the submitting thread instead.

use std::collections::VecDeque;
use std::future::Future;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread::{self, JoinHandle};

use parking_lot::{Condvar, Mutex};
use trilith::{Error, ErrorKind, Result};

use crate::embedded::{blocking, threads};

type Job = Box<dyn FnOnce() + Send>;

/// A thread pool. Dropping it stops its threads.
pub(crate) struct Workers {
    queue: Arc<Queue>,
    /// Whether `drop` waits for the threads.
    join_on_drop: bool,
}

/// The pool's job queue. It may outlive the threads, in which case jobs run on the submitting thread.
pub(crate) struct Queue {
    name: &'static str,
    max_threads: usize,
    state: Mutex<State>,
    job_available: Condvar,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    idle_threads: usize,
    threads: Vec<JoinHandle<()>>,
    is_closed: bool,
}

impl Workers {
    pub fn new(name: &'static str, max_threads: usize) -> Self {
        let queue = Queue {
            name,
            max_threads,
            state: Mutex::default(),
            job_available: Condvar::new(),
        };
        Self {
            queue: Arc::new(queue),
            join_on_drop: true,
        }
    }

    /// Creates a pool for jobs that may hang. Dropping it does not wait for the threads, which exit after their jobs.
    pub fn detached(name: &'static str, max_threads: usize) -> Self {
        let mut workers = Self::new(name, max_threads);
        workers.join_on_drop = false;
        workers
    }

    pub fn queue(&self) -> &Arc<Queue> {
        &self.queue
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        let threads = {
            let mut state = self.queue.state.lock();
            state.is_closed = true;
            std::mem::take(&mut state.threads)
        };
        self.queue.job_available.notify_all();
        for thread in threads {
            // The last owner may be dropped by a task that one of these threads has just woken.
            if self.join_on_drop && thread.thread().id() != thread::current().id() {
                // A panic has already been reported on its own thread.
                let _ = thread.join();
            }
        }
    }
}

impl Queue {
    pub fn submit(self: &Arc<Self>, job: impl FnOnce() + Send + 'static) {
        let job: Job = Box::new(job);
        let mut state = self.state.lock();
        let busy = state.idle_threads <= state.jobs.len();
        if !state.is_closed && busy && state.threads.len() < self.max_threads {
            self.start_thread(&mut state);
        }
        if state.is_closed || state.threads.is_empty() {
            drop(state);
            return job();
        }
        state.jobs.push_back(job);
        drop(state);
        self.job_available.notify_one();
    }

    /// Runs `job` on one of the threads, and returns a future of its result.
    pub fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Completion<T> {
        let outcome = Arc::new(Mutex::new(ResultSlot {
            value: None,
            waker: None,
        }));
        let completion = Completion(outcome.clone());
        self.submit(move || {
            // The call consumes the job, so its captures are released before the caller resumes.
            let value = panic::catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|_| {
                let (context, detail) = ("waiting for the disk", "a storage job panicked");
                Err(Error::new(ErrorKind::Failed, context, detail))
            });
            let waker = {
                let mut outcome = outcome.lock();
                outcome.value = Some(value);
                outcome.waker.take()
            };
            if let Some(waker) = waker {
                waker.wake();
            }
        });
        completion
    }

    /// Starts another thread. If that fails, jobs only wait longer.
    fn start_thread(self: &Arc<Self>, state: &mut State) {
        let queue = self.clone();
        match threads::start(self.name, move || queue.run_worker()) {
            Ok(thread) => state.threads.push(thread),
            Err(error) => tracing::warn!(%error, name = self.name, "cannot start worker thread"),
        }
    }

    fn run_worker(&self) {
        let _allowed = blocking::allow();
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.state.lock();
            } else if state.is_closed {
                return;
            } else {
                state.idle_threads += 1;
                self.job_available.wait(&mut state);
                state.idle_threads -= 1;
            }
        }
    }
}

struct ResultSlot<T> {
    value: Option<Result<T>>,
    waker: Option<Waker>,
}

/// A future of a job's result. Dropping it does not cancel the job.
pub(crate) struct Completion<T>(Arc<Mutex<ResultSlot<T>>>);

impl<T> Future for Completion<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let mut outcome = self.0.lock();
        if let Some(value) = outcome.value.take() {
            return Poll::Ready(value);
        }
        match &mut outcome.waker {
            Some(waker) => waker.clone_from(context.waker()),
            none => *none = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::block_on;

    #[test]
    fn queued_jobs_are_done_before_the_threads_end() {
        let done = Arc::new(AtomicUsize::new(0));
        let workers = Workers::new("test", 2);
        for _ in 0..100 {
            let done = done.clone();
            workers.queue().submit(move || {
                done.fetch_add(1, Ordering::Relaxed);
            });
        }
        drop(workers);
        assert_eq!(done.load(Ordering::Relaxed), 100);
    }

    #[test]
    fn dropping_detached_workers_does_not_wait_for_a_job() {
        let workers = Workers::detached("test", 1);
        let (release, released) = std::sync::mpsc::channel();
        let job = workers.queue().run(move || Ok(released.recv().unwrap()));
        drop(workers);
        release.send(7).unwrap();
        assert_eq!(block_on(job).unwrap(), 7);
    }

    #[test]
    fn without_threads_a_job_runs_on_the_submitting_thread() {
        let workers = Workers::new("test", 1);
        let queue = workers.queue().clone();
        drop(workers);
        let caller_id = thread::current().id();
        let job_thread_id = block_on(queue.run(move || Ok(thread::current().id())));
        assert_eq!(job_thread_id.unwrap(), caller_id);
    }

    #[test]
    fn a_panicking_job_is_an_error_to_its_caller() {
        let workers = Workers::new("test", 1);
        let outcome = block_on(workers.queue().run::<()>(|| panic!("on purpose")));
        assert_eq!(outcome.unwrap_err().kind(), ErrorKind::Failed);
        assert_eq!(block_on(workers.queue().run(|| Ok(1))).unwrap(), 1);
    }
}
