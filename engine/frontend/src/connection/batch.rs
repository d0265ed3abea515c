//! Runs a connection's batch of commands, and writes the replies in order.

use std::io;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{KEY_EXISTS, Protocol, Reply, ReplyStream};
use trilith_session::clients::UNCOUNTED_BYTES;
use trilith_session::transaction::NO_REPLY;

use super::wire::{SEND_BYTES, Wire};
use super::{Connection, Slot, Slow};
use crate::watch::Stopwatch;
use crate::{Host, Stream as _};

/// A value from this size on is sent from where it lies instead of being copied among the replies.
const COPY_BYTES_MAX: usize = 64 * 1024;

/// A connection keeps the memory for a batch of this many commands.
const KEPT_COMMANDS: usize = 32;

impl<H: Host> Connection<H> {
    /// Runs the batch and writes all replies that waited for it.
    pub(super) async fn finish_batch(&mut self) -> io::Result<()> {
        self.view = None;
        if self.may_hide_hang_up() && self.batch.has_writes() {
            Box::pin(self.wire.drain(&self.host)).await?;
        }
        while !self.slots.is_empty() {
            let replies = self.run_some().await;
            if self.batch.is_empty() {
                // Before the replies, which the client may be slow to read.
                self.end_writes();
            }
            // The slots of the commands that are left stay, with those after them.
            let slots = self.slots.iter().enumerate();
            let mut of_batch = slots.filter(|(_, slot)| !matches!(slot, Slot::Known(_)));
            let next = (!self.batch.is_empty()).then(|| of_batch.nth(replies.len()));
            let answered = next.flatten().map_or(self.slots.len(), |(index, _)| index);
            let held_bytes = self.held_bytes(&replies) + self.batch.buffered_bytes();
            self.write_replies(replies, answered, held_bytes).await?;
        }
        self.end_writes();
        self.has_watched = self.client.has_watches();
        self.batch.shrink_to(KEPT_COMMANDS);
        Ok(())
    }

    /// The reply to a write that does not go through the batch, if its client has hung up during an outage.
    pub(super) async fn reject_abandoned(&mut self) -> Option<Reply> {
        if self.may_hide_hang_up() {
            // The check below reports a broken connection as a hang-up.
            let _ = Box::pin(self.wire.drain(&self.host)).await;
        }
        (self.host).reject_abandoned(&mut self.batch, &self.wire.stream.client())
    }

    /// Whether the next write depends on a check for a hang-up, which unreceived input could hide.
    #[inline]
    fn may_hide_hang_up(&self) -> bool {
        self.wire.may_be_backed_up(self.query_bytes) && self.host.will_check_client(&self.batch)
    }

    /// Runs commands from the front of the batch, until their replies take much memory.
    async fn run_some(&mut self) -> Vec<Reply> {
        let limit = self.shared.slow_from();
        let watch = Stopwatch::start::<H>(limit, &self.shared.hub);
        let mut how = Consistency {
            accepts_streaming: true,
            author: self.client.author(),
            ..self.quorums.consistency
        };
        if self.has_watched {
            how = how.strong();
        }
        let mut replies =
            (self
                .host
                .execute_some(&mut self.batch, how, &self.wire.stream.client()))
            .await;
        if let Some(limit) = limit {
            let took = watch.elapsed::<H>(&self.shared.hub);
            if took >= limit {
                self.slow.push(Slow {
                    took,
                    commands: replies.len(),
                    first: self.first,
                });
            }
        }
        let has_effects = |slot: &Slot<H>| matches!(slot, Slot::Script(..) | Slot::Transaction(_));
        if self.slots.iter().any(has_effects) {
            // Boxed, so that a connection's task is no larger for it.
            Box::pin(self.release_effects(&mut replies)).await;
        }
        replies
    }

    /// The memory of these replies, and of those that wait in their slots.
    fn held_bytes(&self, replies: &[Reply]) -> usize {
        let known = self.slots.iter().filter_map(|slot| match slot {
            Slot::Known(reply) => Some(reply),
            _ => None,
        });
        replies.iter().chain(known).map(Reply::held_bytes).sum()
    }

    /// Writes the first `answered` slots, and fills in the replies of the batch. `queued` is the memory of all replies
    /// that are not encoded yet.
    async fn write_replies(
        &mut self,
        replies: Vec<Reply>,
        answered: usize,
        mut queued: usize,
    ) -> io::Result<()> {
        let protocol = self.client.protocol;
        let mut replies = replies.into_iter();
        for slot in self.slots.drain(..answered) {
            let reply = match slot {
                Slot::Known(reply) => reply,
                Slot::Batch(which) | Slot::Script(which, _) => {
                    let reply = replies.next().unwrap_or(NO_REPLY);
                    if reply.is_error() {
                        self.shared.note_reply(&reply);
                        self.round.fail(which);
                    }
                    reply
                }
                Slot::Unless(which, wrong) => {
                    let reply = match replies.next() {
                        Some(Reply::Int(0)) | None => wrong,
                        Some(Reply::Int(_)) => KEY_EXISTS,
                        Some(error) => error,
                    };
                    self.shared.note_reply(&reply);
                    self.round.fail(which);
                    reply
                }
                Slot::Transaction(_) => {
                    let reply = replies.next().unwrap_or(NO_REPLY);
                    self.shared.note_reply(&reply);
                    reply
                }
            };
            // A short rest is not worth measuring.
            queued = match queued > UNCOUNTED_BYTES {
                true => queued.saturating_sub(reply.held_bytes()),
                false => 0,
            };
            match reply {
                Reply::Bulk(value) if value.len() > COPY_BYTES_MAX => {
                    send_bulk(value, queued, protocol, &mut self.wire).await?;
                }
                reply if reply.has_long() => {
                    Box::pin(send_paged(reply, queued, protocol, &mut self.wire)).await?
                }
                // Moved, so that it is freed before the connection waits for the client.
                reply => self.wire.encoder(protocol).reply(&reply),
            }
            if self.wire.out.len() >= SEND_BYTES {
                self.wire.set_queued(queued);
                self.wire.send().await?;
            }
        }
        self.wire.set_queued(0);
        Ok(())
    }
}

/// Sends a large value without copying it. `queued` is the memory of the replies behind it.
async fn send_bulk<H: Host>(
    value: Bytes,
    queued: usize,
    protocol: Protocol,
    wire: &mut Wire<H>,
) -> io::Result<()> {
    wire.encoder(protocol).bulk_header(value.len());
    wire.set_queued(value.len() + queued);
    wire.send().await?;
    wire.set_queued(queued);
    wire.send_bytes(&value).await?;
    wire.out.extend_from_slice(b"\r\n");
    Ok(())
}

/// Sends a reply that is or contains long ones, as fast as the client reads it.
async fn send_paged<H: Host>(
    reply: Reply,
    queued: usize,
    protocol: Protocol,
    wire: &mut Wire<H>,
) -> io::Result<()> {
    if wire.is_mute {
        return Ok(());
    }
    let broken = |error| {
        tracing::warn!(%error, "closing client connection: cannot read the rest of a streamed reply");
        io::Error::other(error)
    };
    let mut stream = ReplyStream::new(reply);
    while !stream.is_done() {
        stream
            .write_some(&mut wire.encoder(protocol))
            .await
            .map_err(broken)?;
        if wire.out.len() >= SEND_BYTES {
            wire.set_queued(stream.buffered_bytes() + queued);
            wire.send().await?;
        }
        // Pages in memory and a fast client would keep the thread from other connections.
        H::yield_now().await;
    }

    Ok(())
}
