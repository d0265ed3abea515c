//! Commands about all keys. In cluster mode that means those of the ranges led here, and a client that wants all keys of
//! the cluster asks every node. In standalone mode every node answers for all keys, from its own replica.

mod explain;
mod scan;
pub mod scan_cache;
mod written_keys;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::cluster::messages::REQUEST_TIMEOUT_MS;
use super::response::{RETRY_TIMEOUT_MS, error_of_parts, into_reply};
use super::{
    Backlog, Caller, Cluster, Consistency, Env, Failure, Handles, Logs, Op, Rounds, Shards,
};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{META, NodeId, RangeId};
use crate::ring::node::{ForwardedRead, Said};
use crate::ring::replica::Replica;
use crate::ring::store::KeyBudget;
use trilith_redis::Mode;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{
    Command, Cursors, Reply, ReplyQuota, Type, bounded_payload, command_payload, pattern,
};
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};
use written_keys::KeyRecorder;

/// Keys that are read at a time, so that other tasks get their turn.
const KEYS_AT_ONCE: usize = 1_000;
/// Up to this many keys in a range, RANDOMKEY counts its way to one, which makes all equally likely. Beyond, it seeks.
const MAX_COUNTED_KEYS: u64 = 1_024;
/// The pause before the next attempt.
const RETRY_MS: u64 = 10;
/// How long another node has for a command that may read all keys.
const UNBOUNDED_SCAN_MS: u64 = 30_000;

/// Counts, scans and flushes keys.
pub struct Keyspace<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    rounds: Arc<Rounds<S, R>>,
    pub cursors: Mutex<Cursors>,
    key_recorder: Arc<KeyRecorder>,
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    pub fn new(handles: &Handles<S, R>, rounds: &Arc<Rounds<S, R>>) -> Self {
        let key_recorder = Arc::<KeyRecorder>::default();
        handles
            .env
            .store
            .commands()
            .add_listener(key_recorder.clone());
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            rounds: Arc::clone(rounds),
            cursors: Mutex::default(),
            key_recorder,
        }
    }

    pub async fn execute(&self, command: &Command, how: Consistency) -> Reply {
        match command.split_database() {
            // Members that know one database only know one command for both.
            (0, Command::FlushDb) if self.cluster.semantics() < 3 => {
                self.clear(&Command::FlushAll, how).await
            }
            (_, Command::FlushAll | Command::FlushDb) => self.clear(command, how).await,
            (database, Command::Explain { command, as_fields }) => {
                let command = command.clone().in_database(database);
                let explained = self.explain(&command, *as_fields).await;
                explained.unwrap_or_else(Reply::from)
            }
            _ => self.read_keys(command, how.level()).await,
        }
    }

    /// Counts or scans keys: at the node that issued the cursor, else here, else at a node whose replica is up to date.
    async fn read_keys(&self, command: &Command, level: ReadLevel) -> Reply {
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let mut tries = 0;
        loop {
            let mut elsewhere = match command.split_database().1 {
                Command::Scan(scan) => self.issuer_elsewhere(scan.cursor),
                _ => None,
            };
            if elsewhere.is_none() {
                let read = pin!(self.read_keys_here(command, level));
                let is_shared = || self.is_replicated();
                if let Some(Some(reply)) = self.env.unless_stalled(read, &is_shared).await {
                    return reply;
                }
                // In cluster mode, other nodes serve other keys.
                if self.env.mode == Mode::Standalone {
                    elsewhere = self.cluster.next_holder(0, tries);
                }
            }
            if let Some(node) = elsewhere
                && let Outcome::Done { reply, .. } = self.read_keys_at(node, command, level).await
            {
                return reply;
            }
            if self.env.is_overdue(deadline_ms) {
                return Failure::NoLeader.into();
            }
            tries += 1;
            self.env.sleep_ms(RETRY_MS).await;
        }
    }

    /// Whether other nodes serve the same keys.
    fn is_replicated(&self) -> bool {
        self.env.mode == Mode::Standalone && !self.cluster.is_single_node()
    }

    /// Has another node count or scan the keys that it serves.
    async fn read_keys_at(&self, to: NodeId, command: &Command, level: ReadLevel) -> Outcome {
        let timeout_ms = match command.split_database().1 {
            Command::Keys(_) | Command::ScanRange(_) => UNBOUNDED_SCAN_MS,
            _ => REQUEST_TIMEOUT_MS,
        };
        let read = |request| {
            Said::AskedToRead(ForwardedRead {
                request,
                range: 0,
                level,
                payload: command_payload(command),
            })
        };
        self.cluster.request(to, timeout_ms, read).await
    }

    /// Counts or scans the keys that this node serves. `None` if its replicas are not known to be as recent as `level`
    /// requires. Cluster mode does not confirm leadership, which would take a round of messages for every range.
    pub async fn read_keys_here(&self, command: &Command, level: ReadLevel) -> Option<Reply> {
        // Before the check, which would not cover a range that is won after it.
        let ranges = &self.shards.served();
        // Such a range may lack writes that its previous leader acknowledged.
        let is_taking_over = |it: &Replica| it.id() != META && it.is_taking_over();
        let is_current = match self.env.mode {
            Mode::Cluster => level == ReadLevel::Weak || !self.shards.any(is_taking_over),
            Mode::Standalone => self.logs.read_barrier(0, level).await.is_ok(),
        };
        if !is_current {
            return None;
        }
        let generation = self.shards.generation_of(0);
        let done = match command.split_database() {
            (database, Command::DbSize) => self.count_keys(ranges, database).await.map(Reply::Int),
            (database, Command::Scan(scan)) => self.scan(ranges, scan, database).await,
            (database, Command::Keys(glob)) => self.keys_matching(ranges, glob, database).await,
            (database, Command::RandomKey) => self.random_key(ranges, database).await,
            (database, Command::ScanRange(range)) => {
                let ranges = self.logs.clocks.times_of(ranges);
                self.env.store.in_order(range, &ranges, database).await
            }
            _ => Ok(Reply::error(
                "ERR this command cannot be routed in a cluster",
            )),
        };
        // A replica that was removed or replaced meanwhile may have lost its keys during the scan.
        let is_intact = self.env.mode == Mode::Cluster
            || (generation.is_some() && generation == self.shards.generation_of(0));
        is_intact.then(|| done.unwrap_or_else(Reply::from))
    }

    /// Whether a range with a replica here has no known leader.
    fn has_leaderless_range(&self) -> bool {
        let view = self.cluster.view();
        let mut ranges = (0..).zip(&view.led);
        ranges.any(|(range, &is_led)| {
            !is_led && self.shards.is_here(range) && !self.shards.leads(range)
        })
    }

    async fn clear(&self, command: &Command, how: Consistency) -> Reply {
        // During an election no node leads the range, so it would survive a flush that every node has confirmed.
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let is_electing = || self.has_leaderless_range();
        if !self.env.wait_while(deadline_ms, is_electing).await {
            return Failure::NoLeader.into();
        }
        let (ranges, bounds) = (self.shards.led(), self.cluster.bounds());
        let (mut backlog, mut ops) = (Backlog::new(false), Vec::new());
        backlog.begin_run(ranges.len(), Vec::new());
        for (index, range) in ranges.into_iter().enumerate() {
            let payload = || bounded_payload(command, bounds);
            match self.rounds.operation(range, command, bounds, payload) {
                Ok(op) => ops.push(Op { index, ..op }),
                Err(reply) => backlog.set(index, Ok(reply)),
            }
        }
        // Atomic on a single node, so that no crash, backup or archive has only a part of it.
        let is_atomic = self.cluster.is_single_node();
        ops.iter_mut().for_each(|op| op.continues = is_atomic);
        self.rounds
            .run(ops, how, &Caller::internal(), &mut backlog)
            .await;
        error_of_parts(command, &backlog.responses).map_or(Reply::OK, into_reply)
    }

    async fn count_keys(&self, ranges: &[RangeId], database: u8) -> Result<i64> {
        Ok(self.env.store.databases(ranges).await?[usize::from(database)].keys)
    }

    /// A key of random rank. The host's random numbers choose it: a read has no entry, and so no seed.
    async fn random_key(&self, ranges: &[RangeId], database: u8) -> Result<Reply> {
        let mut counts = Vec::with_capacity(ranges.len());
        for &range in ranges {
            counts.push(self.count_keys(&[range], database).await?.unsigned_abs());
        }
        let total = counts.iter().sum();
        let mut rank = self.env.runtime.seed().checked_rem(total).unwrap_or(0);
        // Ranges before that of the key are skipped by their counts.
        let first = counts.iter().position(|&keys| {
            let is_there = rank < keys;
            rank -= if is_there { 0 } else { keys };
            is_there
        });
        let (before, from) = ranges.split_at(first.unwrap_or(0));
        let ranges = self.logs.clocks.times_of(&[from, before].concat());
        let is_large = first.is_some_and(|first| counts[first] > MAX_COUNTED_KEYS);
        let key = match is_large {
            true => self.env.store.key_by_seeking(&ranges, database).await?,
            false => self.env.store.key_of_rank(&ranges, database, rank).await?,
        };
        Ok(key.map_or(Reply::Null, Reply::Bulk))
    }

    async fn keys_matching(&self, ranges: &[RangeId], glob: &[u8], database: u8) -> Result<Reply> {
        let (mut found, mut quota) = (Vec::new(), ReplyQuota::new(self.env.store.command_bytes()));
        for range in ranges.iter().map(|&range| range as u16) {
            let add = |key: Bytes, _| {
                if pattern::matches(glob, &key) {
                    let key = Reply::Bulk(key);
                    quota.charge(&key)?;
                    found.push(key);
                }
                Ok(())
            };
            let visited = self.try_for_each_key(Namespace { range, database }, glob, add);
            if let Err(refusal) = visited.await? {
                return Ok(refusal);
            }
        }
        Ok(Reply::Array(found))
    }

    /// Visits the live keys of a database in a range that may match a pattern, in order, until `visit` fails.
    async fn try_for_each_key<E>(
        &self,
        home: Namespace,
        glob: &[u8],
        mut visit: impl FnMut(Bytes, Type) -> Result<(), E>,
    ) -> Result<Result<(), E>> {
        let (store, prefix) = (&self.env.store, pattern::literal_prefix(glob));
        let (mut after, mut visited): (Option<Bytes>, _) = (None, Ok(()));
        loop {
            let visit = |key: &[u8], of| {
                if visited.is_ok() {
                    visited = visit(Bytes::copy_from_slice(key), of);
                }
            };
            let budget = &mut KeyBudget::of(KEYS_AT_ONCE);
            let from = (&prefix[..], after.as_deref());
            let now_ms = self.logs.time_of(home.range.into());
            after = store.keys(home, from, budget, now_ms, visit).await?;
            if after.is_none() || visited.is_err() {
                return Ok(visited);
            }
            yield_now(&self.env.runtime).await;
        }
    }
}
