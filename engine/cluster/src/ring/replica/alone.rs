//! Exclusive ownership of a range with a single replica: the local path of a write.
//!
//! Where a range has a single replica, no other node has to be asked, told or waited for: an entry is committed once it
//! is durable. So a driver may own the range while nothing is under way in it, and log and apply entries by itself,
//! with the next index, the current term, and the range's clock and random numbers. It is the same log in the same
//! order. Before anything else happens to the range, the driver returns the ownership, with everything that was logged
//! applied.

use super::clock::{Reading, is_ahead};
use super::{Replica, Role};
use crate::ring::effect::Now;
use crate::ring::entry::{Content, Entry};
use crate::ring::ids::LogId;
use trilith_store::random::Random;

/// Exclusive ownership of a range: what it takes to continue the log.
#[derive(Clone, Debug)]
pub struct Ownership {
    last: LogId,
    last_time_ms: u64,
    /// The range's clock: the latest time that the host's wall clock has shown.
    clock: Reading,
    random: Random,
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

    /// Moves the range's clock forward to `time_ms`, unless it is later. Returns its time.
    pub fn advance_clock(&mut self, time_ms: u64, now: Now) -> u64 {
        self.clock = Reading::new(self.clock.time_ms.max(time_ms), now);
        self.clock.time_ms
    }

    /// Whether the host's clock has stepped back. The range's has to follow before anything is written, and only its
    /// replica can do that.
    pub fn is_ahead(&self, now: Now) -> bool {
        is_ahead(self.clock.time_ms, now.wall_ms)
    }

    /// The next entry, which has to be logged after those before it.
    pub fn next(&mut self, now: Now, content: Content) -> Entry {
        self.last.index += 1;
        self.last_time_ms = self.advance_clock(now.wall_ms, now);
        Entry {
            term: self.last.term,
            index: self.last.index,
            time_ms: self.last_time_ms,
            seed: self.random.next(),
            content,
        }
    }
}

impl Replica {
    /// Grants exclusive ownership, if no other node is a member and nothing is under way. Until it is
    /// [taken back](Self::reclaim) the replica must get no input but ticks, reads, flushes and changes in the state of
    /// its storage.
    pub fn grant(&mut self, now: Now) -> Option<Ownership> {
        self.checked(|replica| replica.try_grant(now))
    }

    fn try_grant(&mut self, now: Now) -> Option<Ownership> {
        if !self.may_read_alone() || !self.log.configuration().learners.is_empty() {
            return None;
        }
        let Role::Leader(leadership) = &self.role else {
            return None;
        };
        let goes_on =
            leadership.handover.is_none() && leadership.change.is_none() && !self.is_read_only;
        let last = self.log.last();
        // The owner's writes would not wait at a fence.
        let is_at_rest = self.records.is_empty()
            && leadership.fence.is_none()
            && self.undecided.is_empty()
            && self.applied == last
            && self.commit == last.index
            && self.appends.stored() == last.index
            && self.appends.outstanding_since_ms().is_none();
        (goes_on && is_at_rest && !self.is_clock_ahead(now)).then(|| Ownership {
            last,
            last_time_ms: self.log.last_time_ms(),
            clock: Reading::new(self.entry_time_ms(), self.now),
            random: Random::new(self.random.next()),
        })
    }

    /// Takes the ownership back: everything up to its last entry is applied.
    pub fn reclaim(&mut self, ownership: &Ownership) {
        self.checked(|replica| replica.continue_after(ownership));
    }

    fn continue_after(&mut self, ownership: &Ownership) {
        // Reads may have moved the replica's own clock meanwhile.
        let later = (self.clock).filter(|clock| clock.time_ms > ownership.clock.time_ms);
        self.clock = later.or(Some(ownership.clock));
        if ownership.last == self.applied {
            return;
        }
        self.log.go_on_after(ownership.last, ownership.last_time_ms);
        self.appends.replace(ownership.last.index);
        self.raise_commit(ownership.last.index);
        self.applying = ownership.last.index;
        self.applied = ownership.last;
        self.applied_time_ms = ownership.last_time_ms;
    }
}
