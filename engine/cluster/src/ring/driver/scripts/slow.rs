//! Runs a slow job by itself: again and again, until it has the large values and the searches that it asks for.

use std::pin::Pin;
use std::sync::Arc;

use crate::ring::store::Overlay;
use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Builds, Built, Command, Scope, Script, Search, SearchResult, Task};
use trilith_store::signal::Signal;
use trilith_store::{Runtime, Storage, Work};

use super::{Failure, Job, Reach};
use crate::ring::driver::build::Aborted;
use crate::ring::driver::holds::Hold;
use crate::ring::driver::inner::Inner;

/// After so many builds were aborted, or were complete and not used, a job has to fit in memory.
const MAX_ABORTED: u64 = 20;
const MAX_UNUSED: usize = 3;

/// The pause after an aborted build grows by this much each time.
const BACKOFF_MS: u64 = 5;

/// What a slow job keeps from one run to the next.
#[derive(Default)]
pub(super) struct SlowJob {
    /// That of its hold, from its first build on.
    owner: Option<u64>,
    /// All runs make the same random choices, so that they arrive at the same plans.
    seed: Option<u64>,
    built: Vec<Built>,
    unused: usize,
    aborted: u64,
    has_waited: bool,
    /// Why its last run has ended without an effect.
    need: Option<Need>,
}

enum Need {
    /// The release of this owner's hold.
    Release(u64),
    /// The result of this search.
    Search(Pin<Box<dyn Task<trilith_store::Result<SearchResult>>>>),
    /// A value, which the task builds from these keys.
    Build {
        owner: u64,
        sources: Vec<Bytes>,
        task: Pin<Box<dyn Task<Result<Built, Aborted>>>>,
    },
}

impl SlowJob {
    /// A job waits only once, so that it cannot starve, and not while it has a hold, so that it cannot deadlock.
    pub fn respects_holds(&self) -> bool {
        !self.has_waited && self.owner.is_none()
    }

    pub fn wait_for(&mut self, owner: u64) {
        self.need = Some(Need::Release(owner));
    }
}

/// Tells a waiting task that a slow script's task has ended, or was dropped.
struct Ends(Arc<(Signal, Mutex<Option<()>>)>);

impl Drop for Ends {
    fn drop(&mut self) {
        let (signal, ended) = &*self.0;
        *ended.lock() = Some(());
        signal.notify();
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn run_slow(self: &Arc<Self>, reach: Reach, job: &Arc<Job>) {
        job.slow.lock().seed = Some(self.runtime.seed());
        // A script's scans are not known in advance. It makes them in its speculative run.
        if job.commands[0].first_script().is_none() {
            // The run reports any error again.
            let _scans = self
                .prepare_scans(&job.commands[0], &job.prepared.scans)
                .await;
        }
        let mut hold: Option<Hold<'_, S, R>> = None;
        loop {
            self.run_alone(reach, job).await;
            let Some(need) = job.slow.lock().need.take() else {
                return;
            };
            if job.ended.lock().take_if(|ended| ended.is_ok()).is_none() {
                return;
            }
            match need {
                Need::Release(owner) => {
                    self.store.holds_on_keys().await_release(owner).await;
                    job.slow.lock().has_waited = true;
                }
                Need::Search(task) => match task.await {
                    Ok(result) => job.prepared.searches.lock().add(result),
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
                        None => Hold::take(self, owner, &sources).map(|taken| hold = Some(taken)),
                    };
                    match held {
                        Ok(()) => self.run_build(job, task).await,
                        Err(other) => {
                            drop(task);
                            self.store.holds_on_keys().await_release(other).await;
                        }
                    }
                }
            }
            if job.has_ended() {
                return;
            }
        }
    }

    async fn run_alone(self: &Arc<Self>, reach: Reach, job: &Arc<Job>) {
        let (this, jobs) = (Arc::clone(self), [Arc::clone(job)]);
        let task = Box::pin(async move { this.run_jobs(reach, &jobs, true).await });
        match (job.commands.first().and_then(Command::first_script), reach) {
            (None, Reach::All | Reach::Nothing) => task.await,
            (script, _) => self.run_aside(script, task).await,
        }
    }

    async fn run_build(
        self: &Arc<Self>,
        job: &Arc<Job>,
        task: Pin<Box<dyn Task<Result<Built, Aborted>>>>,
    ) {
        let (this, job) = (Arc::clone(self), Arc::clone(job));
        let task = Box::pin(async move {
            match task.await {
                Ok(built) => job.slow.lock().built.push(built),
                Err(Aborted::Failed(reply)) => job.fail(&Failure::Reply(reply)),
                Err(_) => {
                    job.slow.lock().aborted += 1;
                    let pause_ms = job.slow.lock().aborted * BACKOFF_MS;
                    this.sleep_ms(pause_ms).await;
                }
            }
        });
        let _slot = self.build_slots.acquire().await;
        self.run_aside(None, task).await;
    }

    /// Runs a task on another thread. On this one it would delay the leader's heartbeats, and cause an election.
    async fn run_aside(&self, script: Option<&Arc<dyn Script>>, task: Pin<Box<dyn Task>>) {
        let end = Arc::default();
        let ends = Ends(Arc::clone(&end));
        let task = Box::pin(async move {
            task.await;
            drop(ends);
        });
        match (script, self.service.get()) {
            (Some(script), _) => script.spawn(task),
            (None, Some(service)) => {
                if let Some(task) = service.spawn(task) {
                    self.runtime.spawn(Work::Copies, task)
                }
            }
            (None, None) => self.runtime.spawn(Work::Copies, task),
        }
        let (signal, ended) = &*end;
        signal.wait(|| *ended.lock()).await;
    }

    pub(super) fn scope_of_job(&self, job: &Job, now_ms: u64) -> Scope {
        let scope = self.scope_of_overlay(now_ms);
        Scope {
            seed: job.slow.lock().seed.unwrap_or(scope.seed),
            ..scope
        }
    }

    /// What a run of a job starts with; `None` if it has to build everything in memory.
    pub(super) fn builds_of(&self, job: &Job) -> Option<Vec<Built>> {
        let slow = job.slow.lock();
        (self.is_upgraded() && slow.aborted < MAX_ABORTED && slow.unused < MAX_UNUSED)
            .then(|| slow.built.clone())
    }

    /// Records the search, if any, that a run of a slow job on this overlay has asked for.
    pub(super) fn record_search(
        &self,
        job: &Job,
        search: Option<Box<Search>>,
        overlay: &Overlay<'_, S, R>,
    ) {
        if let Some(search) = search {
            let (store, pin) = (self.store.clone(), overlay.pin());
            let task = async move { store.search(pin, search).await };
            job.slow.lock().need = Some(Need::Search(Box::pin(task)));
        }
    }

    /// Records the value that a run of a slow job on this overlay has asked for.
    pub(super) fn record_builds(
        self: &Arc<Self>,
        job: &Job,
        builds: Option<Box<Builds>>,
        overlay: &Overlay<'_, S, R>,
    ) {
        let (builds, mut slow) = (builds.unwrap_or_default(), job.slow.lock());
        slow.need = builds.wanted.map(|plan| {
            slow.unused = builds.built.len();
            let owner = *slow.owner.get_or_insert_with(|| self.runtime.seed());
            Need::Build {
                owner,
                sources: plan.sources.iter().map(|(_, key)| key.clone()).collect(),
                task: Box::pin(Arc::clone(self).build(plan, overlay.pin(), owner)),
            }
        });
    }
}
