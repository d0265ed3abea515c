//! The range's clock, which decides expiry for every read and write (rule 11).
//!
//! The leader maintains the clock and reports it to the followers. The clock advances with the leader's monotonic clock,
//! within the bounds set by a majority of the voters' wall clocks (`voter_clocks`). It jumps forward immediately, but steps
//! back only through a log entry: until then it is paused, client writes wait, and the driver removes expired keys so that
//! none reappears. Expiry times are absolute, so after the step an expired key would look live again; the alternative to
//! removal would be a marker in every record.

use super::{Mutation, Replica, Role};
use crate::ring::effect::{ClockPause, Now};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{Index, META};
use trilith_redis::command::{clock_step_back_payload, is_clock_step_back};

/// The maximum difference between clocks that agree. A range's clock that is ahead by less than this does not step back, but
/// waits for the wall clocks to catch up.
pub(super) const MAX_CLOCK_SKEW_MS: u64 = 500;
/// The maximum lag, caused by rounding and report delays, of the range's clock behind wall clocks that agree.
const MAX_CLOCK_LAG_MS: u64 = 5;

/// A clock's time, paired with the local monotonic time at which it was read.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClockReading {
    pub time_ms: u64,
    pub monotonic_ms: u64,
}

impl ClockReading {
    pub(super) fn new(time_ms: u64, now: Now) -> Self {
        Self {
            time_ms,
            monotonic_ms: now.monotonic_ms,
        }
    }

    /// Extrapolates the reading to `now`, assuming that the clock has not been stepped.
    pub(super) fn at(self, now: Now) -> u64 {
        let elapsed_ms = now.monotonic_ms.saturating_sub(self.monotonic_ms);
        self.time_ms.saturating_add(elapsed_ms)
    }
}

/// Whether a clock is so far ahead of another that it has to step back.
pub(super) fn is_ahead(time_ms: u64, reference_ms: u64) -> bool {
    time_ms > reference_ms.saturating_add(MAX_CLOCK_SKEW_MS)
}

impl Replica {
    /// Sets whether every member supports semantics version 4 (release 0.2.0).
    pub fn set_supports_semantics_v4(&mut self, supports_semantics_v4: bool) {
        self.supports_semantics_v4 = supports_semantics_v4;
    }

    /// Whether leaders report the clock to followers, and may step it back. False for the meta range, which has no keys.
    pub(super) fn is_clock_replicated(&self) -> bool {
        self.supports_semantics_v4 && self.id != META
    }

    /// Returns this replica's view of the range's time. On a leader it never decreases, except by a logged step back.
    pub fn read_clock(&mut self, now: Now) -> u64 {
        self.advance_clock(now);
        let time_ms = match self.clock {
            Some(clock) if self.is_leader() || self.is_clock_replicated() => clock.at(now),
            _ => now.wall_ms,
        };
        time_ms.max(self.log.last_time_ms())
    }

    /// The time of an entry that is appended now.
    pub(super) fn entry_time_ms(&self) -> u64 {
        if self.has_mutation(Mutation::TrustWallClock) {
            return self.now.wall_ms;
        }
        let time_ms = self.leader_clock().map_or(0, |clock| clock.at(self.now));
        time_ms.max(self.log.last_time_ms())
    }

    /// The clock that this replica maintains as leader; `None` until it has been initialised from the voters' clocks.
    pub(super) fn leader_clock(&self) -> Option<ClockReading> {
        let is_set = matches!(&self.role, Role::Leader(leader) if leader.is_clock_initialized);
        self.clock.filter(|_| is_set)
    }

    /// On a leader, advances the range's clock to `now`.
    pub(super) fn advance_clock(&mut self, now: Now) {
        let Some(clock) = self.leader_clock() else {
            return;
        };
        let before_ms = clock.time_ms.max(self.log.last_time_ms());
        let mut time_ms = clock.at(now);
        // Clamp to the voters' clocks. Exempt a clock that is far ahead and cannot step back: clamping would pause it, and
        // no key would expire until the voters' clocks caught up.
        if let Some(voters) = self.majority_time(now)
            && (self.is_clock_replicated() || !is_ahead(before_ms, voters.latest_ms))
        {
            time_ms = time_ms.min(voters.latest_ms).max(voters.earliest_ms);
            // Catch up with a wall clock that is slightly ahead. Without this, a key that is set to expire ten seconds from
            // the wall clock's time would have a TTL of 10,001 ms.
            if now.wall_ms <= time_ms.saturating_add(MAX_CLOCK_LAG_MS) {
                time_ms = time_ms.max(now.wall_ms);
            }
        }
        self.clock = Some(ClockReading::new(time_ms.max(before_ms), now));
    }

    /// Whether this replica is the leader, and its clock is ahead of a majority of the voters' clocks.
    pub(super) fn is_clock_ahead(&self, now: Now) -> bool {
        let (Some(clock), Some(voters)) = (self.clock, self.majority_time(now)) else {
            return false;
        };
        is_ahead(clock.time_ms, voters.latest_ms)
    }

    /// Whether this replica is the leader, and its clock is too uncertain to timestamp a write.
    pub fn is_clock_uncertain(&self, now: Now) -> bool {
        self.is_polling_clocks() || (self.is_clock_replicated() && self.is_clock_ahead(now))
    }

    /// Whether this replica leads a data range, and is waiting for the voters' clocks to agree.
    pub(super) fn is_polling_clocks(&self) -> bool {
        self.id != META && matches!(&self.role, Role::Leader(leader) if leader.clocks.is_polling())
    }

    /// Returns the log position and time at which the clock is paused, if it is waiting to step back and all entries are
    /// applied.
    pub fn clock_pause(&self) -> Option<ClockPause> {
        let is_paused = self.is_clock_replicated() && self.is_clock_ahead(self.now);
        (is_paused && self.applied == self.log.last()).then(|| ClockPause {
            last: self.applied,
            time_ms: self.entry_time_ms(),
        })
    }

    /// Logs a backward clock step, if the log and the clock are still at `swept`, where the driver found no expired keys.
    pub(super) fn step_clock_back(&mut self, swept: ClockPause) {
        let Some(voters) = self.majority_time(self.now) else {
            return;
        };
        let is_handing_over =
            matches!(&self.role, Role::Leader(leader) if leader.handover.is_some());
        let may_append =
            !is_handing_over && !self.are_writes_paused() && self.check_writable().is_ok();
        if self.clock_pause() != Some(swept) || !may_append {
            return;
        }
        let mut entry = self.next_entry(Content::Command(clock_step_back_payload()));
        entry.time_ms = voters.backward_step_target_ms();
        self.push(entry.into());
        self.report_clock_now();
    }

    /// Resets the clock to an entry's time, if the entry about to be appended is a backward clock step.
    pub(super) fn apply_clock_step_back(&mut self, entry: &Entry) {
        // The timestamp alone does not identify a backward step: in an idle range, the step's timestamp may still be later
        // than the previous entry's.
        if is_clock_step_back(entry.payload()) {
            self.clock = Some(ClockReading::new(entry.time_ms, self.now));
        }
    }

    /// Adopts the range's time from the leader's report. `last` is the leader's last index at the time of the report.
    pub(super) fn handle_clock_report(&mut self, time_ms: u64, last: Index) {
        // Ignore the report if the log has entries after `last`: they may include a backward clock step.
        if !self.is_leader() && self.log.last().index <= last {
            self.clock = Some(ClockReading::new(time_ms, self.now));
        }
    }
}
