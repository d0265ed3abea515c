//! SWAPDB. The database number is part of every internal key, so each value is copied to the other database.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{State, Stop};
use crate::command::{Command, Reply};
use trilith_store::abort::Abort;

impl State<'_> {
    /// Swaps two databases. `before` lists the keys of both, before any writes to this state.
    pub(super) fn swap(
        &mut self,
        command: &Command,
        pair: [u8; 2],
        before: &[Reply],
    ) -> Result<Reply, Abort> {
        let undo_point = self.begin(command.spec());
        let swapped = self.swap_all(pair, before);
        match swapped.inspect_err(|_| self.undo(undo_point)) {
            Ok(()) => Ok(Reply::OK),
            Err(Stop::Reply(reply)) => Ok(reply),
            Err(Stop::Abort(abort)) => Err(abort),
        }
    }

    fn swap_all(&mut self, pair: [u8; 2], before: &[Reply]) -> Result<(), Stop> {
        let mut keys = BTreeSet::new();
        for database in pair {
            self.select(database);
            // Aborting once for each key would take quadratic time.
            self.prefetch_keys(before.iter().filter_map(|key| match key {
                Reply::Bulk(key) => Some(&key[..]),
                _ => None,
            }))?;
            keys.extend(self.matching_keys(b"*", before)?);
        }
        for key in &keys {
            self.swap_key(pair, key)?;
            // Checks the quota, long before the copies could exhaust the memory.
            self.end(&Reply::Null)?;
        }
        Ok(())
    }

    fn swap_key(&mut self, [first, second]: [u8; 2], key: &Bytes) -> Result<(), Stop> {
        let mut taken = Vec::with_capacity(2);
        for (from, to) in [(first, second), (second, first)] {
            self.select(from);
            if let Some(value) = self.get(key)? {
                // The value can still be copied after this delete, because its chunks remain until they are swept.
                self.delete(key)?;
                taken.push((self.namespace(key), value, to));
            }
        }
        for (from, value, to) in taken {
            self.select(to);
            self.put_copy((from, key), value, key)?;
        }
        Ok(())
    }
}
