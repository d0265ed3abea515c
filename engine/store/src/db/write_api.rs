//! The write methods of an embedded store.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::batch::{self, Batch, Op, Ops};
use super::context::SpaceEffect;
use super::core::Core;
use super::embedded::ConditionResult;
use super::tree::{EntryFootprint, SIZE_CHECK_THRESHOLD_BYTES};
use super::wal::{PendingEntry, WalAppendEnd};
use super::{Db, Embedded};
use crate::{Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Db<S, R> {
    /// Sets `key` to `value`, replacing any previous value and TTL.
    ///
    /// When this returns, the write is visible to readers and as durable as [`Options::sync`](super::Options::sync)
    /// specifies.
    ///
    /// # Errors
    /// - `Invalid` if the key exceeds 65,535 bytes or the value exceeds 512 MiB. Nothing was written.
    /// - `Full`, `ReadOnly` or `Closed` if the store is not accepting writes. Nothing was written.
    /// - `Unknown` if the write may or may not have been applied.
    pub async fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let payload = batch::put_payload(key, value, 0)?;
        let bytes = key.len() + value.len();
        self.write_batch(payload, bytes, SpaceEffect::Grows).await
    }

    /// Sets `key` to `value` with a time to live.
    ///
    /// `ttl` is rounded down to whole milliseconds, with a minimum of one. Expiry follows the wall clock, so the TTL
    /// keeps running while the store is closed.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub async fn put_for(&self, key: &[u8], value: &[u8], ttl: Duration) -> Result<()> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1);
        let deadline_ms = self.runtime().wall_ms().saturating_add(ttl_ms);
        let payload = batch::put_payload(key, value, deadline_ms)?;
        let bytes = key.len() + value.len();
        self.write_batch(payload, bytes, SpaceEffect::Grows).await
    }

    /// Deletes `key`. Deleting a key that does not exist is not an error.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub async fn delete(&self, key: &[u8]) -> Result<()> {
        let mut batch = Batch::new();
        batch.delete(key);
        self.write(batch).await
    }

    /// Deletes all keys from `start` (inclusive) to `end` (exclusive), or to the end of the keyspace if `end` is
    /// `None`.
    ///
    /// This writes one range tombstone, regardless of the number of keys.
    ///
    /// # Errors
    /// See [`Db::put`].
    pub async fn delete_range(&self, start: &[u8], end: Option<&[u8]>) -> Result<()> {
        let mut batch = Batch::new();
        batch.delete_range(start, end);
        self.write(batch).await
    }

    /// Applies `batch` atomically. An empty batch does nothing.
    ///
    /// # Errors
    /// See [`Db::put`]. Also fails with `Invalid` if the batch is too large for the memory budget; see [`Batch`].
    pub async fn write(&self, batch: Batch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        let (bytes, effect) = (batch.bytes(), batch.space_effect());
        let payload = batch.into_payload()?;
        self.write_batch(payload, bytes, effect).await
    }

    async fn write_batch(&self, payload: Bytes, bytes: usize, effect: SpaceEffect) -> Result<()> {
        let (tree, counters) = (&self.core().tree, &self.core().context.counters);
        tree.check_size(payload.len(), &self.footprint_of(&payload)?)?;
        counters.user_bytes.fetch_add(bytes as u64, Relaxed);
        self.write_entry(payload, effect, None).await
    }

    /// Returns the memory that a batch requires when it is applied.
    fn footprint_of(&self, payload: &[u8]) -> Result<EntryFootprint> {
        let mut footprint = EntryFootprint::default();
        // A payload this short always fits, however small its records are.
        if payload.len() < SIZE_CHECK_THRESHOLD_BYTES {
            return Ok(footprint);
        }
        let large_bytes = self.core().context.options.large_value_bytes;
        for op in Ops::new(payload).into_iter().flatten() {
            match op? {
                Op::Put { key, value, .. } if value.len() >= large_bytes => {
                    footprint.add(key.len())
                }
                Op::Put { key, value, .. } => footprint.add(key.len() + value.len()),
                Op::Delete { key } => footprint.add(key.len()),
                Op::DeleteRange { .. } => {}
            }
        }
        Ok(footprint)
    }

    /// Admits an entry, appends it, and waits until it is applied.
    pub(super) async fn write_entry(
        &self,
        mut payload: Bytes,
        effect: SpaceEffect,
        outcome: Option<&ConditionResult>,
    ) -> Result<()> {
        let (core, mut deadline) = (self.core(), None);
        loop {
            let retry_payload = (effect == SpaceEffect::Frees).then(|| payload.clone());
            let written = async move {
                core.admit(payload.len(), effect).await?;
                let append_end = self.append(payload, 0, effect, outcome)?;
                core.await_applied(append_end).await
            };
            match (written.await, retry_payload) {
                (Err(error), Some(copy))
                    if core.await_delete_retry(&error, &mut deadline).await =>
                {
                    payload = copy
                }
                (written, _) => return written,
            }
        }
    }

    fn append(
        &self,
        payload: Bytes,
        seed: u64,
        effect: SpaceEffect,
        outcome: Option<&ConditionResult>,
    ) -> Result<WalAppendEnd> {
        let now_ms = self.runtime().wall_ms();
        self.core().append(effect, |wal| {
            let entry = wal.next_entry(now_ms, seed, payload);
            std::iter::once(PendingEntry::new(0, entry, outcome.cloned()))
        })
    }

    /// Appends an already encoded WAL entry without waiting for it to become durable.
    ///
    /// This is a low-level method; applications should use [`Db::write`]. `payload` must be a batch or a
    /// compare-and-set in the WAL's encoding, and `seed` is stored with it. The entry's position in the write order is
    /// fixed when this returns. Await `reply` on the result for the outcome; dropping the result does not cancel the
    /// write.
    ///
    /// # Errors
    /// `Invalid`, `Full`, `ReadOnly` or `Closed`. Nothing was written.
    pub fn submit(&self, payload: Bytes, seed: u64) -> Result<Submitted<S, R>> {
        let footprint = EntryFootprint::default();
        self.core().tree.check_size(payload.len(), &footprint)?;
        let outcome = ConditionResult::default();
        Ok(Submitted {
            append_end: self.append(payload, seed, SpaceEffect::Grows, Some(&outcome))?,
            core: Arc::clone(self.core()),
            outcome,
        })
    }
}

/// A pending write, returned by [`Db::submit`].
pub struct Submitted<S: Storage, R: Runtime> {
    core: Arc<Core<S, R, Embedded>>,
    append_end: WalAppendEnd,
    outcome: ConditionResult,
}

impl<S: Storage, R: Runtime> Submitted<S, R> {
    /// Waits until the entry is durable and applied, and returns whether the condition of a compare-and-set held.
    ///
    /// # Errors
    /// `Full` if the entry was rolled back for lack of space. `Unknown` if it may or may not have been applied, and
    /// for a batch, which has no reply.
    pub async fn reply(self) -> Result<bool> {
        self.core.await_applied(self.append_end).await?;
        self.outcome.get()
    }
}
