//! Backpressure: writers are slowed smoothly before they are stopped.
//!
//! The backlog is measured in three ways (memtables that wait to be flushed, runs in level 0, bytes that compaction
//! owes) and mapped to one number from 0 (no delay) to 1 (stop). In between, writers share a rate that falls
//! geometrically, so the last stretch before a stop is slow, not sudden.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Tree, View};
use crate::runtime::Urgent;
use crate::{Runtime, Storage, Work};

/// The rate at which slowing begins, in bytes a second.
const RATE_MOST: f64 = 256.0 * 1048576.0;
/// The rate just before a stop.
const RATE_LEAST: f64 = 1.0 * 1048576.0;
/// Level 0 fills by the memtable. With small ones, even [`RATE_LEAST`] would fill it long before a compaction ends, so the
/// rate just before a stop is at most this many memtables a second.
const MEMTABLES_PER_SECOND: f64 = 2.0;
/// The most by which that reduces the rates.
const MIN_RATE_SCALE: f64 = 0.25;
/// Waits shorter than this are saved up: a timer costs more than they gain.
const SLEEP_LEAST: Duration = Duration::from_millis(1);

/// The longest delay of one write, and the longest that the writes before it may add.
const SLEEP_MOST_NS: u64 = 1_000_000_000;

/// The backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Behind {
    /// Memtables that wait to be flushed.
    pub frozen: usize,
    /// How full the active one is, from 0 to 1.
    pub active: f64,
    /// Sorted runs in level 0.
    pub l0_runs: usize,
    /// The size at which a memtable is flushed, and adds a run.
    pub flush_bytes: u64,
    /// Bytes that compaction has to move before the tree has its shape.
    pub debt_bytes: u64,
    /// Readers hold so much memory that the active memtable cannot be filled.
    pub pinned: bool,
}

/// The limits behind which writers are slowed, and stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub frozen_stop: usize,
    pub l0_slow: usize,
    pub l0_stop: usize,
    pub debt_slow_bytes: u64,
    pub debt_stop_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            frozen_stop: 2,
            l0_slow: 12,
            l0_stop: 36,
            debt_slow_bytes: 16 << 30,
            debt_stop_bytes: 128 << 30,
        }
    }
}

impl Behind {
    /// Whether compaction is so far behind that writers are slowed, or soon will be.
    fn needs_compaction(&self, limits: &Limits) -> bool {
        self.l0_runs >= limits.l0_slow * 2 / 3 || self.debt_bytes >= limits.debt_slow_bytes * 2 / 3
    }

    /// The factor for the writers' rate. See [`MEMTABLES_PER_SECOND`].
    fn rate_scale(&self, limits: &Limits) -> f64 {
        if self.l0_runs <= limits.l0_slow {
            return 1.0;
        }
        (self.flush_bytes as f64 * MEMTABLES_PER_SECOND / RATE_LEAST).clamp(MIN_RATE_SCALE, 1.0)
    }

    /// From 0 (writers run free) to 1 (writers stop).
    pub(crate) fn pressure(&self, limits: &Limits) -> f64 {
        let between =
            |value: f64, slow: f64, stop: f64| ((value - slow) / (stop - slow)).clamp(0.0, 1.0);
        if self.pinned {
            return 1.0;
        }
        let memtables = self.frozen as f64 + self.active;
        let stop = limits.frozen_stop as f64 + 1.0;
        between(memtables, stop - 1.0, stop)
            .max(between(
                self.l0_runs as f64,
                limits.l0_slow as f64,
                limits.l0_stop as f64,
            ))
            .max(between(
                self.debt_bytes as f64,
                limits.debt_slow_bytes as f64,
                limits.debt_stop_bytes as f64,
            ))
    }
}

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    /// The present pressure, as bits of an `f64`.
    pressure: AtomicU64,
    /// The rate that follows from it, likewise. 0 until the backlog is first measured.
    rate: AtomicU64,
    /// Whether a write has to check the pressure: there is some, or there would be once the active memtable fills up.
    on: AtomicBool,
    /// When the bytes admitted so far will have passed at the present rate, in nanoseconds of the
    /// monotonic clock.
    paid_until_ns: AtomicU64,
    /// Held while writers depend on compaction.
    compaction: Mutex<Option<Urgent>>,
}

impl Pressure {
    fn set(&self, behind: Behind, limits: &Limits) {
        let pressure = behind.pressure(limits);
        self.rate.store(
            rate_at(pressure, behind.rate_scale(limits)).to_bits(),
            Relaxed,
        );
        self.pressure.store(pressure.to_bits(), Relaxed);
        self.on.store(
            pressure > 0.0 || behind.frozen >= limits.frozen_stop,
            Relaxed,
        );
    }

    /// The pressure, from 0 to 1.
    pub(crate) fn get(&self) -> f64 {
        f64::from_bits(self.pressure.load(Relaxed))
    }

    /// Whether writers run free. Costs a write one load.
    pub(crate) fn is_off(&self) -> bool {
        !self.on.load(Relaxed)
    }

    /// The rate that writers share, in bytes a second; 0 is a stop.
    pub(crate) fn rate(&self) -> f64 {
        f64::from_bits(self.rate.load(Relaxed))
    }

    /// How long a writer of `bytes` has to wait at `now`, given the rate.
    pub(crate) fn delay(&self, now: Duration, bytes: usize, rate: f64) -> Option<Duration> {
        let now_ns = now.as_nanos() as u64;
        // Bytes admitted at a low rate must not delay the writes that come after the rate has risen again.
        let cost_ns = ((bytes as f64 / rate * 1e9) as u64).min(SLEEP_MOST_NS);
        let now_at_most = |paid: u64| paid.clamp(now_ns, now_ns + SLEEP_MOST_NS);
        let before = self
            .paid_until_ns
            .fetch_update(Relaxed, Relaxed, |paid| Some(now_at_most(paid) + cost_ns))
            .unwrap_or_else(|paid| paid);
        let wait = Duration::from_nanos((now_at_most(before) + cost_ns).saturating_sub(now_ns));
        (wait >= SLEEP_LEAST).then_some(wait)
    }
}

/// The writers' rate at a pressure, in bytes a second.
fn rate_at(pressure: f64, scale: f64) -> f64 {
    if pressure >= 1.0 {
        return 0.0;
    }
    // Geometric, without the platform's libm: halve and interpolate.
    let octaves = (RATE_MOST / RATE_LEAST) as u64;
    let steps = pressure * f64::from(octaves.ilog2());
    let whole = steps as u32;
    let rate = scale * RATE_MOST / f64::from(1u32 << whole);
    rate * (1.0 - (steps - f64::from(whole)) / 2.0)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    #[inline]
    pub(crate) fn pressure(&self) -> &Pressure {
        &self.pressure
    }

    /// Measures the backlog again. Called whenever a memtable or a table comes or goes.
    pub(crate) fn update_pressure(&self) {
        let view = self.view();
        let debt = crate::lsm::compaction::debt(&view.levels, &self.compaction_options());
        let behind = Behind {
            frozen: view.frozen.len(),
            active: self.fullness(&view.active),
            l0_runs: debt.l0_runs,
            flush_bytes: self.context.budget.flush_bytes(),
            debt_bytes: debt.bytes,
            pinned: self.is_pinned(&view),
        };
        let limits = Limits::default();
        self.pressure.set(behind, &limits);
        let expedite = || self.context.runtime.expedite(Work::Compaction);
        *self.pressure.compaction.lock() = behind.needs_compaction(&limits).then(expedite);
    }

    /// Whether memtables that were flushed long ago, but that idle scans still hold, leave too little of the
    /// arena for the active one.
    pub(crate) fn is_pinned(&self, view: &View<S>) -> bool {
        let memory = self.memory.stats();
        let reclaimable = (memory.free_chunks + memory.clean_chunks) * memory.chunk_bytes;
        let left = 1.0 - self.fullness(&view.active).min(1.0);
        let wanted = (self.context.budget.flush_bytes() as f64 * left) as usize;
        reclaimable < wanted + memory.chunk_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_rises_with_what_is_behind_and_stops_at_the_limit() {
        let limits = Limits::default();
        let at = |l0_runs| {
            Behind {
                l0_runs,
                ..Behind::default()
            }
            .pressure(&limits)
        };
        assert_eq!(at(4), 0.0);
        assert_eq!(at(12), 0.0);
        assert!(at(20) > 0.0 && at(20) < at(30));
        assert_eq!(at(36), 1.0);
        let full = Behind {
            frozen: 2,
            active: 1.0,
            ..Behind::default()
        };
        assert_eq!(full.pressure(&limits), 1.0);
        let half = Behind {
            frozen: 2,
            active: 0.5,
            ..Behind::default()
        };
        assert_eq!(half.pressure(&limits), 0.5);
    }

    fn filling(active: f64) -> Behind {
        Behind {
            frozen: 2,
            active,
            ..Behind::default()
        }
    }

    #[test]
    fn the_rate_falls_smoothly_to_its_least() {
        let pressure = Pressure::default();
        let mut last = f64::INFINITY;
        for step in 1..100 {
            pressure.set(filling(f64::from(step) / 100.0), &Limits::default());
            assert!(pressure.rate() < last && pressure.rate() >= RATE_LEAST);
            last = pressure.rate();
        }
        pressure.set(filling(1.0), &Limits::default());
        assert_eq!(pressure.rate(), 0.0);
    }

    #[test]
    fn small_memtables_do_not_fill_level_0_before_a_compaction_can_end() {
        let (pressure, limits) = (Pressure::default(), Limits::default());
        for flush_bytes in [115 << 10, 460 << 10, 64 << 20] {
            let seconds_at = |l0_runs| {
                let behind = Behind {
                    l0_runs,
                    flush_bytes,
                    ..Behind::default()
                };
                pressure.set(behind, &limits);
                flush_bytes as f64 / pressure.rate()
            };
            let seconds: f64 = (limits.l0_slow..limits.l0_stop).map(seconds_at).sum();
            assert!(seconds > 1.5, "{flush_bytes}: {seconds}");
        }
    }

    #[test]
    fn small_debts_are_saved_up_until_they_are_worth_a_timer() {
        let pressure = Pressure::default();
        let mut waited = 0;
        for _ in 0..100 {
            waited += u32::from(pressure.delay(Duration::ZERO, 100, 1e6).is_some());
        }
        assert_eq!(waited, 91);
    }
}
