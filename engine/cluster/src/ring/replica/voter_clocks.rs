//! What a leader knows of the voters' wall clocks, and when it reports the range's clock to them (rule 11).
//!
//! A follower's report carries its wall clock. The report was written after its round of confirmations began and before
//! it arrived, so it gives an interval, and a slow network only widens the interval: it never looks like a step.

use super::clock::{Reading, STEP_MS, is_ahead};
use super::{Mutation, Replica, Role};
use crate::ring::effect::Now;
use crate::ring::ids::NodeId;
use crate::ring::membership::Member;
use crate::ring::message::{Body, Report};

/// Time between reports of the range's clock to a follower.
const REPORT_EVERY_MS: u64 = 1_000;
/// Election timeouts after which a sample of a clock no longer counts.
const MAX_SAMPLE_AGE: u64 = 3;

/// The time is no earlier than one bound, and no later than the other.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval {
    pub earliest_ms: u64,
    pub latest_ms: u64,
}

impl Interval {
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

    fn is_narrow(self) -> bool {
        !is_ahead(self.latest_ms, self.earliest_ms)
    }

    /// The target of a step back. The lower end of a wide interval may be one member's wrong clock.
    pub(super) fn step_back_to_ms(self) -> u64 {
        match self.is_narrow() {
            true => self.earliest_ms,
            false => self.latest_ms,
        }
    }
}

/// The leader's view of all voters' clocks.
pub(super) struct VoterClocks {
    /// A majority had reached the lower bound at `reviewed_ms`, and a majority had not passed the upper one.
    majority: Interval,
    reviewed_ms: u64,
    /// Set while the leader waits for a majority to agree: at the start of its term, and after a step of its own clock.
    polls_until_ms: Option<u64>,
}

impl VoterClocks {
    pub(super) fn polling(until_ms: u64) -> Self {
        Self {
            majority: Interval::UNKNOWN,
            reviewed_ms: 0,
            polls_until_ms: Some(until_ms),
        }
    }

    pub(super) fn is_polling(&self) -> bool {
        self.polls_until_ms.is_some()
    }
}

/// The leader's view of one follower's clock.
#[derive(Default)]
pub(super) struct FollowerClock {
    /// The round whose answer is the next sample, and when it began.
    probe: Option<(u64, u64)>,
    sample: Option<Sample>,
    next_report_ms: u64,
}

/// A follower's wall clock, at some moment between two of the leader's monotonic clock.
#[derive(Clone, Copy)]
struct Sample {
    wall_ms: u64,
    asked_ms: u64,
    answered_ms: u64,
}

impl Sample {
    fn at(self, now: Now) -> Interval {
        let since = |monotonic_ms| Reading {
            time_ms: self.wall_ms,
            monotonic_ms,
        };
        Interval {
            earliest_ms: since(self.answered_ms).at(now),
            latest_ms: since(self.asked_ms).at(now),
        }
    }
}

impl Replica {
    /// The bounds that a majority of the voters sets to the time. `None` unless this replica leads and has polled them.
    pub(super) fn voters_time(&self, now: Now) -> Option<Interval> {
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let clocks = &leadership.clocks;
        if clocks.is_polling() || self.breaks(Mutation::IgnoreClockSteps) {
            return None;
        }
        if self.votes_alone() || self.breaks(Mutation::FollowOwnClock) {
            return Some(Interval::exactly(now.wall_ms));
        }
        let elapsed_ms = now.monotonic_ms.saturating_sub(clocks.reviewed_ms);
        Some(clocks.majority.later_by(elapsed_ms))
    }

    fn clock_of(&self, member: Member) -> Interval {
        if member == self.me {
            return Interval::exactly(self.now.wall_ms);
        }
        let max_age_ms = MAX_SAMPLE_AGE * self.options.election_ms;
        self.follower(member.node)
            .filter(|follower| follower.member == member)
            .and_then(|follower| follower.clock.sample)
            .filter(|sample| self.now.monotonic_ms <= sample.asked_ms + max_age_ms)
            .map_or(Interval::UNKNOWN, |sample| sample.at(self.now))
    }

    /// Derives the majority's bounds from the samples, and moves the range's clock into them.
    pub(super) fn review_clocks(&mut self) {
        let (now, configuration) = (self.now, self.log.configuration());
        let majority = Interval {
            earliest_ms: configuration
                .reached_by_majority(|member| self.clock_of(member).earliest_ms),
            // Inverted, so that the value which a majority has reached is the one that it has not passed.
            latest_ms: !configuration
                .reached_by_majority(|member| !self.clock_of(member).latest_ms),
        };
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let clocks = &mut leadership.clocks;
        (clocks.majority, clocks.reviewed_ms) = (majority, now.monotonic_ms);
        clocks
            .polls_until_ms
            .take_if(|until_ms| majority.is_narrow() || *until_ms <= now.monotonic_ms);
        if clocks.is_polling() {
            return;
        }
        if !std::mem::replace(&mut leadership.has_set_clock, true) {
            let time_ms = self.guess_time_ms().min(majority.latest_ms);
            self.clock = Some(Reading::new(time_ms.max(majority.earliest_ms), now));
        }
        let before_ms = self.entry_time_ms();
        self.advance_clock(now);
        if is_ahead(self.entry_time_ms(), before_ms) {
            self.report_clock_now();
        }
    }

    /// The time for a new leader, should no majority agree: as the last leader reported it, or else by the earliest
    /// clock that is not behind the log. A key that expires late does less harm than one that expires early.
    fn guess_time_ms(&self) -> u64 {
        if let Some(reported) = self.clock {
            return reported.at(self.now);
        }
        let last_ms = self.log.last_time_ms();
        let voters = self.log.configuration().voters.members.iter();
        let times = voters.map(|&member| self.clock_of(member).earliest_ms);
        let plausible = times.filter(|&time_ms| time_ms > 0 && !is_ahead(last_ms, time_ms));
        plausible.min().unwrap_or(last_ms)
    }

    /// Polls the voters again if the leader's own wall clock was stepped since `before`: theirs may have been, too.
    pub(super) fn watch_own_clock(&mut self, before: Now) {
        let Role::Leader(leadership) = &mut self.role else {
            return;
        };
        let expected_ms = Reading::new(before.wall_ms, before).at(self.now);
        if expected_ms.abs_diff(self.now.wall_ms) <= STEP_MS {
            return;
        }
        leadership.clocks = VoterClocks::polling(self.now.monotonic_ms + self.options.election_ms);
        for follower in leadership.followers.values_mut() {
            follower.clock = FollowerClock::default();
        }
        self.heartbeat();
        self.review_clocks();
    }

    /// Called for each follower when a round begins: asks for a sample, and reports the range's clock, where due.
    pub(super) fn exchange_clocks(&mut self, node: NodeId, round: u64) {
        let (now_ms, pause_ms) = (self.now.monotonic_ms, self.options.heartbeat_ms / 2);
        let Some(follower) = self.follower_mut(node) else {
            return;
        };
        let clock = &mut follower.clock;
        if (clock.sample).is_none_or(|sample| sample.asked_ms + pause_ms <= now_ms) {
            clock.probe.get_or_insert((round, now_ms));
        }
        if clock.next_report_ms <= now_ms {
            self.report_clock(node);
        }
    }

    /// Takes a sample of a follower's clock, if the report answers the probe.
    pub(super) fn sample_clock(&mut self, node: NodeId, report: &Report) {
        let answered_ms = self.now.monotonic_ms;
        let Some(clock) = self.follower_mut(node).map(|follower| &mut follower.clock) else {
            return;
        };
        let Some((_, asked_ms)) = clock.probe.take_if(|(round, _)| *round <= report.round) else {
            return;
        };
        clock.sample = Some(Sample {
            wall_ms: report.wall_ms,
            asked_ms,
            answered_ms,
        });
        self.review_clocks();
        // A follower that has just started goes by its own clock until it is told better.
        let is_skewed = report.wall_ms.abs_diff(self.entry_time_ms()) > STEP_MS;
        // A follower that was held up has taken old reports for current ones.
        let is_late = answered_ms > asked_ms + self.options.heartbeat_ms;
        if is_skewed || is_late {
            self.report_clock(node);
        }
    }

    /// Reports the range's clock to all followers, after a step.
    pub(super) fn report_clock_now(&mut self) {
        for node in self.followers() {
            self.report_clock(node);
        }
    }

    fn report_clock(&mut self, node: NodeId) {
        if !self.shares_clock() || self.own_clock().is_none() {
            return;
        }
        let (time_ms, last) = (self.entry_time_ms(), self.log.last().index);
        let next_ms = self.now.monotonic_ms + REPORT_EVERY_MS;
        if let Some(follower) = self.follower_mut(node) {
            follower.clock.next_report_ms = next_ms;
            let member = follower.member;
            self.send(member, Body::Clock { time_ms, last });
        }
    }
}
