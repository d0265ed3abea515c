//! The change feed that acts as a Redis replica: PSYNC, a snapshot unless a partial resync is possible, and then the
//! command stream.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use trilith_cluster::restore::to_client_form;
use trilith_redis::archive::aof;
use trilith_redis::command::{Command, DATABASES, Parsed, Reply, parse, parse_integer};

use super::changes::{ChangeApplier, in_database};
use super::failover::FailoverGuard;
use super::receiver::{PsyncState, Receiver};
use super::spool::Spool;
use super::state::Position;
use super::{ChangeFeed, Copier, FollowError, FollowResult, Source, snapshot, source};
use crate::tools::client::connection::Connection;

/// Commands of the stream that change no key.
const IGNORED_COMMANDS: [&str; 7] = [
    "multi", "exec", "ping", "replconf", "publish", "spublish", "script",
];

/// Error codes after which PSYNC is retried.
const RETRYABLE_ERRORS: [&str; 3] = ["LOADING", "BUSY", "NOMASTERLINK"];

/// A change feed that reads the source's replication stream.
pub struct ReplicaFeed {
    receiver: Receiver,
    position: Position,
    applied: Arc<AtomicU64>,
    changes: ChangeApplier,
    failover: FailoverGuard,
}

/// The source's reply to PSYNC.
pub(super) enum PsyncReply {
    Continue(Position),
    FullResync(Position),
    Rejected(String),
}

pub(super) fn psync(
    connection: &mut Connection<impl Read + Write>,
    from: Option<Position>,
) -> io::Result<PsyncReply> {
    // The source may reject either command. Without a version, Valkey assumes that the replica cannot read its newer
    // encodings.
    connection.request(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    connection.request(&["REPLCONF", "version", "9.0.0"])?;
    match &from {
        Some(from) => connection.send(&[
            "PSYNC",
            &from.replication_id,
            &from.offset.saturating_add(1).to_string(),
        ])?,
        None => connection.send(&["PSYNC", "?", "-1"])?,
    }
    let line = connection.read_line()?;
    let fields: Vec<&str> = line.split(' ').collect();
    let offset = fields.get(2).and_then(|offset| offset.parse().ok());
    Ok(match (&fields[..], from, offset) {
        (["+CONTINUE"], Some(from), _) => PsyncReply::Continue(from),
        (&["+CONTINUE", id], Some(from), _) => PsyncReply::Continue(Position {
            replication_id: id.into(),
            ..from
        }),
        (&["+FULLRESYNC", id, _], _, Some(offset)) => PsyncReply::FullResync(Position {
            replication_id: id.into(),
            offset,
            database: 0,
        }),
        _ => PsyncReply::Rejected(line.trim_start_matches('-').into()),
    })
}

/// Whether the source's current replication history contains every write that the target may have applied. PSYNC itself
/// verifies only the writes before the saved position.
fn covers_target(position: &Position, copier: &mut Copier<'_>) -> FollowResult<bool> {
    let state = &copier.run.state_file.state;
    let Some(saved) = &state.position else {
        return Ok(false);
    };
    if saved.replication_id == position.replication_id {
        return Ok(true);
    }
    let (old_id, new_id) = (&saved.replication_id, &position.replication_id);
    let common_end = copier.source.common_history_end(old_id, new_id)?;
    let offsets = state.applied_upto.zip(common_end);
    Ok(offsets.is_some_and(|(applied, common_end)| applied <= common_end))
}

impl ReplicaFeed {
    /// Resumes replication, or makes a full copy. Returns `None` if the source rejects PSYNC or `--scan` is set.
    pub fn begin(copier: &mut Copier<'_>) -> FollowResult<Option<Self>> {
        // Do not resume into an empty target: either the position belongs to another target, or a full copy is cheap.
        let has_keys = copier.target_key_count()? > 0;
        let saved = copier.run.state_file.state.position.clone();
        let from = saved.filter(|_| has_keys);
        if from.is_none() {
            copier.check_replaceable()?;
        }
        if copier.run.args.scan {
            return Ok(None);
        }
        let text = "Requesting replication from the source (PSYNC).";
        copier.run.output.message("connected", text);
        Self::attach(from, copier)
    }

    fn attach(from: Option<Position>, copier: &mut Copier<'_>) -> FollowResult<Option<Self>> {
        let mut connection = source::connect(&copier.run.args.source)?;
        match psync(&mut connection, from).map_err(FollowError::source_io)? {
            PsyncReply::Continue(position) if !covers_target(&position, copier)? => {
                drop(connection);
                let text = "The source was promoted or restarted and may lack writes that the target has. A full \
                    copy is required.";
                copier.run.output.message("diverged", text);
                copier.check_replaceable()?;
                Self::attach(None, copier)
            }
            PsyncReply::Continue(position) => Self::resume(connection, position, copier).map(Some),
            PsyncReply::FullResync(position) => {
                Self::full_sync(connection, position, copier).map(Some)
            }
            PsyncReply::Rejected(error) => {
                if RETRYABLE_ERRORS.iter().any(|code| error.starts_with(code)) {
                    return Err(FollowError::source_rejected(&error));
                }
                let text = format!("The source rejected PSYNC: {error}");
                copier.run.output.message("refused", &text);
                Ok(None)
            }
        }
    }

    fn resume(
        connection: Connection,
        position: Position,
        copier: &mut Copier<'_>,
    ) -> FollowResult<Self> {
        copier.run.owns_target = true;
        let text = format!("Resuming at offset {}.", position.offset);
        copier.run.output.message("resumed", &text);
        let mut this = Self::start(connection, position, None, copier)?;
        let end = source::required_offset(&copier.source.status()?)?;
        let state = &mut copier.run.state_file.state;
        state.applied_upto.get_or_insert(end);
        state.position = Some(this.position.clone());
        this.changes = ChangeApplier::with_uncertain_upto(end);
        Ok(this)
    }

    fn full_sync(
        connection: Connection,
        position: Position,
        copier: &mut Copier<'_>,
    ) -> FollowResult<Self> {
        let spool = copier.run.state_file.directory.spool("snapshot")?;
        let this = Self::start(connection, position, Some(spool.clone()), copier)?;
        copier.reset_target()?;
        snapshot::load(spool, copier)?;
        copier.run.state_file.state.applied_upto = Some(this.position.offset);
        copier.run.state_file.record_position(&this.position)?;
        // The source may have closed the idle connection meanwhile.
        let source = Source::connect(&copier.run.args.source)?;
        if source.run_id != copier.source.run_id {
            return Err(FollowError::Transient(
                "a different server process is now running at the source address".into(),
            ));
        }
        copier.source = source;
        Ok(this)
    }

    /// Starts to receive the stream. A full resync sends a snapshot first, which goes to `snapshot`.
    fn start(
        connection: Connection,
        position: Position,
        snapshot: Option<Spool>,
        copier: &Copier<'_>,
    ) -> FollowResult<Self> {
        let applied = Arc::default();
        let replication = PsyncState {
            snapshot,
            applied: Arc::clone(&applied),
        };
        let stream = copier.run.state_file.directory.spool("stream")?;
        Ok(Self {
            receiver: Receiver::start(connection, stream, Some(replication)),
            position,
            applied,
            changes: ChangeApplier::default(),
            failover: FailoverGuard::default(),
        })
    }

    /// Processes the command that ends at the current position.
    fn process(&mut self, mut command: aof::Command, copier: &mut Copier<'_>) -> FollowResult<()> {
        if command.args.is_empty() || IGNORED_COMMANDS.iter().any(|name| command.is(name)) {
            return Ok(());
        }
        if let Some([database]) = command.numeric_args("select") {
            self.position.database = database;
            return Ok(());
        }
        if command.is("swapdb") {
            copier.run.state_file.reset()?;
            return Err(FollowError::Transient(
                "the source ran SWAPDB, which requires a full copy".into(),
            ));
        }
        if command.is("function") {
            let may_be_duplicate = self.changes.is_uncertain(self.position.offset);
            return forward_function(command.args, may_be_duplicate, copier);
        }
        to_client_form(&mut command);
        let database = u8::try_from(self.position.database).ok();
        let database = database.filter(|&database| database < DATABASES);
        match (parse(&mut command.args.clone()), database) {
            (Ok(Parsed::Store(Command::FlushAll)), _) => self.changes.clear(None, copier)?,
            (Ok(Parsed::Store(Command::FlushDb)), Some(_)) => {
                self.changes.clear(database, copier)?
            }
            (Ok(Parsed::Store(write)), Some(database))
                if write.is_write() && destination_database(&command).is_none() =>
            {
                self.changes.push(database, write, self.position.offset);
            }
            _ => self.mark_keys_stale(&command, copier)?,
        }
        Ok(())
    }

    /// Marks the keys of a command that cannot be applied as stale: a command of a newer server or a module, or one that
    /// spans databases.
    fn mark_keys_stale(
        &mut self,
        command: &aof::Command,
        copier: &mut Copier<'_>,
    ) -> FollowResult<()> {
        let request = [&["COMMAND".into(), "GETKEYS".into()], &command.args[..]].concat();
        let names = copier.source.query_list(&request)?;
        if names.is_empty() && !command.is("flushdb") {
            let name = command.args[0].to_ascii_uppercase();
            return copier.skip_or_fail(format!("command {}", name.escape_ascii()), None);
        }
        let (database, offset) = (self.position.database, self.position.offset);
        if let Some(destination) = destination_database(command) {
            let keys = in_database(destination, names.last().cloned());
            self.changes.mark_stale(keys, offset);
        }
        let keys = in_database(database, names);
        self.changes.mark_stale(keys, offset);
        Ok(())
    }
}

/// Returns the destination database of a MOVE or COPY.
fn destination_database(command: &aof::Command) -> Option<u64> {
    let arg = match &command.args[..] {
        [_, _, database] if command.is("move") => database,
        [_, _, _, options @ ..] if command.is("copy") => &options
            .windows(2)
            .rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"))?[1],
        _ => return None,
    };
    parse_integer(arg)?.try_into().ok()
}

/// Runs a FUNCTION command on the target. With `may_be_duplicate`, the target may have applied it already.
fn forward_function(
    mut args: Vec<Bytes>,
    may_be_duplicate: bool,
    copier: &mut Copier<'_>,
) -> FollowResult<()> {
    // The command succeeded on the source, so a library of the same name on the target is out of date.
    match &args[..] {
        [_, subcommand, _] if subcommand.eq_ignore_ascii_case(b"load") => {
            args.insert(2, "REPLACE".into())
        }
        [_, subcommand, _, policy @ ..]
            if subcommand.eq_ignore_ascii_case(b"restore")
                && policy.iter().all(|arg| arg.eq_ignore_ascii_case(b"append")) =>
        {
            args.truncate(3);
            args.push("REPLACE".into());
        }
        _ => {}
    }
    let is_harmless = |error: &str| {
        (may_be_duplicate && error.contains("already exists"))
            || error.contains("Library not found")
    };
    match copier.request(&args)? {
        Reply::Error(error) if is_harmless(&error) => Ok(()),
        Reply::Error(error) if error.starts_with("ERR") => {
            copier.skip_or_fail(format!("a library ({error})"), None)
        }
        Reply::Error(error) => Err(FollowError::target_rejected(&error)),
        _ => Ok(()),
    }
}

impl ChangeFeed for ReplicaFeed {
    fn barrier(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64> {
        let status = copier.source.status()?;
        self.failover.update(&status, &mut copier.run.output);
        // Trilith's offset stops advancing once it has dropped its last replica, which would look like having caught up.
        let id = status.get("master_replid");
        if copier.source.is_trilith && id != Some(&self.position.replication_id) {
            let message = "the source has ended replication";
            return Err(FollowError::Transient(message.into()));
        }
        source::required_offset(&status)
    }

    fn advance(&mut self, copier: &mut Copier<'_>) -> FollowResult<u64> {
        let messages = self.receiver.messages()?;
        let bytes = messages.iter().map(|(_, bytes)| bytes).sum();
        let end = self.position.offset.saturating_add(bytes);
        copier.run.state_file.record_intent(end)?;
        for (args, bytes) in messages {
            let command = aof::Command {
                offset: self.position.offset,
                args,
                long_value: None,
            };
            self.position.offset = self.position.offset.saturating_add(bytes);
            self.process(command, copier)?;
        }
        self.changes.finish_batch(self.position.offset, copier)?;
        self.applied
            .store(self.failover.acknowledgement(self.position.offset), Relaxed);
        copier.run.state_file.record_position(&self.position)?;
        self.receiver.check_alive()?;
        Ok(self.position.offset)
    }
}
