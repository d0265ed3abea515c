//! Queues the Pub/Sub messages for one peer until it acknowledges them.
//!
//! Publishers wait while the queue is long. Messages are dropped only while the peer acknowledges nothing, and the affected
//! channels are then reported to it.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::gap::{Gap, Resume};
use super::{Ack, cost, take_channel};
use crate::server::bus::frame::FrameKind;
use crate::server::bus::rejection::{LinkError, Rejection};

/// A publisher waits until at most this much is queued, up to and including its message. Sizes are measured by [`cost`].
const MAX_QUEUED_BYTES: u64 = 8 << 20;
/// The limit on unacknowledged data in flight. It bounds the delay that messages add to the ring's packets.
const WINDOW_BYTES: u64 = 512 << 10;
/// Long messages are sent in parts of this size, so that packets can be interleaved.
const PART_BYTES: usize = 64 << 10;

/// The send queue and flow control window of Pub/Sub messages for one peer.
#[derive(Debug)]
pub(in crate::server::bus) struct Outgoing {
    stream: u64,
    stall_timeout: Duration,
    state: Mutex<State>,
    data_available: Notify,
    space_available: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The encoded messages, with their publication times.
    messages: VecDeque<(Instant, Bytes)>,
    /// The sequence number of the first queued message.
    first: u64,
    /// Cumulative totals; their difference is the size of the queue.
    added_bytes: u64,
    removed_bytes: u64,
    /// The start of the current wait for an acknowledgement. Dropping messages does not reset it, so a stalled peer delays
    /// publishers only once.
    awaiting_ack_since: Option<Instant>,
    gap: Gap,
    newest_dropped_at: Option<Instant>,
    dropped: u64,
    progress: Progress,
}

/// The send position on the current connection.
#[derive(Debug, Default)]
struct Progress {
    /// The number of the message to send next; `None` before the first [`Resume`].
    next: Option<u64>,
    /// The number of bytes of message `next` that have been sent.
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
            self.newest_dropped_at = Some(published_at);
            self.dropped += 1;
        }
    }

    fn record_progress(&mut self) {
        self.awaiting_ack_since = (!self.messages.is_empty()).then(Instant::now);
    }

    fn next_frame(&mut self, stream: u64) -> Option<(FrameKind, Bytes)> {
        let progress = &mut self.progress;
        let Some(next) = progress.next.filter(|&next| next >= self.first) else {
            (progress.next, progress.offset) = (Some(self.first), 0);
            let age = self.newest_dropped_at.map(|at| at.elapsed());
            let resume = Resume {
                stream,
                next: self.first,
                age: age.unwrap_or_default(),
                gap: self.gap.clone(),
            };
            return Some((FrameKind::Resume, resume.encode()));
        };
        let (_, message) = self.messages.get((next - self.first) as usize)?;
        let rest = message.slice(progress.offset..);
        if rest.len() > PART_BYTES {
            progress.offset += PART_BYTES;
            return Some((FrameKind::MessagePart, rest.slice(..PART_BYTES)));
        }
        (progress.next, progress.offset) = (Some(next + 1), 0);
        Some((FrameKind::Message, rest))
    }
}

impl Outgoing {
    /// `stream` must differ from that of any earlier queue for the same node.
    pub(in crate::server::bus) fn new(stream: u64, stall_timeout: Duration) -> Self {
        Self {
            stream,
            stall_timeout,
            state: Mutex::default(),
            data_available: Notify::new(),
            space_available: Notify::new(),
        }
    }

    /// Queues a message. If the queue is long, returns the threshold that the publisher must pass to
    /// [`Self::wait_for_capacity`].
    pub(in crate::server::bus) fn push(&self, message: Bytes) -> Option<u64> {
        let now = Instant::now();
        let mut state = self.state.lock();
        state.added_bytes += cost(&message);
        state.messages.push_back((now, message));
        state.awaiting_ack_since.get_or_insert(now);
        self.data_available.notify_one();
        (state.queued_bytes() > MAX_QUEUED_BYTES).then(|| state.added_bytes - MAX_QUEUED_BYTES)
    }

    /// Waits until a total of `removed_bytes` has left the queue. If the peer is stalled, drops messages to reach it.
    pub(in crate::server::bus) async fn wait_for_capacity(&self, removed_bytes: u64) {
        loop {
            let mut shrunk = pin!(self.space_available.notified());
            shrunk.as_mut().enable();
            let time_left = {
                let mut state = self.state.lock();
                let waited = state
                    .awaiting_ack_since
                    .map_or(Duration::ZERO, |at| at.elapsed());
                if waited >= self.stall_timeout {
                    state.drop_while(|state| state.removed_bytes < removed_bytes);
                }
                if state.removed_bytes >= removed_bytes {
                    return;
                }
                self.stall_timeout.saturating_sub(waited)
            };
            // The loop checks the state again, whether or not the wait timed out.
            let _timed_out = tokio::time::timeout(time_left, shrunk).await;
        }
    }

    /// Rewinds to the oldest unacknowledged message, for a new connection.
    pub(in crate::server::bus) fn rewind(&self) {
        self.state.lock().progress = Progress::default();
    }

    /// Returns the next frames that fit in the window.
    pub(in crate::server::bus) fn take(&self) -> Vec<(FrameKind, Bytes)> {
        let mut state = self.state.lock();
        let mut frames = Vec::new();
        while state.progress.sent_bytes - state.progress.acknowledged_bytes < WINDOW_BYTES
            && let Some((kind, payload)) = state.next_frame(self.stream)
        {
            state.progress.sent_bytes += cost(&payload);
            frames.push((kind, payload));
        }
        frames
    }

    /// Like [`Self::take`], for a peer of an older version. Such a peer supports neither acknowledgements nor gaps, so a
    /// message counts as delivered once the connection accepts it.
    pub(in crate::server::bus) fn take_unacknowledged(&self) -> Vec<(FrameKind, Bytes)> {
        let mut state = self.state.lock();
        let until = state.removed_bytes + WINDOW_BYTES;
        let mut frames = Vec::new();
        while state.removed_bytes < until
            && let Some((_, message)) = state.pop()
        {
            frames.push((FrameKind::Message, message));
        }
        state.gap = Gap::default();
        state.record_progress();
        self.space_available.notify_waiters();
        frames
    }

    /// Frees the messages that an acknowledgement covers.
    pub(in crate::server::bus) fn acknowledge(&self, payload: &[u8]) -> Result<(), LinkError> {
        let mut state = self.state.lock();
        let progress = &mut state.progress;
        let was_sent =
            |ack: &Ack| Some(ack.next) <= progress.next && ack.bytes <= progress.sent_bytes;
        let Some(ack) = Ack::decode(payload).filter(was_sent) else {
            let detail = "acknowledgement of Pub/Sub messages that were never sent";
            return Err(LinkError::Rejected(Rejection::InvalidPacket, detail.into()));
        };
        progress.acknowledged_bytes = ack.bytes;
        if ack.next >= state.first {
            state.gap = Gap::default();
        }
        while state.first < ack.next && state.pop().is_some() {}
        state.record_progress();
        self.space_available.notify_waiters();
        self.data_available.notify_one();
        Ok(())
    }

    /// Waits until there may be more to [take](Self::take).
    pub(in crate::server::bus) async fn wait_for_data(&self) {
        self.data_available.notified().await;
    }

    /// Drops messages that have waited too long for a connection. The peer has probably restarted, and lost its subscribers.
    pub(in crate::server::bus) fn drop_stale(&self) {
        let is_stale = |(at, _): &(Instant, Bytes)| at.elapsed() > self.stall_timeout;
        self.drop_while(|state| state.messages.front().is_some_and(is_stale));
    }

    pub(in crate::server::bus) fn clear(&self) {
        self.drop_while(|_| true);
    }

    fn drop_while(&self, must_drop: impl Fn(&State) -> bool) {
        self.state.lock().drop_while(must_drop);
        self.space_available.notify_waiters();
    }

    pub(in crate::server::bus) fn is_empty(&self) -> bool {
        self.state.lock().messages.is_empty()
    }

    /// The number of messages that were dropped unacknowledged.
    pub(in crate::server::bus) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}
