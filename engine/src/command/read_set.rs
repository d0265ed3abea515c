//! What scripts have read of a replicated range. Their entry carries it, and is void if any of it has changed by the
//! time that it is applied. So it does not matter what was logged meanwhile, nor whether the node still leads the range.
//!
//! ```text
//! read set   (internal key bytes · whether its value was read u8 · mark u128)*
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::is_alive;
use super::keyspace::is_node;
use super::payload::malformed;
use crate::codec::{Decoder, put_bytes};
use crate::collection::NodeKey;
use crate::db::{Counts, Meta, Records};
use crate::halt::Halt;

/// Records whose reads are noted.
pub(crate) struct ReadSet<'a> {
    below: &'a dyn Records,
    now_ms: u64,
    marks: RefCell<BTreeMap<Vec<u8>, (bool, u128)>>,
}

/// A hash of a record, and of whether it has expired.
fn mark(record: Option<(&[u8], Meta)>, now_ms: u64) -> u128 {
    record.map_or(0, |(value, Meta { of, deadline_ms })| {
        let state = of.number() << 1 | u8::from(is_alive(deadline_ms, now_ms));
        xxh3_128_with_seed(value, state.into()) ^ u128::from(deadline_ms)
    })
}

fn mark_of_value(found: Option<&(Bytes, Meta)>, now_ms: u64) -> u128 {
    mark(found.map(|(value, meta)| (&value[..], *meta)), now_ms)
}

fn mark_of_meta(found: Option<Meta>, now_ms: u64) -> u128 {
    mark(found.map(|meta| (&[][..], meta)), now_ms)
}

impl<'a> ReadSet<'a> {
    pub(crate) fn new(below: &'a dyn Records, now_ms: u64) -> Self {
        Self {
            below,
            now_ms,
            marks: RefCell::default(),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (key, &(with_value, mark)) in self.marks.borrow().iter() {
            put_bytes(&mut out, key);
            out.push(with_value.into());
            out.extend_from_slice(&mark.to_le_bytes());
        }
        out
    }
}

/// Whether everything in an encoded read set is the same in these records at this time.
pub(super) fn holds(read_set: &[u8], records: &dyn Records, now_ms: u64) -> Result<bool, Halt> {
    let mut from = Decoder::new(read_set);
    while !from.is_empty() {
        let ((key, with_value), before) = from
            .bytes()
            .zip(from.u8())
            .zip(from.u128())
            .ok_or_else(malformed)?;
        let now = match with_value {
            0 => mark_of_meta(records.meta(key)?, now_ms),
            _ => mark_of_value(records.get(key)?.as_ref(), now_ms),
        };
        if now != before {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Records for ReadSet<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<(Bytes, Meta)>, Halt> {
        let found = self.below.get(key)?;
        // No node changes without its collection's header, which was read before it.
        if !is_node(key) {
            let mark = mark_of_value(found.as_ref(), self.now_ms);
            self.marks.borrow_mut().insert(key.into(), (true, mark));
        }
        Ok(found)
    }

    fn meta(&self, key: &[u8]) -> Result<Option<Meta>, Halt> {
        let found = self.below.meta(key)?;
        let mark = mark_of_meta(found, self.now_ms);
        self.marks
            .borrow_mut()
            .entry(key.into())
            .or_insert((false, mark));
        Ok(found)
    }

    /// Not noted: scripts in a cluster may not run commands about all keys.
    fn counts(&self, range: u32) -> Result<Counts, Halt> {
        self.below.counts(range)
    }

    fn prefetch_nodes(&self, keys: &[NodeKey], max_bytes: u64) -> Result<(), Halt> {
        self.below.prefetch_nodes(keys, max_bytes)
    }
}
