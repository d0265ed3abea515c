//! EXEC: sends a transaction's commands to the store, and runs the others once those have committed.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Reply, Session};
use trilith_session::transaction::{
    self, Exec, NO_REPLY, NOT_ALLOWED_IN_MULTI, Outcome, Plan, PlanAction,
};
use trilith_session::{HostAction, waits_for_replies};

use super::{Connection, Slot};
use crate::Host;
use crate::fence::FENCED;
use crate::scripting::{self, Invocation};

/// A transaction that waits for the store's reply.
pub(super) struct Pending<H: Host> {
    transaction: transaction::PendingExec<Arc<Invocation<H>>>,
    /// The connection's consistency before the transaction.
    consistency: Consistency,
}

impl<H: Host> Default for Pending<H> {
    fn default() -> Self {
        Self {
            transaction: transaction::PendingExec::default(),
            consistency: Consistency::default(),
        }
    }
}

impl<H: Host> Connection<H> {
    /// Adds a transaction to the batch.
    pub(super) async fn exec(&mut self, mut exec: Exec) -> io::Result<()> {
        if self.host.is_standalone_cluster() {
            exec.log_messages(&self.shared.hub.channels);
        }
        let consistency = self.quorums.consistency;
        let mut plan = exec.plan();
        self.prepare(&mut plan).await?;
        let (for_store, transaction) = plan.finish();
        let has_deferred = transaction.has_deferred();
        let affects_later_commands = has_deferred || transaction.changes_settings();
        let pending = Pending {
            transaction,
            consistency,
        };
        if has_deferred {
            // HELLO, for one, must not change how earlier replies are written.
            self.finish_batch().await?;
        }
        let Some(for_store) = for_store else {
            let reply = self.conclude(pending, Reply::Array(Vec::new())).await;
            self.reply(reply);
            return Ok(());
        };
        self.track(for_store.commands());
        let command = Command::Exec(for_store.into());
        let moved = match pending.transaction.has_scripts() {
            true => self.redirect_script(&command),
            false => None,
        };
        if let Some(rejection) = moved.or_else(|| (!self.passes_fence(&command)).then_some(FENCED))
        {
            let rejection = self.conclude(pending, rejection).await;
            self.reply(rejection);
            return Ok(());
        }
        self.push(command, Slot::Transaction(pending));
        if affects_later_commands {
            self.finish_batch().await?;
        }
        Ok(())
    }

    async fn prepare(&mut self, plan: &mut Plan<Arc<Invocation<H>>>) -> io::Result<()> {
        let mut staged = None;
        while let Some(step) = plan.next_action(&self.client) {
            match step {
                PlanAction::Script(mut words) => {
                    match self.invoke(&mut words, staged.as_ref()).await {
                        Ok((command, invocation)) => plan.add_script(command, invocation),
                        Err(reply) => plan.add_reply(reply),
                    }
                }
                PlanAction::RunNow(session, mut words) => {
                    if waits_for_replies(session) {
                        self.finish_batch().await?;
                    }
                    let reply = self.answer_within(session, &mut words).await;
                    plan.add_reply(reply);
                }
                PlanAction::Stage(session, words) => {
                    let (scripts, host) = (&self.shared.scripts, &self.host);
                    scripting::stage(session, words, &mut staged, scripts, host).await;
                }
            }
        }
        Ok(())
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
                Slot::Script(_, invocation) => invocation.finish(reply, &self.host).await,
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
    async fn conclude(&mut self, pending: Pending<H>, of_store: Reply) -> Reply {
        let changes_settings = pending.transaction.changes_settings();
        let outcomes = match pending
            .transaction
            .into_outcomes(of_store, &mut self.client)
        {
            Ok(outcomes) => outcomes,
            Err(reply) => {
                if changes_settings {
                    self.quorums.consistency = pending.consistency;
                }
                return reply;
            }
        };
        let mut replies = Vec::with_capacity(outcomes.len());
        for (which, outcome) in outcomes {
            let reply = match outcome {
                Outcome::Reply(reply) => reply,
                Outcome::Script(invocation, reply) => {
                    invocation.finish(&reply, &self.host).await;
                    reply
                }
                Outcome::Deferred(session, mut words) => {
                    self.answer_within(session, &mut words).await
                }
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
        match self.client.handle(session, words) {
            // UNWATCH: what was watched is forgotten by then.
            HostAction::Transaction => Reply::OK,
            HostAction::ReplyAndClose(reply) => {
                self.closing = true;
                reply
            }
            asked => {
                // Boxed, so that transactions without such commands do not pay for the size of this future.
                let reply = Box::pin(self.reply_to(asked, session, words)).await;
                reply.unwrap_or(NOT_ALLOWED_IN_MULTI)
            }
        }
    }
}
