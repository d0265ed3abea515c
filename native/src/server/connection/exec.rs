//! EXEC: sends a transaction's commands to the store, and runs the others once those have committed.
//!
//! A command that the connection answers itself, such as PUBLISH or CONFIG SET, has no effect unless the store part
//! commits. The few that decide how the store part runs are answered first, and undone if it does not commit.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use trilith::command::{Command, Reply, Session, Transaction, Watched, subcommand};
use trilith::ring::driver::Consistency;

use super::transaction::Queued;
use super::{Connection, NO_REPLY, Slot};
use crate::server::backend::Backend;
use crate::server::scripting::{self, Invocation};
use crate::server::session::{Answer, Client, waits_for_replies};
use crate::server::tracking::Saved;
use crate::server::watch::Which;

pub(super) const NOT_WITHIN: Reply = Reply::error("ERR Command not allowed inside a transaction");

/// What is left to do for a transaction once the store has answered.
#[derive(Default)]
pub(super) struct Pending {
    parts: Vec<(Option<Which>, Part)>,
    /// Present if the transaction has changed any of these settings.
    undo: Option<Box<Settings>>,
}

/// One command of a transaction.
enum Part {
    /// The store answers it.
    Store,
    Script(Arc<Invocation>),
    /// The connection answers it after the commit.
    Deferred(Session, Vec<Bytes>),
    Known(Reply),
}

/// The settings of a connection that decide how the store's commands run.
struct Settings {
    database: u8,
    consistency: Consistency,
    tracking: Saved,
}

impl Settings {
    fn save(client: &Client) -> Box<Self> {
        Box::new(Self {
            database: client.database(),
            consistency: client.cluster_session.consistency,
            tracking: Saved::of(client),
        })
    }

    fn restore(self, client: &mut Client) {
        client.select(self.database);
        client.cluster_session.consistency = self.consistency;
        self.tracking.restore(client);
    }
}

/// Whether a command reads or changes the connection's [`Settings`], and nothing else.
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
        Session::Echo | Session::Memory | Session::Ping | Session::Time | Session::Unwatch
    )
}

impl Pending {
    fn has_deferred(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|(_, part)| matches!(part, Part::Deferred(..)))
    }

    fn has_scripts(&self) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|(_, part)| matches!(part, Part::Script(_)))
    }
}

impl<B: Backend> Connection<B> {
    /// Runs a transaction whose watched keys are unchanged as far as this node knows.
    pub(super) async fn run_transaction(
        &mut self,
        watched: Vec<Watched>,
        queued: Vec<(Option<Which>, Queued)>,
    ) -> io::Result<()> {
        let (commands, pending) = self.prepare(queued).await?;
        let has_deferred = pending.has_deferred();
        if has_deferred {
            // HELLO, for one, must not change how earlier replies are written.
            self.finish_batch().await?;
        }
        if watched.is_empty() && commands.is_empty() {
            let reply = self.conclude(pending, Reply::Array(Vec::new())).await;
            self.reply(reply);
            return Ok(());
        }
        self.track(&commands);
        let command = Command::Exec(Box::new(Transaction::new(watched, commands)));
        if pending.has_scripts()
            && let Some(moved) = self.redirect_script(&command)
        {
            let moved = self.conclude(pending, moved).await;
            self.reply(moved);
            return Ok(());
        }
        let affects_later_commands = has_deferred || pending.undo.is_some();
        self.push(command, Slot::Transaction(pending));
        if affects_later_commands {
            self.finish_batch().await?;
        }
        Ok(())
    }

    /// Separates the commands for the store from the rest.
    async fn prepare(
        &mut self,
        queued: Vec<(Option<Which>, Queued)>,
    ) -> io::Result<(Vec<Command>, Pending)> {
        let is_script = |(_, queued): &(_, Queued)| matches!(queued, Queued::Own(Session::Eval, _));
        let last_script = queued.iter().rposition(is_script);
        let mut commands = Vec::with_capacity(queued.len());
        let mut pending = Pending::default();
        let mut staged = None;
        for (index, (which, queued)) in queued.into_iter().enumerate() {
            let part = match queued {
                Queued::Store(command) => {
                    commands.push(command.in_database(self.client.database()));
                    Part::Store
                }
                Queued::Own(Session::Eval, mut words) => {
                    match self.invoke(&mut words, staged.as_ref()).await {
                        Ok((command, invocation)) => {
                            commands.push(command);
                            Part::Script(invocation)
                        }
                        Err(reply) => Part::Known(reply),
                    }
                }
                Queued::Own(session, words) => {
                    if Some(index) < last_script {
                        let (scripts, backend) = (&self.shared.scripts, &self.backend);
                        scripting::stage(session, &words, &mut staged, scripts, backend).await;
                    }
                    self.prepare_own(session, words, &mut pending).await?
                }
                Queued::Known(reply) => Part::Known(reply),
            };
            pending.parts.push((which, part));
        }
        Ok((commands, pending))
    }

    async fn prepare_own(
        &mut self,
        session: Session,
        mut words: Vec<Bytes>,
        pending: &mut Pending,
    ) -> io::Result<Part> {
        if is_about_settings(session, &words) {
            let save = || Settings::save(&self.client);
            pending.undo.get_or_insert_with(save);
        } else if !is_independent(session) {
            return Ok(Part::Deferred(session, words));
        }
        if waits_for_replies(session) {
            self.finish_batch().await?;
        }
        Ok(Part::Known(self.answer_within(session, &mut words).await))
    }

    /// Carries out what the batch's scripts and transactions do outside the store, and completes their replies. This
    /// precedes writing any reply, so that a client which hangs up or reads slowly cannot withhold committed effects.
    pub(super) async fn release_effects(&mut self, replies: &mut [Reply]) {
        let mut slots = std::mem::take(&mut self.slots);
        let answered = slots
            .iter_mut()
            .filter(|slot| !matches!(slot, Slot::Known(_)));
        for (slot, reply) in answered.zip(replies) {
            match slot {
                Slot::Script(_, invocation) => invocation.finish(reply, &self.backend).wait().await,
                Slot::Transaction(pending) => {
                    let of_store = std::mem::replace(reply, NO_REPLY);
                    *reply = self.conclude(std::mem::take(pending), of_store).await;
                }
                _ => {}
            }
        }
        self.slots = slots;
    }

    /// The reply to EXEC, given that of the store. Only an array means that the transaction has committed.
    async fn conclude(&mut self, pending: Pending, of_store: Reply) -> Reply {
        let Reply::Array(answered) = of_store else {
            if let Some(settings) = pending.undo {
                settings.restore(&mut self.client);
            }
            return of_store;
        };
        let mut answered = answered.into_iter();
        let mut replies = Vec::with_capacity(pending.parts.len());
        for (which, part) in pending.parts {
            let reply = match part {
                Part::Store => answered.next().unwrap_or(NO_REPLY),
                Part::Script(invocation) => {
                    let reply = answered.next().unwrap_or(NO_REPLY);
                    invocation.finish(&reply, &self.backend).wait().await;
                    reply
                }
                Part::Deferred(session, mut words) => self.answer_within(session, &mut words).await,
                Part::Known(reply) => reply,
            };
            self.round.ran(which);
            if reply.is_error() {
                self.shared.note_reply(&reply);
                self.round.fail(which);
            }
            replies.push(reply);
        }
        Reply::Array(replies)
    }

    /// The reply to a command of the connection's own that is part of a transaction.
    async fn answer_within(&mut self, session: Session, words: &mut [Bytes]) -> Reply {
        match self.client.answer(session, words, &self.shared) {
            // UNWATCH: what was watched is forgotten by then.
            Answer::Transaction => Reply::OK,
            asked => {
                // Boxed, so that transactions without such commands do not pay for the size of this future.
                let reply = Box::pin(self.reply_to(asked, session, words)).await;
                reply.unwrap_or(NOT_WITHIN)
            }
        }
    }
}
