//! Translates the commands and keys of AOF and RDB files into commands for a sink.
//!
//! Most AOF commands pass through unchanged. Each exception has a module: key expiry ([`deadlines`]), field and member
//! expiry ([`elements`]), writing and moving whole [`values`], SELECT and SWAPDB ([`databases`]), and commands whose effect
//! is [`unknown`].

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
pub(super) use deadlines::DeadlineDeferral;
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

/// A key name and its target database in the sink.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    database: u64,
    name: Bytes,
}

impl Key {
    /// Whether the database number and key length are within Trilith's limits.
    fn is_supported(&self) -> bool {
        self.database < u64::from(DATABASES) && self.name.len() <= MAX_KEY_BYTES
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = String::from_utf8_lossy(&self.name);
        write!(f, "key {}", name.escape_debug())
    }
}

/// Translates a sequence of files into commands for a sink.
pub(super) struct Interpreter<'a, K> {
    sink: &'a mut K,
    batch: output::SinkBatch,
    skip_unsupported: bool,
    now_ms: u64,
    /// The file that is being read.
    object: Object,
    /// File offset of the current key or command.
    pub(super) offset: u64,
    /// The last AOF timestamp read, in Unix seconds.
    pub(super) seconds: Option<u64>,
    pub(super) databases: Databases,
    pub(super) deferral: DeadlineDeferral,
    /// The real deadlines of keys that have a placeholder deadline in the sink.
    key_deadlines: BTreeMap<Key, u64>,
    /// The deferred deadlines of hash fields and set members.
    element_deadlines: BTreeMap<Key, elements::DeferredElements>,
    /// Keys whose values could not be loaded, as (database, hash of the name). Full names could take too much memory.
    unknown_keys: BTreeSet<(u64, u64)>,
    /// Number of items skipped in the current file, by description.
    pub(super) skipped: SortedMap<String, u64>,
    pub(super) libraries: Libraries,
    expired_count: u64,
    lost_count: u64,
}

impl<'a, K: Sink> Interpreter<'a, K> {
    pub(super) fn new(sink: &'a mut K, skip_unsupported: bool, now_ms: u64) -> Self {
        Self {
            sink,
            batch: output::SinkBatch::default(),
            skip_unsupported,
            now_ms,
            object: Object::Archive("".into()),
            offset: 0,
            seconds: None,
            databases: Databases::default(),
            deferral: DeadlineDeferral::Collections,
            key_deadlines: BTreeMap::new(),
            element_deadlines: BTreeMap::new(),
            unknown_keys: BTreeSet::new(),
            skipped: SortedMap::new(),
            libraries: Libraries::default(),
            expired_count: 0,
            lost_count: 0,
        }
    }

    /// Resets the per-file state.
    pub(super) fn begin_file(&mut self, object: Object) {
        self.object = object;
        self.databases.select(0);
        self.skipped = SortedMap::new();
    }

    pub(super) fn needs_pending_entry_placeholders(&self) -> bool {
        self.sink.needs_pending_entry_placeholders()
    }

    /// Qualifies `name` with the selected database.
    pub(super) fn key(&self, name: Bytes) -> Key {
        Key {
            database: self.databases.selected(),
            name,
        }
    }

    pub(super) async fn apply_command(&mut self, mut command: aof::Command) -> Result<()> {
        self.offset = command.offset;
        // The commands of a transaction are applied one by one.
        if command.is("multi") || command.is("exec") || self.databases.apply(&command) {
            return Ok(());
        }
        if command.is("function") && self.libraries.apply(&command.args) {
            return Ok(());
        }
        if let Some(transfer) = self.parse_transfer(&command) {
            return self.transfer(transfer).await;
        }
        to_client_form(&mut command);
        let mut args = command.args;
        // Parsing consumes the arguments, so save them if the command may be skipped. An error needs only the name.
        let saved_args = match self.skip_unsupported {
            true => args.clone(),
            false => args[..1].to_vec(),
        };
        match parse_without_key_limit(&mut args) {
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
                self.skip_command(&saved_args, &Reply::error("not a data command"))
                    .await
            }
            Err(reason) => self.skip_command(&saved_args, &reason).await,
        }
    }

    /// Applies a write, omitting keys whose values could not be loaded.
    async fn write(&mut self, command: Command) -> Result<()> {
        let Some(command) = self.filter_unknown_keys(command).await? else {
            return Ok(());
        };
        self.drop_deadlines_of_removed_elements(&command);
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
                self.key_deadlines.clear();
                return self.send(0, Command::FlushAll).await;
            }
            Command::Del(keys) => {
                for key in &keys {
                    self.key_deadlines.remove(&self.key(key.clone()));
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

    /// Counts an unsupported item if `skip_unsupported` is set, and otherwise returns an error.
    pub(super) fn handle_unsupported(&mut self, item: &str, reason: &str) -> Result<()> {
        if !self.skip_unsupported {
            let item = super::describe_skipped(item);
            return Err(self.error(ErrorKind::Invalid, format!("unsupported {item}: {reason}")));
        }
        self.lost_count += 1;
        self.count_skipped(item);
        Ok(())
    }

    pub(super) fn count_skipped(&mut self, item: &str) {
        *self.skipped.entry(item.to_owned()).or_default() += 1;
    }

    /// Builds an error that points at the current key or command.
    fn error(&self, kind: ErrorKind, reason: impl Into<String>) -> Error {
        Error::new(kind, "loading commands", reason)
            .on(self.object.clone())
            .at(self.offset)
    }

    /// Applies the deferred deadlines, flushes the batch and updates `report`.
    pub(super) async fn finish(mut self, report: &mut Report) -> Result<()> {
        self.apply_deferred_element_deadlines().await?;
        self.apply_deferred_deadlines().await?;
        self.flush().await?;
        report.expired += self.expired_count;
        report.lost += self.lost_count;
        report.libraries = self.libraries;
        Ok(())
    }
}

/// Rewrites command forms that Redis accepts only from its own AOF into forms that clients may send.
pub fn to_client_form(command: &mut aof::Command) {
    if command.is("restore-asking") {
        command.args[0] = Bytes::from_static(b"RESTORE");
    }
    stream::rewrite_logged(&mut command.args);
    if command.is("hpexpireat") || command.is("hsetex") {
        cap_field_deadline(&mut command.args);
    }
}

/// Caps a command's field deadline at the maximum of Redis and Trilith; Valkey allows later deadlines. The deadline is the
/// only number before FIELDS.
fn cap_field_deadline(args: &mut [Bytes]) {
    let is_before_fields = |arg: &&mut Bytes| !arg.eq_ignore_ascii_case(b"fields");
    for arg in args.iter_mut().skip(2).take_while(is_before_fields) {
        if parse_integer(arg) > Some(MAX_FIELD_DEADLINE_MS as i64) {
            *arg = MAX_FIELD_DEADLINE_MS.to_string().into();
        }
    }
}
