//! EVAL and FCALL: a script joins the connection's batch like any other command.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::{Command, Reply};

use super::{Connection, ReplySlot};
use crate::Host;
use crate::scripting::{Caller, Invocation, LoadedLibraries};

impl<H: Host> Connection<H> {
    /// Adds a script to the batch, outside a transaction.
    pub(super) async fn queue_script(&mut self, args: &mut [Bytes]) {
        match self.invoke(args, None).await {
            Ok((command, invocation)) => match self.redirect_script(&command) {
                Some(moved) => self.reject(moved),
                None => self.push(command, ReplySlot::Script(self.last_command, invocation)),
            },
            Err(reply) => self.reply(reply),
        }
    }

    /// Returns the command that runs a script, and the invocation to finish once it has a reply.
    pub(super) async fn invoke(
        &mut self,
        args: &mut [Bytes],
        staged: Option<&Arc<LoadedLibraries>>,
    ) -> Result<(Command, Arc<Invocation<H>>), Reply> {
        let entry = Some(&self.client.entry);
        let new = || Arc::new(Caller::new(&self.shared, entry, self.host.clone()));
        let caller = Arc::clone(self.caller.get_or_insert_with(new));
        let invocation =
            Arc::new(Invocation::new(args, staged, &mut self.client, caller, &self.host).await?);
        Ok((Command::script(invocation.clone()), invocation))
    }

    /// Returns the redirection for a script. Scripts are not forwarded during an upgrade, so even a client that is not
    /// cluster-aware is redirected if this node has no replica of the keys.
    pub(super) fn redirect_script(&mut self, command: &Command) -> Option<Reply> {
        self.redirect(command).or_else(|| {
            if self.host.supports_semantics_v4() {
                return None;
            }
            let range = self.host.mode().range_of(command.keys().next()?);
            match self.host.has_replica(range) {
                true => None,
                false => self.redirect_to_leader(command),
            }
        })
    }
}
