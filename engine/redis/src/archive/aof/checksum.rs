//! The `#CRC:` annotation that ends each write: a CRC-32 of all bytes since the previous one.

use super::reader::read;
use trilith_store::{Result, crc32, storage};

const PREFIX: &[u8] = b"#CRC:";
/// Read size when verifying a checksum.
const READ_BYTES: u64 = 256 << 10;

/// Appends to `tail` the checksum annotation for a write that consists of `head` followed by `tail`.
pub fn append(tail: &mut Vec<u8>, head: &[u8]) {
    let mut hasher = crc32::Hasher::new();
    hasher.update(head);
    append_with_hasher(tail, hasher);
}

/// Appends to `tail` the checksum annotation for a write whose earlier bytes are already in `hasher`.
pub(crate) fn append_with_hasher(tail: &mut Vec<u8>, mut hasher: crc32::Hasher) {
    hasher.update(tail);
    tail.extend_from_slice(PREFIX);
    let sum = hasher.finalize();
    for digit in (0..8).rev() {
        tail.push(b"0123456789abcdef"[(sum >> (4 * digit)) as usize & 15]);
    }
    tail.extend_from_slice(b"\r\n");
}

/// Parses a `#CRC:` annotation, given without its line ending. Returns `None` for any other line.
///
/// ```
/// use trilith_redis::archive::aof::checksum;
/// let mut out = Vec::new();
/// checksum::append(&mut out, b"#TS:1700000000\r\n");
/// assert_eq!(checksum::parse(out.trim_ascii_end()), Some(0x7134_c5bc));
/// assert_eq!(checksum::parse(b"#TS:1700000000"), None);
/// ```
pub fn parse(line: &[u8]) -> Option<u32> {
    let hex = line.strip_prefix(PREFIX).filter(|hex| hex.len() == 8)?;
    u32::from_str_radix(std::str::from_utf8(hex).ok()?, 16).ok()
}

/// Computes the CRC-32 of a file's bytes in `from..to`.
pub async fn compute<R: storage::Reader>(reader: &R, from: u64, to: u64) -> Result<u32> {
    let mut hasher = crc32::Hasher::new();
    let mut at = from;
    while at < to {
        let len = (to - at).min(READ_BYTES) as u32;
        hasher.update(&read(reader, at, len).await?);
        at += u64::from(len);
    }
    Ok(hasher.finalize())
}
