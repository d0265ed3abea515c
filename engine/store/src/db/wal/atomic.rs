//! Atomic cross-range batches: entries of several ranges in one record of the log. One checksum is over all of them, so
//! that a crash leaves them all or none.
//!
//! ```text
//! payload   (range · term · index · time · seed · payload)*
//! ```
//!
//! The numbers are varints; the payload has its length in front.

use bytes::Bytes;

use super::{Entry, Pending};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::log::{LogKind, LogRecord, Replayed};
use crate::{Error, Result};

fn put(out: &mut Vec<u8>, range: u32, entry: &Entry) {
    for number in [
        u64::from(range),
        entry.term,
        entry.index,
        entry.time_ms,
        entry.seed,
    ] {
        put_varint(out, number);
    }
    put_bytes(out, entry.payload());
}

fn take(from: &mut Decoder<'_>, position: u64) -> Option<Replayed> {
    Some(Replayed {
        kind: LogKind::Entry,
        range: u32::try_from(from.varint()?).ok()?,
        term: from.varint()?,
        index: from.varint()?,
        time_ms: from.varint()?,
        seed: from.varint()?,
        payload: from.bytes().map(Bytes::copy_from_slice)?,
        position,
    })
}

/// The entries that a record holds, as if each had one of its own.
pub(crate) fn entries_of(record: &Replayed) -> Result<Vec<Replayed>> {
    let mut from = Decoder::new(&record.payload);
    let mut entries = Vec::new();
    while !from.is_empty() {
        let damaged = || Error::corrupt("replaying the WAL", "malformed cross-range batch");
        entries.push(take(&mut from, record.position).ok_or_else(damaged)?);
    }
    Ok(entries)
}

pub(super) fn payload_of<'a, T: 'a>(
    entries: impl Iterator<Item = &'a Pending<T>> + Clone,
) -> Vec<u8> {
    // Growing the buffer would leave copies of a large batch with the allocator.
    let lengths = entries.clone().map(|pending| pending.payload_len() + 64);
    let mut payload = Vec::with_capacity(lengths.sum());
    for pending in entries {
        put(&mut payload, pending.range, &pending.entry);
    }
    payload
}

/// The record of a batch that begins with `first`.
pub(super) fn record_of<'a, T>(first: &'a Pending<T>, payload: &'a [u8]) -> LogRecord<'a> {
    LogRecord {
        kind: LogKind::Atomic,
        seed: 0,
        payload,
        ..first.entry.record(first.range)
    }
}
