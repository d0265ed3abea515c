//! Turns the commands and keys that were read into commands for a sink.
//!
//! Most commands of a log go to the sink as they are. The exceptions have a module each: those that set [`deadlines`],
//! that make [`elements`] expire, that take [`values`] from one key to another, that are about [`databases`], and
//! those whose effect is [`unknown`].

mod databases;
mod deadlines;
mod elements;
mod output;
mod snapshot;
mod unknown;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;

pub(super) use databases::Databases;
pub(super) use deadlines::Hold;
pub use unknown::written_keys;

use super::Libraries;
use super::report::Report;
use super::sink::Sink;
use trilith_redis::archive::aof;
use trilith_redis::archive::rdb::{MAX_FIELD_DEADLINE_MS, stream};
use trilith_redis::command::table::parse_without_key_limit;
use trilith_redis::command::{
    Command, DATABASES, ExpireCondition, Expiry, MAX_KEY_BYTES, Parsed, Reply, parse_integer,
};
use trilith_store::sorted::SortedMap;
use trilith_store::storage::Object;
use trilith_store::{Error, ErrorKind, Result};

/// A key, and the database of the sink that it belongs in.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    database: u64,
    name: Bytes,
}

impl Key {
    /// Whether Trilith can hold it.
    fn fits(&self) -> bool {
        self.database < u64::from(DATABASES) && self.name.len() <= MAX_KEY_BYTES
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "key {}",
            String::from_utf8_lossy(&self.name).escape_debug()
        )
    }
}

/// Interprets files, one after the other.
pub(super) struct Interpreter<'a, K> {
    sink: &'a mut K,
    batch: output::Batch,
    skip_unsupported: bool,
    now_ms: u64,
    /// The file that is being read.
    object: Object,
    /// Where the present key or command begins in it.
    pub(super) offset: u64,
    /// The last timestamp that was read.
    pub(super) seconds: Option<u64>,
    pub(super) databases: Databases,
    pub(super) hold: Hold,
    /// The true deadlines of keys that have a placeholder in the sink.
    held: BTreeMap<Key, u64>,
    /// The same for fields and members.
    expiring: BTreeMap<Key, elements::Expiring>,
    /// Keys whose values are not known, by database and hash: their names could take too much memory.
    unknown: BTreeSet<(u64, u64)>,
    /// What was skipped in this file.
    pub(super) skipped: SortedMap<String, u64>,
    pub(super) libraries: Libraries,
    expired: u64,
    lost: u64,
}

impl<'a, K: Sink> Interpreter<'a, K> {
    pub(super) fn new(sink: &'a mut K, skip_unsupported: bool, now_ms: u64) -> Self {
        Self {
            sink,
            batch: output::Batch::default(),
            skip_unsupported,
            now_ms,
            object: Object::Archive("".into()),
            offset: 0,
            seconds: None,
            databases: Databases::default(),
            hold: Hold::Collections,
            held: BTreeMap::new(),
            expiring: BTreeMap::new(),
            unknown: BTreeSet::new(),
            skipped: SortedMap::new(),
            libraries: Libraries::default(),
            expired: 0,
            lost: 0,
        }
    }

    /// Begins another file.
    pub(super) fn begin(&mut self, object: Object) {
        self.object = object;
        self.databases.select(0);
        self.skipped = SortedMap::new();
    }

    pub(super) fn needs_stand_ins(&self) -> bool {
        self.sink.needs_stand_ins()
    }

    /// A key of the selected database.
    pub(super) fn key(&self, name: Bytes) -> Key {
        Key {
            database: self.databases.selected(),
            name,
        }
    }

    /// Takes a command of a log.
    pub(super) async fn command(&mut self, mut command: aof::Command) -> Result<()> {
        self.offset = command.offset;
        // The commands of a transaction are applied one by one.
        if command.is("multi") || command.is("exec") || self.databases.follow(&command) {
            return Ok(());
        }
        if command.is("function") && self.libraries.follow(&command.args) {
            return Ok(());
        }
        if let Some(transfer) = self.transfer_of(&command) {
            return self.transfer(transfer).await;
        }
        as_clients_send_it(&mut command);
        let mut words = command.args;
        // Parsing consumes the words, and only a command that is skipped needs more than its name.
        let kept = match self.skip_unsupported {
            true => words.clone(),
            false => words[..1].to_vec(),
        };
        match parse_without_key_limit(&mut words) {
            Ok(Parsed::Store(command)) if !command.is_write() => Ok(()),
            Ok(Parsed::Store(command)) => match command.unconditional_writes() {
                None => self.write(command).await,
                Some(writes) => {
                    for write in writes {
                        self.write(write).await?;
                    }
                    Ok(())
                }
            },
            Ok(Parsed::Session(_)) => {
                self.skip_command(&kept, &Reply::error("not a data command"))
                    .await
            }
            Err(why) => self.skip_command(&kept, &why).await,
        }
    }

    /// Applies a write, as far as its keys are known.
    async fn write(&mut self, command: Command) -> Result<()> {
        let Some(command) = self.known_part(command).await? else {
            return Ok(());
        };
        self.track_elements(&command);
        if self.expire_fields(&command).await? {
            return Ok(());
        }
        let command = match command {
            Command::Set(set) => return self.set(set).await,
            Command::Restore(restore) => return self.restore(*restore).await,
            Command::Expire(expire) => {
                return self
                    .expire(expire.key, expire.deadline, expire.condition)
                    .await;
            }
            Command::GetEx {
                key,
                expiry: Expiry::Set(deadline),
            } => {
                return self.expire(key, deadline, ExpireCondition::default()).await;
            }
            Command::FlushAll => {
                self.held.clear();
                return self.send(0, Command::FlushAll).await;
            }
            Command::Del(keys) => {
                for key in &keys {
                    self.held.remove(&self.key(key.clone()));
                }
                Command::Del(keys)
            }
            Command::Call(call) if call.name() == "msetnx" => {
                return self.set_all_if_absent(call.arguments().to_vec()).await;
            }
            other => other,
        };
        self.send(self.databases.selected(), command).await
    }

    /// Counts something unsupported, or returns an error.
    pub(super) fn unsupported(&mut self, what: &str, why: &str) -> Result<()> {
        if !self.skip_unsupported {
            let what = super::describe_skipped(what);
            return Err(self.error(ErrorKind::Invalid, format!("unsupported {what}: {why}")));
        }
        self.lost += 1;
        self.pass_over(what);
        Ok(())
    }

    /// Counts something that is skipped.
    pub(super) fn pass_over(&mut self, what: &str) {
        *self.skipped.entry(what.to_owned()).or_default() += 1;
    }

    /// An error at the present key or command.
    fn error(&self, kind: ErrorKind, why: impl Into<String>) -> Error {
        Error::new(kind, "loading commands", why)
            .on(self.object.clone())
            .at(self.offset)
    }

    /// Ends loading, after everything has been read.
    pub(super) async fn finish(mut self, report: &mut Report) -> Result<()> {
        self.set_held_element_deadlines().await?;
        self.set_held_deadlines().await?;
        self.flush().await?;
        report.expired += self.expired;
        report.lost += self.lost;
        report.libraries = self.libraries;
        Ok(())
    }
}

/// Rewrites the forms that Redis takes from its own log only.
pub fn as_clients_send_it(command: &mut aof::Command) {
    if command.is("restore-asking") {
        command.args[0] = Bytes::from_static(b"RESTORE");
    }
    stream::rewrite_logged(&mut command.args);
    if command.is("hpexpireat") || command.is("hsetex") {
        cap_field_deadline(&mut command.args);
    }
}

/// Valkey allows fields to expire later than Redis and Trilith do. The deadline is the only number before FIELDS.
fn cap_field_deadline(words: &mut [Bytes]) {
    for word in words
        .iter_mut()
        .skip(2)
        .take_while(|word| !word.eq_ignore_ascii_case(b"fields"))
    {
        if parse_integer(word) > Some(MAX_FIELD_DEADLINE_MS as i64) {
            *word = MAX_FIELD_DEADLINE_MS.to_string().into();
        }
    }
}
