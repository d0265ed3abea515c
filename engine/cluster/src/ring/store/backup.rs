//! A range's keys at one index, read from the first to the last while further entries are applied: the content of a
//! backup.

use bytes::Bytes;

use super::{RangeStore, span_of};
use crate::ring::ids::{LogId, RangeId};
use trilith_redis::archiver::{KeyWalk, RdbItems, RdbPart};
use trilith_redis::collection::Type;
use trilith_redis::command::is_alive;
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::{EntryMeta, RangeStatus};
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

/// A position in a range's log, and when it was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The entry.
    pub at: LogId,
    /// Its time in milliseconds, by the log's clock.
    pub time_ms: u64,
}

/// A string of database 0, as it is backed up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackedUp {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// When it expires, in milliseconds since 1970; 0 for never.
    pub deadline_ms: u64,
}

/// A range's keys at one index, pinned until this is dropped: until then compaction keeps them.
pub struct RangeBackup<S: Storage, R: Runtime> {
    store: RangeStore<S, R>,
    range: RangeId,
    status: RangeStatus,
    items: Box<RdbItems<S, R>>,
}

/// The keys of all ranges at one moment, pinned until this and every range that was read from it are dropped.
pub struct StoreBackup<S: Storage, R: Runtime> {
    store: RangeStore<S, R>,
    pin: Pin<S, R>,
    /// By range.
    statuses: Vec<RangeStatus>,
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Pins a range's keys as they are.
    ///
    /// # Errors
    /// `Invalid` if the range is not here, or has no keys.
    pub async fn backup(&self, range: RangeId) -> Result<RangeBackup<S, R>> {
        span_of(range)?;
        let prefix = u16::try_from(range).map_err(|_| refused("not a data range"))?;
        let ranges = self.ranges();
        ranges.await_counts().await?;
        // Nothing is applied while this is held, so the state matches the index.
        let applying = ranges.begin_apply().await?;
        let status = ranges.status(range)?;
        if status.is_replacing {
            return Err(refused("the replica is being replaced"));
        }
        let pin = ranges.pin();
        drop(applying);
        Ok(self.read_pinned(prefix, status, pin, &[]))
    }

    /// Pins the keys of all ranges as they are, between two atomic batches.
    ///
    /// # Errors
    /// `Invalid` if a range is not here.
    pub async fn backup_all(&self) -> Result<StoreBackup<S, R>> {
        let ranges = self.ranges();
        ranges.await_counts().await?;
        let _applying = ranges.begin_apply().await?;
        let statuses = self.mode().ranges().map(|range| ranges.status(range));
        Ok(StoreBackup {
            store: self.clone(),
            pin: ranges.pin(),
            statuses: statuses.collect::<Result<_>>()?,
        })
    }

    fn read_pinned(
        &self,
        range: u16,
        status: RangeStatus,
        pin: Pin<S, R>,
        from: &[u8],
    ) -> RangeBackup<S, R> {
        let prefix = range.to_be_bytes();
        let bounds = Range {
            start: Some([&prefix, from].concat().into()),
            ..Range::prefix(&prefix)
        };
        let walk = KeyWalk::new(pin, bounds);
        RangeBackup {
            store: self.clone(),
            range: range.into(),
            items: Box::new(RdbItems::new(
                self.ranges().clone(),
                walk,
                status.applied.time_ms,
            )),
            status,
        }
    }
}

impl<S: Storage, R: Runtime> StoreBackup<S, R> {
    /// One of its ranges, to be read from the first key.
    ///
    /// # Errors
    /// `Invalid` if the range has no keys.
    pub fn range(&self, range: RangeId) -> Result<RangeBackup<S, R>> {
        let status = self.statuses.get(range as usize);
        let status = *status.ok_or_else(|| refused("not a data range"))?;
        let pin = self.pin.clone();
        Ok(self.store.read_pinned(range as u16, status, pin, &[]))
    }

    /// The index of the last entry of each range that it contains, by range.
    pub(crate) fn indexes(&self) -> impl Iterator<Item = u64> {
        self.statuses.iter().map(|status| status.applied.index)
    }
}

impl<S: Storage, R: Runtime> RangeBackup<S, R> {
    /// The last entry that it contains.
    pub fn position(&self) -> Position {
        position(self.status.applied)
    }

    /// The last entry that changed the keys, or a later one where that is not known. Two backups of a range for which
    /// it is equal hold the same keys, except those that have expired meanwhile.
    pub fn changed(&self) -> Position {
        position(self.status.last_change)
    }

    /// How many keys there are, and how many of them have a deadline, expired ones that are yet to be removed included.
    pub fn keys(&self) -> (u64, u64) {
        let count = |count: i64| u64::try_from(count).unwrap_or(0);
        let counts = self.status.counts;
        (count(counts.keys), count(counts.with_deadline))
    }

    /// Where the next items begin, for [`Self::starting_at`]; `None` within a collection and after the last.
    pub fn boundary(&mut self) -> Option<Bytes> {
        Some(self.items.resume_key()?.slice(size_of::<u16>()..))
    }

    /// The same state, to be read from a [boundary](Self::boundary) on, as the items of another file. The empty
    /// boundary is the beginning.
    #[must_use]
    pub fn starting_at(&self, boundary: &[u8]) -> Self {
        let pin = self.items.walk.pin().clone();
        (self.store).read_pinned(self.range as u16, self.status, pin, boundary)
    }

    /// The next items of an RDB file, of about `bytes`; an empty part after the last. Keys that had expired by the
    /// log's time are left out.
    ///
    /// # Errors
    /// `Invalid` once the replica has gone or was replaced; those of storage, damage included. The backup cannot be
    /// read on then.
    pub async fn next_rdb(&mut self, bytes: usize) -> Result<RdbPart> {
        let mut part = RdbPart::default();
        self.items.next(&mut part, bytes).await?;
        self.end_part()?;
        Ok(part)
    }

    /// The same as keys and values, for programs that know only strings in database 0.
    ///
    /// # Errors
    /// `Invalid` at any other key, and those of [`Self::next_rdb`].
    pub async fn next(&mut self, mut bytes: usize) -> Result<Vec<BackedUp>> {
        let mut part = Vec::new();
        while (bytes > 0 || part.is_empty())
            && let Some(record) = self.items.walk.next().await?
        {
            if !is_alive(record.deadline_ms, self.status.applied.time_ms) {
                continue;
            }
            let (home, (of, is_chunked)) = (record.home, Type::decode(record.value_type)?);
            if of != Type::String || home.database != 0 {
                return Err(refused(
                    "the range has collections or databases other than 0; use a newer version of trilith backup",
                ));
            }
            let mut item = BackedUp {
                key: Bytes::copy_from_slice(record.key),
                value: Bytes::copy_from_slice(record.value),
                deadline_ms: record.deadline_ms,
            };
            if is_chunked {
                item.value = self.items.read_chunked(home, item.value).await?;
            }
            bytes = bytes.saturating_sub(item.key.len() + item.value.len());
            part.push(item);
        }
        self.end_part()?;
        Ok(part)
    }

    /// Prepares for a long wait, and checks that the part was read from the replica that was pinned.
    fn end_part(&mut self) -> Result<()> {
        self.items.walk.pause();
        let now = self.store.ranges().status(self.range)?;
        match now.generation == self.status.generation {
            true => Ok(()),
            false => Err(refused("the replica was replaced during the backup")),
        }
    }
}

fn refused(detail: &'static str) -> Error {
    Error::new(ErrorKind::Invalid, "backing up a range", detail)
}

fn position(applied: EntryMeta) -> Position {
    Position {
        at: LogId {
            term: applied.term,
            index: applied.index,
        },
        time_ms: applied.time_ms,
    }
}
