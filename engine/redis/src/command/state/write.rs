//! Writes keys' records, and maintains the dependent state: deadlines, counts, garbage, AOF commands and events.

use bytes::Bytes;

use super::meter::EFFECT_COPIES;
use super::{State, Value, is_alive};
use crate::archive::aof::encode;
use crate::collection::{Namespace, Type};
use crate::command::keyspace::InternalKey;
use crate::command::keyspace::events::{DELETED, EXPIRE, PERSIST, SET};
use trilith_store::abort::Abort;
use trilith_store::db;
use trilith_store::ranges::{Counts, WriteOp};

/// The memory overhead of an AOF command, in addition to its arguments.
const COMMAND_OVERHEAD_BYTES: u64 = 64;

/// The record that a write has replaced. It may have expired.
#[derive(Clone, Copy)]
pub(super) struct OldRecord {
    pub deadline_ms: u64,
    /// The id of the value's chunks, if the record was a header.
    pub collection: Option<u64>,
    pub field_deadline_ms: u64,
    /// The number of fields, if the value was a hash that expired because they all did.
    pub expired_fields: u64,
}

impl OldRecord {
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
    /// Sets `key` to a string, replacing any value.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn put(&mut self, key: &[u8], value: Value) -> Result<(), Abort> {
        let namespace = self.namespace(key);
        self.journal(namespace, key.len() + value.bytes.len(), |out| {
            encode::set(out, key, &value.bytes, value.deadline_ms)
        });
        let max_bytes = self.scope.params.limits.max_unchunked_bytes();
        let value = self.chunk_if_longer(max_bytes, namespace, value)?;
        self.put_unjournaled(namespace, key, value).map(drop)
    }

    /// Sets `key` to a string. Returns whether it had a record, alive or not.
    #[inline]
    pub(super) fn put_unjournaled(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        value: Value,
    ) -> Result<bool, Abort> {
        debug_assert_eq!(
            value.kind,
            Type::String,
            "collections are written by `save`"
        );
        let id = value.id();
        let replaced = self.replace(namespace, key, Some(value))?;
        let event = self.spec.and_then(|row| row.event).unwrap_or(SET);
        self.notify_at(namespace, key, event, Some(Type::String));
        self.discard(namespace, replaced.filter(|old| old.collection != id))?;
        Ok(replaced.is_some())
    }

    /// Removes `key`; has no effect if it does not exist.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn delete(&mut self, key: &[u8]) -> Result<(), Abort> {
        let namespace = self.namespace(key);
        if self.remove(namespace, key)? {
            let event = self.spec.map_or(DELETED, |row| row.removal_event);
            self.notify_at(namespace, key, event, None);
        }
        Ok(())
    }

    /// Removes a key's record, without a removal event. Returns whether the key was alive.
    pub(super) fn remove(&mut self, namespace: Namespace, key: &[u8]) -> Result<bool, Abort> {
        let replaced = self.replace(namespace, key, None)?;
        if replaced.is_some() {
            self.journal(namespace, key.len(), |out| encode::del(out, key));
        }
        self.discard(namespace, replaced)?;
        let now_ms = self.scope.now_ms;
        let was_alive =
            |old: OldRecord| is_alive(old.deadline_ms, now_ms) && old.expired_fields == 0;
        Ok(replaced.is_some_and(was_alive))
    }

    /// Removes `key` instead of setting it with a deadline in the past. Redis counts that as an expired key.
    pub(in crate::command) fn put_expired(&mut self, key: &[u8]) -> Result<(), Abort> {
        self.delete(key)?;
        self.summary.expired_keys += 1;
        Ok(())
    }

    /// Sets the deadline of `key`, if it exists; 0 for never.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn set_deadline(&mut self, key: &[u8], deadline_ms: u64) -> Result<(), Abort> {
        let namespace = self.namespace(key);
        let Some(value) = self.get_at(namespace, key)? else {
            return Ok(());
        };
        if value.is_short_string() {
            // A SET is self-contained: it works even if the old deadline has passed when the AOF is loaded.
            self.journal(namespace, key.len() + value.bytes.len(), |out| {
                encode::set(out, key, &value.bytes, deadline_ms)
            });
        } else {
            self.journal(namespace, key.len(), |out| {
                journal_deadline(out, key, deadline_ms)
            });
        }
        let event = if deadline_ms == 0 { PERSIST } else { EXPIRE };
        self.notify_at(namespace, key, event, Some(value.kind));
        // A deadline that changes is likely to change again, and each change rewrites the key's record.
        let limits = self.scope.params.limits;
        let max_bytes = match value.deadline_ms {
            0 => limits.max_unchunked_bytes(),
            _ => limits.max_edited_bytes(),
        };
        let mut value = self.chunk_if_longer(max_bytes, namespace, value)?;
        value.deadline_ms = deadline_ms;
        self.replace(namespace, key, Some(value)).map(drop)
    }

    /// Writes or removes a key's record, and updates the deadline indexes and counts. Reports the old record if it has
    /// expired, and does not discard its chunks.
    #[inline]
    pub(super) fn replace(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        new: Option<Value>,
    ) -> Result<Option<OldRecord>, Abort> {
        self.replace_known(namespace, key, new, None)
    }

    /// Like [`Self::replace`], but skips the lookup if this command has already read the `original` record.
    #[inline]
    pub(super) fn replace_known(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        new: Option<Value>,
        original: Option<OldRecord>,
    ) -> Result<Option<OldRecord>, Abort> {
        let mut record_key = InternalKey::EMPTY;
        record_key.set(namespace, key);
        let is_blind = self.scope.writes_blindly
            && new.is_some()
            && original.is_none()
            && self.changes.pending_value(&record_key).is_none()
            && self.records.is_uncached(&record_key);
        let old = match original {
            Some(original) if self.changes.pending_value(&record_key).is_none() => Some(original),
            _ if is_blind => None,
            _ => self.read_old_record(namespace, &record_key, original.is_some())?,
        };
        let old_ms = old.map(|old| old.deadline_ms);
        if old_ms.is_some_and(|old_ms| !is_alive(old_ms, self.scope.now_ms)) {
            self.notify_at(namespace, key, ('x', "expired"), None);
            self.summary.expired_keys += 1;
        } else if let Some(fields @ 1..) = old.map(|old| old.expired_fields) {
            self.report_expired_hash(namespace, key, fields);
        }
        let new_ms = new.as_ref().map(|new| new.deadline_ms);
        if old_ms != new_ms {
            self.move_deadline(namespace, key, old_ms.unwrap_or(0), new_ms.unwrap_or(0));
            self.update_counts(namespace, counts_of(new_ms).minus(counts_of(old_ms)))?;
        }
        let old_field_ms = old.map_or(0, |old| old.field_deadline_ms);
        let new_field_ms = new.as_ref().map_or(0, Value::field_deadline_ms);
        if old_field_ms != new_field_ms {
            self.move_field_deadline(namespace, key, old_field_ms, new_field_ms)?;
        }
        if new.as_ref().is_some_and(Value::needs_pruning) {
            self.schedule_pruning(namespace, key)?;
        }
        if is_blind {
            self.changes.mark_blind();
        }
        match new {
            Some(new) => {
                let meta = new.meta();
                self.changes
                    .write(&record_key, WriteOp::Put(new.bytes, meta));
            }
            None if old.is_some() => self.changes.write(&record_key, WriteOp::Delete),
            None => {}
        }
        Ok(old)
    }

    /// Reads the record that a write is about to replace. A collection that `was_opened` has not expired, and its chunks
    /// may be newer than the record.
    #[inline]
    fn read_old_record(
        &self,
        namespace: Namespace,
        record_key: &[u8],
        was_opened: bool,
    ) -> Result<Option<OldRecord>, Abort> {
        let Some(meta) = self.record_meta(record_key)? else {
            return Ok(None);
        };
        let (_, is_large) = Type::decode(meta.value_type)?;
        if (is_large || Type::has_field_deadlines(meta.value_type))
            && let Some((bytes, meta)) = self.record(record_key)?
        {
            let value = Value::from_stored(bytes, meta)?;
            return Ok(Some(OldRecord {
                expired_fields: match was_opened {
                    true => 0,
                    false => self.expired_hash_len(namespace, &value)?,
                },
                ..OldRecord::of(&value)
            }));
        }
        Ok(Some(OldRecord {
            deadline_ms: meta.deadline_ms,
            collection: None,
            field_deadline_ms: 0,
            expired_fields: 0,
        }))
    }

    /// Writes an internal record, which is not the value of a key.
    pub(super) fn put_plain(&mut self, record_key: &[u8], value: Bytes) {
        self.changes
            .write(record_key, WriteOp::Put(value, db::Meta::default()));
    }

    /// Appends AOF commands if journaling is enabled. `len` is the size of their arguments, which is charged either way.
    #[inline]
    pub(super) fn journal(
        &mut self,
        namespace: Namespace,
        len: usize,
        commands: impl FnOnce(&mut Vec<u8>),
    ) {
        let copies = match self.scope.logs_effects {
            true => EFFECT_COPIES,
            false => 1,
        };
        self.journal_bytes += copies * len as u64 + COMMAND_OVERHEAD_BYTES;
        if !self.scope.has_journal {
            return;
        }
        self.changes.group(namespace.range, namespace.database);
        // Always switch back to database 0, so that the AOF can be truncated, or filtered by range, at any point.
        encode::in_database(&mut self.changes.journal, namespace.database, commands);
    }
}

/// The counts that one key with this deadline contributes; `None` means no key.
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
