//! Counts and lists the keys of ranges.

use bytes::Bytes;

use super::{RangeStore, invalid};
use crate::ring::ids::RangeId;
use trilith_redis::collection::{Namespace, Type};
use trilith_redis::command::{
    Census, DatabaseCounts, KeyRange, KeySnapshot, Reply, ReplyQuota, census_key, internal_key,
    key_at_rank, keys_in_order, random_key_by_seeking,
};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::db::{Range, Scan};
use trilith_store::random::Random;
use trilith_store::{Result, Runtime, Storage};

/// A listing passes no more dead keys than this. Other writes may be waiting for its script or transaction.
const MAX_DEAD_KEYS: usize = 50_000;

/// How many more records a listing of keys may examine.
#[derive(Clone, Copy, Debug)]
pub struct KeyBudget {
    /// Live keys.
    pub live: usize,
    /// Deleted and expired ones.
    pub dead: usize,
    /// The length of both.
    pub bytes: usize,
}

impl KeyBudget {
    /// The budget for so many live keys.
    pub fn of(live: usize) -> Self {
        Self {
            live,
            dead: (1_000 + 10 * live).min(MAX_DEAD_KEYS),
            bytes: 8 << 20,
        }
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// How many keys each database has in these ranges, those that have expired and are yet to be removed included.
    /// Waits until those that were written while the log was replayed are counted.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn databases(&self, ranges: &[RangeId]) -> Result<DatabaseCounts> {
        self.ranges().await_counts().await?;
        let mut sum = DatabaseCounts::default();
        for range in ranges.iter().filter_map(|&range| u16::try_from(range).ok()) {
            for (sum, counts) in sum.iter_mut().zip(self.databases_of(range).await?) {
                *sum = sum.plus(counts);
            }
        }
        Ok(sum)
    }

    async fn databases_of(&self, range: u16) -> Result<DatabaseCounts> {
        let ranges = self.ranges();
        let all = ranges.counts(range.into());
        let census = self.census(range).await?;
        // While the disk is full, the task that applies may wait for a long time.
        if census == Census::default() || self.trouble().is_some() {
            return Ok(census.database_counts(all));
        }
        // The two agree between entries only.
        let _applying = ranges.begin_apply().await?;
        Ok(self
            .census(range)
            .await?
            .database_counts(ranges.counts(range.into())))
    }

    pub(crate) async fn census(&self, range: u16) -> Result<Census> {
        Census::decode(self.db().get(&census_key(range)).await?.as_deref())
    }

    /// How many keys there are in all ranges and databases, those that have expired and are yet to be removed included.
    pub fn dbsize(&self) -> u64 {
        self.commands().keys()
    }

    /// Visits the live keys that begin with `prefix` and follow `after`, in order and with their types. If that exhausts the
    /// budget, returns the last key that was examined.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn keys(
        &self,
        home: Namespace,
        (prefix, after): (&[u8], Option<&[u8]>),
        budget: &mut KeyBudget,
        now_ms: u64,
        mut visit: impl FnMut(&[u8], Type),
    ) -> Result<Option<Bytes>> {
        let mut bounds = Range::prefix(&internal_key(home, prefix));
        if let Some(key) = after.filter(|&key| key >= prefix) {
            if !key.starts_with(prefix) {
                return Ok(None);
            }
            bounds.start = Some([&internal_key(home, key)[..], &[0]].concat().into());
        }
        let snapshot = KeySnapshot::new(self.ranges());
        let mut keys = snapshot.scan((home, now_ms), bounds)?;
        while let Some((key, of)) = keys.next().await? {
            if let Some(of) = of {
                visit(key, of);
                budget.live = budget.live.saturating_sub(1);
            } else {
                budget.dead = budget.dead.saturating_sub(1);
            }
            budget.bytes = budget.bytes.saturating_sub(key.len());
            if budget.live.min(budget.dead).min(budget.bytes) == 0 {
                return Ok(Some(Bytes::copy_from_slice(key)));
            }
        }
        Ok(None)
    }

    /// The reply of SCANRANGE for a database in these ranges, each at its own time.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn in_order(
        &self,
        keys: &KeyRange,
        ranges: &[(RangeId, u64)],
        database: u8,
    ) -> Result<Reply> {
        let quota = ReplyQuota::new(self.command_bytes());
        let snapshot = KeySnapshot::new(self.ranges());
        keys_in_order(keys, homes(ranges, database), quota, &snapshot).await
    }

    /// The live key of this rank, counted through the ranges one after the other, each at its own time; the last one if
    /// there are fewer.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn key_of_rank(
        &self,
        ranges: &[(RangeId, u64)],
        database: u8,
        rank: u64,
    ) -> Result<Option<Bytes>> {
        let snapshot = KeySnapshot::new(self.ranges());
        key_at_rank(homes(ranges, database), rank, &snapshot).await
    }

    /// A random live key of the first of these ranges that has any, each at its own time.
    ///
    /// # Errors
    /// Those of storage.
    pub async fn key_by_seeking(
        &self,
        ranges: &[(RangeId, u64)],
        database: u8,
    ) -> Result<Option<Bytes>> {
        let snapshot = KeySnapshot::new(self.ranges());
        for home in homes(ranges, database) {
            let random = Random::new(self.db().runtime().seed());
            if let Some(key) = random_key_by_seeking(home, random, &snapshot).await? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Scans all records, expired ones included.
    pub(super) fn scan(&self, range: Range) -> Result<Scan<S, R>> {
        self.ranges().pin().scan(range)
    }
}

fn homes(ranges: &[(RangeId, u64)], database: u8) -> Vec<(Namespace, u64)> {
    let home = |&(range, now_ms): &(RangeId, u64)| {
        let range = number_of(range).ok()?;
        Some((Namespace { range, database }, now_ms))
    };
    ranges.iter().filter_map(home).collect()
}

/// The number of a range that has keys.
pub(super) fn number_of(range: RangeId) -> Result<u16> {
    let number = u16::try_from(range)
        .ok()
        .filter(|&range| range < RANGE_COUNT);
    number.ok_or_else(|| invalid("not a data range"))
}
