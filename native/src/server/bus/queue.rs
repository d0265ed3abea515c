//! The send queue for one peer. Its size is bounded in bytes, and the oldest packets are dropped when it is full.
//!
//! Replication tolerates packet loss, but not a sender that blocks.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::packets::SPLIT_BYTES;

/// Packets that wait longer for a connection are dropped: by then their contents have been retransmitted, or the outcome
/// has been reported as unknown.
const MAX_PACKET_AGE: Duration = Duration::from_secs(2);

/// Encoded packets that wait to be sent to one peer.
#[derive(Debug)]
pub(super) struct Queue {
    max_bytes: usize,
    state: Mutex<QueueState>,
    pushed: Notify,
}

#[derive(Debug, Default)]
struct QueueState {
    packets: VecDeque<(Instant, Vec<u8>)>,
    /// Queued bytes by size class: ordinary packets, and large packets.
    bytes: [usize; 2],
    dropped: u64,
}

/// Large packets have their own byte budget. Otherwise the next heartbeat would evict an entry that fills the queue.
fn size_class(packet: &[u8]) -> usize {
    usize::from(packet.len() > SPLIT_BYTES)
}

impl QueueState {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let (_, packet) = self.packets.pop_front()?;
        self.bytes[size_class(&packet)] -= packet.len();
        Some(packet)
    }

    /// Drops the oldest packet of a size class.
    fn evict_oldest(&mut self, class: usize) {
        let is_in_class = |(_, packet): &(_, Vec<u8>)| size_class(packet) == class;
        let oldest = self.packets.iter().position(is_in_class);
        if let Some((_, packet)) = oldest.and_then(|index| self.packets.remove(index)) {
            self.bytes[class] -= packet.len();
            self.dropped += 1;
        }
    }

    fn drop_oldest(&mut self) {
        if self.pop().is_some() {
            self.dropped += 1;
        }
    }
}

impl Queue {
    /// Creates a queue that holds, of each size class, up to `max_bytes` or a single oversized packet.
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            state: Mutex::default(),
            pushed: Notify::new(),
        }
    }

    /// Adds a packet, and evicts the oldest packets of its size class if the queue is full.
    pub(super) fn push(&self, packet: Vec<u8>) {
        let mut state = self.state.lock();
        let class = size_class(&packet);
        while state.bytes[class] > 0 && state.bytes[class] + packet.len() > self.max_bytes {
            state.evict_oldest(class);
        }
        state.bytes[class] += packet.len();
        state.packets.push_back((Instant::now(), packet));
        drop(state);
        self.pushed.notify_one();
    }

    /// Removes the oldest packets until their total size reaches `bytes` or the queue is empty.
    pub(super) fn take(&self, bytes: usize) -> Vec<Vec<u8>> {
        let mut state = self.state.lock();
        let mut taken = Vec::new();
        let mut total_bytes = 0;
        while total_bytes < bytes
            && let Some(packet) = state.pop()
        {
            total_bytes += packet.len();
            taken.push(packet);
        }
        taken
    }

    /// Waits until a packet has been pushed since the previous wait ended.
    pub(super) async fn wait_for_push(&self) {
        self.pushed.notified().await;
    }

    /// Drops the packets that expired while there was no connection.
    pub(super) fn drop_stale(&self) {
        let now = Instant::now();
        let mut state = self.state.lock();
        while let Some((queued_at, _)) = state.packets.front()
            && now.duration_since(*queued_at) > MAX_PACKET_AGE
        {
            state.drop_oldest();
        }
    }

    /// Drops all packets, and counts them as dropped.
    pub(super) fn clear(&self) {
        let mut state = self.state.lock();
        while !state.packets.is_empty() {
            state.drop_oldest();
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.state.lock().bytes.iter().sum::<usize>() as u64
    }

    pub(super) fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_the_oldest_and_counts_it() {
        let queue = Queue::new(10);
        for byte in 0..4 {
            queue.push(vec![byte; 4]);
        }
        assert_eq!((queue.bytes(), queue.dropped()), (8, 2));
        assert_eq!(queue.take(usize::MAX), [vec![2; 4], vec![3; 4]]);
        assert_eq!(queue.bytes(), 0);
    }

    #[test]
    fn an_oversized_packet_occupies_the_whole_queue() {
        let queue = Queue::new(10);
        queue.push(vec![1; 4]);
        queue.push(vec![2; 100]);
        assert_eq!((queue.bytes(), queue.dropped()), (100, 1));
        queue.push(vec![3; 4]);
        assert_eq!(queue.take(1), [vec![3; 4]]);
    }

    #[test]
    fn only_a_large_packet_evicts_a_large_packet() {
        let (queue, large) = (Queue::new(10), |byte| vec![byte; SPLIT_BYTES + 1]);
        for packet in [vec![1; 4], large(2), vec![3; 4], large(4), vec![5; 4]] {
            queue.push(packet);
        }
        assert!(queue.take(usize::MAX) == [vec![3; 4], large(4), vec![5; 4]]);
        assert_eq!((queue.bytes(), queue.dropped()), (0, 2));
    }

    #[test]
    fn packets_are_taken_in_order_and_in_batches() {
        let queue = Queue::new(100);
        for byte in 0..5 {
            queue.push(vec![byte; 4]);
        }
        assert_eq!(queue.take(5), [vec![0; 4], vec![1; 4]]);
        assert_eq!(queue.take(1), [vec![2; 4]]);
    }
}
