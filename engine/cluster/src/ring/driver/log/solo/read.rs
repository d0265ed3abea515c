//! Reads of owned ranges. No other node votes in them and every acknowledged write is applied, so a read needs no lock and
//! no confirmation: it is valid if the range was owned throughout.

use std::sync::atomic::Ordering::Relaxed;

use super::Solo;
use crate::ring::effect::{Outcome, ReadLevel};
use crate::ring::ids::RangeId;
use trilith_redis::collection::Namespace;
use trilith_redis::command::{Command, Encoder};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Solo<S, R> {
    pub async fn read_barrier(&self, range: RangeId, level: ReadLevel) -> Outcome {
        let applied = self.applied(range);
        match self.owns(range) && !matches!(level, ReadLevel::Strong { at_least: 2.. }) {
            true => applied,
            false => self.shards.read_index(range, level).await,
        }
    }

    /// Permits a read of what is applied by now.
    pub(super) fn applied(&self, range: RangeId) -> Outcome {
        let status = self.env.store.ranges().status(range);
        status.map_or(Outcome::NotLeader(None), |status| Outcome::Read {
            index: status.applied.index,
            behind_ms: None,
        })
    }

    /// Answers a read of an owned range, if memory alone has the answer. `None`, and nothing written, if not.
    #[inline]
    pub fn read_now(&self, range: RangeId, command: &Command, out: &mut Encoder<'_>) -> Option<()> {
        let (env, slot) = (&self.env, self.owned.slot(range)?);
        let epoch = slot.epoch().filter(|_| env.stop_reason().is_none())?;
        let now_ms = || env.runtime.wall_ms().max(slot.time_ms.load(Relaxed));
        // If it was reclaimed meanwhile, the range may have moved to other nodes and been destroyed here.
        let is_valid = || slot.epoch() == Some(epoch);
        let (hits, misses) = match command.split_database() {
            (database, Command::Get(key)) => {
                let (range, mut value) = (range as u16, Vec::new());
                let found =
                    (env.store).get_now(Namespace { range, database }, key, now_ms, &mut value);
                let found = found.filter(|_| is_valid())?;
                match found {
                    true => out.bulk(&value),
                    false => out.null(),
                }
                (u64::from(found), u64::from(!found))
            }
            _ if command.is_write() => return None,
            _ => {
                let read = env.store.read_now(command, now_ms());
                let (reply, reads) = read.filter(|_| is_valid())?;
                out.reply(&reply);
                (reads.hits, reads.misses)
            }
        };
        slot.reads.fetch_add(1, Relaxed);
        env.counters.note_reads(hits, misses);
        Some(())
    }
}
