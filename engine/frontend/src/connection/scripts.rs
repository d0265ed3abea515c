//! EVAL and FCALL: a script joins the connection's batch like any other command.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::{Command, Reply};

use super::{Connection, Slot};
use crate::Host;
use crate::scripting::{Caller, Invocation, Loaded};

impl<H: Host> Connection<H> {
    /// Takes a script outside of a transaction.
    pub(super) async fn take_script(&mut self, words: &mut [Bytes]) {
        match self.invoke(words, None).await {
            Ok((command, invocation)) => match self.redirect_script(&command) {
                Some(moved) => self.refuse(moved),
                None => self.push(command, Slot::Script(self.last, invocation)),
            },
            Err(reply) => self.reply(reply),
        }
    }

    /// The command that runs a script, and what is to be finished once it is answered.
    pub(super) async fn invoke(
        &mut self,
        words: &mut [Bytes],
        staged: Option<&Arc<Loaded>>,
    ) -> Result<(Command, Arc<Invocation<H>>), Reply> {
        let new = || {
            Arc::new(Caller::new(
                &self.shared,
                Some(&self.client.entry),
                self.host.clone(),
            ))
        };
        let caller = Arc::clone(self.caller.get_or_insert_with(new));
        let invocation =
            Arc::new(Invocation::new(words, staged, &mut self.client, caller, &self.host).await?);
        Ok((Command::script(invocation.clone()), invocation))
    }

    /// During an upgrade scripts are not forwarded: where this node has no replica of the keys, even a plain client is
    /// redirected.
    pub(super) fn redirect_script(&mut self, command: &Command) -> Option<Reply> {
        self.redirect(command).or_else(|| {
            if self.host.is_upgraded() {
                return None;
            }
            let range = self.host.mode().range_of(command.keys().next()?);
            match self.host.has_replica(range) {
                true => None,
                false => self.move_to_leader(command),
            }
        })
    }
}
