//! The backups that clients are reading from a node, and their limits.
//!
//! An open backup pins state in the store, so it must not be leaked: it ends with its connection, or after a minute without
//! requests. All backups of a node share the cluster map's rate limit for rebalancing.

mod resume;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};
use trilith::{Error, ErrorKind, Result};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::store::{Position, RangeBackup, StoreBackup};
use trilith_redis::command::Reply;

use crate::{FileStorage, NativeRuntime};
use resume::ResumeState;

pub const MAX_OPEN_BACKUPS: usize = 16;
/// An open backup expires after this long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Caps the rate limiter's delay, however large the previous part was, so that the client does not time out.
const MAX_THROTTLE_DELAY: Duration = Duration::from_secs(10);
/// The approximate size of the keys and values in one part.
const PART_BYTES: usize = 256 << 10;

/// The limits and the resume state that all backups of a node share. Clones refer to the same state.
#[derive(Clone)]
pub struct Backups {
    permits: Arc<Semaphore>,
    /// The earliest time at which the rate limit allows the next part to be read.
    next_read_at: Arc<Mutex<Instant>>,
    idle_timeout: Duration,
    pub resume: ResumeState,
}

impl Default for Backups {
    fn default() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(MAX_OPEN_BACKUPS)),
            next_read_at: Arc::new(Mutex::new(Instant::now())),
            idle_timeout: IDLE_TIMEOUT,
            resume: ResumeState::default(),
        }
    }
}

impl Backups {
    #[cfg(test)]
    pub fn with_idle_timeout(idle_timeout: Duration) -> Self {
        Self {
            idle_timeout,
            ..Self::default()
        }
    }

    /// Acquires a permit to open one more backup. Fails if `MAX_OPEN_BACKUPS` are open.
    pub fn try_acquire(&self) -> Result<OwnedSemaphorePermit> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        permit.map_err(|_| {
            let detail =
                format!("this node already has the maximum of {MAX_OPEN_BACKUPS} backups open");
            Error::new(ErrorKind::Failed, "backing up a range", detail)
        })
    }

    /// Wraps the backup of a range, and starts its idle timeout.
    pub fn open(
        &self,
        permit: impl Into<Arc<OwnedSemaphorePermit>>,
        range: RangeId,
        backup: RangeBackup<FileStorage, NativeRuntime>,
    ) -> OpenBackup {
        OpenBackup {
            range,
            backup,
            next_read_at: Arc::clone(&self.next_read_at),
            idle_timeout: self.idle_timeout,
            expires_at: Instant::now() + self.idle_timeout,
            _permit: permit.into(),
        }
    }

    /// Wraps a pinned state of all ranges for one connection, and starts its idle timeout.
    pub fn pin(
        &self,
        permit: OwnedSemaphorePermit,
        backup: StoreBackup<FileStorage, NativeRuntime>,
    ) -> PinnedRanges {
        PinnedRanges {
            backup,
            backups: self.clone(),
            expires_at: Instant::now() + self.idle_timeout,
            permit: Arc::new(permit),
        }
    }
}

/// A consistent snapshot of all ranges, which a connection reads one range at a time.
pub struct PinnedRanges {
    backup: StoreBackup<FileStorage, NativeRuntime>,
    backups: Backups,
    expires_at: Instant,
    permit: Arc<OwnedSemaphorePermit>,
}

impl fmt::Debug for PinnedRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PinnedRanges").finish_non_exhaustive()
    }
}

impl PinnedRanges {
    /// Completes when the idle timeout expires.
    pub async fn expired(&self) {
        sleep_until(self.expires_at).await;
    }

    /// Restarts the idle timeout.
    pub fn renew(&mut self) {
        self.expires_at = Instant::now() + self.backups.idle_timeout;
    }

    /// Opens one of the pinned ranges.
    pub fn open(&self, range: RangeId) -> Result<OpenBackup> {
        let backup = self.backup.range(range)?;
        Ok(self.backups.open(Arc::clone(&self.permit), range, backup))
    }
}

/// The backup of one range, as a connection reads it.
pub struct OpenBackup {
    pub range: RangeId,
    pub backup: RangeBackup<FileStorage, NativeRuntime>,
    next_read_at: Arc<Mutex<Instant>>,
    idle_timeout: Duration,
    expires_at: Instant,
    _permit: Arc<OwnedSemaphorePermit>,
}

impl fmt::Debug for OpenBackup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenBackup")
            .field("range", &self.range)
            .finish_non_exhaustive()
    }
}

/// The reply to `RING BACKUP OPEN`.
#[derive(Serialize)]
struct BackupHeader {
    range: RangeId,
    term: u64,
    index: u64,
    time_ms: u64,
    #[serde(rename = "changed")]
    last_change: LastChange,
    keys: u64,
    keys_with_deadline: u64,
    /// Advertises `RING BACKUP RDB`, which older nodes do not support.
    rdb: bool,
}

/// The last entry that changed the range's keys.
#[derive(Serialize)]
struct LastChange {
    term: u64,
    index: u64,
    time_ms: u64,
}

impl OpenBackup {
    /// Completes when the idle timeout expires.
    pub async fn expired(&self) {
        sleep_until(self.expires_at).await;
    }

    /// Returns the reply to `RING BACKUP OPEN`.
    pub fn header(&self) -> Reply {
        let Position { at, time_ms } = self.backup.position();
        let changed = self.backup.last_change();
        let (keys, keys_with_deadline) = self.backup.key_counts();
        let header = BackupHeader {
            range: self.range,
            term: at.term,
            index: at.index,
            time_ms,
            last_change: LastChange {
                term: changed.at.term,
                index: changed.at.index,
                time_ms: changed.time_ms,
            },
            keys,
            keys_with_deadline,
            rdb: true,
        };
        // Serialising plain numbers and flags cannot fail.
        Reply::text(serde_json::to_string(&header).unwrap_or_default())
    }

    /// Returns the next part in RDB format: the number of keys that start in it, and its bytes. Empty at the end of the
    /// range.
    async fn next_rdb_part(&mut self) -> Result<Vec<Reply>> {
        let part = self.backup.next_rdb(PART_BYTES).await?;
        Ok(match part.bytes.is_empty() {
            true => Vec::new(),
            false => vec![
                Reply::Int(part.keys.cast_signed()),
                Reply::Bulk(part.bytes.into()),
            ],
        })
    }

    /// Returns the next part as a flat list of keys, values and deadlines.
    async fn next_string_part(&mut self) -> Result<Vec<Reply>> {
        let part = self.backup.next(PART_BYTES).await?;
        let items = part.into_iter().flat_map(|entry| {
            let deadline_ms = i64::try_from(entry.deadline_ms).unwrap_or(i64::MAX);
            [
                Reply::Bulk(entry.key),
                Reply::Bulk(entry.value),
                Reply::Int(deadline_ms),
            ]
        });
        Ok(items.collect())
    }

    /// Returns the next part, limited to `rate` bytes per second, and whether it is the empty array that marks the end.
    pub async fn next_part(&mut self, as_rdb: bool, rate: u64) -> Result<(Reply, bool)> {
        let allowed_at = *self.next_read_at.lock();
        sleep_until(allowed_at).await;
        let items = match as_rdb {
            true => self.next_rdb_part().await?,
            false => self.next_string_part().await?,
        };
        let len = |item: &Reply| match item {
            Reply::Bulk(bytes) => bytes.len(),
            _ => 0,
        };
        let bytes: usize = items.iter().map(len).sum();
        let delay_ms = (bytes as u64).saturating_mul(1000) / rate.max(1);
        let delay = Duration::from_millis(delay_ms).min(MAX_THROTTLE_DELAY);
        {
            let mut next_read_at = self.next_read_at.lock();
            let now = Instant::now();
            *next_read_at = ((*next_read_at).max(now) + delay).min(now + MAX_THROTTLE_DELAY);
        }
        self.expires_at = Instant::now() + self.idle_timeout;
        let is_last = items.is_empty();
        Ok((Reply::Array(items), is_last))
    }
}
