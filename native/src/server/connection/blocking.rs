//! A connection while its command waits for an element. The waiting itself is the driver's.
//!
//! The command's future is never dropped: a pop may be under way, and its element would be lost. A wait is cancelled
//! with a reply instead, which the driver returns unless that pop has got something.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use tokio::sync::oneshot;
use trilith::command::{Command, Reply};

use super::Connection;
use crate::server::backend::Backend;
use crate::server::live::Setting;

/// Cancels the wait of a connection that ends. It is not sent: clients connect anew, and wait again.
const CLOSED: Reply = Reply::error("UNBLOCKED the connection is closed");

impl<B: Backend> Connection<B> {
    /// Runs a command that may block, after those before it. Those behind it wait.
    pub(super) async fn take_blocking(&mut self, command: Command) -> io::Result<()> {
        self.finish_batch().await?;
        self.round.tell_before(&self.shared.calls);
        self.show_last(0, 0);
        let began = Instant::now();
        let (reply, attended) = self.block(command).await;
        self.waited = began.elapsed();
        // Waiting is no part of a command's time.
        self.round.begin();
        if reply == CLOSED {
            self.closing = true;
        } else {
            self.reply(reply);
        }
        attended
    }

    /// Runs the command and attends to the socket side by side, so that a client which does not read holds up none of
    /// those that wait behind it.
    async fn block(&mut self, command: Command) -> (Reply, io::Result<()>) {
        let (backend, shared) = (self.backend.clone(), Arc::clone(&self.shared));
        let entry = Arc::clone(&self.client.entry);
        let how = self.client.cluster_session.consistency;
        // Each side learns of the other's end by a sender that is dropped.
        let (is_open, closed) = oneshot::channel::<()>();
        let (is_running, answered) = oneshot::channel::<()>();
        let cancel = async {
            tokio::select! {
                reply = entry.block() => reply.unwrap_or(CLOSED),
                _ = closed => CLOSED,
            }
        };
        let running = async {
            let reply = backend.execute_blocking(command, how, cancel).await;
            entry.unblock(shared.clients.now_s());
            drop(is_running);
            reply
        };
        let attending = async {
            let attended = self.attend(answered).await;
            drop(is_open);
            attended
        };
        // The socket first: no element is popped for a client that is known to have hung up.
        let (attended, reply) = tokio::join!(biased; attending, running);
        (reply, attended)
    }

    /// Sends earlier replies and messages, and takes in input, until the command is answered or the connection ends.
    async fn attend(&mut self, mut answered: oneshot::Receiver<()>) -> io::Result<()> {
        loop {
            if !self.wire.is_mute {
                self.deliver();
            }
            self.wire.send().await?;
            if !self.may_wait() {
                return Ok(());
            }
            tokio::select! {
                biased;
                _ = &mut answered => return Ok(()),
                () = self.client.entry.outbox.woken() => {}
                received = self.wire.receive(0) => {
                    received?;
                    self.wire.unread = true;
                }
            }
        }
    }

    fn may_wait(&mut self) -> bool {
        let ends =
            self.wire.ended || self.client.entry.outbox.is_cut() || self.shared.is_stopping();
        let has_room = self.wire.input.len() <= self.shared.live.size(Setting::QueryBufferLimit);
        !ends && has_room && self.may_stay() && !self.is_stranger()
    }
}
