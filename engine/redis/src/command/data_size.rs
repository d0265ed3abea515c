//! The logical size of the keys that a node holds, for a node that limits it.
//!
//! It is kept in memory only, so a node without a limit pays nothing. A scan of a pinned state measures each range once, and
//! every entry after that state adds its own growth. Until the scan ends the size is too low, never too high.
//!
//! A stored size would cost every write, even without a limit, and the store's sampled estimate of dead data lags by
//! many seconds. The size never affects the result of an entry: leaders enforce `max-data` by logging the keys that
//! they evict.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use parking_lot::Mutex;
use trilith_store::abort::Abort;
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Records, WriteOp};
use trilith_store::sorted::SortedMap;

use super::keyspace::{DATABASES, keys_of, split_key};
use crate::collection::{Home, Stored, Type};

/// What a record takes in an SSTable besides its internal key and its value.
const RECORD_BYTES: u64 = 13;

/// The size of a key whose record is `len` bytes long, or that together with its nodes.
pub fn key_size(internal_key: &[u8], len: u64, deadline_ms: u64) -> u64 {
    // The index of deadlines has the key once more.
    let records = 1 + u64::from(deadline_ms != 0);
    records * (internal_key.len() as u64 + RECORD_BYTES) + len
}

/// The size of a key in `records`; 0 if it has no record.
///
/// # Errors
/// Those of `records`.
pub fn stored_size(records: &dyn Records, internal_key: &[u8]) -> Result<u64, Abort> {
    match records.value_len(internal_key)? {
        Some((_, meta)) if Type::of(meta.value_type)?.1 => {
            let header = records.get(internal_key)?;
            header.map_or(Ok(0), |(bytes, meta)| {
                record_size(internal_key, bytes, meta)
            })
        }
        found => Ok(found.map_or(0, |(len, meta)| {
            key_size(internal_key, len, meta.deadline_ms)
        })),
    }
}

fn record_size(internal_key: &[u8], bytes: bytes::Bytes, meta: Meta) -> Result<u64, Abort> {
    let (_, is_large) = Type::of(meta.value_type)?;
    Ok(key_size(
        internal_key,
        Stored { bytes, is_large }.total_bytes(),
        meta.deadline_ms,
    ))
}

/// The size of one database in a range, or what an entry adds to it.
#[derive(Clone, Copy, Debug, Default)]
struct DatabaseSize {
    bytes: i64,
    /// Whether the bytes count from a flush, so that nothing earlier adds to them.
    is_cleared: bool,
}

type Sizes = [DatabaseSize; DATABASES as usize];

/// What an entry does to the size of its range.
#[derive(Clone, Debug)]
pub(super) struct SizeChange {
    range: u16,
    databases: Sizes,
}

impl SizeChange {
    /// `writes` has the last write to each key among `changes`.
    pub fn of(
        range: u16,
        below: &dyn Records,
        changes: &Changes,
        writes: &mut dyn Iterator<Item = (&[u8], &WriteOp)>,
    ) -> Result<Self, Abort> {
        let mut databases = Sizes::default();
        for (start, end) in changes.deleted_ranges() {
            for (database, size) in (0..).zip(&mut databases) {
                size.is_cleared |= (start..end).contains(&&keys_of(Home { range, database }).0[..]);
            }
        }
        while let Some((place, action)) = writes.next() {
            let Some((database, _)) = split_key(place) else {
                continue;
            };
            let size = &mut databases[usize::from(database)];
            if let WriteOp::Put(bytes, meta) = action {
                size.bytes += record_size(place, bytes.clone(), *meta)? as i64;
            }
            if !size.is_cleared {
                let before = stored_size(below, place);
                if let Err(Abort::CacheMiss(_)) = before {
                    // A halt for each key would take quadratic time.
                    let rest = writes
                        .map(|(place, _)| place)
                        .filter(|place| split_key(place).is_some());
                    below.prefetch_metas(&mut rest.map(bytes::Bytes::copy_from_slice))?;
                }
                size.bytes -= before? as i64;
            }
        }
        Ok(Self { range, databases })
    }
}

/// See the module.
#[derive(Debug, Default)]
pub struct DataSize {
    is_on: AtomicBool,
    total: AtomicI64,
    /// The ranges whose measurement has begun.
    ranges: Mutex<SortedMap<u16, Sizes>>,
}

impl DataSize {
    #[inline]
    pub(super) fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// The size of all ranges.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed).try_into().unwrap_or(0)
    }

    /// The size of a range; `None` if it has to be measured.
    pub fn of_range(&self, range: u16) -> Option<u64> {
        Some(sum(self.ranges.lock().get(&range)?).try_into().unwrap_or(0))
    }

    /// Begins to measure a range. No entry may be applied between this and pinning the state to scan.
    pub fn begin(&self, range: u16) {
        self.is_on.store(true, Relaxed);
        self.forget(range);
        self.ranges.lock().insert(range, Sizes::default());
    }

    /// Adds what the scan has found. Returns false if the pinned state of this database is of no more use.
    pub fn add_scanned(&self, home: Home, bytes: u64) -> bool {
        let mut ranges = self.ranges.lock();
        let size = ranges
            .get_mut(&home.range)
            .map(|sizes| &mut sizes[usize::from(home.database)]);
        let Some(size) = size.filter(|size| !size.is_cleared) else {
            return false;
        };
        size.bytes += bytes as i64;
        self.total.fetch_add(bytes as i64, Relaxed);
        true
    }

    /// Drops the size of a range, whose state was replaced or could not be read.
    pub fn forget(&self, range: u16) {
        if let Some(sizes) = self.ranges.lock().remove(&range) {
            self.total.fetch_sub(sum(&sizes), Relaxed);
        }
    }

    /// Drops all sizes, and stops keeping them.
    pub fn stop(&self) {
        if self.is_on.swap(false, Relaxed) {
            let mut ranges = self.ranges.lock();
            *ranges = SortedMap::new();
            self.total.store(0, Relaxed);
        }
    }

    pub(super) fn apply(&self, change: &SizeChange) {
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
