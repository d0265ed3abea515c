//! Both connections, and copies of single keys: DUMP at the source, and commands of bounded size at the target.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use trilith::archive::StringCommands;
use trilith::archive::rdb::{DumpError, DumpedPieces, DumpedString, DumpedValue, Piece, read_dump};
use trilith::command::{
    Command, DATABASES, Deadline, Expire, ExpireCondition, Expiry, MAX_KEY_BYTES, Parsed, Reply,
    parse,
};
use trilith::restore::{Libraries, describe_skipped};

use super::source::{Found, fields_of};
use super::{Outcome, Run, Source, Trouble};
use crate::archive::libraries;
use crate::archive::live::Live;
use crate::operate::count;

/// Keys in one pipeline, for which the source's other clients wait.
const KEYS_AT_ONCE: usize = 100;
/// The most commands that are sent to the target at a time, and the most bytes.
const BATCH_COMMANDS: usize = 512;
const BATCH_BYTES: usize = 1 << 20;
/// How much of a key an error shows.
const SHOWN_KEY_BYTES: usize = 256;

/// A key of the source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    pub database: u64,
    pub name: Bytes,
}

/// A key that was copied.
pub struct Copied {
    pub key: Key,
    /// The source had this value somewhere between these offsets of the replication stream.
    pub offsets: Option<RangeInclusive<u64>>,
    pub is_stream: bool,
}

/// See the module.
pub struct Copier<'a> {
    pub run: &'a mut Run,
    pub source: Source,
    pub target: Live,
    batch: Vec<Command>,
    batch_bytes: usize,
}

pub fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_millis() as u64
}

/// What a key is called that Trilith cannot hold.
pub fn long_key() -> String {
    format!("key of more than {MAX_KEY_BYTES} bytes")
}

/// Fails at the first error among replies of the target.
pub fn check_accepted(replies: &[Reply]) -> Outcome<()> {
    replies.iter().try_for_each(|reply| match reply {
        Reply::Error(why) => Err(Trouble::target_refuses(why)),
        _ => Ok(()),
    })
}

impl<'a> Copier<'a> {
    pub fn connect(run: &'a mut Run) -> Outcome<Self> {
        let source = Source::connect(&run.args.source)?;
        let mut target = Live::connect(&run.args.at, true).map_err(Trouble::of_target)?;
        let info = target
            .connection
            .ask(&["INFO", "server"])
            .map_err(Trouble::of_target)?;
        // This also keeps a command line with the servers exchanged, or with one twice, from emptying the source.
        if !fields_of(&info).contains_key("trilith_version")
            || fields_of(&info).get("run_id") == source.run_id.as_ref()
        {
            let what = format!(
                "the target {} is not a Trilith server, or is the source itself",
                run.args.at
            );
            return Err(Trouble::lasting(
                what,
                "pass the source as the URL and the Trilith server as --at",
            ));
        }
        if target.databases() < DATABASES {
            return Err(Trouble::Passing(format!(
                "the target {} does not support all databases; check that every node has been upgraded",
                run.args.at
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

    /// The target's reply to each command.
    pub fn ask(&mut self, commands: &[Command]) -> Outcome<Vec<Reply>> {
        self.target
            .ask_all_nodes(commands)
            .map_err(Trouble::of_target)
    }

    pub fn target_keys(&mut self) -> Outcome<u64> {
        self.target.keys().map_err(Trouble::of_target)
    }

    /// Fails unless a full copy may replace what the target has.
    pub fn check_replaceable(&mut self) -> Outcome<()> {
        let keys = self.target_keys()?;
        if keys == 0 || self.run.owns_target || self.run.args.allow_flush {
            return Ok(());
        }
        Err(Trouble::lasting(
            format!(
                "a full copy is required, but the target {} is not empty ({})",
                self.run.args.at,
                count(keys, "key")
            ),
            "use --allow-flush to delete the target's keys; nothing was changed",
        ))
    }

    /// Empties the target for a full copy.
    pub fn start_over(&mut self) -> Outcome<()> {
        self.check_replaceable()?;
        self.run.folder.reset()?;
        if self.run.owns_libraries || self.run.args.allow_flush {
            let flushed = self
                .target
                .connection
                .ask(&["FUNCTION", "FLUSH"])
                .map_err(Trouble::of_target)?;
            // A user who may not remove libraries has not loaded any.
            if !matches!(&flushed, Reply::Error(why) if why.starts_with("NOPERM")) {
                check_accepted(&[flushed])?;
            }
        } else {
            let listed =
                libraries::list(&mut self.target.connection).map_err(Trouble::of_target)?;
            self.run.owns_libraries = listed.is_ok_and(|listed| listed.iter().next().is_none());
        }
        // Writes of the last session may not be counted yet.
        if std::mem::replace(&mut self.run.owns_target, true) || self.target_keys()? > 0 {
            check_accepted(&self.ask(&[Command::FlushAll])?)?;
        }
        Ok(())
    }

    /// Counts something that is left out, and names it the first time.
    pub fn pass_over(&mut self, what: String, count: u64) {
        let Run { folder, output, .. } = &mut *self.run;
        if !folder.state.skipped.contains_key(&what) {
            let label = describe_skipped(&what);
            output.note("passed over", &format!("Skipped: {label}."));
        }
        *folder.state.skipped.entry(what).or_default() += count;
    }

    /// Counts something that Trilith does not hold, or fails and names it with its key.
    pub fn unsupported(&mut self, what: String, key: Option<&Key>) -> Outcome<()> {
        if !self.run.args.skip_unsupported {
            let key = key.map(|key| {
                format!(
                    ", at key {}",
                    key.name[..key.name.len().min(SHOWN_KEY_BYTES)].escape_ascii()
                )
            });
            return Err(Trouble::unsupported(
                &(describe_skipped(&what) + &key.unwrap_or_default()),
            ));
        }
        self.run.folder.state.incomplete = true;
        self.pass_over(what, 1);
        Ok(())
    }

    pub fn load_libraries(&mut self, all: &Libraries) -> Outcome<()> {
        let refusals =
            libraries::load(&mut self.target.connection, all).map_err(Trouble::of_target)?;
        refusals
            .into_iter()
            .try_for_each(|refusal| self.unsupported(refusal, None))
    }

    /// Gives keys of the target the values and deadlines that they have at the source now, or removes them.
    pub fn copy(&mut self, keys: BTreeSet<Key>) -> Outcome<Vec<Copied>> {
        let keys = Vec::from_iter(keys);
        let mut copied = Vec::with_capacity(keys.len());
        let databases = keys.chunk_by(|one, other| one.database == other.database);
        for some in databases.flat_map(|keys| keys.chunks(KEYS_AT_ONCE)) {
            for key in self.copy_some(some, &mut copied)? {
                self.copy_some(&[key], &mut copied)?;
            }
        }
        self.flush()?;
        self.run.output.copied += copied.len() as u64;
        Ok(copied)
    }

    /// Copies keys of one database with one pipeline. Returns those that have to be copied alone, because they are large.
    fn copy_some(&mut self, keys: &[Key], copied: &mut Vec<Copied>) -> Outcome<Vec<Key>> {
        let (dumps, mut large) = (self.source.dump(keys)?, Vec::new());
        if let Some(offsets) = &dumps.offsets {
            self.run.folder.announce(*offsets.end())?;
        }
        for (key, value) in keys.iter().zip(dumps.values) {
            let Some(value) = value else {
                large.push(key.clone());
                continue;
            };
            let is_stream = self.admits(key, &value)? && self.write(key, value)?;
            copied.push(Copied {
                key: key.clone(),
                offsets: dumps.offsets.clone(),
                is_stream,
            });
        }
        Ok(large)
    }

    /// Whether the target can hold a key. One that it cannot hold is only missed if it exists.
    fn admits(&mut self, key: &Key, value: &Found) -> Outcome<bool> {
        let what = if key.name.len() > MAX_KEY_BYTES {
            long_key()
        } else if key.database >= u64::from(DATABASES) {
            format!("database {}", key.database)
        } else {
            return Ok(true);
        };
        if !matches!(value, Found::Nothing) {
            self.unsupported(what, Some(key))?;
        }
        Ok(false)
    }

    /// Replaces a key. Returns whether it is a stream.
    fn write(&mut self, key: &Key, value: Found) -> Outcome<bool> {
        let delete = Command::Del(vec![key.name.clone()]);
        if let Found::Refused(why) = &value {
            // Trilith rejects a DUMP only for its size, and a snapshot has no such limit.
            if self.source.is_trilith && self.run.folder.state.position.is_some() {
                let name = key.name[..key.name.len().min(SHOWN_KEY_BYTES)].escape_ascii();
                return Err(Trouble::Passing(format!(
                    "the source cannot dump key {name}, which requires a full copy ({why})"
                )));
            }
            self.unsupported(
                format!("a value that the source cannot dump ({why})"),
                Some(key),
            )?;
        }
        let Found::Value(payload, deadline_ms) = value else {
            return self.send(key, delete).map(|()| false);
        };
        let deadline = (deadline_ms != 0).then_some(Deadline::At(deadline_ms.cast_signed()));
        let is_stream = match read_dump(&payload) {
            Ok(DumpedValue::String(value)) => {
                let expiry = deadline.map_or(Expiry::Clear, Expiry::Set);
                return self
                    .send(key, Command::set(key.name.clone(), value, expiry))
                    .map(|()| false);
            }
            Ok(DumpedValue::LongString(parts)) => {
                self.send(key, delete)?;
                self.write_parts(key, parts).map(|()| false)?
            }
            Ok(DumpedValue::Collection(pieces)) => {
                self.send(key, delete)?;
                self.write_pieces(key, pieces)?
            }
            Err(why) => return self.refuse(key, why).map(|()| false),
        };
        if let Some(deadline) = deadline {
            let condition = ExpireCondition::default();
            self.send(
                key,
                Command::Expire(Expire {
                    key: key.name.clone(),
                    deadline,
                    condition,
                }),
            )?;
        }
        Ok(is_stream)
    }

    fn write_parts(&mut self, key: &Key, mut parts: DumpedString) -> Outcome<()> {
        let mut string = StringCommands::default();
        loop {
            let part = match parts.next_part() {
                Ok(part) => part,
                Err(why) => return self.refuse(key, why),
            };
            if !self.send_all(key, string.commands(&key.name, part.as_ref()))? || part.is_none() {
                return Ok(());
            }
        }
    }

    /// Returns whether the pieces are those of a stream.
    fn write_pieces(&mut self, key: &Key, mut pieces: DumpedPieces) -> Outcome<bool> {
        let mut is_stream = false;
        while let Some(mut piece) = pieces
            .next_piece()
            .or_else(|why| self.refuse(key, why).map(|()| None))?
        {
            piece.remove_expired(pieces.deadlines(), now_ms());
            is_stream = matches!(piece, Piece::Stream(_));
            if !self.send_all(key, piece.commands(&key.name))? {
                return Ok(false);
            }
        }
        Ok(is_stream)
    }

    /// Sends commands that add to a key. Returns false if one is invalid, and the key has been left out.
    fn send_all(&mut self, key: &Key, commands: Vec<Vec<Bytes>>) -> Outcome<bool> {
        for mut words in commands {
            let Ok(Parsed::Store(command)) = parse(&mut words) else {
                return self.refuse(key, DumpError::BadFormat).map(|()| false);
            };
            self.send(key, command)?;
        }
        Ok(true)
    }

    /// Names a value that cannot be copied. The key is left out, unless it only lacks the deadlines of its elements.
    fn refuse(&mut self, key: &Key, why: DumpError) -> Outcome<()> {
        let what = match why {
            DumpError::MemberTtls => {
                return self.unsupported("deadlines of a key's elements".into(), Some(key));
            }
            DumpError::UnsupportedType(kind) => format!("type {kind}"),
            DumpError::ElementTooLarge => "a stream entry that is too large".into(),
            DumpError::Corrupt | DumpError::BadFormat => "a value in an unknown encoding".into(),
        };
        self.unsupported(what, Some(key))?;
        self.send(key, Command::Del(vec![key.name.clone()]))
    }

    fn send(&mut self, key: &Key, command: Command) -> Outcome<()> {
        self.batch_bytes += command.argument_bytes();
        self.batch.push(command.in_database(key.database as u8));
        if self.batch.len() >= BATCH_COMMANDS || self.batch_bytes >= BATCH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Outcome<()> {
        let batch = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        check_accepted(&self.ask(&batch)?)
    }
}
