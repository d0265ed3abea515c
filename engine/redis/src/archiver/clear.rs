//! Finds out which keys a range had when all of them, or all of a database, were removed at once.
//!
//! FLUSHALL and FLUSHDB are an entry in each range, and none of them says which keys it removes. If the store has no
//! key left when all of these have been applied, one FLUSHALL is archived. Otherwise each key gets a DEL of its own, from
//! a snapshot that was taken before, and the entry's other commands follow those. Writes of the same range wait for
//! that, and all writes do while the DELs are an open unit of the feed.
//!
//! None of that is needed in standalone mode, where one entry flushes the whole store: see [`flushes_of`].

use std::sync::atomic::Ordering::SeqCst;

use super::Archiver;
use super::KeyWalk;
use super::task::WRITE_BYTES;
use crate::archive::aof::encode;
use crate::archive::{Appender, Batch};
use crate::command::split_key;
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::Changes;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

/// Keys that are archived at a time.
const KEYS_AT_ONCE: usize = 256;

/// The clears whose keys are yet to be archived, by range.
pub(super) type Clears<S, R> = SortedMap<u32, Clear<S, R>>;

/// A range as it was before an entry removed its keys.
pub(super) struct Clear<S: Storage, R: Runtime> {
    pin: Pin<S, R>,
    /// The entry's index.
    index: u64,
    /// The internal keys that it removed.
    spans: Vec<Range>,
}

impl<S: Storage, R: Runtime> Clear<S, R> {
    /// `pin` holds the state before the `changes` of the entry `index`.
    pub(super) fn new(pin: Pin<S, R>, index: u64, changes: &Changes) -> Self {
        let spans = changes
            .deleted_ranges()
            .map(|(start, end)| Range::between(start, end));
        Self {
            pin,
            index,
            spans: spans.collect(),
        }
    }
}

/// The FLUSHALL and FLUSHDB commands that remove what `changes` do, in a store with one range.
pub(super) fn flushes_of(changes: &Changes) -> Vec<u8> {
    let mut commands = Vec::new();
    for (start, _) in changes.deleted_ranges() {
        if let Some((database, _)) = split_key(start) {
            encode::in_database(&mut commands, database, |out| {
                encode::command(out, &["FLUSHDB"])
            });
        } else if start.len() == size_of::<u16>() {
            // It names the range alone. Any other span is that of a database's collection nodes.
            encode::flush_all(&mut commands);
        }
    }
    commands
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Has the ranges that are held resolved, and waits for that.
    pub(super) async fn await_clears(&self) {
        let is_resolved = || {
            if !self.feed.any_held() {
                return Some(());
            }
            self.must_resolve.store(true, SeqCst);
            self.wake();
            None
        };
        self.context.wait_until(is_resolved).await;
    }

    /// Archives a DEL for the keys of all ranges that are held.
    pub(super) async fn resolve_clears(
        &self,
        appender: &mut Appender<S>,
        batch: &mut Batch,
    ) -> Result<()> {
        while let Some((range, clear)) = self.take_clear() {
            for span in &clear.spans {
                let mut walk = KeyWalk::new(clear.pin.clone(), span.clone());
                while self.delete_some(range, clear.index, &mut walk).await? {
                    if self.feed.waiting() >= WRITE_BYTES {
                        self.write_out(appender, batch).await?;
                    }
                    self.context.runtime().breathe().await;
                }
            }
            self.feed.release(range, clear.index);
            self.context.notify();
        }
        Ok(())
    }

    fn take_clear(&self) -> Option<(u32, Clear<S, R>)> {
        let mut clears = self.clears.lock();
        let range = *clears.keys().next()?;
        Some((range, clears.remove(&range)?))
    }

    /// Archives a DEL for the next keys that the entry `index` has removed; false if there were none.
    async fn delete_some(&self, range: u32, index: u64, walk: &mut KeyWalk<S, R>) -> Result<bool> {
        let mut commands = Vec::new();
        let keys = put_deletes(walk, &mut commands).await?;
        Ok(keys > 0 && self.feed.delete(range, index, &commands, keys))
    }
}

/// Appends a DEL for each of the next keys of a walk, and returns their number.
pub(super) async fn put_deletes<S: Storage, R: Runtime>(
    walk: &mut KeyWalk<S, R>,
    out: &mut Vec<u8>,
) -> Result<u64> {
    let mut keys = Vec::new();
    while keys.len() < KEYS_AT_ONCE
        && let Some(record) = walk.next().await?
    {
        keys.push((record.home.database, record.key.to_vec()));
    }
    for run in keys.chunk_by(|one, other| one.0 == other.0) {
        encode::in_database(out, run[0].0, |out| {
            run.iter().for_each(|(_, key)| encode::del(out, key));
        });
    }
    Ok(keys.len() as u64)
}
