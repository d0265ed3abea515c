//! Runs a connection's batch of commands, and writes the replies in order.

use std::io;

use bytes::Bytes;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{KEY_EXISTS, Protocol, Reply, ReplyStream};
use trilith_session::clients::UNCOUNTED_BYTES;
use trilith_session::transaction::NO_REPLY;

use super::socket::{BufferedSocket, FLUSH_BYTES};
use super::{Connection, ReplySlot, SlowBatch};
use crate::command_stats::Stopwatch;
use crate::{Host, Stream as _};

/// Larger values are sent directly from their own buffer, instead of being copied to the output buffer.
const MAX_COPY_BYTES: usize = 64 * 1024;

/// The capacity, in commands, that a connection retains between batches.
const RETAINED_BATCH_CAPACITY: usize = 32;

impl<H: Host> Connection<H> {
    /// Runs the batch and writes all replies that waited for it.
    pub(super) async fn finish_batch(&mut self) -> io::Result<()> {
        self.view = None;
        if self.may_hide_disconnect() && self.batch.has_writes() {
            Box::pin(self.socket.drain(&self.host)).await?;
        }
        while !self.slots.is_empty() {
            let replies = self.run_some().await;
            if self.batch.is_empty() {
                // RING FENCE waits for writes in progress, so end them before sending replies to a possibly slow client.
                self.end_writes();
            }
            // Keep the slots from the first unexecuted command on.
            let slots = self.slots.iter().enumerate();
            let mut batch_slots = slots.filter(|(_, slot)| !matches!(slot, ReplySlot::Ready(_)));
            let next = (!self.batch.is_empty()).then(|| batch_slots.nth(replies.len()));
            let completed = next.flatten().map_or(self.slots.len(), |(index, _)| index);
            let held_bytes = self.pending_reply_bytes(&replies) + self.batch.buffered_bytes();
            self.write_replies(replies, completed, held_bytes).await?;
        }
        self.end_writes();
        self.has_watched = self.client.has_watches();
        self.batch.shrink_to(RETAINED_BATCH_CAPACITY);
        Ok(())
    }

    /// Returns an error reply if the client has disconnected during an outage. For writes that do not go through the batch.
    pub(super) async fn reject_if_disconnected(&mut self) -> Option<Reply> {
        if self.may_hide_disconnect() {
            // The check below treats a broken connection as a disconnect.
            let _ = Box::pin(self.socket.drain(&self.host)).await;
        }
        (self.host).reject_if_disconnected(&mut self.batch, &self.socket.stream.client())
    }

    /// Whether the driver will check for a disconnect before the next write, while unread input could hide the EOF.
    #[inline]
    fn may_hide_disconnect(&self) -> bool {
        self.socket.may_be_backed_up(self.query_bytes)
            && self.host.needs_disconnect_check(&self.batch)
    }

    /// Runs commands from the front of the batch, until their replies reach the memory limit.
    async fn run_some(&mut self) -> Vec<Reply> {
        let limit = self.shared.slow_threshold();
        let stopwatch = Stopwatch::start::<H>(limit, &self.shared.hub);
        let mut consistency = Consistency {
            accepts_streaming: true,
            author: self.client.author(),
            ..self.quorums.consistency
        };
        if self.has_watched {
            consistency = consistency.strong();
        }
        let mut replies =
            (self
                .host
                .execute_prefix(&mut self.batch, consistency, &self.socket.stream.client()))
            .await;
        if let Some(limit) = limit {
            let elapsed = stopwatch.elapsed::<H>(&self.shared.hub);
            if elapsed >= limit {
                self.slow_batches.push(SlowBatch {
                    elapsed,
                    commands: replies.len(),
                    first_request: self.batch_start,
                });
            }
        }
        let has_effects =
            |slot: &ReplySlot<H>| matches!(slot, ReplySlot::Script(..) | ReplySlot::Transaction(_));
        if self.slots.iter().any(has_effects) {
            // Boxed, to keep the connection's future small.
            Box::pin(self.run_deferred_effects(&mut replies)).await;
        }
        replies
    }

    /// The memory used by `replies` and by the replies that are queued in slots.
    fn pending_reply_bytes(&self, replies: &[Reply]) -> usize {
        let ready = self.slots.iter().filter_map(|slot| match slot {
            ReplySlot::Ready(reply) => Some(reply),
            _ => None,
        });
        replies.iter().chain(ready).map(Reply::memory_bytes).sum()
    }

    /// Writes the first `completed` slots, filling in the batch's replies. `queued_bytes` is the memory used by all replies
    /// that are not encoded yet.
    async fn write_replies(
        &mut self,
        replies: Vec<Reply>,
        completed: usize,
        mut queued_bytes: usize,
    ) -> io::Result<()> {
        let protocol = self.client.protocol;
        let mut replies = replies.into_iter();
        for slot in self.slots.drain(..completed) {
            let reply = match slot {
                ReplySlot::Ready(reply) => reply,
                ReplySlot::Batch(command_id) | ReplySlot::Script(command_id, _) => {
                    let reply = replies.next().unwrap_or(NO_REPLY);
                    if reply.is_error() {
                        self.shared.record_reply(&reply);
                        self.stats.record_failure(command_id);
                    }
                    reply
                }
                ReplySlot::RestoreError(command_id, invalid) => {
                    let reply = match replies.next() {
                        Some(Reply::Int(0)) | None => invalid,
                        Some(Reply::Int(_)) => KEY_EXISTS,
                        Some(error) => error,
                    };
                    self.shared.record_reply(&reply);
                    self.stats.record_failure(command_id);
                    reply
                }
                ReplySlot::Transaction(_) => {
                    let reply = replies.next().unwrap_or(NO_REPLY);
                    self.shared.record_reply(&reply);
                    reply
                }
                ReplySlot::PopAttempt(sender) => {
                    // The receiver outlives the batch.
                    let _result = sender.send(replies.next().unwrap_or(NO_REPLY));
                    continue;
                }
            };
            // Stop tracking the size once it is below the threshold for memory accounting.
            queued_bytes = match queued_bytes > UNCOUNTED_BYTES {
                true => queued_bytes.saturating_sub(reply.memory_bytes()),
                false => 0,
            };
            match reply {
                Reply::Bulk(value) if value.len() > MAX_COPY_BYTES => {
                    send_bulk(value, queued_bytes, protocol, &mut self.socket).await?;
                }
                reply if reply.has_long() => {
                    Box::pin(send_paged(reply, queued_bytes, protocol, &mut self.socket)).await?
                }
                // Take ownership, so that the reply is freed before the connection waits for the client.
                reply => self.socket.encoder(protocol).reply(&reply),
            }
            if self.socket.out.len() >= FLUSH_BYTES {
                self.socket.set_queued(queued_bytes);
                self.socket.send().await?;
            }
        }
        self.socket.set_queued(0);
        Ok(())
    }
}

/// Sends a large value without copying it. `queued_bytes` is the memory used by the replies queued after it.
async fn send_bulk<H: Host>(
    value: Bytes,
    queued_bytes: usize,
    protocol: Protocol,
    socket: &mut BufferedSocket<H>,
) -> io::Result<()> {
    socket.encoder(protocol).bulk_header(value.len());
    socket.set_queued(value.len() + queued_bytes);
    socket.send().await?;
    socket.set_queued(queued_bytes);
    socket.send_bytes(&value).await?;
    socket.out.extend_from_slice(b"\r\n");
    Ok(())
}

/// Streams a reply that is or contains a long (paged) reply, as fast as the client reads it.
async fn send_paged<H: Host>(
    reply: Reply,
    queued_bytes: usize,
    protocol: Protocol,
    socket: &mut BufferedSocket<H>,
) -> io::Result<()> {
    if socket.is_muted {
        return Ok(());
    }
    let to_io_error = |error| {
        tracing::warn!(%error, "closing client connection: cannot read the rest of a streamed reply");
        io::Error::other(error)
    };
    let mut stream = ReplyStream::new(reply);
    while !stream.is_done() {
        stream
            .write_some(&mut socket.encoder(protocol))
            .await
            .map_err(to_io_error)?;
        if socket.out.len() >= FLUSH_BYTES {
            socket.set_queued(stream.buffered_bytes() + queued_bytes);
            socket.send().await?;
        }
        // With cached pages and a fast client, this loop would starve the thread's other connections.
        H::yield_now().await;
    }
    Ok(())
}
