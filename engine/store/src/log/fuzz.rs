//! Fuzzing entry points. No input may cause a panic or a disproportionate allocation.

use super::record::{FramePosition, PREFIX_BYTES, checksum, decode};
use super::{ExpectedSegment, LogRecord, SegmentReader, SegmentStart, SegmentWriter};
use crate::storage::{Reader, Writer};
use crate::{Error, Result};

/// Replays a whole segment.
pub async fn replay<R: Reader>(
    reader: R,
    segment: u64,
    store_id: u128,
    is_last: bool,
) -> Result<()> {
    let expected = ExpectedSegment {
        segment,
        store_id,
        start: None,
        synced_upto: 0,
        synced_offset: 0,
        is_last,
    };
    let len = reader.len();
    let mut records = SegmentReader::open(reader, expected).await?;
    while records.next().await?.is_some() {}
    if records.finish().bytes > len {
        let detail = "end offset out of bounds";
        return Err(Error::corrupt("replaying the WAL", detail));
    }
    Ok(())
}

/// Decodes `body` as a record with a valid checksum.
pub fn record_body(body: &[u8]) {
    let frame = FramePosition {
        position: 1 << 32,
        base_time_ms: 0,
    };
    let mut record = vec![0; PREFIX_BYTES];
    record.extend_from_slice(body);
    record[4..PREFIX_BYTES].copy_from_slice(&(body.len() as u32).to_le_bytes());
    let crc = checksum(&record[4..], frame.position);
    record[..4].copy_from_slice(&crc.to_le_bytes());
    if let Ok(decoded) = decode(&record, frame) {
        assert_eq!(decoded.bytes, record.len());
        assert!(decoded.synced_upto <= frame.position);
    }
}

/// Writes a valid segment of `records`, to seed a corpus.
pub fn write<W: Writer>(
    writer: W,
    segment: u64,
    store_id: u128,
    records: &[LogRecord<'_>],
) -> Result<()> {
    let params = SegmentStart {
        segment,
        start: 0,
        base_time_ms: records.first().map_or(0, |record| record.time_ms),
        store_id,
        synced_upto: 0,
    };
    let mut log = SegmentWriter::begin(writer, params)?;
    log.release()?;
    for record in records {
        log.append(record)?;
    }
    Ok(())
}
