//! Applies the writes of the replication stream, and finds those whose effect is in doubt. Their keys are *stale*, and
//! are copied anew at the end of the round.
//!
//! | a write | because |
//! |---|---|
//! | lies before the moment of a resumption | the target may have it already |
//! | is refused | its keys are in several slots of a cluster, it is too large, or its outcome is unknown |
//! | depends on a key that the target lacks, or will at once | the key may have expired while the write was under way |
//! | depends on a [hash field](super::fields) that the target lacks | the same |
//! | depends on a key that is stale, or was copied after it | that key is not as the write found it |
//!
//! A copy tells between which offsets of the stream it was made. It has the writes before these, which are left out;
//! one between them makes it stale again.

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;

use bytes::Bytes;
use trilith::command::{Command, Condition, Expiry, Reply};
use trilith::restore::written_keys;

use super::copier::{Key, check_accepted, now_ms};
use super::fields::FieldDoubts;
use super::{Copier, Outcome};

/// By how much the clocks of this machine and of the target may differ.
const CLOCK_MARGIN_MS: u64 = 1000;

/// See the module.
#[derive(Default)]
pub struct Changes {
    /// The target may have writes up to this offset.
    uncertain_upto: u64,
    batch: Vec<Command>,
    stale: BTreeSet<Key>,
    fields: FieldDoubts,
    /// The offsets of copies that the stream has not reached yet.
    copied_at: HashMap<Key, RangeInclusive<u64>>,
}

impl Changes {
    pub fn uncertain_upto(offset: u64) -> Self {
        Self {
            uncertain_upto: offset,
            ..Self::default()
        }
    }

    /// Whether the target may have the command that ends at `offset` already.
    pub fn is_uncertain(&self, offset: u64) -> bool {
        offset <= self.uncertain_upto
    }

    /// Takes a write that ends at `offset`.
    pub fn push(&mut self, database: u8, mut command: Command, offset: u64) {
        if let Some(writes) = command.unconditional_writes() {
            for write in writes {
                self.push(database, write, offset);
            }
            return;
        }
        if let Command::Set(set) = &mut command {
            // The stream only has writes that were done.
            (set.condition, set.get) = (Condition::Always, false);
        }
        let reads_others = matches!(&command, Command::Call(call) if call.reads_unnamed_keys());
        let command = command.in_database(database);
        let is_out_of_step = |key: Key| self.stale.contains(&key) || self.may_have(&key, offset);
        if reads_others || self.is_uncertain(offset) || keys(&command).any(is_out_of_step) {
            self.touch(written(&command), offset);
        } else {
            self.batch.push(command);
        }
    }

    /// Takes the keys of a write that ends at `offset`, and is not applied.
    pub fn touch(&mut self, keys: impl IntoIterator<Item = Key>, offset: u64) {
        for key in keys {
            if !self.has_already(&key, offset) {
                self.stale.insert(key);
            }
        }
    }

    fn has_already(&self, key: &Key, offset: u64) -> bool {
        self.copied_at
            .get(key)
            .is_some_and(|copied_at| offset <= *copied_at.start())
    }

    fn may_have(&self, key: &Key, offset: u64) -> bool {
        self.copied_at
            .get(key)
            .is_some_and(|copied_at| offset <= *copied_at.end())
    }

    /// Empties a database, or all. That may be repeated: the writes behind it bring back what it takes too much.
    pub fn clear(&mut self, database: Option<u8>, copier: &mut Copier<'_>) -> Outcome<()> {
        self.apply(copier)?;
        self.copied_at
            .retain(|key, _| database.is_some_and(|database| key.database != u64::from(database)));
        let clear = database.map_or(Command::FlushAll, |database| {
            Command::FlushDb.in_database(database)
        });
        check_accepted(&copier.ask(&[clear])?)
    }

    /// Brings everything up to `offset` to the target.
    pub fn end_round(&mut self, offset: u64, copier: &mut Copier<'_>) -> Outcome<()> {
        self.apply(copier)?;
        self.copied_at
            .retain(|_, copied_at| *copied_at.end() > offset);
        let copied = copier.copy(std::mem::take(&mut self.stale))?;
        self.copied_at.extend(
            copied
                .into_iter()
                .filter_map(|copied| Some((copied.key, copied.offsets?))),
        );
        Ok(())
    }

    fn apply(&mut self, copier: &mut Copier<'_>) -> Outcome<()> {
        let batch = std::mem::take(&mut self.batch);
        let mut deadlines = deadlines_before(&batch, copier)?;
        let replies = copier.ask(&batch)?;
        let applied_ms = now_ms();
        let passed_ms = applied_ms + CLOCK_MARGIN_MS;
        for (command, reply) in batch.iter().zip(replies) {
            let is_doubtful = |key: Key| self.stale.contains(&key) || deadlines[&key] <= passed_ms;
            if reply.is_error()
                || self.fields.is_in_doubt(command, &reply, applied_ms)
                || depends_on_keys(command) && keys(command).any(is_doubtful)
            {
                self.stale.extend(written(command));
            }
            if let Some(set_ms) = deadline_set_by(command)
                && let Some(key) = keys(command).next()
            {
                deadlines.insert(key, set_ms);
            }
        }
        copier.run.output.commands += batch.len() as u64;
        Ok(())
    }
}

/// For each key that a command depends on, when it expires at the target: 0 if it is not there.
fn deadlines_before(batch: &[Command], copier: &mut Copier<'_>) -> Outcome<HashMap<Key, u64>> {
    let keys: BTreeSet<Key> = batch
        .iter()
        .filter(|command| depends_on_keys(command))
        .flat_map(keys)
        .collect();
    let read =
        |key: &Key| Command::call("pttl", [key.name.clone()]).in_database(key.database as u8);
    let asked_ms = now_ms();
    let replies = copier.ask(&keys.iter().map(read).collect::<Vec<_>>())?;
    let deadlines = replies.into_iter().map(|reply| match reply {
        Reply::Int(-1) => u64::MAX,
        Reply::Int(left_ms @ 0..) => asked_ms + left_ms.unsigned_abs(),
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

/// The deadline that a command gives its key; 0 if that has passed.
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

fn written(command: &Command) -> impl Iterator<Item = Key> {
    let (database, command) = command.split_database();
    in_database(database.into(), written_keys(command))
}

/// The keys with these names in a database.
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
        // The offset of the write; whether the key is copied again; whether the write is applied.
        for (offset, is_stale, is_applied) in [
            (10, false, false),
            (11, true, false),
            (20, true, false),
            (21, false, true),
        ] {
            let mut changes = Changes::default();
            let keys = in_database(0, ["k".into()]);
            changes.copied_at.extend(keys.map(|key| (key, 10..=20)));
            changes.push(0, Command::call("persist", ["k".into()]), offset);
            let found = (!changes.stale.is_empty(), !changes.batch.is_empty());
            assert_eq!(found, (is_stale, is_applied), "{offset}");
        }
    }
}
