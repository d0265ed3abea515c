//! Owned ranges: the driver bypasses Raft, and appends directly to the log of a range with a single replica.
//!
//! With a single replica, an entry is committed as soon as it is durable. The driver may therefore take ownership of an
//! idle range, and log and apply entries itself, using the next index, the current term, and the range's clock and random
//! numbers. The log and its order are unchanged. Before the replica handles anything else, the driver applies all logged
//! entries and returns the ownership.

use super::clock::{ClockReading, is_ahead};
use super::{Replica, Role};
use crate::ring::effect::Now;
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::LogId;
use trilith_store::random::Random;

/// The state that the driver needs to append directly to an owned range's log.
#[derive(Clone, Debug)]
pub struct Ownership {
    last: LogId,
    last_time_ms: u64,
    /// The range's clock: the highest wall clock time observed.
    clock: ClockReading,
    rng: Random,
}

impl Ownership {
    /// The last entry.
    pub fn last(&self) -> LogId {
        self.last
    }

    /// The range's time when its clock was last read, in milliseconds since the Unix epoch.
    pub fn time_ms(&self) -> u64 {
        self.clock.time_ms
    }

    /// Advances the range's clock to `time_ms`, unless the clock is already past it, and returns the clock's time.
    pub fn advance_clock(&mut self, time_ms: u64, now: Now) -> u64 {
        self.clock = ClockReading::new(self.clock.time_ms.max(time_ms), now);
        self.clock.time_ms
    }

    /// Whether the host's wall clock has stepped back. The range's clock must then step back before any write, and only the
    /// replica can step it back.
    pub fn is_ahead(&self, now: Now) -> bool {
        is_ahead(self.clock.time_ms, now.wall_ms)
    }

    /// Creates the next entry. Entries must be logged in the order of their creation.
    pub fn next_entry(&mut self, now: Now, content: Content) -> Entry {
        self.last.index += 1;
        self.last_time_ms = self.advance_clock(now.wall_ms, now);
        Entry {
            term: self.last.term,
            index: self.last.index,
            time_ms: self.last_time_ms,
            seed: self.rng.next(),
            content,
        }
    }
}

impl Replica {
    /// Grants the driver ownership of the log, if the replica is the only member and is idle. Until the ownership is
    /// [reclaimed](Self::reclaim), the replica must receive only ticks, reads, flushes and changes of the storage's state.
    pub fn grant(&mut self, now: Now) -> Option<Ownership> {
        if !self.can_read_without_quorum_check() || !self.log.configuration().learners.is_empty() {
            return None;
        }
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let is_stable =
            leadership.handover.is_none() && leadership.change.is_none() && !self.is_read_only;
        let last = self.log.last();
        // There must be no write pause: the driver's direct writes would bypass it.
        let is_idle = self.records.is_empty()
            && leadership.write_pause.is_none()
            && self.undecided.is_empty()
            && self.applied == last
            && self.commit == last.index
            && self.appends.stored() == last.index
            && self.appends.outstanding_since_ms().is_none();
        (is_stable && is_idle && !self.is_clock_ahead(now)).then(|| Ownership {
            last,
            last_time_ms: self.log.last_time_ms(),
            clock: ClockReading::new(self.entry_time_ms(), self.now),
            rng: Random::new(self.rng.next()),
        })
    }

    /// Takes ownership of the log back from the driver. All entries that the driver has logged must have been applied.
    pub fn reclaim(&mut self, ownership: &Ownership) {
        self.with_checks(|replica| replica.resume_after_bypass(ownership));
    }

    fn resume_after_bypass(&mut self, ownership: &Ownership) {
        // Reads may have advanced the replica's own clock in the meantime.
        let later = (self.clock).filter(|clock| clock.time_ms > ownership.clock.time_ms);
        self.clock = later.or(Some(ownership.clock));
        if ownership.last == self.applied {
            return;
        }
        self.log.reset_to(ownership.last, ownership.last_time_ms);
        self.appends.reset(ownership.last.index);
        self.raise_commit(ownership.last.index);
        self.applying = ownership.last.index;
        self.applied = ownership.last;
        self.applied_time_ms = ownership.last_time_ms;
    }
}
