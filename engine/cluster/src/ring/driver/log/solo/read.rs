//! Reads of owned ranges. Such a range has no other voter, and every acknowledged write is applied, so a read needs no
//! lock and no leadership confirmation: the result is valid if the range stayed owned throughout the read.

use std::sync::atomic::Ordering::Relaxed;

use super::SoloLog;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{Command, Encoder, Paging};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> SoloLog<S, R> {
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Outcome {
        let applied = self.read_at_applied(range);
        match self.owns(range) && !matches!(level, ReadLevel::Strong { min_replicas: 2.. }) {
            true => applied,
            false => self.shards.read_index(range, level).await,
        }
    }

    /// Returns an outcome that permits a read at the current applied index.
    pub(super) fn read_at_applied(&self, range: RangeId) -> Outcome {
        let status = self.env.store.ranges().status(range);
        status.map_or(Outcome::NotLeader(None), |status| Outcome::Read {
            index: status.applied.index,
            behind_ms: None,
        })
    }

    /// Serves a read of an owned range from memory. If that is not possible, returns `None` and writes nothing to
    /// `out`.
    #[inline]
    pub fn read_now(&self, range: RangeId, command: &Command, out: &mut Encoder<'_>) -> Option<()> {
        let (env, state) = (&self.env, self.owned.atomics_of(range)?);
        let epoch = state.epoch().filter(|_| env.stop_reason().is_none())?;
        let now_ms = || env.runtime.wall_ms().max(state.time_ms.load(Relaxed));
        // A range that the driver has released meanwhile may have moved to other nodes, and its local replica may have
        // been destroyed.
        let is_valid = || state.epoch() == Some(epoch);
        let (hits, misses) = match command.split_database() {
            (database, Command::Get(key)) => {
                let (range, mut value) = (range as u16, Vec::new());
                let namespace = Namespace { range, database };
                let found = env.store.get_cached(namespace, key, now_ms, &mut value);
                let found = found.filter(|_| is_valid())?;
                match found {
                    true => out.bulk(&value),
                    false => out.null(),
                }
                (u64::from(found), u64::from(!found))
            }
            _ if command.is_write() => return None,
            _ => {
                let ranges = range as u16..range as u16 + 1;
                let read = env
                    .store
                    .read_cached(command, ranges, now_ms(), Paging::IfLong);
                let (reply, reads) = read.filter(|_| is_valid())?;
                out.reply(&reply);
                (reads.hits, reads.misses)
            }
        };
        state.reads.fetch_add(1, Relaxed);
        env.counters.record_reads(hits, misses);
        Some(())
    }

    /// As [`Self::read_now`], for a read whose keys are in several ranges. It sees all of them in one state.
    pub fn read_now_across_ranges(&self, command: &Command, out: &mut Encoder<'_>) -> Option<()> {
        let env = &self.env;
        let (mut now_ms, mut epochs) = (env.runtime.wall_ms(), Vec::new());
        for key in command.keys() {
            let state = self.owned.atomics_of(env.mode.range_of(key))?;
            epochs.push((state, state.epoch()?));
            now_ms = now_ms.max(state.time_ms.load(Relaxed));
        }
        let ranges = 0..env.mode.range_count();
        let (reply, reads) = env
            .store
            .read_cached(command, ranges, now_ms, Paging::IfLong)?;
        let is_valid = env.stop_reason().is_none()
            && (epochs.iter()).all(|&(state, epoch)| state.epoch() == Some(epoch));
        is_valid.then(|| {
            out.reply(&reply);
            env.counters.record_reads(reads.hits, reads.misses);
        })
    }
}
