//! Logs unflushed entries again, so that old WAL segments can be removed or a failed WAL replaced.

use super::layer::update_settings;
use super::table::{Forwarded, Settings};
use super::{Machine, RangeCore};
use crate::db::tree::Frozen;
use crate::log::Log;
use crate::storage::Durability;
use crate::{Object, Result, Runtime, Storage};

/// This many bytes of entries are always logged again so that a segment can be removed.
const MIN_FORWARD_BYTES: u64 = 64 << 10;

/// Logs the entries again that will not be in tables and whose segments are to be removed, and syncs the log.
pub(super) async fn forward<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    frozen: &Frozen,
) -> Result<Forwarded> {
    let (ticket, forwarded) = {
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        wal.check_not_broken()?;
        if wal.is_repairing() {
            return Ok(Forwarded::default());
        }
        let max_bytes = (core.context.options.segment_bytes / 2).max(MIN_FORWARD_BYTES);
        match table.forward(frozen, max_bytes, &mut wal) {
            Ok(forwarded) => (wal.end(), forwarded),
            Err(error) => {
                let has_begun = wal.begin_repair(&error);
                drop((wal, table));
                if has_begun {
                    core.spawn_repair(error);
                }
                return Ok(Forwarded::default());
            }
        }
    };
    core.sync_upto(ticket.position).await?;
    // Otherwise these entries are in the repaired log, or will be, and no segment may be removed.
    let is_synced = core.wal.lock().is_intact_since(ticket);
    Ok(if is_synced {
        forwarded
    } else {
        Forwarded::default()
    })
}

/// Copies all hard state and every entry that is not in tables to `draft`, and makes that the only segment.
pub(super) async fn copy_log<S: Storage, R: Runtime, M: Machine>(
    core: &RangeCore<S, R, M>,
    segment: u64,
    draft: &Object,
) -> Result<Log<S::Writer>> {
    update_settings(core, |settings| settings.leap = segment).await?;
    let mut log = core.wal.begin_rewrite(segment, draft.clone()).await?;
    {
        let mut table = core.layer.table.lock();
        let mut wal = core.wal.lock();
        // Operations from here on come after what is copied.
        wal.take_unlogged_ranges();
        table.hold_pending(wal.pending());
        let time_ms = wal.last_time_ms();
        drop(wal);
        table.copy_to(&mut log, time_ms)?;
    }
    log.settle(log.end(), Durability::Synced).await?;
    let (storage, name, len) = (&core.context.storage, Object::Segment(segment), log.bytes());
    storage.replace(draft.clone(), name.clone()).await?;
    let writer = storage.resume(name, len).await?;
    log.cut_back(writer, len);
    log.settle(log.end(), Durability::Synced).await?;
    log.note_synced(log.end());
    let mut manifest = core.edit_manifest().await;
    let settings = Settings {
        leap: 0,
        // Every acknowledged entry is in files that are synced.
        failed: false,
        ..Settings::decode(&manifest.settings)?
    };
    (manifest.settings, manifest.log_start) = (settings.encode(), segment);
    drop(manifest.commit().await?);
    Ok(log)
}
