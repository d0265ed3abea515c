//! Atomic cross-range batches: entries of several ranges in one WAL record. A single checksum covers them, so either all or
//! none survive a crash.
//!
//! ```text
//! payload   (range · term · index · time · seed · payload)*
//! ```
//!
//! The numbers are varints, and each entry's payload is length-prefixed.

use bytes::Bytes;

use super::{Entry, PendingEntry};
use crate::codec::{Decoder, put_bytes, put_varint};
use crate::log::{LogKind, LogRecord, ReplayedRecord};
use crate::{Error, Result};

fn encode_entry(out: &mut Vec<u8>, range: u32, entry: &Entry) {
    put_varint(out, u64::from(range));
    for number in [entry.term, entry.index, entry.time_ms, entry.seed] {
        put_varint(out, number);
    }
    put_bytes(out, entry.payload());
}

fn decode_entry(decoder: &mut Decoder<'_>, position: u64) -> Option<ReplayedRecord> {
    Some(ReplayedRecord {
        kind: LogKind::Entry,
        range: u32::try_from(decoder.varint()?).ok()?,
        term: decoder.varint()?,
        index: decoder.varint()?,
        time_ms: decoder.varint()?,
        seed: decoder.varint()?,
        payload: decoder.bytes().map(Bytes::copy_from_slice)?,
        position,
    })
}

/// Splits an atomic record into one record per entry.
pub(crate) fn split_atomic_record(record: &ReplayedRecord) -> Result<Vec<ReplayedRecord>> {
    let mut decoder = Decoder::new(&record.payload);
    let mut entries = Vec::new();
    while !decoder.is_empty() {
        let malformed = || Error::corrupt("replaying the WAL", "malformed cross-range batch");
        entries.push(decode_entry(&mut decoder, record.position).ok_or_else(malformed)?);
    }
    Ok(entries)
}

pub(super) fn encode_payload<'a, T: 'a>(
    entries: impl Iterator<Item = &'a PendingEntry<T>> + Clone,
) -> Vec<u8> {
    // Preallocate: growing the buffer would leave the allocator holding freed copies of a large batch.
    let lengths = entries.clone().map(|pending| pending.payload_len() + 64);
    let mut payload = Vec::with_capacity(lengths.sum());
    for pending in entries {
        encode_entry(&mut payload, pending.range, &pending.entry);
    }
    payload
}

/// Builds the WAL record of an atomic batch that begins with `first`.
pub(super) fn build_record<'a, T>(first: &'a PendingEntry<T>, payload: &'a [u8]) -> LogRecord<'a> {
    LogRecord {
        kind: LogKind::Atomic,
        seed: 0,
        payload,
        ..first.entry.record(first.range)
    }
}
