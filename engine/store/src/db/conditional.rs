//! A write of one key on a condition, and how the log carries it.
//!
//! ```text
//! payload   tag u8 = 4 · key · expected · value · deadline varint
//! ```
//!
//! The key is a varint length and that many bytes; `expected` and `value` are a byte that says whether there is
//! one, and then the same. No value expected: the key must not be there. No value: the key is removed.

use bytes::Bytes;

use super::context::Effect;
use super::embedded::Outcome;
use super::tree::Needs;
use super::{Db, batch};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::{Result, Runtime, Storage};

/// The lower tags belong to batches and to a node's commands: a node's store is refused, not misread.
const TAG: u8 = 4;

/// What is to be written, and on which condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Conditional<'a> {
    pub key: &'a [u8],
    pub expected: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub deadline_ms: u64,
}

impl<'a> Conditional<'a> {
    fn encode(&self) -> Bytes {
        let value_bytes = self.value.map_or(0, <[u8]>::len);
        let expected_bytes = self.expected.map_or(0, <[u8]>::len);
        let mut payload = Vec::with_capacity(self.key.len() + value_bytes + expected_bytes + 32);
        payload.push(TAG);
        put_bytes(&mut payload, self.key);
        for part in [self.expected, self.value] {
            payload.push(u8::from(part.is_some()));
            if let Some(bytes) = part {
                put_bytes(&mut payload, bytes);
            }
        }
        put_varint(&mut payload, self.deadline_ms);
        payload.into()
    }

    /// `None` where the payload is not what [`Self::encode`] writes.
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let mut rest = Decoder::new(payload);
        if rest.u8()? != TAG {
            return None;
        }
        let key = rest.bytes()?;
        let mut part = || match rest.u8()? {
            0 => Some(None),
            1 => rest.bytes().map(Some),
            _ => None,
        };
        let (expected, value) = (part()?, part()?);
        let deadline_ms = rest.varint()?;
        rest.is_empty().then_some(Self {
            key,
            expected,
            value,
            deadline_ms,
        })
    }
}

impl<S: Storage, R: Runtime> Db<S, R> {
    /// Atomically sets `key` to `value` if its current value equals `expected`. Returns `true` if it did.
    ///
    /// - An `expected` of `None` requires that the key does not exist or has expired.
    /// - A `value` of `None` deletes the key.
    /// - `deadline_ms` is the new value's expiry time in milliseconds since the Unix epoch, or 0 for no TTL.
    ///
    /// The comparison sees all earlier writes.
    ///
    /// # Errors
    /// See [`Db::put`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use trilith_store as trilith;
    /// # use trilith::{Db, MemoryStorage, Options, sim::TestRuntime};
    /// # let runtime = TestRuntime::new(1);
    /// # runtime.block_on(async {
    /// # let db = Db::open(MemoryStorage::new(), runtime.clone(), Options::default()).await?;
    /// assert!(db.compare_and_set(b"k", None, Some(b"1"), 0).await?);
    /// assert!(!db.compare_and_set(b"k", Some(b"0"), Some(b"2"), 0).await?);
    /// assert!(db.compare_and_set(b"k", Some(b"1"), None, 0).await?);
    /// # db.close().await
    /// # }).unwrap();
    /// ```
    pub async fn compare_and_set(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: Option<&[u8]>,
        deadline_ms: u64,
    ) -> Result<bool> {
        // Refuses what is too long.
        batch::put_payload(key, value.unwrap_or_default(), 0)?;
        let conditional = Conditional {
            key,
            expected,
            value,
            deadline_ms,
        };
        let payload = conditional.encode();
        let large_bytes = self.core().context.options.large_value_bytes;
        let mut needs = Needs::default();
        let inline = value.filter(|value| value.len() < large_bytes);
        needs.add(key.len() + inline.map_or(0, <[u8]>::len));
        self.core().tree.check_size(payload.len(), &needs)?;
        let effect = value.map_or(Effect::Frees, |_| Effect::Grows);
        let outcome = Outcome::default();
        self.write_entry(payload, effect, Some(&outcome)).await?;
        outcome.get()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sim::TestRuntime;
    use crate::{MemoryStorage, Options};

    #[test]
    fn a_lock_is_not_taken_twice_after_the_clock_has_stepped_back() {
        let (runtime, storage) = (TestRuntime::new(1), MemoryStorage::new());
        runtime.block_on(async {
            let opening = Db::open(storage, runtime.clone(), Options::default());
            let db = opening.await.unwrap();
            db.put(b"before", b"the step").await.unwrap();
            runtime.skew_wall(-3_600_000);
            let ttl = Duration::from_secs(30);
            db.put_for(b"lock", b"first", ttl).await.unwrap();
            let second = || db.compare_and_set(b"lock", None, Some(b"second"), 0);
            assert!(!second().await.unwrap());
            runtime.sleep(ttl).await;
            assert!(second().await.unwrap());
            db.close().await.unwrap();
        });
    }

    #[test]
    fn what_was_encoded_is_decoded_and_nothing_else() {
        for expected in [None, Some(&b""[..]), Some(b"old")] {
            for value in [None, Some(&b""[..]), Some(b"new")] {
                let conditional = Conditional {
                    key: b"key",
                    expected,
                    value,
                    deadline_ms: 12_345,
                };
                let payload = conditional.encode();
                assert_eq!(Conditional::decode(&payload), Some(conditional));
                for len in 0..payload.len() {
                    assert_eq!(Conditional::decode(&payload[..len]), None);
                }
                let longer = [&payload[..], b"x"].concat();
                assert_eq!(Conditional::decode(&longer), None);
            }
        }
    }
}
