//! Commands about all keys. In cluster mode that means those of the ranges led here, and a client that wants all keys of
//! the cluster asks every node. In standalone mode every node answers for all keys, from its own replica.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::collection::Home;

use super::execute::{NO_LEADER, RETRY_TIMEOUT_MS};
use super::inner::Inner;
use super::scatter::error_of_parts;
use super::view::Consistency;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::{META, RangeId};
use crate::ring::replica::Replica;
use crate::ring::store::KeyBudget;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply, ReplyQuota, Type, pattern};
use trilith_store::task::yield_now;
use trilith_store::{Result, Runtime, Storage};

/// Keys that are read at a time, so that other tasks get their turn.
const KEYS_AT_ONCE: usize = 1_000;
/// Up to this many keys in a range, RANDOMKEY counts its way to one, which makes all equally likely. Beyond, it seeks.
const MAX_COUNTED_KEYS: u64 = 1_024;
/// The pause before the next attempt.
const RETRY_MS: u64 = 10;

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn execute_whole(
        self: &Arc<Self>,
        command: &Command,
        how: Consistency,
    ) -> Reply {
        match command.unwrapped() {
            // Members that know one database only know one command for both.
            (0, Command::ClearDatabase) if self.semantics() < 3 => {
                self.clear(&Command::Clear, how).await
            }
            (_, Command::Clear | Command::ClearDatabase) => self.clear(command, how).await,
            (database, Command::Explain { command, as_fields }) => {
                let command = command.clone().in_database(database);
                let explained = self.explain(&command, *as_fields).await;
                explained.unwrap_or_else(Reply::from)
            }
            _ => self.read_keys(command, how.level()).await,
        }
    }

    /// Counts or scans keys: at the node that issued the cursor, else here, else at a node whose replica is up to date.
    async fn read_keys(self: &Arc<Self>, command: &Command, level: ReadLevel) -> Reply {
        let deadline_ms = self.now_ms() + RETRY_TIMEOUT_MS;
        let mut tries = 0;
        loop {
            let mut elsewhere = match command.unwrapped().1 {
                Command::Scan(scan) => self.issuer_elsewhere(scan.cursor),
                _ => None,
            };
            if elsewhere.is_none() {
                if let Some(reply) = self.read_keys_here(command, level).await {
                    return reply;
                }
                // In cluster mode, other nodes serve other keys.
                if self.mode == Mode::Standalone {
                    elsewhere = self.next_holder(0, tries);
                }
            }
            if let Some(node) = elsewhere
                && let Outcome::Done { reply, .. } = self.read_keys_at(node, command, level).await
            {
                return reply;
            }
            if self.due_ms() >= deadline_ms || self.stop_reason().is_some() {
                return NO_LEADER;
            }
            tries += 1;
            self.sleep_ms(RETRY_MS).await;
        }
    }

    /// Counts or scans the keys that this node serves. `None` if its replicas are not known to be as recent as `level`
    /// requires. Cluster mode does not confirm leadership, which would take a round of messages for every range.
    pub(super) async fn read_keys_here(
        self: &Arc<Self>,
        command: &Command,
        level: ReadLevel,
    ) -> Option<Reply> {
        // Before the check, which would not cover a range that is won after it.
        let ranges = &self.served();
        let is_current = match self.mode {
            Mode::Cluster => level == ReadLevel::Weak || !self.is_taking_over(),
            Mode::Standalone => self.is_readable(0, level).await,
        };
        if !is_current {
            return None;
        }
        let generation = self.generation_of(0);
        let done = match command.unwrapped() {
            (database, Command::DbSize) => self.count_keys(ranges, database).await.map(Reply::Int),
            (database, Command::Scan(scan)) => self.scan(ranges, scan, database).await,
            (database, Command::Keys(glob)) => self.keys_matching(ranges, glob, database).await,
            (database, Command::RandomKey) => self.random_key(ranges, database).await,
            (database, Command::ScanRange(range)) => {
                let ranges = self.times_of(ranges);
                self.store.in_order(range, &ranges, database).await
            }
            _ => Ok(Reply::error(
                "ERR this command cannot be routed in a cluster",
            )),
        };
        // A replica that was removed or replaced meanwhile may have lost its keys during the scan.
        let is_intact = self.mode == Mode::Cluster
            || (generation.is_some() && generation == self.generation_of(0));
        is_intact.then(|| done.unwrap_or_else(Reply::from))
    }

    /// Identifies the state of a replica here. `None` if there is none, or while it is being replaced.
    pub(super) fn generation_of(&self, range: RangeId) -> Option<u64> {
        let status = self.store.ranges().status(range).ok()?;
        (!status.is_replacing && self.is_here(range)).then_some(status.generation)
    }

    /// The ranges that commands about all keys read on this node.
    pub(super) fn served(&self) -> Vec<RangeId> {
        match self.mode {
            Mode::Cluster => self.led(),
            Mode::Standalone => vec![0],
        }
    }

    /// Whether the replica on this node is as recent as a read requires. Waits for that, if it has a leader.
    pub(super) async fn is_readable(self: &Arc<Self>, range: RangeId, level: ReadLevel) -> bool {
        // Under exclusive ownership no other node votes, and every acknowledged write is applied.
        if self.local.has(range) && !matches!(level, ReadLevel::Strong { at_least: 2.. }) {
            return true;
        }
        let outcome = self.read_index(range, level).await;
        matches!(outcome, Outcome::Read { .. })
    }

    /// Whether a range of keys that is led here may lack writes that its previous leader acknowledged.
    fn is_taking_over(&self) -> bool {
        let is_behind = |replica: &Replica| replica.id() != META && replica.is_taking_over();
        (self.shards.iter()).any(|shard| shard.lock().node.ranges().any(is_behind))
    }

    /// Whether a range with a replica here has no known leader.
    fn has_leaderless_range(&self) -> bool {
        let view = self.view.load();
        let mut ranges = (0..).zip(&view.led);
        ranges.any(|(range, &is_led)| !is_led && self.is_here(range) && !self.leads(range))
    }

    async fn clear(self: &Arc<Self>, command: &Command, how: Consistency) -> Reply {
        // During an election no node leads the range, so it would survive a flush that every node has confirmed.
        let deadline_ms = self.now_ms() + RETRY_TIMEOUT_MS;
        while self.has_leaderless_range() {
            if self.due_ms() >= deadline_ms {
                return NO_LEADER;
            }
            self.sleep_ms(5).await;
        }
        let ranges = self.led();
        let mut replies: Vec<Option<Reply>> = vec![None; ranges.len()];
        let mut ops = Vec::with_capacity(ranges.len());
        for (place, range) in ranges.into_iter().enumerate() {
            match self.operation_on(range, place, command, self.bounds()) {
                Ok(op) => ops.push(op),
                Err(reply) => replies[place] = Some(reply),
            }
        }
        // Atomic on a lone node, so that no crash, backup or archive has only a part of it.
        let is_all = self.is_all();
        ops.iter_mut().for_each(|op| op.continues = is_all);
        self.run_ops(ops, how, &mut replies).await;
        let replies: Vec<Reply> = replies.into_iter().flatten().collect();
        error_of_parts(command, &replies).unwrap_or(Reply::OK)
    }

    async fn count_keys(&self, ranges: &[RangeId], database: u8) -> Result<i64> {
        Ok(self.store.databases(ranges).await?[usize::from(database)].keys)
    }

    /// A key of random rank. The host's random numbers choose it: a read has no entry, and so no seed.
    async fn random_key(&self, ranges: &[RangeId], database: u8) -> Result<Reply> {
        let mut counts = Vec::with_capacity(ranges.len());
        for &range in ranges {
            counts.push(self.count_keys(&[range], database).await?.unsigned_abs());
        }
        let mut rank = self
            .runtime
            .seed()
            .checked_rem(counts.iter().sum())
            .unwrap_or(0);
        // Ranges before that of the key are skipped by their counts.
        let first = counts.iter().position(|&keys| {
            let is_there = rank < keys;
            rank -= if is_there { 0 } else { keys };
            is_there
        });
        let (before, from) = ranges.split_at(first.unwrap_or(0));
        let ranges = self.times_of(&[from, before].concat());
        let is_large = first.is_some_and(|first| counts[first] > MAX_COUNTED_KEYS);
        let key = match is_large {
            true => self.store.key_by_seeking(&ranges, database).await?,
            false => self.store.key_of_rank(&ranges, database, rank).await?,
        };
        Ok(key.map_or(Reply::Null, Reply::Bulk))
    }

    async fn keys_matching(&self, ranges: &[RangeId], glob: &[u8], database: u8) -> Result<Reply> {
        let (mut found, mut quota) = (Vec::new(), ReplyQuota::new(self.store.command_bytes()));
        for &range in ranges {
            let add = |key: Bytes, _| {
                if pattern::matches(glob, &key) {
                    let key = Reply::Bulk(key);
                    quota.charge(&key)?;
                    found.push(key);
                }
                Ok(())
            };
            if let Err(refusal) = self.try_for_each_key(range, database, glob, add).await? {
                return Ok(refusal);
            }
        }
        Ok(Reply::Array(found))
    }

    /// Visits the live keys of a database in a range that may match a pattern, in order, until `visit` fails.
    pub(super) async fn try_for_each_key<E>(
        &self,
        range: RangeId,
        database: u8,
        glob: &[u8],
        mut visit: impl FnMut(Bytes, Type) -> Result<(), E>,
    ) -> Result<Result<(), E>> {
        let (home, prefix) = (
            Home {
                range: range as u16,
                database,
            },
            pattern::literal_prefix(glob),
        );
        let (mut after, mut visited): (Option<Bytes>, _) = (None, Ok(()));
        loop {
            let visit = |key: &[u8], of| {
                if visited.is_ok() {
                    visited = visit(Bytes::copy_from_slice(key), of);
                }
            };
            let budget = &mut KeyBudget::of(KEYS_AT_ONCE);
            after = self
                .store
                .keys(
                    home,
                    (&prefix, after.as_deref()),
                    budget,
                    self.time_of(range),
                    visit,
                )
                .await?;
            if after.is_none() || visited.is_err() {
                return Ok(visited);
            }
            yield_now(&self.runtime).await;
        }
    }
}
