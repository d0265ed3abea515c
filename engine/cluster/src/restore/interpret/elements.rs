//! Prevents hash fields from expiring while an AOF is replayed, as [`deadlines`](super::deadlines) does for keys.
//!
//! The real deadlines of a hash's first fields are kept in memory. Further deadlines are instead *shifted* into the far
//! future, and a final scan restores them, so that memory use does not grow with the size of a hash.
//!
//! Trilith does not store deadlines of set members. Those deadlines are tracked too, but only to remove the members that
//! are still expired after replay.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::deadlines::DEFERRAL_WINDOW_MS;
use super::{Interpreter, Key, Sink, written_keys};
use trilith_redis::archive::rdb::{
    ElementDeadline, MAX_FIELD_DEADLINE_MS, Piece, dump_string, field_deadline_commands,
};
use trilith_redis::collection::Type;
use trilith_redis::command::table::Group;
use trilith_redis::command::{Command, Deadline, ExpireCondition, Expiry, FieldArgs, Reply};
use trilith_store::{ErrorKind, Result};

/// Field deadlines kept in memory per hash. Further deadlines are shifted into the far future until replay ends.
const MAX_DEFERRED_FIELDS: usize = 1024;
/// The offset that keeps a field's deadline from passing during replay: about 1,950 years.
const DEADLINE_SHIFT_MS: u64 = MAX_FIELD_DEADLINE_MS - (1 << 43);

/// The real deadlines of one key's fields or members.
#[derive(Clone, Default)]
pub(super) struct DeferredElements {
    is_set: bool,
    has_shifted_deadlines: bool,
    deadlines: BTreeMap<Bytes, u64>,
}

impl<K: Sink> Interpreter<'_, K> {
    /// Defers the element deadlines in a piece (a batch of a collection's elements) before it is written.
    pub(super) fn defer_elements(
        &mut self,
        key: &Key,
        piece: &mut Piece,
        members: &[ElementDeadline],
    ) {
        for member in members {
            self.defer_element(key, &member.name, member.deadline_ms)
                .is_set = true;
        }
        if let Piece::Hash(fields) = piece {
            for field in fields.iter_mut().filter(|field| field.deadline_ms != 0) {
                let names = std::slice::from_ref(&field.name);
                field.deadline_ms = self.field_deadline_for_sink(key, names, field.deadline_ms);
            }
        }
    }

    fn field_deadline_for_sink(&mut self, key: &Key, fields: &[Bytes], deadline_ms: u64) -> u64 {
        // A real deadline that could be mistaken for a shifted one is also kept in memory.
        let looks_shifted = self.unshifted_deadline(deadline_ms).is_some();
        if deadline_ms > self.now_ms + DEFERRAL_WINDOW_MS && !looks_shifted {
            self.drop_deferred(key, fields);
            return deadline_ms;
        }
        if let Some(deferred) = self.element_deadlines.get_mut(key)
            && (deferred.has_shifted_deadlines || deferred.deadlines.len() >= MAX_DEFERRED_FIELDS)
            && !looks_shifted
        {
            deferred.has_shifted_deadlines = true;
            self.drop_deferred(key, fields);
            return deadline_ms + DEADLINE_SHIFT_MS;
        }
        for field in fields {
            self.defer_element(key, field, deadline_ms);
        }
        MAX_FIELD_DEADLINE_MS
    }

    /// Returns the real deadline if `sink_deadline_ms` was shifted by `DEADLINE_SHIFT_MS`.
    fn unshifted_deadline(&self, sink_deadline_ms: u64) -> Option<u64> {
        let deadline_ms = sink_deadline_ms.checked_sub(DEADLINE_SHIFT_MS)?;
        let is_shifted = (1..=self.now_ms + DEFERRAL_WINDOW_MS).contains(&deadline_ms);
        (is_shifted && sink_deadline_ms < MAX_FIELD_DEADLINE_MS).then_some(deadline_ms)
    }

    fn defer_element(&mut self, key: &Key, name: &[u8], deadline_ms: u64) -> &mut DeferredElements {
        // Copy the names, which may be slices of a large buffer.
        let element = Bytes::copy_from_slice(name);
        let name = Bytes::copy_from_slice(&key.name);
        let expiring = self
            .element_deadlines
            .entry(Key { name, ..*key })
            .or_default();
        expiring.deadlines.insert(element, deadline_ms);
        expiring
    }

    /// Applies the RESTORE of a set whose members have deadlines.
    pub(super) async fn restore_expiring_set(&mut self, mut args: Vec<Bytes>) -> Result<()> {
        // Parse the options with a valid dummy payload.
        let payload = std::mem::replace(&mut args[3], dump_string(b"").into());
        let mut command = self.parse_command(args)?;
        if let Command::Restore(restore) = &mut command {
            (restore.payload, restore.kind) = (payload, Type::Set);
        }
        self.write(command).await
    }

    /// Applies a command that sets field deadlines. Returns false for any other command.
    pub(super) async fn expire_fields(&mut self, command: &Command) -> Result<bool> {
        let Command::Call(call) = command else {
            return Ok(false);
        };
        let Some((name, args)) = FieldArgs::from_call(call) else {
            return Ok(false);
        };
        let Some(Expiry::Set(deadline)) = args.expiry else {
            return Ok(false);
        };
        let key = self.key(name.clone());
        if args.has_values() {
            // An HSETEX is only logged if its condition was met.
            let hset = [&["HSET".into(), name.clone()], args.operands].concat();
            self.send_args(&key, hset).await?;
        }
        let fields = self.fields_meeting_condition(&key, &args, deadline).await?;
        let deadline_ms = self.field_deadline_for_sink(&key, &fields, self.absolute_ms(deadline));
        for args in field_deadline_commands(name, deadline_ms, &fields) {
            self.send_args(&key, args).await?;
        }
        Ok(true)
    }

    /// Returns the fields whose real deadlines meet the command's condition. Valkey logs every field that the client named,
    /// whether or not the field met the condition.
    async fn fields_meeting_condition(
        &mut self,
        key: &Key,
        args: &FieldArgs<'_>,
        deadline: Deadline,
    ) -> Result<Vec<Bytes>> {
        let mut fields: Vec<Bytes> = args.fields().cloned().collect();
        if args.condition == ExpireCondition::default() {
            return Ok(fields);
        }
        let mut sink_deadlines = self.field_deadlines(key, &fields).await?.into_iter();
        let deferred = self.element_deadlines.get(key);
        fields.retain(|field| {
            let before_ms = match (sink_deadlines.next().unwrap_or(0), deferred) {
                (ms @ 1.., Some(deferred)) => {
                    let deferred_ms = deferred.deadlines.get(field).copied();
                    deferred_ms.or(self.unshifted_deadline(ms)).unwrap_or(ms)
                }
                (ms, _) => ms,
            };
            args.condition.allows(before_ms, self.absolute_ms(deadline))
        });
        Ok(fields)
    }

    /// Reads the fields' deadlines from the sink; 0 means none.
    async fn field_deadlines(&mut self, key: &Key, fields: &[Bytes]) -> Result<Vec<u64>> {
        let name = key.name.clone();
        let count = fields.len().to_string().into();
        let head = ["HPEXPIRETIME".into(), name, "FIELDS".into(), count];
        let read = self.parse_command([&head, fields].concat())?;
        let Reply::Array(replies) = self.query(key.database, read).await? else {
            return Ok(Vec::new());
        };
        let deadline_ms = |reply| match reply {
            Reply::Int(ms @ 0..) => ms.unsigned_abs(),
            _ => 0,
        };
        Ok(replies.into_iter().map(deadline_ms).collect())
    }

    /// Scans a hash and restores the real values of its shifted deadlines.
    async fn unshift_deadlines(&mut self, key: &Key) -> Result<()> {
        let mut cursor = Bytes::from_static(b"0");
        loop {
            let mut args = vec!["HSCAN".into(), key.name.clone(), cursor];
            args.extend(["COUNT", "512", "NOVALUES"].map(Bytes::from));
            let reply = self.query(key.database, self.parse_command(args)?).await?;
            let fields;
            (cursor, fields) = parse_scan_reply(reply)
                .ok_or_else(|| self.error(ErrorKind::Failed, "unexpected reply to HSCAN"))?;
            let sink_deadlines = match fields.is_empty() {
                true => Vec::new(),
                false => self.field_deadlines(key, &fields).await?,
            };
            for (field, sink_deadline_ms) in fields.into_iter().zip(sink_deadlines) {
                if let Some(deadline_ms) = self.unshifted_deadline(sink_deadline_ms) {
                    self.send_args(key, real_deadline_command(key, field, deadline_ms))
                        .await?;
                }
            }
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    fn drop_deferred<'n>(&mut self, key: &Key, names: impl IntoIterator<Item = &'n Bytes>) {
        if let Some(expiring) = self.element_deadlines.get_mut(key) {
            for name in names {
                expiring.deadlines.remove(name);
            }
            if expiring.deadlines.is_empty() && !expiring.has_shifted_deadlines {
                self.element_deadlines.remove(key);
            }
        }
    }

    /// Drops the deferred deadlines of the elements that a write removes.
    pub(super) fn drop_deadlines_of_removed_elements(&mut self, command: &Command) {
        if self.element_deadlines.is_empty() {
            return;
        }
        let database = self.databases.selected();
        let key = |name: &Bytes| Key {
            database,
            name: name.clone(),
        };
        let call = match command {
            Command::Call(call) => (call.name(), call.arguments()),
            _ => ("", &[][..]),
        };
        match (command, call) {
            (Command::FlushAll, _) => self.element_deadlines.clear(),
            (Command::FlushDb, _) => self
                .element_deadlines
                .retain(|key, _| key.database != database),
            (Command::Expire(_), _) | (_, ("persist" | "sadd", _)) => {}
            (
                _,
                ("hdel" | "srem", [name, elements @ ..])
                | ("hgetdel" | "hpersist", [name, _, _, elements @ ..]),
            ) => self.drop_deferred(&key(name), elements),
            (_, ("smove", [name, _, member])) => self.drop_deferred(&key(name), [member]),
            // Keep the deferred deadlines: after replay, only fields that still have a placeholder get their real one.
            (Command::Call(call), _) if call.spec().group == Group::Hash => {}
            _ => {
                for name in written_keys(command) {
                    self.element_deadlines.remove(&key(&name));
                }
            }
        }
    }

    /// Replaces the remaining field placeholders and removes expired set members after replay.
    pub(super) async fn apply_deferred_element_deadlines(&mut self) -> Result<()> {
        for (key, expiring) in std::mem::take(&mut self.element_deadlines) {
            if expiring.has_shifted_deadlines {
                Box::pin(self.unshift_deadlines(&key)).await?;
            }
            for (name, deadline_ms) in expiring.deadlines {
                let args = match expiring.is_set {
                    true if deadline_ms > self.now_ms => continue,
                    true => vec!["SREM".into(), key.name.clone(), name],
                    false => real_deadline_command(&key, name, deadline_ms),
                };
                self.send_args(&key, args).await?;
            }
        }
        Ok(())
    }
}

/// Builds the command that replaces a field's placeholder deadline, if the field still has one.
fn real_deadline_command(key: &Key, field: Bytes, deadline_ms: u64) -> Vec<Bytes> {
    let deadline = deadline_ms.to_string().into();
    let mut args = vec!["HPEXPIREAT".into(), key.name.clone(), deadline];
    args.extend(["XX".into(), "FIELDS".into(), "1".into(), field]);
    args
}

/// Extracts the cursor and the field names from an HSCAN reply.
fn parse_scan_reply(reply: Reply) -> Option<(Bytes, Vec<Bytes>)> {
    let bulk = |reply| match reply {
        Reply::Bulk(bytes) => Some(bytes),
        _ => None,
    };
    let Reply::Array(parts) = reply else {
        return None;
    };
    let [cursor, Reply::Array(names)] = <[Reply; 2]>::try_from(parts).ok()? else {
        return None;
    };
    bulk(cursor).zip(names.into_iter().map(bulk).collect())
}
