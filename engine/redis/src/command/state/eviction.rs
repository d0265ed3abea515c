//! Applies the evictions that a range's leader has chosen.

use trilith_store::abort::Abort;

use super::State;
use crate::command::keyspace::internal_key;

impl State<'_> {
    /// Removes keys. A key that was chosen for its deadline stays if that has changed.
    pub(in crate::command) fn evict(&mut self, keys: &[(u64, &[u8])]) -> Result<(), Abort> {
        self.prefetch_records(keys.iter().map(|&(_, key)| key))?;
        for &(listed_ms, key) in keys {
            let home = self.home(key);
            let place = internal_key(home, key);
            let deadline_ms = self.record_meta(&place)?.map(|meta| meta.deadline_ms);
            if listed_ms != 0 && deadline_ms != Some(listed_ms) {
                // This only corrects the index, so that the entry is not chosen again.
                self.expire(key, listed_ms)?;
                continue;
            }

            if self.remove(home, key)? {
                self.notify_at(home, key, ('e', "evicted"), None);
                self.tally.evicted += 1;
            }
        }
        Ok(())
    }

    /// Has one halt load all these keys, without their long values.
    pub(super) fn prefetch_records<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<(), Abort> {
        let mut places = keys.map(|key| internal_key(self.home(key), key).to_vec().into());
        self.below.prefetch_metas(&mut places)
    }
}
