//! Rate limit on the snapshots and entries that this node sends to new replicas, shared by all ranges and set by the
//! cluster map.
//!
//! A token bucket with one token per byte. A snapshot part is read while any tokens remain, and charged once its size is
//! known, so reads in flight can overdraw the bucket. Entries for learners have priority over snapshot parts, and may
//! overdraw the bucket by one second's tokens, because a snapshot is wasted unless the subsequent entries arrive soon.

use std::collections::VecDeque;

use super::{MuxEffect, ReplicaMux};
use crate::ring::effect::{Effect, Now};
use crate::ring::ids::RangeId;
use trilith_redis::Mode;

/// The bucket's capacity, in milliseconds of its refill rate.
const BURST_MS: u64 = 100;

/// In standalone mode a snapshot gets at least a quarter of the bandwidth, because it contains all the data, and the log is
/// retained until the transfer completes.
const STANDALONE_MIN_RATE_DIVISOR: u64 = 4;

/// A token bucket that limits the bytes sent to new replicas.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// Queued reads of snapshot parts: range, snapshot id, part number.
    queued_reads: VecDeque<(RangeId, u64, u64)>,
    tokens: i64,
    tokens_per_second: i64,
    /// The fraction of a token left over from the last refill, in thousandths.
    remainder: u64,
    last_fill_ms: u64,
    /// The total bytes sent to new replicas.
    pub(super) sent_bytes: u64,
}

impl Throttle {
    pub(super) fn queue(&mut self, range: RangeId, id: u64, number: u64) {
        self.queued_reads.push_back((range, id, number));
    }

    pub(super) fn cancel_snapshot(&mut self, snapshot: u64) {
        self.queued_reads.retain(|&(_, id, _)| id != snapshot);
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        let bytes = bytes as u64;
        self.sent_bytes += bytes;
        self.tokens = self.tokens.saturating_sub_unsigned(bytes);
    }

    /// The number of bytes of entries that may be sent now.
    pub(super) fn entry_budget(&self) -> usize {
        let budget = self.tokens.saturating_add(self.tokens_per_second);
        // A budget that exceeds `usize` is effectively unlimited.
        usize::try_from(budget.max(0)).unwrap_or(usize::MAX)
    }

    fn fill(&mut self, now_ms: u64, bytes_per_second: u64) {
        let elapsed_ms = now_ms.saturating_sub(self.last_fill_ms);
        self.last_fill_ms = now_ms;
        self.tokens_per_second = i64::try_from(bytes_per_second).unwrap_or(i64::MAX);
        let thousandths = bytes_per_second
            .saturating_mul(elapsed_ms)
            .saturating_add(self.remainder);
        self.remainder = thousandths % 1000;
        // At least one token, or a very low rate would never allow anything to be sent.
        let capacity = (bytes_per_second.saturating_mul(BURST_MS) / 1000).max(1);
        let capacity = i64::try_from(capacity).unwrap_or(i64::MAX);
        let filled = self.tokens.saturating_add_unsigned(thousandths / 1000);
        self.tokens = filled.min(capacity);
    }
}

impl ReplicaMux {
    /// Refills the token bucket. Without a cluster map there is no limit.
    pub(super) fn fill_throttle(&mut self, now: Now) {
        let rate = self.map().map_or(u64::MAX, |map| {
            let limit = map.rebalancing.bytes_per_second / self.shard.1;
            let floor = match map.mode {
                Mode::Standalone => limit / STANDALONE_MIN_RATE_DIVISOR,
                Mode::Cluster => 0,
            };
            self.pacer.scale_limit(limit).max(floor)
        });
        self.throttle.fill(now.monotonic_ms, rate);
    }

    /// Emits queued reads of snapshot parts while the rate limit allows.
    pub(super) fn dispatch_snapshot_reads(&mut self, out: &mut Vec<MuxEffect>) {
        let settings = self.map().map(|map| map.rebalancing);
        let may_send = |tokens: i64| settings.is_none_or(|settings| tokens > 0 && !settings.paused);
        while may_send(self.throttle.tokens)
            && let Some((range, id, number)) = self.throttle.queued_reads.pop_front()
        {
            // A part is charged only once it has been read, so all queued parts share the remaining tokens.
            let effect = Effect::SnapshotRead { id, number };
            out.push(MuxEffect::Range(range, effect));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overdraft_is_repaid_by_later_refills() {
        let mut throttle = Throttle::default();
        throttle.fill(1_000, 10_000);
        assert_eq!(throttle.tokens, 1_000);
        throttle.charge(3_000);
        throttle.fill(1_100, 10_000);
        assert_eq!(throttle.tokens, -1_000);
        throttle.fill(1_201, 10_000);
        assert_eq!(throttle.tokens, 10);
    }

    #[test]
    fn entries_may_overdraw_by_one_second() {
        let mut throttle = Throttle::default();
        throttle.fill(1_000, 10_000);
        throttle.charge(8_000);
        assert!(throttle.tokens < 0);
        assert_eq!(throttle.entry_budget(), 3_000);
        throttle.charge(4_000);
        assert_eq!(throttle.entry_budget(), 0);
    }

    #[test]
    fn fractional_tokens_accumulate() {
        let mut throttle = Throttle::default();
        throttle.charge(100);
        for now_ms in 1..=100 {
            throttle.fill(now_ms, 1_010);
        }
        assert_eq!(throttle.tokens, 1);
    }
}
