//! Encodes an RDB file, piece by piece.

use super::version::VALKEY_MAGIC;
use super::{MAGIC, Sizes, VALKEY_9_VERSION, VERSIONS_WRITTEN, length, opcode};
use crate::archive::crc64;
use crate::archive::lzf::Compressor;
use trilith_store::{Error, ErrorKind, Result};

/// The numbers of the types that are written. Only streams are packed, so that a value is written element by element.
pub(crate) mod value_type {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED_SET: u8 = 5;
    pub(crate) const STREAM: u8 = 19;
    /// A hash whose fields have deadlines. Redis reads it from 7.4 on, whatever version the file states.
    pub(crate) const EXPIRING_HASH: u8 = 24;
    /// The same in Valkey 9.
    pub(crate) const VALKEY_EXPIRING_HASH: u8 = 22;
}

/// Shorter strings are not compressed.
const COMPRESSED_MIN: usize = 21;
/// Trying to compress tokens, images or compressed values takes most of the time of a snapshot. After this many
/// failures in a row only a sample of the strings is tried, until one succeeds.
const MAX_FAILURES: usize = 64;
/// A prime, so that the sample does not keep to the keys or to the values.
const SAMPLE_EVERY: usize = 17;
/// The longest number of 32 bits, with its sign.
const NUMBER_BYTES_MAX: usize = 11;

/// The most memory that is kept for the next string to be compressed.
const SCRATCH_BYTES: usize = 1 << 20;

/// How a file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncodeOptions {
    /// One of [`VERSIONS_WRITTEN`]; the default is 9. A reader refuses versions above its own: Redis 5 and 6 read up to 9, Redis
    /// 7.0 up to 10, Redis 7.2 up to 11. These three have the same content.
    pub version: u16,
    /// Whether strings of more than 20 bytes are compressed where that saves bytes. The default is yes.
    pub compress: bool,
}

impl Default for EncodeOptions {
    fn default() -> Self {
        Self {
            version: VERSIONS_WRITTEN[0],
            compress: true,
        }
    }
}

/// Makes the bytes of one file: [`header`](Self::header) once, [`entry`](Self::entry) for each key,
/// [`end`](Self::end) once. All append to a buffer, which the caller may empty in between.
///
/// ```
/// use trilith_redis::archive::rdb::{EncodeOptions, Encoder, Sizes};
/// let mut encoder = Encoder::new(EncodeOptions { version: 10, compress: false })?;
/// let mut out = Vec::new();
/// encoder.header(&mut out, &[("redis-ver", b"7.0.15")], Sizes::default());
/// encoder.entry(&mut out, b"key", b"value", 0);
/// encoder.end(&mut out);
/// assert!(out.starts_with(b"REDIS0010\xfa\x09redis-ver\x067.0.15"));
/// # Ok::<(), trilith_store::Error>(())
/// ```
pub struct Encoder {
    version: u16,
    strings: Strings,
    /// Over everything so far.
    crc: u64,
}

impl Encoder {
    /// An encoder of one file.
    ///
    /// # Errors
    /// `Invalid` if no such version is written.
    pub fn new(options: EncodeOptions) -> Result<Self> {
        let EncodeOptions { version, compress } = options;
        if !VERSIONS_WRITTEN.contains(&version) {
            let detail = format!(
                "cannot write RDB version {version}; supported versions are {VERSIONS_WRITTEN:?}"
            );
            return Err(Error::new(
                ErrorKind::Invalid,
                "writing an RDB file",
                detail,
            ));
        }
        Ok(Self {
            version,
            strings: Strings::new(compress),
            crc: 0,
        })
    }

    /// Appends the part before the keys. `aux` are fields with information about the file; readers ignore those that
    /// they do not know. `sizes` may be estimated.
    pub fn header(&mut self, out: &mut Vec<u8>, aux: &[(&str, &[u8])], sizes: Sizes) {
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
        out.push(opcode::SIZES);
        put_length(out, sizes.keys);
        put_length(out, sizes.keys_with_deadline);
        self.crc = crc64::update(self.crc, &out[begin..]);
    }

    /// Appends a key, its value and when it expires, in milliseconds since 1970; 0 is never. The encoder does not check
    /// for duplicates: each key is to be given once.
    pub fn entry(&mut self, out: &mut Vec<u8>, key: &[u8], value: &[u8], deadline_ms: u64) {
        let begin = out.len();
        self.strings
            .put_key(out, value_type::STRING, key, deadline_ms);
        self.strings.put(out, value);
        self.crc = crc64::update(self.crc, &out[begin..]);
    }

    /// Appends the next bytes of items that were encoded elsewhere.
    pub fn items(&mut self, out: &mut Vec<u8>, items: &[u8]) {
        out.extend_from_slice(items);
        self.crc = crc64::update(self.crc, items);
    }

    /// Appends the end and the checksum over everything that this encoder made.
    pub fn end(&mut self, out: &mut Vec<u8>) {
        out.push(opcode::END);
        self.crc = crc64::update(self.crc, &[opcode::END]);
        out.extend_from_slice(&self.crc.to_le_bytes());
    }
}

/// Encodes strings in their shortest form.
pub(crate) struct Strings {
    compress: bool,
    /// Made for the first string that is long enough.
    compressor: Option<Compressor>,
    /// A buffer for the compressed string.
    compressed: Vec<u8>,
    /// How many strings in a row were not compressed, although they were long enough.
    failures: usize,
}

/// Appends what precedes the bytes of a compressed string.
pub(crate) fn put_lzf_head(out: &mut Vec<u8>, compressed_len: usize, len: usize) {
    out.push(length::LZF);
    put_length(out, compressed_len as u64);
    put_length(out, len as u64);
}

impl Strings {
    pub(crate) fn new(compress: bool) -> Self {
        Self {
            compress,
            compressor: None,
            compressed: Vec::new(),
            failures: 0,
        }
    }

    /// Appends what stands before a value: the deadline unless it is 0, the [type](value_type) and the key.
    pub(crate) fn put_key(&mut self, out: &mut Vec<u8>, of: u8, key: &[u8], deadline_ms: u64) {
        if deadline_ms != 0 {
            // Readers take it as signed.
            let deadline_ms = deadline_ms.min(i64::MAX as u64);
            out.push(opcode::DEADLINE_MS);
            out.extend_from_slice(&deadline_ms.to_le_bytes());
        }
        out.push(of);
        self.put(out, key);
    }

    /// Appends one string.
    pub(crate) fn put(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        if let Some(number) = canonical_number(bytes) {
            put_number(out, number);
        } else if !self.put_compressed(out, bytes) {
            put_string(out, bytes);
        }
    }

    /// Appends a part of a compressed string, which is the same each time.
    pub(crate) fn put_lzf_block(&mut self, out: &mut Vec<u8>, bytes: &[u8]) {
        if !self.compress || !self.compressor.get_or_insert_default().compress(bytes, out) {
            crate::archive::lzf::put_uncompressed(bytes, out);
        }
    }

    /// Appends the string compressed, if that is wanted and saves something.
    fn put_compressed(&mut self, out: &mut Vec<u8>, bytes: &[u8]) -> bool {
        if !self.compress || bytes.len() < COMPRESSED_MIN {
            return false;
        }
        self.failures += 1;
        if self.failures > MAX_FAILURES && !self.failures.is_multiple_of(SAMPLE_EVERY) {
            return false;
        }
        let compressor = self.compressor.get_or_insert_default();
        self.compressed.clear();
        if !compressor.compress(bytes, &mut self.compressed) {
            return false;
        }
        self.failures = 0;
        put_lzf_head(out, self.compressed.len(), bytes.len());
        out.extend_from_slice(&self.compressed);
        self.compressed.shrink_to(SCRATCH_BYTES);
        true
    }
}

/// Appends that the keys that follow are in `database`.
pub(crate) fn put_select(out: &mut Vec<u8>, database: u8) {
    out.push(opcode::SELECT);
    put_length(out, database.into());
}

/// Appends a string as it is.
pub(crate) fn put_string(out: &mut Vec<u8>, bytes: &[u8]) {
    put_length(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Appends a length, a count or a number.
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

/// The number whose only notation these bytes are.
fn canonical_number(bytes: &[u8]) -> Option<i32> {
    let digits = match bytes {
        // Most strings end here.
        [b'0'..=b'9', ..] => bytes,
        [b'-', b'1'..=b'9', ..] => &bytes[1..],
        _ => return None,
    };
    let is_canonical = bytes.len() <= NUMBER_BYTES_MAX
        && (digits[0] != b'0' || bytes.len() == 1)
        && digits.iter().all(u8::is_ascii_digit);
    if !is_canonical {
        return None;
    }
    let size = digits
        .iter()
        .fold(0i64, |size, digit| size * 10 + i64::from(digit - b'0'));
    let number = if digits.len() < bytes.len() {
        -size
    } else {
        size
    };
    i32::try_from(number).ok()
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
