//! The latest changes of keys, kept while some [reads are pending](super::PendingReads).
//!
//! False positives are possible, but false negatives are not.

use std::collections::VecDeque;

use trilith_redis::command::Author;

/// The number of changes that each shard keeps.
const MAX_CHANGES: usize = 512;

/// A logical time, which advances whenever pending reads begin. The first epoch is 1.
pub(super) type Epoch = u64;

/// The recent changes of one shard, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentChanges {
    changes: VecDeque<Change>,
    /// The last epoch for which some changes may be missing.
    incomplete_until: Epoch,
}

#[derive(Debug)]
struct Change {
    epoch: Epoch,
    hash: u64,
    author: Option<Author>,
}

impl RecentChanges {
    /// Records a change of the key with this hash.
    pub(super) fn record(&mut self, hash: u64, author: Option<Author>, epoch: Epoch) {
        // Merge consecutive changes of the same key, or a hot key would displace all others.
        (self.changes).pop_back_if(|last| (last.hash, last.author) == (hash, author));
        if self.changes.len() == MAX_CHANGES
            && let Some(oldest) = self.changes.pop_front()
        {
            self.incomplete_until = oldest.epoch;
        }
        self.changes.push_back(Change {
            epoch,
            hash,
            author,
        });
    }

    /// Treats every key as changed in `epoch`, and frees the memory.
    pub(super) fn record_all(&mut self, epoch: Epoch) {
        (self.changes, self.incomplete_until) = (VecDeque::new(), epoch);
    }

    /// Whether a key may have changed in the epoch `since` or later. The changes of `ignored` do not count.
    pub(super) fn contains(&self, hash: u64, since: Epoch, ignored: Option<Author>) -> bool {
        let newest_first = self.changes.iter().rev();
        let mut recent = newest_first.take_while(|change| change.epoch >= since);
        let is_ignored = |change: &Change| ignored.is_some() && change.author == ignored;
        self.incomplete_until >= since
            || recent.any(|change| change.hash == hash && !is_ignored(change))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_that_was_displaced_still_counts() {
        let mut recent = RecentChanges::default();
        recent.record(0, None, 1);
        assert!(recent.contains(0, 1, None) && !recent.contains(1, 1, None));
        (1..=MAX_CHANGES as u64).for_each(|hash| recent.record(hash, None, 2));
        assert!(recent.contains(0, 1, None) && !recent.contains(0, 2, None));
    }
}
