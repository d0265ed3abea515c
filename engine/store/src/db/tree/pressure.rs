//! Backpressure: writes are throttled gradually before they stall.
//!
//! Three measures of the backlog (frozen memtables, runs in level 0, and compaction debt) are mapped to one pressure from 0
//! (no delay) to 1 (stall). In between, writers share a rate limit that falls geometrically, so a stall is never sudden.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Tree, View};
use crate::runtime::UrgencyGuard;
use crate::{Runtime, Storage, Work};

/// The rate limit when throttling begins.
const MAX_BYTES_PER_SECOND: f64 = 256.0 * 1048576.0;
/// The rate limit just before a stall.
const MIN_BYTES_PER_SECOND: f64 = 1.0 * 1048576.0;
/// Caps the rate just before a stall. Each flush adds a run to level 0, so with small memtables even
/// [`MIN_BYTES_PER_SECOND`] would fill it long before a compaction finishes.
const MEMTABLES_PER_SECOND: f64 = 2.0;
/// The lower bound on the factor by which [`MEMTABLES_PER_SECOND`] scales the rates.
const MIN_RATE_SCALE: f64 = 0.25;
/// Shorter delays are accumulated, because a timer would cost more than they achieve.
const MIN_DELAY: Duration = Duration::from_millis(1);

/// The limit on one write's own delay, and on the delay that it inherits from earlier writes.
const MAX_DELAY_NS: u64 = 1_000_000_000;

/// The pending flush and compaction work.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct WriteBacklog {
    /// The number of memtables waiting to be flushed.
    pub frozen_count: usize,
    /// The fill ratio of the active memtable, from 0 to 1.
    pub active_fill: f64,
    /// Sorted runs in level 0.
    pub l0_runs: usize,
    /// The size at which a memtable is flushed, which adds a run to level 0.
    pub flush_bytes: u64,
    /// Compaction debt: the bytes to compact until all levels are within their targets.
    pub debt_bytes: u64,
    /// Whether readers pin so much memory that the active memtable cannot be filled.
    pub is_pinned: bool,
}

/// The backlog thresholds at which writes are throttled (`slow`) and stalled (`stop`).
#[derive(Clone, Copy, Debug)]
pub(crate) struct StallLimits {
    pub frozen_stop: usize,
    pub l0_slow: usize,
    pub l0_stop: usize,
    pub debt_slow_bytes: u64,
    pub debt_stop_bytes: u64,
}

impl Default for StallLimits {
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

impl WriteBacklog {
    /// Whether the compaction backlog is throttling writes, or is close to it.
    fn needs_compaction(&self, limits: &StallLimits) -> bool {
        self.l0_runs >= limits.l0_slow * 2 / 3 || self.debt_bytes >= limits.debt_slow_bytes * 2 / 3
    }

    /// The factor applied to the write rate limit. See [`MEMTABLES_PER_SECOND`].
    fn rate_scale(&self, limits: &StallLimits) -> f64 {
        if self.l0_runs <= limits.l0_slow {
            return 1.0;
        }
        let max_rate = self.flush_bytes as f64 * MEMTABLES_PER_SECOND;
        (max_rate / MIN_BYTES_PER_SECOND).clamp(MIN_RATE_SCALE, 1.0)
    }

    /// Returns the pressure, from 0 (no throttling) to 1 (stall).
    pub(crate) fn pressure(&self, limits: &StallLimits) -> f64 {
        if self.is_pinned {
            return 1.0;
        }
        let ramp =
            |value: f64, slow: f64, stop: f64| ((value - slow) / (stop - slow)).clamp(0.0, 1.0);
        let frozen = limits.frozen_stop as f64;
        let memtables = ramp(
            self.frozen_count as f64 + self.active_fill,
            frozen,
            frozen + 1.0,
        );
        let (slow, stop) = (limits.l0_slow as f64, limits.l0_stop as f64);
        let runs = ramp(self.l0_runs as f64, slow, stop);
        let (slow, stop) = (limits.debt_slow_bytes as f64, limits.debt_stop_bytes as f64);
        let debt = ramp(self.debt_bytes as f64, slow, stop);
        memtables.max(runs).max(debt)
    }
}

/// The current write throttle, shared by all writers.
#[derive(Debug, Default)]
pub(crate) struct Pressure {
    /// The current pressure, as the bits of an `f64`.
    pressure: AtomicU64,
    /// The resulting rate limit, as the bits of an `f64`. 0 until the backlog is first measured.
    rate: AtomicU64,
    /// Whether writes must check the pressure: it is above 0, or will be as the active memtable fills.
    is_active: AtomicBool,
    /// The monotonic time by which the bytes admitted so far will have drained at the current rate.
    drained_at_ns: AtomicU64,
    /// Expedites compaction while writers depend on it.
    compaction_urgency: Mutex<Option<UrgencyGuard>>,
}

impl Pressure {
    fn set(&self, backlog: WriteBacklog, limits: &StallLimits) {
        let pressure = backlog.pressure(limits);
        let rate = rate_at(pressure, backlog.rate_scale(limits));
        let is_active = pressure > 0.0 || backlog.frozen_count >= limits.frozen_stop;
        self.rate.store(rate.to_bits(), Relaxed);
        self.pressure.store(pressure.to_bits(), Relaxed);
        self.is_active.store(is_active, Relaxed);
    }

    /// The pressure, from 0 to 1.
    pub(crate) fn get(&self) -> f64 {
        f64::from_bits(self.pressure.load(Relaxed))
    }

    /// Whether writes are unthrottled. Costs one atomic load per write.
    pub(crate) fn is_unthrottled(&self) -> bool {
        !self.is_active.load(Relaxed)
    }

    /// The rate limit that all writers share, in bytes per second. 0 means stalled.
    pub(crate) fn rate(&self) -> f64 {
        f64::from_bits(self.rate.load(Relaxed))
    }

    /// Returns the delay for a write of `bytes` at `now`, given the rate limit.
    pub(crate) fn delay(&self, now: Duration, bytes: usize, rate: f64) -> Option<Duration> {
        let now_ns = now.as_nanos() as u64;
        // Bytes admitted at a low rate must not delay the writes that come after the rate has risen again.
        let cost_ns = ((bytes as f64 / rate * 1e9) as u64).min(MAX_DELAY_NS);
        let drained_at = |before: u64| before.clamp(now_ns, now_ns + MAX_DELAY_NS) + cost_ns;
        let update = |before| Some(drained_at(before));
        let (Ok(before) | Err(before)) = self.drained_at_ns.fetch_update(Relaxed, Relaxed, update);
        let wait = Duration::from_nanos(drained_at(before).saturating_sub(now_ns));
        (wait >= MIN_DELAY).then_some(wait)
    }
}

/// Returns the write rate limit for `pressure`, in bytes per second.
fn rate_at(pressure: f64, scale: f64) -> f64 {
    if pressure >= 1.0 {
        return 0.0;
    }
    // Approximate the geometric curve by halving and linear interpolation, to avoid the platform's libm.
    let ratio = (MAX_BYTES_PER_SECOND / MIN_BYTES_PER_SECOND) as u64;
    let halvings = pressure * f64::from(ratio.ilog2());
    let whole = halvings as u32;
    let rate = scale * MAX_BYTES_PER_SECOND / f64::from(1u32 << whole);
    rate * (1.0 - (halvings - f64::from(whole)) / 2.0)
}

impl<S: Storage, R: Runtime> Tree<S, R> {
    #[inline]
    pub(crate) fn pressure(&self) -> &Pressure {
        &self.pressure
    }

    /// Recomputes the backlog. Called whenever a memtable or SSTable is added or removed.
    pub(crate) fn update_pressure(&self) {
        let view = self.view();
        let debt = crate::lsm::compaction::debt(&view.levels, &self.compaction_options());
        let backlog = WriteBacklog {
            frozen_count: view.frozen.len(),
            active_fill: self.fill_ratio(&view.active),
            l0_runs: debt.l0_runs,
            flush_bytes: self.context.budget.flush_bytes(),
            debt_bytes: debt.bytes,
            is_pinned: self.is_pinned(&view),
        };
        let limits = StallLimits::default();
        self.pressure.set(backlog, &limits);
        let expedite = || self.context.runtime.expedite(Work::Compaction);
        *self.pressure.compaction_urgency.lock() = backlog.needs_compaction(&limits).then(expedite);
    }

    /// Whether flushed memtables that idle scans still pin leave too little arena space for the active memtable.
    pub(crate) fn is_pinned(&self, view: &View<S>) -> bool {
        let memory = self.memory.stats();
        let reclaimable = (memory.free_chunks + memory.clean_chunks) * memory.chunk_bytes;
        let unfilled = 1.0 - self.fill_ratio(&view.active).min(1.0);
        let needed = (self.context.budget.flush_bytes() as f64 * unfilled) as usize;
        reclaimable < needed + memory.chunk_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pressure_rises_with_the_backlog_and_stalls_at_the_limit() {
        let limits = StallLimits::default();
        let pressure_at = |l0_runs| {
            WriteBacklog {
                l0_runs,
                ..WriteBacklog::default()
            }
            .pressure(&limits)
        };
        assert_eq!(pressure_at(4), 0.0);
        assert_eq!(pressure_at(12), 0.0);
        assert!(pressure_at(20) > 0.0 && pressure_at(20) < pressure_at(30));
        assert_eq!(pressure_at(36), 1.0);
        assert_eq!(backlog_with_fill(1.0).pressure(&limits), 1.0);
        assert_eq!(backlog_with_fill(0.5).pressure(&limits), 0.5);
    }

    fn backlog_with_fill(active_fill: f64) -> WriteBacklog {
        WriteBacklog {
            frozen_count: 2,
            active_fill,
            ..WriteBacklog::default()
        }
    }

    #[test]
    fn the_rate_falls_smoothly_to_its_minimum() {
        let (pressure, limits) = (Pressure::default(), StallLimits::default());
        let mut last = f64::INFINITY;
        for percent in 1..100 {
            pressure.set(backlog_with_fill(f64::from(percent) / 100.0), &limits);
            assert!(pressure.rate() < last && pressure.rate() >= MIN_BYTES_PER_SECOND);
            last = pressure.rate();
        }
        pressure.set(backlog_with_fill(1.0), &limits);
        assert_eq!(pressure.rate(), 0.0);
    }

    #[test]
    fn small_memtables_do_not_fill_level_0_before_a_compaction_can_end() {
        let (pressure, limits) = (Pressure::default(), StallLimits::default());
        for flush_bytes in [115 << 10, 460 << 10, 64 << 20] {
            let seconds_at = |l0_runs| {
                let backlog = WriteBacklog {
                    l0_runs,
                    flush_bytes,
                    ..WriteBacklog::default()
                };
                pressure.set(backlog, &limits);
                flush_bytes as f64 / pressure.rate()
            };
            let seconds: f64 = (limits.l0_slow..limits.l0_stop).map(seconds_at).sum();
            assert!(seconds > 1.5, "{flush_bytes}: {seconds}");
        }
    }

    #[test]
    fn short_delays_accumulate_until_they_reach_the_minimum() {
        let pressure = Pressure::default();
        let delays = (0..100).filter_map(|_| pressure.delay(Duration::ZERO, 100, 1e6));
        assert_eq!(delays.count(), 91);
    }
}
