//! The read set of scripts that ran on a replicated range without blocking other writes. Their effects are valid as long as
//! nothing in it has changed, which the leader checks before logging them. During an upgrade from semantics 3, a follower's
//! entry carries its read set, which is checked at apply.
//!
//! ```text
//! read set   (internal key bytes · extent u8 · fingerprint u128)*
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::payload::malformed;
use crate::command::keyspace::is_chunk_key;
use crate::command::{Value, is_alive};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::db::Meta;
use trilith_store::ranges::{Counts, Records};

/// The part of a record that was read. Each variant includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ReadExtent {
    Meta,
    /// From semantics 4 on.
    Length,
    Value,
}

impl ReadExtent {
    const BY_NUMBER: [Self; 3] = [Self::Meta, Self::Value, Self::Length];

    fn number(self) -> u8 {
        match self {
            Self::Meta => 0,
            Self::Value => 1,
            Self::Length => 2,
        }
    }
}

/// A [`Records`] wrapper that keeps a fingerprint of every record read.
pub struct ReadSet<'a> {
    base: &'a dyn Records,
    now_ms: u64,
    /// Whether every cluster member supports [`ReadExtent::Length`].
    supports_lengths: bool,
    fingerprints: RefCell<BTreeMap<Vec<u8>, (ReadExtent, u128)>>,
}

/// Hashes a record together with whether it has expired.
fn record_fingerprint(record: Option<(&[u8], Meta)>, now_ms: u64) -> u128 {
    record.map_or(0, |(value, meta)| {
        let state = meta.value_type.number() << 1 | u8::from(is_alive(meta.deadline_ms, now_ms));
        xxh3_128_with_seed(value, state.into()) ^ u128::from(meta.deadline_ms)
    })
}

fn value_fingerprint(found: Option<&(Bytes, Meta)>, now_ms: u64) -> u128 {
    let has_expired_field = found.is_some_and(|(bytes, meta)| {
        Value::from_stored(bytes.clone(), *meta)
            .is_ok_and(|value| !is_alive(value.field_deadline_ms(), now_ms))
    });
    // The record does not show how many fields have expired, so this fingerprint is valid only at the same timestamp.
    let time = if has_expired_field { now_ms } else { 0 };
    let record = found.map(|(value, meta)| (&value[..], *meta));
    record_fingerprint(record, now_ms) ^ u128::from(time) << 64
}

fn length_fingerprint(found: Option<(u64, Meta)>, now_ms: u64) -> u128 {
    found.map_or(0, |(len, meta)| {
        record_fingerprint(Some((&len.to_le_bytes(), meta)), now_ms)
    })
}

fn meta_fingerprint(found: Option<Meta>, now_ms: u64) -> u128 {
    record_fingerprint(found.map(|meta| (&[][..], meta)), now_ms)
}

impl<'a> ReadSet<'a> {
    pub fn new(base: &'a dyn Records, now_ms: u64, supports_lengths: bool) -> Self {
        Self {
            base,
            now_ms,
            supports_lengths,
            fingerprints: RefCell::default(),
        }
    }

    /// Records a read, keeping the fingerprint with the largest extent for each key.
    fn record(&self, key: &[u8], extent: ReadExtent, fingerprint: u128) {
        let mut fingerprints = self.fingerprints.borrow_mut();
        let read = (extent, fingerprint);
        let existing = fingerprints.entry(key.into()).or_insert(read);
        if extent > existing.0 {
            *existing = read;
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, &(extent, fingerprint)) in self.fingerprints.borrow().iter() {
            put_bytes(&mut out, key);
            out.push(extent.number());
            out.extend_from_slice(&fingerprint.to_le_bytes());
        }
        out
    }
}

/// Whether every fingerprint in an encoded read set still matches `records` at `now_ms`.
pub fn is_read_set_valid(
    read_set: &[u8],
    records: &dyn Records,
    now_ms: u64,
) -> Result<bool, Abort> {
    let mut decoder = Decoder::new(read_set);
    while !decoder.is_empty() {
        let record = decoder.bytes().zip(decoder.u8()).zip(decoder.u128());
        let ((key, extent), expected) = record.ok_or_else(malformed)?;
        let extent = ReadExtent::BY_NUMBER.get(usize::from(extent));
        let actual = match extent.ok_or_else(malformed)? {
            ReadExtent::Meta => meta_fingerprint(records.meta(key)?, now_ms),
            ReadExtent::Length => length_fingerprint(records.value_len(key)?, now_ms),
            ReadExtent::Value => value_fingerprint(records.get(key)?.as_ref(), now_ms),
        };
        if actual != expected {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Records for ReadSet<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Abort> {
        let found = self.base.get(key)?;
        // Chunks need no fingerprint: a chunk only changes together with its collection's header, which was read first.
        if !is_chunk_key(key) {
            let fingerprint = value_fingerprint(found.as_ref(), self.now_ms);
            self.record(key, ReadExtent::Value, fingerprint);
        }
        Ok(found)
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Abort> {
        let found = self.base.meta(key)?;
        self.record(key, ReadExtent::Meta, meta_fingerprint(found, self.now_ms));
        Ok(found)
    }

    fn value_len(&self, key: &[u8]) -> Result<Option<(u64, Meta)>, Abort> {
        if !self.supports_lengths {
            let found = self.get(key)?;
            return Ok(found.map(|(value, meta)| (value.len() as u64, meta)));
        }
        let found = self.base.value_len(key)?;
        let fingerprint = length_fingerprint(found, self.now_ms);
        self.record(key, ReadExtent::Length, fingerprint);
        Ok(found)
    }

    /// Not recorded in the read set: scripts in a cluster may not run keyspace-wide commands.
    fn counts(&self, range: u32) -> Result<Counts, Abort> {
        self.base.counts(range)
    }

    fn prefetch(&self, keys: &mut dyn Iterator<Item = Bytes>, max_bytes: u64) -> Result<(), Abort> {
        self.base.prefetch(keys, max_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Mode;
    use crate::command::MemoryKeyspace;
    use crate::command::keyspace::internal_key;
    use crate::command::testing::parse;

    fn with_value(value: &str) -> MemoryKeyspace {
        let mut keyspace = MemoryKeyspace::default();
        keyspace.run(&parse(&format!("SET k {value}")).unwrap(), 0);
        keyspace
    }

    /// Whether the read set for `old` still matches `old`, a value of the same length, and a longer value.
    fn validity_after_writes(
        supports_lengths: bool,
        read: impl Fn(&ReadSet<'_>, &[u8]),
    ) -> [bool; 3] {
        let before = with_value("old");
        let read_set = ReadSet::new(&before, 0, supports_lengths);
        let key = internal_key(Mode::Cluster.namespace_of(0, b"k"), b"k");
        read(&read_set, &key);
        ["old", "new", "longer"]
            .map(|value| is_read_set_valid(&read_set.encode(), &with_value(value), 0).unwrap())
    }

    #[test]
    fn a_fingerprint_covers_the_largest_extent_read() {
        let length = |read_set: &ReadSet<'_>, key: &[u8]| {
            read_set.meta(key).unwrap();
            assert_eq!(read_set.value_len(key).unwrap().unwrap().0, 3);
            read_set.meta(key).unwrap();
        };
        assert_eq!(validity_after_writes(true, length), [true, true, false]);
        // Members with an older version support no length fingerprints, so the value is fingerprinted.
        assert_eq!(validity_after_writes(false, length), [true, false, false]);
        let value = |read_set: &ReadSet<'_>, key: &[u8]| {
            read_set.get(key).unwrap();
            length(read_set, key);
        };
        assert_eq!(validity_after_writes(true, value), [true, false, false]);
    }
}
