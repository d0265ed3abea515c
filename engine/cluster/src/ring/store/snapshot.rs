//! Snapshots of a range: read in parts at the leader, stored and installed at the follower.
//!
//! ```text
//! part      record (each), in ascending order of internal key
//! record    [0 · type u8] · internal key bytes, without the range · deadline varint · value bytes
//! ```
//!
//! The type is left out where the value is plain bytes; no internal key is empty, so the 0 is no length.
//!
//! Stored parts are in an object that no manifest names: what a crash leaves of them is removed when the store is
//! opened.

use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64_with_seed};

use super::{RangeStore, encode, invalid, span_of};
use crate::ring::effect::HardState;
use crate::ring::ids::{LogId, RangeId};
use crate::ring::message::SnapshotHead;
use trilith_redis::command::{InternalKeyKind, internal_key_kind};
use trilith_store::codec::{Decoder, put_bytes, put_varint};
use trilith_store::db::{Pin, Range};
use trilith_store::ranges::{Applied, AsyncRecords, Counts, Ingested, Replacement};
use trilith_store::record::ValueType;
use trilith_store::storage::{Durability, Reader as _, Writer as _};
use trilith_store::{Error, Object, Result, Runtime, Storage};

/// Bytes of the range at the start of an internal key.
const RANGE_BYTES: usize = 2;

/// A range's applied state, pinned.
pub struct RangeSnapshot<S: Storage, R: Runtime> {
    range: RangeId,
    pin: Pin<S, R>,
    at: LogId,
    time_ms: u64,
    /// Where each part begins that has been reached so far.
    starts: Mutex<Vec<Bytes>>,
}

impl<S: Storage, R: Runtime> RangeSnapshot<S, R> {
    /// The last entry that it contains.
    pub fn at(&self) -> LogId {
        self.at
    }

    /// That entry's time.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Pins a range's applied state, to be read from while further entries are applied.
    ///
    /// # Errors
    /// `Invalid` if the range is not here.
    pub async fn snapshot_open(&self, range: RangeId) -> Result<RangeSnapshot<S, R>> {
        let span = span_of(range)?;
        let ranges = self.ranges();
        // Nothing is applied while this is held, so the state matches the index.
        let applying = ranges.begin_apply().await?;
        let (applied, _) = ranges.applied(range)?;
        let pin = ranges.pin();
        drop(applying);
        Ok(RangeSnapshot {
            range,
            pin,
            at: LogId {
                term: applied.term,
                index: applied.index,
            },
            time_ms: applied.time_ms,
            starts: Mutex::new(vec![span.start]),
        })
    }

    /// Reads a part of about `bytes_most`, and returns whether it is the last. A part may be read again, with the same
    /// `bytes_most`; one that has not been reached yet may not be skipped to.
    ///
    /// # Errors
    /// `Invalid` for a part that is not next; those of storage.
    pub async fn snapshot_read(
        &self,
        snapshot: &RangeSnapshot<S, R>,
        number: u64,
        bytes_most: usize,
    ) -> Result<(Bytes, bool)> {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        let start = snapshot.starts.lock().get(number).cloned();
        let start = start.ok_or_else(|| invalid("snapshot chunk requested out of order"))?;
        let bounds = Range {
            start: Some(start),
            end: span_of(snapshot.range)?.end,
            reverse: false,
        };
        let mut scan = snapshot.pin.scan(bounds)?;
        let mut part = Vec::new();
        let mut next = None;
        while let Some((place, value)) = scan.next().await? {
            if !part.is_empty() && part.len() + place.len() + value.len() > bytes_most {
                next = Some(Bytes::copy_from_slice(place));
                break;
            }
            let (rest, value) = (place[RANGE_BYTES..].to_vec(), Bytes::copy_from_slice(value));
            let of = scan.value_type();
            if of != ValueType::BYTES {
                part.extend([0, of.number()]);
            }
            put_bytes(&mut part, &rest);
            put_varint(&mut part, scan.deadline_ms());
            put_bytes(&mut part, &value);
        }
        let last = next.is_none();
        if let Some(next) = next {
            let mut starts = snapshot.starts.lock();
            if starts.len() == number + 1 {
                starts.push(next);
            }
        }
        Ok((part.into(), last))
    }

    /// A checksum of a pinned state, equal where the states are: of every key that is alive by the log, with its value,
    /// type and deadline.
    ///
    /// # Errors
    /// Those of storage, damage included.
    pub async fn digest(&self, snapshot: &RangeSnapshot<S, R>) -> Result<u64> {
        let span = span_of(snapshot.range)?;
        let bounds = Range {
            start: Some(span.start),
            end: span.end,
            reverse: false,
        };
        let mut scan = snapshot.pin.scan(bounds)?;
        let mut sum = Xxh3Default::new();
        while let Some((place, value)) = scan.next().await? {
            // A deadline's internal key follows from the key, and each replica removes it in its own time.
            if matches!(internal_key_kind(place), Some(InternalKeyKind::Deadline)) {
                continue;
            }
            let (key_len, value_len) = (place.len() as u64, value.len() as u64);
            let key_sum = xxh3_64_with_seed(place, key_len);
            let value_sum = xxh3_64_with_seed(value, value_len);
            // The sum of plain bytes is that of nodes which know no types.
            let of = u64::from(scan.value_type().number()) << 56;
            let deadline_ms = scan.deadline_ms();
            if deadline_ms == 0 || deadline_ms > snapshot.time_ms {
                for part in [key_sum, value_sum, deadline_ms ^ of] {
                    sum.update(&part.to_le_bytes());
                }
            }
        }
        Ok(sum.digest())
    }

    /// Stores a part of a leader's snapshot. Part 0 starts over; a part that is there already is skipped.
    ///
    /// # Errors
    /// `Invalid` for a part that does not follow; those of storage.
    pub async fn chunk_store(
        &self,
        range: RangeId,
        id: u64,
        number: u64,
        bytes: Bytes,
    ) -> Result<()> {
        self.with_room(|| self.try_to_store_chunk(range, id, number, &bytes))
            .await
    }

    async fn try_to_store_chunk(
        &self,
        range: RangeId,
        id: u64,
        number: u64,
        bytes: &[u8],
    ) -> Result<()> {
        span_of(range)?;
        // Taken out while it is written to: one part is stored at a time.
        let there = self.inner.aside.lock().remove(&range);
        let mut aside = match there {
            Some(aside) if aside.id == id && number > 0 => aside,
            there => {
                if number > 0 {
                    self.put_back(range, there);
                    return Err(invalid("snapshot chunk received out of order"));
                }
                if let Some(old) = there {
                    self.ranges().remove(vec![old.object]).await?;
                }
                self.begin_aside(id).await?
            }
        };
        let stored = aside.store(&self.inner.storage, number, bytes).await;
        self.put_back(range, Some(aside));
        stored
    }

    fn put_back(&self, range: RangeId, aside: Option<Aside<S>>) {
        if let Some(aside) = aside {
            self.inner.aside.lock().insert(range, aside);
        }
    }

    async fn begin_aside(&self, id: u64) -> Result<Aside<S>> {
        let object = Object::Table(self.ranges().context().new_id());
        let writer = self.inner.storage.create(object.clone()).await?;
        Ok(Aside {
            id,
            object,
            writer,
            is_broken: false,
            parts: Vec::new(),
        })
    }

    /// Removes the stored parts of a range.
    pub(super) async fn discard_aside(&self, range: RangeId) -> Result<()> {
        let old = self.inner.aside.lock().remove(&range);
        match old {
            Some(old) => self.ranges().remove(vec![old.object]).await,
            None => Ok(()),
        }
    }

    /// Replaces a range's state by the stored parts, its hard state by `state`, and its log by an empty one: all in one
    /// commit. Durable on return. Nothing of the range may be applied meanwhile.
    ///
    /// # Errors
    /// `Invalid` unless the parts of this very snapshot are stored; those of storage: then nothing has changed.
    pub async fn snapshot_install(
        &self,
        range: RangeId,
        head: &SnapshotHead,
        state: HardState,
    ) -> Result<()> {
        self.with_room(|| self.try_to_install(range, head, state))
            .await
    }

    async fn try_to_install(
        &self,
        range: RangeId,
        head: &SnapshotHead,
        state: HardState,
    ) -> Result<()> {
        let span = span_of(range)?;
        let ranges = self.ranges();
        let found = ranges.stored().into_iter();
        let mut live = found.filter(|found| found.range == range && !found.destroyed);
        let found = live
            .next()
            .ok_or_else(|| invalid(format!("this node has no replica of range {range}")))?;
        let aside = self.inner.aside.lock().remove(&range);
        let aside = match aside {
            Some(aside) if aside.id == head.id => aside,
            there => {
                self.put_back(range, there);
                return Err(invalid("the snapshot's chunks are missing"));
            }
        };
        let mut records = match aside.records(&self.inner.storage, range).await {
            Ok(records) => records,
            Err(error) => {
                self.put_back(range, Some(aside));
                return Err(error);
            }
        };
        let new = Replacement {
            range,
            node: found.node,
            incarnation: found.incarnation,
            destroyed: false,
            hard_state: encode::stored(&state),
            configured: (head.configured_at, head.configuration.encode()),
            applied: Applied {
                term: head.at.term,
                index: head.at.index,
                time_ms: head.time_ms,
            },
            counts: Counts::default(),
        };
        let replaced = ranges.replace_range(new, &span, &mut records).await;
        if let Err(error) = replaced {
            // The installation is tried again when there may be room.
            self.put_back(range, Some(aside));
            return Err(error);
        }
        if let Err(error) = ranges.remove(vec![aside.object]).await {
            // It is removed when the store is opened next.
            tracing::warn!(%error, "cannot remove a temporary snapshot file");
        }
        Ok(())
    }
}

/// The stored parts of a snapshot.
pub(super) struct Aside<S: Storage> {
    id: u64,
    object: Object,
    writer: S::Writer,
    /// The writer has failed and can do no more.
    is_broken: bool,
    /// Where each part ends, and its checksum.
    parts: Vec<(u64, u32)>,
}

impl<S: Storage> Aside<S> {
    async fn store(&mut self, storage: &S, number: u64, bytes: &[u8]) -> Result<()> {
        let next = self.parts.len() as u64;
        if number != next {
            let follows = number < next;
            return if follows {
                Ok(())
            } else {
                Err(invalid("snapshot chunk received out of order"))
            };
        }
        let before = self.parts.last().map_or(0, |&(end, _)| end);
        if self.is_broken {
            self.writer = storage.resume(self.object.clone(), before).await?;
        }
        // Stays set if the write fails, or if this future is dropped.
        self.is_broken = true;
        let end = if bytes.is_empty() {
            before
        } else {
            self.writer.append(bytes)?
        };
        self.writer.settle(end, Durability::Written).await?;
        self.is_broken = false;
        self.parts.push((end, crc32fast::hash(bytes)));
        Ok(())
    }

    async fn records(&self, storage: &S, range: RangeId) -> Result<Parts<S>> {
        Ok(Parts {
            reader: storage.open(self.object.clone()).await?,
            object: self.object.clone(),
            prefix: u16::try_from(range).unwrap_or(u16::MAX).to_be_bytes(),
            parts: self.parts.clone(),
            next: 0,
            part: Bytes::new(),
            counts: Counts::default(),
        })
    }
}

/// Reads stored parts back.
struct Parts<S: Storage> {
    reader: S::Reader,
    object: Object,
    prefix: [u8; RANGE_BYTES],
    parts: Vec<(u64, u32)>,
    next: usize,
    /// The rest of the present part.
    part: Bytes,
    counts: Counts,
}

impl<S: Storage> Parts<S> {
    fn damaged(&self, detail: &str) -> Error {
        Error::corrupt("installing a snapshot", detail).on(self.object.clone())
    }

    /// Makes the next part the present one; false after the last.
    async fn load(&mut self) -> Result<bool> {
        let Some(&(end, sum)) = self.parts.get(self.next) else {
            return Ok(false);
        };
        let start = match self.next {
            0 => 0,
            next => self.parts[next - 1].0,
        };
        self.next += 1;
        let len = u32::try_from(end - start).map_err(|_| self.damaged("chunk is too large"))?;
        self.part = match len {
            0 => Bytes::new(),
            len => self.reader.read_at(start, len).await?,
        };
        if crc32fast::hash(&self.part) != sum {
            return Err(self.damaged("chunk checksum mismatch").at(start));
        }
        Ok(true)
    }
}

/// A record of a part.
struct Sent<'a> {
    of: ValueType,
    rest: &'a [u8],
    deadline_ms: u64,
    value: &'a [u8],
}

impl<'a> Sent<'a> {
    /// The next one; `None` if the part is malformed.
    fn read(input: &mut Decoder<'a>) -> Option<Self> {
        let (mut of, mut rest) = (ValueType::BYTES, input.bytes()?);
        if rest.is_empty() {
            of = ValueType::new(input.u8()?)?;
            rest = input.bytes()?;
        }
        Some(Self {
            of,
            rest,
            deadline_ms: input.varint()?,
            value: input.bytes()?,
        })
    }
}

impl<S: Storage> AsyncRecords for Parts<S> {
    async fn next(&mut self) -> Result<Option<Ingested>> {
        while self.part.is_empty() {
            if !self.load().await? {
                return Ok(None);
            }
        }
        let mut input = Decoder::new(&self.part);
        let Some(record) = Sent::read(&mut input) else {
            return Err(self.damaged("malformed chunk"));
        };
        let Sent {
            of,
            rest,
            deadline_ms,
            value,
        } = record;
        let key = [&self.prefix, rest].concat();
        if internal_key_kind(&key) == Some(InternalKeyKind::Key) {
            self.counts.keys += 1;
            self.counts.with_deadline += i64::from(deadline_ms != 0);
        }
        let value = self.part.slice_ref(value);
        self.part = self.part.slice_ref(input.rest());
        Ok(Some(Ingested {
            key,
            value,
            of,
            deadline_ms,
        }))
    }

    fn counts(&self) -> Counts {
        self.counts
    }
}
