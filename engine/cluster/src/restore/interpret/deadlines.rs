//! Prevents keys from expiring while an AOF is replayed.
//!
//! An AOF records the deletion of an expired key as a separate command. A past or imminent deadline is therefore deferred:
//! the sink gets a placeholder in the far future. After replay, each such key that still has a deadline gets its real one.
//! The sink thus determines which commands remove a deadline, for example by popping a list's last element.

use bytes::Bytes;

use super::output::MAX_BATCH_COMMANDS;
use super::{Interpreter, Key, Sink};
use trilith_redis::command::{Command, Deadline, Expire, ExpireCondition, Reply};
use trilith_store::Result;

/// Deadlines further ahead than this are assumed not to pass during a load.
pub(super) const DEFERRAL_WINDOW_MS: u64 = 3600 * 1000;
/// The last second of the year 9999.
const PLACEHOLDER_DEADLINE_MS: u64 = 253_402_300_799_000;

/// Selects the keys whose deadlines are deferred because later commands may depend on their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::restore) enum DeadlineDeferral {
    /// No AOF commands follow the snapshot.
    Nothing,
    /// A Trilith AOF follows. It logs every change to a short string with a deadline as a SET of the whole value, so only
    /// collections and long (chunked) strings need deferral.
    Collections,
    /// An AOF from another server follows.
    Everything,
}

impl<K: Sink> Interpreter<'_, K> {
    /// Converts a deadline to Unix milliseconds.
    pub(super) fn absolute_ms(&self, deadline: Deadline) -> u64 {
        let at_ms = match deadline {
            Deadline::At(ms) => u64::try_from(ms).unwrap_or(0),
            // Relative to the AOF timestamp, if there is one.
            Deadline::In(ms) => {
                let written_ms = self.seconds.map(|seconds| seconds.saturating_mul(1000));
                written_ms.unwrap_or(self.now_ms).saturating_add_signed(ms)
            }
        };
        at_ms.max(1)
    }

    /// Returns the deadline to set in the sink (0 for none), or `None` if the key has expired. A past or imminent deadline
    /// is deferred if the deferral level is at least `min_level`.
    pub(super) fn deadline_for_sink(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        min_level: DeadlineDeferral,
    ) -> Option<u64> {
        let is_imminent = (1..=self.now_ms + DEFERRAL_WINDOW_MS).contains(&deadline_ms);
        if self.deferral >= min_level && is_imminent {
            // Copy the name, which may be a slice of a large buffer.
            let name = Bytes::copy_from_slice(&key.name);
            self.key_deadlines.insert(Key { name, ..*key }, deadline_ms);
            return Some(PLACEHOLDER_DEADLINE_MS);
        }
        self.key_deadlines.remove(key);
        let has_expired = (1..=self.now_ms).contains(&deadline_ms);
        self.expired_count += u64::from(has_expired);
        (!has_expired).then_some(deadline_ms)
    }

    /// Returns a key's real deadline: 0 if it has none, `None` if the key does not exist.
    pub(super) async fn deadline(&mut self, key: &Key) -> Result<Option<u64>> {
        let read = Command::call("pexpiretime", [key.name.clone()]);
        Ok(match self.query(key.database, read).await? {
            Reply::Int(-1) => Some(0),
            Reply::Int(ms @ 0..) => Some(self.key_deadlines.get(key).copied().unwrap_or(ms as u64)),
            _ => None,
        })
    }

    /// Applies a command of the EXPIRE family.
    pub(super) async fn expire(
        &mut self,
        name: Bytes,
        deadline: Deadline,
        condition: ExpireCondition,
    ) -> Result<()> {
        let (key, deadline_ms) = (self.key(name), self.absolute_ms(deadline));
        if condition != ExpireCondition::default() {
            let before_ms = self.deadline(&key).await?;
            if !before_ms.is_some_and(|before_ms| condition.allows(before_ms, deadline_ms)) {
                return Ok(());
            }
        }
        self.set_deadline(&key, deadline_ms).await
    }

    /// Sets a key's deadline. Does nothing if `deadline_ms` is 0.
    pub(in crate::restore) async fn set_deadline(
        &mut self,
        key: &Key,
        deadline_ms: u64,
    ) -> Result<()> {
        let deadline = match self.deadline_for_sink(key, deadline_ms, DeadlineDeferral::Collections)
        {
            None => return self.delete(key).await,
            Some(0) => return Ok(()),
            Some(deadline_ms) => absolute_deadline(deadline_ms),
        };
        let expire = Expire {
            key: key.name.clone(),
            deadline,
            condition: ExpireCondition::default(),
        };
        self.send(key.database, Command::Expire(expire)).await
    }

    /// Replaces the remaining placeholders with the real deadlines after replay.
    pub(super) async fn apply_deferred_deadlines(&mut self) -> Result<()> {
        self.deferral = DeadlineDeferral::Nothing;
        let mut deferred = std::mem::take(&mut self.key_deadlines).into_iter();
        while deferred.len() > 0 {
            let batch: Vec<(Key, u64)> = deferred.by_ref().take(MAX_BATCH_COMMANDS).collect();
            let reads = batch.iter().map(|(key, _)| pttl_command(key)).collect();
            for (reply, (key, deadline_ms)) in self.query_all(reads).await?.into_iter().zip(batch) {
                if matches!(reply, Reply::Int(0..)) {
                    self.set_deadline(&key, deadline_ms).await?;
                }
            }
        }
        Ok(())
    }
}

fn pttl_command(key: &Key) -> Command {
    let read = Command::call("pttl", [key.name.clone()]);
    read.in_database(key.database as u8)
}

pub(super) fn absolute_deadline(deadline_ms: u64) -> Deadline {
    Deadline::At(i64::try_from(deadline_ms).unwrap_or(i64::MAX))
}
