//! Serves a connection while its blocking command waits for an element. The driver implements the wait itself.
//!
//! The command's future is never dropped: a pop may be in flight, and its element would be lost. Instead, a wait is
//! cancelled with a reply, which the driver returns unless that pop has succeeded.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_lite::future::{or, zip};
use trilith_cluster::ring::driver::{Consistency, PermissionCheck};
use trilith_redis::command::{BlockingCommand, Command, Reply};
use trilith_session::access::{Identity, Rejection};

use super::socket::FLUSH_BYTES;
use super::{Connection, ReplySlot};
use crate::access::refresh_users;
use crate::fence::FENCED;
use crate::live_settings::Setting;
use crate::wait::timeout;
use crate::{Host, Shared};

/// Cancels the wait of a closing connection. This reply is never sent: clients reconnect and block again.
const CLOSED: Reply = Reply::error("UNBLOCKED the connection is closed");

/// How long earlier replies wait for a blocking command's first attempt. That attempt takes seconds if its range has no leader.
const MAX_REPLY_DELAY: Duration = Duration::from_millis(10);

/// Checks a blocked command against its user's current permissions and RING FENCE. The driver checks before each pop, which
/// another client's task may run before this connection has noticed a change.
struct BlockedCommandCheck<H: Host> {
    host: H,
    shared: Arc<Shared<H>>,
    identity: Identity,
    args: Vec<Bytes>,
    is_write: bool,
}

impl<H: Host> BlockedCommandCheck<H> {
    fn rejection(&self) -> Option<Rejection> {
        // An ACL change made through another node is acknowledged once this node has the cluster map, so load its users now
        // instead of at the next poll.
        refresh_users(&self.host, &self.shared);
        let access = &self.shared.hub.access;
        access.check_request(&mut self.identity.clone(), &self.args)
    }
}

impl<H: Host> PermissionCheck for BlockedCommandCheck<H> {
    fn denial(&self) -> Option<Reply> {
        if self.is_write && self.shared.fence.is_up() {
            return Some(FENCED);
        }
        self.rejection().map(|rejection| match rejection {
            Rejection::Denied { reply, .. } | Rejection::Invalid(reply) => reply,
            Rejection::Unauthenticated(_) | Rejection::UserDeleted => CLOSED,
        })
    }
}

impl<H: Host> Connection<H> {
    /// Runs a blocking pop as the last command of the batch, if it is unlikely to block. That is much cheaper than
    /// [`Self::run_blocking`]. Returns whether the client has its reply.
    pub(super) async fn try_pop(&mut self, command: &Command) -> io::Result<bool> {
        // Replies that are ready must not wait for the pop, which takes seconds without a quorum.
        if !self.socket.out.is_empty()
            || self.must_close()
            || !self.host.should_try_pop(command, &self.batch)
        {
            return Ok(false);
        }
        let (sender, mut receiver) = oneshot::channel();
        self.push(command.clone(), ReplySlot::PopAttempt(sender));
        self.finish_batch().await?;
        // Without a reply, `push` has rejected the command.
        if let Ok(Some(reply)) = receiver.try_recv() {
            let Some(reply) = BlockingCommand::non_null(reply) else {
                return Ok(false);
            };
            self.reply(reply);
        }
        Ok(true)
    }

    /// Runs a command that may block, after the earlier commands have finished. Later commands wait for it.
    pub(super) async fn run_blocking(&mut self, command: Command) -> io::Result<()> {
        self.finish_batch().await?;
        if !self.passes_fence(&command) {
            self.reject(FENCED);
            return Ok(());
        }
        if command.is_write()
            && let Some(reply) = self.reject_if_disconnected().await
        {
            self.reject(reply);
            return Ok(());
        }
        self.stats
            .flush_completed(&self.shared.command_stats, self.shared.now());
        self.client.record_activity(self.last_command, 0, 0);
        let start = self.shared.now();
        let permission_check = Arc::new(BlockedCommandCheck {
            host: self.host.clone(),
            shared: Arc::clone(&self.shared),
            identity: self.client.identity.clone(),
            args: command.to_args(),
            is_write: command.is_write(),
        });
        let (reply, io_result) = self.block(command, &permission_check).await;
        if reply.is_error()
            && let Some(rejection) = permission_check.rejection()
        {
            self.client.report_rejection(rejection, self.last_command);
        }
        self.blocked_time = self.shared.now().saturating_sub(start);
        // Time spent blocked does not count as execution time.
        self.stats.begin(self.shared.now());
        if reply == CLOSED {
            self.closing = true;
        } else {
            self.reply(reply);
        }
        io_result?;
        // A long (paged) reply is still queued in its slot; write it now.
        self.finish_batch().await
    }

    /// Runs the command and serves the socket concurrently, so that a client which does not read cannot delay the clients
    /// blocked behind it.
    async fn block(
        &mut self,
        command: Command,
        permission_check: &Arc<BlockedCommandCheck<H>>,
    ) -> (Reply, io::Result<()>) {
        let (host, shared) = (self.host.clone(), Arc::clone(&self.shared));
        let entry = Arc::clone(&self.client.entry);
        let consistency = Consistency {
            accepts_streaming: true,
            author: self.client.author(),
            ..self.quorums.consistency
        };
        // Each future detects that the other has ended by a dropped sender, unless a denial was sent first.
        let (deny, denied) = oneshot::channel();
        let (is_running, mut finished) = oneshot::channel::<()>();
        let (is_first_attempt, first_attempt_ended) = oneshot::channel::<()>();
        let cancel = async {
            drop(is_first_attempt);
            let unblocked = async { entry.block().await.ok() };
            let reply = or(unblocked, async { denied.await.ok() }).await;
            reply.unwrap_or(CLOSED)
        };
        let running = async {
            let permission_check = Arc::<BlockedCommandCheck<H>>::clone(permission_check);
            let reply = host
                .execute_blocking_with(command, consistency, permission_check, cancel)
                .await;
            entry.unblock(shared.hub.clients.now_s());
            // The socket future may be stalled on earlier replies. This reply stays in memory until the client has read
            // them.
            (entry.buffers.replies_queued).store(reply.memory_bytes(), Relaxed);
            shared.hub.clients.account_buffers(&entry);
            drop(is_running);
            reply
        };
        let serving = async {
            if self.hold_replies(first_attempt_ended).await? && finished.try_recv().is_err() {
                return Ok(());
            }
            self.serve_socket(finished, permission_check, deny).await
        };
        // Poll the socket first, so that no element is popped for a client that is known to have disconnected.
        let (io_result, reply) = zip(serving, running).await;
        self.socket.set_queued(0);
        (reply, io_result)
    }

    /// Keeps earlier replies in the buffer during the command's first attempt, so that a pipeline of pops that find
    /// elements needs only one write. Returns whether the attempt has ended before the socket needed attention.
    async fn hold_replies(
        &mut self,
        first_attempt_ended: oneshot::Receiver<()>,
    ) -> io::Result<bool> {
        if !(1..FLUSH_BYTES).contains(&self.socket.out.len())
            || self.must_close()
            || !self.is_input_within_limit()
        {
            return Ok(false);
        }
        let host = self.host.clone();
        let activity = self.await_activity(first_attempt_ended);
        timeout(&host, MAX_REPLY_DELAY, activity)
            .await
            .unwrap_or(Ok(false))
    }

    /// Sends earlier replies and messages, and buffers input, until the command finishes or is denied, or the connection
    /// closes.
    async fn serve_socket(
        &mut self,
        mut finished: oneshot::Receiver<()>,
        permission_check: &BlockedCommandCheck<H>,
        deny: oneshot::Sender<Reply>,
    ) -> io::Result<()> {
        while self.flush_while_blocked().await? && !self.client.needs_authentication() {
            if let Some(denial) = permission_check.denial() {
                // Fails only if the command has already finished.
                let _result = deny.send(denial);
                break;
            }
            if self.await_activity(&mut finished).await? {
                break;
            }
        }
        Ok(())
    }

    /// Sends earlier replies and messages while a command waits. Returns `false` if the connection must close.
    pub(super) async fn flush_while_blocked(&mut self) -> io::Result<bool> {
        if !self.socket.is_muted {
            self.client.deliver(&mut self.socket.out);
        }
        self.socket.send().await?;
        let (must_close, is_within_limit) = (self.must_close(), self.is_input_within_limit());
        if !must_close && !is_within_limit {
            self.count_query_overflow();
        }
        Ok(!must_close && is_within_limit && self.client.may_stay_open())
    }

    fn must_close(&self) -> bool {
        self.socket.is_eof || self.client.entry.outbox.is_closed() || self.shared.is_stopping()
    }

    fn is_input_within_limit(&self) -> bool {
        self.socket.input.len() <= self.shared.settings.get_usize(Setting::QueryBufferLimit)
    }

    /// Waits for input, for a message, or for `done`. Returns whether `done` completed.
    pub(super) async fn await_activity(&mut self, done: impl Future) -> io::Result<bool> {
        let is_done = async {
            done.await;
            Ok(true)
        };
        let woken = async {
            self.client.entry.outbox.woken().await;
            Ok(false)
        };
        let received = async {
            self.socket.receive(0).await?;
            self.socket.has_unparsed = true;
            Ok(false)
        };
        or(is_done, or(woken, received)).await
    }
}
