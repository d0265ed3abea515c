//! Records which keys are written while a request relies on an earlier [scan](super::scan_cache).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Event, KeyspaceListener};

/// A recording gives up at this much memory.
const MAX_RECORDED_BYTES: usize = 8 << 20;
/// The memory of a recorded key besides its bytes.
const KEY_BYTES: usize = 64;

/// The keys that have received a value since a recording began. Removals are not recorded.
#[derive(Debug, Default)]
pub(super) struct WrittenKeys {
    /// Each begins with the number of its database.
    keys: BTreeSet<Bytes>,
    bytes: usize,
    has_gaps: bool,
}

impl WrittenKeys {
    /// Those of a database. `None` if some may be missing.
    pub(super) fn in_database(&self, database: u8) -> Option<Vec<Bytes>> {
        let keys = self.keys.iter().filter(|key| key[0] == database);
        (!self.has_gaps).then(|| keys.map(|key| key.slice(1..)).collect())
    }

    fn add(&mut self, database: u8, key: &[u8]) {
        if self.keys.insert([&[database], key].concat().into()) {
            self.bytes += KEY_BYTES + key.len();
        }
        if self.bytes > MAX_RECORDED_BYTES {
            self.give_up();
        }
    }

    fn give_up(&mut self) {
        (self.keys, self.has_gaps) = (BTreeSet::new(), true);
    }
}

/// Feeds the recordings that are in use.
#[derive(Debug, Default)]
pub(super) struct KeyRecorder {
    is_on: AtomicBool,
    recordings: Mutex<Vec<Weak<Mutex<WrittenKeys>>>>,
}

impl KeyRecorder {
    /// Begins a recording, which ends when the result is dropped.
    pub(super) fn record(&self) -> Arc<Mutex<WrittenKeys>> {
        let (written, mut recordings) = (Arc::default(), self.recordings.lock());
        recordings.retain(|recording| recording.strong_count() > 0);
        recordings.push(Arc::downgrade(&written));
        self.is_on.store(true, SeqCst);
        written
    }

    fn update(&self, change: impl Fn(&mut WrittenKeys)) {
        let mut recordings = self.recordings.lock();
        recordings.retain(|recording| {
            recording.upgrade().is_some_and(|written| {
                let mut written = written.lock();
                change(&mut written);
                !written.has_gaps
            })
        });
        self.is_on.store(!recordings.is_empty(), SeqCst);
    }
}

impl KeyspaceListener for KeyRecorder {
    fn is_enabled(&self) -> bool {
        self.is_on.load(SeqCst)
    }

    fn on_change(&self, _range: u32, event: Event<'_>) {
        if event.kind.is_some() {
            self.update(|written| written.add(event.database, event.key));
        }
    }

    fn on_range_reset(&self, _range: u32) {
        self.update(WrittenKeys::give_up);
    }
}
