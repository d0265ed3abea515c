//! Scans of keys for transactions and scripts.
//!
//! KEYS, SCANRANGE and RANDOMKEY may pass any number of dead keys, which must not happen while other writes are held back. So
//! each scan first runs before that. When it is repeated, only the keys that it found and those that were
//! [written since](WrittenKeys) can be in its reply.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{
    Command, KeyRange, KeySnapshot, Reply, ReplyQuota, internal_key, pattern,
};
use trilith_store::sorted::sort_long;
use trilith_store::{Result, Runtime, Storage};

use super::Keyspace;
use super::written_keys::{KeyRecorder, WrittenKeys};
use crate::ring::driver::Consistency;

/// A request keeps the replies to this many scans.
const MAX_CACHED_SCANS: usize = 1024;
/// Looking up more keys of a SCANRANGE would usually take longer than scanning again.
const MAX_CHECKED_KEYS: usize = 50_000;

/// The replies to the scans of one request. Each serves once in a run, so that two calls of RANDOMKEY differ.
#[derive(Default)]
pub struct ScanCache {
    written: Option<Arc<Mutex<WrittenKeys>>>,
    /// From earlier runs.
    unused: VecDeque<(Command, Vec<Bytes>)>,
    /// From this run.
    used: VecDeque<(Command, Vec<Bytes>)>,
    /// The size of the replies of this run.
    used_bytes: u64,
}

/// What a scan has found earlier, and the keys of its database that were written since.
struct Candidates {
    found: Vec<Bytes>,
    written: Vec<Bytes>,
}

impl ScanCache {
    /// Called before each run.
    pub fn rewind(&mut self) {
        if !self.used.is_empty() {
            (self.unused, self.used_bytes) = (std::mem::take(&mut self.used), 0);
        }
    }

    /// The candidates for a scan, if it has run before. Either way, later writes are recorded.
    fn take(&mut self, command: &Command, recorder: &KeyRecorder) -> Option<Candidates> {
        let recording = self.written.as_ref();
        let Some(written) =
            recording.and_then(|keys| keys.lock().in_database(command.split_database().0))
        else {
            *self = Self::default();
            self.written = Some(recorder.record());
            return None;
        };
        let index = self.unused.iter().position(|(scan, _)| scan == command)?;
        let (_, found) = self.unused.remove(index)?;
        Some(Candidates { found, written })
    }

    fn keep(&mut self, command: &Command, reply: &Reply, max_bytes: u64) {
        let items = match reply {
            Reply::Array(items) => &items[..],
            Reply::Bulk(_) | Reply::Null => std::slice::from_ref(reply),
            _ => return,
        };
        self.used_bytes += reply.logical_bytes();
        if self.used_bytes <= max_bytes && self.used.len() < MAX_CACHED_SCANS {
            let keys = items.iter().filter_map(|item| match item {
                Reply::Bulk(key) => Some(key.clone()),
                _ => None,
            });
            self.used.push_back((command.clone(), keys.collect()));
        }
    }
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    /// The replies to a command that scans keys, or to those in a transaction, as the keys are before it.
    pub async fn scans_of(
        &self,
        command: &Command,
        cache: &Mutex<ScanCache>,
    ) -> Result<Vec<Reply>, Reply> {
        let (mut replies, mut quota) =
            (Vec::new(), ReplyQuota::new(self.env.store.command_bytes()));
        cache.lock().rewind();
        for command in command.parts().iter().filter(|command| command.scans()) {
            let reply = Box::pin(self.scan_for_overlay(command, cache)).await;
            quota.charge(&reply)?;
            replies.push(reply);
        }
        Ok(replies)
    }

    /// Runs the scans of a command before other writes are held back. Loads the keys that they find, because running the
    /// command looks each one up.
    pub async fn prepare_scans(
        &self,
        command: &Command,
        cache: &Mutex<ScanCache>,
    ) -> Result<(), Reply> {
        self.scans_of(command, cache).await?;
        let scans = cache.lock().used.clone();
        // A full block cache admits a block at its second read.
        for (scan, keys) in scans.iter().chain(&scans) {
            let keys = keys[..keys.len().min(MAX_CHECKED_KEYS)].to_vec();
            self.existing(scan.split_database().0, keys, usize::MAX)
                .await?;
        }
        Ok(())
    }

    /// Scans the keys as they are here. Whatever commits the overlay confirms that they were the newest.
    pub async fn scan_for_overlay(&self, command: &Command, cache: &Mutex<ScanCache>) -> Reply {
        let Command::SwapDatabases(pair) = command else {
            return self.scan_with_cache(command, cache).await;
        };
        let mut keys = Vec::new();
        for &database in pair {
            let all = Command::Keys(Bytes::from_static(b"*")).in_database(database);
            match self.scan_with_cache(&all, cache).await {
                Reply::Array(more) => keys.extend(more),
                error => return error,
            }
        }
        Reply::Array(keys)
    }

    async fn scan_with_cache(&self, command: &Command, cache: &Mutex<ScanCache>) -> Reply {
        let how = Consistency {
            weak: true,
            ..Consistency::default()
        };
        let (Command::Keys(_) | Command::ScanRange(_) | Command::RandomKey) =
            command.split_database().1
        else {
            return self.execute(command, how).await;
        };
        let candidates = cache.lock().take(command, &self.key_recorder);
        let repeated = match candidates {
            Some(candidates) => self.scan_among(command, candidates).await,
            None => Ok(None),
        };
        let reply = match repeated {
            Ok(Some(reply)) => reply,
            // A reply from another node would say nothing about the writes that this one has recorded.
            Ok(None) => match self.read_keys_here(command, how.level()).await {
                Some(reply) => reply,
                None => return self.execute(command, how).await,
            },
            Err(error) => error.into(),
        };
        cache
            .lock()
            .keep(command, &reply, self.env.store.command_bytes());
        reply
    }

    /// The reply to a scan, if its candidates decide it.
    async fn scan_among(&self, command: &Command, candidates: Candidates) -> Result<Option<Reply>> {
        let Candidates { found, mut written } = candidates;
        let bulks = |keys: Vec<Bytes>| Reply::Array(keys.into_iter().map(Reply::Bulk).collect());
        match command.split_database() {
            // `State::finish_scan` drops those that no longer exist.
            (_, Command::Keys(glob)) => {
                written.retain(|key| pattern::matches(glob, key));
                Ok(Some(bulks(sorted_union(found, written))))
            }
            (database, Command::ScanRange(range)) if found.len() <= MAX_CHECKED_KEYS => Ok(self
                .range_among(database, range, found, written)
                .await?
                .map(bulks)),
            (database, Command::RandomKey) => {
                let was_empty = found.is_empty();
                let key = self
                    .existing(database, [found, written].concat(), 1)
                    .await?
                    .pop();
                Ok(key.map(Reply::Bulk).or(was_empty.then_some(Reply::Null)))
            }
            _ => Ok(None),
        }
    }

    async fn range_among(
        &self,
        database: u8,
        range: &KeyRange,
        found: Vec<Bytes>,
        mut written: Vec<Bytes>,
    ) -> Result<Option<Vec<Bytes>>> {
        let limit = range
            .limit
            .map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX));
        // Nothing is known of the keys beyond the one at which the limit has ended the scan.
        let last = found.last().filter(|_| found.len() == limit).cloned();
        let is_beyond = |key: &Bytes, last: &Bytes| {
            if range.is_reversed {
                key < last
            } else {
                key > last
            }
        };
        written.retain(|key| {
            range.contains(key) && !last.as_ref().is_some_and(|last| is_beyond(key, last))
        });
        let mut keys = sorted_union(found, written);
        if range.is_reversed {
            keys.reverse();
        }
        let keys = self.existing(database, keys, limit).await?;
        Ok((last.is_none() || keys.len() == limit).then_some(keys))
    }

    /// The first `limit` of these keys that exist.
    async fn existing(&self, database: u8, keys: Vec<Bytes>, limit: usize) -> Result<Vec<Bytes>> {
        let (snapshot, mut existing) = (KeySnapshot::new(self.env.store.ranges()), Vec::new());
        for key in keys {
            if existing.len() == limit {
                break;
            }
            let home = self.env.mode.namespace_of(database, &key);
            let at = (home, self.logs.time_of(home.range.into()));
            if snapshot.contains(at, &internal_key(home, &key)).await? {
                existing.push(key);
            }
        }
        Ok(existing)
    }
}

fn sorted_union(mut keys: Vec<Bytes>, mut more: Vec<Bytes>) -> Vec<Bytes> {
    keys.append(&mut more);
    sort_long(&mut keys, Ord::cmp);
    keys.dedup();
    keys
}
