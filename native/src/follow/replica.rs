//! The feed of a replica: PSYNC, a snapshot unless the source can continue, and then its stream of commands.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use bytes::Bytes;
use trilith::archive::aof;
use trilith::command::{Command, DATABASES, Parsed, Reply, parse, parse_integer};
use trilith::restore::to_client_form;

use super::changes::{Changes, in_database};
use super::failover::Guard;
use super::receiver::{Receiver, Replication};
use super::state::Position;
use super::{Copier, Feed, Outcome, Source, Trouble, snapshot, source};
use crate::archive::connection::Connection;

/// Commands of the stream that change no key.
const IGNORED: [&str; 7] = [
    "multi", "exec", "ping", "replconf", "publish", "spublish", "script",
];

/// Errors after which PSYNC is tried again.
const RETRIED: [&str; 3] = ["LOADING", "BUSY", "NOMASTERLINK"];

/// See the module.
pub struct Replica {
    receiver: Receiver,
    position: Position,
    applied: Arc<AtomicU64>,
    changes: Changes,
    failover: Guard,
}

/// The source's answer to PSYNC.
pub(super) enum Answer {
    Continues(Position),
    SendsSnapshot(Position),
    Refuses(String),
}

pub(super) fn synchronize(
    connection: &mut Connection<impl Read + Write>,
    from: Option<Position>,
) -> io::Result<Answer> {
    // Both may be refused. Without a version Valkey takes the replica for one that cannot read its newer encodings.
    connection.ask(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    connection.ask(&["REPLCONF", "version", "9.0.0"])?;
    match &from {
        Some(from) => connection.send(&[
            "PSYNC",
            &from.replication_id,
            &from.offset.saturating_add(1).to_string(),
        ])?,
        None => connection.send(&["PSYNC", "?", "-1"])?,
    }
    let line = connection.line()?;
    let words: Vec<&str> = line.split(' ').collect();
    let offset = words.get(2).and_then(|offset| offset.parse().ok());
    Ok(match (&words[..], from, offset) {
        (["+CONTINUE"], Some(from), _) => Answer::Continues(from),
        (&["+CONTINUE", id], Some(from), _) => Answer::Continues(Position {
            replication_id: id.into(),
            ..from
        }),
        (&["+FULLRESYNC", id, _], _, Some(offset)) => Answer::SendsSnapshot(Position {
            replication_id: id.into(),
            offset,
            database: 0,
        }),
        _ => Answer::Refuses(line.trim_start_matches('-').into()),
    })
}

/// Whether the history that the source continues has every write that the target may have. The source only knows that
/// it has those before the saved position.
fn covers_target(position: &Position, copier: &mut Copier<'_>) -> Outcome<bool> {
    let state = &copier.run.folder.state;
    let Some(saved) = &state.position else {
        return Ok(false);
    };
    if saved.replication_id == position.replication_id {
        return Ok(true);
    }
    let shared = copier
        .source
        .shared_history(&saved.replication_id, &position.replication_id)?;
    Ok(state
        .applied_upto
        .zip(shared)
        .is_some_and(|(applied, shared)| applied <= shared))
}

impl Replica {
    /// Resumes, or makes a full copy. `None` if PSYNC is refused or not wanted.
    pub fn begin(copier: &mut Copier<'_>) -> Outcome<Option<Self>> {
        // An empty target is not the one that the position is about, or is quickly filled again.
        let has_keys = copier.target_keys()? > 0;
        let from = copier
            .run
            .folder
            .state
            .position
            .clone()
            .filter(|_| has_keys);
        if from.is_none() {
            copier.check_replaceable()?;
        }
        if copier.run.args.scan {
            return Ok(None);
        }
        copier.run.output.note(
            "connected",
            "Requesting replication from the source (PSYNC).",
        );
        Self::attach(from, copier)
    }

    fn attach(from: Option<Position>, copier: &mut Copier<'_>) -> Outcome<Option<Self>> {
        let mut connection = source::connect(&copier.run.args.source)?;
        match synchronize(&mut connection, from).map_err(Trouble::of_source)? {
            Answer::Continues(position) if !covers_target(&position, copier)? => {
                drop(connection);
                let text = "The source was promoted or restarted and may lack writes that the target has. A full \
                    copy is required.";
                copier.run.output.note("diverged", text);
                copier.check_replaceable()?;
                Self::attach(None, copier)
            }
            Answer::Continues(position) => Self::resume(connection, position, copier).map(Some),
            Answer::SendsSnapshot(position) => {
                Self::copy_all(connection, position, copier).map(Some)
            }
            Answer::Refuses(why) if RETRIED.iter().any(|code| why.starts_with(code)) => {
                Err(Trouble::source_refuses(&why))
            }
            Answer::Refuses(why) => {
                copier
                    .run
                    .output
                    .note("refused", &format!("The source rejected PSYNC: {why}"));
                Ok(None)
            }
        }
    }

    fn resume(
        connection: Connection,
        position: Position,
        copier: &mut Copier<'_>,
    ) -> Outcome<Self> {
        copier.run.owns_target = true;
        copier.run.output.note(
            "resumed",
            &format!("Resuming at offset {}.", position.offset),
        );
        let applied = Arc::default();
        let replication = Replication {
            snapshot: None,
            applied: Arc::clone(&applied),
        };
        let receiver = Receiver::start(
            connection,
            copier.run.folder.directory.spool("stream")?,
            Some(replication),
        );
        let end = source::required_offset(&copier.source.status()?)?;
        let state = &mut copier.run.folder.state;
        state.applied_upto.get_or_insert(end);
        state.position = Some(position.clone());
        Ok(Self {
            receiver,
            position,
            applied,
            changes: Changes::uncertain_upto(end),
            failover: Guard::default(),
        })
    }

    fn copy_all(
        connection: Connection,
        position: Position,
        copier: &mut Copier<'_>,
    ) -> Outcome<Self> {
        let (applied, spool) = (
            Arc::default(),
            copier.run.folder.directory.spool("snapshot")?,
        );
        let replication = Replication {
            snapshot: Some(spool.clone()),
            applied: Arc::clone(&applied),
        };
        let receiver = Receiver::start(
            connection,
            copier.run.folder.directory.spool("stream")?,
            Some(replication),
        );
        copier.start_over()?;
        snapshot::load(spool, copier)?;
        copier.run.folder.state.applied_upto = Some(position.offset);
        copier.run.folder.reach(&position)?;
        // The source may have closed the idle connection meanwhile.
        let source = Source::connect(&copier.run.args.source)?;
        if source.run_id != copier.source.run_id {
            return Err(Trouble::Passing(
                "a different server process is now running at the source address".into(),
            ));
        }
        copier.source = source;
        Ok(Self {
            receiver,
            position,
            applied,
            changes: Changes::default(),
            failover: Guard::default(),
        })
    }

    /// Takes the command that ends at the present position.
    fn take(&mut self, mut command: aof::Command, copier: &mut Copier<'_>) -> Outcome<()> {
        if command.args.is_empty() || IGNORED.iter().any(|name| command.is(name)) {
            return Ok(());
        }
        if let Some([database]) = command.numeric_args("select") {
            self.position.database = database;
            return Ok(());
        }
        if command.is("swapdb") {
            copier.run.folder.reset()?;
            return Err(Trouble::Passing(
                "the source ran SWAPDB, which requires a full copy".into(),
            ));
        }
        if command.is("function") {
            let may_repeat = self.changes.is_uncertain(self.position.offset);
            return forward_function(command.args, may_repeat, copier);
        }
        to_client_form(&mut command);
        let database = u8::try_from(self.position.database)
            .ok()
            .filter(|&database| database < DATABASES);
        match (parse(&mut command.args.clone()), database) {
            (Ok(Parsed::Store(Command::FlushAll)), _) => self.changes.clear(None, copier)?,
            (Ok(Parsed::Store(Command::FlushDb)), Some(_)) => {
                self.changes.clear(database, copier)?
            }
            (Ok(Parsed::Store(write)), Some(database))
                if write.is_write() && other_database(&command).is_none() =>
            {
                self.changes.push(database, write, self.position.offset);
            }
            _ => self.touch_keys(&command, copier)?,
        }
        Ok(())
    }

    /// Has the keys of a command copied that is not applied: a newer server's, a module's, one between databases.
    fn touch_keys(&mut self, command: &aof::Command, copier: &mut Copier<'_>) -> Outcome<()> {
        let question = [&["COMMAND".into(), "GETKEYS".into()], &command.args[..]].concat();
        let names = copier.source.list(&question)?;
        if names.is_empty() && !command.is("flushdb") {
            let name = command.args[0].to_ascii_uppercase();
            return copier.unsupported(format!("command {}", name.escape_ascii()), None);
        }
        if let Some(other) = other_database(command) {
            self.changes.touch(
                in_database(other, names.last().cloned()),
                self.position.offset,
            );
        }
        self.changes.touch(
            in_database(self.position.database, names),
            self.position.offset,
        );
        Ok(())
    }
}

/// The database that a MOVE or a COPY names.
fn other_database(command: &aof::Command) -> Option<u64> {
    let word = match &command.args[..] {
        [_, _, database] if command.is("move") => database,
        [_, _, _, options @ ..] if command.is("copy") => &options
            .windows(2)
            .rfind(|pair| pair[0].eq_ignore_ascii_case(b"db"))?[1],
        _ => return None,
    };
    parse_integer(word)?.try_into().ok()
}

/// Runs a FUNCTION command at the target, which has it already if it `may_repeat`.
fn forward_function(
    mut words: Vec<Bytes>,
    may_repeat: bool,
    copier: &mut Copier<'_>,
) -> Outcome<()> {
    // It has succeeded at the source, so a library of the same name at the target is out of date.
    match &words[..] {
        [_, verb, _] if verb.eq_ignore_ascii_case(b"load") => words.insert(2, "REPLACE".into()),
        [_, verb, _, policy @ ..]
            if verb.eq_ignore_ascii_case(b"restore")
                && policy
                    .iter()
                    .all(|word| word.eq_ignore_ascii_case(b"append")) =>
        {
            words.truncate(3);
            words.push("REPLACE".into());
        }
        _ => {}
    }
    match copier
        .target
        .connection
        .ask(&words)
        .map_err(Trouble::of_target)?
    {
        Reply::Error(why)
            if (may_repeat && why.contains("already exists"))
                || why.contains("Library not found") =>
        {
            Ok(())
        }
        Reply::Error(why) if why.starts_with("ERR") => {
            copier.unsupported(format!("a library ({why})"), None)
        }
        Reply::Error(why) => Err(Trouble::target_refuses(&why)),
        _ => Ok(()),
    }
}

impl Feed for Replica {
    fn mark(&mut self, copier: &mut Copier<'_>) -> Outcome<u64> {
        let status = copier.source.status()?;
        self.failover.observe(&status, &mut copier.run.output);
        // Trilith's offset stands still once it has dropped its last replica, which would look like having caught up.
        if copier.source.is_trilith
            && status.get("master_replid") != Some(&self.position.replication_id)
        {
            return Err(Trouble::Passing("the source has ended replication".into()));
        }
        source::required_offset(&status)
    }

    fn advance(&mut self, copier: &mut Copier<'_>) -> Outcome<u64> {
        let messages = self.receiver.messages()?;
        let bytes = messages.iter().map(|(_, bytes)| bytes).sum();
        copier
            .run
            .folder
            .announce(self.position.offset.saturating_add(bytes))?;
        for (args, bytes) in messages {
            let command = aof::Command {
                offset: self.position.offset,
                args,
                long_value: None,
            };
            self.position.offset = self.position.offset.saturating_add(bytes);
            self.take(command, copier)?;
        }
        self.changes.end_round(self.position.offset, copier)?;
        self.applied
            .store(self.failover.acknowledgement(self.position.offset), Relaxed);
        copier.run.folder.reach(&self.position)?;
        self.receiver.check_alive()?;
        Ok(self.position.offset)
    }
}
