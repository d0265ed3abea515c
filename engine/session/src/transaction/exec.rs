//! EXEC: separates the store's commands from the others, and merges their replies.
//!
//! A command outside the store, such as PUBLISH or CONFIG SET, is deferred until the store has committed. The few that
//! affect how the store's commands run are executed first, and undone if the store does not commit. In a standalone
//! cluster, PUBLISH is a store command.

use std::vec;

use bytes::Bytes;
use trilith_redis::command::{
    Command, Reply, SessionCommand, Transaction, WatchResult, subcommand,
};

use super::{NO_REPLY, Queued};
use crate::pubsub::{Channels, PubSubMessage};
use crate::tracking::TrackingSnapshot;
use crate::{Client, CommandId};

/// A transaction whose client has sent EXEC.
pub struct Exec {
    pub(super) watches: Vec<WatchResult>,
    pub(super) queue: Vec<(Option<CommandId>, Queued)>,
}

/// Builds the store's transaction. `S` is the host's script handle.
pub struct Plan<S> {
    watches: Vec<WatchResult>,
    queue: vec::IntoIter<(Option<CommandId>, Queued)>,
    commands: Vec<Command>,
    scripts_left: usize,
    /// The ID of the command that was dequeued last.
    current: Option<CommandId>,
    pending: PendingExec<S>,
}

/// The work that the host must do before it calls [`Plan::next_action`] again.
pub enum PlanAction<'a> {
    /// Prepare this EVAL or FCALL, and call [`Plan::add_script`] or [`Plan::add_reply`].
    Script(Vec<Bytes>),
    /// Run this command now, and call [`Plan::add_reply`].
    RunNow(SessionCommand, Vec<Bytes>),
    /// This command is deferred, but a later script must see any code that it loads.
    Stage(SessionCommand, &'a [Bytes]),
}

/// A transaction that is waiting for the store's reply.
pub struct PendingExec<S> {
    parts: Vec<(Option<CommandId>, Part<S>)>,
    /// The previous database and tracking state, if the transaction has changed the client's settings.
    undo: Option<Box<(u8, TrackingSnapshot)>>,
}

enum Part<S> {
    Store,
    Script(S),
    Deferred(SessionCommand, Vec<Bytes>),
    Replied(Reply),
}

/// The result of one command of a committed transaction.
pub enum Outcome<S> {
    /// The command's final reply.
    Reply(Reply),
    /// A script's reply. The host must now apply the script's side effects outside the store.
    Script(S, Reply),
    /// A deferred command, which the host must run now.
    Deferred(SessionCommand, Vec<Bytes>),
}

impl Exec {
    /// Turns PUBLISH and SPUBLISH into store commands, so that their messages are replicated in the transaction's log
    /// entry.
    pub fn replicate_messages(&mut self, channels: &Channels) {
        for (_, queued) in &mut self.queue {
            if let Queued::Session(
                session @ (SessionCommand::Publish | SessionCommand::SPublish),
                args,
            ) = queued
            {
                *queued = match PubSubMessage::parse(*session, args) {
                    Ok(published) => Queued::Store(channels.publish_command(published)),
                    Err(reply) => Queued::Reply(reply),
                };
            }
        }
    }

    /// Starts to build the store's transaction.
    pub fn plan<S>(self) -> Plan<S> {
        let is_script =
            |(_, queued): &&(_, Queued)| matches!(queued, Queued::Session(SessionCommand::Eval, _));
        Plan {
            watches: self.watches,
            commands: Vec::with_capacity(self.queue.len()),
            scripts_left: self.queue.iter().filter(is_script).count(),
            queue: self.queue.into_iter(),
            current: None,
            pending: PendingExec::default(),
        }
    }
}

impl<S> Plan<S> {
    /// Advances to the next command that needs the host; `None` at the end of the queue.
    pub fn next_action(&mut self, client: &Client) -> Option<PlanAction<'_>> {
        loop {
            let (id, queued) = self.queue.next()?;
            self.current = id;
            match queued {
                Queued::Store(command) => {
                    self.commands.push(command.in_database(client.database()));
                    self.add(Part::Store);
                }
                Queued::Reply(reply) => self.add_reply(reply),
                Queued::Session(SessionCommand::Eval, args) => {
                    self.scripts_left -= 1;
                    return Some(PlanAction::Script(args));
                }
                Queued::Session(session, args) if is_settings_command(session, &args) => {
                    let save = || Box::new((client.database(), TrackingSnapshot::capture(client)));
                    self.pending.undo.get_or_insert_with(save);
                    return Some(PlanAction::RunNow(session, args));
                }
                Queued::Session(session, args) if is_independent(session) => {
                    return Some(PlanAction::RunNow(session, args));
                }
                Queued::Session(session, args) => {
                    self.add(Part::Deferred(session, args));
                    if self.scripts_left > 0 {
                        break;
                    }
                }
            }
        }
        match self.pending.parts.last() {
            Some((_, Part::Deferred(session, args))) => Some(PlanAction::Stage(*session, args)),
            _ => unreachable!("the loop ends only after a deferred command"),
        }
    }

    /// Completes [`PlanAction::Script`] with the store command that runs the script.
    pub fn add_script(&mut self, command: Command, script: S) {
        self.commands.push(command);
        self.add(Part::Script(script));
    }

    /// Completes the current action with the command's reply.
    pub fn add_reply(&mut self, reply: Reply) {
        self.add(Part::Replied(reply));
    }

    fn add(&mut self, part: Part<S>) {
        self.pending.parts.push((self.current, part));
    }

    /// Returns the store's transaction. If it is `None`, there is nothing to run, and the store's reply counts as an empty
    /// array.
    pub fn finish(self) -> (Option<Transaction>, PendingExec<S>) {
        if self.watches.is_empty() && self.commands.is_empty() {
            return (None, self.pending);
        }
        let (mut watched, mut registrations) = (Vec::new(), Vec::new());
        for watch in self.watches {
            watched.extend(watch.keys);
            registrations.push(watch.registration);
        }
        let transaction =
            Transaction::new(watched, self.commands).with_registrations(registrations);
        (Some(transaction), self.pending)
    }
}

impl<S> Default for PendingExec<S> {
    fn default() -> Self {
        Self {
            parts: Vec::new(),
            undo: None,
        }
    }
}

impl<S> PendingExec<S> {
    /// Whether any command runs after the commit.
    pub fn has_deferred(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|(_, part)| matches!(part, Part::Deferred(..)))
    }

    /// Whether any command is a script.
    pub fn has_scripts(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|(_, part)| matches!(part, Part::Script(_)))
    }

    /// Whether the transaction has changed connection settings, which are undone unless it commits.
    pub fn changes_settings(&self) -> bool {
        self.undo.is_some()
    }

    /// Returns the outcome of each command in order, given the store's reply.
    ///
    /// # Errors
    /// If `reply` is not an array, nothing was committed: restores the client's settings and returns `reply` as EXEC's
    /// reply.
    pub fn into_outcomes(
        self,
        reply: Reply,
        client: &mut Client,
    ) -> Result<impl ExactSizeIterator<Item = (Option<CommandId>, Outcome<S>)> + use<S>, Reply>
    {
        let Reply::Array(replies) = reply else {
            if let Some((database, tracking)) = self.undo.map(|undo| *undo) {
                client.select(database);
                tracking.restore(client);
            }
            return Err(reply);
        };
        let mut replies = replies.into_iter();
        Ok(self.parts.into_iter().map(move |(id, part)| {
            let outcome = match part {
                Part::Store => Outcome::Reply(replies.next().unwrap_or(NO_REPLY)),
                Part::Script(script) => Outcome::Script(script, replies.next().unwrap_or(NO_REPLY)),
                Part::Deferred(session, args) => Outcome::Deferred(session, args),
                Part::Replied(reply) => Outcome::Reply(reply),
            };
            (id, outcome)
        }))
    }
}

/// Whether a command reads or changes only the connection's database, consistency or tracking.
fn is_settings_command(session: SessionCommand, args: &[Bytes]) -> bool {
    let is_tracking = |name| matches!(name, "tracking" | "caching" | "trackinginfo" | "getredir");
    match session {
        SessionCommand::Select | SessionCommand::Consistency => true,
        SessionCommand::Client => subcommand(args).is_ok_and(|row| is_tracking(row.name)),
        _ => false,
    }
}

/// Whether a command has no side effects, and does not depend on the effects of a deferred command.
fn is_independent(session: SessionCommand) -> bool {
    matches!(
        session,
        SessionCommand::Echo
            | SessionCommand::Memory
            | SessionCommand::Ping
            | SessionCommand::Role
            | SessionCommand::Time
            | SessionCommand::Unwatch
    )
}
