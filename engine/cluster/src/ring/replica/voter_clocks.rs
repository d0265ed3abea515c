//! The leader's samples of the voters' wall clocks, and its reports of the range's clock to followers (rule 11).
//!
//! A follower's append response (report) carries its wall clock. The follower read that clock between the start of the
//! heartbeat round and the arrival of the response, so each sample is a time interval. A slow network only widens the
//! interval, and never looks like a clock step.

use super::clock::{ClockReading, MAX_CLOCK_SKEW_MS, is_ahead};
use super::{Mutation, Replica, Role};
use crate::ring::effect::Now;
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::message::{Body, FollowerReport};

/// Time between reports of the range's clock to a follower.
const REPORT_INTERVAL_MS: u64 = 1_000;
/// The age at which a clock sample expires, in election timeouts.
const MAX_SAMPLE_AGE_TIMEOUTS: u64 = 3;

/// Inclusive lower and upper bounds on the current time.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeInterval {
    pub earliest_ms: u64,
    pub latest_ms: u64,
}

impl TimeInterval {
    const UNKNOWN: Self = Self {
        earliest_ms: 0,
        latest_ms: u64::MAX,
    };

    fn exactly(time_ms: u64) -> Self {
        Self {
            earliest_ms: time_ms,
            latest_ms: time_ms,
        }
    }

    fn later_by(self, elapsed_ms: u64) -> Self {
        Self {
            earliest_ms: self.earliest_ms.saturating_add(elapsed_ms),
            latest_ms: self.latest_ms.saturating_add(elapsed_ms),
        }
    }

    fn is_within_max_skew(self) -> bool {
        !is_ahead(self.latest_ms, self.earliest_ms)
    }

    /// The target time of a backward clock step. The lower bound of a wide interval may be due to one member's faulty
    /// clock.
    pub(super) fn backward_step_target_ms(self) -> u64 {
        match self.is_within_max_skew() {
            true => self.earliest_ms,
            false => self.latest_ms,
        }
    }
}

/// The leader's view of all voters' clocks.
pub(super) struct VoterClocks {
    /// At `updated_ms`, a majority of the clocks had reached the lower bound, and a majority had not passed the upper one.
    majority: TimeInterval,
    updated_ms: u64,
    /// Set while the leader waits for a majority to agree: at the start of its term, and after a step of its own clock.
    poll_deadline_ms: Option<u64>,
}

impl VoterClocks {
    pub(super) fn polling(deadline_ms: u64) -> Self {
        Self {
            majority: TimeInterval::UNKNOWN,
            updated_ms: 0,
            poll_deadline_ms: Some(deadline_ms),
        }
    }

    pub(super) fn is_polling(&self) -> bool {
        self.poll_deadline_ms.is_some()
    }
}

/// The leader's view of one follower's clock.
#[derive(Default)]
pub(super) struct FollowerClock {
    /// The heartbeat round whose response will be the next clock sample, and the time at which that round began.
    pending_sample_round: Option<(u64, u64)>,
    sample: Option<Sample>,
    next_report_ms: u64,
}

impl FollowerClock {
    /// Estimates the follower's response time: the round trip of the last sample, plus the wait for the next one so far.
    pub(super) fn latency_ms(&self, now: Now) -> u64 {
        let Some(sample) = self.sample else {
            return u64::MAX;
        };
        let since_ms = self
            .pending_sample_round
            .map_or(now.monotonic_ms, |(_, ms)| ms);
        sample.received_ms.saturating_sub(sample.sent_ms)
            + now.monotonic_ms.saturating_sub(since_ms)
    }
}

/// A follower's wall clock, read at some point between two readings of the leader's monotonic clock.
#[derive(Clone, Copy)]
struct Sample {
    wall_ms: u64,
    sent_ms: u64,
    received_ms: u64,
}

impl Sample {
    fn at(self, now: Now) -> TimeInterval {
        let reading_at = |monotonic_ms| ClockReading {
            time_ms: self.wall_ms,
            monotonic_ms,
        };
        TimeInterval {
            earliest_ms: reading_at(self.received_ms).at(now),
            latest_ms: reading_at(self.sent_ms).at(now),
        }
    }
}

impl Replica {
    /// The bounds on the time according to a majority of the voters. `None` unless this replica leads and has polled them.
    pub(super) fn majority_time(&self, now: Now) -> Option<TimeInterval> {
        let clocks = &self.leadership()?.clocks;
        if clocks.is_polling() || self.has_mutation(Mutation::IgnoreClockSteps) {
            return None;
        }
        if self.is_sole_voter() || self.has_mutation(Mutation::FollowOwnClock) {
            return Some(TimeInterval::exactly(now.wall_ms));
        }
        let elapsed_ms = now.monotonic_ms.saturating_sub(clocks.updated_ms);
        Some(clocks.majority.later_by(elapsed_ms))
    }

    fn clock_of(&self, member: Member) -> TimeInterval {
        if member == self.me {
            return TimeInterval::exactly(self.now.wall_ms);
        }
        let max_age_ms = MAX_SAMPLE_AGE_TIMEOUTS * self.options.election_timeout_ms;
        self.follower(member.node)
            .filter(|follower| follower.member == member)
            .and_then(|follower| follower.clock.sample)
            .filter(|sample| self.now.monotonic_ms <= sample.sent_ms + max_age_ms)
            .map_or(TimeInterval::UNKNOWN, |sample| sample.at(self.now))
    }

    /// Derives the majority's bounds from the samples, and clamps the range's clock to them.
    pub(super) fn update_majority_time(&mut self) {
        let (now, configuration) = (self.now, self.log.configuration());
        let majority = TimeInterval {
            earliest_ms: configuration.majority_value(|member| self.clock_of(member).earliest_ms),
            // The bitwise NOT reverses the order, which yields the earliest time that a majority has not passed.
            latest_ms: !configuration.majority_value(|member| !self.clock_of(member).latest_ms),
        };
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let clocks = &mut leadership.clocks;
        (clocks.majority, clocks.updated_ms) = (majority, now.monotonic_ms);
        clocks.poll_deadline_ms.take_if(|deadline_ms| {
            majority.is_within_max_skew() || *deadline_ms <= now.monotonic_ms
        });
        if clocks.is_polling() {
            return;
        }
        if !std::mem::replace(&mut leadership.is_clock_initialized, true) {
            let time_ms = self.fallback_time_ms().min(majority.latest_ms);
            self.clock = Some(ClockReading::new(time_ms.max(majority.earliest_ms), now));
        }
        let before_ms = self.entry_time_ms();
        self.advance_clock(now);
        if is_ahead(self.entry_time_ms(), before_ms) {
            self.report_clock_now();
        }
    }

    /// A new leader's time if no majority agrees: the previous leader's last report, or else the earliest clock that is not
    /// behind the log. Expiring a key late is safer than expiring it early.
    fn fallback_time_ms(&self) -> u64 {
        if let Some(reported) = self.clock {
            return reported.at(self.now);
        }
        let last_ms = self.log.last_time_ms();
        let voters = self.log.configuration().voters.members.iter();
        let times = voters.map(|&member| self.clock_of(member).earliest_ms);
        let plausible = times.filter(|&time_ms| time_ms > 0 && !is_ahead(last_ms, time_ms));
        plausible.min().unwrap_or(last_ms)
    }

    /// Polls the voters again if the leader's wall clock has stepped since `before`, because their clocks may have stepped
    /// too.
    pub(super) fn detect_clock_step(&mut self, before: Now) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let expected_ms = ClockReading::new(before.wall_ms, before).at(self.now);
        if expected_ms.abs_diff(self.now.wall_ms) <= MAX_CLOCK_SKEW_MS {
            return;
        }
        leadership.clocks =
            VoterClocks::polling(self.now.monotonic_ms + self.options.election_timeout_ms);
        for follower in leadership.followers.values_mut() {
            follower.clock = FollowerClock::default();
        }
        self.heartbeat();
        self.update_majority_time();
    }

    /// Requests a clock sample from a follower and reports the range's clock to it, if either is due. Called when a
    /// heartbeat round begins.
    pub(super) fn exchange_clocks(&mut self, node: NodeId, round: u64) {
        let (now_ms, sample_interval_ms) = (
            self.now.monotonic_ms,
            self.options.heartbeat_interval_ms / 2,
        );
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        let clock = &mut follower.clock;
        if (clock.sample).is_none_or(|sample| sample.sent_ms + sample_interval_ms <= now_ms) {
            clock.pending_sample_round.get_or_insert((round, now_ms));
        }
        if clock.next_report_ms <= now_ms {
            self.report_clock(node);
        }
    }

    /// Samples a follower's clock, if `report` responds to the heartbeat that requested a sample, or to a later one.
    pub(super) fn sample_clock(&mut self, node: NodeId, report: &FollowerReport) {
        let received_ms = self.now.monotonic_ms;
        let Some(clock) = self.follower_mut(node).map(|follower| &mut follower.clock) else {
            return;
        };
        let Some((_, sent_ms)) = clock
            .pending_sample_round
            .take_if(|(round, _)| *round <= report.round)
        else {
            return;
        };
        clock.sample = Some(Sample {
            wall_ms: report.wall_ms,
            sent_ms,
            received_ms,
        });
        self.update_majority_time();
        // A follower that has just started uses its own clock until it receives the range's.
        let is_skewed = report.wall_ms.abs_diff(self.entry_time_ms()) > MAX_CLOCK_SKEW_MS;
        // A follower that responds late may also have received the range's time late, so its view of that clock lags.
        let is_late = received_ms > sent_ms + self.options.heartbeat_interval_ms;
        if is_skewed || is_late {
            self.report_clock(node);
        }
    }

    /// Reports the range's clock to all followers, after a clock step.
    pub(super) fn report_clock_now(&mut self) {
        for node in self.follower_ids() {
            self.report_clock(node);
        }
    }

    fn report_clock(&mut self, node: NodeId) {
        if !self.is_clock_replicated() || self.leader_clock().is_none() {
            return;
        }
        let (time_ms, last) = (self.entry_time_ms(), self.log.last().index);
        let next_ms = self.now.monotonic_ms + REPORT_INTERVAL_MS;
        if let Some(follower) = self.follower_mut(node) {
            follower.clock.next_report_ms = next_ms;
            let member = follower.member;
            self.send(member, Body::Clock { time_ms, last });
        }
    }
}
