//! Applies the evictions that a range's leader has chosen.

use trilith_store::abort::Abort;

use super::State;
use crate::command::keyspace::internal_key;

impl State<'_> {
    /// Removes keys. A key that was chosen for its deadline is kept if the deadline has changed.
    pub(in crate::command) fn evict(&mut self, keys: &[(u64, &[u8])]) -> Result<(), Abort> {
        self.prefetch_records(keys.iter().map(|&(_, key)| key))?;
        for &(indexed_ms, key) in keys {
            let namespace = self.namespace(key);
            let record_key = internal_key(namespace, key);
            let deadline_ms = self.record_meta(&record_key)?.map(|meta| meta.deadline_ms);
            if indexed_ms != 0 && deadline_ms != Some(indexed_ms) {
                // The deadline changed, so this only corrects the index entry, which is then not chosen again.
                self.expire(key, indexed_ms)?;
                continue;
            }

            if self.remove(namespace, key)? {
                self.notify_at(namespace, key, ('e', "evicted"), None);
                self.summary.evicted_keys += 1;
            }
        }
        Ok(())
    }

    /// Loads the records of all `keys`, without their long values, with at most one abort.
    pub(super) fn prefetch_records<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
    ) -> Result<(), Abort> {
        let mut keys = keys.map(|key| internal_key(self.namespace(key), key).to_vec().into());
        self.records.prefetch_metas(&mut keys)
    }
}
