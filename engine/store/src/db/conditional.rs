//! Compare-and-set on a single key, and its encoding in the WAL.
//!
//! ```text
//! payload   tag u8 = 4 · key · expected · value · deadline varint
//! ```
//!
//! The key is a varint length followed by its bytes. `expected` and `value` are encoded likewise, after a presence byte. An
//! absent `expected` requires that the key does not exist; an absent `value` deletes the key.

use bytes::Bytes;

use super::context::SpaceEffect;
use super::embedded::ConditionResult;
use super::tree::EntryFootprint;
use super::{Db, batch};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::{Result, Runtime, Storage};

/// Lower tags belong to batches and to a node's commands, so a node's store is rejected rather than misread.
const TAG: u8 = 4;

/// A compare-and-set operation: writes `value` if the key's current value is `expected`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConditionalWrite<'a> {
    pub key: &'a [u8],
    pub expected: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub deadline_ms: u64,
}

impl<'a> ConditionalWrite<'a> {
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

    /// Decodes the output of [`Self::encode`]. Returns `None` for any other payload.
    pub(crate) fn decode(payload: &'a [u8]) -> Option<Self> {
        let mut decoder = Decoder::new(payload);
        if decoder.u8()? != TAG {
            return None;
        }
        let key = decoder.bytes()?;
        let mut read_optional = || match decoder.u8()? {
            0 => Some(None),
            1 => decoder.bytes().map(Some),
            _ => None,
        };
        let (expected, value) = (read_optional()?, read_optional()?);
        let deadline_ms = decoder.varint()?;
        decoder.is_empty().then_some(Self {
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
        // Rejects an oversized key or value.
        batch::put_payload(key, value.unwrap_or_default(), 0)?;
        let conditional = ConditionalWrite {
            key,
            expected,
            value,
            deadline_ms,
        };
        let payload = conditional.encode();
        let large_bytes = self.core().context.options.large_value_bytes;
        let mut footprint = EntryFootprint::default();
        let inline = value.filter(|value| value.len() < large_bytes);
        footprint.add(key.len() + inline.map_or(0, <[u8]>::len));
        self.core().tree.check_size(payload.len(), &footprint)?;
        let effect = value.map_or(SpaceEffect::Frees, |_| SpaceEffect::Grows);
        let outcome = ConditionResult::default();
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
    fn a_lock_is_not_acquired_twice_after_a_backward_clock_step() {
        let (runtime, storage) = (TestRuntime::new(1), MemoryStorage::new());
        runtime.block_on(async {
            let opening = Db::open(storage, runtime.clone(), Options::default());
            let db = opening.await.unwrap();
            db.put(b"before", b"the step").await.unwrap();
            runtime.step_wall_clock(-3_600_000);
            let ttl = Duration::from_secs(30);
            db.put_for(b"lock", b"first", ttl).await.unwrap();
            let acquire_again = || db.compare_and_set(b"lock", None, Some(b"second"), 0);
            assert!(!acquire_again().await.unwrap());
            runtime.sleep(ttl).await;
            assert!(acquire_again().await.unwrap());
            db.close().await.unwrap();
        });
    }

    #[test]
    fn encoding_round_trips_and_rejects_wrong_lengths() {
        for expected in [None, Some(&b""[..]), Some(b"old")] {
            for value in [None, Some(&b""[..]), Some(b"new")] {
                let conditional = ConditionalWrite {
                    key: b"key",
                    expected,
                    value,
                    deadline_ms: 12_345,
                };
                let payload = conditional.encode();
                assert_eq!(ConditionalWrite::decode(&payload), Some(conditional));
                for len in 0..payload.len() {
                    assert_eq!(ConditionalWrite::decode(&payload[..len]), None);
                }
                let longer = [&payload[..], b"x"].concat();
                assert_eq!(ConditionalWrite::decode(&longer), None);
            }
        }
    }
}
