//! Runs a slow job separately, and reruns it until the large values and search results that it needs are available.

use std::pin::Pin;
use std::sync::Arc;

use async_lock::Semaphore;

use super::Executor;
use super::build::BuildError;
use super::job::{Dependency, Job, JobBatch, KeyScope, SlowJobState};
use super::key_locks::KeyLockGuard;
use super::run::RunOutput;
use crate::ring::store::Overlay;
use trilith_redis::command::{BuildState, BuiltValue, Script, State, Task};
use trilith_store::{Runtime, Storage, Work};

/// After this many aborted attempts to build a large value incrementally, or `MAX_UNUSED_BUILDS` completed but unused
/// ones, the job's result must fit in memory.
const MAX_ABORTED_BUILDS: u64 = 20;
const MAX_UNUSED_BUILDS: usize = 3;

/// The increment of the linear backoff after an aborted attempt to build a large value.
const BACKOFF_MS: u64 = 5;

impl SlowJobState {
    /// Whether the job waits for other jobs' key locks. It waits only once, to avoid starvation, and never while it holds
    /// a lock, to avoid deadlock.
    pub fn waits_for_key_locks(&self) -> bool {
        !self.has_waited_for_key_lock && self.owner.is_none()
    }
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    pub(super) async fn run_slow(self: &Arc<Self>, job: &Arc<Job>) {
        job.slow.lock().seed = Some(self.env.runtime.seed());
        // A script's scans are not known in advance, so they happen in its speculative run.
        if job.commands[0].first_script().is_none() {
            // Errors can be ignored here, because the run reports them too.
            let _scans = (self.keyspace.prepare_scans(&job.commands[0], &job.scans)).await;
        }
        let mut key_lock: Option<KeyLockGuard<'_, S, R>> = None;
        loop {
            self.run_slow_once(job).await;
            let Some(dependency) = job.slow.lock().dependency.take() else {
                return;
            };
            if job.result.lock().take_if(|result| result.is_ok()).is_none() {
                return;
            }
            match dependency {
                Dependency::KeyLockRelease(owner) => {
                    self.env.store.key_locks().await_release(owner).await;
                    job.slow.lock().has_waited_for_key_lock = true;
                }
                Dependency::Search(task) => match task.await {
                    Ok(result) => job.searches.lock().add(result),
                    Err(error) => job.fail(&error.into()),
                },
                Dependency::Build {
                    owner,
                    mut sources,
                    task,
                } => {
                    // After a built value went unused, lock all of the command's keys: the result also depends on other
                    // keys if, for example, the transaction has renamed its source.
                    if job.slow.lock().unused_builds > 0 {
                        sources.extend(job.commands[0].keys().cloned());
                    }
                    let acquired = match &key_lock {
                        Some(key_lock) => {
                            key_lock.extend(&sources);
                            Ok(())
                        }
                        None => (self.key_locks.try_acquire(owner, &sources))
                            .map(|guard| key_lock = Some(guard)),
                    };
                    match acquired {
                        Ok(()) => self.run_build(job, task).await,
                        Err(other_owner) => {
                            drop(task);
                            self.env.store.key_locks().await_release(other_owner).await;
                        }
                    }
                }
            }
            if job.is_finished() {
                return;
            }
        }
    }

    async fn run_slow_once(self: &Arc<Self>, job: &Arc<Job>) {
        let (this, jobs) = (Arc::clone(self), [Arc::clone(job)]);
        let task = Box::pin(async move { this.run_jobs(JobBatch(&jobs)).await });
        match (job.commands[0].first_script(), job.scope) {
            (None, KeyScope::All | KeyScope::NoKeys) => task.await,
            (script, _) => self.offload(script, task).await,
        }
    }

    async fn run_build(
        self: &Arc<Self>,
        job: &Arc<Job>,
        task: Pin<Box<dyn Task<Result<BuiltValue, BuildError>>>>,
    ) {
        let (this, job) = (Arc::clone(self), Arc::clone(job));
        let task = Box::pin(async move {
            match task.await {
                Ok(built) => job.slow.lock().built.push(built),
                Err(BuildError::Failed(reply)) => job.fail(&reply.into()),
                Err(_) => {
                    job.slow.lock().aborted_builds += 1;
                    let pause_ms = job.slow.lock().aborted_builds * BACKOFF_MS;
                    this.env.sleep_ms(pause_ms).await;
                }
            }
        });
        let _slot = self.build_slots.acquire().await;
        self.offload(None, task).await;
    }

    /// Runs a task on another thread. On the current thread, the task would delay the leader's heartbeats and cause an
    /// election.
    async fn offload(&self, script: Option<&Arc<dyn Script>>, task: Pin<Box<dyn Task>>) {
        // The permit is released when the task finishes or is dropped.
        let running = Arc::new(Semaphore::new(1));
        let permit = running.try_acquire_arc();
        let task = Box::pin(async move {
            task.await;
            drop(permit);
        });
        match (script, self.env.service.get()) {
            (Some(script), _) => script.spawn(task),
            (None, Some(service)) => {
                if let Some(task) = service.spawn(task) {
                    self.env.runtime.spawn(Work::Copies, task)
                }
            }
            (None, None) => self.env.runtime.spawn(Work::Copies, task),
        }
        running.acquire().await;
    }

    /// Passes the job's built values and search results to a run. If incremental building is disabled, a value must fit in
    /// memory.
    pub(super) fn restore_job_state(&self, job: &Job, state: &mut State<'_>) {
        let slow = job.slow.lock();
        let may_build =
            slow.aborted_builds < MAX_ABORTED_BUILDS && slow.unused_builds < MAX_UNUSED_BUILDS;
        state.builds = (may_build && self.cluster.supports_semantics_v4())
            .then(|| BuildState::new(slow.built.clone()));
        state.searches = Some(job.searches.lock().for_run());
    }

    /// Records the dependency on which a run stopped, if any: a large value to build, a search for hash fields without a
    /// TTL, or the release of a key lock.
    pub(super) fn record_dependency(
        &self,
        job: &Job,
        output: &mut RunOutput,
        overlay: &Overlay<'_, S, R>,
    ) {
        let mut slow = job.slow.lock();
        slow.dependency = output.builds.take().and_then(|builds| {
            let plan = builds.requested?;
            slow.unused_builds = builds.built.len();
            let owner = *slow.owner.get_or_insert_with(|| self.env.runtime.seed());
            Some(Dependency::Build {
                owner,
                sources: plan.sources.iter().map(|(_, key)| key.clone()).collect(),
                task: Box::pin(Arc::clone(&self.build_runner).build(plan, overlay.pin(), owner)),
            })
        });
        if let Some(owner) = output.locked_by {
            slow.dependency = Some(Dependency::KeyLockRelease(owner));
        } else if let Some(search) = output.search.take() {
            let (store, pin) = (self.env.store.clone(), overlay.pin());
            let task = async move { store.search(pin, search).await };
            slow.dependency = Some(Dependency::Search(Box::pin(task)));
        }
    }
}
