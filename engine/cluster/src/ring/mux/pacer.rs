//! Adaptive rate control for replica moves. The rate starts at a small fraction of the cluster map's limit, grows while the
//! latency of client writes stays at its baseline, and is halved when that latency rises.
//!
//! Additive increase and multiplicative decrease, as in TCP's congestion control: D.-M. Chiu and R. Jain, "Analysis of
//! the Increase and Decrease Algorithms for Congestion Avoidance in Computer Networks", 1989.

/// A write latency below this never counts as congestion.
const MIN_CONGESTED_WAIT_MS: u64 = 5;

/// Clients count as writing for this long after a pending write was last observed.
const WRITE_ACTIVITY_WINDOW_MS: u64 = 1000;

/// A write latency of this multiple of the baseline counts as congestion.
const CONGESTION_FACTOR: u64 = 4;

/// Write latencies update the baseline only after this long without a move.
const QUIET_PERIOD_MS: u64 = 5000;

/// The cap on a latency sample in the baseline. Longer latencies are outliers.
const MAX_BASELINE_SAMPLE_MS: u64 = 1000;

/// The baseline latency is a moving average over about this many samples.
const BASELINE_SAMPLES: u64 = 64;

/// The initial rate, and the floor under congestion, in millionths of the limit. Nodes are often added to relieve load; at
/// this rate, a node that joins three saturated nodes gets its replicas within a minute.
const BASE_RATE_PPM: u64 = 50_000;

/// A write latency this high indicates overload, during which the rate may fall to `MIN_RATE_PPM`.
const OVERLOAD_WAIT_MS: u64 = 50;

/// The absolute floor of the rate, in millionths of the limit.
const MIN_RATE_PPM: u64 = 10_000;

/// The additive increase per interval while clients write. A step twenty times as large would raise the writes' p99 latency
/// tenfold.
const INCREASE_PPM: u64 = 50;

/// The whole limit, in millionths.
const FULL_RATE_PPM: u64 = 1_000_000;

const ADJUST_INTERVAL_MS: u64 = 25;

/// The maximum number of adjustments per sample: enough to go from the minimum to the full rate without client writes.
const MAX_ADJUSTMENTS: u64 = 100;

/// Moves started per second at the full rate, for every four concurrent moves allowed. A move costs more than its bytes: a
/// replica is installed, synced and destroyed, membership changes twice, and leadership may be transferred.
const MOVES_PER_SECOND: u64 = 30;

/// The maximum burst of move starts at the full rate. At low rates the burst approaches one move.
const MAX_BURST_MOVES: u64 = 4;

/// The cost of starting one move. A rate of one millionth of a move per second earns one token per millisecond.
const TOKENS_PER_MOVE: u64 = 1000 * FULL_RATE_PPM;

/// Adapts the bandwidth and the start rate of replica moves to the latency of client writes.
#[derive(Debug)]
pub(super) struct MovePacer {
    /// The current rate, in millionths of the limit.
    rate_ppm: u64,
    /// A token bucket for starting moves, each of which costs [`TOKENS_PER_MOVE`].
    move_tokens: u64,
    /// The baseline write latency without moves, in milliseconds, multiplied by [`BASELINE_SAMPLES`].
    scaled_baseline: u64,
    last_sample_ms: u64,
    /// The time up to which `rate_ppm` has been adjusted.
    adjusted_ms: u64,
    last_move_ms: u64,
    /// The last time a pending write was observed.
    last_write_ms: Option<u64>,
}

impl Default for MovePacer {
    fn default() -> Self {
        Self {
            rate_ppm: BASE_RATE_PPM,
            move_tokens: TOKENS_PER_MOVE,
            scaled_baseline: 0,
            last_sample_ms: 0,
            adjusted_ms: 0,
            last_move_ms: 0,
            last_write_ms: None,
        }
    }
}

impl MovePacer {
    /// Records one tick's sample: the age of the oldest pending write, if any, and whether a move is in progress.
    /// `max_concurrent` is the node's limit on moves, which its `shard_count` shards share.
    pub(super) fn record_sample(
        &mut self,
        now_ms: u64,
        wait_ms: Option<u64>,
        is_moving: bool,
        (max_concurrent, shard_count): (u64, u64),
    ) {
        let elapsed_ms = now_ms.saturating_sub(self.last_sample_ms);
        self.last_sample_ms = now_ms;
        if is_moving {
            self.last_move_ms = now_ms;
        }
        let max_moves_per_second = MOVES_PER_SECOND * max_concurrent / 4;
        let earned = elapsed_ms.saturating_mul(max_moves_per_second * self.rate_ppm / shard_count);
        let capacity = TOKENS_PER_MOVE
            + (MAX_BURST_MOVES - 1) * TOKENS_PER_MOVE / FULL_RATE_PPM * self.rate_ppm;
        let capacity = capacity * max_concurrent.max(4) / 4;
        self.move_tokens = self.move_tokens.saturating_add(earned).min(capacity);
        let intervals = now_ms.saturating_sub(self.adjusted_ms) / ADJUST_INTERVAL_MS;
        self.adjusted_ms += intervals * ADJUST_INTERVAL_MS;
        for _ in 0..intervals.min(MAX_ADJUSTMENTS) {
            self.adjust(wait_ms, is_moving);
        }
    }

    fn adjust(&mut self, wait_ms: Option<u64>, is_moving: bool) {
        if self.last_sample_ms.saturating_sub(self.last_move_ms) >= QUIET_PERIOD_MS {
            // The rate of the previous move does not predict what clients tolerate during the next.
            self.rate_ppm = BASE_RATE_PPM;
            if let Some(wait_ms) = wait_ms {
                self.scaled_baseline += wait_ms.min(MAX_BASELINE_SAMPLE_MS);
                self.scaled_baseline -= self.scaled_baseline / BASELINE_SAMPLES;
            }
            return;
        }
        if wait_ms.is_some() {
            self.last_write_ms = Some(self.last_sample_ms);
        }
        let is_recent = |write_ms| self.last_sample_ms < write_ms + WRITE_ACTIVITY_WINDOW_MS;
        let has_recent_writes = self.last_write_ms.is_some_and(is_recent);
        let Some(wait_ms) = wait_ms.or(has_recent_writes.then_some(0)) else {
            // Without client writes, accelerate during a move, and keep the rate between moves.
            if is_moving {
                self.rate_ppm = (self.rate_ppm + self.rate_ppm / 16).min(FULL_RATE_PPM);
            }
            return;
        };
        let threshold_ms =
            MIN_CONGESTED_WAIT_MS.max(CONGESTION_FACTOR * self.scaled_baseline / BASELINE_SAMPLES);
        self.rate_ppm = if wait_ms >= threshold_ms {
            let floor = if wait_ms >= OVERLOAD_WAIT_MS {
                MIN_RATE_PPM
            } else {
                BASE_RATE_PPM
            };
            (self.rate_ppm / 2).max(floor)
        } else {
            (self.rate_ppm + INCREASE_PPM).clamp(BASE_RATE_PPM, FULL_RATE_PPM)
        };
    }

    /// Scales a bandwidth limit by the current rate.
    pub(super) fn scale_limit(&self, bytes_per_second: u64) -> u64 {
        let rate = (bytes_per_second / 1000).saturating_mul(self.rate_ppm) / (FULL_RATE_PPM / 1000);
        rate.max(1)
    }

    /// The number of moves that may start now.
    pub(super) fn available_moves(&self) -> usize {
        (self.move_tokens / TOKENS_PER_MOVE) as usize
    }

    /// Charges the token bucket for moves that have started.
    pub(super) fn record_started(&mut self, ranges: usize) {
        if ranges > 0 {
            self.last_move_ms = self.last_sample_ms;
        }
        let spent = (ranges as u64).saturating_mul(TOKENS_PER_MOVE);
        self.move_tokens = self.move_tokens.saturating_sub(spent);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    /// Returns the pacer's current rate, in millionths of the limit.
    fn ppm(pacer: &MovePacer) -> u64 {
        pacer.scale_limit(1_000_000)
    }

    /// Records the same write latency at the end of each adjustment interval.
    fn observe_intervals(pacer: &mut MovePacer, intervals: Range<u64>, wait_ms: Option<u64>) {
        for interval in intervals {
            pacer.record_sample((interval + 1) * ADJUST_INTERVAL_MS, wait_ms, true, (4, 1));
        }
    }

    #[test]
    fn rate_decreases_multiplicatively_and_increases_additively() {
        let mut pacer = MovePacer::default();
        observe_intervals(&mut pacer, 0..200, None);
        assert_eq!(ppm(&pacer), FULL_RATE_PPM);
        observe_intervals(&mut pacer, 200..203, Some(20));
        assert_eq!(ppm(&pacer), FULL_RATE_PPM / 8);
        observe_intervals(&mut pacer, 203..204, Some(1));
        assert_eq!(ppm(&pacer), FULL_RATE_PPM / 8 + INCREASE_PPM);
        observe_intervals(&mut pacer, 204..1204, Some(1));
        assert_eq!(ppm(&pacer), FULL_RATE_PPM / 8 + 1001 * INCREASE_PPM);
    }

    #[test]
    fn high_baseline_latency_is_not_congestion() {
        let rate_after = |baseline_ms| {
            let mut pacer = MovePacer::default();
            for interval in 0..1000 {
                let now_ms = interval * ADJUST_INTERVAL_MS;
                pacer.record_sample(now_ms, Some(baseline_ms), false, (4, 1));
            }
            observe_intervals(&mut pacer, 1000..1100, Some(40));
            ppm(&pacer)
        };
        assert_eq!(rate_after(1), BASE_RATE_PPM);
        assert!(rate_after(20) > BASE_RATE_PPM);
    }

    #[test]
    fn clients_count_as_active_between_writes() {
        let mut pacer = MovePacer::default();
        observe_intervals(&mut pacer, 0..1, Some(1));
        let intervals = WRITE_ACTIVITY_WINDOW_MS / ADJUST_INTERVAL_MS;
        observe_intervals(&mut pacer, 1..intervals, None);
        assert_eq!(ppm(&pacer), BASE_RATE_PPM + intervals * INCREASE_PPM);
        observe_intervals(&mut pacer, intervals..200, None);
        assert_eq!(ppm(&pacer), FULL_RATE_PPM);
    }

    #[test]
    fn latency_during_moves_does_not_affect_the_baseline() {
        let mut pacer = MovePacer::default();
        observe_intervals(&mut pacer, 0..10_000, Some(40));
        assert_eq!(pacer.scaled_baseline, 0);
    }

    #[test]
    fn rate_is_independent_of_the_tick_interval() {
        let rate_after = |tick_ms: usize| {
            let mut pacer = MovePacer::default();
            for now_ms in (0..=1_000).step_by(tick_ms) {
                pacer.record_sample(now_ms as u64, None, true, (4, 1));
            }
            ppm(&pacer)
        };
        assert_eq!(rate_after(10), rate_after(50));
        assert_eq!(rate_after(50), rate_after(100));
    }

    #[test]
    fn moves_continue_under_overload() {
        let mut pacer = MovePacer::default();
        let mut started = 0;
        for now_ms in 0..=10_000 {
            pacer.record_sample(now_ms, Some(1_000), true, (4, 2));
            started += pacer.available_moves();
            pacer.record_started(pacer.available_moves());
        }
        assert_eq!(ppm(&pacer), MIN_RATE_PPM);
        assert_eq!(pacer.scale_limit(10), 1);
        // One move starts immediately. The node may start three more in ten seconds, 1.5 of them in each of two shards.
        assert_eq!(started, 2);
    }

    #[test]
    fn rate_recovers_quickly_after_overload() {
        for wait_ms in [1, 40] {
            let mut pacer = MovePacer::default();
            observe_intervals(&mut pacer, 0..10, Some(OVERLOAD_WAIT_MS));
            assert_eq!(ppm(&pacer), MIN_RATE_PPM);
            observe_intervals(&mut pacer, 10..11, Some(wait_ms));
            assert_eq!(ppm(&pacer), BASE_RATE_PPM);
        }
    }

    #[test]
    fn higher_concurrency_limit_starts_moves_faster() {
        let started_in_ten_seconds = |max_concurrent| {
            let mut pacer = MovePacer::default();
            let started = (0..=10_000).map(|now_ms| {
                pacer.record_sample(now_ms, Some(1_000), true, (max_concurrent, 1));
                let started = pacer.available_moves();
                pacer.record_started(started);
                started
            });
            started.sum::<usize>()
        };
        assert_eq!(started_in_ten_seconds(4), 4);
        assert!(started_in_ten_seconds(64) > 40);
    }

    #[test]
    fn move_tokens_are_capped() {
        let mut pacer = MovePacer::default();
        pacer.record_sample(1_000_000, None, false, (4, 1));
        assert_eq!(pacer.available_moves(), 1);
        let mut pacer = MovePacer::default();
        observe_intervals(&mut pacer, 0..200, None);
        assert_eq!(pacer.available_moves(), MAX_BURST_MOVES as usize);
        pacer.record_started(3);
        assert_eq!(pacer.available_moves(), 1);
    }

    #[test]
    fn rate_resets_after_a_quiet_period() {
        let mut pacer = MovePacer::default();
        observe_intervals(&mut pacer, 0..200, None);
        assert_eq!(ppm(&pacer), FULL_RATE_PPM);
        let now_ms = 200 * ADJUST_INTERVAL_MS + QUIET_PERIOD_MS;
        pacer.record_sample(now_ms, Some(1), false, (4, 1));
        assert_eq!(ppm(&pacer), BASE_RATE_PPM);
    }
}
