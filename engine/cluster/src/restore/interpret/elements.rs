//! Deadlines of hash fields and set members, which Trilith does not store.
//!
//! An element that has expired must not come back. But a later command of a log may renew or overwrite it, so its
//! deadline is tracked here, and the elements that are still expired at the end are removed. The others never expire.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::deadlines::allows;
use super::{Interpreter, Key, Sink, written_keys};
use trilith_redis::archive::rdb::{ElementDeadline, NotRestored, Piece, dump_string};
use trilith_redis::collection::Type;
use trilith_redis::command::{Command, Deadline, ExpireCondition, Reply, parse_integer};
use trilith_store::Result;

/// The most elements that one command removes.
const REMOVED_AT_ONCE: usize = 512;

/// The elements of one key that have deadlines.
#[derive(Clone, Default)]
pub(super) struct Expiring {
    is_set: bool,
    elements: BTreeMap<Bytes, Tracked>,
}

#[derive(Clone, Copy)]
struct Tracked {
    deadline_ms: u64,
    /// False if it may not exist: Valkey logs HPEXPIREAT with all fields that the client has named.
    exists: bool,
}

impl Expiring {
    fn insert(&mut self, name: &[u8], deadline_ms: u64, exists: bool) {
        // A copy, as the name may be a part of a large buffer.
        let name = Bytes::copy_from_slice(name);
        self.elements.insert(
            name,
            Tracked {
                deadline_ms,
                exists,
            },
        );
    }
}

/// The arguments of HPEXPIREAT, HSETEX and their relatives: `key options... FIELDS count fields...`.
struct FieldCommand<'a> {
    key: &'a Bytes,
    options: &'a [Bytes],
    /// For HSETEX, each is followed by its value.
    fields: &'a [Bytes],
}

impl<'a> FieldCommand<'a> {
    fn parse(words: &'a [Bytes], words_per_field: usize) -> Option<Self> {
        let (key, rest) = words.get(1..)?.split_first()?;
        let is_marker = |word: &Bytes| word.eq_ignore_ascii_case(b"fields");
        let (options, rest) = rest.split_at(rest.iter().position(is_marker)?);
        let (count, fields) = rest[1..].split_first()?;
        let count = usize::try_from(parse_integer(count)?).ok()?;
        (count > 0 && count.checked_mul(words_per_field)? == fields.len()).then_some(Self {
            key,
            options,
            fields,
        })
    }

    fn has(&self, option: &str) -> bool {
        let mut options = self.options.iter();
        options.any(|word| word.eq_ignore_ascii_case(option.as_bytes()))
    }

    fn condition(&self) -> ExpireCondition {
        ExpireCondition {
            absent: self.has("nx"),
            present: self.has("xx"),
            later: self.has("gt"),
            earlier: self.has("lt"),
        }
    }

    /// The only number among the options. Servers log every deadline in milliseconds since 1970.
    fn deadline(&self) -> Option<Deadline> {
        let mut options = self.options.iter();
        options
            .find_map(|word| parse_integer(word))
            .map(Deadline::At)
    }
}

impl<K: Sink> Interpreter<'_, K> {
    /// Tracks the deadlines in a piece that is about to be written.
    pub(super) fn hold_elements(
        &mut self,
        key: &Key,
        piece: &Piece,
        deadlines: &[ElementDeadline],
    ) {
        for element in deadlines {
            let expiring = self.expiring_of(key);
            expiring.is_set = matches!(piece, Piece::Set(_));
            expiring.insert(&element.name, element.deadline_ms, true);
        }
    }

    fn expiring_of(&mut self, key: &Key) -> &mut Expiring {
        let name = Bytes::copy_from_slice(&key.name);
        self.expiring.entry(Key { name, ..*key }).or_default()
    }

    /// Applies a refused command as far as possible, if only the deadlines of elements are unsupported in it. Returns
    /// whether it is such a command.
    pub(super) async fn without_element_deadlines(
        &mut self,
        name: &str,
        words: &[Bytes],
        why: &Reply,
    ) -> Result<bool> {
        if name == "RESTORE"
            && *why == Reply::Error(format!("ERR {}", NotRestored::Deadlines).into())
        {
            return self.restore_expiring(words.to_vec()).await.map(|()| true);
        }
        let Some(command) = FieldCommand::parse(words, if name == "HSETEX" { 2 } else { 1 }) else {
            return Ok(false);
        };
        let key = self.key(command.key.clone());
        match (name, command.deadline()) {
            ("HPEXPIREAT", Some(deadline)) => self.expire_fields(&key, &command, deadline),
            ("HPERSIST", None) => self.forget(&key, command.fields),
            ("HGETDEL", None) => self.write_fields("HDEL", &command).await?,
            ("HSETEX", deadline) if deadline.is_some() == command.has("pxat") => {
                self.set_fields(&key, &command).await?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    async fn restore_expiring(&mut self, mut words: Vec<Bytes>) -> Result<()> {
        // The options are parsed with a payload that is accepted.
        let payload = std::mem::replace(&mut words[3], dump_string(b"").into());
        let mut command = self.parsed(words)?;
        if let Command::Restore(restore) = &mut command {
            (restore.value, restore.of) = (payload, Type::Hash);
        }
        self.write(command).await
    }

    fn expire_fields(&mut self, key: &Key, command: &FieldCommand<'_>, deadline: Deadline) {
        if !self.is_known(key) {
            return;
        }
        let (deadline_ms, condition) = (self.moment(deadline), command.condition());
        let expiring = self.expiring_of(key);
        for field in command.fields {
            let before = expiring.elements.get(field).copied();
            if allows(
                condition,
                before.map_or(0, |before| before.deadline_ms),
                deadline_ms,
            ) {
                expiring.insert(
                    field,
                    deadline_ms,
                    before.is_some_and(|before| before.exists),
                );
            }
        }
    }

    /// Applies an HSETEX. It is only logged if its conditions were met.
    async fn set_fields(&mut self, key: &Key, command: &FieldCommand<'_>) -> Result<()> {
        let given_ms = command.deadline().map(|deadline| self.moment(deadline));
        let mut deadlines = Vec::new();
        for field in command.fields.iter().step_by(2) {
            let deadline_ms = match command.has("keepttl") {
                true => self.kept_deadline(key, field).await?,
                false => given_ms,
            };
            deadlines.extend(deadline_ms.map(|deadline_ms| (field, deadline_ms)));
        }
        self.write_fields("HSET", command).await?;
        if self.is_known(key) {
            for (field, deadline_ms) in deadlines {
                self.expiring_of(key).insert(field, deadline_ms, true);
            }
        }
        Ok(())
    }

    async fn write_fields(&mut self, name: &'static str, command: &FieldCommand<'_>) -> Result<()> {
        let words = [&[name.into(), command.key.clone()], command.fields].concat();
        self.write(self.parsed(words)?).await
    }

    /// The deadline that a field keeps when it is written. One that is created by the write has none.
    async fn kept_deadline(&mut self, key: &Key, field: &Bytes) -> Result<Option<u64>> {
        let expiring = self.expiring.get(key);
        let Some(&Tracked {
            deadline_ms,
            exists,
        }) = expiring.and_then(|all| all.elements.get(field))
        else {
            return Ok(None);
        };
        if !exists {
            let read = self.parsed(vec!["HEXISTS".into(), key.name.clone(), field.clone()])?;
            if self.ask(key.database, read).await? == Reply::Int(0) {
                self.forget(key, [field]);
                return Ok(None);
            }
            self.expiring_of(key).insert(field, deadline_ms, true);
        }
        Ok(Some(deadline_ms))
    }

    fn forget<'n>(&mut self, key: &Key, names: impl IntoIterator<Item = &'n Bytes>) {
        if let Some(expiring) = self.expiring.get_mut(key) {
            for name in names {
                expiring.elements.remove(name);
            }
            if expiring.elements.is_empty() {
                self.expiring.remove(key);
            }
        }
    }

    /// Forgets the deadlines that a write removes. To be called before it is sent.
    pub(super) async fn track_elements(&mut self, command: &Command) -> Result<()> {
        if self.expiring.is_empty() {
            return Ok(());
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
            (Command::Clear, _) => self.expiring.clear(),
            (Command::ClearDatabase, _) => self.expiring.retain(|key, _| key.database != database),
            (Command::Expire(_), _) | (_, ("persist" | "sadd", _)) => {}
            (_, ("hset" | "hmset" | "hsetnx", [name, pairs @ ..])) => {
                self.forget(&key(name), pairs.iter().step_by(2));
            }
            (_, ("hdel" | "srem", [name, elements @ ..])) => self.forget(&key(name), elements),
            (_, ("smove", [name, _, member])) => self.forget(&key(name), [member]),
            (_, ("hincrby" | "hincrbyfloat", [name, field, _])) => {
                self.kept_deadline(&key(name), field).await?;
            }
            _ => {
                for name in written_keys(command) {
                    self.expiring.remove(&key(&name));
                }
            }
        }
        Ok(())
    }

    /// Removes the elements that have expired, after everything has been read.
    pub(super) async fn remove_expired_elements(&mut self) -> Result<()> {
        for (key, expiring) in std::mem::take(&mut self.expiring) {
            let elements = expiring.elements.into_iter();
            let expired: Vec<Bytes> = elements
                .filter(|(_, tracked)| tracked.deadline_ms <= self.now_ms)
                .map(|(name, _)| name)
                .collect();
            let name = if expiring.is_set { "SREM" } else { "HDEL" };
            for some in expired.chunks(REMOVED_AT_ONCE) {
                let removal = self.parsed([&[name.into(), key.name.clone()], some].concat())?;
                self.send(key.database, removal).await?;
            }
        }
        Ok(())
    }
}
