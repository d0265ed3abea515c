//! Zero-copy parsing of RDB lengths and strings from a buffer that may be incomplete.

use bytes::Bytes;

use super::length;
use super::long_string::LongString;
use crate::archive::lzf;
use trilith_store::record::MAX_VALUE_BYTES;

/// The memory limit for one element of a file. Only a stream entry can exceed it.
pub(super) const MAX_ELEMENT_BYTES: usize = 2 * MAX_VALUE_BYTES;

pub(super) const INVALID_LZF: ParseError = ParseError::Corrupt("invalid LZF-compressed string");
const TRUNCATED: ParseError = ParseError::Corrupt("unexpected end of file in a string");

/// The reason why parsing stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ParseError {
    /// More input is needed: this many bytes in total, counted from the start or the last [commit](Scanner::commit).
    Incomplete(usize),
    /// The input is invalid, for the given reason.
    Corrupt(&'static str),
    /// A string of this length exceeds the value size limit.
    StringTooLong(u64),
    /// An element exceeds the reader's memory limit.
    ElementTooLarge,
    /// A module value in the legacy format, which cannot be skipped.
    LegacyModule,
    UnknownType(u8),
}

/// A cursor over a buffer that may end in the middle of an item.
pub(super) struct Scanner<'a> {
    bytes: &'a [u8],
    at: usize,
    /// The number of bytes from the start of `bytes` to the end of the file.
    remaining: u64,
    /// The number of bytes consumed before `bytes`.
    committed: usize,
    max_element_bytes: usize,
}

/// The location and encoding of a string in the buffer.
#[derive(Clone, Copy, Debug)]
pub(super) enum RawString {
    Plain {
        from: usize,
        len: usize,
    },
    Number(i32),
    Compressed {
        from: usize,
        stored_len: usize,
        len: usize,
    },
}

/// A decoded length prefix: a length, or the marker of a special string encoding.
enum Length {
    Plain(u64),
    /// An integer of this many bytes follows.
    Number(usize),
    Compressed,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(bytes: &'a [u8], remaining: u64) -> Self {
        Self {
            bytes,
            at: 0,
            remaining,
            committed: 0,
            max_element_bytes: MAX_ELEMENT_BYTES,
        }
    }

    pub(super) fn with_max_element_bytes(mut self, bytes: usize) -> Self {
        self.max_element_bytes = bytes;
        self
    }

    /// Fails if `bytes` exceeds the memory limit for one element.
    pub(super) fn check_element(&self, bytes: usize) -> Result<(), ParseError> {
        match bytes > self.max_element_bytes {
            true => Err(ParseError::ElementTooLarge),
            false => Ok(()),
        }
    }

    /// The number of bytes consumed, including committed ones.
    pub(super) fn offset(&self) -> usize {
        self.committed + self.at
    }

    /// Marks the bytes read so far as consumed. After [`ParseError::Incomplete`], parsing resumes here.
    pub(super) fn commit(&mut self) {
        self.bytes = &self.bytes[self.at..];
        self.remaining -= self.at as u64;
        self.committed += std::mem::take(&mut self.at);
    }

    /// The offset of the last commit.
    pub(super) fn committed(&self) -> usize {
        self.committed
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], ParseError> {
        let array = self.bytes.get(self.at..).and_then(<[u8]>::first_chunk);
        let array = array.ok_or(ParseError::Incomplete(self.at + N))?;
        self.at += N;
        Ok(*array)
    }

    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, ParseError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads an integer in RDB's length encoding.
    #[inline]
    pub(super) fn number(&mut self) -> Result<u64, ParseError> {
        match self.length()? {
            Length::Plain(number) => Ok(number),
            _ => Err(ParseError::Corrupt("expected a number, found a string")),
        }
    }

    #[inline]
    fn length(&mut self) -> Result<Length, ParseError> {
        let first = self.byte()?;
        Ok(match first >> 6 {
            length::BITS_6 => Length::Plain(u64::from(first)),
            length::BITS_14 => {
                let high = u16::from(first & 0x3f) << 8;
                Length::Plain(u64::from(high | u16::from(self.byte()?)))
            }
            _ => return self.long_length(first),
        })
    }

    fn long_length(&mut self, first: u8) -> Result<Length, ParseError> {
        Ok(match first {
            length::BITS_32 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            length::BITS_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
            length::INT_8 => Length::Number(1),
            length::INT_16 => Length::Number(2),
            length::INT_32 => Length::Number(4),
            length::LZF => Length::Compressed,
            _ => return Err(ParseError::Corrupt("unknown length encoding")),
        })
    }

    /// Locates the next string, which must be completely buffered.
    #[inline]
    pub(super) fn raw_string(&mut self) -> Result<RawString, ParseError> {
        match self.length()? {
            Length::Plain(len) => {
                let from = self.at;
                let len = self.skip_bytes(len)?;
                Ok(RawString::Plain { from, len })
            }
            Length::Number(width) => self.integer_string(width),
            Length::Compressed => self.compressed_string(),
        }
    }

    /// Reads the next string and decodes it into an owned buffer.
    pub(super) fn string(&mut self) -> Result<Bytes, ParseError> {
        let encoded = self.raw_string()?;
        if let RawString::Plain { from, len } = encoded {
            return Ok(Bytes::copy_from_slice(&self.bytes[from..from + len]));
        }
        if let RawString::Compressed { len, .. } = encoded {
            self.check_element(len)?;
        }
        let mut decoded = Vec::new();
        encoded.decode(self.bytes, &mut decoded)?;
        Ok(decoded.into())
    }

    /// Starts to read the next string in parts if `is_long` holds for its stored and uncompressed lengths. Otherwise
    /// consumes nothing.
    #[inline]
    pub(super) fn long_string(
        &mut self,
        is_long: impl FnOnce(usize, usize) -> bool,
    ) -> Result<Option<LongString>, ParseError> {
        let begin = self.at;
        let (stored, len, is_compressed) = match self.length()? {
            Length::Plain(len) => (len, len, false),
            Length::Number(_) => (0, 0, false),
            Length::Compressed => (self.number()?, self.number()?, true),
        };
        let [stored_bytes, bytes] = [stored, len].map(|len| len.try_into().unwrap_or(usize::MAX));
        if !is_long(stored_bytes, bytes) {
            self.at = begin;
            Ok(None)
        } else if (self.at as u64).saturating_add(stored) > self.remaining {
            Err(TRUNCATED)
        } else if bytes > MAX_VALUE_BYTES {
            Err(ParseError::StringTooLong(len))
        } else if bytes > lzf::max_output_bytes(stored_bytes) {
            Err(INVALID_LZF)
        } else {
            Ok(Some(LongString::new(stored_bytes, bytes, is_compressed)))
        }
    }

    /// Returns the next `len` bytes without consuming them.
    pub(super) fn peek(&self, len: usize) -> Result<&'a [u8], ParseError> {
        let end = self.at + len;
        let bytes = self.bytes.get(self.at..end);
        bytes.ok_or(ParseError::Incomplete(end))
    }

    /// Consumes and returns the next `len` bytes, undecoded.
    pub(super) fn raw(&mut self, len: u64) -> Result<&'a [u8], ParseError> {
        let len = self.skip_bytes(len)?;
        Ok(&self.bytes[self.at - len..self.at])
    }

    #[cold]
    fn integer_string(&mut self, width: usize) -> Result<RawString, ParseError> {
        Ok(RawString::Number(match width {
            1 => i8::from_le_bytes(self.array()?).into(),
            2 => i16::from_le_bytes(self.array()?).into(),
            _ => i32::from_le_bytes(self.array()?),
        }))
    }

    fn compressed_string(&mut self) -> Result<RawString, ParseError> {
        let (stored_len, len) = (self.number()?, self.number()?);
        let from = self.at;
        let stored_len = self.skip_bytes(stored_len)?;
        if len > MAX_VALUE_BYTES as u64 {
            return Err(ParseError::StringTooLong(len));
        }
        Ok(RawString::Compressed {
            from,
            stored_len,
            // At most `MAX_VALUE_BYTES`, so it fits.
            len: len as usize,
        })
    }

    /// Skips `len` bytes of a string, which must be buffered.
    #[inline]
    fn skip_bytes(&mut self, len: u64) -> Result<usize, ParseError> {
        let end = (self.at as u64).saturating_add(len);
        if end <= self.bytes.len() as u64 {
            self.at = end as usize;
            return Ok(len as usize);
        }
        if end > self.remaining {
            return Err(TRUNCATED);
        }
        if len > MAX_VALUE_BYTES as u64 {
            return Err(ParseError::StringTooLong(len));
        }
        // `end` is within the file and not far above the string size limit, so it fits.
        Err(ParseError::Incomplete(end as usize))
    }

    /// Reads a string's header, and returns the number of bytes to skip after it.
    pub(super) fn stored_string_len(&mut self) -> Result<u64, ParseError> {
        Ok(match self.length()? {
            Length::Plain(len) => len,
            Length::Number(bytes) => bytes as u64,
            Length::Compressed => {
                let stored = self.number()?;
                self.number()?;
                stored
            }
        })
    }
}

impl RawString {
    /// Decodes an integer or compressed string from the parsed `bytes` into `scratch`. A plain string needs no copy.
    #[inline]
    pub(super) fn decode(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> Result<(), ParseError> {
        match *self {
            Self::Plain { .. } => {}
            Self::Number(number) => {
                scratch.clear();
                scratch.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
            }
            Self::Compressed {
                from,
                stored_len,
                len,
            } => {
                scratch.clear();
                lzf::decompress(&bytes[from..from + stored_len], len, scratch)
                    .ok_or(INVALID_LZF)?;
            }
        }
        Ok(())
    }

    /// Returns the string's content. Call [`decode`](Self::decode) first.
    #[inline]
    pub(super) fn bytes<'a>(&self, bytes: &'a [u8], scratch: &'a [u8]) -> &'a [u8] {
        match *self {
            Self::Plain { from, len } => &bytes[from..from + len],
            _ => scratch,
        }
    }
}
