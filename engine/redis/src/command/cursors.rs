//! SCAN's cursors: where a scan continues.
//!
//! A range is scanned in key order, and a key does not fit into a cursor. So the cursor carries the key's fingerprint,
//! and a table of bounded size holds the key. The cursor also names the node with that table, to which other nodes
//! forward it. If the key has been evicted, or that node has restarted or is unreachable, the scan
//! restarts its range: SCAN may return a key twice, but must not skip one. If that happens twice in one range, the range
//! is scanned in the order of key hashes, which is slower and needs no table. So every scan ends.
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

/// The number of issuers that cursors can tell apart.
pub const SCAN_ISSUERS: u64 = 1 << 7;

/// The number of values that [`scan_hash`] has.
pub const SCAN_HASHES: u64 = 1 << HASH_BITS;

const AFTER_KEY: u64 = 0;
const AFTER_KEY_RESTARTED: u64 = 1;
const FROM_HASH: u64 = 2;
const START: u64 = 3;

/// Memory for the keys of cursors that no client has sent back yet.
const MAX_PENDING_BYTES: usize = 3 << 20;
/// Memory for the others, which a client or a script may retry. The budgets are separate so that a fast scan evicts
/// only its own past.
const MAX_USED_BYTES: usize = 1 << 20;
/// Approximate memory of an entry without its key.
const ENTRY_BYTES: usize = 128;

/// The hash that orders a scan at [`Position::FromHash`].
pub fn scan_hash(key: &[u8]) -> u64 {
    xxh3_64(key) % SCAN_HASHES
}

/// The number of the node that issued a cursor; `None` at the start of a scan.
pub fn issuer_of(cursor: u64) -> Option<u64> {
    (cursor != 0).then_some(cursor >> ISSUER_SHIFT)
}

/// Where a scan continues within a range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// In key order.
    After {
        /// `None` at the start of the range.
        key: Option<Bytes>,
        /// Whether the scan has lost its position in this range before.
        is_restarted: bool,
    },
    /// In the order of [`scan_hash`], with the keys whose hash is at least this.
    FromHash(u64),
}

impl Position {
    /// The start of a range.
    pub const START: Self = Self::After {
        key: None,
        is_restarted: false,
    };
}

/// See the module.
#[derive(Debug, Default)]
pub struct Cursors {
    /// By range and fingerprint, as in a cursor.
    entries: BTreeMap<u64, Entry>,
    pending: Lru,
    used: Lru,
    clock: u64,
}

#[derive(Debug)]
struct Entry {
    key: Bytes,
    /// How many scans have been given this position and have not continued from it.
    holders: u32,
    used_at: u64,
}

/// The ids of entries by the time of their last use, and their total size.
#[derive(Debug, Default)]
struct Lru {
    ids: BTreeMap<u64, u64>,
    bytes: usize,
}

impl Cursors {
    /// A cursor for a position in a range. It is never 0. `issuer` is below [`SCAN_ISSUERS`].
    pub fn issue(&mut self, issuer: u64, range: u8, position: Position) -> u64 {
        issuer << ISSUER_SHIFT | self.encode(range, position)
    }

    /// Whether the table has the key of a cursor.
    pub fn knows(&self, cursor: u64) -> bool {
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
                false => AFTER_KEY << KIND_SHIFT | self.hold(range, key),
                true => AFTER_KEY_RESTARTED << KIND_SHIFT | self.hold(range, key),
            },
        }
    }

    /// The range and the position at which a cursor continues.
    pub fn resolve(&mut self, cursor: u64) -> (u8, Position) {
        let (kind, id) = (
            (cursor % (1 << ISSUER_SHIFT)) >> KIND_SHIFT,
            cursor % (1 << KIND_SHIFT),
        );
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

    /// Stores a key for one more scan, and returns its id. The id derives from the key, so scans at the same position
    /// share an entry, and an id from another process does not name some other key here.
    fn hold(&mut self, range: u64, key: Bytes) -> u64 {
        let mut hash = scan_hash(&key);
        let is_taken = |id| id == 0 || self.entries.get(&id).is_some_and(|entry| entry.key != key);
        while is_taken(range | hash) {
            hash = (hash + 1) % SCAN_HASHES;
        }
        let id = range | hash;
        let holders = self.remove(id).map_or(0, |entry| entry.holders);
        self.insert(id, key, holders.saturating_add(1));
        id
    }

    /// The key from which a scan continues, unless it was evicted.
    fn release(&mut self, id: u64) -> Option<Bytes> {
        let Entry { key, holders, .. } = self.remove(id)?;
        self.insert(id, key.clone(), holders.saturating_sub(1));
        Some(key)
    }

    fn insert(&mut self, id: u64, key: Bytes, holders: u32) {
        self.clock += 1;
        let used_at = self.clock;
        let (lru, _) = self.lru(holders);
        lru.ids.insert(used_at, id);
        lru.bytes += ENTRY_BYTES + key.len();
        let entry = Entry {
            key,
            holders,
            used_at,
        };
        self.entries.insert(id, entry);
        while let (lru, max_bytes) = self.lru(holders)
            && lru.bytes > max_bytes
            && let Some((_, &oldest)) = lru.ids.first_key_value()
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        let (lru, _) = self.lru(entry.holders);
        lru.ids.remove(&entry.used_at);
        lru.bytes -= ENTRY_BYTES + entry.key.len();
        Some(entry)
    }

    /// The list for entries with so many holders, and its budget.
    fn lru(&mut self, holders: u32) -> (&mut Lru, usize) {
        match holders {
            0 => (&mut self.used, MAX_USED_BYTES),
            _ => (&mut self.pending, MAX_PENDING_BYTES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// More cursors than the table holds.
    const FLOOD: usize = (MAX_PENDING_BYTES + MAX_USED_BYTES) / ENTRY_BYTES;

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
        for number in 0..FLOOD {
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
        for number in 0..FLOOD {
            cursors.issue(0, 1, after(number));
        }
        assert!(cursors.entries.len() <= MAX_PENDING_BYTES / ENTRY_BYTES);
        assert_eq!(cursors.resolve(oldest), (9, RESTART));
    }

    #[test]
    fn a_cursor_of_another_process_restarts_and_then_goes_by_hash() {
        let (mut there, mut here) = (Cursors::default(), Cursors::default());
        here.issue(0, 9, after("z"));
        assert_eq!(here.resolve(there.issue(0, 9, after("a"))), (9, RESTART));
        let again = Position::After {
            key: Some("a".into()),
            is_restarted: true,
        };
        let cursor = there.issue(0, 9, again);
        assert_eq!(here.resolve(cursor), (9, Position::FromHash(0)));
    }
}
