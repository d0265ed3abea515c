//! Atomic write batches, and their encoding in the WAL.
//!
//! ```text
//! payload   tag u8 = 1 · count varint · ops
//! op        1 put       key · value
//!           2 put until deadline varint · key · value
//!           3 delete    key
//!           4 delete range  start · bounded u8 · [end]
//! ```
//!
//! Keys and values are a varint length and that many bytes.

use bytes::Bytes;

use super::context::SpaceEffect;
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::record::{MAX_KEY_BYTES, MAX_VALUE_BYTES};
use crate::{Error, ErrorKind, Result};

/// The first byte of a batch's payload. Other tags mark conditional writes and a node's commands.
pub(crate) const BATCH_TAG: u8 = 1;

const PUT: u8 = 1;
const PUT_WITH_DEADLINE: u8 = 2;
const DELETE: u8 = 3;
const DELETE_RANGE: u8 = 4;

/// A sequence of writes that [`Db::write`](crate::Db::write) applies atomically.
///
/// Readers see either all of a batch or none of it, also after a crash. Operations are applied in order, so the last
/// write to a key wins.
///
/// Size limits are checked when the batch is written, and depend on the memory budget. With the default
/// [`Options`](crate::Options), a batch can hold about 28 MiB and a few hundred thousand operations. Each put or
/// delete counts as its key, its value and 64 bytes; separately stored values do not count. The encoded batch,
/// including such values, must be smaller than 1 GiB.
///
/// # Examples
///
/// ```
/// # use trilith_store as trilith;
/// let mut batch = trilith::Batch::new();
/// batch.put(b"user:1", b"Alex").delete(b"user:2");
/// assert_eq!(batch.len(), 2);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    ops: Vec<u8>,
    count: u64,
    has_puts: bool,
    /// The first invalid operation's error; reported when the batch is written.
    first_error: Option<&'static str>,
}

impl Batch {
    /// Creates an empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a write that sets `key` to `value`, with no TTL.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> &mut Self {
        self.check(key, value);
        self.ops.reserve(key.len() + value.len() + 16);
        self.ops.push(PUT);
        put_bytes(&mut self.ops, key);
        put_bytes(&mut self.ops, value);
        self.has_puts = true;
        self.count_op()
    }

    /// Adds a write that sets `key` to `value` and expires at `deadline_ms`, in milliseconds since the Unix epoch. A
    /// deadline of 0 means no TTL.
    pub fn put_until(&mut self, key: &[u8], value: &[u8], deadline_ms: u64) -> &mut Self {
        if deadline_ms == 0 {
            return self.put(key, value);
        }
        self.check(key, value);
        self.ops.push(PUT_WITH_DEADLINE);
        put_varint(&mut self.ops, deadline_ms);
        put_bytes(&mut self.ops, key);
        put_bytes(&mut self.ops, value);
        self.has_puts = true;
        self.count_op()
    }

    /// Adds a delete of `key`. The key does not have to exist.
    pub fn delete(&mut self, key: &[u8]) -> &mut Self {
        self.check(key, &[]);
        self.ops.push(DELETE);
        put_bytes(&mut self.ops, key);
        self.count_op()
    }

    /// Adds a delete of all keys from `start` (inclusive) to `end` (exclusive), or to the end of the keyspace if `end`
    /// is `None`. This counts as one operation, regardless of the number of keys.
    pub fn delete_range(&mut self, start: &[u8], end: Option<&[u8]>) -> &mut Self {
        self.check(start, &[]);
        self.check(end.unwrap_or_default(), &[]);
        self.ops.push(DELETE_RANGE);
        put_bytes(&mut self.ops, start);
        self.ops.push(u8::from(end.is_some()));
        if let Some(end) = end {
            put_bytes(&mut self.ops, end);
        }
        self.count_op()
    }

    /// Returns the number of operations in the batch.
    pub fn len(&self) -> u64 {
        self.count
    }

    /// Returns `true` if the batch has no operations.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the encoded size of the operations, in bytes.
    pub fn bytes(&self) -> usize {
        self.ops.len()
    }

    pub(crate) fn space_effect(&self) -> SpaceEffect {
        match self.has_puts {
            true => SpaceEffect::Grows,
            false => SpaceEffect::Frees,
        }
    }

    fn check(&mut self, key: &[u8], value: &[u8]) {
        if key.len() > MAX_KEY_BYTES {
            self.first_error.get_or_insert("key exceeds 65,535 bytes");
        }
        if value.len() > MAX_VALUE_BYTES {
            self.first_error.get_or_insert("value exceeds 512 MiB");
        }
    }

    fn count_op(&mut self) -> &mut Self {
        self.count += 1;
        self
    }

    /// Returns the payload of the log entry, or the error of the first invalid operation.
    pub(crate) fn into_payload(self) -> Result<Bytes> {
        if let Some(detail) = self.first_error {
            return Err(Error::new(ErrorKind::Invalid, "writing a batch", detail));
        }
        let mut payload = Vec::with_capacity(self.ops.len() + 11);
        payload.push(BATCH_TAG);
        put_varint(&mut payload, self.count);
        payload.extend_from_slice(&self.ops);
        Ok(payload.into())
    }
}

/// Returns the payload of a batch with a single put, without building a [`Batch`] first.
pub(crate) fn put_payload(key: &[u8], value: &[u8], deadline_ms: u64) -> Result<Bytes> {
    if key.len() > MAX_KEY_BYTES || value.len() > MAX_VALUE_BYTES {
        let mut batch = Batch::new();
        batch.check(key, value);
        return batch.into_payload();
    }
    let mut payload = Vec::with_capacity(key.len() + value.len() + 24);
    payload.extend_from_slice(&[BATCH_TAG, 1]);
    if deadline_ms == 0 {
        payload.push(PUT);
    } else {
        payload.push(PUT_WITH_DEADLINE);
        put_varint(&mut payload, deadline_ms);
    }
    put_bytes(&mut payload, key);
    put_bytes(&mut payload, value);
    Ok(payload.into())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op<'a> {
    Put {
        key: &'a [u8],
        value: &'a [u8],
        deadline_ms: u64,
    },
    Delete {
        key: &'a [u8],
    },
    DeleteRange {
        start: &'a [u8],
        end: Option<&'a [u8]>,
    },
}

/// Iterates over the operations of a batch's payload.
pub(crate) struct Ops<'a> {
    rest: Decoder<'a>,
    remaining: u64,
}

impl<'a> Ops<'a> {
    /// Returns `None` if the payload is not a batch.
    pub(crate) fn new(payload: &'a [u8]) -> Option<Self> {
        let mut rest = Decoder::new(payload);
        if rest.u8()? != BATCH_TAG {
            return None;
        }
        let remaining = rest.varint()?;
        Some(Self { rest, remaining })
    }

    /// Decodes the next operation. Returns `None` if the payload is malformed.
    fn decode(&mut self) -> Option<Op<'a>> {
        let rest = &mut self.rest;
        Some(match rest.u8()? {
            PUT => Op::Put {
                key: rest.bytes()?,
                value: rest.bytes()?,
                deadline_ms: 0,
            },
            PUT_WITH_DEADLINE => {
                let deadline_ms = rest.varint()?;
                Op::Put {
                    key: rest.bytes()?,
                    value: rest.bytes()?,
                    deadline_ms,
                }
            }
            DELETE => Op::Delete { key: rest.bytes()? },
            DELETE_RANGE => {
                let start = rest.bytes()?;
                let end = match rest.u8()? {
                    0 => None,
                    _ => Some(rest.bytes()?),
                };
                Op::DeleteRange { start, end }
            }
            _ => return None,
        })
    }
}

impl<'a> Iterator for Ops<'a> {
    type Item = Result<Op<'a>>;

    fn next(&mut self) -> Option<Self::Item> {
        self.remaining = self.remaining.checked_sub(1)?;
        let op = self.decode();
        if op.is_none() {
            self.remaining = 0;
        }
        Some(op.ok_or_else(|| Error::corrupt("applying a batch", "malformed payload")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_reads_back_in_order() {
        let mut batch = Batch::new();
        batch
            .put(b"a", b"1")
            .put_until(b"b", b"", 77)
            .delete(b"")
            .delete_range(b"c", Some(b"d"))
            .delete_range(b"x", None);
        let payload = batch.into_payload().unwrap();
        let ops: Vec<_> = Ops::new(&payload).unwrap().map(Result::unwrap).collect();
        let put = |key, value, deadline_ms| Op::Put {
            key,
            value,
            deadline_ms,
        };
        let delete_range = |start, end| Op::DeleteRange { start, end };
        let expected = [
            put(b"a", b"1", 0),
            put(b"b", b"", 77),
            Op::Delete { key: b"" },
            delete_range(b"c", Some(b"d")),
            delete_range(b"x", None),
        ];
        assert_eq!(ops, expected);
    }

    #[test]
    fn put_payload_equals_a_batch_of_one() {
        let mut batch = Batch::new();
        batch.put_until(b"k", b"v", 9);
        let payload = put_payload(b"k", b"v", 9).unwrap();
        assert_eq!(batch.into_payload().unwrap(), payload);
    }

    #[test]
    fn an_oversized_key_is_invalid_and_a_truncated_payload_is_corrupt() {
        let mut batch = Batch::new();
        batch.put(&[0; MAX_KEY_BYTES + 1], b"v");
        assert_eq!(batch.into_payload().unwrap_err().kind(), ErrorKind::Invalid);
        let payload = put_payload(b"key", b"value", 0).unwrap();
        let ops: Vec<_> = Ops::new(&payload[..payload.len() - 1]).unwrap().collect();
        assert_eq!(ops.len(), 1);
        assert!(ops[0].is_err());
    }
}
