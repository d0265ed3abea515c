//! The keys that clients use: by slot, typed, and replaced by fresh ones before their histories grow too long.

use bytes::Bytes;

use super::checkers::Key;
use trilith_cluster::ring::RangeId;
use trilith_redis::Mode;
use trilith_redis::slot::{range_of_slot, slot_of};

/// What a key holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Register,
    Counter,
    List,
    /// A register that expires.
    Fleeting,
}

/// Operations after which a key is replaced.
const MAX_USES: u32 = 60;

/// Each slot's places for keys, and their types.
pub(super) const KINDS: [Kind; 6] = [
    Kind::Register,
    Kind::Register,
    Kind::Register,
    Kind::Counter,
    Kind::List,
    Kind::Fleeting,
];

/// A slot that clients use: one a range.
pub(super) struct Slot {
    pub(super) range: RangeId,
    pub(super) slot: u16,
    pub(super) tag: String,
    /// The key at each place, and how often it was used.
    places: [(Key, u32); KINDS.len()],
}

/// A key's name for clients, and its number for the checkers.
#[derive(Clone, Debug)]
pub(super) struct Named {
    pub(super) key: Key,
    pub(super) name: Bytes,
}

/// All slots.
pub(super) struct Keys {
    pub(super) slots: Vec<Slot>,
    /// Every key so far, by number: the index of its slot, and its type.
    pub(super) all: Vec<(usize, Kind)>,
    mode: Mode,
}

impl Keys {
    /// The first ranges, with a slot each.
    pub(super) fn new(arcs: u32, mode: Mode) -> Self {
        let mut keys = Self {
            slots: Vec::new(),
            all: Vec::new(),
            mode,
        };
        for range in 0..arcs {
            let tags = (0u32..).map(|number| format!("{number:x}"));
            let in_range =
                |tag: &String| u32::from(range_of_slot(slot_of(tag.as_bytes()))) == range;
            // Every range has tags: the search tries far more of them than it needs on average.
            let tag = tags.take(1 << 20).find(in_range).unwrap_or_default();
            let slot = slot_of(tag.as_bytes());
            let mut places = [(0, 0); KINDS.len()];
            for (place, kind) in KINDS.into_iter().enumerate() {
                places[place] = (keys.all.len() as Key, 0);
                keys.all.push((range as usize, kind));
            }
            keys.slots.push(Slot {
                range,
                slot,
                tag,
                places,
            });
        }
        keys
    }

    /// The ranges that are used.
    pub(super) fn ranges(&self) -> impl Iterator<Item = RangeId> + '_ {
        self.slots.iter().map(|slot| slot.range)
    }

    /// A key of a range that no client uses.
    pub(super) fn unused(&self, range: RangeId) -> Option<Bytes> {
        let slot = self.slots.iter().find(|slot| slot.range == range)?;
        Some(format!("{{{}}}unused", slot.tag).into())
    }

    /// The present key at a place of a slot.
    pub(super) fn take(&mut self, slot: usize, place: usize) -> Named {
        let fresh = self.all.len() as Key;
        let (key, uses) = &mut self.slots[slot].places[place];
        *uses += 1;
        if *uses > MAX_USES {
            (*key, *uses) = (fresh, 1);
            self.all.push((slot, KINDS[place]));
        }
        let key = self.slots[slot].places[place].0;
        self.name(key)
    }

    /// A key's number by its name; none for a key that no client uses.
    pub(super) fn number_of(&self, name: &[u8]) -> Option<Key> {
        let behind_tag = name.rsplit(|&byte| byte == b'}').next()?;
        let digits = std::str::from_utf8(behind_tag.get(1..)?).ok()?;
        digits.parse().ok()
    }

    /// A key by its number.
    pub(super) fn name(&self, key: Key) -> Named {
        let (slot, kind) = self.all[key as usize];
        let letter = match kind {
            Kind::Register => 'r',
            Kind::Counter => 'c',
            Kind::List => 'l',
            Kind::Fleeting => 'f',
        };
        let name = match self.mode {
            Mode::Cluster => format!("{{{}}}{letter}{key}", self.slots[slot].tag),
            // Any keys can be used together, so each has a hash tag of its own.
            Mode::Standalone => format!("{{{key}}}{letter}{key}"),
        };
        Named {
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
            for place in 0..KINDS.len() {
                let named = keys.take(slot, place);
                let range = u32::from(range_of_slot(slot_of(&named.name)));
                assert_eq!(range, keys.slots[slot].range);
            }
        }
        assert!(keys.ranges().eq(0..8));
    }
}
