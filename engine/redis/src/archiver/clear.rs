//! Enumerates the keys that a *clear* (FLUSHALL or FLUSHDB) has removed from a range.
//!
//! FLUSHALL and FLUSHDB are one entry per range, and the entries do not list the keys that they remove. If the store is
//! empty once all of them are applied, a single FLUSHALL is archived. Otherwise each key gets a DEL, read from a snapshot
//! taken beforehand, and the entry's other commands follow. Writes to the same range wait for this, and all writes wait
//! while the DELs form an open atomic group in the feed.
//!
//! Standalone mode needs none of this, because one entry flushes the whole store: see [`flush_commands`].

use std::sync::atomic::Ordering::SeqCst;

use super::task::WRITE_THRESHOLD_BYTES;
use super::{Archiver, KeyWalk};
use crate::archive::aof::encode;
use crate::archive::{Appender, FeedBatch};
use crate::command::split_key;
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::Changes;
use trilith_store::sorted::SortedMap;
use trilith_store::{Result, Runtime, Storage};

const MAX_DELETES_PER_BATCH: usize = 256;

/// The clears whose keys have yet to be archived, by range.
pub(super) type PendingClears<S, R> = SortedMap<u32, PendingClear<S, R>>;

/// A range's state before an entry removed its keys.
pub(super) struct PendingClear<S: Storage, R: Runtime> {
    pin: Pin<S, R>,
    /// The log index of the entry.
    index: u64,
    /// The spans of internal keys that the entry removed.
    spans: Vec<Range>,
}

impl<S: Storage, R: Runtime> PendingClear<S, R> {
    /// `pin` holds the state before the entry at `index` made its `changes`.
    pub(super) fn new(pin: Pin<S, R>, index: u64, changes: &Changes) -> Self {
        let span = |(start, end)| Range::between(start, end);
        let spans = changes.deleted_ranges().map(span).collect();
        Self { pin, index, spans }
    }
}

/// Encodes the spans cleared by `changes` as FLUSHALL and FLUSHDB commands, for a store with a single range.
pub(super) fn flush_commands(changes: &Changes) -> Vec<u8> {
    let mut commands = Vec::new();
    for (start, _) in changes.deleted_ranges() {
        if let Some((database, _)) = split_key(start) {
            encode::in_database(&mut commands, database, |out| {
                encode::command(out, &["FLUSHDB"])
            });
        } else if start.len() == size_of::<u16>() {
            // The prefix is just the range number. Any other span covers a database's collection chunks.
            encode::flush_all(&mut commands);
        }
    }
    commands
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Has the writer task archive the DELs of all pending clears, and waits until it has.
    pub(super) async fn await_clears(&self) {
        let is_resolved = || {
            if !self.feed.has_pending_clears() {
                return Some(());
            }
            self.must_resolve_clears.store(true, SeqCst);
            self.wake();
            None
        };
        self.context.wait_until(is_resolved).await;
    }

    /// Archives a DEL for each key of every pending clear, and unblocks its range in the feed.
    pub(super) async fn resolve_clears(
        &self,
        appender: &mut Appender<S>,
        batch: &mut FeedBatch,
    ) -> Result<()> {
        while let Some((range, clear)) = self.take_clear() {
            for span in &clear.spans {
                let mut walk = KeyWalk::new(clear.pin.clone(), span.clone());
                while self.add_deletes(range, clear.index, &mut walk).await? {
                    if self.feed.pending_bytes() >= WRITE_THRESHOLD_BYTES {
                        self.drain_feed(appender, batch).await?;
                    }
                    self.context.runtime().breathe().await;
                }
            }
            self.feed.end_clear(range, clear.index);
            self.context.notify();
        }
        Ok(())
    }

    fn take_clear(&self) -> Option<(u32, PendingClear<S, R>)> {
        let mut clears = self.clears.lock();
        let range = *clears.keys().next()?;
        Some((range, clears.remove(&range)?))
    }

    /// Archives DELs for the next keys that the entry at `index` removed. Returns false if there were none.
    async fn add_deletes(&self, range: u32, index: u64, walk: &mut KeyWalk<S, R>) -> Result<bool> {
        let mut commands = Vec::new();
        let keys = put_deletes(walk, &mut commands).await?;
        Ok(keys > 0 && self.feed.add_deletes(range, index, &commands, keys))
    }
}

/// Appends a DEL for each of the iterator's next keys, and returns their number.
pub(super) async fn put_deletes<S: Storage, R: Runtime>(
    walk: &mut KeyWalk<S, R>,
    out: &mut Vec<u8>,
) -> Result<u64> {
    let mut keys = Vec::new();
    while keys.len() < MAX_DELETES_PER_BATCH
        && let Some(record) = walk.next().await?
    {
        keys.push((record.namespace.database, record.key.to_vec()));
    }
    for run in keys.chunk_by(|a, b| a.0 == b.0) {
        encode::in_database(out, run[0].0, |out| {
            run.iter().for_each(|(_, key)| encode::del(out, key));
        });
    }
    Ok(keys.len() as u64)
}
