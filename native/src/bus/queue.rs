//! What waits to be sent to one node: bounded by bytes, and the oldest goes first when it is full.
//!
//! The ring tolerates loss, but not a sender that waits.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::packets::SPLIT_BYTES;

/// Packets that have waited for a connection for longer are not worth sending: what they say has been said again
/// since, or is answered as unknown.
const STALE: Duration = Duration::from_secs(2);

/// Encoded packets on their way to one node.
#[derive(Debug)]
pub(super) struct Queue {
    bytes_most: usize,
    waiting: Mutex<Waiting>,
    filled: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    packets: VecDeque<(Instant, Vec<u8>)>,
    /// The bytes of ordinary packets, and of large ones.
    bytes: [usize; 2],
    dropped: u64,
}

/// Large packets have room of their own. Otherwise the next heartbeat would push out an entry that fills the queue.
fn class(packet: &[u8]) -> usize {
    usize::from(packet.len() > SPLIT_BYTES)
}

impl Waiting {
    fn pop(&mut self) -> Option<Vec<u8>> {
        let (_, packet) = self.packets.pop_front()?;
        self.bytes[class(&packet)] -= packet.len();
        Some(packet)
    }

    /// Drops the oldest packet of a class.
    fn make_room(&mut self, of: usize) {
        let oldest = self
            .packets
            .iter()
            .position(|(_, packet)| class(packet) == of);
        if let Some((_, packet)) = oldest.and_then(|place| self.packets.remove(place)) {
            self.bytes[of] -= packet.len();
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
    /// A queue that holds so many bytes of each class, or a single packet.
    pub(super) fn new(bytes_most: usize) -> Self {
        Self {
            bytes_most,
            waiting: Mutex::default(),
            filled: Notify::new(),
        }
    }

    /// Adds a packet, for which the oldest have to go if there is no room.
    pub(super) fn push(&self, packet: Vec<u8>) {
        let mut waiting = self.waiting.lock();
        let class = class(&packet);
        while waiting.bytes[class] > 0 && waiting.bytes[class] + packet.len() > self.bytes_most {
            waiting.make_room(class);
        }
        waiting.bytes[class] += packet.len();
        waiting.packets.push_back((Instant::now(), packet));
        drop(waiting);
        self.filled.notify_one();
    }

    /// Takes the oldest packets: about so many bytes, and one at least if there is one.
    pub(super) fn take(&self, bytes: usize) -> Vec<Vec<u8>> {
        let mut waiting = self.waiting.lock();
        let mut taken = Vec::new();
        let mut sum = 0;
        while sum < bytes
            && let Some(packet) = waiting.pop()
        {
            sum += packet.len();
            taken.push(packet);
        }
        taken
    }

    /// Ready when something has been added since it was last ready.
    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }

    /// Drops what has become stale while there was no connection.
    pub(super) fn drop_stale(&self) {
        let now = Instant::now();
        let mut waiting = self.waiting.lock();
        while let Some((since, _)) = waiting.packets.front()
            && now.duration_since(*since) > STALE
        {
            waiting.drop_oldest();
        }
    }

    /// Drops everything.
    pub(super) fn clear(&self) {
        let mut waiting = self.waiting.lock();
        while !waiting.packets.is_empty() {
            waiting.drop_oldest();
        }
    }

    /// Bytes that wait.
    pub(super) fn bytes(&self) -> u64 {
        self.waiting.lock().bytes.iter().sum::<usize>() as u64
    }

    /// Packets that were dropped.
    pub(super) fn dropped(&self) -> u64 {
        self.waiting.lock().dropped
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
    fn a_packet_that_is_longer_than_the_queue_has_it_for_itself() {
        let queue = Queue::new(10);
        queue.push(vec![1; 4]);
        queue.push(vec![2; 100]);
        assert_eq!((queue.bytes(), queue.dropped()), (100, 1));
        queue.push(vec![3; 4]);
        assert_eq!(queue.take(1), [vec![3; 4]]);
    }

    #[test]
    fn only_a_large_packet_pushes_out_a_large_one() {
        let (queue, large) = (Queue::new(10), |byte| vec![byte; SPLIT_BYTES + 1]);
        for packet in [vec![1; 4], large(2), vec![3; 4], large(4), vec![5; 4]] {
            queue.push(packet);
        }
        assert!(queue.take(usize::MAX) == [vec![3; 4], large(4), vec![5; 4]]);
        assert_eq!((queue.bytes(), queue.dropped()), (0, 2));
    }

    #[test]
    fn packets_are_taken_in_order_and_by_the_batch() {
        let queue = Queue::new(100);
        for byte in 0..5 {
            queue.push(vec![byte; 4]);
        }
        assert_eq!(queue.take(5), [vec![0; 4], vec![1; 4]]);
        assert_eq!(queue.take(1), [vec![2; 4]]);
    }
}
