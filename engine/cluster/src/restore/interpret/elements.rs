//! Keeps hash fields from expiring while a log is read, as [`deadlines`](super::deadlines) does for keys.
//!
//! The true deadlines of a hash's first fields are held in memory. Those of any further ones are *shifted* into the far
//! future instead, and found again by a scan at the end, so that memory does not grow with the size of a hash.
//!
//! Trilith does not store deadlines of set members. They are tracked in the same way, only to remove the members that are
//! still expired at the end.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::deadlines::FAR_MS;
use super::{Interpreter, Key, Sink, written_keys};
use trilith_redis::archive::rdb::{
    ElementDeadline, MAX_FIELD_DEADLINE_MS, Piece, dump_string, field_deadline_commands,
};
use trilith_redis::collection::Type;
use trilith_redis::command::table::Group;
use trilith_redis::command::{Command, Deadline, ExpireCondition, Expiry, FieldArgs, Reply};
use trilith_store::{ErrorKind, Result};

/// The deadlines of more fields of one hash are shifted.
const MAX_HELD_FIELDS: usize = 1024;
/// What is added to a deadline to shift it: about 1,950 years.
const SHIFT_MS: u64 = MAX_FIELD_DEADLINE_MS - (1 << 43);

/// The true deadlines of one key's elements.
#[derive(Clone, Default)]
pub(super) struct Expiring {
    is_set: bool,
    has_shifted: bool,
    deadlines: BTreeMap<Bytes, u64>,
}

impl<K: Sink> Interpreter<'_, K> {
    /// Holds back the deadlines in a piece that is about to be written.
    pub(super) fn hold_elements(
        &mut self,
        key: &Key,
        piece: &mut Piece,
        members: &[ElementDeadline],
    ) {
        for member in members {
            self.hold_element(key, &member.name, member.deadline_ms)
                .is_set = true;
        }
        if let Piece::Hash(fields) = piece {
            for field in fields.iter_mut().filter(|field| field.deadline_ms != 0) {
                field.deadline_ms = self.field_deadline_for_sink(
                    key,
                    std::slice::from_ref(&field.name),
                    field.deadline_ms,
                );
            }
        }
    }

    fn field_deadline_for_sink(&mut self, key: &Key, fields: &[Bytes], deadline_ms: u64) -> u64 {
        // A true deadline that looks like a shifted one is held too.
        let looks_shifted = self.unshifted(deadline_ms).is_some();
        if deadline_ms > self.now_ms + FAR_MS && !looks_shifted {
            self.forget(key, fields);
            return deadline_ms;
        }
        if let Some(held) = self.expiring.get_mut(key)
            && (held.has_shifted || held.deadlines.len() >= MAX_HELD_FIELDS)
            && !looks_shifted
        {
            held.has_shifted = true;
            self.forget(key, fields);
            return deadline_ms + SHIFT_MS;
        }
        for field in fields {
            self.hold_element(key, field, deadline_ms);
        }
        MAX_FIELD_DEADLINE_MS
    }

    /// The true deadline, if the sink's is a shifted one.
    fn unshifted(&self, in_sink_ms: u64) -> Option<u64> {
        let deadline_ms = in_sink_ms.checked_sub(SHIFT_MS)?;
        let is_shifted = (1..=self.now_ms + FAR_MS).contains(&deadline_ms);
        (is_shifted && in_sink_ms < MAX_FIELD_DEADLINE_MS).then_some(deadline_ms)
    }

    fn hold_element(&mut self, key: &Key, element: &[u8], deadline_ms: u64) -> &mut Expiring {
        // Copies, as the names may be parts of a large buffer.
        let name = Bytes::copy_from_slice(&key.name);
        let expiring = self.expiring.entry(Key { name, ..*key }).or_default();
        expiring
            .deadlines
            .insert(Bytes::copy_from_slice(element), deadline_ms);
        expiring
    }

    /// Applies the RESTORE of a set whose members have deadlines.
    pub(super) async fn restore_expiring_set(&mut self, mut words: Vec<Bytes>) -> Result<()> {
        // The options are parsed with a payload that is accepted.
        let payload = std::mem::replace(&mut words[3], dump_string(b"").into());
        let mut command = self.parsed(words)?;
        if let Command::Restore(restore) = &mut command {
            (restore.payload, restore.kind) = (payload, Type::Set);
        }
        self.write(command).await
    }

    /// Applies a command if it gives fields a deadline. Returns whether it does.
    pub(super) async fn expire_fields(&mut self, command: &Command) -> Result<bool> {
        let Command::Call(call) = command else {
            return Ok(false);
        };
        let Some((
            name,
            args @ FieldArgs {
                expiry: Some(Expiry::Set(deadline)),
                ..
            },
        )) = FieldArgs::from_call(call)
        else {
            return Ok(false);
        };
        let key = self.key(name.clone());
        if args.has_values() {
            // An HSETEX is only logged if its condition was met.
            self.send_words(
                &key,
                [&["HSET".into(), name.clone()], args.operands].concat(),
            )
            .await?;
        }
        let fields = self.allowed_fields(&key, &args, deadline).await?;
        let in_sink_ms = self.field_deadline_for_sink(&key, &fields, self.moment(deadline));
        for words in field_deadline_commands(name, in_sink_ms, &fields) {
            self.send_words(&key, words).await?;
        }
        Ok(true)
    }

    /// The fields whose true deadlines meet the condition. Valkey logs all that the client has named.
    async fn allowed_fields(
        &mut self,
        key: &Key,
        args: &FieldArgs<'_>,
        deadline: Deadline,
    ) -> Result<Vec<Bytes>> {
        let mut fields: Vec<Bytes> = args.fields().cloned().collect();
        if args.condition == ExpireCondition::default() {
            return Ok(fields);
        }
        let mut in_sink = self.field_deadlines(key, &fields).await?.into_iter();
        let held = self.expiring.get(key);
        fields.retain(|field| {
            let before_ms = match (in_sink.next().unwrap_or(0), held) {
                (ms @ 1.., Some(held)) => {
                    let held_ms = held.deadlines.get(field).copied();
                    held_ms.or(self.unshifted(ms)).unwrap_or(ms)
                }
                (ms, _) => ms,
            };
            args.condition.allows(before_ms, self.moment(deadline))
        });
        Ok(fields)
    }

    /// The deadlines of fields in the sink; 0 for none.
    async fn field_deadlines(&mut self, key: &Key, fields: &[Bytes]) -> Result<Vec<u64>> {
        let count = fields.len().to_string().into();
        let head = [
            "HPEXPIRETIME".into(),
            key.name.clone(),
            "FIELDS".into(),
            count,
        ];
        let read = self.parsed([&head, fields].concat())?;
        let Reply::Array(replies) = self.ask(key.database, read).await? else {
            return Ok(Vec::new());
        };
        let deadline_ms = |reply| match reply {
            Reply::Int(ms @ 0..) => ms.unsigned_abs(),
            _ => 0,
        };
        Ok(replies.into_iter().map(deadline_ms).collect())
    }

    /// Scans a hash, and gives the fields with shifted deadlines their true ones.
    async fn unshift_deadlines(&mut self, key: &Key) -> Result<()> {
        let mut cursor = Bytes::from_static(b"0");
        loop {
            let mut words = vec!["HSCAN".into(), key.name.clone(), cursor];
            words.extend(["COUNT", "512", "NOVALUES"].map(Bytes::from));
            let reply = self.ask(key.database, self.parsed(words)?).await?;
            let fields;
            (cursor, fields) = scanned(reply)
                .ok_or_else(|| self.error(ErrorKind::Failed, "unexpected reply to HSCAN"))?;
            let in_sink = match fields.is_empty() {
                true => Vec::new(),
                false => self.field_deadlines(key, &fields).await?,
            };
            for (field, in_sink_ms) in fields.into_iter().zip(in_sink) {
                if let Some(deadline_ms) = self.unshifted(in_sink_ms) {
                    self.send_words(key, true_deadline(key, field, deadline_ms))
                        .await?;
                }
            }
            if cursor == "0" {
                return Ok(());
            }
        }
    }

    fn forget<'n>(&mut self, key: &Key, names: impl IntoIterator<Item = &'n Bytes>) {
        if let Some(expiring) = self.expiring.get_mut(key) {
            for name in names {
                expiring.deadlines.remove(name);
            }
            if expiring.deadlines.is_empty() && !expiring.has_shifted {
                self.expiring.remove(key);
            }
        }
    }

    /// Forgets the deadlines of the elements that a write removes.
    pub(super) fn track_elements(&mut self, command: &Command) {
        if self.expiring.is_empty() {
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
            (Command::FlushAll, _) => self.expiring.clear(),
            (Command::FlushDb, _) => self.expiring.retain(|key, _| key.database != database),
            (Command::Expire(_), _) | (_, ("persist" | "sadd", _)) => {}
            (
                _,
                ("hdel" | "srem", [name, elements @ ..])
                | ("hgetdel" | "hpersist", [name, _, _, elements @ ..]),
            ) => self.forget(&key(name), elements),
            (_, ("smove", [name, _, member])) => self.forget(&key(name), [member]),
            // Whether a field has kept its placeholder is left to the sink.
            (Command::Call(call), _) if call.spec().group == Group::Hash => {}
            _ => {
                for name in written_keys(command) {
                    self.expiring.remove(&key(&name));
                }
            }
        }
    }

    /// Replaces the placeholders that are left and removes expired members, after everything has been read.
    pub(super) async fn set_held_element_deadlines(&mut self) -> Result<()> {
        for (key, expiring) in std::mem::take(&mut self.expiring) {
            if expiring.has_shifted {
                Box::pin(self.unshift_deadlines(&key)).await?;
            }
            for (name, deadline_ms) in expiring.deadlines {
                let words = match expiring.is_set {
                    true if deadline_ms > self.now_ms => continue,
                    true => vec!["SREM".into(), key.name.clone(), name],
                    false => true_deadline(&key, name, deadline_ms),
                };
                self.send_words(&key, words).await?;
            }
        }
        Ok(())
    }
}

/// The command that replaces a field's placeholder, if it still has that.
fn true_deadline(key: &Key, field: Bytes, deadline_ms: u64) -> Vec<Bytes> {
    let mut words = vec![
        "HPEXPIREAT".into(),
        key.name.clone(),
        deadline_ms.to_string().into(),
    ];
    words.extend(["XX".into(), "FIELDS".into(), "1".into(), field]);
    words
}

/// The cursor and the names in the reply to a scan.
fn scanned(reply: Reply) -> Option<(Bytes, Vec<Bytes>)> {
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
