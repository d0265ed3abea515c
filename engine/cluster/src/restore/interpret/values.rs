//! Writes whole values: those of a snapshot, of SET and RESTORE, and those that go from one key to another.
//!
//! A collection or a long string is written as a DEL, its pieces and its deadline. So no command is large, and loading it once more
//! gives the same.

use bytes::Bytes;

use super::deadlines::at;
use super::{Hold, Interpreter, Key, Sink};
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
pub(super) struct Transfer {
    from: Key,
    to: Key,
    removes_source: bool,
    replaces: bool,
}

/// Where a dumped value comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    File,
    /// Its fields have their placeholders already.
    Sink,
}

impl Hold {
    /// The least at which the deadline of this string is held.
    pub(super) fn of_string(value: &[u8]) -> Self {
        match value.len() {
            ..=SHORT_STRING_BYTES => Self::Everything,
            _ => Self::Collections,
        }
    }
}

impl<K: Sink> Interpreter<'_, K> {
    /// Sets a key to a string.
    pub(in crate::restore) async fn put(
        &mut self,
        key: Key,
        value: Bytes,
        deadline_ms: u64,
    ) -> Result<()> {
        let expiry = match self.deadline_for_sink(&key, deadline_ms, Hold::of_string(&value)) {
            None => return self.delete(&key).await,
            Some(0) => Expiry::Clear,
            Some(deadline_ms) => Expiry::Set(at(deadline_ms)),
        };
        self.send(key.database, Command::set(key.name, value, expiry))
            .await
    }

    /// Removes a key.
    pub(in crate::restore) async fn delete(&mut self, key: &Key) -> Result<()> {
        self.held.remove(key);
        self.expiring.remove(key);
        self.send(key.database, Command::Del(vec![key.name.clone()]))
            .await
    }

    /// Leaves the expired elements of a piece out, or holds their deadlines back until after the last command.
    pub(super) fn expire_elements(
        &mut self,
        key: &Key,
        piece: &mut Piece,
        deadlines: &[ElementDeadline],
    ) {
        match self.hold {
            Hold::Nothing => piece.remove_expired(deadlines, self.now_ms),
            _ => self.hold_elements(key, piece, deadlines),
        }
    }

    /// Adds the next piece to a collection.
    pub(super) async fn send_piece(&mut self, key: &Key, piece: Piece) -> Result<()> {
        for words in piece.commands(&key.name) {
            self.send_words(key, words).await?;
        }
        Ok(())
    }

    /// Adds the next part to a long string, or ends it.
    pub(super) async fn send_string_part(
        &mut self,
        key: &Key,
        string: &mut StringCommands,
        part: Option<Bytes>,
    ) -> Result<()> {
        for words in string.commands(&key.name, part.as_ref()) {
            self.send_words(key, words).await?;
        }
        Ok(())
    }

    /// Sends a command in the database of `key`.
    pub(super) async fn send_words(&mut self, key: &Key, words: Vec<Bytes>) -> Result<()> {
        self.send(key.database, self.parsed(words)?).await
    }

    pub(super) fn parsed(&self, mut words: Vec<Bytes>) -> Result<Command> {
        match parse(&mut words) {
            Ok(Parsed::Store(command)) => Ok(command),
            Err(Reply::Error(why)) => Err(self.error(ErrorKind::Corrupt, why)),
            _ => Err(self.error(ErrorKind::Corrupt, "cannot convert the value to a command")),
        }
    }

    /// Applies a SET.
    pub(super) async fn set(&mut self, set: Set) -> Result<()> {
        let Expiry::Set(deadline) = set.expiry else {
            return self
                .send(self.databases.selected(), Command::Set(set))
                .await;
        };
        let key = self.key(set.key);
        if set.condition != Condition::Always
            && self.deadline(&key).await?.is_some() != (set.condition == Condition::Present)
        {
            return Ok(());
        }
        self.put(key, set.value, self.moment(deadline)).await
    }

    /// Applies a SET whose [value](aof::Command::long_value) is still in `file`: as an empty string, its parts, and its deadline.
    pub(in crate::restore) async fn long_set<R: storage::Reader>(
        &mut self,
        mut set: aof::Command,
        file: &aof::Reader<R>,
    ) -> Result<()> {
        let (options, mut rest) = (
            set.args.split_off(3),
            set.long_value.take().unwrap_or_default(),
        );
        let key = self.key(set.args[1].clone());
        self.command(set.clone()).await?;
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
        self.command(set).await
    }

    /// Applies an MSETNX in two steps, both of which a cluster takes for keys of several slots.
    pub(super) async fn set_all_if_absent(&mut self, pairs: Vec<Bytes>) -> Result<()> {
        let database = self.databases.selected();
        let exists = Command::Exists(pairs.iter().step_by(2).cloned().collect());
        match self.ask(database, exists).await? {
            Reply::Int(0) => self.send(database, Command::MSet(pairs)).await,
            _ => Ok(()),
        }
    }

    /// Applies a RESTORE.
    pub(super) async fn restore(&mut self, restore: Restore) -> Result<()> {
        let deadline_ms = match restore.expiry {
            Expiry::Set(deadline) => self.moment(deadline),
            Expiry::Clear | Expiry::Keep => 0,
        };
        let key = self.key(restore.key);
        self.put_dumped(key, &restore.payload, deadline_ms, Origin::File)
            .await
    }

    async fn put_dumped(
        &mut self,
        key: Key,
        dumped: &Bytes,
        deadline_ms: u64,
        origin: Origin,
    ) -> Result<()> {
        match read_dump(dumped).map_err(|why| self.unreadable(why))? {
            DumpedValue::String(value) => return self.put(key, value, deadline_ms).await,
            DumpedValue::LongString(mut parts) => {
                self.put_parts(&key, || parts.next_part()).await?
            }
            DumpedValue::Collection(pieces) => self.put_pieces(&key, pieces, origin).await?,
        }
        self.set_deadline(&key, deadline_ms).await
    }

    /// Replaces a key by a long string.
    async fn put_parts(
        &mut self,
        key: &Key,
        mut next_part: impl FnMut() -> Result<Option<Bytes>, DumpError>,
    ) -> Result<()> {
        self.delete(key).await?;
        let mut string = StringCommands::default();
        while let part @ Some(_) = next_part().map_err(|why| self.unreadable(why))? {
            self.send_string_part(key, &mut string, part).await?;
        }
        self.send_string_part(key, &mut string, None).await
    }

    /// Replaces a key by a collection.
    async fn put_pieces(
        &mut self,
        key: &Key,
        mut pieces: DumpedPieces,
        origin: Origin,
    ) -> Result<()> {
        self.delete(key).await?;
        if self.needs_stand_ins() {
            pieces.add_stand_ins().map_err(|why| self.unreadable(why))?;
        }
        loop {
            match pieces.next_piece() {
                Ok(Some(mut piece)) => {
                    if origin == Origin::File {
                        self.expire_elements(key, &mut piece, pieces.deadlines());
                    }
                    self.send_piece(key, piece).await?;
                }
                // A RESTORE with deadlines of members has been counted as unsupported already.
                Ok(None) | Err(DumpError::MemberTtls) => return Ok(()),
                Err(why) => return Err(self.unreadable(why)),
            }
        }
    }

    fn unreadable(&self, why: DumpError) -> Error {
        self.error(
            ErrorKind::Failed,
            format!("cannot decode a DUMP payload: {why}"),
        )
    }

    /// The transfer that a command is, if it is one.
    pub(super) fn transfer_of(&self, command: &aof::Command) -> Option<Transfer> {
        let [_, from, second, options @ ..] = &command.args[..] else {
            return None;
        };
        let name = ["rename", "renamenx", "move", "copy"]
            .into_iter()
            .find(|name| command.is(name))?;
        let database =
            |word: &Bytes| Some(self.databases.target(parse_integer(word)?.try_into().ok()?));
        let mut transfer = Transfer {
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

    /// Applies a transfer. A cluster takes none between slots, so there the value is read and written again.
    pub(super) async fn transfer(&mut self, transfer: Transfer) -> Result<()> {
        let Transfer {
            from,
            to,
            removes_source,
            replaces,
        } = transfer;
        if from == to || !replaces && to.fits() && self.deadline(&to).await?.is_some() {
            return Ok(());
        }
        let both_fit = self.admits(&from)? && self.admits(&to)?;
        self.mark_known(&to);
        let expiring = match removes_source {
            true => self.expiring.remove(&from),
            false => self.expiring.get(&from).cloned(),
        };
        self.expiring.remove(&to);
        if !both_fit || !self.is_known(&from) {
            self.drop_unknown(&to).await?;
        } else if removes_source
            && from.database == to.database
            && (self.sink.is_single_node()
                || self.sink.mode().slot_of(&from.name) == self.sink.mode().slot_of(&to.name))
        {
            self.expiring.extend(expiring.map(|all| (to.clone(), all)));
            return self.rename(from, to).await;
        } else {
            self.copy(&from, to.clone()).await?;
            self.expiring.extend(expiring.map(|all| (to, all)));
        }
        if removes_source && from.fits() {
            self.mark_known(&from);
            self.delete(&from).await?;
        }
        Ok(())
    }

    async fn rename(&mut self, from: Key, to: Key) -> Result<()> {
        let held_ms = self.held.remove(&from).unwrap_or(0);
        self.deadline_for_sink(&to, held_ms, Hold::Collections);
        let rename = Command::Rename {
            keys: [from.name, to.name],
            if_absent: false,
        };
        self.send(to.database, rename).await
    }

    async fn copy(&mut self, from: &Key, to: Key) -> Result<()> {
        let dump = self.parsed(vec![Bytes::from_static(b"DUMP"), from.name.clone()])?;
        match (
            self.deadline(from).await?,
            self.ask(from.database, dump).await?,
        ) {
            (Some(deadline_ms), Reply::Bulk(dumped)) => {
                self.put_dumped(to, &dumped, deadline_ms, Origin::Sink)
                    .await
            }
            _ => self.delete(&to).await,
        }
    }
}
