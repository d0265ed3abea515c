//! The writes of an embedded store.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;

use super::batch::{self, Batch, Op, Ops};
use super::context::Effect;
use super::core::Core;
use super::tree::{NEEDS_NO_LOOK_BYTES, Needs};
use super::wal::{Pending, Replies, Ticket};
use super::{Db, Embedded};
use crate::{Error, ErrorKind, Result, Runtime, Storage};

impl<S: Storage, R: Runtime> Db<S, R> {
    /// Sets `key` to `value`. When this returns, the write is as durable as
    /// [`Options::sync`](super::Options::sync) says.
    ///
    /// # Errors
    /// `Invalid` for a key over 64 KiB or a value over 512 MiB; `Full`, `ReadOnly` and `Closed` when nothing
    /// was written; `Unknown` when it may have been.
    pub async fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        let payload = batch::put_payload(key, value, 0)?;
        self.write_batch(payload, key.len() + value.len(), Effect::Grows)
            .await
    }

    /// Sets `key` to `value` for `ttl`; then it is gone. At least a millisecond.
    ///
    /// # Errors
    /// As [`Db::put`].
    pub async fn put_for(&self, key: &[u8], value: &[u8], ttl: Duration) -> Result<()> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1);
        let deadline_ms = self.runtime().wall_ms().saturating_add(ttl_ms);
        let payload = batch::put_payload(key, value, deadline_ms)?;
        self.write_batch(payload, key.len() + value.len(), Effect::Grows)
            .await
    }

    /// Deletes `key`, whether it is there or not.
    ///
    /// # Errors
    /// As [`Db::put`].
    pub async fn delete(&self, key: &[u8]) -> Result<()> {
        let mut batch = Batch::new();
        batch.delete(key);
        self.write(batch).await
    }

    /// Deletes every key from `start` on and before `end` (`None`: to the last key). Costs one write however
    /// many keys there are.
    ///
    /// # Errors
    /// As [`Db::put`].
    pub async fn delete_range(&self, start: &[u8], end: Option<&[u8]>) -> Result<()> {
        let mut batch = Batch::new();
        batch.delete_range(start, end);
        self.write(batch).await
    }

    /// Writes a batch: all of it or nothing, also through a crash.
    ///
    /// # Errors
    /// As [`Db::put`]; `Invalid` also for a batch that the memory budget can never hold.
    pub async fn write(&self, batch: Batch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        let (bytes, effect) = (batch.bytes(), batch.effect());
        let payload = batch.into_payload()?;
        self.write_batch(payload, bytes, effect).await
    }

    async fn write_batch(&self, payload: Bytes, user_bytes: usize, effect: Effect) -> Result<()> {
        let core = self.core();
        core.tree
            .check_size(payload.len(), &self.needs_of(&payload)?)?;
        core.context
            .counters
            .user_bytes
            .fetch_add(user_bytes as u64, Relaxed);
        self.write_entry(payload, effect, None).await
    }

    /// What a batch needs of the memory budget.
    fn needs_of(&self, payload: &[u8]) -> Result<Needs> {
        let mut needs = Needs::default();
        // However small its records are, this much always fits.
        if payload.len() < NEEDS_NO_LOOK_BYTES {
            return Ok(needs);
        }
        for op in Ops::new(payload).into_iter().flatten() {
            match op? {
                Op::Put { key, value, .. }
                    if value.len() >= self.core().context.options.large_value_bytes =>
                {
                    needs.add(key.len());
                }
                Op::Put { key, value, .. } => needs.add(key.len() + value.len()),
                Op::Delete { key } => needs.add(key.len()),
                Op::DeleteRange { .. } => {}
            }
        }
        Ok(needs)
    }

    /// Admits an entry, appends it, and waits until it is applied.
    pub(super) async fn write_entry(
        &self,
        mut payload: Bytes,
        effect: Effect,
        replies: Option<&Replies<bool>>,
    ) -> Result<()> {
        let (core, mut deadline) = (self.core(), None);
        loop {
            let retry = (effect == Effect::Frees).then(|| payload.clone());
            let written = async move {
                core.admit(payload.len(), effect).await?;
                core.finish(self.append(payload, 0, effect, replies)?).await
            };
            match (written.await, retry) {
                (Err(error), Some(again))
                    if core.await_delete_retry(&error, &mut deadline).await =>
                {
                    payload = again
                }
                (written, _) => return written,
            }
        }
    }

    fn append(
        &self,
        payload: Bytes,
        seed: u64,
        effect: Effect,
        replies: Option<&Replies<bool>>,
    ) -> Result<Ticket> {
        let now_ms = self.runtime().wall_ms();
        let reply = replies.map(|replies| replies.slot(0));
        self.core().append(effect, |wal| {
            let entry = wal.next_entry(now_ms, seed, payload);
            std::iter::once(Pending::new(0, entry, reply))
        })
    }

    /// Appends an encoded entry. Its position in the order of all writes is fixed when this returns; await the answer
    /// for what it did. Dropping it does not take the entry back.
    ///
    /// # Errors
    /// As [`Db::put`], before anything is written.
    pub fn submit(&self, payload: Bytes, seed: u64) -> Result<Submitted<S, R>> {
        self.core()
            .tree
            .check_size(payload.len(), &Needs::default())?;
        let replies = Replies::default();
        Ok(Submitted {
            ticket: self.append(payload, seed, Effect::Grows, Some(&replies))?,
            core: Arc::clone(self.core()),
            replies,
        })
    }
}

/// An entry from [`Db::submit`].
pub struct Submitted<S: Storage, R: Runtime> {
    core: Arc<Core<S, R, Embedded>>,
    ticket: Ticket,
    replies: Replies<bool>,
}

impl<S: Storage, R: Runtime> Submitted<S, R> {
    /// What the entry did, once it is durable and applied.
    ///
    /// # Errors
    /// `Full` if it was rolled back for lack of space; `Unknown` if it may or may not survive.
    pub async fn reply(self) -> Result<bool> {
        self.core.finish(self.ticket).await?;
        reply_in(&self.replies)
    }
}

pub(super) fn reply_in(replies: &Replies<bool>) -> Result<bool> {
    let detail = "the entry was applied while the log was repaired";
    let unknown = || Error::new(ErrorKind::Unknown, "waiting for a reply", detail);
    replies.take().pop().flatten().ok_or_else(unknown)
}
