//! Periods in which this node could not serve its clients because of a process suspension, a disk stall or a partition.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::ring::mux::MAX_TICK_GAP_MS;

/// Extends an outage to cover the time that the host needs to accept queued connections.
const ACCEPT_BACKLOG_MS: u64 = 500;
/// TCP retransmits at least this often, so input that arrives later was not delayed by the outage.
const MAX_RETRANSMISSION_MS: u64 = 120_000;

/// Tracks the end of the last outage. It is lock-free because every batch of writes reads it.
pub struct Outages {
    last_tick_ms: AtomicU64,
    outage_end_ms: AtomicU64,
    /// The first tick after the last suspension.
    resumed_ms: AtomicU64,
}

impl Outages {
    /// Creates the tracker. `now_ms` counts as a tick, because the process may be suspended before its first real tick.
    pub fn new(now_ms: u64) -> Self {
        Self {
            last_tick_ms: now_ms.into(),
            outage_end_ms: 0.into(),
            resumed_ms: 0.into(),
        }
    }

    pub fn record_tick(&self, now_ms: u64) {
        if self.is_suspended(now_ms) {
            self.extend(now_ms);
            self.resumed_ms.store(now_ms, Relaxed);
        }
        self.last_tick_ms.store(now_ms, Relaxed);
    }

    /// Records that an outage is in progress.
    pub fn extend(&self, now_ms: u64) {
        self.outage_end_ms
            .fetch_max(now_ms + ACCEPT_BACKLOG_MS, Relaxed);
    }

    /// Whether there was an outage after `since_ms`, recently enough to have delayed a client's input.
    #[inline]
    pub fn occurred_since(&self, since_ms: u64, now_ms: u64) -> bool {
        // After a suspension, clients' tasks may run before the first tick does.
        let is_suspended = self.is_suspended(now_ms);
        let outage_end_ms = self.outage_end_ms.load(Relaxed);
        is_suspended || (since_ms < outage_end_ms && now_ms < outage_end_ms + MAX_RETRANSMISSION_MS)
    }

    pub fn was_suspended_since(&self, since_ms: u64, now_ms: u64) -> bool {
        self.is_suspended(now_ms) || since_ms < self.resumed_ms.load(Relaxed)
    }

    /// Returns how much of the last suspension, which lasted `pause_ms`, may lie after `since_ms`.
    pub fn suspension_overlap_ms(&self, since_ms: u64, pause_ms: u64, now_ms: u64) -> u64 {
        let resumed_ms = match self.is_suspended(now_ms) {
            true => now_ms,
            false => self.resumed_ms.load(Relaxed),
        };
        pause_ms.min(resumed_ms.saturating_sub(since_ms))
    }

    #[inline]
    fn is_suspended(&self, now_ms: u64) -> bool {
        now_ms > self.last_tick_ms.load(Relaxed) + MAX_TICK_GAP_MS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_suspension_is_an_outage_only_for_connections_opened_before_it_ended() {
        let outages = Outages::new(1_000);
        assert!(!outages.occurred_since(500, 1_020));
        assert!(outages.occurred_since(500, 9_000));
        (9_000..200_000).step_by(25).for_each(|now_ms| {
            outages.record_tick(now_ms);
            assert_eq!(outages.occurred_since(9_010, now_ms), now_ms < 129_500);
            assert!(!outages.occurred_since(9_500, now_ms));
        });
    }

    #[test]
    fn earlier_process_suspension_does_not_extend_a_new_write_deadline() {
        let outages = Outages::new(1_000);
        assert_eq!(outages.suspension_overlap_ms(500, 8_000, 9_000), 8_000);
        outages.record_tick(9_000);
        assert_eq!(outages.suspension_overlap_ms(500, 8_000, 9_500), 8_000);
        assert_eq!(outages.suspension_overlap_ms(9_100, 8_000, 9_500), 0);
    }
}
