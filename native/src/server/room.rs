//! Whether the disk has room for what the store is going to write. The store itself notices only when that fails: its
//! log has set room aside, and goes on for as long as there is some.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use trilith::ErrorKind;
use trilith::archive::ArchiveStats;
use trilith_frontend::info::format_size;
use trilith_frontend::stats::brief_message;

use crate::files::DataDir;

/// From one look to the next.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What is needed beside what is in memory: for a new segment of the log, and for what says which files there are.
const LEAST_BYTES: u64 = 1 << 20;

/// What the last look came to.
#[derive(Debug, Default)]
pub struct Room(Mutex<Option<String>>);

impl Room {
    /// Why writes will soon be refused, if they will.
    pub fn warning(&self) -> Option<String> {
        self.0.lock().clone()
    }

    /// Looks at the disk of `data` for ever. `unwritten` tells what is in memory alone, in bytes.
    pub async fn follow(self: Arc<Self>, data: Arc<DataDir>, unwritten: impl Fn() -> u64) {
        loop {
            let data = Arc::clone(&data);
            let free = tokio::task::spawn_blocking(move || data.run(|dir| dir.free_bytes())).await;
            // Not every file system tells.
            if let Ok(Ok(Some(free))) = free {
                self.note(free, unwritten());
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn note(&self, free: u64, unwritten: u64) {
        let warning = (free < unwritten + LEAST_BYTES).then(|| {
            format!(
                "disk full: free some space before writes are rejected ({} available, {} not yet flushed)",
                format_size(free),
                format_size(unwritten)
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
pub fn of_archive(archive: &ArchiveStats) -> Option<String> {
    let trouble = archive.aof.write_error.as_ref();
    let trouble = trouble.filter(|error| error.kind() == ErrorKind::Full)?;
    Some(format!(
        "disk full: free some space so that the AOF can be written ({})",
        brief_message(trouble)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_memory_alone_has_to_fit_on_the_disk() {
        const MIB: u64 = 1 << 20;
        let room = Room::default();
        let is_short = |free, unwritten| {
            room.note(free, unwritten);
            room.warning().is_some()
        };
        assert!(!is_short(50 * MIB, 40 * MIB));
        assert!(is_short(40 * MIB, 40 * MIB));
        assert!(!is_short(40 * MIB, 0), "it was flushed");
        assert!(is_short(0, 0));
    }
}
