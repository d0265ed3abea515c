//! The connections to the source and the target, and copying of individual keys: DUMP on the source, and commands of
//! bounded size on the target.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use trilith_cluster::restore::{Libraries, describe_skipped};
use trilith_redis::archive::StringCommands;
use trilith_redis::archive::rdb::{
    DumpError, DumpedPieces, DumpedString, DumpedValue, Piece, read_dump,
};
use trilith_redis::command::{
    Command, DATABASES, Deadline, Expire, ExpireCondition, Expiry, MAX_KEY_BYTES, Parsed, Reply,
    parse,
};

use super::source::{DumpResult, parse_info};
use super::{FollowError, FollowResult, FollowRun, Source};
use crate::tools::client::libraries;
use crate::tools::client::server_sink::ServerSink;
use crate::tools::output::count;

/// Limits a DUMP pipeline, because the source's other clients wait while it runs.
const MAX_PIPELINE_KEYS: usize = 100;
/// The limits of one batch of commands for the target.
const MAX_BATCH_COMMANDS: usize = 512;
const MAX_BATCH_BYTES: usize = 1 << 20;
const MAX_PRINTED_KEY_BYTES: usize = 256;

/// A key of the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub database: u64,
    pub name: Bytes,
}

impl Key {
    /// Returns the name for an error message: truncated and escaped.
    fn printable(&self) -> impl Display {
        self.name[..self.name.len().min(MAX_PRINTED_KEY_BYTES)].escape_ascii()
    }
}

pub struct CopiedKey {
    pub key: Key,
    /// The value was read at some point between these offsets of the replication stream.
    pub offsets: Option<RangeInclusive<u64>>,
    pub is_stream: bool,
}

/// Copies keys from the source to the target, and owns the connections to both.
pub struct Copier<'a> {
    pub run: &'a mut FollowRun,
    pub source: Source,
    pub target: ServerSink,
    batch: Vec<Command>,
    batch_bytes: usize,
}

pub fn now_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_millis() as u64
}

/// Returns the report label for keys that exceed Trilith's length limit.
pub fn long_key_label() -> String {
    format!("key of more than {MAX_KEY_BYTES} bytes")
}

/// Fails if any of the target's replies is an error.
pub fn check_accepted(replies: &[Reply]) -> FollowResult<()> {
    replies.iter().try_for_each(|reply| match reply {
        Reply::Error(error) => Err(FollowError::target_rejected(error)),
        _ => Ok(()),
    })
}

impl<'a> Copier<'a> {
    pub fn connect(run: &'a mut FollowRun) -> FollowResult<Self> {
        let at = &run.args.at;
        let source = Source::connect(&run.args.source)?;
        let mut target = ServerSink::connect(at, true).map_err(FollowError::target_io)?;
        let info = target.connection.request(&["INFO", "server"]);
        let info = parse_info(&info.map_err(FollowError::target_io)?);
        // This also protects the source from being flushed if the two addresses are swapped or identical.
        if !info.contains_key("trilith_version") || info.get("run_id") == source.run_id.as_ref() {
            return Err(FollowError::fatal(
                format!("the target {at} is not a Trilith server, or is the source itself"),
                "pass the source as the URL and the Trilith server as --at",
            ));
        }
        if target.databases() < DATABASES {
            return Err(FollowError::Transient(format!(
                "the target {at} does not support all databases; check that every node has been upgraded"
            )));
        }
        Ok(Self {
            run,
            source,
            target,
            batch: Vec::new(),
            batch_bytes: 0,
        })
    }

    /// Sends commands to the target, and returns their replies.
    pub fn execute(&mut self, commands: &[Command]) -> FollowResult<Vec<Reply>> {
        let replies = self.target.execute_on_cluster(commands);
        replies.map_err(FollowError::target_io)
    }

    /// Sends one command to the connected node of the target.
    pub fn request(&mut self, args: &[impl AsRef<[u8]>]) -> FollowResult<Reply> {
        let reply = self.target.connection.request(args);
        reply.map_err(FollowError::target_io)
    }

    pub fn target_key_count(&mut self) -> FollowResult<u64> {
        self.target.count_keys().map_err(FollowError::target_io)
    }

    /// Fails unless a full copy may replace the target's data.
    pub fn check_replaceable(&mut self) -> FollowResult<()> {
        let keys = self.target_key_count()?;
        if keys == 0 || self.run.owns_target || self.run.args.allow_flush {
            return Ok(());
        }
        let (at, keys) = (&self.run.args.at, count(keys, "key"));
        Err(FollowError::fatal(
            format!("a full copy is required, but the target {at} is not empty ({keys})"),
            "use --allow-flush to delete the target's keys; nothing was changed",
        ))
    }

    /// Empties the target for a full copy.
    pub fn reset_target(&mut self) -> FollowResult<()> {
        self.check_replaceable()?;
        self.run.state_file.reset()?;
        if self.run.owns_libraries || self.run.args.allow_flush {
            let flushed = self.request(&["FUNCTION", "FLUSH"])?;
            // A user without permission to remove libraries cannot have loaded any.
            if !matches!(&flushed, Reply::Error(error) if error.starts_with("NOPERM")) {
                check_accepted(&[flushed])?;
            }
        } else {
            let listed =
                libraries::list(&mut self.target.connection).map_err(FollowError::target_io)?;
            self.run.owns_libraries = listed.is_ok_and(|listed| listed.iter().next().is_none());
        }
        // The key count may not yet include the writes of the previous session.
        if std::mem::replace(&mut self.run.owns_target, true) || self.target_key_count()? > 0 {
            check_accepted(&self.execute(&[Command::FlushAll])?)?;
        }
        Ok(())
    }

    /// Counts skipped data, and reports each kind the first time.
    pub fn record_skipped(&mut self, kind: String, count: u64) {
        let skipped = &mut self.run.state_file.state.skipped;
        if !skipped.contains_key(&kind) {
            let text = format!("Skipped: {}.", describe_skipped(&kind));
            self.run.output.message("passed over", &text);
        }
        *skipped.entry(kind).or_default() += count;
    }

    /// Counts unsupported data as skipped. Without `--skip-unsupported`, fails with an error naming the data and its key.
    pub fn skip_or_fail(&mut self, kind: String, key: Option<&Key>) -> FollowResult<()> {
        if !self.run.args.skip_unsupported {
            let mut description = describe_skipped(&kind);
            description.extend(key.map(|key| format!(", at key {}", key.printable())));
            return Err(FollowError::unsupported(&description));
        }
        self.run.state_file.state.incomplete = true;
        self.record_skipped(kind, 1);
        Ok(())
    }

    pub fn load_libraries(&mut self, libraries: &Libraries) -> FollowResult<()> {
        let loaded = libraries::load(&mut self.target.connection, libraries);
        let mut rejections = loaded.map_err(FollowError::target_io)?.into_iter();
        rejections.try_for_each(|rejection| self.skip_or_fail(rejection, None))
    }

    /// Copies the current values and expiry times of `keys` to the target, and deletes the keys that the source lacks.
    pub fn copy(&mut self, keys: BTreeSet<Key>) -> FollowResult<Vec<CopiedKey>> {
        let keys = Vec::from_iter(keys);
        let mut copied = Vec::with_capacity(keys.len());
        let databases = keys.chunk_by(|one, other| one.database == other.database);
        for group in databases.flat_map(|keys| keys.chunks(MAX_PIPELINE_KEYS)) {
            for key in self.copy_group(group, &mut copied)? {
                self.copy_group(&[key], &mut copied)?;
            }
        }
        self.flush()?;
        self.run.output.copied_keys += copied.len() as u64;
        Ok(copied)
    }

    /// Copies keys of one database with one pipeline. Returns the large keys that must be copied individually.
    fn copy_group(&mut self, keys: &[Key], copied: &mut Vec<CopiedKey>) -> FollowResult<Vec<Key>> {
        let (dumps, mut large) = (self.source.dump(keys)?, Vec::new());
        if let Some(offsets) = &dumps.offsets {
            self.run.state_file.record_intent(*offsets.end())?;
        }
        for (key, value) in keys.iter().zip(dumps.values) {
            let Some(value) = value else {
                large.push(key.clone());
                continue;
            };
            let is_stream = self.check_supported(key, &value)? && self.write(key, value)?;
            copied.push(CopiedKey {
                key: key.clone(),
                offsets: dumps.offsets.clone(),
                is_stream,
            });
        }
        Ok(large)
    }

    /// Whether the target can store a key. An unsupported key is reported only if it exists on the source.
    fn check_supported(&mut self, key: &Key, value: &DumpResult) -> FollowResult<bool> {
        let label = if key.name.len() > MAX_KEY_BYTES {
            long_key_label()
        } else if key.database >= u64::from(DATABASES) {
            format!("database {}", key.database)
        } else {
            return Ok(true);
        };
        if !matches!(value, DumpResult::Missing) {
            self.skip_or_fail(label, Some(key))?;
        }
        Ok(false)
    }

    /// Replaces a key on the target. Returns whether it is a stream.
    fn write(&mut self, key: &Key, value: DumpResult) -> FollowResult<bool> {
        let delete = Command::Del(vec![key.name.clone()]);
        if let DumpResult::Rejected(error) = &value {
            // Trilith rejects a DUMP only for its size, and a snapshot has no such limit.
            if self.source.is_trilith && self.run.state_file.state.position.is_some() {
                let name = key.printable();
                return Err(FollowError::Transient(format!(
                    "the source cannot dump key {name}, which requires a full copy ({error})"
                )));
            }
            let kind = format!("a value that the source cannot dump ({error})");
            self.skip_or_fail(kind, Some(key))?;
        }
        let DumpResult::Value(payload, deadline_ms) = value else {
            return self.send(key, delete).map(|()| false);
        };
        let deadline = (deadline_ms != 0).then_some(Deadline::At(deadline_ms.cast_signed()));
        let is_stream = match read_dump(&payload) {
            Ok(DumpedValue::String(value)) => {
                let expiry = deadline.map_or(Expiry::Clear, Expiry::Set);
                let set = Command::set(key.name.clone(), value, expiry);
                return self.send(key, set).map(|()| false);
            }
            Ok(DumpedValue::LongString(parts)) => {
                self.send(key, delete)?;
                self.write_long_string(key, parts).map(|()| false)?
            }
            Ok(DumpedValue::Collection(pieces)) => {
                self.send(key, delete)?;
                self.write_collection(key, pieces)?
            }
            Err(error) => return self.skip_value(key, error).map(|()| false),
        };
        if let Some(deadline) = deadline {
            let expire = Expire {
                key: key.name.clone(),
                deadline,
                condition: ExpireCondition::default(),
            };
            self.send(key, Command::Expire(expire))?;
        }
        Ok(is_stream)
    }

    fn write_long_string(&mut self, key: &Key, mut parts: DumpedString) -> FollowResult<()> {
        let mut string = StringCommands::default();
        loop {
            let part = match parts.next_part() {
                Ok(part) => part,
                Err(error) => return self.skip_value(key, error),
            };
            if !self.send_all(key, string.commands(&key.name, part.as_ref()))? || part.is_none() {
                return Ok(());
            }
        }
    }

    /// Writes a collection piece by piece. Returns whether it is a stream.
    fn write_collection(&mut self, key: &Key, mut pieces: DumpedPieces) -> FollowResult<bool> {
        let mut is_stream = false;
        while let Some(mut piece) = pieces
            .next_piece()
            .or_else(|error| self.skip_value(key, error).map(|()| None))?
        {
            piece.remove_expired(pieces.deadlines(), now_ms());
            is_stream = matches!(piece, Piece::Stream(_));
            if !self.send_all(key, piece.commands(&key.name))? {
                return Ok(false);
            }
        }
        Ok(is_stream)
    }

    /// Sends commands that add to a key. Returns false if a command is invalid, in which case the key is skipped.
    fn send_all(&mut self, key: &Key, commands: Vec<Vec<Bytes>>) -> FollowResult<bool> {
        for mut args in commands {
            let Ok(Parsed::Store(command)) = parse(&mut args) else {
                return self.skip_value(key, DumpError::BadFormat).map(|()| false);
            };
            self.send(key, command)?;
        }
        Ok(true)
    }

    /// Reports a value that cannot be copied. The key is skipped, unless only the expiry times of its elements are
    /// unsupported.
    fn skip_value(&mut self, key: &Key, reason: DumpError) -> FollowResult<()> {
        let label = match reason {
            DumpError::MemberTtls => {
                return self.skip_or_fail("deadlines of a key's elements".into(), Some(key));
            }
            DumpError::UnsupportedType(kind) => format!("type {kind}"),
            DumpError::ElementTooLarge => "a stream entry that is too large".into(),
            DumpError::Corrupt | DumpError::BadFormat => "a value in an unknown encoding".into(),
        };
        self.skip_or_fail(label, Some(key))?;
        self.send(key, Command::Del(vec![key.name.clone()]))
    }

    fn send(&mut self, key: &Key, command: Command) -> FollowResult<()> {
        self.batch_bytes += command.argument_bytes();
        self.batch.push(command.in_database(key.database as u8));
        if self.batch.len() >= MAX_BATCH_COMMANDS || self.batch_bytes >= MAX_BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> FollowResult<()> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        check_accepted(&self.execute(&batch)?)
    }
}
