//! Keyspace-wide commands. In cluster mode they cover the ranges that this node leads, so a client must query every node to
//! see all keys. In standalone mode every node serves all keys from its own replica.

mod explain;
mod scan;
pub mod scan_cache;
mod written_keys;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::cluster::messages::REQUEST_TIMEOUT_MS;
use super::response::{RETRY_TIMEOUT_MS, into_reply, merge_part_errors};
use super::{
    Caller, Cluster, Consistency, Env, Failure, Handles, Logs, Op, Proposer, ResponseBuffer, Shards,
};
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{NodeId, RangeId};
use crate::ring::mux::{ForwardedRead, PeerMessage};
use crate::ring::replica::Replica;
use crate::ring::store::KeyBudget;
use trilith_redis::Mode;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{
    Command, Cursors, Reply, ReplyQuota, Type, command_payload, pattern, payload_with_params,
};
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};
use written_keys::KeyRecorder;

/// The number of keys read before yielding to other tasks.
const KEYS_PER_YIELD: usize = 1_000;
/// In a range with up to this many keys, RANDOMKEY selects by rank, which is uniform. In a larger range it seeks.
const MAX_UNIFORM_KEYS: u64 = 1_024;
const RETRY_DELAY_MS: u64 = 10;
/// The timeout of a forwarded command that may read all keys.
const FULL_SCAN_TIMEOUT_MS: u64 = 30_000;

const UNROUTABLE: Reply = Reply::error("ERR this command cannot be routed in a cluster");

/// Counts, scans and flushes keys.
pub struct Keyspace<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    shards: Arc<Shards<S, R>>,
    logs: Arc<Logs<S, R>>,
    proposer: Arc<Proposer<S, R>>,
    pub cursors: Mutex<Cursors>,
    key_recorder: Arc<KeyRecorder>,
}

impl<S: Storage, R: Runtime> Keyspace<S, R> {
    pub fn new(handles: &Handles<S, R>, proposer: &Arc<Proposer<S, R>>) -> Self {
        let key_recorder = Arc::<KeyRecorder>::default();
        let commands = handles.env.store.commands();
        commands.add_listener(key_recorder.clone());
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            shards: Arc::clone(&handles.shards),
            logs: Arc::clone(&handles.logs),
            proposer: Arc::clone(proposer),
            cursors: Mutex::default(),
            key_recorder,
        }
    }

    pub async fn execute(&self, command: &Command, consistency: Consistency) -> Reply {
        match command.split_database() {
            // Members without support for multiple databases have a single command for FLUSHDB and FLUSHALL.
            (0, Command::FlushDb) if self.cluster.semantics() < 3 => {
                self.clear(&Command::FlushAll, consistency).await
            }
            (_, Command::FlushAll | Command::FlushDb) => self.clear(command, consistency).await,
            (database, Command::Explain { command, as_fields }) => {
                let command = command.clone().in_database(database);
                let explained = self.explain(&command, *as_fields).await;
                explained.unwrap_or_else(Reply::from)
            }
            _ => self.read_keys(command, consistency.read_level()).await,
        }
    }

    /// Counts or scans keys on the node that issued the cursor, or else locally, or else on a node with an up-to-date
    /// replica.
    async fn read_keys(&self, command: &Command, level: ReadLevel) -> Reply {
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let mut tries = 0;
        loop {
            let mut remote_node = match command.split_database().1 {
                Command::Scan(scan) => self.remote_cursor_issuer(scan.cursor),
                _ => None,
            };
            if remote_node.is_none() {
                let read = pin!(self.read_keys_locally(command, level));
                let is_replicated = || self.is_replicated();
                if let Some(Some(reply)) = self.env.unless_stalled(read, &is_replicated).await {
                    return reply;
                }
                // In cluster mode, other nodes serve other keys.
                if self.env.mode == Mode::Standalone {
                    remote_node = self.cluster.next_candidate(0, tries);
                }
            }
            if let Some(node) = remote_node
                && let Outcome::Done { reply, .. } =
                    self.forward_key_read(node, command, level).await
            {
                return reply;
            }
            if self.env.is_overdue(deadline_ms) {
                return Failure::NoLeader.into();
            }
            tries += 1;
            self.env.sleep_ms(RETRY_DELAY_MS).await;
        }
    }

    /// Whether other nodes serve the same keys.
    fn is_replicated(&self) -> bool {
        self.env.mode == Mode::Standalone && !self.cluster.is_single_node()
    }

    /// Forwards a count or scan to another node, which runs it on the keys that it serves.
    async fn forward_key_read(&self, to: NodeId, command: &Command, level: ReadLevel) -> Outcome {
        let timeout_ms = match command.split_database().1 {
            Command::Keys(_) | Command::ScanRange(_) => FULL_SCAN_TIMEOUT_MS,
            _ => REQUEST_TIMEOUT_MS,
        };
        let read = |request| {
            PeerMessage::ReadRequest(ForwardedRead {
                request,
                range: 0,
                level,
                payload: command_payload(command),
            })
        };
        self.cluster.request(to, timeout_ms, read).await
    }

    /// Counts or scans the keys that this node serves. Returns `None` if its replicas may be staler than `level` allows. In
    /// cluster mode, leadership is not confirmed, because that would take a round of messages for every range.
    pub async fn read_keys_locally(&self, command: &Command, level: ReadLevel) -> Option<Reply> {
        if self.env.mode == Mode::Standalone {
            self.logs.read_barrier(0, level).await.ok()?;
        }
        let generation = self.shards.generation_of(0);
        let result = match command.split_database() {
            (database, Command::Scan(scan)) => {
                self.scan(scan, database, level).await.transpose()?
            }
            (database, command) => {
                let mut ranges = Vec::new();
                for range in self.env.mode.ranges() {
                    ranges.extend(self.serves(range, level)?.then_some(range));
                }
                self.read_ranges(&ranges, command, database).await
            }
        };
        // A replica that was removed or replaced meanwhile may have lost its keys during the scan.
        let is_intact = self.env.mode == Mode::Cluster
            || (generation.is_some() && generation == self.shards.generation_of(0));
        is_intact.then(|| result.unwrap_or_else(Reply::from))
    }

    /// Whether keyspace-wide commands read a range on this node. `None` if they must wait, because the node has just become
    /// the leader, and may not have applied writes that its predecessor acknowledged.
    fn serves(&self, range: RangeId, level: ReadLevel) -> Option<bool> {
        let check = |replica: &Replica| {
            let is_current = level == ReadLevel::Weak || !replica.is_applying_previous_terms();
            is_current.then(|| replica.is_leader())
        };
        match self.env.mode {
            Mode::Cluster => self.shards.inspect(range, check).unwrap_or(Some(false)),
            Mode::Standalone => Some(true),
        }
    }

    async fn read_ranges(
        &self,
        ranges: &[RangeId],
        command: &Command,
        database: u8,
    ) -> Result<Reply> {
        match command {
            Command::DbSize => self.count_keys(ranges, database).await.map(Reply::Int),
            Command::Keys(glob) => self.keys_matching(ranges, glob, database).await,
            Command::RandomKey => self.random_key(ranges, database).await,
            Command::ScanRange(range) => {
                let ranges = self.logs.clocks.times_of(ranges);
                self.env.store.scan_range(range, &ranges, database).await
            }
            _ => Ok(UNROUTABLE),
        }
    }

    /// Whether any range with a local replica has no known leader.
    fn has_leaderless_range(&self) -> bool {
        let view = self.cluster.view();
        let mut ranges = (0..).zip(&view.has_leader);
        ranges.any(|(range, &is_led)| {
            !is_led && self.shards.has_replica(range) && !self.shards.leads(range)
        })
    }

    async fn clear(&self, command: &Command, consistency: Consistency) -> Reply {
        // A range without a leader would survive a flush that every node has acknowledged, so wait for elections to finish.
        let deadline_ms = self.env.now_ms() + RETRY_TIMEOUT_MS;
        let is_electing = || self.has_leaderless_range();
        if !self.env.wait_while(deadline_ms, is_electing).await {
            return Failure::NoLeader.into();
        }
        let (ranges, params) = (self.shards.led_ranges(), self.cluster.apply_params());
        let (mut buffer, mut ops) = (ResponseBuffer::new(false), Vec::new());
        buffer.begin_group(ranges.len(), Vec::new());
        for (index, range) in ranges.into_iter().enumerate() {
            let payload = || payload_with_params(command, params);
            match self.proposer.operation(range, command, params, payload) {
                Ok(op) => ops.push(Op { index, ..op }),
                Err(reply) => buffer.set(index, Ok(reply)),
            }
        }
        // Atomic on a single node, so that no crash, backup or archive exposes a partial flush.
        let is_atomic = self.cluster.is_single_node();
        for op in &mut ops {
            op.is_atomic_with_next = is_atomic;
        }
        self.proposer
            .run(ops, consistency, &Caller::internal(), &mut buffer)
            .await;
        merge_part_errors(command, &buffer.responses).map_or(Reply::OK, into_reply)
    }

    async fn count_keys(&self, ranges: &[RangeId], database: u8) -> Result<i64> {
        Ok(self.env.store.database_counts(ranges).await?[usize::from(database)].keys)
    }

    /// Returns the key at a random position. The position comes from the host's random number generator, because a read has
    /// no log entry to supply a seed.
    async fn random_key(&self, ranges: &[RangeId], database: u8) -> Result<Reply> {
        let mut counts = Vec::with_capacity(ranges.len());
        for &range in ranges {
            counts.push(self.count_keys(&[range], database).await?.unsigned_abs());
        }
        let total = counts.iter().sum();
        let mut rank = self.env.runtime.seed().checked_rem(total).unwrap_or(0);
        // Find the range that contains the rank, by subtracting the key counts of earlier ranges.
        let first = counts.iter().position(|&keys| {
            let is_in_range = rank < keys;
            rank -= if is_in_range { 0 } else { keys };
            is_in_range
        });
        let (before, from) = ranges.split_at(first.unwrap_or(0));
        let ranges = self.logs.clocks.times_of(&[from, before].concat());
        let is_large = first.is_some_and(|first| counts[first] > MAX_UNIFORM_KEYS);
        let key = match is_large {
            true => self.env.store.random_key_by_seek(&ranges, database).await?,
            false => self.env.store.key_of_rank(&ranges, database, rank).await?,
        };
        Ok(key.map_or(Reply::Null, Reply::Bulk))
    }

    async fn keys_matching(&self, ranges: &[RangeId], glob: &[u8], database: u8) -> Result<Reply> {
        let mut quota = ReplyQuota::new(self.env.store.max_command_bytes());
        let mut found = Vec::new();
        for range in ranges.iter().map(|&range| range as u16) {
            let add = |key: Bytes, _| {
                if pattern::matches(glob, &key) {
                    let key = Reply::Bulk(key);
                    quota.charge(&key)?;
                    found.push(key);
                }
                Ok(())
            };
            let result = self.try_for_each_key(Namespace { range, database }, glob, add);
            if let Err(rejection) = result.await? {
                return Ok(rejection);
            }
        }
        Ok(Reply::Array(found))
    }

    /// Visits, in order, the live keys of `namespace` that may match `glob`, until `visit` fails.
    async fn try_for_each_key<E>(
        &self,
        namespace: Namespace,
        glob: &[u8],
        mut visit: impl FnMut(Bytes, Type) -> Result<(), E>,
    ) -> Result<Result<(), E>> {
        let (store, prefix) = (&self.env.store, pattern::literal_prefix(glob));
        let (mut after, mut result): (Option<Bytes>, _) = (None, Ok(()));
        loop {
            let visit = |key: &[u8], value_type| {
                if result.is_ok() {
                    result = visit(Bytes::copy_from_slice(key), value_type);
                }
            };
            let budget = &mut KeyBudget::new(KEYS_PER_YIELD);
            let from = (&prefix[..], after.as_deref());
            let now_ms = self.logs.time_of(namespace.range.into());
            after = store.keys(namespace, from, budget, now_ms, visit).await?;
            if after.is_none() || result.is_err() {
                return Ok(result);
            }
            yield_now(&self.env.runtime).await;
        }
    }
}
