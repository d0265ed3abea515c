//! Libraries of functions in the archive. They live in the cluster's map and in no range, so the node reports them.
//!
//! Every change is archived as the complete set, FUNCTION FLUSH and then one FUNCTION LOAD for each library. Repeating
//! these commands is harmless, so they need no position.

use bytes::Bytes;

use super::Archiver;
use crate::archive::aof::encode;
use trilith_store::{Runtime, Storage};

/// The libraries that were reported last.
#[derive(Default)]
pub(super) struct Libraries {
    /// The code of each; `None` until the first report.
    pub codes: Option<Vec<Bytes>>,
    /// When they last changed while the store was open; 0 if they have not.
    pub changed_ms: u64,
    /// The AOF was written before the store was opened, and may have other libraries.
    pub may_be_stale: bool,
}

impl<S: Storage, R: Runtime> Archiver<S, R> {
    /// Reports the code of all libraries, and archives it if it differs from what was reported before. `now_ms` reads
    /// the cluster's clock: the host's may be ahead, and the archive's time never goes back.
    pub fn set_libraries(&self, codes: Vec<Bytes>, now_ms: impl FnOnce() -> u64) {
        let mut libraries = self.libraries.lock();
        let is_news = match &libraries.codes {
            Some(before) if *before == codes => false,
            Some(_) => {
                libraries.changed_ms = now_ms();
                self.feed.note_changes(1);
                true
            }
            None => libraries.may_be_stale || !codes.is_empty(),
        };
        if is_news {
            let mut commands = Vec::new();
            encode::command(&mut commands, &[&b"FUNCTION"[..], b"FLUSH"]);
            for code in &codes {
                encode::command(&mut commands, &[&b"FUNCTION"[..], b"LOAD", code]);
            }
            self.stream.add_commands(&commands);
            let feed = &self.feed;
            feed.add_absolute(libraries.changed_ms, commands);
            self.wake_writer_for(feed.waiting());
        }
        libraries.codes = Some(codes);
    }
}
