//! Applies the writes of the replication stream, and detects those whose effect is uncertain. Their keys are *stale*, and
//! are copied again at the end of the batch.
//!
//! | A write is uncertain if it | Reason |
//! |---|---|
//! | precedes the source's offset at resumption | the target may have applied it already |
//! | is rejected | its keys span several slots of a cluster, it is too large, or its outcome is unknown |
//! | depends on a key that is missing or about to expire on the target | the key may have expired in transit |
//! | depends on a [hash field](super::fields) that the target lacks | the field may have expired in transit |
//! | depends on a key that is stale, or was copied later | the key differs from what the write saw on the source |
//!
//! Each copy of a key records the stream offsets between which it was made. Earlier writes are contained in the copy and
//! are skipped; a write between the offsets makes the key stale again.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use bytes::Bytes;
use trilith_cluster::restore::written_keys;
use trilith_redis::command::{Command, Condition, Expiry, Reply};

use super::copier::{Key, check_accepted, now_ms};
use super::fields::FieldExpiryTracker;
use super::{Copier, FollowResult};

/// The maximum assumed clock skew between this machine and the target.
const CLOCK_MARGIN_MS: u64 = 1000;

/// Batches writes for the target, and tracks the keys that must be copied again.
#[derive(Default)]
pub struct ChangeApplier {
    /// The target may already have applied writes up to this offset.
    uncertain_upto: u64,
    batch: Vec<Command>,
    stale: BTreeSet<Key>,
    field_tracker: FieldExpiryTracker,
    /// The offset range of each key's copy, until the stream has passed it.
    copied_at: HashMap<Key, RangeInclusive<u64>>,
}

impl ChangeApplier {
    pub fn with_uncertain_upto(offset: u64) -> Self {
        Self {
            uncertain_upto: offset,
            ..Self::default()
        }
    }

    /// Whether the target may already have applied the command that ends at `offset`.
    pub fn is_uncertain(&self, offset: u64) -> bool {
        offset <= self.uncertain_upto
    }

    /// Queues a write that ends at `offset`, or marks its keys as stale if its effect is uncertain.
    pub fn push(&mut self, database: u8, mut command: Command, offset: u64) {
        if let Some(writes) = command.unconditional_writes() {
            for write in writes {
                self.push(database, write, offset);
            }
            return;
        }
        if let Command::Set(set) = &mut command {
            // The stream contains only writes that took effect, so their conditions can be dropped.
            (set.condition, set.get) = (Condition::Always, false);
        }
        let reads_unnamed_keys =
            matches!(&command, Command::Call(call) if call.reads_unnamed_keys());
        let command = command.in_database(database);
        let is_out_of_sync =
            |key: Key| self.stale.contains(&key) || self.copy_may_contain(&key, offset);
        if reads_unnamed_keys || self.is_uncertain(offset) || keys(&command).any(is_out_of_sync) {
            self.mark_stale(modified_keys(&command), offset);
        } else {
            self.batch.push(command);
        }
    }

    /// Marks the keys of an unapplied write that ends at `offset` as stale, unless their copies contain the write.
    pub fn mark_stale(&mut self, keys: impl IntoIterator<Item = Key>, offset: u64) {
        for key in keys {
            if !self.copy_contains(&key, offset) {
                self.stale.insert(key);
            }
        }
    }

    fn copy_contains(&self, key: &Key, offset: u64) -> bool {
        let offsets = self.copied_at.get(key);
        offsets.is_some_and(|offsets| offset <= *offsets.start())
    }

    fn copy_may_contain(&self, key: &Key, offset: u64) -> bool {
        let offsets = self.copied_at.get(key);
        offsets.is_some_and(|offsets| offset <= *offsets.end())
    }

    /// Flushes one database, or all. Repeating a flush is safe, because the later writes restore any keys that it wrongly
    /// removes.
    pub fn clear(&mut self, database: Option<u8>, copier: &mut Copier<'_>) -> FollowResult<()> {
        self.apply(copier)?;
        self.copied_at
            .retain(|key, _| database.is_some_and(|database| key.database != u64::from(database)));
        let clear = database.map_or(Command::FlushAll, |database| {
            Command::FlushDb.in_database(database)
        });
        check_accepted(&copier.execute(&[clear])?)
    }

    /// Applies the queued writes and copies the stale keys, which brings the target up to `offset`.
    pub fn finish_batch(&mut self, offset: u64, copier: &mut Copier<'_>) -> FollowResult<()> {
        self.apply(copier)?;
        self.copied_at.retain(|_, offsets| *offsets.end() > offset);
        for copied in copier.copy(std::mem::take(&mut self.stale))? {
            if let Some(offsets) = copied.offsets {
                self.copied_at.insert(copied.key, offsets);
            }
        }
        Ok(())
    }

    fn apply(&mut self, copier: &mut Copier<'_>) -> FollowResult<()> {
        let batch = std::mem::take(&mut self.batch);
        let mut deadlines = fetch_deadlines(&batch, copier)?;
        let replies = copier.execute(&batch)?;
        let applied_ms = now_ms();
        let horizon_ms = applied_ms + CLOCK_MARGIN_MS;
        for (command, reply) in batch.iter().zip(replies) {
            let is_unreliable = |key| self.stale.contains(&key) || deadlines[&key] <= horizon_ms;
            if reply.is_error()
                || self.field_tracker.needs_recopy(command, &reply, applied_ms)
                || depends_on_keys(command) && keys(command).any(is_unreliable)
            {
                self.stale.extend(modified_keys(command));
            }
            if let Some(deadline_ms) = deadline_set_by(command)
                && let Some(key) = keys(command).next()
            {
                deadlines.insert(key, deadline_ms);
            }
        }
        copier.run.output.commands += batch.len() as u64;
        Ok(())
    }
}

/// Returns the expiry time on the target of each key that the batch depends on, or 0 for a missing key.
fn fetch_deadlines(batch: &[Command], copier: &mut Copier<'_>) -> FollowResult<HashMap<Key, u64>> {
    let dependent = batch.iter().filter(|command| depends_on_keys(command));
    let keys: BTreeSet<Key> = dependent.flat_map(keys).collect();
    let pttl =
        |key: &Key| Command::call("pttl", [key.name.clone()]).in_database(key.database as u8);
    let requested_ms = now_ms();
    let replies = copier.execute(&keys.iter().map(pttl).collect::<Vec<_>>())?;
    let deadlines = replies.into_iter().map(|reply| match reply {
        Reply::Int(-1) => u64::MAX,
        Reply::Int(ttl_ms @ 0..) => requested_ms + ttl_ms.unsigned_abs(),
        _ => 0,
    });
    Ok(keys.into_iter().zip(deadlines).collect())
}

fn depends_on_keys(command: &Command) -> bool {
    match command.split_database().1 {
        Command::Set(set) => set.expiry == Expiry::Keep,
        Command::MSet(_) | Command::Del(_) | Command::Restore(_) => false,
        _ => true,
    }
}

/// Returns the expiry time that a command sets on its key, or 0 if that time has passed.
fn deadline_set_by(command: &Command) -> Option<u64> {
    let expiry = match command.split_database().1 {
        Command::Set(set) => set.expiry,
        Command::Restore(restore) => restore.expiry,
        Command::GetEx { expiry, .. } => *expiry,
        Command::Expire(expire) => Expiry::Set(expire.deadline),
        _ => return None,
    };
    match expiry {
        Expiry::Set(deadline) => Some(deadline.resolve(now_ms()).unwrap_or(0)),
        Expiry::Clear | Expiry::Keep => None,
    }
}

fn keys(command: &Command) -> impl Iterator<Item = Key> {
    let (database, command) = command.split_database();
    in_database(database.into(), command.keys().cloned())
}

fn modified_keys(command: &Command) -> impl Iterator<Item = Key> {
    let (database, command) = command.split_database();
    in_database(database.into(), written_keys(command))
}

/// Qualifies key names with a database.
pub fn in_database(
    database: u64,
    names: impl IntoIterator<Item = Bytes>,
) -> impl Iterator<Item = Key> {
    names.into_iter().map(move |name| Key { database, name })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_during_a_copy_is_neither_applied_nor_dropped() {
        // Each case has the write's offset, whether the key is copied again, and whether the write is applied.
        for (offset, is_stale, is_applied) in [
            (10, false, false),
            (11, true, false),
            (20, true, false),
            (21, false, true),
        ] {
            let mut changes = ChangeApplier::default();
            let keys = in_database(0, ["k".into()]);
            changes.copied_at.extend(keys.map(|key| (key, 10..=20)));
            changes.push(0, Command::call("persist", ["k".into()]), offset);
            let found = (!changes.stale.is_empty(), !changes.batch.is_empty());
            assert_eq!(found, (is_stale, is_applied), "{offset}");
        }
    }
}
