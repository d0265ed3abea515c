//! Periodic maintenance of the replicas' logs and states.

use std::sync::Arc;

use super::Shards;
use crate::ring::effect::Input;
use crate::ring::mux::MuxInput;
use crate::ring::replica::Replica;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Shards<S, R> {
    /// Whether every append is durable.
    pub fn all_appends_durable(&self) -> bool {
        self.lock_each().all(|shard| shard.is_idle())
    }

    /// Updates the store's WAL retention for lagging replicas.
    pub fn update_wal_retention(&self) {
        let has_peers = !self.cluster.is_single_node();
        let max_bytes = u64::from(has_peers) * self.env.options.wal_retention;
        (self.env.store).retain_log(
            max_bytes,
            has_peers && self.any(Replica::needs_wal_retention),
        );
    }

    /// Notifies the replicas of the entries that are in SSTables, if the number of flushes has changed.
    pub fn notify_flushed(self: &Arc<Self>, last_flush_count: &mut Option<u64>) {
        let (flushes, upto) = self.env.store.ranges().flushed_indexes();
        if last_flush_count.replace(flushes) == Some(flushes) {
            return;
        }
        for index in 0..self.count() {
            self.step(index, |shard, now| {
                for &(range, upto) in upto.iter().filter(|entry| self.shard_of(entry.0) == index) {
                    shard.step(now, MuxInput::Range(range, Input::Flushed { upto }));
                }
            });
        }
    }

    /// Starts a scrub, which compares the replicas of one of the ranges that this node leads.
    pub fn scrub(self: &Arc<Self>, turn: u64) {
        let led = self.led_ranges();
        if let Some(index) = turn.checked_rem(led.len() as u64) {
            self.input(led[index as usize], Input::Scrub);
        }
    }
}
