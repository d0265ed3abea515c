//! Searches for valid records after a corrupt one, where any byte may start a record.
//!
//! Bytes of a torn tail decode to random lengths, and checksumming each candidate would take quadratic time. So prefix
//! checksums are stored at fixed intervals: any range's checksum follows from two of them, at the cost of one interval's
//! bytes. The search must find every valid record that carries a later watermark.

use super::record::{FramePosition, PREFIX_BYTES, initial_checksum, peek};
use crate::crc32::Hasher;

const PREFIX_INTERVAL_BYTES: usize = 512;

/// Scans a segment's bytes from the first invalid record onwards.
pub(super) struct TailScanner<'a> {
    bytes: &'a [u8],
    frame: FramePosition,
    /// Element `i` is the checksum of the first `i * PREFIX_INTERVAL_BYTES` bytes.
    prefix_crcs: Vec<u32>,
}

impl<'a> TailScanner<'a> {
    /// Creates a scanner over `bytes`, which start with the invalid record at `frame`.
    pub(super) fn new(bytes: &'a [u8], frame: FramePosition) -> Self {
        let mut hasher = Hasher::new();
        let mut prefix_crcs = vec![0];
        for chunk in bytes.chunks_exact(PREFIX_INTERVAL_BYTES) {
            hasher.update(chunk);
            prefix_crcs.push(hasher.clone().finalize());
        }
        Self {
            bytes,
            frame,
            prefix_crcs,
        }
    }

    /// Whether any valid record carries a watermark past `position`.
    pub(super) fn has_watermark_past(&self, position: u64) -> bool {
        (1..self.bytes.len()).any(|at| self.is_watermark_past(at, position))
    }

    fn is_watermark_past(&self, at: usize, position: u64) -> bool {
        let frame = FramePosition {
            position: self.frame.position + at as u64,
            ..self.frame
        };
        let Some(candidate) = peek(&self.bytes[at..], frame) else {
            return false;
        };
        // Cheap checks first: most bytes that are not a record fail them.
        let end = at + candidate.bytes;
        let initial = initial_checksum(frame.position);
        (position + 1..=frame.position).contains(&candidate.synced_upto)
            && end <= self.bytes.len()
            && self.range_crc(at + PREFIX_BYTES / 2, end, initial) == candidate.crc
    }

    /// Returns the checksum of `from..to`, with `initial` as its initial value.
    fn range_crc(&self, from: usize, to: usize, initial: u32) -> u32 {
        let len = (to - from) as u64;
        // CRCs are linear, so the bytes that both prefixes share cancel out.
        let initial = initial ^ self.prefix_crc(from);
        let mut shifted = crc32fast::Hasher::new_with_initial_len(initial, 0);
        shifted.combine(&crc32fast::Hasher::new_with_initial_len(0, len));
        shifted.finalize() ^ self.prefix_crc(to)
    }

    fn prefix_crc(&self, to: usize) -> u32 {
        let mut hasher = Hasher::new_with_initial(self.prefix_crcs[to / PREFIX_INTERVAL_BYTES]);
        hasher.update(&self.bytes[to / PREFIX_INTERVAL_BYTES * PREFIX_INTERVAL_BYTES..to]);
        hasher.finalize()
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{LogKind, LogRecord, checksum, encode};
    use super::*;

    const FRAME: FramePosition = FramePosition {
        position: 1 << 33,
        base_time_ms: 1_700_000_000_000,
    };

    fn noise(len: usize) -> Vec<u8> {
        let mut state = 88_172_645_463_325_252_u64;
        let mut next = || {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state as u8
        };
        (0..len).map(|_| next()).collect()
    }

    /// Embeds a record with the watermark `synced_upto` in `bytes`, at offset `at`.
    fn with_record(mut bytes: Vec<u8>, at: usize, synced_upto: u64) -> Vec<u8> {
        let frame = FramePosition {
            position: FRAME.position + at as u64,
            ..FRAME
        };
        let record = LogRecord {
            kind: LogKind::Entry,
            range: 0,
            term: 1,
            index: 7,
            time_ms: FRAME.base_time_ms,
            seed: 3,
            payload: &noise(3000),
        };
        let mut encoded = Vec::new();
        encode(&record, frame, Some(synced_upto), &mut encoded);
        bytes[at..at + encoded.len()].copy_from_slice(&encoded);
        bytes
    }

    #[test]
    fn range_checksums_match_direct_computation() {
        let bytes = noise(5000);
        let scanner = TailScanner::new(&bytes, FRAME);
        for (from, to) in [(0, 0), (0, 5000), (1, 511), (511, 513), (700, 4999)] {
            let expected = checksum(&bytes[from..to], FRAME.position);
            let crc = scanner.range_crc(from, to, initial_checksum(FRAME.position));
            assert_eq!(crc, expected);
        }
    }

    #[test]
    fn a_record_in_noise_is_found_only_if_its_watermark_is_later() {
        let later = with_record(noise(20_000), 12_345, FRAME.position + 1);
        assert!(TailScanner::new(&later, FRAME).has_watermark_past(FRAME.position));
        let not_later = with_record(noise(20_000), 12_345, FRAME.position);
        assert!(!TailScanner::new(&not_later, FRAME).has_watermark_past(FRAME.position));
    }

    #[test]
    fn scanning_megabytes_of_noise_is_not_quadratic() {
        // A quadratic scan would take minutes.
        let bytes = with_record(noise(16 << 20), 16_000_000, FRAME.position + 1);
        assert!(TailScanner::new(&bytes, FRAME).has_watermark_past(FRAME.position));
    }
}
