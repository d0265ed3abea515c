//! Counts keys by database, and removes all keys of one database or of all.

use bytes::Bytes;

use super::State;
use crate::collection::Home;
use crate::command::keyspace::{
    census_key, deadlines_of, field_deadlines_of, keys_of, nodes_of, split_key,
};
use crate::command::{Census, Command, Reply, SEMANTICS_0_3, events, pattern};
use trilith_store::abort::Abort;
use trilith_store::ranges::{Counts, WriteOp};
use trilith_store::sorted::SortedSet;

impl State<'_> {
    pub(super) fn census(&self, range: u16) -> Result<Census, Abort> {
        let record = self.record(&census_key(range))?;
        Ok(Census::decode(
            record.as_ref().map(|(bytes, _)| &bytes[..]),
        )?)
    }

    /// Returns the census as it is afterwards.
    pub(super) fn change_census(
        &mut self,
        range: u16,
        change: impl FnOnce(&mut Census),
    ) -> Result<Census, Abort> {
        let mut census = self.census(range)?;
        change(&mut census);
        self.put_plain(&census_key(range), census.encode());
        Ok(census)
    }

    /// An id that no large collection of the range has.
    ///
    /// Ids come from a counter per range and not from the log index, because an overlay does not yet know its entry's
    /// index.
    pub(super) fn new_id(&mut self, range: u16) -> Result<u64, Abort> {
        self.ends_blind_writes = true;
        Ok(self
            .change_census(range, |census| census.last_id += 1)?
            .last_id)
    }

    /// Changes the counts of a database.
    pub(super) fn count(&mut self, home: Home, change: Counts) -> Result<(), Abort> {
        let part = self.changes.part(home.range, home.database);
        part.counts = part.counts.plus(change);
        if home.database != 0 && change != Counts::default() {
            self.change_census(home.range, |census| {
                let counts = &mut census.counts[usize::from(home.database)];
                *counts = counts.plus(change);
            })?;
        }
        Ok(())
    }

    /// The counts of all databases of a range together.
    fn counts(&self, range: u16) -> Result<Counts, Abort> {
        let before = self.below.counts(range.into())?;
        Ok(before.plus(self.changes.counts(range.into())))
    }

    /// How many keys the database has, those that have expired and are yet to be removed included.
    pub(in crate::command) fn key_count(&self) -> Result<i64, Abort> {
        let keys = self.scope.ranges.clone().map(|range| {
            let databases = self.census(range)?.databases(self.counts(range)?);
            Ok(databases[usize::from(self.database)].keys)
        });
        keys.sum()
    }

    /// The reply of a scan, given its reply before anything was written. Only KEYS and SWAPDB have to see the
    /// writes.
    pub fn scanned(&mut self, command: &Command, before: Reply) -> Result<Reply, Abort> {
        let reply = match (command.unwrapped(), before) {
            ((database, Command::Keys(glob)), Reply::Array(before)) => {
                self.select(database);
                let keys = self.matching(glob, &before)?;
                Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
            }
            ((_, Command::SwapDatabases(pair)), Reply::Array(before)) => {
                self.swap(command, *pair, &before)?
            }
            (_, reply) => reply,
        };
        self.end(&reply)?;
        Ok(reply)
    }

    /// The keys that match, if `before` were the reply of KEYS before anything was written.
    pub(super) fn matching(&mut self, glob: &[u8], before: &[Reply]) -> Result<Vec<Bytes>, Abort> {
        let before = before.iter().filter_map(|key| match key {
            Reply::Bulk(key) => Some(key.clone()),
            _ => None,
        });
        let written = self
            .changes
            .writes()
            .filter_map(|(place, _)| split_key(place));
        let written = written
            .filter(|&(database, key)| database == self.database && pattern::matches(glob, key));
        let written = written.map(|(_, key)| Bytes::copy_from_slice(key));
        let mut found = Vec::new();
        for key in SortedSet::from_vec(written.chain(before).collect()) {
            if self.meta(&key)?.is_some() {
                found.push(key);
            }
        }
        Ok(found)
    }

    /// Removes every key of one database, or of all.
    pub(in crate::command) fn clear(&mut self, database: Option<u8>) -> Result<(), Abort> {
        if self.scope.bounds.semantics >= SEMANTICS_0_3 {
            events::put_flush(&mut self.changes.events, self.scope.ranges.start);
        }
        let mut cleared = Vec::new();
        for range in self.scope.ranges.clone() {
            let (all, census) = (self.counts(range)?, self.census(range)?);
            let gone =
                database.map_or(all, |database| census.databases(all)[usize::from(database)]);
            // Most ranges of a small store are empty, and some clients clear the store before each of their tests.
            if gone.keys == 0 {
                continue;
            }
            let mut home = Home { range, database: 0 };
            let only = database.filter(|_| gone.keys < all.keys);
            match only {
                Some(database) => {
                    home.database = database;
                    self.delete_between(&keys_of(home).0, &deadlines_of(home).1);
                    if census.has_field_deadlines(database) {
                        let (start, end) = field_deadlines_of(home);
                        self.delete_between(&start, &end);
                    }
                    if census.last_id > 0 {
                        self.delete_between(&nodes_of(home).0, &nodes_of(home).1);
                    }
                }
                None => self.clear_range(range, census.last_id)?,
            }
            cleared.push((range, only));
            self.count(home, Counts::default().minus(gone))?;
            events::put_clear(&mut self.changes.events, range);
        }
        self.changes.discard_journal(|part| {
            cleared.contains(&(part.range, None))
                || cleared.contains(&(part.range, Some(part.database)))
        });
        Ok(())
    }

    /// Removes all records of a range, whose newest large collection had this id.
    fn clear_range(&mut self, range: u16, last_id: u64) -> Result<(), Abort> {
        self.delete_between(&range.to_be_bytes(), &(range + 1).to_be_bytes());
        if last_id > 0 {
            // Ids are never used again: a sweep that is under way may still name them.
            self.change_census(range, |census| census.last_id = last_id)?;
        }
        Ok(())
    }

    fn delete_between(&mut self, start: &[u8], end: &[u8]) {
        self.changes
            .write(start, WriteOp::DeleteRange(Bytes::copy_from_slice(end)));
    }
}
