//! The binary encoding of a WAL record.
//!
//! ```text
//! crc32   u32   over `len`, `body` and the position, so that a misplaced record is invalid
//! len     u32   bytes of body; 0 marks the clean end of what was written
//! body    kind u8 · range · term · index · time - base · seed · watermark · payload
//! ```
//!
//! All body fields except the kind and the payload are varints. `base` is the time in the segment header. The watermark is
//! 0, or 1 + position - synced_upto: the position known to be synced at the time of writing, recorded once after each sync.
//! The fields come from the ring; an embedded store writes range 0, term 1.
//!
//! One watermark per sync suffices, because one intact record after a bad one distinguishes corruption from a torn
//! tail. The other records are about three bytes shorter without it.

use crate::codec::{Decoder, write_varint};
use crate::crc32;

/// Bytes of `crc32` and `len`.
pub(crate) const PREFIX_BYTES: usize = 8;

/// The maximum size before the payload: the prefix, the kind and six varints.
const MAX_HEAD_BYTES: usize = PREFIX_BYTES + 1 + 6 * 10;

/// The maximum body size. A larger length field is treated as corruption.
pub(crate) const MAX_BODY_BYTES: usize = 1 << 30;

/// The kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum LogKind {
    /// A command or a batch, to be applied once it is committed.
    Entry = 1,
    /// A range's term and vote.
    HardState = 2,
    /// Discards a range's entries from an index onwards.
    Truncate = 3,
    /// A range's members and quorums.
    Config = 4,
    /// A range's state was replaced as of an index.
    Snapshot = 5,
    /// Entries of an atomic cross-range batch.
    Atomic = 6,
}

impl LogKind {
    fn from_u8(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Entry),
            2 => Some(Self::HardState),
            3 => Some(Self::Truncate),
            4 => Some(Self::Config),
            5 => Some(Self::Snapshot),
            6 => Some(Self::Atomic),
            _ => None,
        }
    }
}

/// A WAL record with a borrowed payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRecord<'a> {
    /// The record's type.
    pub kind: LogKind,
    /// The range whose log the record belongs to.
    pub range: u32,
    /// The leader's term.
    pub term: u64,
    /// The record's index in its range's log; the first is 1.
    pub index: u64,
    /// The entry's timestamp in milliseconds since the Unix epoch. It is the only clock used when the entry is applied.
    pub time_ms: u64,
    /// The entry's random seed, or 0 if its command uses no randomness.
    pub seed: u64,
    /// The record's data, whose encoding depends on `kind`.
    pub payload: &'a [u8],
}

/// The reason why bytes do not decode as a record.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DecodeError {
    /// The length is zero: nothing was ever written here.
    Zeroed,
    /// The input ends before the record does. Contains the number of bytes needed.
    Incomplete(usize),
    /// The checksum or the structure is invalid.
    Corrupt(&'static str),
    /// The record is intact, but its kind is unknown to this version.
    UnknownKind(u8),
}

/// The position and base time against which a record is encoded.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FramePosition {
    /// The record's position, in bytes across all segments.
    pub position: u64,
    /// The time in the segment's header.
    pub base_time_ms: u64,
}

/// Appends the encoding of `record` to `out`.
pub(crate) fn encode(
    record: &LogRecord<'_>,
    frame: FramePosition,
    synced_upto: Option<u64>,
    out: &mut Vec<u8>,
) {
    let start = out.len();
    let watermark = synced_upto.map_or(0, |upto| 1 + frame.position.saturating_sub(upto));
    let fields = [
        u64::from(record.range),
        record.term,
        record.index,
        record.time_ms.wrapping_sub(frame.base_time_ms),
        record.seed,
        watermark,
    ];
    // A copy of a fixed size is cheaper than growing the buffer for each byte.
    out.extend_from_slice(&[0; MAX_HEAD_BYTES]);
    let (head, mut len) = (&mut out[start..], PREFIX_BYTES + 1);
    head[PREFIX_BYTES] = record.kind as u8;
    for field in fields {
        len += write_varint(&mut head[len..], field);
    }
    out.truncate(start + len);
    out.extend_from_slice(record.payload);
    let len = (out.len() - start - PREFIX_BYTES) as u32;
    out[start + 4..start + 8].copy_from_slice(&len.to_le_bytes());
    let crc = checksum(&out[start + 4..], frame.position);
    out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
}

/// A decoded record, with its watermark (0 for none) and its encoded size.
#[derive(Debug)]
pub(crate) struct DecodedRecord<'a> {
    pub record: LogRecord<'a>,
    pub synced_upto: u64,
    pub bytes: usize,
}

/// Reads the record at the front of `bytes`.
pub(crate) fn decode(bytes: &[u8], frame: FramePosition) -> Result<DecodedRecord<'_>, DecodeError> {
    let Some((prefix, rest)) = bytes.split_first_chunk::<PREFIX_BYTES>() else {
        return Err(if bytes.iter().all(|&byte| byte == 0) {
            DecodeError::Zeroed
        } else {
            DecodeError::Incomplete(PREFIX_BYTES)
        });
    };
    let crc = u32::from_le_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]);
    let len = u32::from_le_bytes([prefix[4], prefix[5], prefix[6], prefix[7]]) as usize;
    if len == 0 {
        return Err(if crc == 0 {
            DecodeError::Zeroed
        } else {
            DecodeError::Corrupt("zero-length record with a checksum")
        });
    }
    if len > MAX_BODY_BYTES {
        return Err(DecodeError::Corrupt("invalid record length"));
    }
    let Some(body) = rest.get(..len) else {
        return Err(DecodeError::Incomplete(PREFIX_BYTES + len));
    };
    if checksum(&bytes[4..PREFIX_BYTES + len], frame.position) != crc {
        return Err(DecodeError::Corrupt("checksum mismatch"));
    }
    let (record, watermark) = decode_body(body, frame.base_time_ms)?;
    let synced_upto = match watermark {
        0 => 0,
        watermark => frame.position.saturating_sub(watermark - 1),
    };
    Ok(DecodedRecord {
        record,
        synced_upto,
        bytes: PREFIX_BYTES + len,
    })
}

fn decode_body(body: &[u8], base_time_ms: u64) -> Result<(LogRecord<'_>, u64), DecodeError> {
    const TRUNCATED: DecodeError = DecodeError::Corrupt("truncated record fields");
    let mut fields = Decoder::new(body);
    let kind = fields.u8().ok_or(TRUNCATED)?;
    let kind = LogKind::from_u8(kind).ok_or(DecodeError::UnknownKind(kind))?;
    let range = u32::try_from(fields.varint().ok_or(TRUNCATED)?).map_err(|_| TRUNCATED)?;
    let term = fields.varint().ok_or(TRUNCATED)?;
    let index = fields.varint().ok_or(TRUNCATED)?;
    let time_ms = base_time_ms.wrapping_add(fields.varint().ok_or(TRUNCATED)?);
    let seed = fields.varint().ok_or(TRUNCATED)?;
    let watermark = fields.varint().ok_or(TRUNCATED)?;
    let record = LogRecord {
        kind,
        range,
        term,
        index,
        time_ms,
        seed,
        payload: fields.rest(),
    };
    Ok((record, watermark))
}

/// The header fields of a possible record, before its checksum is verified.
pub(super) struct Candidate {
    pub crc: u32,
    pub synced_upto: u64,
    pub bytes: usize,
}

/// Parses a possible record at the front of `bytes`, without verifying its checksum.
pub(super) fn peek(bytes: &[u8], frame: FramePosition) -> Option<Candidate> {
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX_BYTES>()?;
    let crc = u32::from_le_bytes([prefix[0], prefix[1], prefix[2], prefix[3]]);
    let len = u32::from_le_bytes([prefix[4], prefix[5], prefix[6], prefix[7]]) as usize;
    let body = rest.get(..len)?;
    let (_, watermark) = decode_body(body, frame.base_time_ms).ok()?;
    // A record without a watermark proves nothing about earlier bytes.
    let distance = watermark.checked_sub(1)?;
    Some(Candidate {
        crc,
        synced_upto: frame.position.checked_sub(distance)?,
        bytes: PREFIX_BYTES + len,
    })
}

pub(super) fn checksum(len_and_body: &[u8], position: u64) -> u32 {
    let mut hasher = crc32::Hasher::new_with_initial(initial_checksum(position));
    hasher.update(len_and_body);
    hasher.finalize()
}

/// Folds the position into the initial checksum value, so that a stale or misplaced record fails its checksum.
pub(super) fn initial_checksum(position: u64) -> u32 {
    (position as u32) ^ (position >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: FramePosition = FramePosition {
        position: 5000,
        base_time_ms: 1_700_000_000_000,
    };

    fn sample(payload: &[u8]) -> LogRecord<'_> {
        LogRecord {
            kind: LogKind::Entry,
            range: 7,
            term: 3,
            index: 99,
            time_ms: FRAME.base_time_ms + 12,
            seed: u64::MAX,
            payload,
        }
    }

    fn encoded_sample() -> Vec<u8> {
        let mut out = Vec::new();
        encode(&sample(b"payload"), FRAME, Some(4200), &mut out);
        out
    }

    #[test]
    fn a_record_round_trips() {
        let mut out = encoded_sample();
        out.extend_from_slice(b"the next record");
        let decoded = decode(&out, FRAME).unwrap();
        assert_eq!(decoded.record, sample(b"payload"));
        assert_eq!(decoded.synced_upto, 4200);
        assert_eq!(decoded.bytes, out.len() - b"the next record".len());
    }

    #[test]
    fn every_bit_flip_is_detected() {
        let out = encoded_sample();
        for bit in 0..out.len() * 8 {
            let mut flipped = out.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&flipped, FRAME).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_record_at_another_position_fails_its_checksum() {
        let elsewhere = FramePosition {
            position: FRAME.position + 64,
            ..FRAME
        };
        let error = decode(&encoded_sample(), elsewhere).unwrap_err();
        assert!(matches!(error, DecodeError::Corrupt(_)));
    }

    #[test]
    fn every_truncation_is_incomplete_or_zeroed() {
        let out = encoded_sample();
        for len in 1..out.len() {
            let error = decode(&out[..len], FRAME).unwrap_err();
            assert!(matches!(error, DecodeError::Incomplete(_)));
        }
        assert_eq!(decode(&[0; 64], FRAME).unwrap_err(), DecodeError::Zeroed);
        assert_eq!(decode(&[0; 3], FRAME).unwrap_err(), DecodeError::Zeroed);
    }
}
