//! The index of deadlines, in which the leader finds expired keys.
//!
//! It lists each key at its deadline or earlier. A new deadline is listed exactly. One that replaces another is likely to
//! be replaced again, so it is listed at the start of its *window*, and an extension within the window writes nothing.
//! An entry that comes due early is moved to the exact deadline.
//!
//! Windows follow from the key and the deadline alone. So a write finds the entry that it replaces without a look-up, and
//! the entries that it misses coincide.
//!
//! Most refreshes of a session therefore leave the index alone. The keys that the leader finds are deleted by a log
//! entry, not by compaction (`Policy::drops_expired`), which keeps key counts exact on every replica.

use bytes::Bytes;

use super::{State, is_alive};
use crate::collection::Home;
use crate::command::METERED_SINCE;
use crate::command::keyspace::{deadline_key, internal_key};
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;
use trilith_store::record::hash_key;

/// The lengths of windows, longest first. A deadline takes the longest that is at most half of its distance.
const WINDOWS_MS: [u64; 4] = [1 << 21, 1 << 17, 1 << 13, 1 << 9];
/// A delete leaves an early entry until it is due, so more distant deadlines are listed exactly.
const MAX_EARLY_ENTRY_MS: u64 = 24 * 60 * 60 * 1000;

/// The start of a deadline's window. The key's hash shifts its windows, so that keys do not come due all at once.
fn window_start(hash: u64, deadline_ms: u64, window_ms: u64) -> u64 {
    deadline_ms.saturating_sub(deadline_ms.wrapping_add(hash) & (window_ms - 1))
}

impl State<'_> {
    /// Moves a key in the index; 0 is not in it.
    pub(super) fn move_deadline(&mut self, home: Home, key: &[u8], old_ms: u64, new_ms: u64) {
        let mut listed_ms = new_ms;
        if let Some(window_ms) = self.window_of(new_ms).filter(|_| old_ms != 0) {
            let hash = hash_key(key);
            let old_start_ms = window_start(hash, old_ms, window_ms);
            listed_ms = window_start(hash, new_ms, window_ms);
            if old_start_ms != listed_ms {
                self.unlist(home, key, old_start_ms);
            } else if new_ms > old_ms {
                return;
            }
        }
        self.unlist(home, key, old_ms);
        self.list(home, key, listed_ms);
    }

    /// Handles these entries, which are due. Returns the number of keys that it has removed.
    pub(in crate::command) fn expire_all(&mut self, due: &[(u64, &[u8])]) -> Result<i64, Abort> {
        let mut removed = 0;
        for (index, &(listed_ms, key)) in due.iter().enumerate() {
            let is_removed = self.expire(key, listed_ms);
            if let Err(Abort::CacheMiss(_)) = is_removed {
                // A halt for each key would take quadratic time.
                self.prefetch_records(due[index..].iter().map(|&(_, key)| key))?;
            }
            removed += i64::from(is_removed?);
        }
        Ok(removed)
    }

    /// Handles the entry at `listed_ms`, which is due. Returns whether it has removed the key.
    ///
    /// Only the entry at the exact deadline removes a key. That must not depend on the rest of the index, which can be
    /// different in replay: a blind write does not know the deadline that it replaces.
    pub(in crate::command) fn expire(&mut self, key: &[u8], listed_ms: u64) -> Result<bool, Abort> {
        let home = self.home(key);
        let present = self.record_meta(&internal_key(home, key))?;
        let deadline_ms = present.map_or(0, |meta| meta.deadline_ms);
        if deadline_ms != listed_ms {
            self.unlist(home, key, listed_ms);
            if deadline_ms > listed_ms
                && !self.is_listed_after(home, key, deadline_ms, listed_ms)?
            {
                self.list(home, key, deadline_ms);
            }
            return Ok(false);
        }
        let is_expired = !is_alive(deadline_ms, self.scope.now_ms);
        if is_expired {
            self.remove(home, key)?;
        }
        Ok(is_expired)
    }

    /// `None` for a deadline that has to be listed exactly.
    fn window_of(&self, deadline_ms: u64) -> Option<u64> {
        let distance_ms = deadline_ms.saturating_sub(self.scope.now_ms);
        if self.scope.bounds.semantics < METERED_SINCE || distance_ms >= MAX_EARLY_ENTRY_MS {
            return None;
        }
        (WINDOWS_MS.into_iter()).find(|window_ms| 2 * window_ms <= distance_ms)
    }

    /// Whether a key with this deadline has an entry later than `after_ms`, in any place where a write would put it.
    fn is_listed_after(
        &self,
        home: Home,
        key: &[u8],
        deadline_ms: u64,
        after_ms: u64,
    ) -> Result<bool, Abort> {
        let hash = hash_key(key);
        let starts = WINDOWS_MS.map(|window_ms| window_start(hash, deadline_ms, window_ms));
        for at_ms in starts.into_iter().chain([deadline_ms]) {
            if at_ms > after_ms && (self.record_meta(&deadline_key(home, key, at_ms))?).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn list(&mut self, home: Home, key: &[u8], at_ms: u64) {
        if at_ms != 0 {
            self.put_plain(&deadline_key(home, key, at_ms), Bytes::new());
            self.tally.note_due(at_ms);
        }
    }

    fn unlist(&mut self, home: Home, key: &[u8], at_ms: u64) {
        if at_ms != 0 {
            (self.changes).write(&deadline_key(home, key, at_ms), WriteOp::Delete);
        }
    }
}
