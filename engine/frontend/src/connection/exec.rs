//! EXEC: sends a transaction's data commands to the store, and runs its other commands once those have committed.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Reply, SessionCommand};
use trilith_session::transaction::{
    self, Exec, NO_REPLY, NOT_ALLOWED_IN_MULTI, Outcome, Plan, PlanAction,
};
use trilith_session::{HostAction, waits_for_replies};

use super::{Connection, ReplySlot};
use crate::Host;
use crate::fence::FENCED;
use crate::scripting::{self, Invocation};

/// A transaction that waits for the store's reply.
pub(super) struct PendingExec<H: Host> {
    transaction: transaction::PendingExec<Arc<Invocation<H>>>,
    /// The connection's consistency before the transaction.
    consistency: Consistency,
}

impl<H: Host> Default for PendingExec<H> {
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
            exec.replicate_messages(&self.shared.hub.channels);
        }
        let consistency = self.quorums.consistency;
        let mut plan = exec.plan();
        self.prepare(&mut plan).await?;
        let (store_part, transaction) = plan.finish();
        let has_deferred = transaction.has_deferred();
        let affects_later_commands = has_deferred || transaction.changes_settings();
        let pending = PendingExec {
            transaction,
            consistency,
        };
        if has_deferred {
            // A deferred command, such as HELLO, must not change how earlier replies are encoded.
            self.finish_batch().await?;
        }
        let Some(store_part) = store_part else {
            let reply = self.finish_exec(pending, Reply::Array(Vec::new())).await;
            self.reply(reply);
            return Ok(());
        };
        self.track(store_part.commands());
        let command = Command::Exec(store_part.into());
        let moved = match pending.transaction.has_scripts() {
            true => self.redirect_script(&command),
            false => None,
        };
        if let Some(rejection) = moved.or_else(|| (!self.passes_fence(&command)).then_some(FENCED))
        {
            let rejection = self.finish_exec(pending, rejection).await;
            self.reply(rejection);
            return Ok(());
        }
        self.push(command, ReplySlot::Transaction(pending));
        if affects_later_commands {
            self.finish_batch().await?;
        }
        Ok(())
    }

    async fn prepare(&mut self, plan: &mut Plan<Arc<Invocation<H>>>) -> io::Result<()> {
        let mut staged = None;
        while let Some(action) = plan.next_action(&self.client) {
            match action {
                PlanAction::Script(mut args) => match self.invoke(&mut args, staged.as_ref()).await
                {
                    Ok((command, invocation)) => plan.add_script(command, invocation),
                    Err(reply) => plan.add_reply(reply),
                },
                PlanAction::RunNow(session, mut args) => {
                    if waits_for_replies(session) {
                        self.finish_batch().await?;
                    }
                    let reply = self.run_in_exec(session, &mut args).await;
                    plan.add_reply(reply);
                }
                PlanAction::Stage(session, args) => {
                    let (scripts, host) = (&self.shared.scripts, &self.host);
                    scripting::stage(session, args, &mut staged, scripts, host).await;
                }
            }
        }
        Ok(())
    }

    /// Performs the side effects that the batch's scripts and transactions have outside the store, and completes their
    /// replies. This precedes writing any reply, so that a client which disconnects or reads slowly cannot withhold
    /// committed effects.
    pub(super) async fn run_deferred_effects(&mut self, replies: &mut [Reply]) {
        let mut slots = std::mem::take(&mut self.slots);
        let is_in_batch = |slot: &&mut _| !matches!(slot, ReplySlot::Ready(_));
        for (slot, reply) in slots.iter_mut().filter(is_in_batch).zip(replies) {
            match slot {
                ReplySlot::Script(_, invocation) => invocation.finish(reply, &self.host).await,
                ReplySlot::Transaction(pending) => {
                    let store_reply = std::mem::replace(reply, NO_REPLY);
                    *reply = self.finish_exec(std::mem::take(pending), store_reply).await;
                }
                _ => {}
            }
        }
        self.slots = slots;
    }

    /// Builds the reply to EXEC from the store's reply. Only an array means that the transaction has committed.
    async fn finish_exec(&mut self, pending: PendingExec<H>, store_reply: Reply) -> Reply {
        let transaction = pending.transaction;
        let changes_settings = transaction.changes_settings();
        let outcomes = match transaction.into_outcomes(store_reply, &mut self.client) {
            Ok(outcomes) => outcomes,
            Err(reply) => {
                if changes_settings {
                    self.quorums.consistency = pending.consistency;
                }
                return reply;
            }
        };
        let mut replies = Vec::with_capacity(outcomes.len());
        for (command_id, outcome) in outcomes {
            let reply = match outcome {
                Outcome::Reply(reply) => reply,
                Outcome::Script(invocation, reply) => {
                    invocation.finish(&reply, &self.host).await;
                    reply
                }
                Outcome::Deferred(session, mut args) => self.run_in_exec(session, &mut args).await,
            };
            self.stats.record_call(command_id);
            if reply.is_error() {
                self.shared.record_reply(&reply);
                self.stats.record_failure(command_id);
            }
            replies.push(reply);
        }
        Reply::Array(replies)
    }

    /// Executes a session command that is part of a transaction.
    async fn run_in_exec(&mut self, session: SessionCommand, args: &mut [Bytes]) -> Reply {
        match self.client.handle(session, args) {
            // UNWATCH: the watches have already been cleared.
            HostAction::Transaction => Reply::OK,
            HostAction::ReplyAndClose(reply) => {
                self.closing = true;
                reply
            }
            action => {
                // Boxed, so that transactions without such commands do not pay for the size of this future.
                let reply = Box::pin(self.reply_to(action, session, args)).await;
                reply.unwrap_or(NOT_ALLOWED_IN_MULTI)
            }
        }
    }
}
