//! The deadline index, which the leader scans for expired keys.
//!
//! Each key is indexed at its deadline or earlier. A first deadline is indexed exactly. A deadline that replaces another is
//! likely to be replaced again, so it is indexed at the start of its *window*, and an extension within the window writes
//! nothing. An entry that becomes due early is moved to the exact deadline.
//!
//! Windows depend only on the key and the deadline, so a write finds the entry that it replaces without a lookup, and any
//! entries that it misses coincide.
//!
//! Most session refreshes therefore do not touch the index. Expired keys are deleted by a log entry, not by compaction
//! (`Policy::drops_expired`), which keeps key counts exact on every replica.

use bytes::Bytes;

use super::{State, is_alive};
use crate::collection::Namespace;
use crate::command::METERED_SINCE;
use crate::command::keyspace::{deadline_key, internal_key};
use trilith_store::abort::Abort;
use trilith_store::ranges::WriteOp;
use trilith_store::record::hash_key;

/// Window lengths, longest first. A deadline uses the longest that is at most half of its remaining TTL.
const WINDOWS_MS: [u64; 4] = [1 << 21, 1 << 17, 1 << 13, 1 << 9];
/// TTLs of at least this are indexed at their exact deadline, not at the start of a window: deleting a key leaves such an
/// early index entry in place until it is due.
const MAX_EARLY_ENTRY_MS: u64 = 24 * 60 * 60 * 1000;

/// The start of a deadline's window. The key's hash shifts its windows, so that keys do not all become due at once.
fn window_start(hash: u64, deadline_ms: u64, window_ms: u64) -> u64 {
    deadline_ms.saturating_sub(deadline_ms.wrapping_add(hash) & (window_ms - 1))
}

impl State<'_> {
    /// Moves a key's entry in the deadline index. A deadline of 0 has no entry.
    pub(super) fn move_deadline(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        old_ms: u64,
        new_ms: u64,
    ) {
        let mut indexed_ms = new_ms;
        if let Some(window_ms) = self.window_of(new_ms).filter(|_| old_ms != 0) {
            let hash = hash_key(key);
            let old_start_ms = window_start(hash, old_ms, window_ms);
            indexed_ms = window_start(hash, new_ms, window_ms);
            if old_start_ms != indexed_ms {
                self.remove_from_index(namespace, key, old_start_ms);
            } else if new_ms > old_ms {
                return;
            }
        }
        self.remove_from_index(namespace, key, old_ms);
        self.add_to_index(namespace, key, indexed_ms);
    }

    /// Processes due index entries. Returns the number of keys removed.
    pub(in crate::command) fn expire_all(&mut self, due: &[(u64, &[u8])]) -> Result<i64, Abort> {
        let mut removed = 0;
        for (index, &(indexed_ms, key)) in due.iter().enumerate() {
            let is_removed = self.expire(key, indexed_ms);
            if let Err(Abort::CacheMiss(_)) = is_removed {
                // Aborting once for each key would take quadratic time.
                self.prefetch_records(due[index..].iter().map(|&(_, key)| key))?;
            }
            removed += i64::from(is_removed?);
        }
        Ok(removed)
    }

    /// Processes the due index entry at `indexed_ms`. Returns whether the key was removed.
    ///
    /// Only the entry at the exact deadline removes a key. That must not depend on the rest of the index, which can differ
    /// on replay: a blind write does not read the deadline that it replaces.
    pub(in crate::command) fn expire(
        &mut self,
        key: &[u8],
        indexed_ms: u64,
    ) -> Result<bool, Abort> {
        let namespace = self.namespace(key);
        let present = self.record_meta(&internal_key(namespace, key))?;
        let deadline_ms = present.map_or(0, |meta| meta.deadline_ms);
        if deadline_ms != indexed_ms {
            self.remove_from_index(namespace, key, indexed_ms);
            if deadline_ms > indexed_ms
                && !self.is_indexed_after(namespace, key, deadline_ms, indexed_ms)?
            {
                self.add_to_index(namespace, key, deadline_ms);
            }
            return Ok(false);
        }
        let is_expired = !is_alive(deadline_ms, self.scope.now_ms);
        if is_expired {
            self.remove(namespace, key)?;
        }
        Ok(is_expired)
    }

    /// The length of a deadline's window, or `None` if the deadline must be indexed exactly.
    fn window_of(&self, deadline_ms: u64) -> Option<u64> {
        let ttl_ms = deadline_ms.saturating_sub(self.scope.now_ms);
        if self.scope.params.semantics < METERED_SINCE || ttl_ms >= MAX_EARLY_ENTRY_MS {
            return None;
        }
        (WINDOWS_MS.into_iter()).find(|window_ms| 2 * window_ms <= ttl_ms)
    }

    /// Whether a key with this deadline has an index entry later than `after_ms`, at any time that a write could choose.
    fn is_indexed_after(
        &self,
        namespace: Namespace,
        key: &[u8],
        deadline_ms: u64,
        after_ms: u64,
    ) -> Result<bool, Abort> {
        let hash = hash_key(key);
        let starts = WINDOWS_MS.map(|window_ms| window_start(hash, deadline_ms, window_ms));
        for at_ms in starts.into_iter().chain([deadline_ms]) {
            if at_ms > after_ms
                && (self.record_meta(&deadline_key(namespace, key, at_ms))?).is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn add_to_index(&mut self, namespace: Namespace, key: &[u8], at_ms: u64) {
        if at_ms != 0 {
            self.put_plain(&deadline_key(namespace, key, at_ms), Bytes::new());
            self.summary.record_due(at_ms);
        }
    }

    fn remove_from_index(&mut self, namespace: Namespace, key: &[u8], at_ms: u64) {
        if at_ms != 0 {
            (self.changes).write(&deadline_key(namespace, key, at_ms), WriteOp::Delete);
        }
    }
}
