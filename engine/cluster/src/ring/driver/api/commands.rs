//! The host's interface for running its clients' commands.

use std::sync::Arc;

use super::Driver;
use crate::ring::driver::response::into_replies;
use crate::ring::driver::{
    BlockedStats, Client, CommandBatch, Consistency, Failure, PermissionCheck,
};
use trilith_redis::command::{Command, Encoder, Reply};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Driver<S, R> {
    /// Runs commands, on whichever node leads each range, and returns a reply for each. Commands on the same range take
    /// effect in order. A failed command gets an error reply. If a range has no leader, its commands wait up to five
    /// seconds.
    pub async fn execute(&self, batch: Vec<Command>, consistency: Consistency) -> Vec<Reply> {
        into_replies(self.inner.dispatcher.execute(batch, consistency).await)
    }

    /// Creates the command batch for a new client, which reuses it for all of its commands.
    pub fn new_batch(&self) -> CommandBatch {
        self.inner.dispatcher.new_batch()
    }

    /// Like [`execute`](Self::execute), but may stop early to limit the memory that replies use. At least the first command
    /// runs. The rest stay in `batch`, and must be resubmitted before any other command from the client.
    pub async fn execute_prefix(
        &self,
        batch: &mut CommandBatch,
        consistency: Consistency,
        client: &dyn Client,
    ) -> Vec<Reply> {
        let dispatcher = &self.inner.dispatcher;
        let responses = dispatcher.execute_prefix(batch, consistency, Some(client));
        into_replies(responses.await)
    }

    /// Whether the batch's client will be checked for disconnection before its next write, as after an outage (rule 17).
    pub fn needs_disconnect_check(&self, batch: &CommandBatch) -> bool {
        self.inner.dispatcher.needs_disconnect_check(batch)
    }

    /// Returns the error reply for a blocking write whose client disconnected during an outage (rule 17). Such a command
    /// must not run, as the element that it pops would be lost. `batch` is the client's batch.
    pub fn reject_if_disconnected(
        &self,
        batch: &mut CommandBatch,
        client: &dyn Client,
    ) -> Option<Reply> {
        let is_abandoned = self.inner.dispatcher.is_abandoned(batch, client);
        is_abandoned.then(|| Failure::Abandoned.into())
    }

    /// Runs a command that [may block](Command::may_block), waiting until it finds data or times out.
    /// [`execute`](Self::execute) tries such a command only once.
    ///
    /// `cancel` is first polled when the wait begins, or after a wait for a leader. Once `cancel` is ready, its output is
    /// returned as the reply, unless an in-flight pop gets an element. Dropping the returned future instead may lose the
    /// elements of in-flight pops.
    pub async fn execute_blocking(
        &self,
        command: Command,
        consistency: Consistency,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let blocking = &self.inner.blocking;
        blocking.execute(command, consistency, None, cancel).await
    }

    /// Like [`execute_blocking`](Self::execute_blocking), but pops no element once `permission_check` denies the command.
    pub async fn execute_blocking_with(
        &self,
        command: Command,
        consistency: Consistency,
        permission_check: Arc<dyn PermissionCheck>,
        cancel: impl Future<Output = Reply>,
    ) -> Reply {
        let (blocking, permission_check) = (&self.inner.blocking, Some(permission_check));
        blocking
            .execute(command, consistency, permission_check, cancel)
            .await
    }

    /// Whether a blocking pop should first be tried as an ordinary write at the end of its client's `batch`. It must be likely
    /// to find an element that no other client waits for, and must not delay the batch.
    pub fn should_try_pop(&self, command: &Command, batch: &CommandBatch) -> bool {
        self.inner.blocking.is_likely_to_pop(command)
            && batch.shares_commit_with(command, self.mode())
    }

    /// Statistics of this node's blocked clients.
    pub fn blocked_stats(&self) -> BlockedStats {
        self.inner.blocking.stats()
    }

    /// Serves a read synchronously if the data is in memory and no other node is needed. Otherwise returns false and writes
    /// nothing.
    pub fn try_execute_sync(
        &self,
        command: &Command,
        consistency: Consistency,
        out: &mut Encoder<'_>,
    ) -> bool {
        self.inner
            .dispatcher
            .try_execute_sync(command, consistency, out)
    }

    /// Prefetches the keys, each with its database, of the next reads for [`Self::try_execute_sync`]. Does nothing if the
    /// first read needs another node, because the records would have left the CPU cache by the time that it responds.
    pub fn prefetch_for_sync_reads<'a>(&self, keys: impl Iterator<Item = (u8, &'a [u8])>) {
        let mut keys = keys.peekable();
        let is_owned = |key| self.inner.logs.solo.owns(self.mode().range_of(key));
        if keys.peek().is_some_and(|&(_, key)| is_owned(key)) {
            self.store().prefetch(keys);
        }
    }
}
