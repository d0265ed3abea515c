//! Monitors whether the disk has enough free space for the store's unflushed data. The store itself notices only when a
//! flush fails, because the WAL continues in its preallocated space.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use trilith::ErrorKind;
use trilith_frontend::info::format_size;
use trilith_frontend::stats::brief_message;
use trilith_redis::archive::ArchiveStats;

use crate::embedded::files::DataDir;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The free space needed beyond the unflushed data, for a new WAL segment and the manifest.
const HEADROOM_BYTES: u64 = 1 << 20;

/// Polls free disk space, and holds the warning from the last poll, if any.
#[derive(Debug, Default)]
pub struct FreeSpaceMonitor(Mutex<Option<String>>);

impl FreeSpaceMonitor {
    /// Returns a warning if writes will soon be rejected for lack of space.
    pub fn warning(&self) -> Option<String> {
        self.0.lock().clone()
    }

    /// Polls the free space of `data` forever. `unflushed` returns the size of the unflushed data in bytes.
    pub async fn run(self: Arc<Self>, data: Arc<DataDir>, unflushed: impl Fn() -> u64) {
        loop {
            let data = Arc::clone(&data);
            let free = tokio::task::spawn_blocking(move || data.run(|dir| dir.free_bytes())).await;
            // Not every file system reports its free space.
            if let Ok(Ok(Some(free))) = free {
                self.update(free, unflushed());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn update(&self, free: u64, unflushed: u64) {
        let warning = (free < unflushed + HEADROOM_BYTES).then(|| {
            format!(
                "disk full: free some space before writes are rejected ({} available, {} not yet flushed)",
                format_size(free),
                format_size(unflushed)
            )
        });
        let mut last = self.0.lock();
        if let (Some(text), None) = (&warning, &*last) {
            tracing::warn!("{text}");
        }
        *last = warning;
    }
}

/// A warning if the AOF has run out of space. The node still accepts writes.
pub fn archive_warning(archive: &ArchiveStats) -> Option<String> {
    let failure = archive.aof.write_error.as_ref();
    let failure = failure.filter(|error| error.kind() == ErrorKind::Full)?;
    Some(format!(
        "disk full: free some space so that the AOF can be written ({})",
        brief_message(failure)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_if_unflushed_data_does_not_fit_on_disk() {
        const MIB: u64 = 1 << 20;
        let monitor = FreeSpaceMonitor::default();
        let warns = |free, unflushed| {
            monitor.update(free, unflushed);
            monitor.warning().is_some()
        };
        assert!(!warns(50 * MIB, 40 * MIB));
        assert!(warns(40 * MIB, 40 * MIB));
        assert!(!warns(40 * MIB, 0), "no warning after a flush");
        assert!(warns(0, 0));
    }
}
