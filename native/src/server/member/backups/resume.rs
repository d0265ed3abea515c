//! The state of an unfinished backup, which outlives its connection so that the backup can be resumed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::store::{Position, RangeBackup};

use crate::server::process::task::spawn;
use crate::{FileStorage, NativeRuntime};

/// How long the state is retained after its last span. Until then, compaction cannot reclaim overwritten data.
const RETENTION: Duration = Duration::from_secs(600);

type Backup = RangeBackup<FileStorage, NativeRuntime>;

/// The state that a backup can be resumed from. Clones share it.
#[derive(Clone, Default)]
pub struct ResumeState(Arc<Mutex<Option<State>>>);

struct State {
    range: RangeId,
    backup: Backup,
    expires_at: Instant,
}

impl ResumeState {
    /// Retains the state of a range, replacing any previous one.
    pub fn save(&self, range: RangeId, backup: Backup) {
        let expires_at = Instant::now() + RETENTION;
        *self.0.lock() = Some(State {
            range,
            backup,
            expires_at,
        });
        let slot = Arc::downgrade(&self.0);
        spawn(async move {
            sleep_until(expires_at).await;
            if let Some(slot) = slot.upgrade() {
                slot.lock().take_if(|state| state.expires_at <= expires_at);
            }
        });
    }

    /// Returns the retained state, positioned at its first key, if it belongs to `range`.
    pub fn get(&self, range: RangeId) -> Option<Backup> {
        let slot = self.0.lock();
        let state = slot.as_ref().filter(|state| state.range == range)?;
        Some(state.backup.starting_at(&[]))
    }

    /// Releases the retained state if it is at `position`, once that backup is complete.
    pub fn release(&self, position: Position) {
        let mut slot = self.0.lock();
        slot.take_if(|state| state.backup.position() == position);
    }
}
