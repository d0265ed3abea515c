//! WAIT. The number of cluster followers is derived from the write quorum, without waiting. Only Redis replicas are awaited.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_lite::future::or;
use trilith_redis::command::Reply;

use super::Connection;
use crate::Host;
use crate::consistency::{WaitRequest, follower_count};
use crate::replication::{await_acknowledgements, offset_of_writes};
use crate::wait::timeout;

impl<H: Host> Connection<H> {
    /// Replies to a WAIT outside a transaction, which may block.
    pub(super) async fn run_wait(&mut self, args: &[Bytes]) -> io::Result<()> {
        let reply = match WaitRequest::parse(args) {
            Ok(_) if self.shared.replicas.is_empty() => self.count_replicas_at(None),
            Ok(request) => self.wait_for_replicas(request).await?,
            Err(error) => error,
        };
        self.reply(reply);
        Ok(())
    }

    /// The reply to a WAIT in a transaction. It does not block, so no Redis replica can have the transaction's writes.
    pub(super) fn wait_in_transaction(&self, args: &[Bytes]) -> Reply {
        WaitRequest::parse(args).map_or_else(|error| error, |_| self.count_replicas_at(None))
    }

    async fn wait_for_replicas(&mut self, request: WaitRequest) -> io::Result<Reply> {
        let (host, shared) = (self.host.clone(), Arc::clone(&self.shared));
        let entry = Arc::clone(&self.client.entry);
        let needed = request.replicas.saturating_sub(self.follower_count());
        let (mut offset, mut error, start) = (None, None, shared.now());
        let acknowledged = async {
            offset = offset_of_writes(&host).await;
            if let Some(offset) = offset {
                await_acknowledgements(offset, needed, &shared, &host).await;
            }
        };
        // CLIENT UNBLOCK without ERROR ends the wait like a timeout.
        let unblocked = async { error = entry.block().await.ok().filter(Reply::is_error) };
        let limit = request.timeout.unwrap_or(Duration::MAX);
        let waiting = timeout(&host, limit, or(acknowledged, unblocked));
        let io_result = self.serve_socket_until(waiting).await;
        entry.unblock(shared.hub.clients.now_s());
        // Time spent blocked does not count as execution time.
        self.blocked_time = shared.now().saturating_sub(start);
        self.stats.begin(shared.now());
        io_result?;
        Ok(error.unwrap_or_else(|| self.count_replicas_at(offset)))
    }

    /// Serves the socket until `done` completes or the connection has to end.
    async fn serve_socket_until(&mut self, done: impl Future) -> io::Result<()> {
        let mut done = pin!(done);
        while self.flush_while_blocked().await? && !self.await_activity(&mut done).await? {}
        Ok(())
    }

    fn follower_count(&self) -> usize {
        follower_count(&self.quorums, &self.host.view(), &self.host.ranges())
    }

    /// Counts the followers, and the Redis replicas that have acknowledged `offset`.
    fn count_replicas_at(&self, offset: Option<u64>) -> Reply {
        let replicas = offset.map_or(0, |offset| self.shared.replicas.count_acked(offset));
        Reply::Int((self.follower_count() + replicas) as i64)
    }
}
