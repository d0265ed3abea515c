//! Checking everything that a store has written.

use super::Db;
use super::layer::Layer;
use super::wal::Segment;
use crate::log::{Expected, SegmentReader};
use crate::{Error, Object, Result, Runtime, Storage};

/// What [`super::Db::verify`] has read, and what is wrong.
#[derive(Clone, Debug, Default)]
pub struct Verified {
    /// Tables read from end to end.
    pub tables: usize,
    /// Files of large values read from end to end.
    pub values_files: usize,
    /// Segments of the log read.
    pub segments: usize,
    /// Records in the tables.
    pub records: u64,
    /// Entries in the log.
    pub entries: u64,
    /// Everything that is not as it should be; each error names object and offset.
    pub problems: Vec<Error>,
}

impl Verified {
    /// Whether all is well.
    pub fn is_sound(&self) -> bool {
        self.problems.is_empty()
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Reads everything and checks every checksum and invariant.
    ///
    /// # Errors
    /// Only if the store is closed; what is wrong with the data is in the answer.
    pub async fn verify(&self) -> Result<Verified> {
        self.core().context.health.check_alive()?;
        let mut verified = Verified::default();
        let view = self.core().tree.view();
        if let Err(error) = view.levels.check_invariants() {
            verified.problems.push(error);
        }
        for (_, meta) in view.levels.all() {
            verified.tables += 1;
            verified.records += meta.entries;
            match view.table(meta.id) {
                Ok(table) => verified.problems.extend(table.verify().await),
                Err(error) => verified.problems.push(error),
            }
            self.core().context.runtime.breathe().await;
        }
        for values in view.values.values() {
            verified.values_files += 1;
            verified.problems.extend(values.verify().await);
        }
        let segments = {
            let wal = self.core().wal.lock();
            wal.segments_upto(wal.synced_upto())
        };
        for (Segment { id, start }, end) in segments {
            verified.segments += 1;
            let is_kept = || {
                self.core()
                    .wal
                    .lock()
                    .segments()
                    .iter()
                    .any(|kept| kept.id == id)
            };
            match self.verify_segment(id, start, end).await {
                Ok(entries) => verified.entries += entries,
                Err(error) if is_kept() => verified.problems.push(error),
                // It was flushed and dropped meanwhile.
                Err(_) => {}
            }
        }
        Ok(verified)
    }

    /// Reads a segment up to what is known to be synced; what lies behind is being written.
    async fn verify_segment(&self, segment: u64, start: u64, end: u64) -> Result<u64> {
        let reader = self
            .core()
            .context
            .storage
            .open(Object::Segment(segment))
            .await?;
        let expected = Expected {
            segment,
            store: self.core().context.store_id,
            start: Some(start),
            synced_upto: end,
            synced_offset: 0,
            // What follows the synced part need not be whole.
            last: true,
        };
        let mut reader = SegmentReader::open(reader, expected).await?;
        let mut entries = 0;
        while let Some(replayed) = reader.next().await? {
            entries += 1;
            if replayed.position >= end {
                break;
            }
        }
        Ok(entries)
    }
}
