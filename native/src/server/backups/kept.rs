//! The state of an unfinished backup, which outlives its connection so that the backup can be resumed.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use trilith::ring::RangeId;
use trilith::ring::store::{Position, RangeBackup};

use crate::task::boxed;
use crate::{FileStorage, NativeRuntime};

/// How long a state is kept after its last span. Meanwhile compaction cannot free what was overwritten.
const KEPT_FOR: Duration = Duration::from_secs(600);

type Backup = RangeBackup<FileStorage, NativeRuntime>;

/// The state that a backup can be resumed from. Clones share it.
#[derive(Clone, Default)]
pub struct Kept(Arc<Mutex<Option<State>>>);

struct State {
    range: RangeId,
    backup: Backup,
    until: Instant,
}

impl Kept {
    /// Keeps the state of a range, in place of any other.
    pub fn keep(&self, range: RangeId, backup: Backup) {
        let until = Instant::now() + KEPT_FOR;
        *self.0.lock() = Some(State {
            range,
            backup,
            until,
        });
        let kept = Arc::downgrade(&self.0);
        tokio::spawn(boxed(async move {
            sleep_until(until).await;
            if let Some(kept) = kept.upgrade() {
                kept.lock().take_if(|state| state.until <= until);
            }
        }));
    }

    /// The kept state from its first key on, if it is of this range.
    pub fn of(&self, range: RangeId) -> Option<Backup> {
        let kept = self.0.lock();
        let state = kept.as_ref().filter(|state| state.range == range)?;
        Some(state.backup.starting_at(&[]))
    }

    /// Releases the state at this position, whose backup is complete.
    pub fn release(&self, position: Position) {
        self.0
            .lock()
            .take_if(|state| state.backup.position() == position);
    }
}
