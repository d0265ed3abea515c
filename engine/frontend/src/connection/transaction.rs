//! MULTI and WATCH: the parts that need the store or the cluster.

use std::io;

use bytes::Bytes;
use trilith_redis::command::{Command, Reply, SessionCommand};
use trilith_session::transaction::{Action, EnqueueResult};

use super::{Connection, redirect};
use crate::Host;

impl<H: Host> Connection<H> {
    /// Handles a request within MULTI.
    pub(super) async fn enqueue(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        let redirect = |command: &Command| {
            redirect(
                command,
                &self.host,
                &self.cluster_session,
                &mut self.quorums,
                &mut self.view,
            )
        };
        let memory_bytes = self.shared.settings.memory_budget();
        let id = self.last_command;
        match self.client.enqueue(id, args, memory_bytes, redirect) {
            EnqueueResult::Queued(reply) => {
                self.stats.undo_call();
                self.reply(reply);
            }
            EnqueueResult::Rejected(reply) => self.reject(reply),
            EnqueueResult::Immediate(session) => self.run_session_command(session, args).await?,
        }
        Ok(())
    }

    /// Executes MULTI, EXEC, DISCARD, WATCH and UNWATCH.
    pub(super) async fn transact(
        &mut self,
        session: SessionCommand,
        args: &mut [Bytes],
    ) -> io::Result<()> {
        let reply = match self.client.transact(session, args) {
            Action::Reply(reply) => reply,
            Action::Watch(command) => self.watch(command).await?,
            Action::Exec(exec) => return self.exec(exec).await,
        };
        self.reply(reply);
        Ok(())
    }

    async fn watch(&mut self, command: Command) -> io::Result<Reply> {
        // The client's earlier writes must not count as changes.
        self.finish_batch().await?;
        if let Some(reply) = self.redirect(&command) {
            return Ok(reply);
        }
        let keys = self.client.unwatched_keys(&command);
        if !self.host.supports_semantics_v4() {
            let mut reads = keys.iter().map(|key| Command::Watch(vec![key.clone()]));
            if let Some(moved) = reads.find_map(|read| self.redirect_to_leader(&read)) {
                return Ok(moved);
            }
        }
        let watches = self.host.watch_keys(self.client.database(), keys).await;
        self.has_watched = true;
        Ok(self.client.add_watches(watches))
    }

    /// Redirects even a client that is not cluster-aware. During an upgrade, a leader may not accept forwarded work.
    pub(super) fn redirect_to_leader(&mut self, command: &Command) -> Option<Reply> {
        self.host
            .force_redirect(command, &self.cluster_session, &mut self.view)
    }
}
