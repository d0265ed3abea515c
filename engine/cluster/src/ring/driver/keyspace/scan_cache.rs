//! Key scans for transactions and scripts.
//!
//! KEYS, SCANRANGE and RANDOMKEY may skip over any number of deleted or expired keys, which must not happen while other
//! writes are blocked. Each scan therefore first runs concurrently with writes. When the scan is repeated, its reply can
//! contain only the keys that the first run found and the keys [written since](WrittenKeys).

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

/// The maximum number of scan replies cached for one request.
const MAX_CACHED_SCANS: usize = 1024;
/// Above this many keys, looking up each result of a SCANRANGE is usually slower than scanning again.
const MAX_CHECKED_KEYS: usize = 50_000;

/// The cached scan replies of one request. Each reply is used at most once per run, so that two calls of RANDOMKEY differ.
#[derive(Default)]
pub struct ScanCache {
    written: Option<Arc<Mutex<WrittenKeys>>>,
    /// Replies from earlier runs that the current run has not used yet.
    unused: VecDeque<(Command, Vec<Bytes>)>,
    /// Replies of the current run.
    used: VecDeque<(Command, Vec<Bytes>)>,
    /// The total size of the current run's replies.
    used_bytes: u64,
}

/// The keys that an earlier scan found, and the keys written to its database since.
struct ScanCandidates {
    found: Vec<Bytes>,
    written: Vec<Bytes>,
}

impl ScanCache {
    /// Makes the last run's replies available for reuse. Called before each run.
    pub fn rewind(&mut self) {
        if !self.used.is_empty() {
            (self.unused, self.used_bytes) = (std::mem::take(&mut self.used), 0);
        }
    }

    /// Takes the candidate keys of a scan that has run before. Even if there are none, ensures that later writes are
    /// recorded.
    fn take(&mut self, command: &Command, recorder: &KeyRecorder) -> Option<ScanCandidates> {
        let (database, _) = command.split_database();
        let recording = self.written.as_ref();
        let Some(written) = recording.and_then(|keys| keys.lock().in_database(database)) else {
            *self = Self::default();
            self.written = Some(recorder.start_recording());
            return None;
        };
        let index = self.unused.iter().position(|(scan, _)| scan == command)?;
        let (_, found) = self.unused.remove(index)?;
        Some(ScanCandidates { found, written })
    }

    fn insert(&mut self, command: &Command, reply: &Reply, max_bytes: u64) {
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
    /// Returns the replies to the scans in a command or transaction, computed on the state before the command or
    /// transaction runs.
    pub async fn run_scans(
        &self,
        command: &Command,
        cache: &Mutex<ScanCache>,
    ) -> Result<Vec<Reply>, Reply> {
        let mut quota = ReplyQuota::new(self.env.store.max_command_bytes());
        let mut replies = Vec::new();
        cache.lock().rewind();
        for command in command.parts().iter().filter(|command| command.scans()) {
            let reply = Box::pin(self.scan_for_overlay(command, cache)).await;
            quota.charge(&reply)?;
            replies.push(reply);
        }
        Ok(replies)
    }

    /// Runs a command's scans before other writes are blocked. Also loads the keys found, because the command looks up each
    /// one when it runs.
    pub async fn prepare_scans(
        &self,
        command: &Command,
        cache: &Mutex<ScanCache>,
    ) -> Result<(), Reply> {
        self.run_scans(command, cache).await?;
        let scans = cache.lock().used.clone();
        // Read twice, because a full block cache admits a block only on its second read.
        for (scan, keys) in scans.iter().chain(&scans) {
            let keys = keys[..keys.len().min(MAX_CHECKED_KEYS)].to_vec();
            let (database, _) = scan.split_database();
            self.filter_existing(database, keys, usize::MAX).await?;
        }
        Ok(())
    }

    /// Scans the local state without a read barrier. The commit of the script or transaction later confirms that the state
    /// was current.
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
        let consistency = Consistency {
            weak: true,
            ..Consistency::default()
        };
        let (Command::Keys(_) | Command::ScanRange(_) | Command::RandomKey) =
            command.split_database().1
        else {
            return self.execute(command, consistency).await;
        };
        let candidates = cache.lock().take(command, &self.key_recorder);
        let cached = match candidates {
            Some(candidates) => self.rescan(command, candidates).await,
            None => Ok(None),
        };
        let level = consistency.read_level();
        let reply = match cached {
            Ok(Some(reply)) => reply,
            // Prefer a local scan: a remote reply cannot be combined with the writes that this node has recorded.
            Ok(None) => match self.read_keys_locally(command, level).await {
                Some(reply) => reply,
                None => return self.execute(command, consistency).await,
            },
            Err(error) => error.into(),
        };
        let max_bytes = self.env.store.max_command_bytes();
        cache.lock().insert(command, &reply, max_bytes);
        reply
    }

    /// Computes a scan's reply from its candidate keys, or returns `None` if they are not sufficient.
    async fn rescan(&self, command: &Command, candidates: ScanCandidates) -> Result<Option<Reply>> {
        let ScanCandidates { found, mut written } = candidates;
        let bulks = |keys: Vec<Bytes>| Reply::Array(keys.into_iter().map(Reply::Bulk).collect());
        match command.split_database() {
            // `State::finish_scan` drops the keys that no longer exist.
            (_, Command::Keys(glob)) => {
                written.retain(|key| pattern::matches(glob, key));
                Ok(Some(bulks(sorted_union(found, written))))
            }
            (database, Command::ScanRange(range)) if found.len() <= MAX_CHECKED_KEYS => {
                let keys = self.rescan_range(database, range, found, written).await?;
                Ok(keys.map(bulks))
            }
            (database, Command::RandomKey) => {
                let was_empty = found.is_empty();
                let keys = [found, written].concat();
                let key = self.filter_existing(database, keys, 1).await?.pop();
                Ok(key.map(Reply::Bulk).or(was_empty.then_some(Reply::Null)))
            }
            _ => Ok(None),
        }
    }

    async fn rescan_range(
        &self,
        database: u8,
        range: &KeyRange,
        found: Vec<Bytes>,
        mut written: Vec<Bytes>,
    ) -> Result<Option<Vec<Bytes>>> {
        let limit =
            (range.limit).map_or(usize::MAX, |limit| limit.try_into().unwrap_or(usize::MAX));
        // If the scan stopped at its limit, the keys beyond the last one found are unknown.
        let last = found.last().filter(|_| found.len() == limit).cloned();
        let is_beyond = |key: &Bytes, last: &Bytes| match range.is_reversed {
            true => key < last,
            false => key > last,
        };
        written.retain(|key| {
            range.contains(key) && !last.as_ref().is_some_and(|last| is_beyond(key, last))
        });
        let mut keys = sorted_union(found, written);
        if range.is_reversed {
            keys.reverse();
        }
        let keys = self.filter_existing(database, keys, limit).await?;
        Ok((last.is_none() || keys.len() == limit).then_some(keys))
    }

    /// The first `limit` of these keys that exist.
    async fn filter_existing(
        &self,
        database: u8,
        keys: Vec<Bytes>,
        limit: usize,
    ) -> Result<Vec<Bytes>> {
        let (snapshot, mut existing) = (KeySnapshot::new(self.env.store.ranges()), Vec::new());
        for key in keys {
            if existing.len() == limit {
                break;
            }
            let namespace = self.env.mode.namespace_of(database, &key);
            let at = (namespace, self.logs.time_of(namespace.range.into()));
            if snapshot
                .contains(at, &internal_key(namespace, &key))
                .await?
            {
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
