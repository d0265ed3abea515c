//! Walking keys in order.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;

use super::snapshot::Pin;
use super::sources::Source;
use super::view::View;
use super::writer::IN_MEMTABLE;
use crate::lsm::cursor::{Direction, Position};
use crate::lsm::merge::MergeCursor;
use crate::lsm::values::ValueRef;
use crate::lsm::visible::{self, Visible};
use crate::record::{Record, ValueType};
use crate::task::yield_now;
use crate::{Result, Runtime, Storage};

/// After so many records a scan checks whether its view of the store is out of date: holding on to one would keep
/// memory and files from being reused.
const RECORDS_BETWEEN_LOOKS: u32 = 1024;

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
            start: Some(Bytes::copy_from_slice(start)),
            end: Some(Bytes::copy_from_slice(end)),
            reverse: false,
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
        // The first key behind all that have this prefix: the last byte that can be raised is raised.
        let end = prefix.iter().rposition(|&byte| byte != 0xff).map(|at| {
            let mut end = prefix[..=at].to_vec();
            end[at] += 1;
            Bytes::from(end)
        });
        Self {
            start: Some(Bytes::copy_from_slice(prefix)),
            end,
            reverse: false,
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
    visible: Visible<MergeCursor<Source<S::Reader>>>,
    until_look: u32,
    /// The last key, for going on from in a new view.
    last_key: Vec<u8>,
    /// A large value, fetched.
    fetched: Bytes,
    layer: PhantomData<fn() -> L>,
}

impl<S: Storage, R: Runtime, L> Scan<S, R, L> {
    pub(crate) fn new(pin: Pin<S, R>, range: Range) -> Result<Self> {
        let view = pin.tree().view();
        let visible = open(&view, &range, &pin)?;
        Ok(Self {
            pin,
            range,
            view,
            visible,
            until_look: RECORDS_BETWEEN_LOOKS,
            last_key: Vec::new(),
            fetched: Bytes::new(),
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
        let next = self.next_until().await?;
        Ok(next.map(|(key, value, _)| (key, value)))
    }

    /// Like [`Scan::next`], but also returns the key's expiry time in milliseconds since the Unix epoch, or 0 if it
    /// has no TTL.
    ///
    /// # Errors
    /// See [`Scan::next`].
    pub async fn next_until(&mut self) -> Result<Option<(&[u8], &[u8], u64)>> {
        if !self.advance(false).await? {
            return Ok(None);
        }
        if self.visible.record().kind.is_separated() {
            self.fetched = self.fetch().await?;
            let Record {
                key, deadline_ms, ..
            } = self.visible.record();
            return Ok(Some((key, &self.fetched, deadline_ms)));
        }
        let Record {
            key,
            value,
            deadline_ms,
            ..
        } = self.visible.record();
        Ok(Some((key, value, deadline_ms)))
    }

    /// The next key and whether it is alive, without fetching its value. Unlike [`Scan::next`], one call never passes an
    /// unbounded number of deleted keys, and a long series of calls lets other tasks run.
    #[doc(hidden)]
    pub async fn next_key(&mut self) -> Result<Option<(&[u8], bool)>> {
        if self.until_look == 0 {
            yield_now(self.pin.tree().context.runtime()).await;
        }
        let is_alive = self.advance(true).await?.then(|| self.visible.is_alive());
        Ok(is_alive.map(|is_alive| (self.visible.record().key, is_alive)))
    }

    /// As [`Scan::next_key`], for the next key that is alive.
    #[doc(hidden)]
    pub async fn next_live_key(&mut self) -> Result<Option<&[u8]>> {
        while let Some((_, is_alive)) = self.next_key().await? {
            if is_alive {
                return Ok(Some(self.visible.record().key));
            }
        }
        Ok(None)
    }

    /// The value of the key that was returned last, unless it would have to be fetched.
    #[doc(hidden)]
    pub fn inline_value(&self) -> Option<&[u8]> {
        let record = self.visible.record();
        (!record.kind.is_separated()).then_some(record.value)
    }

    /// False at the end.
    #[inline]
    async fn advance(&mut self, stops_at_dead: bool) -> Result<bool> {
        self.pin.tree().readable()?;
        if self.until_look == 0 {
            self.look_for_newer_view()?;
        }
        self.until_look -= 1;
        self.visible.stops_at_dead = stops_at_dead;
        let mut position = self.visible.advance_now()?;
        if position == Position::Refill {
            position = self.visible.refill().await?;
        }
        if position == Position::End {
            return Ok(false);
        }
        if self.until_look == 0 {
            self.last_key.clear();
            self.last_key.extend_from_slice(self.visible.record().key);
        }
        Ok(true)
    }

    /// The key and the value that were returned last.
    #[doc(hidden)]
    pub fn current(&self) -> (&[u8], &[u8]) {
        let record = self.visible.record();
        match record.kind.is_separated() {
            true => (record.key, &self.fetched),
            false => (record.key, record.value),
        }
    }

    /// When the record that was returned last expires, in milliseconds since the Unix epoch; 0 for never.
    #[doc(hidden)]
    pub fn deadline_ms(&self) -> u64 {
        self.visible.record().deadline_ms
    }

    /// The length of the value of the key that was returned last, which does not have to be fetched for this.
    #[doc(hidden)]
    pub fn value_len(&self) -> Result<u64> {
        let record = self.visible.record();
        Ok(match record.kind.is_separated() {
            true => ValueRef::decode_in(record.value, IN_MEMTABLE)?.len,
            false => record.value.len() as u64,
        })
    }

    /// The type of the value that was returned last.
    #[doc(hidden)]
    pub fn value_type(&self) -> ValueType {
        let kind = self.visible.record().kind;
        kind.value_type().unwrap_or_default()
    }

    async fn fetch(&self) -> Result<Bytes> {
        let reference = ValueRef::decode_in(self.visible.record().value, IN_MEMTABLE)?;
        // The view that the record came from holds what it refers to.
        let value = self.pin.tree().fetch(&self.view, &reference).await?;
        value.ok_or_else(|| {
            crate::Error::corrupt(
                "reading a large value",
                "record refers to a missing values file",
            )
        })
    }

    /// Goes on in the present view, behind the last key. Nothing is lost: the pinned sequence number keeps every
    /// version that this scan sees.
    fn look_for_newer_view(&mut self) -> Result<()> {
        self.until_look = RECORDS_BETWEEN_LOOKS;
        let view = self.pin.tree().view();
        if view.generation == self.view.generation {
            return Ok(());
        }
        let mut rest = self.range.clone();
        if rest.reverse {
            rest.end = Some(Bytes::copy_from_slice(&self.last_key));
        } else {
            let mut after = std::mem::take(&mut self.last_key);
            after.push(0);
            rest.start = Some(after.into());
        }
        self.visible = open(&view, &rest, &self.pin)?;
        self.view = view;
        Ok(())
    }
}

fn open<S: Storage, R: Runtime>(
    view: &View<S>,
    range: &Range,
    pin: &Pin<S, R>,
) -> Result<Visible<MergeCursor<Source<S::Reader>>>> {
    let direction = if range.reverse {
        Direction::Backward
    } else {
        Direction::Forward
    };
    let (start, end) = (range.start.as_deref(), range.end.as_deref());
    let found = view.sources(start, end, direction, pin.seq())?;
    let reader = visible::View {
        seq: pin.seq(),
        now_ms: pin.now_ms(),
        start: start.map(Into::into),
        end: end.map(Into::into),
        deletes: found.deletes,
    };
    Ok(Visible::new(
        MergeCursor::new(found.sources, direction),
        direction,
        reader,
    ))
}
