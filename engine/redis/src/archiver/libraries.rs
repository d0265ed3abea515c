//! Function libraries in the archive. They are stored in the cluster map rather than in a range, so the node reports them.
//!
//! Every change is archived as the complete set: FUNCTION FLUSH, then one FUNCTION LOAD per library. These commands are
//! idempotent, so they need no log position.

use bytes::Bytes;

use super::Archiver;
use crate::archive::aof::encode;
use trilith_store::{Runtime, Storage};

/// The most recently reported function libraries.
#[derive(Default)]
pub(super) struct Libraries {
    /// The source code of each library; `None` until the first report.
    pub sources: Option<Vec<Bytes>>,
    /// The time of the last change since the store was opened, or 0 if there was none.
    pub changed_ms: u64,
    /// Whether the AOF predates the opening of the store, and so may contain different libraries.
    pub may_be_stale: bool,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Records the source code of all libraries, and archives it if it has changed. `now_ms` must read the cluster's clock:
    /// the host's may be ahead, and the archive's time never decreases.
    pub fn set_libraries(&self, sources: Vec<Bytes>, now_ms: impl FnOnce() -> u64) {
        let mut libraries = self.libraries.lock();
        let must_archive = match &libraries.sources {
            Some(before) if *before == sources => false,
            Some(_) => {
                libraries.changed_ms = now_ms();
                self.feed.count_changes(1);
                true
            }
            None => libraries.may_be_stale || !sources.is_empty(),
        };
        if must_archive {
            let mut commands = Vec::new();
            encode::command(&mut commands, &[&b"FUNCTION"[..], b"FLUSH"]);
            for code in &sources {
                encode::command(&mut commands, &[&b"FUNCTION"[..], b"LOAD", code]);
            }
            self.stream.add_commands(&commands);
            let feed = &self.feed;
            feed.add_idempotent(libraries.changed_ms, commands);
            self.wake_writer_for(feed.pending_bytes());
        }
        libraries.sources = Some(sources);
    }
}
