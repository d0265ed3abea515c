//! Signals from other tasks to a connection: push messages and the request to close.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed, Ordering::SeqCst};
use std::task::Poll;

use atomic_waker::AtomicWaker;
use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Encoder, Protocol, Reply};

/// The approximate memory overhead of a push message.
const PUSH_OVERHEAD_BYTES: usize = 64;

/// An out-of-band message to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A message on a channel.
    Message {
        channel: Bytes,
        message: Bytes,
        /// The matching pattern, for a pattern subscription.
        pattern: Option<Bytes>,
    },
    /// A message on a shard channel.
    ShardMessage { channel: Bytes, message: Bytes },
    /// A line for a client that has sent MONITOR.
    MonitorLine(Bytes),
    /// A CLIENT TRACKING invalidation of these keys, or of all keys for `None`.
    Invalidate(Option<Vec<Bytes>>),
    /// The client with this ID, to which invalidations were redirected, has disconnected.
    RedirectBroken(u64),
}

/// The channel on which RESP2 clients receive invalidations.
const INVALIDATE_CHANNEL: &str = "__redis__:invalidate";

impl Push {
    fn bytes(&self) -> usize {
        let key_bytes = |key: &Bytes| size_of::<Bytes>() + key.len();
        let content_bytes = match self {
            Self::Message {
                channel, message, ..
            }
            | Self::ShardMessage { channel, message } => channel.len() + message.len(),
            Self::MonitorLine(line) => line.len(),
            Self::Invalidate(keys) => keys.iter().flatten().map(key_bytes).sum(),
            Self::RedirectBroken(_) => 0,
        };
        PUSH_OVERHEAD_BYTES + content_bytes
    }

    /// Encodes the message for the client's protocol and subscription state.
    pub fn write(self, protocol: Protocol, is_subscribed: bool, out: &mut Encoder<'_>) {
        match self {
            Self::Invalidate(keys) => {
                let keys = keys.map_or(Reply::Null, |keys| {
                    Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
                });
                match protocol {
                    Protocol::Resp3 => out.push(&[Reply::fixed("invalidate"), keys]),
                    Protocol::Resp2 if is_subscribed => out.push(&[
                        Reply::fixed("message"),
                        Reply::fixed(INVALIDATE_CHANNEL),
                        keys,
                    ]),
                    // The client could not distinguish the message from a reply.
                    Protocol::Resp2 => {}
                }
            }
            Self::RedirectBroken(id) if protocol == Protocol::Resp3 => {
                let id = Reply::Int(id.try_into().unwrap_or(i64::MAX));
                out.push(&[Reply::fixed("tracking-redir-broken"), id]);
            }
            Self::RedirectBroken(_) => {}
            Self::Message {
                channel,
                message,
                pattern: None,
            } => out.push(&[
                Reply::fixed("message"),
                Reply::Bulk(channel),
                Reply::Bulk(message),
            ]),
            Self::Message {
                channel,
                message,
                pattern: Some(pattern),
            } => out.push(&[
                Reply::fixed("pmessage"),
                Reply::Bulk(pattern),
                Reply::Bulk(channel),
                Reply::Bulk(message),
            ]),
            Self::ShardMessage { channel, message } => out.push(&[
                Reply::fixed("smessage"),
                Reply::Bulk(channel),
                Reply::Bulk(message),
            ]),
            Self::MonitorLine(line) => {
                let line = String::from_utf8_lossy(&line).into_owned();
                out.reply(&Reply::Simple(line.into()));
            }
        }
    }
}

/// The reason why a client lost messages. The client is disconnected so that it notices the loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageLoss {
    /// The client did not read fast enough.
    Overflow,
    /// Another node dropped messages.
    Gap,
}

/// The push messages for one connection. Only that connection's task may wait on the outbox.
#[derive(Debug, Default)]
pub struct Outbox {
    loss: OnceLock<MessageLoss>,
    queue: Mutex<PushQueue>,
    has_messages: AtomicBool,
    is_closed: AtomicBool,
    is_woken: AtomicBool,
    waker: AtomicWaker,
    /// Separate from `waker`, so that waiting for the close does not consume the wake-up for a message.
    close_waker: AtomicWaker,
}

#[derive(Debug, Default)]
struct PushQueue {
    pushes: VecDeque<Push>,
    bytes: usize,
}

impl Outbox {
    /// Queues a message. Closes the connection if the queue exceeds `max_bytes`.
    pub(crate) fn post(&self, push: Push, max_bytes: usize) {
        if self.is_closed() {
            return;
        }
        let mut queue = self.queue.lock();
        let is_invalidate_all = push == Push::Invalidate(None);
        if is_invalidate_all && queue.pushes.back() == Some(&push) {
            // Skip the duplicate: FLUSHALL sends this invalidation once per range.
            return;
        }
        queue.bytes += push.bytes();
        queue.pushes.push_back(push);
        let is_too_slow = queue.bytes > max_bytes;
        drop(queue);
        self.has_messages.store(true, SeqCst);
        if is_too_slow {
            tracing::warn!(
                limit = max_bytes,
                "closing a slow client: unread messages exceed the output buffer limit"
            );
            self.close_for_loss(MessageLoss::Overflow);
        } else {
            self.wake();
        }
    }

    /// Removes and returns all messages, oldest first.
    #[inline]
    pub(crate) fn take(&self) -> VecDeque<Push> {
        // Fast path: an empty outbox costs one load.
        if !self.has_messages.load(Relaxed) {
            return VecDeque::new();
        }
        let mut queue = self.queue.lock();
        self.has_messages.store(false, SeqCst);
        queue.bytes = 0;
        std::mem::take(&mut queue.pushes)
    }

    /// The number of queued messages, and their size in bytes.
    pub fn backlog(&self) -> (usize, usize) {
        let queue = self.queue.lock();
        (queue.pushes.len(), queue.bytes)
    }

    /// Wakes the connection.
    pub fn wake(&self) {
        self.is_woken.store(true, SeqCst);
        self.waker.wake();
    }

    /// Waits for a wake-up, and consumes it.
    pub async fn woken(&self) {
        wait(&self.waker, || self.is_woken.swap(false, SeqCst)).await;
    }

    /// Discards queued messages, and signals the connection to close immediately.
    pub fn close(&self) {
        self.is_closed.store(true, SeqCst);
        *self.queue.lock() = PushQueue::default();
        self.wake();
        self.close_waker.wake();
    }

    /// Closes the connection because it has lost messages.
    pub fn close_for_loss(&self, loss: MessageLoss) {
        self.loss.get_or_init(|| loss);
        self.close();
    }

    /// The reason why the client lost messages, if it did.
    pub fn loss(&self) -> Option<MessageLoss> {
        self.loss.get().copied()
    }

    /// Whether the connection must close.
    #[inline]
    pub fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Waits until the connection must close.
    pub async fn closed(&self) {
        wait(&self.close_waker, || self.is_closed.load(SeqCst)).await;
    }
}

fn wait(waker: &AtomicWaker, is_ready: impl Fn() -> bool) -> impl Future<Output = ()> {
    poll_fn(move |context| {
        // Registered first, so that a change after the check wakes the task.
        waker.register(context.waker());
        match is_ready() {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn a_message_that_arrives_during_a_blocked_write_wakes_the_connection_afterwards() {
        let (outbox, context) = (Outbox::default(), &mut Context::from_waker(Waker::noop()));
        let mut closed = pin!(outbox.closed());
        assert!(closed.as_mut().poll(context).is_pending());
        outbox.post(Push::Invalidate(None), usize::MAX);
        assert!(closed.as_mut().poll(context).is_pending());
        assert!(pin!(outbox.woken()).poll(context).is_ready());
        outbox.close();
        assert!(closed.poll(context).is_ready());
    }

    #[test]
    fn overflow_closes_the_connection_and_discards_its_messages() {
        let outbox = Outbox::default();
        let push = Push::MonitorLine(vec![b'x'; 1000].into());
        for _ in 0..3 {
            outbox.post(push.clone(), 3 * 1064);
        }
        assert!(!outbox.is_closed());
        assert_eq!(outbox.take().len(), 3);
        assert_eq!(outbox.take().len(), 0);
        for _ in 0..5 {
            outbox.post(push.clone(), 3 * 1064);
        }
        assert!(outbox.is_closed());
        assert_eq!(outbox.loss(), Some(MessageLoss::Overflow));
        assert_eq!(outbox.take().len(), 0);
    }
}
