//! Records which keys are written while a request relies on an earlier [scan](super::scan_cache).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;
use trilith_redis::command::{Event, KeyspaceListener};

/// A recording is abandoned when it exceeds this size.
const MAX_RECORDED_BYTES: usize = 8 << 20;
/// The memory overhead of one recorded key.
const KEY_OVERHEAD_BYTES: usize = 64;

/// The keys written since a recording began. Deletions are not recorded.
#[derive(Debug, Default)]
pub(super) struct WrittenKeys {
    /// Each key is prefixed with its database number.
    keys: BTreeSet<Bytes>,
    bytes: usize,
    is_incomplete: bool,
}

impl WrittenKeys {
    /// Returns the written keys of a database, or `None` if the recording is incomplete.
    pub(super) fn in_database(&self, database: u8) -> Option<Vec<Bytes>> {
        let keys = self.keys.iter().filter(|key| key[0] == database);
        (!self.is_incomplete).then(|| keys.map(|key| key.slice(1..)).collect())
    }

    fn add(&mut self, database: u8, key: &[u8]) {
        if self.keys.insert([&[database], key].concat().into()) {
            self.bytes += KEY_OVERHEAD_BYTES + key.len();
        }
        if self.bytes > MAX_RECORDED_BYTES {
            self.abandon();
        }
    }

    fn abandon(&mut self) {
        (self.keys, self.is_incomplete) = (BTreeSet::new(), true);
    }
}

/// A keyspace listener that adds written keys to all active recordings.
#[derive(Debug, Default)]
pub(super) struct KeyRecorder {
    is_enabled: AtomicBool,
    recordings: Mutex<Vec<Weak<Mutex<WrittenKeys>>>>,
}

impl KeyRecorder {
    /// Begins a recording, which ends when the returned handle is dropped.
    pub(super) fn start_recording(&self) -> Arc<Mutex<WrittenKeys>> {
        let (written, mut recordings) = (Arc::default(), self.recordings.lock());
        recordings.retain(|recording| recording.strong_count() > 0);
        recordings.push(Arc::downgrade(&written));
        self.is_enabled.store(true, SeqCst);
        written
    }

    fn update(&self, change: impl Fn(&mut WrittenKeys)) {
        let mut recordings = self.recordings.lock();
        recordings.retain(|recording| {
            recording.upgrade().is_some_and(|written| {
                let mut written = written.lock();
                change(&mut written);
                !written.is_incomplete
            })
        });
        self.is_enabled.store(!recordings.is_empty(), SeqCst);
    }
}

impl KeyspaceListener for KeyRecorder {
    fn is_enabled(&self) -> bool {
        self.is_enabled.load(SeqCst)
    }

    fn on_change(&self, _range: u32, event: Event<'_>) {
        if event.kind.is_some() {
            self.update(|written| written.add(event.database, event.key));
        }
    }

    fn on_range_reset(&self, _range: u32) {
        self.update(WrittenKeys::abandon);
    }
}
