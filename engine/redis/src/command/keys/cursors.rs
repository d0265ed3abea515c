//! Encoding of SCAN cursors, and the table of positions that they refer to.
//!
//! A range is scanned in key order, but a key does not fit in a cursor. The cursor therefore carries the key's fingerprint,
//! and a bounded table holds the key. The cursor also identifies the node with that table (the issuer), to which other
//! nodes forward it. If the key has been evicted, or the issuer has restarted or is unreachable, the scan restarts its
//! range: SCAN may return a key twice, but must not skip one. If that happens twice in one range, the range is scanned in
//! key hash order, which is slower but needs no table. Every scan therefore terminates.
//!
//! ```text
//! bits 46..53   the issuer
//! bits 44..46   kind of position
//! bits 36..44   range
//! bits  0..36   the key's fingerprint, or a hash
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

const HASH_BITS: u32 = 36;
const KIND_SHIFT: u32 = 44;
const ISSUER_SHIFT: u32 = 46;

/// The number of distinct issuer IDs that a cursor can encode.
pub const SCAN_ISSUERS: u64 = 1 << 7;

/// The number of possible values of [`scan_hash`].
pub const SCAN_HASHES: u64 = 1 << HASH_BITS;

const AFTER_KEY: u64 = 0;
const AFTER_KEY_RESTARTED: u64 = 1;
const FROM_HASH: u64 = 2;
const START: u64 = 3;

/// The memory budget for the keys of cursors that no client has resumed from yet.
const MAX_PENDING_BYTES: usize = 3 << 20;
/// The memory budget for used cursors, which a client or a script may retry. The budgets are separate so that a fast scan
/// evicts only used cursors.
const MAX_USED_BYTES: usize = 1 << 20;
/// Approximate memory of an entry without its key.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The hash that orders a scan at [`Position::FromHash`].
pub fn scan_hash(key: &[u8]) -> u64 {
    xxh3_64(key) % SCAN_HASHES
}

/// Returns the issuer ID in a cursor, or `None` for the initial cursor 0.
pub fn issuer_of(cursor: u64) -> Option<u64> {
    (cursor != 0).then_some(cursor >> ISSUER_SHIFT)
}

/// The position at which a scan resumes within a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// Resumes after a key, in key order.
    After {
        /// `None` at the start of the range.
        key: Option<Bytes>,
        /// Whether the scan has lost its position in this range before.
        is_restarted: bool,
    },
    /// Resumes in [`scan_hash`] order, from this hash inclusive.
    FromHash(u64),
}

impl Position {
    /// The start of a range.
    pub const START: Self = Self::After {
        key: None,
        is_restarted: false,
    };
}

/// A bounded table of the keys at which SCAN cursors resume.
#[derive(Debug, Default)]
pub struct Cursors {
    /// Keyed by range and fingerprint, encoded as in a cursor.
    entries: BTreeMap<u64, Entry>,
    pending: Lru,
    used: Lru,
    clock: u64,
}

#[derive(Debug)]
struct Entry {
    key: Bytes,
    /// The number of scans that were issued this position and have not yet resumed from it.
    ref_count: u32,
    used_at: u64,
}

/// Entry IDs ordered by last use, and the entries' total size.
#[derive(Debug, Default)]
struct Lru {
    ids: BTreeMap<u64, u64>,
    bytes: usize,
}

impl Cursors {
    /// Returns a non-zero cursor for a position in a range. `issuer` must be below [`SCAN_ISSUERS`].
    pub fn issue(&mut self, issuer: u64, range: u8, position: Position) -> u64 {
        issuer << ISSUER_SHIFT | self.encode(range, position)
    }

    /// Whether the table holds the key for `cursor`.
    pub fn contains(&self, cursor: u64) -> bool {
        self.entries.contains_key(&(cursor % (1 << KIND_SHIFT)))
    }

    fn encode(&mut self, range: u8, position: Position) -> u64 {
        let range = u64::from(range) << HASH_BITS;
        match position {
            Position::FromHash(hash) => FROM_HASH << KIND_SHIFT | range | hash,
            Position::After { key: None, .. } => START << KIND_SHIFT | range,
            Position::After {
                key: Some(key),
                is_restarted,
            } => match is_restarted {
                false => AFTER_KEY << KIND_SHIFT | self.acquire(range, key),
                true => AFTER_KEY_RESTARTED << KIND_SHIFT | self.acquire(range, key),
            },
        }
    }

    /// Returns the range and the position at which `cursor` resumes.
    pub fn resolve(&mut self, cursor: u64) -> (u8, Position) {
        let kind = (cursor % (1 << ISSUER_SHIFT)) >> KIND_SHIFT;
        let id = cursor % (1 << KIND_SHIFT);
        let position = match kind {
            _ if cursor == 0 => Position::START,
            FROM_HASH => Position::FromHash(id % SCAN_HASHES),
            AFTER_KEY | AFTER_KEY_RESTARTED => match self.release(id) {
                None if kind == AFTER_KEY_RESTARTED => Position::FromHash(0),
                key => Position::After {
                    is_restarted: key.is_none() || kind == AFTER_KEY_RESTARTED,
                    key,
                },
            },
            _ => Position::START,
        };
        ((id >> HASH_BITS) as u8, position)
    }

    /// Stores `key` or increments its reference count, and returns its ID. The ID derives from the key, so scans at the
    /// same position share an entry, and an ID from another process does not resolve to a different key here.
    fn acquire(&mut self, range: u64, key: Bytes) -> u64 {
        let mut hash = scan_hash(&key);
        let is_taken = |id| id == 0 || self.entries.get(&id).is_some_and(|entry| entry.key != key);
        while is_taken(range | hash) {
            hash = (hash + 1) % SCAN_HASHES;
        }
        let id = range | hash;
        let ref_count = self.remove(id).map_or(0, |entry| entry.ref_count);
        self.insert(id, key, ref_count.saturating_add(1));
        id
    }

    /// Decrements an entry's reference count and returns its key, or `None` if it was evicted.
    fn release(&mut self, id: u64) -> Option<Bytes> {
        let Entry { key, ref_count, .. } = self.remove(id)?;
        self.insert(id, key.clone(), ref_count.saturating_sub(1));
        Some(key)
    }

    fn insert(&mut self, id: u64, key: Bytes, ref_count: u32) {
        self.clock += 1;
        let used_at = self.clock;
        let (lru, _) = self.lru(ref_count);
        lru.ids.insert(used_at, id);
        lru.bytes += ENTRY_OVERHEAD_BYTES + key.len();
        let entry = Entry {
            key,
            ref_count,
            used_at,
        };
        self.entries.insert(id, entry);
        while let (lru, max_bytes) = self.lru(ref_count)
            && lru.bytes > max_bytes
            && let Some((_, &oldest)) = lru.ids.first_key_value()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        let (lru, _) = self.lru(entry.ref_count);
        lru.ids.remove(&entry.used_at);
        lru.bytes -= ENTRY_OVERHEAD_BYTES + entry.key.len();
        Some(entry)
    }

    /// Returns the LRU list for entries with this reference count, and its budget.
    fn lru(&mut self, ref_count: u32) -> (&mut Lru, usize) {
        match ref_count {
            0 => (&mut self.used, MAX_USED_BYTES),
            _ => (&mut self.pending, MAX_PENDING_BYTES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More cursors than the table holds.
    const OVERFLOW_COUNT: usize = (MAX_PENDING_BYTES + MAX_USED_BYTES) / ENTRY_OVERHEAD_BYTES;

    fn after(key: impl ToString) -> Position {
        Position::After {
            key: Some(key.to_string().into()),
            is_restarted: false,
        }
    }

    const RESTART: Position = Position::After {
        key: None,
        is_restarted: true,
    };

    #[test]
    fn positions_round_trip_within_53_bits() {
        let mut cursors = Cursors::default();
        let last = Position::FromHash(SCAN_HASHES - 1);
        for position in [Position::START, after("k"), after(""), last] {
            for range in [0, 255] {
                let cursor = cursors.issue(SCAN_ISSUERS - 1, range, position.clone());
                assert_eq!(issuer_of(cursor), Some(SCAN_ISSUERS - 1));
                assert!((1..1 << 53).contains(&cursor));
                for _retry in 0..2 {
                    assert_eq!(cursors.resolve(cursor), (range, position.clone()));
                }
            }
        }
    }

    #[test]
    fn scans_that_continue_or_repeat_evict_no_pending_cursor() {
        let mut cursors = Cursors::default();
        let slow = cursors.issue(0, 9, after(0));
        for number in 0..OVERFLOW_COUNT {
            let fast = cursors.issue(0, 9, after(number));
            cursors.resolve(fast);
            cursors.issue(0, 9, after("abandoned"));
        }
        assert_eq!(cursors.resolve(slow), (9, after(0)));
    }

    #[test]
    fn abandoned_cursors_take_bounded_memory() {
        let mut cursors = Cursors::default();
        let oldest = cursors.issue(0, 9, after("k"));
        for number in 0..OVERFLOW_COUNT {
            cursors.issue(0, 1, after(number));
        }
        assert!(cursors.entries.len() <= MAX_PENDING_BYTES / ENTRY_OVERHEAD_BYTES);
        assert_eq!(cursors.resolve(oldest), (9, RESTART));
    }

    #[test]
    fn a_foreign_cursor_restarts_the_range_and_then_falls_back_to_hash_order() {
        let (mut remote, mut local) = (Cursors::default(), Cursors::default());
        local.issue(0, 9, after("z"));
        assert_eq!(local.resolve(remote.issue(0, 9, after("a"))), (9, RESTART));
        let restarted = Position::After {
            key: Some("a".into()),
            is_restarted: true,
        };
        let cursor = remote.issue(0, 9, restarted);
        assert_eq!(local.resolve(cursor), (9, Position::FromHash(0)));
    }
}
