//! The number of hashes that have a field with a deadline, which INFO reports as `subexpiry`.
//!
//! It is kept in memory only, so it needs nothing of the store's format. When it is first asked for, a scan of a pinned state
//! counts the range's index of field deadlines, and every entry after that state adds its own change.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Records, WriteOp};
use trilith_store::sorted::{SortedMap, SortedSet};

use super::keyspace::{DATABASES, keys_of, split_field_deadline, split_key};
use crate::collection::{Home, Type};

/// A number of hashes for each database.
pub type HashCounts = [i64; DATABASES as usize];

/// What entries have added to the counts of a range.
#[derive(Clone, Debug, Default)]
pub(super) struct CountChange {
    range: u16,
    added: HashCounts,
    /// Whether a database was flushed, so that nothing earlier adds to its count.
    is_cleared: [bool; DATABASES as usize],
}

fn has_field_deadlines(meta: &Meta) -> bool {
    Type::has_field_deadlines(meta.value_type)
}

impl CountChange {
    /// The change that an entry makes; `None` if it leaves the index alone.
    pub fn of(
        range: u16,
        below: &dyn Records,
        changes: &Changes,
    ) -> Result<Option<Box<Self>>, Abort> {
        let moved = (changes.writes()).filter_map(|(place, _)| split_field_deadline(place));
        let hashes = SortedSet::from_vec(moved.collect());
        if hashes.is_empty() && !changes.has_range_deletes() {
            return Ok(None);
        }
        let mut change = Self {
            range,
            ..Self::default()
        };
        for (start, end) in changes.deleted_ranges() {
            for (database, is_cleared) in (0..).zip(&mut change.is_cleared) {
                *is_cleared |= (start..end).contains(&&keys_of(Home { range, database }).0[..]);
            }
        }
        // A later write to a key replaces an earlier one.
        let mut expires_after = BTreeMap::<&[u8], _>::new();
        for (place, action) in changes.writes() {
            if let WriteOp::DeleteRange(end) = action {
                for (key, after) in &mut expires_after {
                    Option::take_if(after, |_| (place..&end[..]).contains(key));
                }
            } else if let Some(hash) = split_key(place).filter(|hash| hashes.contains(hash)) {
                let expires = matches!(action, WriteOp::Put(_, meta) if has_field_deadlines(meta));
                expires_after.insert(place, Some((usize::from(hash.0), expires)));
            }
        }
        let written =
            || (expires_after.iter()).filter_map(|(&place, &after)| Some((place, after?)));
        below.prefetch_metas(&mut written().map(|(place, _)| Bytes::copy_from_slice(place)))?;
        for (place, (database, after)) in written() {
            let before = !change.is_cleared[database]
                && below.meta(place)?.as_ref().is_some_and(has_field_deadlines);
            change.added[database] += i64::from(after) - i64::from(before);
        }
        Ok(Some(Box::new(change)))
    }
}

/// The counts of the ranges whose scan has begun.
#[derive(Debug, Default)]
pub struct ExpiringHashes {
    is_on: AtomicBool,
    ranges: Mutex<SortedMap<u16, RangeCounts>>,
}

#[derive(Debug, Default)]
struct RangeCounts {
    /// What the scan has found; `None` until it ends.
    scanned: Option<HashCounts>,
    since_scan: CountChange,
}

impl ExpiringHashes {
    #[inline]
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// The counts of a range; `None` if it has to be scanned.
    pub fn of_range(&self, range: u16) -> Option<HashCounts> {
        let ranges = self.ranges.lock();
        let counts = ranges.get(&range)?;
        let (scanned, since) = (counts.scanned?, &counts.since_scan);
        Some(std::array::from_fn(|database| {
            match since.is_cleared[database] {
                true => since.added[database],
                false => since.added[database] + scanned[database],
            }
        }))
    }

    /// Begins to count a range. No entry may be applied between this and pinning the state to scan.
    pub fn begin(&self, range: u16) {
        self.is_on.store(true, Relaxed);
        self.ranges.lock().insert(range, RangeCounts::default());
    }

    /// Records what the scan has found, unless the range was replaced meanwhile.
    pub fn finish(&self, range: u16, scanned: HashCounts) {
        if let Some(counts) = self.ranges.lock().get_mut(&range) {
            counts.scanned = Some(scanned);
        }
    }

    /// Drops the counts of a range whose state was replaced.
    pub(super) fn forget(&self, range: u16) {
        self.ranges.lock().remove(&range);
    }

    pub(super) fn apply(&self, change: &CountChange) {
        let mut ranges = self.ranges.lock();
        let Some(RangeCounts { since_scan, .. }) = ranges.get_mut(&change.range) else {
            return;
        };
        for database in 0..usize::from(DATABASES) {
            if change.is_cleared[database] {
                (since_scan.added[database], since_scan.is_cleared[database]) = (0, true);
            }
            since_scan.added[database] += change.added[database];
        }
    }
}
