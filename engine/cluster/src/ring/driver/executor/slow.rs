//! Runs a slow job by itself: again and again, until it has the large values and the searches that it asks for.

use std::pin::Pin;
use std::sync::Arc;

use async_lock::Semaphore;

use super::Executor;
use super::build::Aborted;
use super::holds::Hold;
use super::job::{Job, JobBatch, Need, Reach, SlowJob};
use super::run::Ran;
use crate::ring::store::Overlay;
use trilith_redis::command::{BuildState, BuiltValue, Script, State, Task};
use trilith_store::{Runtime, Storage, Work};

/// After so many builds were aborted, or were complete and not used, a job has to fit in memory.
const MAX_ABORTED: u64 = 20;
const MAX_UNUSED: usize = 3;

/// The pause after an aborted build grows by this much each time.
const BACKOFF_MS: u64 = 5;

impl SlowJob {
    /// A job waits only once, so that it cannot starve, and not while it has a hold, so that it cannot deadlock.
    pub fn respects_holds(&self) -> bool {
        !self.has_waited && self.owner.is_none()
    }
}

impl<S: Storage, R: Runtime> Executor<S, R> {
    pub(super) async fn run_slow(self: &Arc<Self>, job: &Arc<Job>) {
        job.slow.lock().seed = Some(self.env.runtime.seed());
        // A script's scans are not known in advance. It makes them in its speculative run.
        if job.commands[0].first_script().is_none() {
            // The run reports any error again.
            let _scans = (self.keyspace.prepare_scans(&job.commands[0], &job.scans)).await;
        }
        let mut hold: Option<Hold<'_, S, R>> = None;
        loop {
            self.run_alone(job).await;
            let Some(need) = job.slow.lock().need.take() else {
                return;
            };
            if job.ended.lock().take_if(|ended| ended.is_ok()).is_none() {
                return;
            }
            match need {
                Need::Release(owner) => {
                    self.env.store.holds_on_keys().await_release(owner).await;
                    job.slow.lock().has_waited = true;
                }
                Need::Search(task) => match task.await {
                    Ok(result) => job.searches.lock().add(result),
                    Err(error) => job.fail(&error.into()),
                },
                Need::Build {
                    owner,
                    mut sources,
                    task,
                } => {
                    // The plan also depends on other keys if, for example, the transaction has renamed its source.
                    if job.slow.lock().unused > 0 {
                        sources.extend(job.commands[0].keys().cloned());
                    }
                    let held = match &hold {
                        Some(hold) => {
                            hold.extend(&sources);
                            Ok(())
                        }
                        None => self.holds.take(owner, &sources).map(|it| hold = Some(it)),
                    };
                    match held {
                        Ok(()) => self.run_build(job, task).await,
                        Err(other) => {
                            drop(task);
                            self.env.store.holds_on_keys().await_release(other).await;
                        }
                    }
                }
            }
            if job.has_ended() {
                return;
            }
        }
    }

    async fn run_alone(self: &Arc<Self>, job: &Arc<Job>) {
        let (this, jobs) = (Arc::clone(self), [Arc::clone(job)]);
        let task = Box::pin(async move { this.run_jobs(JobBatch(&jobs)).await });
        match (job.commands[0].first_script(), job.reach) {
            (None, Reach::All | Reach::Nothing) => task.await,
            (script, _) => self.run_aside(script, task).await,
        }
    }

    async fn run_build(
        self: &Arc<Self>,
        job: &Arc<Job>,
        task: Pin<Box<dyn Task<Result<BuiltValue, Aborted>>>>,
    ) {
        let (this, job) = (Arc::clone(self), Arc::clone(job));
        let task = Box::pin(async move {
            match task.await {
                Ok(built) => job.slow.lock().built.push(built),
                Err(Aborted::Failed(reply)) => job.fail(&reply.into()),
                Err(_) => {
                    job.slow.lock().aborted += 1;
                    let pause_ms = job.slow.lock().aborted * BACKOFF_MS;
                    this.env.sleep_ms(pause_ms).await;
                }
            }
        });
        let _slot = self.build_slots.acquire().await;
        self.run_aside(None, task).await;
    }

    /// Runs a task on another thread. On this one it would delay the leader's heartbeats, and cause an election.
    async fn run_aside(&self, script: Option<&Arc<dyn Script>>, task: Pin<Box<dyn Task>>) {
        // The permit returns when the task ends, or is dropped.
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

    /// Gives a run what its job has built and searched so far. Without builds, a value has to fit in memory.
    pub(super) fn resume(&self, job: &Job, state: &mut State<'_>) {
        let slow = job.slow.lock();
        let may_build = slow.aborted < MAX_ABORTED && slow.unused < MAX_UNUSED;
        state.builds =
            (may_build && self.cluster.is_upgraded()).then(|| BuildState::new(slow.built.clone()));
        state.searches = Some(job.searches.lock().for_run());
    }

    /// Records what a run on this overlay has asked for, if anything: a value, a search, or the release of a hold.
    pub(super) fn record_need(&self, job: &Job, ran: &mut Ran, overlay: &Overlay<'_, S, R>) {
        let mut slow = job.slow.lock();
        slow.need = ran.builds.take().and_then(|builds| {
            let plan = builds.requested?;
            slow.unused = builds.built.len();
            let owner = *slow.owner.get_or_insert_with(|| self.env.runtime.seed());
            Some(Need::Build {
                owner,
                sources: plan.sources.iter().map(|(_, key)| key.clone()).collect(),
                task: Box::pin(Arc::clone(&self.builders).build(plan, overlay.pin(), owner)),
            })
        });
        if let Some(owner) = ran.held_by {
            slow.need = Some(Need::Release(owner));
        } else if let Some(search) = ran.search.take() {
            let (store, pin) = (self.env.store.clone(), overlay.pin());
            let task = async move { store.search(pin, search).await };
            slow.need = Some(Need::Search(Box::pin(task)));
        }
    }
}
