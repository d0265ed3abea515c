//! The range's clock, which decides expiry for every read and write (rule 11).
//!
//! The leader keeps it. It runs with the leader's monotonic clock, within the bounds that a majority of the voters'
//! wall clocks set (`voter_clocks`), and the leader reports it to its followers. It moves forward at once. It moves back
//! only through a log entry: until then it stands still, clients' writes wait, and the driver removes the keys that have
//! expired, so that none of them comes back.
//! Expiry times are absolute, so afterwards an expired key could not be distinguished from a new one without a mark in
//! every record.

use super::{Mutation, Replica, Role};
use crate::ring::effect::{Hold, Now};
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::{Index, META};
use trilith_redis::command::{clock_step_back_payload, is_clock_step_back};

/// Clocks that differ by more than this disagree. A range's clock that is ahead by less waits for the others.
pub(super) const STEP_MS: u64 = 500;
/// How far rounding and the delay of the voters' reports can put the range's clock behind wall clocks that agree.
const MAX_LAG_MS: u64 = 5;

/// What a clock showed at a moment of this host's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reading {
    pub time_ms: u64,
    pub monotonic_ms: u64,
}

impl Reading {
    pub(super) fn new(time_ms: u64, now: Now) -> Self {
        Self {
            time_ms,
            monotonic_ms: now.monotonic_ms,
        }
    }

    /// What the clock shows now, unless it was stepped since.
    pub(super) fn at(self, now: Now) -> u64 {
        let elapsed_ms = now.monotonic_ms.saturating_sub(self.monotonic_ms);
        self.time_ms.saturating_add(elapsed_ms)
    }
}

/// Whether a clock is so far ahead of another that it has to step back.
pub(super) fn is_ahead(time_ms: u64, of_ms: u64) -> bool {
    time_ms > of_ms.saturating_add(STEP_MS)
}

impl Replica {
    /// Sets whether every member knows semantics 4.
    pub fn set_upgraded(&mut self, is_upgraded: bool) {
        self.is_upgraded = is_upgraded;
    }

    /// Whether leaders report the clock, and may step it back. The meta range has no keys.
    pub(super) fn shares_clock(&self) -> bool {
        self.is_upgraded && self.id != META
    }

    /// The range's time, as far as this replica knows. A leader does not go back behind a time that it has returned,
    /// except by a step back.
    pub fn read_clock(&mut self, now: Now) -> u64 {
        self.advance_clock(now);
        let time_ms = match self.clock {
            Some(clock) if self.is_leader() || self.shares_clock() => clock.at(now),
            _ => now.wall_ms,
        };
        time_ms.max(self.log.last_time_ms())
    }

    /// The time of an entry that is appended now.
    pub(super) fn entry_time_ms(&self) -> u64 {
        if self.breaks(Mutation::TrustWallClock) {
            return self.now.wall_ms;
        }
        let time_ms = self.own_clock().map_or(0, |clock| clock.at(self.now));
        time_ms.max(self.log.last_time_ms())
    }

    /// The clock that this replica keeps: none unless it leads, and has set the clock by those of the voters.
    pub(super) fn own_clock(&self) -> Option<Reading> {
        let is_set = matches!(&self.role, Role::Leader(leader) if leader.has_set_clock);
        self.clock.filter(|_| is_set)
    }

    /// Brings a leader's clock up to `now`.
    pub(super) fn advance_clock(&mut self, now: Now) {
        let Some(clock) = self.own_clock() else {
            return;
        };
        let before_ms = clock.time_ms.max(self.log.last_time_ms());
        let mut time_ms = clock.at(now);
        // Where it cannot step back, a clock that stood still would keep every key alive.
        if let Some(voters) = self.voters_time(now)
            && (self.shares_clock() || !is_ahead(before_ms, voters.latest_ms))
        {
            time_ms = time_ms.min(voters.latest_ms).max(voters.earliest_ms);
            // Otherwise a key that is set to expire ten seconds from the wall clock's time has 10,001 ms to live.
            if now.wall_ms <= time_ms.saturating_add(MAX_LAG_MS) {
                time_ms = time_ms.max(now.wall_ms);
            }
        }
        self.clock = Some(Reading::new(time_ms.max(before_ms), now));
    }

    /// Whether this replica leads, and its clock is ahead of those of a majority.
    pub(super) fn is_clock_ahead(&self, now: Now) -> bool {
        let (Some(clock), Some(voters)) = (self.clock, self.voters_time(now)) else {
            return false;
        };
        is_ahead(clock.time_ms, voters.latest_ms)
    }

    /// Whether this replica leads, and would give a write a time that it has reason to doubt.
    pub fn doubts_clock(&self, now: Now) -> bool {
        self.polls_clocks() || (self.shares_clock() && self.is_clock_ahead(now))
    }

    /// Whether this replica leads a range with keys, and waits for the voters' clocks to agree.
    pub(super) fn polls_clocks(&self) -> bool {
        self.id != META && matches!(&self.role, Role::Leader(leader) if leader.clocks.is_polling())
    }

    /// Where the clock stands, if it waits to step back and all entries are applied.
    pub fn hold(&self) -> Option<Hold> {
        let waits = self.shares_clock() && self.is_clock_ahead(self.now);
        (waits && self.applied == self.log.last()).then(|| Hold {
            last: self.applied,
            time_ms: self.entry_time_ms(),
        })
    }

    /// Steps the clock back, if nothing has happened since the driver found no expired key at `swept`.
    pub(super) fn step_back(&mut self, swept: Hold) {
        let Some(voters) = self.voters_time(self.now) else {
            return;
        };
        let hands_over = matches!(&self.role, Role::Leader(leader) if leader.handover.is_some());
        let may_append = !hands_over && !self.is_fenced() && self.check_writable().is_ok();
        if self.hold() != Some(swept) || !may_append {
            return;
        }
        let mut entry = self.next_entry(Content::Command(clock_step_back_payload()));
        entry.time_ms = voters.step_back_to_ms();
        self.push(entry.into());
        self.report_clock_now();
    }

    /// Follows an entry that is about to be appended, if it is a step back.
    pub(super) fn follow_step_back(&mut self, entry: &Entry) {
        // Its time does not tell: in an idle range it may still be later than that of the last entry.
        if is_clock_step_back(entry.payload()) {
            self.clock = Some(Reading::new(entry.time_ms, self.now));
        }
    }

    /// Adopts the time that the leader had when its log ended at `last`.
    pub(super) fn take_clock(&mut self, time_ms: u64, last: Index) {
        // A later entry may be a step back that has overtaken this message.
        if !self.is_leader() && self.log.last().index <= last {
            self.clock = Some(Reading::new(time_ms, self.now));
        }
    }
}
