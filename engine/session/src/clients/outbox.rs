//! What other tasks have for a connection: messages, and the word to end.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed, Ordering::SeqCst};
use std::task::Poll;

use atomic_waker::AtomicWaker;
use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Encoder, Protocol, Reply};

/// What a message takes besides its texts, about.
const PUSH_BYTES: usize = 64;

/// Something that a client is sent without having asked for it just now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Push {
    /// A message on a channel.
    Message {
        /// The channel.
        channel: Bytes,
        /// What was published.
        message: Bytes,
        /// The pattern by which it is subscribed to, if it is by one.
        pattern: Option<Bytes>,
    },
    /// A message on a shard channel.
    ShardMessage {
        /// The channel.
        channel: Bytes,
        /// What was published.
        message: Bytes,
    },
    /// A line for a client that has sent MONITOR.
    Line(Bytes),
    /// These keys have changed, or any may have: CLIENT TRACKING.
    Invalidate(Option<Vec<Bytes>>),
    /// The connection of this number is gone, which heard of changed keys in the client's place.
    RedirectBroken(u64),
}

/// Where clients of the old protocol hear of changed keys.
const INVALIDATE_CHANNEL: &str = "__redis__:invalidate";

impl Push {
    fn bytes(&self) -> usize {
        PUSH_BYTES
            + match self {
                Self::Message {
                    channel, message, ..
                }
                | Self::ShardMessage { channel, message } => channel.len() + message.len(),
                Self::Line(line) => line.len(),
                Self::Invalidate(keys) => keys
                    .iter()
                    .flatten()
                    .map(|key| size_of::<Bytes>() + key.len())
                    .sum(),
                Self::RedirectBroken(_) => 0,
            }
    }

    /// Writes it as the client understands it, which is subscribed to something or not.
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
                    // It could not tell it from a reply.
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
            Self::Line(line) => {
                let line = String::from_utf8_lossy(&line).into_owned();
                out.reply(&Reply::Simple(line.into()));
            }
        }
    }
}

/// Why a client has missed messages, and is disconnected so that it notices.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It did not read them fast enough.
    Overflow,
    /// Another node dropped them.
    Gap,
}

/// Messages for one connection. Only the task of that connection may wait on it.
#[derive(Debug, Default)]
pub struct Outbox {
    loss: OnceLock<Loss>,
    waiting: Mutex<Waiting>,
    is_waiting: AtomicBool,
    is_cut: AtomicBool,
    is_woken: AtomicBool,
    woken: AtomicWaker,
    /// Separate from `woken`, so that waiting for the end does not consume the wake-up for a message.
    ended: AtomicWaker,
}

#[derive(Debug, Default)]
struct Waiting {
    pushes: VecDeque<Push>,
    bytes: usize,
}

impl Outbox {
    /// Adds a message. A client that lets more than `max_bytes` bytes of them gather is cut off.
    pub(crate) fn post(&self, push: Push, max_bytes: usize) {
        if self.is_cut() {
            return;
        }
        let mut waiting = self.waiting.lock();
        let is_repeated = push == Push::Invalidate(None);
        if is_repeated && waiting.pushes.back() == Some(&push) {
            // FLUSHALL says so once for each range.
            return;
        }
        waiting.bytes += push.bytes();
        waiting.pushes.push_back(push);
        let is_too_slow = waiting.bytes > max_bytes;
        drop(waiting);
        self.is_waiting.store(true, SeqCst);
        if is_too_slow {
            tracing::warn!(
                limit = max_bytes,
                "closing a slow client: unread messages exceed the output buffer limit"
            );
            self.cut_for(Loss::Overflow);
        } else {
            self.wake();
        }
    }

    /// All messages, the oldest first.
    #[inline]
    pub(crate) fn take(&self) -> VecDeque<Push> {
        // Without messages it costs a load.
        if !self.is_waiting.load(Relaxed) {
            return VecDeque::new();
        }
        let mut waiting = self.waiting.lock();
        self.is_waiting.store(false, SeqCst);
        waiting.bytes = 0;
        std::mem::take(&mut waiting.pushes)
    }

    /// How many messages wait, and what they take in bytes.
    pub fn waiting(&self) -> (usize, usize) {
        let waiting = self.waiting.lock();
        (waiting.pushes.len(), waiting.bytes)
    }

    /// Wakes the connection.
    pub fn wake(&self) {
        self.is_woken.store(true, SeqCst);
        self.woken.wake();
    }

    /// Ready when it has been woken since it was last ready.
    pub async fn woken(&self) {
        wait(&self.woken, || self.is_woken.swap(false, SeqCst)).await;
    }

    /// Ends the connection, whatever it is at.
    pub fn cut(&self) {
        self.is_cut.store(true, SeqCst);
        *self.waiting.lock() = Waiting::default();
        self.wake();
        self.ended.wake();
    }

    /// Ends the connection because it has missed messages.
    pub fn cut_for(&self, loss: Loss) {
        self.loss.get_or_init(|| loss);
        self.cut();
    }

    /// Why it has missed messages, if it has.
    pub fn loss(&self) -> Option<Loss> {
        self.loss.get().copied()
    }

    /// Whether it is to end.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.is_cut.load(Relaxed)
    }

    /// Ready when it is to end.
    pub async fn ended(&self) {
        wait(&self.ended, || self.is_cut.load(SeqCst)).await;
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
        let mut ended = pin!(outbox.ended());
        assert!(ended.as_mut().poll(context).is_pending());
        outbox.post(Push::Invalidate(None), usize::MAX);
        assert!(ended.as_mut().poll(context).is_pending());
        assert!(pin!(outbox.woken()).poll(context).is_ready());
        outbox.cut();
        assert!(ended.poll(context).is_ready());
    }

    #[test]
    fn a_client_that_does_not_read_is_cut_off_and_nothing_is_kept() {
        let outbox = Outbox::default();
        let push = Push::Line(vec![b'x'; 1000].into());
        for _ in 0..3 {
            outbox.post(push.clone(), 3 * 1064);
        }
        assert!(!outbox.is_cut());
        assert_eq!(outbox.take().len(), 3);
        assert_eq!(outbox.take().len(), 0);
        for _ in 0..5 {
            outbox.post(push.clone(), 3 * 1064);
        }
        assert!(outbox.is_cut());
        assert_eq!(outbox.loss(), Some(Loss::Overflow));
        assert_eq!(outbox.take().len(), 0);
    }
}
