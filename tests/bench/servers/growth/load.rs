//! The steady load: writes to random keys. Each write is attributed to the phase in which it was scheduled.

use std::collections::HashMap;
use std::mem::take;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;

use super::keys::Keys;
use crate::load::{Call, Request, Source, Stats};

/// How long to wait for pending writes when a phase ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The source of the writes. A key has at most one write in flight.
pub struct Writes<'a> {
    pub keys: &'a mut Keys,
    pub stats: &'a PhaseStats,
    pub random: Random,
}

impl Source for Writes<'_> {
    fn next(&mut self, _client: usize) -> Option<Request<'_>> {
        let mut state = self.stats.lock();
        while state.in_flight.len() < self.keys.count() {
            let key = self.random.index(self.keys.count());
            if !state.in_flight.contains_key(&key) {
                let phase = state.phase;
                state.in_flight.insert(key, phase);
                return Some(self.keys.begin_write(key));
            }
        }
        None
    }

    fn complete(&mut self, call: &Call, now: Instant) {
        if call.error.is_none() {
            self.keys.acknowledge(call.id);
        }
        let mut state = self.stats.lock();
        if let Some(phase) = state.in_flight.remove(&call.id) {
            state.by_phase.entry(phase).or_default().record(call, now);
            state.recent.record(call, now);
        }
    }
}

/// The statistics of the writes, shared with the thread that changes the cluster.
#[derive(Default)]
pub struct PhaseStats(Mutex<State>);

#[derive(Default)]
struct State {
    phase: usize,
    /// The phase of each key's pending write.
    in_flight: HashMap<usize, usize>,
    by_phase: HashMap<usize, Stats>,
    recent: Stats,
}

impl PhaseStats {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a new phase. Waits for the previous phase's pending writes, and returns that phase's statistics.
    pub fn next_phase(&self) -> Stats {
        let mut state = self.lock();
        let previous = state.phase;
        state.phase += 1;
        state.recent = Stats::default();
        drop(state);
        let is_drained = || {
            !self
                .lock()
                .in_flight
                .values()
                .any(|&phase| phase == previous)
        };
        // After the timeout, the phase is reported without its pending writes.
        let _ = poll_for("the replies", DRAIN_TIMEOUT, || is_drained().then_some(()));
        self.lock().by_phase.remove(&previous).unwrap_or_default()
    }

    /// Returns the p99 latency of the writes since the last call, or since the phase began.
    pub fn recent_p99_ms(&self) -> f64 {
        let recent = take(&mut self.lock().recent);
        recent.latencies.quantile_ms(0.99)
    }
}
