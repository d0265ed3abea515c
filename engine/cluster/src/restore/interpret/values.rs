//! Writes whole values: from an RDB file, from SET and RESTORE, and from RENAME, MOVE and COPY.
//!
//! A collection or long string is written as a DEL, its contents in batches, and its deadline. This keeps commands small,
//! and makes loading the value idempotent.

use bytes::Bytes;

use super::deadlines::absolute_deadline;
use super::{DeadlineDeferral, Interpreter, Key, Sink};
use trilith_redis::archive::rdb::{
    DumpError, DumpedPieces, DumpedValue, ElementDeadline, Piece, read_dump,
};
use trilith_redis::archive::{StringCommands, aof};
use trilith_redis::command::{
    Command, Condition, Expiry, Parsed, Reply, Restore, SHORT_STRING_BYTES, Set, parse,
    parse_integer,
};
use trilith_store::{Error, ErrorKind, Result, storage};

/// A RENAME, a MOVE or a COPY.
pub(super) struct KeyTransfer {
    from: Key,
    to: Key,
    removes_source: bool,
    replaces: bool,
}

/// The source of a DUMP payload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PayloadSource {
    File,
    /// Read back from the sink, so its fields already have placeholder deadlines.
    Sink,
}

impl DeadlineDeferral {
    /// Returns the lowest deferral level at which this string's deadline is deferred until replay ends.
    pub(super) fn for_string(value: &[u8]) -> Self {
        match value.len() {
            ..=SHORT_STRING_BYTES => Self::Everything,
            _ => Self::Collections,
        }
    }
}

impl<K: Sink> Interpreter<'_, K> {
    /// Sets a key to a string.
    pub(in crate::restore) async fn put_string(
        &mut self,
        key: Key,
        value: Bytes,
        deadline_ms: u64,
    ) -> Result<()> {
        let expiry =
            match self.deadline_for_sink(&key, deadline_ms, DeadlineDeferral::for_string(&value)) {
                None => return self.delete(&key).await,
                Some(0) => Expiry::Clear,
                Some(deadline_ms) => Expiry::Set(absolute_deadline(deadline_ms)),
            };
        self.send(key.database, Command::set(key.name, value, expiry))
            .await
    }

    pub(in crate::restore) async fn delete(&mut self, key: &Key) -> Result<()> {
        self.key_deadlines.remove(key);
        self.element_deadlines.remove(key);
        self.send(key.database, Command::Del(vec![key.name.clone()]))
            .await
    }

    /// Drops the expired elements of a batch, or defers their deadlines until after replay.
    pub(super) fn expire_elements(
        &mut self,
        key: &Key,
        piece: &mut Piece,
        deadlines: &[ElementDeadline],
    ) {
        match self.deferral {
            DeadlineDeferral::Nothing => piece.remove_expired(deadlines, self.now_ms),
            _ => self.defer_elements(key, piece, deadlines),
        }
    }

    /// Adds the next batch of elements to a collection.
    pub(super) async fn send_piece(&mut self, key: &Key, piece: Piece) -> Result<()> {
        for args in piece.commands(&key.name) {
            self.send_args(key, args).await?;
        }
        Ok(())
    }

    /// Appends a part to a long string, or completes the string if `part` is `None`.
    pub(super) async fn send_string_part(
        &mut self,
        key: &Key,
        string: &mut StringCommands,
        part: Option<Bytes>,
    ) -> Result<()> {
        for args in string.commands(&key.name, part.as_ref()) {
            self.send_args(key, args).await?;
        }
        Ok(())
    }

    /// Sends a command in the database of `key`.
    pub(super) async fn send_args(&mut self, key: &Key, args: Vec<Bytes>) -> Result<()> {
        self.send(key.database, self.parse_command(args)?).await
    }

    pub(super) fn parse_command(&self, mut args: Vec<Bytes>) -> Result<Command> {
        match parse(&mut args) {
            Ok(Parsed::Store(command)) => Ok(command),
            Err(Reply::Error(reason)) => Err(self.error(ErrorKind::Corrupt, reason)),
            _ => Err(self.error(ErrorKind::Corrupt, "cannot convert the value to a command")),
        }
    }

    pub(super) async fn set(&mut self, set: Set) -> Result<()> {
        let Expiry::Set(deadline) = set.expiry else {
            let database = self.databases.selected();
            return self.send(database, Command::Set(set)).await;
        };
        let key = self.key(set.key);
        if set.condition != Condition::Always
            && self.deadline(&key).await?.is_some() != (set.condition == Condition::Present)
        {
            return Ok(());
        }
        self.put_string(key, set.value, self.absolute_ms(deadline))
            .await
    }

    /// Applies a SET whose [value](aof::Command::long_value) is still in `file`: writes an empty string, then the parts,
    /// then the deadline.
    pub(in crate::restore) async fn set_long_string<R: storage::Reader>(
        &mut self,
        mut set: aof::Command,
        file: &aof::Reader<R>,
    ) -> Result<()> {
        let options = set.args.split_off(3);
        let mut rest = set.long_value.take().unwrap_or_default();
        let key = self.key(set.args[1].clone());
        self.apply_command(set.clone()).await?;
        if !self.is_known(&key) {
            return Ok(());
        }
        let mut string = StringCommands::default();
        while let part @ Some(_) = file.next_part(&mut rest).await? {
            self.send_string_part(&key, &mut string, part).await?;
        }
        self.send_string_part(&key, &mut string, None).await?;
        let [_, deadline] = &options[..] else {
            return Ok(());
        };
        set.args = vec!["PEXPIREAT".into(), key.name, deadline.clone()];
        self.apply_command(set).await
    }

    /// Applies an MSETNX as EXISTS and MSET, both of which a cluster accepts across slots.
    pub(super) async fn set_all_if_absent(&mut self, pairs: Vec<Bytes>) -> Result<()> {
        let database = self.databases.selected();
        let exists = Command::Exists(pairs.iter().step_by(2).cloned().collect());
        match self.query(database, exists).await? {
            Reply::Int(0) => self.send(database, Command::MSet(pairs)).await,
            _ => Ok(()),
        }
    }

    pub(super) async fn restore(&mut self, restore: Restore) -> Result<()> {
        let deadline_ms = match restore.expiry {
            Expiry::Set(deadline) => self.absolute_ms(deadline),
            Expiry::Clear | Expiry::Keep => 0,
        };
        let key = self.key(restore.key);
        self.put_dump_payload(key, &restore.payload, deadline_ms, PayloadSource::File)
            .await
    }

    async fn put_dump_payload(
        &mut self,
        key: Key,
        payload: &Bytes,
        deadline_ms: u64,
        origin: PayloadSource,
    ) -> Result<()> {
        match read_dump(payload).map_err(|reason| self.dump_error(reason))? {
            DumpedValue::String(value) => return self.put_string(key, value, deadline_ms).await,
            DumpedValue::LongString(mut parts) => {
                self.put_long_string(&key, || parts.next_part()).await?
            }
            DumpedValue::Collection(pieces) => self.put_collection(&key, pieces, origin).await?,
        }
        self.set_deadline(&key, deadline_ms).await
    }

    /// Replaces a key's value with a long string.
    async fn put_long_string(
        &mut self,
        key: &Key,
        mut next_part: impl FnMut() -> Result<Option<Bytes>, DumpError>,
    ) -> Result<()> {
        self.delete(key).await?;
        let mut string = StringCommands::default();
        while let part @ Some(_) = next_part().map_err(|reason| self.dump_error(reason))? {
            self.send_string_part(key, &mut string, part).await?;
        }
        self.send_string_part(key, &mut string, None).await
    }

    /// Replaces a key's value with a collection.
    async fn put_collection(
        &mut self,
        key: &Key,
        mut pieces: DumpedPieces,
        origin: PayloadSource,
    ) -> Result<()> {
        self.delete(key).await?;
        if self.needs_pending_entry_placeholders() {
            let added = pieces.add_dummy_entries();
            added.map_err(|reason| self.dump_error(reason))?;
        }
        loop {
            match pieces.next_piece() {
                Ok(Some(mut piece)) => {
                    if origin == PayloadSource::File {
                        self.expire_elements(key, &mut piece, pieces.deadlines());
                    }
                    self.send_piece(key, piece).await?;
                }
                // A RESTORE with member deadlines has already been counted as unsupported.
                Ok(None) | Err(DumpError::MemberTtls) => return Ok(()),
                Err(reason) => return Err(self.dump_error(reason)),
            }
        }
    }

    fn dump_error(&self, reason: DumpError) -> Error {
        let reason = format!("cannot decode a DUMP payload: {reason}");
        self.error(ErrorKind::Failed, reason)
    }

    /// Parses a RENAME, RENAMENX, MOVE or COPY. Returns `None` for any other command.
    pub(super) fn parse_transfer(&self, command: &aof::Command) -> Option<KeyTransfer> {
        let [_, from, second, options @ ..] = &command.args[..] else {
            return None;
        };
        let name = ["rename", "renamenx", "move", "copy"]
            .into_iter()
            .find(|name| command.is(name))?;
        let database =
            |arg: &Bytes| Some(self.databases.target(parse_integer(arg)?.try_into().ok()?));
        let mut transfer = KeyTransfer {
            from: self.key(from.clone()),
            to: self.key(second.clone()),
            removes_source: name != "copy",
            replaces: name == "rename",
        };
        if name == "move" {
            transfer.to = Key {
                database: database(second)?,
                name: from.clone(),
            };
        }
        let mut options = options.iter();
        while let Some(option) = options.next() {
            match &option.to_ascii_lowercase()[..] {
                b"db" => transfer.to.database = database(options.next()?)?,
                b"replace" => transfer.replaces = true,
                _ => return None,
            }
        }
        Some(transfer)
    }

    /// Applies a RENAME, MOVE or COPY. A cluster rejects these commands across slots, so the value is read from the source
    /// key and written to the destination, unless the sink can rename the key itself.
    pub(super) async fn transfer(&mut self, transfer: KeyTransfer) -> Result<()> {
        let KeyTransfer {
            from,
            to,
            removes_source,
            replaces,
        } = transfer;
        if from == to || !replaces && to.is_supported() && self.deadline(&to).await?.is_some() {
            return Ok(());
        }
        let both_supported = self.check_key_limits(&from)? && self.check_key_limits(&to)?;
        self.mark_known(&to);
        let expiring = match removes_source {
            true => self.element_deadlines.remove(&from),
            false => self.element_deadlines.get(&from).cloned(),
        };
        self.element_deadlines.remove(&to);
        if !both_supported || !self.is_known(&from) {
            self.invalidate_key(&to).await?;
        } else if removes_source
            && from.database == to.database
            && (self.sink.is_single_node()
                || self.sink.mode().slot_of(&from.name) == self.sink.mode().slot_of(&to.name))
        {
            self.element_deadlines
                .extend(expiring.map(|elements| (to.clone(), elements)));
            return self.rename(from, to).await;
        } else {
            self.copy(&from, to.clone()).await?;
            self.element_deadlines
                .extend(expiring.map(|elements| (to, elements)));
        }
        if removes_source && from.is_supported() {
            self.mark_known(&from);
            self.delete(&from).await?;
        }
        Ok(())
    }

    async fn rename(&mut self, from: Key, to: Key) -> Result<()> {
        let deferred_ms = self.key_deadlines.remove(&from).unwrap_or(0);
        self.deadline_for_sink(&to, deferred_ms, DeadlineDeferral::Collections);
        let rename = Command::Rename {
            keys: [from.name, to.name],
            if_absent: false,
        };
        self.send(to.database, rename).await
    }

    async fn copy(&mut self, from: &Key, to: Key) -> Result<()> {
        let dump = self.parse_command(vec![Bytes::from_static(b"DUMP"), from.name.clone()])?;
        let deadline_ms = self.deadline(from).await?;
        match (deadline_ms, self.query(from.database, dump).await?) {
            (Some(deadline_ms), Reply::Bulk(payload)) => {
                self.put_dump_payload(to, &payload, deadline_ms, PayloadSource::Sink)
                    .await
            }
            _ => self.delete(&to).await,
        }
    }
}
