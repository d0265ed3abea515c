//! The operations of the model test, and their keys and values.

use std::collections::BTreeMap;

use trilith::{Batch, Range};
use trilith_store::random::Random;

/// The number of key IDs.
pub const KEY_COUNT: u16 = 300;

/// A write operation. Keys and values are derived by [`key`] and [`value`].
#[derive(Clone, Debug)]
pub enum Write {
    Put {
        key_id: u16,
        len: u16,
        seed: u64,
    },
    PutWithTtl {
        key_id: u16,
        len: u16,
        seed: u64,
        ttl_ms: u64,
    },
    Delete {
        key_id: u16,
    },
    DeleteRange {
        start: u16,
        end: Option<u16>,
    },
    Batch(Vec<Write>),
}

/// One operation of the model test.
#[derive(Clone, Debug)]
pub enum Operation {
    Write(Write),
    /// Many consecutive writes, to fill memory.
    Fill {
        first: u16,
        count: u16,
        len: u16,
    },
    /// Concurrent puts, as a map from key ID to value length.
    ConcurrentPuts(BTreeMap<u16, u16>),
    /// A put whose future is dropped after one poll: key ID and value length.
    CancelledPut((u16, u16)),
    Get(u16),
    GetAll,
    Scan {
        range: Range,
        writes: Vec<Write>,
    },
    Snapshot,
    ReadSnapshot {
        index: usize,
        range: Range,
    },
    DropSnapshot(usize),
    AdvanceTime(u64),
    Flush,
    Compact,
    Sync,
    Checkpoint,
    Reopen {
        close: bool,
    },
    Verify,
}

/// Returns the key for an ID. Some keys are empty, long, prefixes of others, or at the end of the keyspace.
pub fn key(key_id: u16) -> Vec<u8> {
    match key_id % KEY_COUNT {
        0 => Vec::new(),
        1 => vec![0],
        2 => vec![0xff],
        3 => vec![0xff; 40],
        id if id % 16 == 4 => [&b"k/"[..], &[id as u8; 70], &id.to_be_bytes()].concat(),
        id if id % 16 == 5 => format!("k/{:02}", id % 20).into_bytes(),
        id => format!("k/{:02}/{id:03}", id % 20).into_bytes(),
    }
}

/// Returns a pseudorandom value, which is compressible if `seed` is even.
pub fn value(len: u16, seed: u64) -> Vec<u8> {
    let mut random = Random::new(seed);
    let symbols = if seed.is_multiple_of(2) { 4 } else { 256 };
    (0..len).map(|_| random.below(symbols) as u8).collect()
}

impl Write {
    /// Adds this write to `batch`. TTLs are relative to `now_ms`.
    pub fn add_to(&self, batch: &mut Batch, now_ms: u64) {
        match self {
            Self::Put { key_id, len, seed } => _ = batch.put(&key(*key_id), &value(*len, *seed)),
            Self::PutWithTtl {
                key_id,
                len,
                seed,
                ttl_ms,
            } => {
                batch.put_until(&key(*key_id), &value(*len, *seed), now_ms + ttl_ms);
            }
            Self::Delete { key_id } => _ = batch.delete(&key(*key_id)),
            Self::DeleteRange { start, end } => {
                batch.delete_range(&key(*start), end.map(key).as_deref());
            }
            Self::Batch(writes) => writes.iter().for_each(|write| write.add_to(batch, now_ms)),
        }
    }
}
