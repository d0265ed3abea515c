//! Tracks the logical size of a node's keys, for enforcing `max-data`.
//!
//! The size is kept only in memory, so a node without a limit has no overhead. A scan of a pinned state measures each range
//! once, and every later entry adds its own delta. Until the scan ends, the size is an underestimate, never an
//! overestimate.
//!
//! A stored size would cost every write, even without a limit, and the store's sampled estimate of dead data lags by
//! many seconds. The size never affects the result of an entry: leaders enforce `max-data` by logging the keys that
//! they evict.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Records, WriteOp};
use trilith_store::sorted::SortedMap;

use super::{DATABASES, key_record_bounds, split_key};
use crate::collection::{Namespace, StoredValue, Type};

/// A record's overhead in an SSTable, in addition to its internal key and value.
const RECORD_OVERHEAD_BYTES: u64 = 13;

/// Returns the logical size of a key whose value, including any chunks, is `len` bytes long.
pub fn key_size(internal_key: &[u8], len: u64, deadline_ms: u64) -> u64 {
    // The deadline index holds a second copy of the key.
    let records = 1 + u64::from(deadline_ms != 0);
    records * (internal_key.len() as u64 + RECORD_OVERHEAD_BYTES) + len
}

/// Returns the logical size of a key in `records`, or 0 if it has no record.
///
/// # Errors
/// If reading from `records` fails or aborts.
pub fn stored_size(records: &dyn Records, internal_key: &[u8]) -> Result<u64, Abort> {
    match records.value_len(internal_key)? {
        None => Ok(0),
        Some((_, meta)) if Type::decode(meta.value_type)?.1 => match records.get(internal_key)? {
            None => Ok(0),
            Some((header, meta)) => record_size(internal_key, header, meta),
        },
        Some((len, meta)) => Ok(key_size(internal_key, len, meta.deadline_ms)),
    }
}

fn record_size(internal_key: &[u8], bytes: Bytes, meta: Meta) -> Result<u64, Abort> {
    let (_, is_large) = Type::decode(meta.value_type)?;
    let len = StoredValue { bytes, is_large }.total_bytes();
    Ok(key_size(internal_key, len, meta.deadline_ms))
}

/// The size of one database in a range, or an entry's change to that size.
#[derive(Clone, Copy, Debug, Default)]
struct DatabaseSize {
    bytes: i64,
    /// Whether `bytes` counts from a FLUSHDB or FLUSHALL, so that earlier sizes must not be added.
    is_cleared: bool,
}

type Sizes = [DatabaseSize; DATABASES as usize];

/// An entry's change to the size of its range.
#[derive(Clone, Debug)]
pub(crate) struct SizeChange {
    range: u16,
    databases: Sizes,
}

impl SizeChange {
    /// Computes the size change. `writes` yields the last write to each key in `changes`.
    pub fn compute(
        range: u16,
        base: &dyn Records,
        changes: &Changes,
        writes: &mut dyn Iterator<Item = (&[u8], &WriteOp)>,
    ) -> Result<Self, Abort> {
        let mut databases = Sizes::default();
        for (start, end) in changes.deleted_ranges() {
            for (database, size) in (0..).zip(&mut databases) {
                let (first, _) = key_record_bounds(Namespace { range, database });
                size.is_cleared |= (start..end).contains(&&first[..]);
            }
        }
        while let Some((key, op)) = writes.next() {
            let Some((database, _)) = split_key(key) else {
                continue;
            };
            let size = &mut databases[usize::from(database)];
            if let WriteOp::Put(bytes, meta) = op {
                size.bytes += record_size(key, bytes.clone(), *meta)? as i64;
            }
            if !size.is_cleared {
                let before = stored_size(base, key);
                if let Err(Abort::CacheMiss(_)) = before {
                    // Prefetch the remaining keys: aborting once per key would take quadratic time.
                    let rest = writes.filter_map(|(key, _)| split_key(key).and(Some(key)));
                    base.prefetch_metas(&mut rest.map(Bytes::copy_from_slice))?;
                }
                size.bytes -= before? as i64;
            }
        }
        Ok(Self { range, databases })
    }
}

/// The logical data size of a node, in total and per range and database.
#[derive(Debug, Default)]
pub struct DataSize {
    is_enabled: AtomicBool,
    total: AtomicI64,
    /// The ranges whose measurement has begun.
    ranges: Mutex<SortedMap<u16, Sizes>>,
}

impl DataSize {
    #[inline]
    pub(crate) fn is_enabled(&self) -> bool {
        self.is_enabled.load(Relaxed)
    }

    /// Returns the total size of all ranges.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed).try_into().unwrap_or(0)
    }

    /// Returns the size of `range`, or `None` if its measurement has not begun.
    pub fn range_size(&self, range: u16) -> Option<u64> {
        Some(sum(self.ranges.lock().get(&range)?).try_into().unwrap_or(0))
    }

    /// Starts measuring a range. No entry may be applied between this call and pinning the state to scan.
    pub fn begin(&self, range: u16) {
        self.is_enabled.store(true, Relaxed);
        self.invalidate(range);
        self.ranges.lock().insert(range, Sizes::default());
    }

    /// Adds bytes counted by the scan. Returns false if the scan's pinned state of this database is obsolete.
    pub fn add_scanned(&self, namespace: Namespace, bytes: u64) -> bool {
        let mut ranges = self.ranges.lock();
        let size = ranges
            .get_mut(&namespace.range)
            .map(|sizes| &mut sizes[usize::from(namespace.database)]);
        let Some(size) = size.filter(|size| !size.is_cleared) else {
            return false;
        };
        size.bytes += bytes as i64;
        self.total.fetch_add(bytes as i64, Relaxed);
        true
    }

    /// Discards the size of a range whose state was replaced or could not be read.
    pub fn invalidate(&self, range: u16) {
        if let Some(sizes) = self.ranges.lock().remove(&range) {
            self.total.fetch_sub(sum(&sizes), Relaxed);
        }
    }

    /// Discards all sizes and stops tracking.
    pub fn stop(&self) {
        if self.is_enabled.swap(false, Relaxed) {
            let mut ranges = self.ranges.lock();
            *ranges = SortedMap::new();
            self.total.store(0, Relaxed);
        }
    }

    pub(crate) fn apply(&self, change: &SizeChange) {
        if let Some(sizes) = self.ranges.lock().get_mut(&change.range) {
            let before = sum(sizes);
            for (size, change) in sizes.iter_mut().zip(change.databases) {
                match change.is_cleared {
                    true => *size = change,
                    false => size.bytes += change.bytes,
                }
            }
            self.total.fetch_add(sum(sizes) - before, Relaxed);
        }
    }
}

fn sum(sizes: &Sizes) -> i64 {
    sizes.iter().map(|size| size.bytes).sum()
}
