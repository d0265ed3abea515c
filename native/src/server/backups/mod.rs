//! The backups that clients are reading from a node, and their limits.
//!
//! What is being read stays pinned in the store, so it must not be forgotten: it ends with its connection, and when
//! nothing of it was asked for during a minute. All backups of a node share the rate at which the map lets replicas be
//! copied.

mod kept;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};
use trilith::command::Reply;
use trilith::ring::RangeId;
use trilith::ring::store::{Position, RangeBackup, StoreBackup};
use trilith::{Error, ErrorKind, Result};

use crate::{FileStorage, NativeRuntime};
use kept::Kept;

/// Ranges that are read on a node at a time, at most.
pub const OPEN_MOST: usize = 16;
/// How long one waits to be asked for more.
const IDLE: Duration = Duration::from_secs(60);
/// How long a request waits for the next part, however large the last one was: the client must not give up.
const WAIT_MOST: Duration = Duration::from_secs(10);
/// A part's keys and values, about.
const PART_BYTES: usize = 256 << 10;

/// The backups that are read on a node. Cloning shares it.
#[derive(Clone)]
pub struct Backups {
    open: Arc<Semaphore>,
    /// When the next part may be read.
    next: Arc<Mutex<Instant>>,
    idle: Duration,
    pub kept: Kept,
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            open: Arc::new(Semaphore::new(OPEN_MOST)),
            next: Arc::new(Mutex::new(Instant::now())),
            idle: IDLE,
            kept: Kept::default(),
        }
    }
}

impl Backups {
    #[cfg(test)]
    pub fn with_idle_timeout(idle: Duration) -> Self {
        Self {
            idle,
            ..Self::default()
        }
    }

    /// Leave to read one more.
    ///
    /// # Errors
    /// There are too many.
    pub fn permit(&self) -> Result<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.open).try_acquire_owned();
        permit.map_err(|_| {
            let detail = format!("this node already has the maximum of {OPEN_MOST} backups open");
            Error::new(ErrorKind::Failed, "backing up a range", detail)
        })
    }

    /// One that is read from now on.
    pub fn open(
        &self,
        permit: impl Into<Arc<OwnedSemaphorePermit>>,
        range: RangeId,
        backup: RangeBackup<FileStorage, NativeRuntime>,
    ) -> OpenBackup {
        OpenBackup {
            range,
            backup,
            next: Arc::clone(&self.next),
            idle: self.idle,
            until: Instant::now() + self.idle,
            _permit: permit.into(),
        }
    }

    /// All ranges, held for one connection from now on.
    pub fn hold(
        &self,
        permit: OwnedSemaphorePermit,
        backup: StoreBackup<FileStorage, NativeRuntime>,
    ) -> PinnedRanges {
        PinnedRanges {
            backup,
            backups: self.clone(),
            until: Instant::now() + self.idle,
            permit: Arc::new(permit),
        }
    }
}

/// All ranges at one moment, of which a connection reads one after another.
pub struct PinnedRanges {
    backup: StoreBackup<FileStorage, NativeRuntime>,
    backups: Backups,
    until: Instant,
    permit: Arc<OwnedSemaphorePermit>,
}

impl fmt::Debug for PinnedRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PinnedRanges").finish_non_exhaustive()
    }
}

impl PinnedRanges {
    /// Ready when the client has been idle for too long.
    pub async fn lapsed(&self) {
        sleep_until(self.until).await;
    }

    /// Restarts the idle timeout.
    pub fn renew(&mut self) {
        self.until = Instant::now() + self.backups.idle;
    }

    /// Opens one of the pinned ranges.
    pub fn open(&self, range: RangeId) -> Result<OpenBackup> {
        let backup = self.backup.range(range)?;
        Ok(self.backups.open(Arc::clone(&self.permit), range, backup))
    }
}

/// A range that a connection reads.
pub struct OpenBackup {
    pub range: RangeId,
    pub backup: RangeBackup<FileStorage, NativeRuntime>,
    next: Arc<Mutex<Instant>>,
    idle: Duration,
    until: Instant,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl fmt::Debug for OpenBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenBackup")
            .field("range", &self.range)
            .finish_non_exhaustive()
    }
}

/// What OPEN answers.
#[derive(Serialize)]
struct Head {
    range: RangeId,
    term: u64,
    index: u64,
    time_ms: u64,
    changed: Changed,
    keys: u64,
    keys_with_deadline: u64,
    /// Tells a client that RDB is answered, which older nodes do not know.
    rdb: bool,
}

/// The last entry that changed the keys.
#[derive(Serialize)]
struct Changed {
    term: u64,
    index: u64,
    time_ms: u64,
}

impl OpenBackup {
    /// Ready when no client goes on with it.
    pub async fn lapsed(&self) {
        sleep_until(self.until).await;
    }

    /// The reply to OPEN.
    pub fn head(&self) -> Reply {
        let Position { at, time_ms } = self.backup.position();
        let changed = self.backup.last_change();
        let (keys, keys_with_deadline) = self.backup.key_counts();
        let head = Head {
            range: self.range,
            term: at.term,
            index: at.index,
            time_ms,
            changed: Changed {
                term: changed.at.term,
                index: changed.at.index,
                time_ms: changed.time_ms,
            },
            keys,
            keys_with_deadline,
            rdb: true,
        };
        // Numbers under names: nothing in it can fail.
        Reply::text(serde_json::to_string(&head).unwrap_or_default())
    }

    /// The number of keys that begin in the next items of an RDB file, and those bytes.
    async fn rdb_words(&mut self) -> Result<Vec<Reply>> {
        let part = self.backup.next_rdb(PART_BYTES).await?;
        Ok(match part.bytes.is_empty() {
            true => Vec::new(),
            false => vec![
                Reply::Int(part.keys.cast_signed()),
                Reply::Bulk(part.bytes.into()),
            ],
        })
    }

    /// The next keys, each with its value and its deadline.
    async fn string_words(&mut self) -> Result<Vec<Reply>> {
        let part = self.backup.next(PART_BYTES).await?;
        let words = part.into_iter().flat_map(|entry| {
            let deadline_ms = i64::try_from(entry.deadline_ms).unwrap_or(i64::MAX);
            [
                Reply::Bulk(entry.key),
                Reply::Bulk(entry.value),
                Reply::Int(deadline_ms),
            ]
        });
        Ok(words.collect())
    }

    /// The next part, and whether it is the empty list behind the last.
    pub async fn part(&mut self, as_rdb: bool, bytes_per_second: u64) -> Result<(Reply, bool)> {
        let may_begin = *self.next.lock();
        sleep_until(may_begin).await;
        let words = match as_rdb {
            true => self.rdb_words().await?,
            false => self.string_words().await?,
        };
        let len = |word: &Reply| match word {
            Reply::Bulk(bytes) => bytes.len(),
            _ => 0,
        };
        let bytes: usize = words.iter().map(len).sum();
        let takes_ms = (bytes as u64).saturating_mul(1000) / bytes_per_second.max(1);
        let takes = Duration::from_millis(takes_ms).min(WAIT_MOST);
        {
            let mut next = self.next.lock();
            let now = Instant::now();
            *next = ((*next).max(now) + takes).min(now + WAIT_MOST);
        }
        self.until = Instant::now() + self.idle;
        let is_last = words.is_empty();
        Ok((Reply::Array(words), is_last))
    }
}
