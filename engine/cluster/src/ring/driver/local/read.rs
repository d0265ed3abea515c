//! Serves reads of ranges under exclusive ownership from memory. It never waits, and does not lock the table of owners.

use std::sync::atomic::Ordering::{Acquire, Relaxed};

use crate::ring::driver::inner::Inner;
use crate::ring::driver::route::Route;
use crate::ring::driver::view::Consistency;
use trilith_redis::collection::Home;
use trilith_redis::command::{Command, Encoder};
use trilith_store::{Runtime, Storage};

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Answers a read of a range that is under exclusive ownership, if memory alone has the answer. False, and nothing
    /// written, if not.
    pub(in crate::ring::driver) fn execute_now(
        &self,
        command: &Command,
        how: Consistency,
        out: &mut Encoder<'_>,
    ) -> bool {
        let Route::Range(range) = Route::of(command, self.mode, false) else {
            return false;
        };
        let slot = &self.local.slots[range as usize];
        let turn = slot.turn.load(Acquire);
        if turn.is_multiple_of(2) || how.r > 1 || self.stop_reason().is_some() {
            return false;
        }
        let now_ms = || self.runtime.wall_ms().max(slot.time_ms.load(Relaxed));
        // If it was reclaimed meanwhile, the range may have moved to other nodes and been destroyed here.
        let is_valid = || slot.turn.load(Acquire) == turn;
        let (hits, misses) = match command.unwrapped() {
            (database, Command::Get(key)) => {
                let (home, mut value) = (
                    Home {
                        range: range as u16,
                        database,
                    },
                    Vec::new(),
                );
                let Some(found) = self
                    .store
                    .get_now(home, key, now_ms, &mut value)
                    .filter(|_| is_valid())
                else {
                    return false;
                };
                if found {
                    out.bulk(&value)
                } else {
                    out.null()
                }
                (u64::from(found), u64::from(!found))
            }
            _ if command.is_write() => return false,
            _ => {
                let Some((reply, reads)) = self
                    .store
                    .read_now(command, now_ms())
                    .filter(|_| is_valid())
                else {
                    return false;
                };
                out.reply(&reply);
                (reads.hits, reads.misses)
            }
        };
        slot.reads.fetch_add(1, Relaxed);
        self.counters.note_reads(hits, misses);
        true
    }
}
