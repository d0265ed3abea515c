//! The number of hashes that have a field with a deadline, which INFO reports as `subexpiry`.
//!
//! The count is kept only in memory, so it does not affect the storage format. On the first request, a scan of a pinned
//! state counts the range's field deadline index, and every later entry adds its own delta.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Records, WriteOp};
use trilith_store::sorted::{SortedMap, SortedSet};

use super::{DATABASES, key_record_bounds, split_field_deadline, split_key};
use crate::collection::{Namespace, Type};

/// Hash counts, indexed by database.
pub type HashCounts = [i64; DATABASES as usize];

/// The change that entries have made to a range's counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct CountChange {
    range: u16,
    deltas: HashCounts,
    /// Per database: whether it was flushed, so that earlier counts must not be added.
    is_cleared: [bool; DATABASES as usize],
}

fn has_field_deadlines(meta: &Meta) -> bool {
    Type::has_field_deadlines(meta.value_type)
}

impl CountChange {
    /// Computes an entry's change, or returns `None` if the entry does not touch the field deadline index.
    pub fn compute(
        range: u16,
        base: &dyn Records,
        changes: &Changes,
    ) -> Result<Option<Box<Self>>, Abort> {
        let keys = changes.writes().map(|(key, _)| key);
        let hashes = SortedSet::from_vec(keys.filter_map(split_field_deadline).collect());
        if hashes.is_empty() && !changes.has_range_deletes() {
            return Ok(None);
        }
        let mut change = Self {
            range,
            ..Self::default()
        };
        for (start, end) in changes.deleted_ranges() {
            for (database, is_cleared) in (0..).zip(&mut change.is_cleared) {
                let (first, _) = key_record_bounds(Namespace { range, database });
                *is_cleared |= (start..end).contains(&&first[..]);
            }
        }
        // A later write to a key replaces an earlier one.
        let mut expires_after = BTreeMap::<&[u8], _>::new();
        for (record_key, op) in changes.writes() {
            if let WriteOp::DeleteRange(end) = op {
                for (key, after) in &mut expires_after {
                    Option::take_if(after, |_| (record_key..&end[..]).contains(key));
                }
            } else if let Some(hash) = split_key(record_key).filter(|hash| hashes.contains(hash)) {
                let expires = matches!(op, WriteOp::Put(_, meta) if has_field_deadlines(meta));
                expires_after.insert(record_key, Some((usize::from(hash.0), expires)));
            }
        }
        let written = expires_after
            .iter()
            .filter_map(|(&key, &after)| Some((key, after?)));
        base.prefetch_metas(&mut written.clone().map(|(key, _)| Bytes::copy_from_slice(key)))?;
        for (key, (database, after)) in written {
            let before = !change.is_cleared[database]
                && base.meta(key)?.as_ref().is_some_and(has_field_deadlines);
            change.deltas[database] += i64::from(after) - i64::from(before);
        }
        Ok(Some(Box::new(change)))
    }
}

/// Per-range counts of hashes with field deadlines, for the ranges whose scan has started.
#[derive(Debug, Default)]
pub struct ExpiringHashes {
    is_enabled: AtomicBool,
    ranges: Mutex<SortedMap<u16, RangeCounts>>,
}

#[derive(Debug, Default)]
struct RangeCounts {
    /// The scan's result, or `None` until the scan ends.
    scanned: Option<HashCounts>,
    since_scan: CountChange,
}

impl ExpiringHashes {
    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    /// Returns the counts of `range`, or `None` if it has not been scanned.
    pub fn range_counts(&self, range: u16) -> Option<HashCounts> {
        let ranges = self.ranges.lock();
        let counts = ranges.get(&range)?;
        let (scanned, since) = (counts.scanned?, &counts.since_scan);
        Some(std::array::from_fn(|database| {
            match since.is_cleared[database] {
                true => since.deltas[database],
                false => since.deltas[database] + scanned[database],
            }
        }))
    }

    /// Starts counting a range. No entry may be applied between this call and pinning the state to scan.
    pub fn begin(&self, range: u16) {
        self.is_enabled.store(true, Relaxed);
        self.ranges.lock().insert(range, RangeCounts::default());
    }

    /// Records the scan's result, unless the range was replaced in the meantime.
    pub fn finish(&self, range: u16, scanned: HashCounts) {
        if let Some(counts) = self.ranges.lock().get_mut(&range) {
            counts.scanned = Some(scanned);
        }
    }

    /// Discards the counts of a range whose state was replaced.
    pub(crate) fn invalidate(&self, range: u16) {
        self.ranges.lock().remove(&range);
    }

    pub(crate) fn apply(&self, change: &CountChange) {
        let mut ranges = self.ranges.lock();
        let Some(RangeCounts { since_scan, .. }) = ranges.get_mut(&change.range) else {
            return;
        };
        for database in 0..usize::from(DATABASES) {
            if change.is_cleared[database] {
                (since_scan.deltas[database], since_scan.is_cleared[database]) = (0, true);
            }
            since_scan.deltas[database] += change.deltas[database];
        }
    }
}
