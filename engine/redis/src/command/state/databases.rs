//! Counts keys by database, and removes all keys of one database or of all.

use bytes::Bytes;

use super::State;
use crate::collection::Namespace;
use crate::command::keyspace::{
    chunk_bounds, deadline_index_bounds, events, field_deadline_index_bounds, key_record_bounds,
    range_meta_key, split_key,
};
use crate::command::{Command, RangeMeta, Reply, SEMANTICS_0_3, pattern};
use trilith_store::abort::Abort;
use trilith_store::ranges::{Counts, WriteOp};
use trilith_store::sorted::SortedSet;

impl State<'_> {
    pub(super) fn range_meta(&self, range: u16) -> Result<RangeMeta, Abort> {
        let record = self.record(&range_meta_key(range))?;
        let bytes = record.as_ref().map(|(bytes, _)| &bytes[..]);
        Ok(RangeMeta::decode(bytes)?)
    }

    /// Modifies a range's metadata record, and returns the result.
    pub(super) fn update_range_meta(
        &mut self,
        range: u16,
        change: impl FnOnce(&mut RangeMeta),
    ) -> Result<RangeMeta, Abort> {
        let mut range_meta = self.range_meta(range)?;
        change(&mut range_meta);
        self.put_plain(&range_meta_key(range), range_meta.encode());
        Ok(range_meta)
    }

    /// Allocates an id that no large collection in the range has.
    ///
    /// Ids come from a counter per range and not from the log index, because an overlay does not yet know its entry's
    /// index.
    pub(super) fn new_id(&mut self, range: u16) -> Result<u64, Abort> {
        self.ends_blind_writes = true;
        let range_meta = self.update_range_meta(range, |range_meta| range_meta.last_id += 1)?;
        Ok(range_meta.last_id)
    }

    /// Adds `change` to a database's key counts.
    pub(super) fn update_counts(
        &mut self,
        namespace: Namespace,
        change: Counts,
    ) -> Result<(), Abort> {
        let part = self.changes.group(namespace.range, namespace.database);
        part.counts = part.counts.plus(change);
        if namespace.database != 0 && change != Counts::default() {
            self.update_range_meta(namespace.range, |range_meta| {
                let counts = &mut range_meta.counts[usize::from(namespace.database)];
                *counts = counts.plus(change);
            })?;
        }
        Ok(())
    }

    /// The counts of all databases of a range together.
    fn counts(&self, range: u16) -> Result<Counts, Abort> {
        let before = self.records.counts(range.into())?;
        Ok(before.plus(self.changes.counts(range.into())))
    }

    /// The number of keys in the database, including expired keys that have not been removed yet.
    pub(in crate::command) fn key_count(&self) -> Result<i64, Abort> {
        let keys = self.scope.ranges.clone().map(|range| {
            let databases = self.range_meta(range)?.database_counts(self.counts(range)?);
            Ok(databases[usize::from(self.database)].keys)
        });
        keys.sum()
    }

    /// Completes a scan command, given its reply `before` any writes to this state. Only KEYS and SWAPDB have to see those
    /// writes.
    pub fn finish_scan(&mut self, command: &Command, before: Reply) -> Result<Reply, Abort> {
        let reply = match (command.split_database(), before) {
            ((database, Command::Keys(glob)), Reply::Array(before)) => {
                self.select(database);
                let keys = self.matching_keys(glob, &before)?;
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

    /// The live keys that match `glob`, given the reply of KEYS `before` any writes to this state.
    pub(super) fn matching_keys(
        &mut self,
        glob: &[u8],
        before: &[Reply],
    ) -> Result<Vec<Bytes>, Abort> {
        let before = before.iter().filter_map(|key| match key {
            Reply::Bulk(key) => Some(key.clone()),
            _ => None,
        });
        let written = self
            .changes
            .writes()
            .filter_map(|(record_key, _)| split_key(record_key));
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
        if self.scope.params.semantics >= SEMANTICS_0_3 {
            events::put_flush(&mut self.changes.events, self.scope.ranges.start);
        }
        let mut cleared = Vec::new();
        for range in self.scope.ranges.clone() {
            let (total, range_meta) = (self.counts(range)?, self.range_meta(range)?);
            let removed = database.map_or(total, |database| {
                range_meta.database_counts(total)[usize::from(database)]
            });
            // Most ranges of a small store are empty, and some clients clear the store before each of their tests.
            if removed.keys == 0 {
                continue;
            }
            let mut namespace = Namespace { range, database: 0 };
            let only_database = database.filter(|_| removed.keys < total.keys);
            match only_database {
                Some(database) => {
                    namespace.database = database;
                    let (start, _) = key_record_bounds(namespace);
                    self.delete_between(&start, &deadline_index_bounds(namespace).1);
                    if range_meta.has_field_deadlines(database) {
                        let (start, end) = field_deadline_index_bounds(namespace);
                        self.delete_between(&start, &end);
                    }
                    if range_meta.last_id > 0 {
                        self.delete_between(&chunk_bounds(namespace).0, &chunk_bounds(namespace).1);
                    }
                }
                None => self.clear_range(range, range_meta.last_id)?,
            }
            cleared.push((range, only_database));
            self.update_counts(namespace, Counts::default().minus(removed))?;
            events::put_clear(&mut self.changes.events, range);
        }
        self.changes.discard_journal(|part| {
            cleared.contains(&(part.range, None))
                || cleared.contains(&(part.range, Some(part.database)))
        });
        Ok(())
    }

    /// Removes all records of a range. `last_id` is the id of its newest large collection.
    fn clear_range(&mut self, range: u16, last_id: u64) -> Result<(), Abort> {
        self.delete_between(&range.to_be_bytes(), &(range + 1).to_be_bytes());
        if last_id > 0 {
            // Ids are never reused, because a sweep in progress may still refer to them.
            self.update_range_meta(range, |range_meta| range_meta.last_id = last_id)?;
        }
        Ok(())
    }

    fn delete_between(&mut self, start: &[u8], end: &[u8]) {
        self.changes
            .write(start, WriteOp::DeleteRange(Bytes::copy_from_slice(end)));
    }
}
