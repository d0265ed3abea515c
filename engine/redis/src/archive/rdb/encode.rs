//! Incremental encoding of an RDB file.

use super::version::VALKEY_MAGIC;
use super::{KeyCounts, MAGIC, VALKEY_9_VERSION, WRITABLE_VERSIONS, length, opcode};
use crate::archive::crc64;
use crate::archive::lzf::Compressor;
use trilith_store::{Error, ErrorKind, Result};

/// The RDB type bytes that the encoder writes. Only streams use a packed encoding, so values can be written element by
/// element.
pub(crate) mod value_type {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const STREAM: u8 = 19;
    /// A hash with field TTLs. Redis 7.4 and later read it regardless of the file's version.
    pub(crate) const EXPIRING_HASH: u8 = 24;
    /// A hash with field TTLs in Valkey 9's encoding.
    pub(crate) const VALKEY_EXPIRING_HASH: u8 = 22;
}

const MIN_COMPRESS_BYTES: usize = 21;
/// Trying to compress tokens, images or already compressed values dominates the time of a snapshot. After this many
/// consecutive failures, only a sample of the strings is tried until one compresses.
const MAX_FAILURES: usize = 64;
/// Prime, so that the sample does not consist of only keys or only values.
const SAMPLE_INTERVAL: usize = 17;
/// The longest decimal form of an `i32`, including the sign.
const MAX_NUMBER_BYTES: usize = 11;

/// The capacity that the compression buffer retains between strings.
const MAX_SCRATCH_BYTES: usize = 1 << 20;

/// Options for encoding an RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodeOptions {
    /// One of [`WRITABLE_VERSIONS`]; the default is 9. Redis rejects versions above its own: Redis 5 and 6 read up to 9,
    /// Redis 7.0 up to 10, and Redis 7.2 up to 11. These three versions differ only in the header.
    pub version: u16,
    /// Whether to compress strings of more than 20 bytes when that saves space. On by default.
    pub compress: bool,
}

impl Default for EncodeOptions {
    fn default() -> Self {
        Self {
            version: WRITABLE_VERSIONS[0],
            compress: true,
        }
    }
}

/// Encodes one RDB file. Call [`header`](Self::header) once, [`entry`](Self::entry) for each key, and [`end`](Self::end)
/// once. Each appends to a buffer, which the caller may drain between calls.
///
/// ```
/// use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};
/// let mut encoder = Encoder::new(EncodeOptions { version: 10, compress: false })?;
/// let mut out = Vec::new();
/// encoder.header(&mut out, &[("redis-ver", b"7.0.15")], KeyCounts::default());
/// encoder.entry(&mut out, b"key", b"value", 0);
/// encoder.end(&mut out);
/// assert!(out.starts_with(b"REDIS0010\xfa\x09redis-ver\x067.0.15"));
/// # Ok::<(), trilith_store::Error>(())
/// ```
pub struct Encoder {
    version: u16,
    strings: StringEncoder,
    /// The checksum of all output so far.
    crc: u64,
}

impl Encoder {
    /// Creates an encoder for one file.
    ///
    /// # Errors
    /// `Invalid` if the version is not supported.
    pub fn new(options: EncodeOptions) -> Result<Self> {
        let EncodeOptions { version, compress } = options;
        if !WRITABLE_VERSIONS.contains(&version) {
            let detail = format!(
                "cannot write RDB version {version}; supported versions are {WRITABLE_VERSIONS:?}"
            );
            let error = Error::new(ErrorKind::Invalid, "writing an RDB file", detail);
            return Err(error);
        }
        Ok(Self {
            version,
            strings: StringEncoder::new(compress),
            crc: 0,
        })
    }

    /// Appends the file header. `aux` holds metadata fields, which readers ignore if unknown. `counts` may be an estimate.
    pub fn header(&mut self, out: &mut Vec<u8>, aux: &[(&str, &[u8])], counts: KeyCounts) {
        let begin = out.len();
        let (magic, digits) = match self.version {
            VALKEY_9_VERSION => (VALKEY_MAGIC, 3),
            _ => (&MAGIC[..], 4),
        };
        out.extend_from_slice(magic);
        out.extend_from_slice(format!("{:0digits$}", self.version).as_bytes());
        for (name, value) in aux {
            out.push(opcode::AUX);
            self.strings.put(out, name.as_bytes());
            self.strings.put(out, value);
        }
        put_select(out, 0);
        out.push(opcode::RESIZE_DB);
        put_length(out, counts.keys);
        put_length(out, counts.keys_with_deadline);
        self.crc = crc64::update(self.crc, &out[begin..]);
    }

    /// Appends a string key and its value. `deadline_ms` is the expiry time in Unix milliseconds, or 0 for none. The caller
    /// must pass each key only once: duplicates are not detected.
    pub fn entry(&mut self, out: &mut Vec<u8>, key: &[u8], value: &[u8], deadline_ms: u64) {
        let begin = out.len();
        self.strings
            .put_key(out, value_type::STRING, key, deadline_ms);
        self.strings.put(out, value);
        self.crc = crc64::update(self.crc, &out[begin..]);
    }

    /// Appends pre-encoded items, and includes them in the checksum.
    pub fn items(&mut self, out: &mut Vec<u8>, items: &[u8]) {
        out.extend_from_slice(items);
        self.crc = crc64::update(self.crc, items);
    }

    /// Appends the end-of-file opcode and the checksum of all output.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        out.push(opcode::END);
        self.crc = crc64::update(self.crc, &[opcode::END]);
        out.extend_from_slice(&self.crc.to_le_bytes());
    }
}

/// Encodes strings in their shortest form.
pub(crate) struct StringEncoder {
    compress: bool,
    /// Created lazily, for the first string that is long enough to compress.
    compressor: Option<Compressor>,
    compressed: Vec<u8>,
    /// The number of consecutive strings that were long enough but were not compressed.
    failure_count: usize,
}

/// Appends the header of an LZF-compressed string.
pub(crate) fn put_lzf_header(out: &mut Vec<u8>, compressed_len: usize, len: usize) {
    out.push(length::LZF);
    put_length(out, compressed_len as u64);
    put_length(out, len as u64);
}

impl StringEncoder {
    pub(crate) fn new(compress: bool) -> Self {
        Self {
            compress,
            compressor: None,
            compressed: Vec::new(),
            failure_count: 0,
        }
    }

    /// Appends the prefix of a value: the deadline unless it is 0, the [type](value_type) and the key.
    pub(crate) fn put_key(
        &mut self,
        out: &mut Vec<u8>,
        type_byte: u8,
        key: &[u8],
        deadline_ms: u64,
    ) {
        if deadline_ms != 0 {
            // Readers parse the deadline as a signed integer.
            let deadline_ms = deadline_ms.min(i64::MAX as u64);
            out.push(opcode::DEADLINE_MS);
            out.extend_from_slice(&deadline_ms.to_le_bytes());
        }
        out.push(type_byte);
        self.put(out, key);
    }

    /// Appends one string in its shortest encoding.
    pub(crate) fn put(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        if let Some(number) = canonical_number(bytes) {
            put_number(out, number);
        } else if !self.put_compressed(out, bytes) {
            put_string(out, bytes);
        }
    }

    /// Appends one block of an LZF-compressed string. The output is deterministic.
    pub(crate) fn put_lzf_block(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        if !self.compress || !self.compressor.get_or_insert_default().compress(bytes, out) {
            crate::archive::lzf::put_uncompressed(bytes, out);
        }
    }

    /// Appends the string in compressed form if compression is enabled and saves space. Returns whether it did.
    fn put_compressed(&mut self, out: &mut Vec<u8>, bytes: &[u8]) -> bool {
        if !self.compress || bytes.len() < MIN_COMPRESS_BYTES {
            return false;
        }
        self.failure_count += 1;
        if self.failure_count > MAX_FAILURES && !self.failure_count.is_multiple_of(SAMPLE_INTERVAL)
        {
            return false;
        }
        let compressor = self.compressor.get_or_insert_default();
        self.compressed.clear();
        if !compressor.compress(bytes, &mut self.compressed) {
            return false;
        }
        self.failure_count = 0;
        put_lzf_header(out, self.compressed.len(), bytes.len());
        out.extend_from_slice(&self.compressed);
        self.compressed.shrink_to(MAX_SCRATCH_BYTES);
        true
    }
}

/// Appends the opcode that selects `database` for the following keys.
pub(crate) fn put_select(out: &mut Vec<u8>, database: u8) {
    out.push(opcode::SELECT);
    put_length(out, database.into());
}

/// Appends a length-prefixed string, without compression or integer encoding.
pub(crate) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends an integer in RDB's length encoding.
pub(crate) fn put_length(out: &mut Vec<u8>, len: u64) {
    match len {
        0..64 => out.push(length::BITS_6 << 6 | len as u8),
        64..16_384 => {
            let [high, low] = (len as u16).to_be_bytes();
            out.extend_from_slice(&[length::BITS_14 << 6 | high, low]);
        }
        16_384..=0xffff_ffff => {
            out.push(length::BITS_32);
            out.extend_from_slice(&(len as u32).to_be_bytes());
        }
        _ => {
            out.push(length::BITS_64);
            out.extend_from_slice(&len.to_be_bytes());
        }
    }
}

/// Parses `bytes` as an `i32` if they are its canonical decimal form.
fn canonical_number(bytes: &[u8]) -> Option<i32> {
    let digits = match bytes {
        // Most strings are rejected by their first byte.
        [b'0'..=b'9', ..] => bytes,
        [b'-', b'1'..=b'9', ..] => &bytes[1..],
        _ => return None,
    };
    let is_canonical = bytes.len() <= MAX_NUMBER_BYTES
        && (digits[0] != b'0' || bytes.len() == 1)
        && digits.iter().all(u8::is_ascii_digit);
    if !is_canonical {
        return None;
    }
    let push_digit = |number: i64, digit: &u8| number * 10 + i64::from(digit - b'0');
    let sign = if digits.len() < bytes.len() { -1 } else { 1 };
    i32::try_from(sign * digits.iter().fold(0, push_digit)).ok()
}

fn put_number(out: &mut Vec<u8>, number: i32) {
    if let Ok(number) = i8::try_from(number) {
        out.extend_from_slice(&[length::INT_8, number as u8]);
    } else if let Ok(number) = i16::try_from(number) {
        out.push(length::INT_16);
        out.extend_from_slice(&number.to_le_bytes());
    } else {
        out.push(length::INT_32);
        out.extend_from_slice(&number.to_le_bytes());
    }
}
