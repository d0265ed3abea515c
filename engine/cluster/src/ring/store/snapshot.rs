//! Snapshots of a range: pinned at the leader, and read in parts or as a digest.
//!
//! ```text
//! part      record (each), in ascending order of internal key
//! record    [0 · type u8] · internal key bytes, without the range · deadline varint · value bytes
//! ```
//!
//! The type is omitted if the value is plain bytes. No internal key is empty, so the 0 cannot be mistaken for a length.

use bytes::Bytes;
use parking_lot::Mutex;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64_with_seed};

use super::{RangeStore, encode, invalid_error, key_span_of};
use crate::ring::ids::{LogId, RangeId};
use crate::ring::message::ScrubSpan;
use trilith_redis::command::{InternalKeyKind, internal_key_kind};
use trilith_store::codec::{put_bytes, put_varint};
use trilith_store::db::{Pin, Range};
use trilith_store::record::ValueType;
use trilith_store::{Result, Runtime, Storage};

/// The length of the range prefix of an internal key.
const RANGE_PREFIX_BYTES: usize = 2;
/// The per-record overhead that counts towards the size limit of a scrubbed key span. Replicas must agree on it.
const RECORD_COST_BYTES: u64 = 64;

/// A range's applied state, pinned.
pub struct RangeSnapshot<S: Storage, R: Runtime> {
    range: RangeId,
    pin: Pin<S, R>,
    at: LogId,
    time_ms: u64,
    /// The first key of each part reached so far.
    part_start_keys: Mutex<Vec<Bytes>>,
}

impl<S: Storage, R: Runtime> RangeSnapshot<S, R> {
    /// The last entry in the snapshot.
    pub fn at(&self) -> LogId {
        self.at
    }

    /// The timestamp of the last entry in the snapshot.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Pins a range's applied state, so that it can be read while later entries are applied.
    ///
    /// # Errors
    /// `Invalid` if this node has no replica of the range.
    pub async fn open_snapshot(&self, range: RangeId) -> Result<RangeSnapshot<S, R>> {
        let span = key_span_of(range)?;
        let ranges = self.ranges();
        // Holding the apply lock ensures that the pinned state matches the index.
        let applying = ranges.begin_apply().await?;
        let (applied, _) = ranges.applied(range)?;
        let pin = ranges.pin();
        drop(applying);
        Ok(RangeSnapshot {
            range,
            pin,
            at: encode::log_id(applied),
            time_ms: applied.time_ms,
            part_start_keys: Mutex::new(vec![span.start]),
        })
    }

    /// Reads a part of about `max_bytes`, and returns it with a flag for the last part. A part may be read again with the
    /// same `max_bytes`, but none may be skipped.
    ///
    /// # Errors
    /// `Invalid` if a part was skipped; storage errors.
    pub async fn read_snapshot_part(
        &self,
        snapshot: &RangeSnapshot<S, R>,
        number: u64,
        max_bytes: usize,
    ) -> Result<(Bytes, bool)> {
        let number = usize::try_from(number).unwrap_or(usize::MAX);
        let start = snapshot.part_start_keys.lock().get(number).cloned();
        let start = start.ok_or_else(|| invalid_error("snapshot part requested out of order"))?;
        let bounds = Range {
            start: Some(start),
            end: key_span_of(snapshot.range)?.end,
            reverse: false,
        };
        let mut scan = snapshot.pin.scan(bounds)?;
        let (mut part, mut copied) = (Vec::new(), Vec::new());
        let mut next = None;
        while let Some((key, value)) = scan.next().await? {
            if !part.is_empty() && part.len() + key.len() + value.len() > max_bytes {
                next = Some(Bytes::copy_from_slice(key));
                break;
            }
            // The key and value are borrowed only until the scan's next call.
            copied.clear();
            copied.extend_from_slice(&key[RANGE_PREFIX_BYTES..]);
            let key_len = copied.len();
            copied.extend_from_slice(value);
            let (rest, value) = copied.split_at(key_len);
            let value_type = scan.value_type();
            if value_type != ValueType::BYTES {
                part.extend([0, value_type.number()]);
            }
            put_bytes(&mut part, rest);
            put_varint(&mut part, scan.deadline_ms());
            put_bytes(&mut part, value);
        }
        let last = next.is_none();
        if let Some(next) = next {
            let mut part_start_keys = snapshot.part_start_keys.lock();
            if part_start_keys.len() == number + 1 {
                part_start_keys.push(next);
            }
        }
        Ok((part.into(), last))
    }

    /// Computes a checksum of a span of a snapshot, over every key that is live at the snapshot's timestamp, with its
    /// value, type and deadline. Equal states have equal checksums. Also returns the start of the next span, which is empty
    /// after the last.
    ///
    /// # Errors
    /// Storage errors, including corruption.
    pub async fn digest(
        &self,
        snapshot: &RangeSnapshot<S, R>,
        span: &ScrubSpan,
    ) -> Result<(u64, Bytes)> {
        let range = key_span_of(snapshot.range)?;
        let start = [&range.start[..RANGE_PREFIX_BYTES], &span.from].concat();
        let bounds = Range {
            start: Some(start.into()),
            end: range.end,
            reverse: false,
        };
        let mut scan = snapshot.pin.scan(bounds)?;
        let (mut hasher, mut bytes) = (Xxh3Default::new(), 0);
        while let Some((key, value)) = scan.next().await? {
            // Deadline index entries are derived from the keys, and each replica removes them at a different time.
            if matches!(internal_key_kind(key), Some(InternalKeyKind::Deadline)) {
                continue;
            }
            let (key_len, value_len) = (key.len() as u64, value.len() as u64);
            let next = (bytes >= span.max_bytes)
                .then(|| Bytes::copy_from_slice(&key[RANGE_PREFIX_BYTES..]));
            let key_hash = xxh3_64_with_seed(key, key_len);
            let value_hash = xxh3_64_with_seed(value, value_len);
            // The type bits are 0 for plain bytes, so the checksum matches that of older nodes, which have no value types.
            let type_bits = u64::from(scan.value_type().number()) << 56;
            let deadline_ms = scan.deadline_ms();
            if deadline_ms == 0 || deadline_ms > snapshot.time_ms {
                if let Some(next) = next {
                    return Ok((hasher.digest(), next));
                }
                bytes += key_len + value_len + RECORD_COST_BYTES;
                for part in [key_hash, value_hash, deadline_ms ^ type_bits] {
                    hasher.update(&part.to_le_bytes());
                }
            }
        }
        Ok((hasher.digest(), Bytes::new()))
    }
}
