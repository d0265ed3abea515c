//! Dispatches one request: replies to it at once, queues it in a transaction, or adds it to the batch.

use std::io;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Parsed, parse, restore_target_key};
use trilith_session::pubsub::is_confirmed_by_push;
use trilith_session::{CommandId, ReplyMode};

use super::socket::FLUSH_BYTES;
use super::{Connection, ReplySlot};
use crate::Host;
use crate::eviction::{OOM, adds_data};

impl<H: Host> Connection<H> {
    /// Handles one request, honouring CLIENT REPLY.
    pub(super) async fn dispatch(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        match self.client.reply_mode {
            ReplyMode::On => self.dispatch_command(args).await,
            _ => self.dispatch_muted(args).await,
        }
    }

    /// Dispatches a command whose reply CLIENT REPLY suppresses.
    async fn dispatch_muted(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        self.finish_batch().await?;
        self.socket.send().await?;
        if self.client.reply_mode == ReplyMode::SkipNext {
            self.client.reply_mode = ReplyMode::Skip;
        }
        let is_muted = !is_confirmed_by_push(args);
        self.socket.is_muted = is_muted;
        self.dispatch_command(args).await?;
        self.finish_batch().await?;
        self.socket.is_muted = false;
        // CLIENT REPLY ON itself gets a reply.
        if is_muted && self.client.reply_mode != ReplyMode::On {
            self.socket.out.clear();
        }
        if self.client.reply_mode == ReplyMode::Skip {
            self.client.reply_mode = ReplyMode::On;
        }
        Ok(())
    }

    /// Replies to a command immediately if possible, and otherwise adds it to the batch.
    async fn dispatch_command(&mut self, args: &mut [Bytes]) -> io::Result<()> {
        let spec = args.first().and_then(|name| find(name));
        let command_id = spec.map(|spec| CommandId::new(spec, args));
        self.last_command = command_id;
        self.stats.begin_command(command_id);
        if self.client.is_sentinel() {
            // Boxed, to keep the connection's future small.
            return Box::pin(self.dispatch_sentinel(args)).await;
        }
        if self.shared.hub.prechecks.any() && !self.admit(args).await? {
            self.client.abort_multi();
            return Ok(());
        }
        if self.host.is_full() && spec.is_some_and(|spec| adds_data(spec, args, &self.client)) {
            self.reject(OOM);
            self.client.abort_multi();
            return Ok(());
        }
        if self.client.is_in_multi() {
            return self.enqueue(args).await;
        }
        // Save RESTORE's key now, because parsing consumes the arguments.
        let restore = spec.filter(|spec| spec.name == "restore");
        let restore_key = restore.and_then(|_| restore_target_key(args));
        let parsed = match spec {
            Some(spec) => spec.parse(args),
            None => parse(args),
        };
        match parsed {
            Ok(Parsed::Store(_))
                if self.client.is_in_subscribed_mode()
                    && let Some(error) = self.client.check_subscribed_mode(None, &args[0]) =>
            {
                self.reject(error);
            }
            Ok(Parsed::Store(command)) => {
                if let Some(reply) = self.redirect(&command) {
                    self.reject(reply);
                    return Ok(());
                }
                if self.client.is_tracking() {
                    self.track(std::slice::from_ref(&command));
                }
                let command = command.in_database(self.client.database());
                if command.may_block() {
                    // Boxed, to keep the connection's future small.
                    if Box::pin(self.try_pop(&command)).await? {
                        return Ok(());
                    }
                    return Box::pin(self.run_blocking(command)).await;
                }
                // The fast path requires that no reply is pending, because replies must keep the order of their commands.
                if self.slots.is_empty()
                    && !command.is_write()
                    && self.host.try_execute_sync(
                        &command,
                        self.quorums.consistency,
                        &mut self.socket.encoder(self.client.protocol),
                    )
                {
                    if self.socket.out.len() >= FLUSH_BYTES {
                        self.socket.send().await?;
                    }
                    return Ok(());
                }
                self.push(command, ReplySlot::Batch(command_id));
            }
            Ok(Parsed::Session(session)) => self.run_session_command(session, args).await?,
            Err(reply) if restore_key.is_some() => {
                let command = Command::Exists(restore_key.into_iter().collect())
                    .in_database(self.client.database());
                match self.redirect(&command) {
                    Some(moved) => self.reject(moved),
                    None => self.push(command, ReplySlot::RestoreError(command_id, reply)),
                }
            }
            Err(reply) if spec.is_some_and(|spec| spec.accepts(args.len())) => self.reply(reply),
            Err(reply) => self.reject(reply),
        }
        Ok(())
    }
}
