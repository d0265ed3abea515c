//! Keeps keys from expiring while a log is read.
//!
//! A log lists what was done, in order, and the deletion of an expired key is a command of its own. So a deadline that
//! has passed, or soon will, is held back: the sink gets a placeholder in the far future. At the end each such key that
//! still has a deadline gets the true one. Which commands remove a deadline, as the pop of a list's last element does,
//! is thus left to the sink.

use bytes::Bytes;

use super::output::BATCH_COMMANDS;
use super::{Interpreter, Key, Sink};
use trilith_redis::command::{Command, Deadline, Expire, ExpireCondition, Reply};
use trilith_store::Result;

/// A deadline that is further off than this does not pass while files are loaded.
pub(super) const FAR_MS: u64 = 3600 * 1000;
/// The last second of the year 9999.
const PLACEHOLDER_MS: u64 = 253_402_300_799_000;

/// The keys whose deadlines are held back, because later commands may depend on their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::restore) enum Hold {
    /// No commands follow.
    Nothing,
    /// Trilith's own log follows, in which a short string with a deadline is always set as a whole. Long strings count
    /// as collections.
    Collections,
    /// Another program's log follows.
    Everything,
}

impl<K: Sink> Interpreter<'_, K> {
    /// A deadline as an absolute time.
    pub(super) fn moment(&self, deadline: Deadline) -> u64 {
        let at_ms = match deadline {
            Deadline::At(ms) => u64::try_from(ms).unwrap_or(0),
            // Relative to the time of writing, if that is known.
            Deadline::In(ms) => {
                let written_ms = self.seconds.map(|seconds| seconds.saturating_mul(1000));
                written_ms.unwrap_or(self.now_ms).saturating_add_signed(ms)
            }
        };
        at_ms.max(1)
    }

    /// The deadline that the sink is to give a key, which is held back from `least` on; 0 is never. `None` if the key
    /// has expired for good.
    pub(super) fn deadline_for_sink(
        &mut self,
        key: &Key,
        deadline_ms: u64,
        least: Hold,
    ) -> Option<u64> {
        if self.hold >= least && (1..=self.now_ms + FAR_MS).contains(&deadline_ms) {
            // A copy, as the name may be a part of a large buffer.
            let name = Bytes::copy_from_slice(&key.name);
            self.held.insert(Key { name, ..*key }, deadline_ms);
            return Some(PLACEHOLDER_MS);
        }
        self.held.remove(key);
        let has_expired = (1..=self.now_ms).contains(&deadline_ms);
        self.expired += u64::from(has_expired);
        (!has_expired).then_some(deadline_ms)
    }

    /// When a key expires: 0 for never, `None` if there is no such key.
    pub(super) async fn deadline(&mut self, key: &Key) -> Result<Option<u64>> {
        let read = Command::call("pexpiretime", [key.name.clone()]);
        Ok(match self.ask(key.database, read).await? {
            Reply::Int(-1) => Some(0),
            Reply::Int(ms @ 0..) => Some(self.held.get(key).copied().unwrap_or(ms.unsigned_abs())),
            _ => None,
        })
    }

    /// Applies an EXPIRE or one of its relatives.
    pub(super) async fn expire(
        &mut self,
        name: Bytes,
        deadline: Deadline,
        condition: ExpireCondition,
    ) -> Result<()> {
        let (key, deadline_ms) = (self.key(name), self.moment(deadline));
        if condition != ExpireCondition::default() {
            let before_ms = self.deadline(&key).await?;
            if !before_ms.is_some_and(|before_ms| condition.allows(before_ms, deadline_ms)) {
                return Ok(());
            }
        }
        self.set_deadline(&key, deadline_ms).await
    }

    /// Gives a key its deadline, unless that is 0.
    pub(in crate::restore) async fn set_deadline(
        &mut self,
        key: &Key,
        deadline_ms: u64,
    ) -> Result<()> {
        let deadline = match self.deadline_for_sink(key, deadline_ms, Hold::Collections) {
            None => return self.delete(key).await,
            Some(0) => return Ok(()),
            Some(deadline_ms) => at(deadline_ms),
        };
        let expire = Expire {
            key: key.name.clone(),
            deadline,
            condition: ExpireCondition::default(),
        };
        self.send(key.database, Command::Expire(expire)).await
    }

    /// Replaces the placeholders that are left, after everything has been read.
    pub(super) async fn set_held_deadlines(&mut self) -> Result<()> {
        self.hold = Hold::Nothing;
        let mut held = std::mem::take(&mut self.held).into_iter();
        while held.len() > 0 {
            let some: Vec<(Key, u64)> = held.by_ref().take(BATCH_COMMANDS).collect();
            let reads = some.iter().map(|(key, _)| time_to_live(key)).collect();
            for (reply, (key, deadline_ms)) in self.ask_all(reads).await?.into_iter().zip(some) {
                if matches!(reply, Reply::Int(0..)) {
                    self.set_deadline(&key, deadline_ms).await?;
                }
            }
        }
        Ok(())
    }
}

fn time_to_live(key: &Key) -> Command {
    let read = Command::call("pttl", [key.name.clone()]);
    read.in_database(key.database as u8)
}

/// A deadline in the form that commands take.
pub(super) fn at(deadline_ms: u64) -> Deadline {
    Deadline::At(i64::try_from(deadline_ms).unwrap_or(i64::MAX))
}
