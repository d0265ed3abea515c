//! Integrity verification of a store's files.

use super::Db;
use super::layer::Layer;
use super::wal::Segment;
use crate::log::{ExpectedSegment, SegmentReader};
use crate::{Error, Object, Result, Runtime, Storage};

/// The result of [`Db::verify`].
#[derive(Clone, Debug, Default)]
pub struct VerifyReport {
    /// Number of SSTables checked.
    pub tables: usize,
    /// Number of values files checked.
    pub values_files: usize,
    /// Number of WAL segments checked.
    pub segments: usize,
    /// Number of records in the SSTables.
    pub records: u64,
    /// Number of entries in the WAL.
    pub entries: u64,
    /// The problems found, each with its object and offset where known.
    pub problems: Vec<Error>,
}

impl VerifyReport {
    /// Returns `true` if no problems were found.
    pub fn is_sound(&self) -> bool {
        self.problems.is_empty()
    }
}

impl<S: Storage, R: Runtime, L: Layer<S, R>> Db<S, R, L> {
    /// Reads all SSTables, values files and the synced part of the WAL, and verifies their checksums and structure.
    ///
    /// Corruption and read errors are listed in the result's `problems`; `is_sound` returns `true` if there are none.
    ///
    /// # Errors
    /// Fails only if an earlier fatal error has stopped the store.
    pub async fn verify(&self) -> Result<VerifyReport> {
        let core = self.core();
        core.context.health.check_not_failed()?;
        let mut verified = VerifyReport::default();
        let view = core.tree.view();
        if let Err(error) = view.levels.check_invariants() {
            verified.problems.push(error);
        }
        for (_, meta) in view.levels.all() {
            verified.tables += 1;
            verified.records += meta.entries;
            match view.tables.get(meta.id) {
                Ok(table) => verified.problems.extend(table.verify().await),
                Err(error) => verified.problems.push(error),
            }
            core.context.runtime.breathe().await;
        }
        for values in view.values.values() {
            verified.values_files += 1;
            verified.problems.extend(values.verify().await);
        }
        let segments = {
            let wal = core.wal.lock();
            wal.segments_upto(wal.synced_upto())
        };
        for (Segment { id, start }, end) in segments {
            verified.segments += 1;
            let still_exists = || core.wal.lock().segments().iter().any(|live| live.id == id);
            match self.verify_segment(id, start, end).await {
                Ok(entries) => verified.entries += entries,
                Err(error) if still_exists() => verified.problems.push(error),
                // The segment was removed after a concurrent flush.
                Err(_) => {}
            }
        }
        Ok(verified)
    }

    /// Verifies a segment up to the synced position, and returns its number of entries. The rest is still being written.
    async fn verify_segment(&self, segment: u64, start: u64, end: u64) -> Result<u64> {
        let context = &self.core().context;
        let reader = context.storage.open(Object::Segment(segment)).await?;
        let expected = ExpectedSegment {
            segment,
            store_id: context.store_id,
            start: Some(start),
            synced_upto: end,
            synced_offset: 0,
            // Data after the synced position may be incomplete.
            is_last: true,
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
