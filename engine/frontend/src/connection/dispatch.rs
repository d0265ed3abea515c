//! Dispatches one request: replies to it at once, queues it in a transaction, or adds it to the batch.

use std::io;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Command, Parsed, parse, restore_target_key};
use trilith_session::pubsub::is_confirmed_by_push;
use trilith_session::{CommandId, ReplyMode};

use super::wire::SEND_BYTES;
use super::{Connection, Slot};
use crate::Host;
use crate::eviction::{OOM, adds_data};

impl<H: Host> Connection<H> {
    /// Handles one request, honouring CLIENT REPLY.
    pub(super) async fn take(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        match self.client.reply_mode {
            ReplyMode::On => self.take_command(words).await,
            _ => self.take_unanswered(words).await,
        }
    }

    /// Takes a command whose reply is not wanted.
    async fn take_unanswered(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        self.finish_batch().await?;
        self.wire.send().await?;
        if self.client.reply_mode == ReplyMode::SkipNext {
            self.client.reply_mode = ReplyMode::Skip;
        }
        let is_mute = !is_confirmed_by_push(words);
        self.wire.is_mute = is_mute;
        self.take_command(words).await?;
        self.finish_batch().await?;
        self.wire.is_mute = false;
        // CLIENT REPLY ON is answered.
        if is_mute && self.client.reply_mode != ReplyMode::On {
            self.wire.out.clear();
        }
        if self.client.reply_mode == ReplyMode::Skip {
            self.client.reply_mode = ReplyMode::On;
        }
        Ok(())
    }

    /// Answers a command if that can be done at once, else adds it to the batch.
    async fn take_command(&mut self, words: &mut [Bytes]) -> io::Result<()> {
        let spec = words.first().and_then(|name| find(name));
        let which = spec.map(|spec| CommandId::new(spec, words));
        self.last = which;
        self.round.take(which);
        if self.client.is_sentinel() {
            // Boxed, so that a connection's task is no larger for it.
            return Box::pin(self.take_for_sentinel(words)).await;
        }
        if self.shared.hub.prechecks.any() && !self.admit(words).await? {
            self.client.abort_multi();
            return Ok(());
        }
        if self.host.is_full() && spec.is_some_and(|spec| adds_data(spec, words, &self.client)) {
            self.refuse(OOM);
            self.client.abort_multi();
            return Ok(());
        }
        if self.client.is_in_multi() {
            return self.enqueue(words).await;
        }
        // Its words are gone once it has been read.
        let restore = spec.filter(|spec| spec.name == "restore");
        let restored = restore.and_then(|_| restore_target_key(words));
        let parsed = match spec {
            Some(spec) => spec.parse(words),
            None => parse(words),
        };
        match parsed {
            Ok(Parsed::Store(_))
                if self.client.is_in_subscribed_mode()
                    && let Some(error) = self.client.check_subscribed_mode(None, &words[0]) =>
            {
                self.refuse(error);
            }
            Ok(Parsed::Store(command)) => {
                if let Some(reply) = self.redirect(&command) {
                    self.refuse(reply);
                    return Ok(());
                }
                if self.client.is_tracking() {
                    self.track(std::slice::from_ref(&command));
                }
                let command = command.in_database(self.client.database());
                if command.may_block() {
                    // Boxed, so that a connection's task is no larger for it.
                    return Box::pin(self.take_blocking(command)).await;
                }
                // Only what nothing waits for: replies keep the order of their commands.
                if self.slots.is_empty()
                    && !command.is_write()
                    && self.host.execute_now(
                        &command,
                        self.quorums.consistency,
                        &mut self.wire.encoder(self.client.protocol),
                    )
                {
                    if self.wire.out.len() >= SEND_BYTES {
                        self.wire.send().await?;
                    }
                    return Ok(());
                }
                self.push(command, Slot::Batch(which));
            }
            Ok(Parsed::Session(session)) => self.take_own(session, words).await?,
            Err(reply) if restored.is_some() => {
                let command = Command::Exists(restored.into_iter().collect())
                    .in_database(self.client.database());
                match self.redirect(&command) {
                    Some(moved) => self.refuse(moved),
                    None => self.push(command, Slot::Unless(which, reply)),
                }
            }
            Err(reply) if spec.is_some_and(|spec| spec.accepts(words.len())) => self.reply(reply),
            Err(reply) => self.refuse(reply),
        }
        Ok(())
    }
}
