//! The messages for one node, kept until it acknowledges them.
//!
//! Publishers wait while the queue is long. Messages are dropped only while the node acknowledges nothing, and then the
//! node is told on which channels.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::gap::{Gap, Resume};
use super::{Ack, cost, take_channel};
use crate::bus::frame::Kind;
use crate::bus::refusal::{Broken, Refusal};

/// A publisher waits until no more than this is queued up to its message. Sizes are by [`cost`].
const MAX_QUEUED_BYTES: u64 = 8 << 20;
/// The most that is sent and not acknowledged. It bounds what a packet of the ring may have to wait for.
const WINDOW_BYTES: u64 = 512 << 10;
/// Long messages are sent in parts of this size, between which packets pass.
const PART_BYTES: usize = 64 << 10;

/// See the module.
#[derive(Debug)]
pub(in crate::bus) struct Outgoing {
    stream: u64,
    stall_timeout: Duration,
    state: Mutex<State>,
    sendable: Notify,
    shrunk: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Encoded, each with the time at which it was published.
    messages: VecDeque<(Instant, Bytes)>,
    /// The number of the first of them.
    first: u64,
    /// Totals since the start; their difference is queued.
    added_bytes: u64,
    removed_bytes: u64,
    /// Since when an acknowledgement is due. Dropping messages does not reset it, so a stalled node delays publishers
    /// once.
    due_since: Option<Instant>,
    gap: Gap,
    newest_dropped: Option<Instant>,
    dropped: u64,
    connection: Progress,
}

/// How far the present connection has come.
#[derive(Debug, Default)]
struct Progress {
    /// The number of the message to send next; `None` before the first [`Resume`].
    next: Option<u64>,
    /// How much of that message is sent.
    offset: usize,
    sent_bytes: u64,
    acknowledged_bytes: u64,
}

impl State {
    fn queued_bytes(&self) -> u64 {
        self.added_bytes - self.removed_bytes
    }

    fn pop(&mut self) -> Option<(Instant, Bytes)> {
        let (published_at, message) = self.messages.pop_front()?;
        self.first += 1;
        self.removed_bytes += cost(&message);
        Some((published_at, message))
    }

    /// Drops the oldest messages while `must_drop` holds.
    fn drop_while(&mut self, must_drop: impl Fn(&Self) -> bool) {
        while must_drop(self)
            && let Some((published_at, mut message)) = self.pop()
        {
            if let Some((channel, is_shard)) = take_channel(&mut message) {
                self.gap.add(&channel, is_shard);
            }
            self.newest_dropped = Some(published_at);
            self.dropped += 1;
        }
    }

    fn record_progress(&mut self) {
        self.due_since = (!self.messages.is_empty()).then(Instant::now);
    }

    fn next_frame(&mut self, stream: u64) -> Option<(Kind, Bytes)> {
        let progress = &mut self.connection;
        let Some(next) = progress.next.filter(|&next| next >= self.first) else {
            (progress.next, progress.offset) = (Some(self.first), 0);
            let resume = Resume {
                stream,
                next: self.first,
                age: self
                    .newest_dropped
                    .map_or(Duration::ZERO, |at| at.elapsed()),
                gap: self.gap.clone(),
            };
            return Some((Kind::Resume, resume.encode()));
        };
        let (_, message) = self.messages.get((next - self.first) as usize)?;
        let rest = message.slice(progress.offset..);
        if rest.len() > PART_BYTES {
            progress.offset += PART_BYTES;
            return Some((Kind::MessagePart, rest.slice(..PART_BYTES)));
        }
        (progress.next, progress.offset) = (Some(next + 1), 0);
        Some((Kind::Message, rest))
    }
}

impl Outgoing {
    /// `stream` must differ from that of any earlier queue for the same node.
    pub(in crate::bus) fn new(stream: u64, stall_timeout: Duration) -> Self {
        Self {
            stream,
            stall_timeout,
            state: Mutex::default(),
            sendable: Notify::new(),
            shrunk: Notify::new(),
        }
    }

    /// Queues a message. If the queue is long, returns what its publisher has to pass to [`Self::wait_for_room`].
    pub(in crate::bus) fn push(&self, message: Bytes) -> Option<u64> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.added_bytes += cost(&message);
        state.messages.push_back((now, message));
        state.due_since.get_or_insert(now);
        self.sendable.notify_one();
        (state.queued_bytes() > MAX_QUEUED_BYTES).then(|| state.added_bytes - MAX_QUEUED_BYTES)
    }

    /// Waits until so many bytes have left the queue. If the node is stalled, they are dropped.
    pub(in crate::bus) async fn wait_for_room(&self, removed_bytes: u64) {
        loop {
            let mut shrunk = pin!(self.shrunk.notified());
            shrunk.as_mut().enable();
            let time_left = {
                let mut state = self.state.lock();
                let waited = state.due_since.map_or(Duration::ZERO, |at| at.elapsed());
                if waited >= self.stall_timeout {
                    state.drop_while(|state| state.removed_bytes < removed_bytes);
                }
                if state.removed_bytes >= removed_bytes {
                    return;
                }
                self.stall_timeout.saturating_sub(waited)
            };
            // Either way the state is examined again.
            let _timed_out = tokio::time::timeout(time_left, shrunk).await;
        }
    }

    /// Starts again, on a new connection, with the oldest message that is not acknowledged.
    pub(in crate::bus) fn rewind(&self) {
        self.state.lock().connection = Progress::default();
    }

    /// The frames that the window admits now.
    pub(in crate::bus) fn take(&self) -> Vec<(Kind, Bytes)> {
        let mut state = self.state.lock();
        let mut frames = Vec::new();
        while state.connection.sent_bytes - state.connection.acknowledged_bytes < WINDOW_BYTES
            && let Some((kind, payload)) = state.next_frame(self.stream)
        {
            state.connection.sent_bytes += cost(&payload);
            frames.push((kind, payload));
        }
        frames
    }

    /// As [`Self::take`], for a node of an older version. It acknowledges nothing and cannot be told of a gap, so a
    /// message counts as delivered once the connection accepts it.
    pub(in crate::bus) fn take_unacknowledged(&self) -> Vec<(Kind, Bytes)> {
        let mut state = self.state.lock();
        let until = state.removed_bytes + WINDOW_BYTES;
        let mut frames = Vec::new();
        while state.removed_bytes < until
            && let Some((_, message)) = state.pop()
        {
            frames.push((Kind::Message, message));
        }
        state.gap = Gap::default();
        state.record_progress();
        self.shrunk.notify_waiters();
        frames
    }

    /// Frees the messages that an acknowledgement covers.
    pub(in crate::bus) fn acknowledge(&self, payload: &[u8]) -> Result<(), Broken> {
        let mut state = self.state.lock();
        let progress = &mut state.connection;
        let was_sent =
            |ack: &Ack| Some(ack.next) <= progress.next && ack.bytes <= progress.sent_bytes;
        let Some(ack) = Ack::decode(payload).filter(was_sent) else {
            let detail = "acknowledgement of Pub/Sub messages that were never sent";
            return Err(Broken::Refused(Refusal::Packet, detail.into()));
        };
        progress.acknowledged_bytes = ack.bytes;
        if ack.next >= state.first {
            state.gap = Gap::default();
        }
        while state.first < ack.next && state.pop().is_some() {}
        state.record_progress();
        self.shrunk.notify_waiters();
        self.sendable.notify_one();
        Ok(())
    }

    /// Ready when there may be more to [take](Self::take).
    pub(in crate::bus) async fn sendable(&self) {
        self.sendable.notified().await;
    }

    /// Drops messages that have waited too long for a connection: a node that restarts has new subscribers.
    pub(in crate::bus) fn drop_stale(&self) {
        let is_stale = |(at, _): &(Instant, Bytes)| at.elapsed() > self.stall_timeout;
        self.drop_while(|state| state.messages.front().is_some_and(is_stale));
    }

    /// Drops all messages.
    pub(in crate::bus) fn clear(&self) {
        self.drop_while(|_| true);
    }

    fn drop_while(&self, must_drop: impl Fn(&State) -> bool) {
        self.state.lock().drop_while(must_drop);
        self.shrunk.notify_waiters();
    }

    pub(in crate::bus) fn is_empty(&self) -> bool {
        self.state.lock().messages.is_empty()
    }

    /// How many messages were dropped without an acknowledgement.
    pub(in crate::bus) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}
