//! The clients' keys, grouped by slot and type. A key is replaced by a new one before its history grows too long.

use bytes::Bytes;

use super::checkers::Key;
use trilith_cluster::ring::RangeId;
use trilith_redis::Mode;
use trilith_redis::slot::{range_of_slot, slot_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Register,
    Counter,
    List,
    /// A register with a TTL.
    Expiring,
}

/// The number of operations after which a key is replaced.
const MAX_USES: u32 = 60;

/// The types of the keys that each slot has in use, by position.
pub(super) const KINDS: [Kind; 6] = [
    Kind::Register,
    Kind::Register,
    Kind::Register,
    Kind::Counter,
    Kind::List,
    Kind::Expiring,
];

/// A hash slot that clients use. Each range has one.
pub(super) struct Slot {
    pub(super) range: RangeId,
    pub(super) slot: u16,
    pub(super) tag: String,
    /// The current key at each position, and its use count.
    live_keys: [(Key, u32); KINDS.len()],
}

/// A key's name for clients, and its number for the checkers.
#[derive(Clone, Debug)]
pub(super) struct NamedKey {
    pub(super) key: Key,
    pub(super) name: Bytes,
}

/// The slots in use, and all keys created in them.
pub(super) struct Keys {
    pub(super) slots: Vec<Slot>,
    /// Every key so far, by number: the index of its slot, and its type.
    pub(super) all: Vec<(usize, Kind)>,
    mode: Mode,
}

impl Keys {
    /// Chooses one slot in each of the first `range_count` ranges.
    pub(super) fn new(range_count: u32, mode: Mode) -> Self {
        let mut keys = Self {
            slots: Vec::new(),
            all: Vec::new(),
            mode,
        };
        for range in 0..range_count {
            let tags = (0u32..).map(|number| format!("{number:x}"));
            let in_range =
                |tag: &String| u32::from(range_of_slot(slot_of(tag.as_bytes()))) == range;
            // The search cannot fail in practice: its limit is far above the expected number of attempts.
            let tag = tags.take(1 << 20).find(in_range).unwrap_or_default();
            let slot = slot_of(tag.as_bytes());
            let mut live_keys = [(0, 0); KINDS.len()];
            for (position, kind) in KINDS.into_iter().enumerate() {
                live_keys[position] = (keys.all.len() as Key, 0);
                keys.all.push((range as usize, kind));
            }
            keys.slots.push(Slot {
                range,
                slot,
                tag,
                live_keys,
            });
        }
        keys
    }

    pub(super) fn ranges(&self) -> impl Iterator<Item = RangeId> + '_ {
        self.slots.iter().map(|slot| slot.range)
    }

    /// Returns the name of a key in `range` that no client uses.
    pub(super) fn unused_key(&self, range: RangeId) -> Option<Bytes> {
        let slot = self.slots.iter().find(|slot| slot.range == range)?;
        Some(format!("{{{}}}unused", slot.tag).into())
    }

    /// Returns the current key at a position of a slot, and counts the use.
    pub(super) fn use_key(&mut self, slot: usize, position: usize) -> NamedKey {
        let fresh = self.all.len() as Key;
        let (key, uses) = &mut self.slots[slot].live_keys[position];
        *uses += 1;
        if *uses > MAX_USES {
            (*key, *uses) = (fresh, 1);
            self.all.push((slot, KINDS[position]));
        }
        let key = *key;
        self.name(key)
    }

    /// Parses a key's number from its name. Returns `None` for a key that no client uses.
    pub(super) fn number_of(&self, name: &[u8]) -> Option<Key> {
        let suffix = name.rsplit(|&byte| byte == b'}').next()?;
        let digits = std::str::from_utf8(suffix.get(1..)?).ok()?;
        digits.parse().ok()
    }

    pub(super) fn name(&self, key: Key) -> NamedKey {
        let (slot, kind) = self.all[key as usize];
        let letter = match kind {
            Kind::Register => 'r',
            Kind::Counter => 'c',
            Kind::List => 'l',
            Kind::Expiring => 'f',
        };
        let name = match self.mode {
            Mode::Cluster => format!("{{{}}}{letter}{key}", self.slots[slot].tag),
            // Standalone mode allows commands across slots, so give each key its own hash tag.
            Mode::Standalone => format!("{{{key}}}{letter}{key}"),
        };
        NamedKey {
            key,
            name: name.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_lies_in_its_range() {
        let mut keys = Keys::new(8, Mode::Cluster);
        for slot in 0..8 {
            for position in 0..KINDS.len() {
                let key = keys.use_key(slot, position);
                let range = u32::from(range_of_slot(slot_of(&key.name)));
                assert_eq!(range, keys.slots[slot].range);
            }
        }
        assert!(keys.ranges().eq(0..8));
    }
}
