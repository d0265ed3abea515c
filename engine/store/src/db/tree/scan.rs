//! Ordered range scans.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;

use super::sources::Source;
use super::writer::IN_MEMTABLE;
use super::{Pin, View};
use crate::lsm::cursor::{Direction, Position};
use crate::lsm::merge::MergeCursor;
use crate::lsm::values::ValueRef;
use crate::lsm::visible::{self, VisibleCursor};
use crate::record::ValueType;
use crate::task::yield_now;
use crate::{Error, Result, Runtime, Storage};

/// A scan checks for a newer view this often, because a stale view keeps memory and files from being freed.
const RECORDS_PER_VIEW_REFRESH: u32 = 1024;

/// The bounds and direction of a scan. Keys are compared bytewise.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// Inclusive lower bound, or `None` for no lower bound.
    pub start: Option<Bytes>,
    /// Exclusive upper bound, or `None` for no upper bound.
    pub end: Option<Bytes>,
    /// Whether to scan in descending order. `start` remains the lower bound.
    pub reverse: bool,
}

impl Range {
    /// Returns the range of all keys.
    pub fn all() -> Self {
        Self::default()
    }

    /// Returns the range from `start` (inclusive) to `end` (exclusive).
    pub fn between(start: &[u8], end: &[u8]) -> Self {
        Self {
            end: Some(Bytes::copy_from_slice(end)),
            ..Self::from(start)
        }
    }

    /// Returns the range of all keys greater than or equal to `start`.
    pub fn from(start: &[u8]) -> Self {
        Self {
            start: Some(Bytes::copy_from_slice(start)),
            end: None,
            reverse: false,
        }
    }

    /// Returns the range of all keys that start with `prefix`.
    ///
    /// # Examples
    ///
    /// ```
    /// # use trilith_store as trilith;
    /// use trilith::Range;
    /// assert_eq!(Range::prefix(b"ab"), Range::between(b"ab", b"ac"));
    /// assert_eq!(Range::prefix(b"a\xff").end.unwrap(), b"b"[..]);
    /// assert_eq!(Range::prefix(b"\xff").end, None);
    /// ```
    pub fn prefix(prefix: &[u8]) -> Self {
        // The first key after all keys with this prefix: increment the last byte that is not 0xff.
        let end = prefix.iter().rposition(|&byte| byte != 0xff).map(|at| {
            let mut end = prefix[..=at].to_vec();
            end[at] += 1;
            Bytes::from(end)
        });
        Self {
            end,
            ..Self::from(prefix)
        }
    }

    /// Reverses the direction of the scan, keeping the bounds.
    #[must_use]
    pub fn reversed(mut self) -> Self {
        self.reverse = !self.reverse;
        self
    }
}

/// A cursor over a range of keys, created by [`Db::scan`](crate::Db::scan) or
/// [`Snapshot::scan`](crate::Snapshot::scan).
///
/// A scan sees the store as it was when the scan or its snapshot was created. It pins memtables and SSTables, so drop
/// it when you are done: scans that are left idle can make writes fail with `Full`.
pub struct Scan<S: Storage, R: Runtime, L = ()> {
    pin: Pin<S, R>,
    range: Range,
    view: Arc<View<S>>,
    cursor: VisibleCursor<MergeCursor<Source<S::Reader>>>,
    records_until_refresh: u32,
    /// The last key returned, after which the scan resumes in a new view.
    last_key: Vec<u8>,
    /// The current value, if it is separated and has been fetched.
    fetched_value: Bytes,
    layer: PhantomData<fn() -> L>,
}

impl<S: Storage, R: Runtime, L> Scan<S, R, L> {
    pub(crate) fn new(pin: Pin<S, R>, range: Range) -> Result<Self> {
        let view = pin.tree().view();
        let cursor = open_cursor(&view, &range, &pin)?;
        Ok(Self {
            pin,
            range,
            view,
            cursor,
            records_until_refresh: RECORDS_PER_VIEW_REFRESH,
            last_key: Vec::new(),
            fetched_value: Bytes::new(),
            layer: PhantomData,
        })
    }

    /// Returns the next key and value, or `None` at the end of the range.
    ///
    /// The slices are borrowed from the scan and are valid until the next call.
    ///
    /// # Errors
    /// `Corrupt` if a checksum does not match, or the storage's error if a read fails.
    pub async fn next(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        let next = self.next_with_deadline().await?;
        Ok(next.map(|(key, value, _)| (key, value)))
    }

    /// Like [`Scan::next`], but also returns the key's expiry time in milliseconds since the Unix epoch, or 0 if it
    /// has no TTL.
    ///
    /// # Errors
    /// See [`Scan::next`].
    pub async fn next_with_deadline(&mut self) -> Result<Option<(&[u8], &[u8], u64)>> {
        if !self.advance(false).await? {
            return Ok(None);
        }
        if self.cursor.record().kind.is_separated() {
            self.fetched_value = self.fetch().await?;
        }
        let record = self.cursor.record();
        let value = match record.kind.is_separated() {
            true => &self.fetched_value,
            false => record.value,
        };
        Ok(Some((record.key, value, record.deadline_ms)))
    }

    /// Returns the next key and whether it is live, without fetching its value. Unlike [`Scan::next`], one call never skips
    /// an unbounded number of deleted keys, and a long series of calls yields to other tasks.
    #[doc(hidden)]
    pub async fn next_key(&mut self) -> Result<Option<(&[u8], bool)>> {
        if self.records_until_refresh == 0 {
            yield_now(self.pin.tree().context.runtime()).await;
        }
        let is_alive = self.advance(true).await?.then(|| self.cursor.is_alive());
        Ok(is_alive.map(|is_alive| (self.cursor.record().key, is_alive)))
    }

    /// Like [`Scan::next_key`], but skips keys that are not live.
    #[doc(hidden)]
    pub async fn next_live_key(&mut self) -> Result<Option<&[u8]>> {
        while let Some((_, is_alive)) = self.next_key().await? {
            if is_alive {
                return Ok(Some(self.cursor.record().key));
            }
        }
        Ok(None)
    }

    /// Returns the current value if it is stored inline.
    #[doc(hidden)]
    pub fn inline_value(&self) -> Option<&[u8]> {
        let record = self.cursor.record();
        (!record.kind.is_separated()).then_some(record.value)
    }

    /// Moves to the next record. Returns `false` at the end of the range.
    #[inline]
    async fn advance(&mut self, include_dead: bool) -> Result<bool> {
        self.pin.tree().check_readable()?;
        if self.records_until_refresh == 0 {
            self.refresh_view()?;
        }
        self.records_until_refresh -= 1;
        self.cursor.include_dead = include_dead;
        let mut position = self.cursor.try_advance()?;
        if position == Position::Refill {
            position = self.cursor.refill().await?;
        }
        if position == Position::End {
            return Ok(false);
        }
        if self.records_until_refresh == 0 {
            self.last_key.clear();
            self.last_key.extend_from_slice(self.cursor.record().key);
        }
        Ok(true)
    }

    /// Returns the current key and value.
    #[doc(hidden)]
    pub fn current(&self) -> (&[u8], &[u8]) {
        let record = self.cursor.record();
        match record.kind.is_separated() {
            true => (record.key, &self.fetched_value),
            false => (record.key, record.value),
        }
    }

    /// The current record's expiry time in milliseconds since the Unix epoch, or 0 for no TTL.
    #[doc(hidden)]
    pub fn deadline_ms(&self) -> u64 {
        self.cursor.record().deadline_ms
    }

    /// Returns the length of the current value, without fetching it.
    #[doc(hidden)]
    pub fn value_len(&self) -> Result<u64> {
        let record = self.cursor.record();
        Ok(match record.kind.is_separated() {
            true => ValueRef::decode_in(record.value, IN_MEMTABLE)?.len,
            false => record.value.len() as u64,
        })
    }

    /// The type of the current value.
    #[doc(hidden)]
    pub fn value_type(&self) -> ValueType {
        let kind = self.cursor.record().kind;
        kind.value_type().unwrap_or_default()
    }

    async fn fetch(&self) -> Result<Bytes> {
        let reference = ValueRef::decode_in(self.cursor.record().value, IN_MEMTABLE)?;
        // The view that the record came from keeps its value readable.
        let value = self.pin.tree().fetch(&self.view, &reference).await?;
        let detail = "record refers to a missing values file";
        value.ok_or_else(|| Error::corrupt("reading a large value", detail))
    }

    /// Switches to the current view, and resumes after the last key. The pin keeps every version that this scan can see.
    fn refresh_view(&mut self) -> Result<()> {
        self.records_until_refresh = RECORDS_PER_VIEW_REFRESH;
        let view = self.pin.tree().view();
        if view.generation == self.view.generation {
            return Ok(());
        }
        let mut remaining = self.range.clone();
        if remaining.reverse {
            remaining.end = Some(Bytes::copy_from_slice(&self.last_key));
        } else {
            let mut after = std::mem::take(&mut self.last_key);
            after.push(0);
            remaining.start = Some(after.into());
        }
        self.cursor = open_cursor(&view, &remaining, &self.pin)?;
        self.view = view;
        Ok(())
    }
}

fn open_cursor<S: Storage, R: Runtime>(
    view: &View<S>,
    range: &Range,
    pin: &Pin<S, R>,
) -> Result<VisibleCursor<MergeCursor<Source<S::Reader>>>> {
    let direction = match range.reverse {
        true => Direction::Backward,
        false => Direction::Forward,
    };
    let (start, end) = (range.start.as_deref(), range.end.as_deref());
    let inputs = view.sources(start, end, direction, pin.seq())?;
    let reader = visible::ReadView {
        seq: pin.seq(),
        now_ms: pin.now_ms(),
        start: start.map(Into::into),
        end: end.map(Into::into),
        deletes: inputs.deletes,
    };
    let merged = MergeCursor::new(inputs.sources, direction);
    Ok(VisibleCursor::new(merged, direction, reader))
}
