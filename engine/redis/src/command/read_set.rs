//! What scripts have read of a replicated range, where they ran without holding back other writes. Their effects are
//! valid as long as none of it has changed. The leader checks that before it logs them. During an upgrade from semantics
//! 3, a follower's entry carries its read set, which is checked at apply.
//!
//! ```text
//! read set   (internal key bytes · what was read u8 · mark u128)*
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::keyspace::is_node;
use super::payload::malformed;
use super::{Value, is_alive};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::db::Meta;
use trilith_store::ranges::{Counts, Records};

/// How much of a record was read. Each includes those before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Meta,
    /// From semantics 4 on.
    Length,
    Value,
}

impl Extent {
    const BY_NUMBER: [Self; 3] = [Self::Meta, Self::Value, Self::Length];

    fn number(self) -> u8 {
        match self {
            Self::Meta => 0,
            Self::Value => 1,
            Self::Length => 2,
        }
    }
}

/// Records whose reads are noted.
pub struct ReadSet<'a> {
    below: &'a dyn Records,
    now_ms: u64,
    /// Whether every member knows [`Extent::Length`].
    marks_lengths: bool,
    marks: RefCell<BTreeMap<Vec<u8>, (Extent, u128)>>,
}

/// A hash of a record, and of whether it has expired.
fn mark(record: Option<(&[u8], Meta)>, now_ms: u64) -> u128 {
    record.map_or(
        0,
        |(
            value,
            Meta {
                value_type: of,
                deadline_ms,
            },
        )| {
            let state = of.number() << 1 | u8::from(is_alive(deadline_ms, now_ms));
            xxh3_128_with_seed(value, state.into()) ^ u128::from(deadline_ms)
        },
    )
}

fn mark_of_value(found: Option<&(Bytes, Meta)>, now_ms: u64) -> u128 {
    let has_expired_field = found.is_some_and(|(bytes, meta)| {
        Value::stored(bytes.clone(), *meta)
            .is_ok_and(|value| !is_alive(value.field_deadline_ms(), now_ms))
    });
    // The record does not tell how many have expired, so such a mark holds only at the same time.
    let time = if has_expired_field { now_ms } else { 0 };
    mark(found.map(|(value, meta)| (&value[..], *meta)), now_ms) ^ u128::from(time) << 64
}

fn mark_of_length(found: Option<(u64, Meta)>, now_ms: u64) -> u128 {
    found.map_or(0, |(len, meta)| {
        mark(Some((&len.to_le_bytes(), meta)), now_ms)
    })
}

fn mark_of_meta(found: Option<Meta>, now_ms: u64) -> u128 {
    mark(found.map(|meta| (&[][..], meta)), now_ms)
}

impl<'a> ReadSet<'a> {
    pub fn new(below: &'a dyn Records, now_ms: u64, marks_lengths: bool) -> Self {
        Self {
            below,
            now_ms,
            marks_lengths,
            marks: RefCell::default(),
        }
    }

    /// Keeps the mark that covers the most of each record.
    fn record(&self, key: &[u8], extent: Extent, mark: u128) {
        let mut marks = self.marks.borrow_mut();
        let kept = marks.entry(key.into()).or_insert((extent, mark));
        if extent > kept.0 {
            *kept = (extent, mark);
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, &(extent, mark)) in self.marks.borrow().iter() {
            put_bytes(&mut out, key);
            out.push(extent.number());
            out.extend_from_slice(&mark.to_le_bytes());
        }
        out
    }
}

/// Whether everything in an encoded read set is the same in these records at this time.
pub fn read_set_holds(read_set: &[u8], records: &dyn Records, now_ms: u64) -> Result<bool, Abort> {
    let mut from = Decoder::new(read_set);
    while !from.is_empty() {
        let ((key, extent), before) = from
            .bytes()
            .zip(from.u8())
            .zip(from.u128())
            .ok_or_else(malformed)?;
        let now = match Extent::BY_NUMBER
            .get(usize::from(extent))
            .ok_or_else(malformed)?
        {
            Extent::Meta => mark_of_meta(records.meta(key)?, now_ms),
            Extent::Length => mark_of_length(records.value_len(key)?, now_ms),
            Extent::Value => mark_of_value(records.get(key)?.as_ref(), now_ms),
        };
        if now != before {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Records for ReadSet<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        let found = self.below.get(key)?;
        // No node changes without its collection's header, which was read before it.
        if !is_node(key) {
            let mark = mark_of_value(found.as_ref(), self.now_ms);
            self.record(key, Extent::Value, mark);
        }
        Ok(found)
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        let found = self.below.meta(key)?;
        self.record(key, Extent::Meta, mark_of_meta(found, self.now_ms));
        Ok(found)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Abort> {
        if !self.marks_lengths {
            return Ok(self
                .get(key)?
                .map(|(value, meta)| (value.len() as u64, meta)));
        }
        let found = self.below.value_len(key)?;
        self.record(key, Extent::Length, mark_of_length(found, self.now_ms));
        Ok(found)
    }

    /// Not noted: scripts in a cluster may not run commands about all keys.
    fn counts(&self, range: u32) -> Result<Counts, Abort> {
        self.below.counts(range)
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Abort> {
        self.below.prefetch(keys, max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mode;
    use crate::command::Volatile;
    use crate::command::keyspace::internal_key;
    use crate::command::testing::parse;

    fn with_value(value: &str) -> Volatile {
        let mut keyspace = Volatile::default();
        keyspace.run(&parse(&format!("SET k {value}")).unwrap(), 0);
        keyspace
    }

    /// Whether a read of `old` still holds for `old`, for a value of the same length, and for a longer one.
    fn holds_after(marks_lengths: bool, read: impl Fn(&ReadSet<'_>, &[u8])) -> [bool; 3] {
        let before = with_value("old");
        let read_set = ReadSet::new(&before, 0, marks_lengths);
        read(
            &read_set,
            &internal_key(Mode::Cluster.home_of(0, b"k"), b"k"),
        );
        ["old", "new", "longer"]
            .map(|value| read_set_holds(&read_set.encode(), &with_value(value), 0).unwrap())
    }

    #[test]
    fn a_mark_covers_the_most_that_was_read() {
        let length = |read_set: &ReadSet<'_>, key: &[u8]| {
            read_set.meta(key).unwrap();
            assert_eq!(read_set.value_len(key).unwrap().unwrap().0, 3);
            read_set.meta(key).unwrap();
        };
        assert_eq!(holds_after(true, length), [true, true, false]);
        // Members of an older version know only marks of values.
        assert_eq!(holds_after(false, length), [true, false, false]);
        let value = |read_set: &ReadSet<'_>, key: &[u8]| {
            read_set.get(key).unwrap();
            length(read_set, key);
        };
        assert_eq!(holds_after(true, value), [true, false, false]);
    }
}
