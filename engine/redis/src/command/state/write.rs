//! Writes of keys' records, and what follows from them: deadlines, counts, garbage, commands for the AOF, events.

use bytes::Bytes;

use super::meter::EFFECT_COPIES;
use super::{State, Value, is_alive};
use crate::archive::aof::encode;
use crate::collection::{Home, Type};
use crate::command::events::{DELETED, EXPIRE, PERSIST, SET};
use crate::command::keyspace::InternalKey;
use trilith_store::abort::Abort;
use trilith_store::db;
use trilith_store::ranges::{Counts, WriteOp};

/// What a command for the AOF takes in memory besides its arguments.
const COMMAND_BYTES: u64 = 64;

/// The record that a write has replaced. It may have expired.
#[derive(Clone, Copy)]
pub(super) struct Replaced {
    pub deadline_ms: u64,
    /// The id of its nodes, if it was a header.
    pub collection: Option<u64>,
    pub field_deadline_ms: u64,
    /// The number of its fields, if it was a hash that has expired with them.
    pub expired_fields: u64,
}

impl Replaced {
    #[inline]
    pub(super) fn of(value: &Value) -> Self {
        Self {
            deadline_ms: value.deadline_ms,
            collection: value.id(),
            field_deadline_ms: value.field_deadline_ms(),
            expired_fields: 0,
        }
    }
}

impl State<'_> {
    /// Sets `key` to a string, whatever it was.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn put(&mut self, key: &[u8], value: Value) -> Result<(), Abort> {
        let home = self.home(key);
        self.journal(home, key.len() + value.bytes.len(), |out| {
            encode::set(out, key, &value.bytes, value.deadline_ms)
        });
        let value = self.chunk_beyond(self.scope.bounds.limits.max_whole_bytes(), home, value)?;
        self.put_unjournaled(home, key, value).map(drop)
    }

    /// Sets `key` to a string. Returns whether it had a record, alive or not.
    #[inline]
    pub(super) fn put_unjournaled(
        &mut self,
        home: Home,
        key: &[u8],
        value: Value,
    ) -> Result<bool, Abort> {
        debug_assert_eq!(value.of, Type::String, "collections are saved");
        let id = value.id();
        let replaced = self.replace(home, key, Some(value))?;
        let event = self.row.and_then(|row| row.event).unwrap_or(SET);
        self.notify_at(home, key, event, Some(Type::String));
        self.discard(home, replaced.filter(|old| old.collection != id))?;
        Ok(replaced.is_some())
    }

    /// Removes `key`; has no effect if it does not exist.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn delete(&mut self, key: &[u8]) -> Result<(), Abort> {
        let home = self.home(key);
        if self.remove(home, key)? {
            self.notify_at(home, key, self.row.map_or(DELETED, |row| row.removal), None);
        }
        Ok(())
    }

    /// Removes a key's record, without the event of a removal. Returns whether the key was alive.
    pub(super) fn remove(&mut self, home: Home, key: &[u8]) -> Result<bool, Abort> {
        let replaced = self.replace(home, key, None)?;
        if replaced.is_some() {
            self.journal(home, key.len(), |out| encode::del(out, key));
        }
        self.discard(home, replaced)?;
        let now_ms = self.scope.now_ms;
        Ok(
            replaced
                .is_some_and(|old| is_alive(old.deadline_ms, now_ms) && old.expired_fields == 0),
        )
    }

    /// Removes `key` in place of setting it with a deadline that has passed. Redis counts that as an expired key.
    pub(in crate::command) fn put_expired(&mut self, key: &[u8]) -> Result<(), Abort> {
        self.delete(key)?;
        self.tally.expired += 1;
        Ok(())
    }

    /// Gives a key another deadline, 0 for never, if it exists.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn set_deadline(&mut self, key: &[u8], deadline_ms: u64) -> Result<(), Abort> {
        let home = self.home(key);
        let Some(value) = self.get_at(home, key)? else {
            return Ok(());
        };
        if value.is_short_string() {
            // A SET stands by itself: it also holds where the old deadline has passed when the AOF is loaded.
            self.journal(home, key.len() + value.bytes.len(), |out| {
                encode::set(out, key, &value.bytes, deadline_ms)
            });
        } else {
            self.journal(home, key.len(), |out| {
                journal_deadline(out, key, deadline_ms)
            });
        }
        let event = if deadline_ms == 0 { PERSIST } else { EXPIRE };
        self.notify_at(home, key, event, Some(value.of));
        // A deadline that changes is likely to change again, and each change rewrites the key's record.
        let limits = self.scope.bounds.limits;
        let max_bytes = match value.deadline_ms {
            0 => limits.max_whole_bytes(),
            _ => limits.max_edited_bytes(),
        };
        let value = self.chunk_beyond(max_bytes, home, value)?;
        self.replace(
            home,
            key,
            Some(Value {
                deadline_ms,
                ..value
            }),
        )?;
        Ok(())
    }

    /// Writes or removes a key's record, and keeps deadlines and counts in step. Reports an old record that has
    /// expired, and leaves its nodes alone.
    #[inline]
    pub(super) fn replace(
        &mut self,
        home: Home,
        key: &[u8],
        new: Option<Value>,
    ) -> Result<Option<Replaced>, Abort> {
        self.replace_known(home, key, new, None)
    }

    /// The same for a key whose record may have been `read` by this command, which saves looking it up again.
    #[inline]
    pub(super) fn replace_known(
        &mut self,
        home: Home,
        key: &[u8],
        new: Option<Value>,
        read: Option<Replaced>,
    ) -> Result<Option<Replaced>, Abort> {
        let mut place = InternalKey::EMPTY;
        place.set(home, key);
        let is_blind = self.scope.writes_blindly
            && new.is_some()
            && read.is_none()
            && self.changes.written(&place).is_none()
            && self.below.is_uncached(&place);
        let old = match read {
            Some(read) if self.changes.written(&place).is_none() => Some(read),
            _ if is_blind => None,
            _ => self.replaced(home, &place, read.is_some())?,
        };
        let old_ms = old.map(|old| old.deadline_ms);
        if old_ms.is_some_and(|old_ms| !is_alive(old_ms, self.scope.now_ms)) {
            self.notify_at(home, key, ('x', "expired"), None);
            self.tally.expired += 1;
        } else if let Some(fields @ 1..) = old.map(|old| old.expired_fields) {
            self.report_expired_hash(home, key, fields);
        }
        let new_ms = new.as_ref().map(|new| new.deadline_ms);
        if old_ms != new_ms {
            self.move_deadline(home, key, old_ms.unwrap_or(0), new_ms.unwrap_or(0));
            self.count(home, counts_of(new_ms).minus(counts_of(old_ms)))?;
        }
        let old_field_ms = old.map_or(0, |old| old.field_deadline_ms);
        let new_field_ms = new.as_ref().map_or(0, Value::field_deadline_ms);
        if old_field_ms != new_field_ms {
            self.move_field_deadline(home, key, old_field_ms, new_field_ms)?;
        }
        if new.as_ref().is_some_and(Value::needs_pruning) {
            self.schedule_pruning(home, key)?;
        }
        if is_blind {
            self.changes.mark_blind();
        }
        match new {
            Some(new) => {
                let meta = new.meta();
                self.changes.write(&place, WriteOp::Put(new.bytes, meta));
            }
            None if old.is_some() => self.changes.write(&place, WriteOp::Delete),
            None => {}
        }
        Ok(old)
    }

    /// The record at `place`. A collection that `was_opened` has not expired, and its nodes may be newer than that record.
    #[inline]
    fn replaced(
        &self,
        home: Home,
        place: &[u8],
        was_opened: bool,
    ) -> Result<Option<Replaced>, Abort> {
        let Some(meta) = self.record_meta(place)? else {
            return Ok(None);
        };
        let (_, is_large) = Type::of(meta.value_type)?;
        if (is_large || Type::has_field_deadlines(meta.value_type))
            && let Some((bytes, meta)) = self.record(place)?
        {
            let value = Value::stored(bytes, meta)?;
            return Ok(Some(Replaced {
                expired_fields: match was_opened {
                    true => 0,
                    false => self.fields_expired_with(home, &value)?,
                },
                ..Replaced::of(&value)
            }));
        }
        Ok(Some(Replaced {
            deadline_ms: meta.deadline_ms,
            collection: None,
            field_deadline_ms: 0,
            expired_fields: 0,
        }))
    }

    /// Writes a record that is not a key's.
    pub(super) fn put_plain(&mut self, place: &[u8], value: Bytes) {
        self.changes
            .write(place, WriteOp::Put(value, db::Meta::default()));
    }

    /// Adds commands for the AOF, if it wants them. Their arguments have `len` bytes.
    #[inline]
    pub(super) fn journal(&mut self, home: Home, len: usize, commands: impl FnOnce(&mut Vec<u8>)) {
        let copies = if self.scope.logs_effects {
            EFFECT_COPIES
        } else {
            1
        };
        self.journal_bytes += copies * len as u64 + COMMAND_BYTES;
        if !self.scope.journals {
            return;
        }
        self.changes.part(home.range, home.database);
        // Every run of commands ends in database 0, so that the AOF can be cut, and ranges picked from it, anywhere.
        encode::in_database(&mut self.changes.journal, home.database, commands);
    }
}

/// The counts of one key with this deadline, or of none.
fn counts_of(deadline_ms: Option<u64>) -> Counts {
    Counts {
        keys: deadline_ms.is_some().into(),
        with_deadline: matches!(deadline_ms, Some(1..)).into(),
    }
}

/// Appends the command that gives a key a deadline, 0 for never.
pub(super) fn journal_deadline(out: &mut Vec<u8>, key: &[u8], deadline_ms: u64) {
    if deadline_ms == 0 {
        return encode::command(out, &[b"PERSIST", key]);
    }
    let mut digits = itoa::Buffer::new();
    let at_ms = digits.format(i64::try_from(deadline_ms).unwrap_or(i64::MAX));
    encode::command(out, &[b"PEXPIREAT", key, at_ms.as_bytes()]);
}
