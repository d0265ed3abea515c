//! The oracle: the store's expected contents, kept in a `BTreeMap`.

use std::collections::BTreeMap;

use trilith::Range;

use super::operations::{Write, key, value};

/// Wall-clock readings taken before and after an event, in milliseconds.
type TimeWindow = (u64, u64);

#[derive(Clone, Debug)]
struct ExpectedValue {
    value: Vec<u8>,
    /// The earliest and latest possible expiry time, if the key has a TTL.
    expiry: Option<TimeWindow>,
}

/// Whether a reader must find a key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Presence {
    Present,
    Absent,
    /// The key expires around the time of the read, so both results are valid.
    Either,
}

impl ExpectedValue {
    fn presence(&self, now: TimeWindow) -> Presence {
        match self.expiry {
            Some((_, latest)) if latest <= now.0 => Presence::Absent,
            Some((earliest, _)) if earliest <= now.1 => Presence::Either,
            _ => Presence::Present,
        }
    }
}

/// A reference model of the store, against which reads are checked.
#[derive(Clone, Debug, Default)]
pub struct Oracle {
    values: BTreeMap<Vec<u8>, ExpectedValue>,
}

impl Oracle {
    pub fn put(&mut self, key: &[u8], value: &[u8], expiry: Option<TimeWindow>) {
        let value = value.to_vec();
        self.values
            .insert(key.to_vec(), ExpectedValue { value, expiry });
    }

    /// Applies a write that was executed within `window`.
    pub fn write(&mut self, write: &Write, window: TimeWindow) {
        match write {
            Write::Put { key_id, len, seed } => self.put(&key(*key_id), &value(*len, *seed), None),
            Write::PutWithTtl {
                key_id,
                len,
                seed,
                ttl_ms,
            } => {
                let expiry = (window.0 + ttl_ms, window.1 + ttl_ms);
                self.put(&key(*key_id), &value(*len, *seed), Some(expiry));
            }
            Write::Delete { key_id } => _ = self.values.remove(&key(*key_id)),
            Write::DeleteRange { start, end } => {
                let (start, end) = (key(*start), end.map(key));
                self.values
                    .retain(|key, _| *key < start || end.as_ref().is_some_and(|end| key >= end));
            }
            // All deadlines in a batch are based on one clock reading, taken before the batch is built.
            Write::Batch(writes) => writes
                .iter()
                .for_each(|write| self.write(write, (window.0, window.0))),
        }
    }

    /// Returns the number of keys that have expired and were not written since.
    pub fn expired_count(&self, now: u64) -> u64 {
        let is_expired = |slot: &&ExpectedValue| slot.presence((now, now)) == Presence::Absent;
        self.values.values().filter(is_expired).count() as u64
    }

    pub fn check_get(&self, key: &[u8], found: Option<&[u8]>, now: TimeWindow) {
        let slot = self.values.get(key);
        let presence = slot.map_or(Presence::Absent, |slot| slot.presence(now));
        let is_valid = match found {
            Some(found) => {
                presence != Presence::Absent && slot.is_some_and(|slot| slot.value == found)
            }
            None => presence != Presence::Present,
        };
        assert!(
            is_valid,
            "{key:?}: found {found:?}, should be {presence:?} {slot:?} at {now:?}"
        );
    }

    /// Like [`Self::check_get`], when only the value's length is known.
    pub fn check_len(&self, key: &[u8], found: Option<usize>, now: TimeWindow) {
        let value = self.values.get(key).map(|slot| &slot.value[..]);
        let value = value.filter(|value| Some(value.len()) == found);
        assert_eq!(found, value.map(<[u8]>::len), "the length of {key:?}");
        self.check_get(key, value, now);
    }

    /// Checks that a scan of `range` returned exactly the live keys.
    pub fn check_scan(&self, range: &Range, found: &[(Vec<u8>, Vec<u8>)], now: TimeWindow) {
        let expected = self.values.iter().filter(|(key, _)| {
            range.start.as_deref().is_none_or(|start| &key[..] >= start)
                && range.end.as_deref().is_none_or(|end| &key[..] < end)
        });
        let mut expected: Vec<_> = expected.collect();
        if range.reverse {
            expected.reverse();
        }
        let mut found = found.iter().peekable();
        for (key, slot) in expected {
            let presence = slot.presence(now);
            match found.peek() {
                Some((found_key, value)) if found_key == key && presence != Presence::Absent => {
                    assert_eq!(*value, slot.value, "{range:?}: the value of {key:?}");
                    found.next();
                }
                next => assert!(
                    presence != Presence::Present,
                    "{range:?}: {key:?} is missing, next is {next:?}"
                ),
            }
        }
        assert_eq!(found.next(), None, "{range:?}: unexpected key at {now:?}");
    }
}
