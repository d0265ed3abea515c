//! EXEC: separates the store's commands from the others, and merges their replies.
//!
//! A command outside the store, such as PUBLISH or CONFIG SET, is deferred until the store has committed. The few that
//! decide how the store's commands run are answered first, and undone if it does not commit. A standalone cluster
//! makes PUBLISH one of the store's.

use std::vec;

use bytes::Bytes;
use trilith_redis::command::{Command, Reply, Session, Transaction, WatchResult, subcommand};

use super::{NO_REPLY, Queued};
use crate::pubsub::{Channels, PubSubMessage};
use crate::tracking::Saved;
use crate::{Client, CommandId};

/// A transaction whose client has sent EXEC.
pub struct Exec {
    pub(super) watches: Vec<WatchResult>,
    pub(super) queue: Vec<(Option<CommandId>, Queued)>,
}

/// Builds the store's transaction. `S` is the host's handle of a script.
pub struct Plan<S> {
    watches: Vec<WatchResult>,
    queue: vec::IntoIter<(Option<CommandId>, Queued)>,
    commands: Vec<Command>,
    scripts_left: usize,
    /// The command of the last [`Step`].
    current: Option<CommandId>,
    pending: Pending<S>,
}

/// What the host has to do before it asks a [`Plan`] for the next step.
pub enum Step<'a> {
    /// Prepare this EVAL or FCALL, and call [`Plan::add_script`] or [`Plan::add_reply`].
    Script(Vec<Bytes>),
    /// Answer this command now, and call [`Plan::add_reply`].
    Answer(Session, Vec<Bytes>),
    /// This command is deferred, but a later script must see any code that it loads.
    Stage(Session, &'a [Bytes]),
}

/// A transaction that waits for the store's reply.
pub struct Pending<S> {
    parts: Vec<(Option<CommandId>, Part<S>)>,
    /// Present if the transaction has changed the client's settings: the earlier database and tracking.
    undo: Option<Box<(u8, Saved)>>,
}

enum Part<S> {
    Store,
    Script(S),
    Deferred(Session, Vec<Bytes>),
    Known(Reply),
}

/// One command of a committed transaction.
pub enum Outcome<S> {
    /// Its reply.
    Reply(Reply),
    /// The reply of a script, whose effects outside the store are due now.
    Script(S, Reply),
    /// The host has to answer it now.
    Deferred(Session, Vec<Bytes>),
}

impl Exec {
    /// Makes its messages part of the store's transaction, so that they travel in its log entry.
    pub fn log_messages(&mut self, channels: &Channels) {
        for (_, queued) in &mut self.queue {
            if let Queued::Session(session @ (Session::Publish | Session::SPublish), words) = queued
            {
                *queued = match PubSubMessage::parse(*session, words) {
                    Ok(published) => Queued::Store(channels.logged(published)),
                    Err(reply) => Queued::Known(reply),
                };
            }
        }
    }

    /// Starts to build the store's transaction.
    pub fn plan<S>(self) -> Plan<S> {
        let is_script =
            |(_, queued): &&(_, Queued)| matches!(queued, Queued::Session(Session::Eval, _));
        Plan {
            watches: self.watches,
            commands: Vec::with_capacity(self.queue.len()),
            scripts_left: self.queue.iter().filter(is_script).count(),
            queue: self.queue.into_iter(),
            current: None,
            pending: Pending::default(),
        }
    }
}

impl<S> Plan<S> {
    /// Advances to the next command that needs the host; `None` at the end of the queue.
    pub fn step(&mut self, client: &Client) -> Option<Step<'_>> {
        loop {
            let (id, queued) = self.queue.next()?;
            self.current = id;
            match queued {
                Queued::Store(command) => {
                    self.commands.push(command.in_database(client.database()));
                    self.add(Part::Store);
                }
                Queued::Known(reply) => self.add_reply(reply),
                Queued::Session(Session::Eval, words) => {
                    self.scripts_left -= 1;
                    return Some(Step::Script(words));
                }
                Queued::Session(session, words) if is_about_settings(session, &words) => {
                    let save = || Box::new((client.database(), Saved::of(client)));
                    self.pending.undo.get_or_insert_with(save);
                    return Some(Step::Answer(session, words));
                }
                Queued::Session(session, words) if is_independent(session) => {
                    return Some(Step::Answer(session, words));
                }
                Queued::Session(session, words) => {
                    self.add(Part::Deferred(session, words));
                    if self.scripts_left > 0 {
                        break;
                    }
                }
            }
        }
        match self.pending.parts.last() {
            Some((_, Part::Deferred(session, words))) => Some(Step::Stage(*session, words)),
            _ => unreachable!("the loop ends only after a deferred command"),
        }
    }

    /// Completes a step with the store command that runs a script.
    pub fn add_script(&mut self, command: Command, script: S) {
        self.commands.push(command);
        self.add(Part::Script(script));
    }

    /// Completes a step with its reply.
    pub fn add_reply(&mut self, reply: Reply) {
        self.add(Part::Known(reply));
    }

    fn add(&mut self, part: Part<S>) {
        self.pending.parts.push((self.current, part));
    }

    /// The transaction for the store. For `None` there is nothing to run, and the store's reply is an empty array.
    pub fn finish(self) -> (Option<Transaction>, Pending<S>) {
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

impl<S> Default for Pending<S> {
    fn default() -> Self {
        Self {
            parts: Vec::new(),
            undo: None,
        }
    }
}

impl<S> Pending<S> {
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

    /// Whether it has changed settings of the connection, which are undone unless it commits.
    pub fn changes_settings(&self) -> bool {
        self.undo.is_some()
    }

    /// The outcome of each command in order, given the store's reply.
    ///
    /// # Errors
    /// The reply is no array, so nothing was committed: the client's settings are restored, and it is EXEC's reply.
    pub fn conclude(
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
                Part::Deferred(session, words) => Outcome::Deferred(session, words),
                Part::Known(reply) => Outcome::Reply(reply),
            };
            (id, outcome)
        }))
    }
}

/// Whether a command reads or changes only the connection's database, consistency or tracking.
fn is_about_settings(session: Session, words: &[Bytes]) -> bool {
    let is_tracking = |name| matches!(name, "tracking" | "caching" | "trackinginfo" | "getredir");
    match session {
        Session::Select | Session::Consistency => true,
        Session::Client => subcommand(words).is_ok_and(|row| is_tracking(row.name)),
        _ => false,
    }
}

/// Whether a command has no effect, and does not depend on that of a deferred one.
fn is_independent(session: Session) -> bool {
    matches!(
        session,
        Session::Echo
            | Session::Memory
            | Session::Ping
            | Session::Role
            | Session::Time
            | Session::Unwatch
    )
}
