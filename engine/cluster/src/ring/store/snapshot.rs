//! Snapshots of a range: pinned at the leader, and read in parts or as a digest.
//!
//! ```text
//! part      record (each), in ascending order of internal key
//! record    [0 · type u8] · internal key bytes, without the range · deadline varint · value bytes
//! ```
//!
//! The type is left out where the value is plain bytes; no internal key is empty, so the 0 is no length.

use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64_with_seed};

use super::{RangeStore, invalid, span_of};
use crate::ring::ids::{LogId, RangeId};
use crate::ring::message::ScrubSpan;
use trilith_redis::command::{InternalKeyKind, internal_key_kind};
use trilith_store::codec::{put_bytes, put_varint};
use trilith_store::db::{Pin, Range};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

/// Bytes of the range at the start of an internal key.
const RANGE_BYTES: usize = 2;
/// What a record counts towards a span besides its length. Replicas must agree on it.
const RECORD_COST_BYTES: u64 = 64;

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
        let (mut part, mut copied) = (Vec::new(), Vec::new());
        let mut next = None;
        while let Some((place, value)) = scan.next().await? {
            if !part.is_empty() && part.len() + place.len() + value.len() > bytes_most {
                next = Some(Bytes::copy_from_slice(place));
                break;
            }
            // The scan lends these only until its next call.
            copied.clear();
            copied.extend_from_slice(&place[RANGE_BYTES..]);
            let key_len = copied.len();
            copied.extend_from_slice(value);
            let (rest, value) = copied.split_at(key_len);
            let of = scan.value_type();
            if of != ValueType::BYTES {
                part.extend([0, of.number()]);
            }
            put_bytes(&mut part, rest);
            put_varint(&mut part, scan.deadline_ms());
            put_bytes(&mut part, value);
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

    /// A checksum of a span of a pinned state, equal where the states are: of every key that is alive by the log, with
    /// its value, type and deadline. Also returns where the next span starts, which is empty after the last.
    ///
    /// # Errors
    /// Those of storage, damage included.
    pub async fn digest(
        &self,
        snapshot: &RangeSnapshot<S, R>,
        span: &ScrubSpan,
    ) -> Result<(u64, Bytes)> {
        let range = span_of(snapshot.range)?;
        let bounds = Range {
            start: Some([&range.start[..RANGE_BYTES], &span.from].concat().into()),
            end: range.end,
            reverse: false,
        };
        let mut scan = snapshot.pin.scan(bounds)?;
        let (mut sum, mut bytes) = (Xxh3Default::new(), 0);
        while let Some((place, value)) = scan.next().await? {
            // A deadline's internal key follows from the key, and each replica removes it in its own time.
            if matches!(internal_key_kind(place), Some(InternalKeyKind::Deadline)) {
                continue;
            }
            let (key_len, value_len) = (place.len() as u64, value.len() as u64);
            let next =
                (bytes >= span.max_bytes).then(|| Bytes::copy_from_slice(&place[RANGE_BYTES..]));
            let key_sum = xxh3_64_with_seed(place, key_len);
            let value_sum = xxh3_64_with_seed(value, value_len);
            // The sum of plain bytes is that of nodes which know no types.
            let of = u64::from(scan.value_type().number()) << 56;
            let deadline_ms = scan.deadline_ms();
            if deadline_ms == 0 || deadline_ms > snapshot.time_ms {
                if let Some(next) = next {
                    return Ok((sum.digest(), next));
                }
                bytes += key_len + value_len + RECORD_COST_BYTES;
                for part in [key_sum, value_sum, deadline_ms ^ of] {
                    sum.update(&part.to_le_bytes());
                }
            }
        }
        Ok((sum.digest(), Bytes::new()))
    }
}
