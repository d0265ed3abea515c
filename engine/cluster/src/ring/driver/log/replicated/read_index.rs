//! Gets one read index for many reads of a range, without an operation for each.

use super::ReplicatedLog;
use crate::ring::driver::RequestGroup;
use crate::ring::driver::shards::SHARD_TIMEOUT_MS;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use crate::ring::mux::MuxInput;
use crate::ring::replica::Replica;
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> ReplicatedLog<S, R> {
    /// Waits until the local replica may serve `count` of a client's reads. The outcome is then [`Outcome::Read`]. Returns
    /// `None` at once if another node might serve the reads sooner.
    pub async fn read_index_for(
        &self,
        range: RangeId,
        level: ReadLevel,
        count: usize,
    ) -> Option<Outcome> {
        let (group, mut must_execute_effects) = (RequestGroup::default(), None);
        let is_current = |replica: &Replica| replica.is_leader() || replica.is_up_to_date();
        (self.shards).step_buffered(self.shards.shard_of(range), |shard, now| {
            if !shard.mux.replica(range).is_some_and(is_current) {
                return;
            }
            if let Some(queue) = shard.queues.get_mut(&range) {
                queue.reads += count as u64;
            }
            // A task that has already buffered effects executes these too.
            must_execute_effects = Some(!shard.has_buffered_effects());
            let deadline_ms = now.monotonic_ms + SHARD_TIMEOUT_MS;
            let request = (shard.requests).add(&group, deadline_ms, Outcome::NotLeader(None));
            let read = MuxInput::Read {
                request,
                range,
                level,
            };
            shard.step(now, read);
        });
        if must_execute_effects? {
            self.shards.execute_buffered().await;
        }
        Some(group.wait_one().await)
    }
}
