//! Counts and lists the keys of ranges.

use bytes::Bytes;

use super::{RangeStore, invalid_error};
use crate::ring::ids::RangeId;
use trilith_redis::collection::{Namespace, Type};
use trilith_redis::command::{
    DatabaseCounts, KeyRange, KeySnapshot, RangeMeta, Reply, ReplyQuota, internal_key, key_at_rank,
    keys_in_order, random_key_by_seeking, range_meta_key,
};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::db::{Range, Scan};
use trilith_store::random::Random;
use trilith_store::{Result, Runtime, Storage};

/// The limit on deleted or expired keys that a listing skips. In a script or transaction, a listing may block other writes.
const MAX_DEAD_KEYS: usize = 50_000;

/// The number of records that a key listing may still examine.
#[derive(Clone, Copy, Debug)]
pub struct KeyBudget {
    /// The remaining number of live keys.
    pub live: usize,
    /// The remaining number of deleted or expired keys.
    pub dead: usize,
    /// The remaining total length of live and dead keys.
    pub bytes: usize,
}

impl KeyBudget {
    /// Creates a budget for `live` live keys.
    pub fn new(live: usize) -> Self {
        Self {
            live,
            dead: (1_000 + 10 * live).min(MAX_DEAD_KEYS),
            bytes: 8 << 20,
        }
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// The number of keys per database in these ranges, including expired keys that are not removed yet. Waits until the
    /// keys written during WAL replay have been counted.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn database_counts(&self, ranges: &[RangeId]) -> Result<DatabaseCounts> {
        self.ranges().await_counts().await?;
        let mut sum = DatabaseCounts::default();
        for range in ranges.iter().filter_map(|&range| u16::try_from(range).ok()) {
            for (sum, counts) in sum.iter_mut().zip(self.database_counts_of(range).await?) {
                *sum = sum.plus(counts);
            }
        }
        Ok(sum)
    }

    async fn database_counts_of(&self, range: u16) -> Result<DatabaseCounts> {
        let ranges = self.ranges();
        let total = ranges.counts(range.into());
        let range_meta = self.range_meta(range).await?;
        // The apply lock may be unavailable for a long time while the disk is full.
        if range_meta == RangeMeta::default() || self.transient_error().is_some() {
            return Ok(range_meta.database_counts(total));
        }
        // The range's metadata record and its key counts are consistent only between entries.
        let _applying = ranges.begin_apply().await?;
        let range_meta = self.range_meta(range).await?;
        Ok(range_meta.database_counts(ranges.counts(range.into())))
    }

    pub(crate) async fn range_meta(&self, range: u16) -> Result<RangeMeta> {
        RangeMeta::decode(self.db().get(&range_meta_key(range)).await?.as_deref())
    }

    /// The number of keys in all ranges and databases, including expired keys that are not removed yet.
    pub fn dbsize(&self) -> u64 {
        self.commands().keys()
    }

    /// Visits the live keys that begin with `prefix` and follow `after`, in order and with their types. If the budget runs
    /// out, returns the last key that was examined.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn keys(
        &self,
        namespace: Namespace,
        (prefix, after): (&[u8], Option<&[u8]>),
        budget: &mut KeyBudget,
        now_ms: u64,
        mut visit: impl FnMut(&[u8], Type),
    ) -> Result<Option<Bytes>> {
        let mut bounds = Range::prefix(&internal_key(namespace, prefix));
        if let Some(key) = after.filter(|&key| key >= prefix) {
            if !key.starts_with(prefix) {
                return Ok(None);
            }
            bounds.start = Some([&internal_key(namespace, key)[..], &[0]].concat().into());
        }
        let snapshot = KeySnapshot::new(self.ranges());
        let mut keys = snapshot.scan((namespace, now_ms), bounds)?;
        while let Some((key, key_type)) = keys.next().await? {
            if let Some(key_type) = key_type {
                visit(key, key_type);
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

    /// Returns the reply to SCANRANGE for a database in these ranges. Each range is paired with its current time.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn scan_range(
        &self,
        keys: &KeyRange,
        ranges: &[(RangeId, u64)],
        database: u8,
    ) -> Result<Reply> {
        let quota = ReplyQuota::new(self.max_command_bytes());
        let snapshot = KeySnapshot::new(self.ranges());
        keys_in_order(keys, namespaces(ranges, database), quota, &snapshot).await
    }

    /// Returns the live key at `rank`, counting through the ranges in order, or the last key if `rank` is past the end.
    /// Each range is paired with its current time.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn key_of_rank(
        &self,
        ranges: &[(RangeId, u64)],
        database: u8,
        rank: u64,
    ) -> Result<Option<Bytes>> {
        let snapshot = KeySnapshot::new(self.ranges());
        key_at_rank(namespaces(ranges, database), rank, &snapshot).await
    }

    /// Returns a random live key from the first non-empty range. Each range is paired with its current time.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn random_key_by_seek(
        &self,
        ranges: &[(RangeId, u64)],
        database: u8,
    ) -> Result<Option<Bytes>> {
        let snapshot = KeySnapshot::new(self.ranges());
        for namespace in namespaces(ranges, database) {
            let rng = Random::new(self.db().runtime().seed());
            if let Some(key) = random_key_by_seeking(namespace, rng, &snapshot).await? {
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

fn namespaces(ranges: &[(RangeId, u64)], database: u8) -> Vec<(Namespace, u64)> {
    let namespace = |&(range, now_ms): &(RangeId, u64)| {
        let range = data_range_number(range).ok()?;
        Some((Namespace { range, database }, now_ms))
    };
    ranges.iter().filter_map(namespace).collect()
}

/// Converts the id of a data range to its 16-bit number.
pub(super) fn data_range_number(range: RangeId) -> Result<u16> {
    match u16::try_from(range) {
        Ok(number) if number < RANGE_COUNT => Ok(number),
        _ => Err(invalid_error("not a data range")),
    }
}
