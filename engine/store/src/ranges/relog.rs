//! Logs unflushed entries again, so that old WAL segments can be removed or a failed WAL replaced.

use super::layer::update_settings;
use super::table::{RelogOutcome, Settings};
use super::{Machine, RangeCore};
use crate::db::tree::FrozenMemtable;
use crate::log::SegmentWriter;
use crate::storage::Durability;
use crate::{Object, Result, Runtime, Storage};

/// Up to this many bytes of entries may always be logged again to free a segment.
const MIN_RELOG_BYTES: u64 = 64 << 10;

/// Logs again the entries that the flush will not cover and whose segments are to be removed, and syncs the WAL.
pub(super) async fn relog_entries<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    frozen: &FrozenMemtable,
) -> Result<RelogOutcome> {
    let (append_end, relogged) = {
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        wal.check_not_broken()?;
        if wal.is_repairing() {
            return Ok(RelogOutcome::default());
        }
        let max_bytes = (core.context.options.segment_bytes / 2).max(MIN_RELOG_BYTES);
        match table.relog(frozen, max_bytes, &mut wal) {
            Ok(relogged) => (wal.end(), relogged),
            Err(error) => {
                let has_begun = wal.begin_repair(&error);
                drop((wal, table));
                if has_begun {
                    core.spawn_repair(error);
                }
                return Ok(RelogOutcome::default());
            }
        }
    };
    core.sync_upto(append_end.position).await?;
    // If the WAL has failed meanwhile, the repair restores these entries, and no segment may be removed.
    let is_synced = core.wal.lock().is_intact_since(append_end);
    match is_synced {
        true => Ok(relogged),
        false => Ok(RelogOutcome::default()),
    }
}

/// Copies all hard state and every unflushed entry to `temporary`, and makes that file the only WAL segment.
pub(super) async fn copy_log<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    segment: u64,
    temporary: &Object,
) -> Result<SegmentWriter<S::Writer>> {
    update_settings(core, |settings| settings.rewritten_segment = segment).await?;
    let mut log = core.wal.begin_rewrite(segment, temporary.clone()).await?;
    {
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        // Later operations are appended after the copied records.
        wal.take_unlogged_ranges();
        table.cache_pending(wal.pending());
        let time_ms = wal.last_time_ms();
        drop(wal);
        table.copy_to(&mut log, time_ms)?;
    }
    log.persist(log.end(), Durability::Synced).await?;
    let (storage, name, len) = (&core.context.storage, Object::Segment(segment), log.bytes());
    storage.replace(temporary.clone(), name.clone()).await?;
    let writer = storage.resume(name, len).await?;
    log.reset_writer(writer, len);
    log.persist(log.end(), Durability::Synced).await?;
    log.mark_synced(log.end());
    let mut manifest = core.edit_manifest().await;
    let settings = Settings {
        rewritten_segment: 0,
        // Every acknowledged entry is now in a synced file.
        wal_failed: false,
        ..Settings::decode(&manifest.settings)?
    };
    (manifest.settings, manifest.log_start) = (settings.encode(), segment);
    drop(manifest.commit().await?);
    Ok(log)
}
