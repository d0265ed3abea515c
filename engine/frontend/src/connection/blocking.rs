//! A connection while its command waits for an element. The waiting itself is the driver's.
//!
//! The command's future is never dropped: a pop may be under way, and its element would be lost. A wait is cancelled
//! with a reply instead, which the driver returns unless that pop has got something.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_channel::oneshot;
use futures_lite::future::{or, zip};
use trilith_cluster::ring::driver::{Consistency, Permit};
use trilith_redis::command::{Command, Reply};
use trilith_session::access::{Identity, Rejection};

use super::Connection;
use crate::Host;
use crate::access::refresh_users;
use crate::fence::FENCED;
use crate::live::Setting;
use crate::shared::Shared;

/// Cancels the wait of a connection that ends. It is not sent: clients connect anew, and wait again.
const CLOSED: Reply = Reply::error("UNBLOCKED the connection is closed");

/// Checks a waiting command against its user's current permissions and RING FENCE. The driver asks before each pop, which
/// another client's task may run before this connection has noticed a change.
struct Recheck<H: Host> {
    host: H,
    shared: Arc<Shared<H>>,
    identity: Identity,
    words: Vec<Bytes>,
    is_write: bool,
}

impl<H: Host> Recheck<H> {
    fn refusal(&self) -> Option<Rejection> {
        // A change through another node is acknowledged once the map is here, which is before the next poll.
        refresh_users(&self.host, &self.shared);
        self.shared
            .hub
            .access
            .check_request(&mut self.identity.clone(), &self.words)
    }
}

impl<H: Host> Permit for Recheck<H> {
    fn denial(&self) -> Option<Reply> {
        if self.is_write && self.shared.fence.is_up() {
            return Some(FENCED);
        }
        self.refusal().map(|refusal| match refusal {
            Rejection::Denied { reply, .. } | Rejection::Invalid(reply) => reply,
            Rejection::Unauthenticated(_) | Rejection::UserDeleted => CLOSED,
        })
    }
}

impl<H: Host> fmt::Debug for Recheck<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Recheck({})", self.identity.name())
    }
}

impl<H: Host> Connection<H> {
    /// Runs a command that may block, after those before it. Those behind it wait.
    pub(super) async fn take_blocking(&mut self, command: Command) -> io::Result<()> {
        self.finish_batch().await?;
        if !self.passes_fence(&command) {
            self.refuse(FENCED);
            return Ok(());
        }
        if command.is_write()
            && let Some(reply) = self.reject_abandoned().await
        {
            self.refuse(reply);
            return Ok(());
        }
        self.round
            .tell_before(&self.shared.calls, self.shared.now());
        self.client.record_activity(self.last, 0, 0);
        let began = self.shared.now();
        let permit = Arc::new(Recheck {
            host: self.host.clone(),
            shared: Arc::clone(&self.shared),
            identity: self.client.identity.clone(),
            words: command.to_args(),
            is_write: command.is_write(),
        });
        let (reply, attended) = self.block(command, &permit).await;
        if reply.is_error()
            && let Some(refusal) = permit.refusal()
        {
            self.client.report_rejection(refusal, self.last);
        }
        self.waited = self.shared.now().saturating_sub(began);
        // Waiting is no part of a command's time.
        self.round.begin(self.shared.now());
        if reply == CLOSED {
            self.closing = true;
        } else {
            self.reply(reply);
        }
        attended?;
        // A long reply waits in its slot.
        self.finish_batch().await
    }

    /// Runs the command and attends to the socket side by side, so that a client which does not read holds up none of
    /// those that wait behind it.
    async fn block(
        &mut self,
        command: Command,
        permit: &Arc<Recheck<H>>,
    ) -> (Reply, io::Result<()>) {
        let (host, shared) = (self.host.clone(), Arc::clone(&self.shared));
        let entry = Arc::clone(&self.client.entry);
        let how = Consistency {
            accepts_streaming: true,
            author: self.client.author(),
            ..self.quorums.consistency
        };
        // Each side learns of the other's end by a sender that is dropped, unless it has sent a denial.
        let (deny, denied) = oneshot::channel();
        let (is_running, answered) = oneshot::channel::<()>();
        let cancel = async {
            or(async { entry.block().await.ok() }, async {
                denied.await.ok()
            })
            .await
            .unwrap_or(CLOSED)
        };
        let running = async {
            let permit = Arc::<Recheck<H>>::clone(permit);
            let reply = host
                .execute_blocking_with(command, how, permit, cancel)
                .await;
            entry.unblock(shared.hub.clients.now_s());
            // The other side may be stuck on earlier replies, and this one waits until the client has read those.
            (entry.buffers.replies_queued).store(reply.held_bytes(), Relaxed);
            shared.hub.clients.count_buffers(&entry);
            drop(is_running);
            reply
        };
        let attending = self.attend(answered, permit, deny);
        // The socket first: no element is popped for a client that is known to have hung up.
        let (attended, reply) = zip(attending, running).await;
        self.wire.set_queued(0);
        (reply, attended)
    }

    /// Sends earlier replies and messages, and takes in input, until the command is answered or denied, or the
    /// connection ends.
    async fn attend(
        &mut self,
        mut answered: oneshot::Receiver<()>,
        permit: &Recheck<H>,
        deny: oneshot::Sender<Reply>,
    ) -> io::Result<()> {
        while self.keep_waiting().await? && !self.client.needs_authentication() {
            if let Some(denial) = permit.denial() {
                // Fails only if the command has been answered.
                let _answered = deny.send(denial);
                break;
            }
            if self.await_activity(&mut answered).await? {
                break;
            }
        }
        Ok(())
    }

    /// Sends earlier replies and messages while a command waits. False if the connection has to end.
    pub(super) async fn keep_waiting(&mut self) -> io::Result<bool> {
        if !self.wire.is_mute {
            self.client.deliver(&mut self.wire.out);
        }
        self.wire.send().await?;
        let ends =
            self.wire.ended || self.client.entry.outbox.is_closed() || self.shared.is_stopping();
        let has_room = self.wire.input.len() <= self.shared.live.size(Setting::QueryBufferLimit);
        if !ends && !has_room {
            self.count_query_overflow();
        }
        Ok(!ends && has_room && self.client.may_stay_open())
    }

    /// Waits for input, for a message, or for `done`. True in the last case.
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
            self.wire.receive(0).await?;
            self.wire.unread = true;
            Ok(false)
        };
        or(is_done, or(woken, received)).await
    }
}
