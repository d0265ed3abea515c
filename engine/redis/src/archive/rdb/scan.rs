//! Parses the front of a file's bytes without copying them.

use bytes::Bytes;

use super::length;
use super::long_string::LongString;
use crate::archive::lzf;
use trilith_store::record::MAX_VALUE_BYTES;

/// The most memory that one element of a file may take. Only a stream's entry can exceed it.
pub(super) const MAX_ELEMENT_BYTES: usize = 2 * MAX_VALUE_BYTES;

pub(super) const INVALID_LZF: Stop = Stop::Damage("invalid LZF-compressed string");
const TRUNCATED: Stop = Stop::Damage("unexpected end of file in a string");

/// Why bytes could not be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// So many bytes are needed, counted from the beginning or the last [commit](Scan::commit).
    Needs(usize),
    /// They are invalid.
    Damage(&'static str),
    /// A string is longer than a value may be.
    TooLong(u64),
    /// An element would take more memory than the reader allows.
    LargeElement,
    /// A value that cannot be skipped.
    Sealed,
    /// An item of a type that is not known.
    Unknown(u8),
}

/// Reads forward through bytes that may end in the middle of an item.
pub(super) struct Scan<'a> {
    bytes: &'a [u8],
    at: usize,
    /// Bytes of the file from the first byte on: there is nothing behind them.
    left: u64,
    /// The number of bytes before `bytes`.
    committed: usize,
    max_element_bytes: usize,
}

/// Where a string is, and its encoding.
#[derive(Clone, Copy, Debug)]
pub(super) enum Text {
    Plain {
        from: usize,
        len: usize,
    },
    Number(i32),
    Compressed {
        from: usize,
        stored: usize,
        len: usize,
    },
}

/// A length, or what stands in its place.
enum Length {
    Plain(u64),
    /// A number of so many bytes.
    Number(usize),
    Compressed,
}

impl<'a> Scan<'a> {
    pub(super) fn new(bytes: &'a [u8], left: u64) -> Self {
        Self {
            bytes,
            at: 0,
            left,
            committed: 0,
            max_element_bytes: MAX_ELEMENT_BYTES,
        }
    }

    pub(super) fn with_max_element_bytes(mut self, bytes: usize) -> Self {
        self.max_element_bytes = bytes;
        self
    }

    /// Fails if an element may not take so much memory.
    pub(super) fn check_element(&self, bytes: usize) -> Result<(), Stop> {
        match bytes > self.max_element_bytes {
            true => Err(Stop::LargeElement),
            false => Ok(()),
        }
    }

    /// The present offset.
    pub(super) fn at(&self) -> usize {
        self.committed + self.at
    }

    /// Marks the bytes so far as used: after [`Stop::Needs`], reading continues here.
    pub(super) fn commit(&mut self) {
        self.bytes = &self.bytes[self.at..];
        self.left -= self.at as u64;
        self.committed += std::mem::take(&mut self.at);
    }

    /// The offset of the last commit.
    pub(super) fn committed(&self) -> usize {
        self.committed
    }

    /// Whether all bytes have been read.
    pub(super) fn is_at_end(&self) -> bool {
        self.at == self.bytes.len()
    }

    #[inline]
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let found = self.bytes.get(self.at..).and_then(<[u8]>::first_chunk);
        let Some(found) = found else {
            return Err(Stop::Needs(self.at + N));
        };
        self.at += N;
        Ok(*found)
    }

    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, Stop> {
        self.array().map(|[byte]| byte)
    }

    /// A length, a count or a number.
    #[inline]
    pub(super) fn number(&mut self) -> Result<u64, Stop> {
        match self.length()? {
            Length::Plain(number) => Ok(number),
            _ => Err(Stop::Damage("expected a number, found a string")),
        }
    }

    #[inline]
    fn length(&mut self) -> Result<Length, Stop> {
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

    fn long_length(&mut self, first: u8) -> Result<Length, Stop> {
        Ok(match first {
            length::BITS_32 => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            length::BITS_64 => Length::Plain(u64::from_be_bytes(self.array()?)),
            length::INT_8 => Length::Number(1),
            length::INT_16 => Length::Number(2),
            length::INT_32 => Length::Number(4),
            length::LZF => Length::Compressed,
            _ => return Err(Stop::Damage("unknown length encoding")),
        })
    }

    /// A string; its bytes are all there.
    #[inline]
    pub(super) fn text(&mut self) -> Result<Text, Stop> {
        match self.length()? {
            Length::Plain(len) => {
                let from = self.at;
                let len = self.stretch(len)?;
                Ok(Text::Plain { from, len })
            }
            Length::Number(bytes) => self.number_text(bytes),
            Length::Compressed => self.compressed_text(),
        }
    }

    /// A string, unpacked into memory of its own.
    pub(super) fn string(&mut self) -> Result<Bytes, Stop> {
        let text = self.text()?;
        if let Text::Plain { from, len } = text {
            return Ok(Bytes::copy_from_slice(&self.bytes[from..from + len]));
        }
        if let Text::Compressed { len, .. } = text {
            self.check_element(len)?;
        }
        let mut unpacked = Vec::new();
        text.unpack(self.bytes, &mut unpacked)?;
        Ok(unpacked.into())
    }

    /// Begins the next string if `is_long` holds for its stored and its real length. Otherwise it reads nothing.
    #[inline]
    pub(super) fn long_string(
        &mut self,
        is_long: impl FnOnce(usize, usize) -> bool,
    ) -> Result<Option<LongString>, Stop> {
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
        } else if (self.at as u64).saturating_add(stored) > self.left {
            Err(TRUNCATED)
        } else if bytes > MAX_VALUE_BYTES {
            Err(Stop::TooLong(len))
        } else if bytes > lzf::max_output_bytes(stored_bytes) {
            Err(INVALID_LZF)
        } else {
            Ok(Some(LongString::new(stored_bytes, bytes, is_compressed)))
        }
    }

    /// The next `len` bytes, which stay unread.
    pub(super) fn peek(&self, len: usize) -> Result<&'a [u8], Stop> {
        let end = self.at + len;
        self.bytes.get(self.at..end).ok_or(Stop::Needs(end))
    }

    /// The next `len` bytes as they are.
    pub(super) fn raw(&mut self, len: u64) -> Result<&'a [u8], Stop> {
        let len = self.stretch(len)?;
        Ok(&self.bytes[self.at - len..self.at])
    }

    #[cold]
    fn number_text(&mut self, bytes: usize) -> Result<Text, Stop> {
        Ok(Text::Number(match bytes {
            1 => i8::from_le_bytes(self.array()?).into(),
            2 => i16::from_le_bytes(self.array()?).into(),
            _ => i32::from_le_bytes(self.array()?),
        }))
    }

    fn compressed_text(&mut self) -> Result<Text, Stop> {
        let (stored, len) = (self.number()?, self.number()?);
        let from = self.at;
        let stored = self.stretch(stored)?;
        if len > MAX_VALUE_BYTES as u64 {
            return Err(Stop::TooLong(len));
        }
        // At most VALUE_BYTES_MAX, so it fits.
        let len = len as usize;
        Ok(Text::Compressed { from, stored, len })
    }

    /// Skips the bytes of a string, which have to be there.
    #[inline]
    fn stretch(&mut self, len: u64) -> Result<usize, Stop> {
        let end = (self.at as u64).saturating_add(len);
        if end <= self.bytes.len() as u64 {
            self.at = end as usize;
            return Ok(len as usize);
        }
        if end > self.left {
            return Err(TRUNCATED);
        }
        if len > MAX_VALUE_BYTES as u64 {
            return Err(Stop::TooLong(len));
        }
        // No more than the file has, and not much longer than a string may be.
        Err(Stop::Needs(end as usize))
    }

    /// How many bytes of a string follow, for skipping it.
    pub(super) fn text_len(&mut self) -> Result<u64, Stop> {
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

impl Text {
    /// The string's bytes, in `bytes` (those that were parsed) or unpacked in `scratch`.
    #[inline]
    pub(super) fn unpack(&self, bytes: &[u8], scratch: &mut Vec<u8>) -> Result<(), Stop> {
        match *self {
            Self::Plain { .. } => {}
            Self::Number(number) => {
                scratch.clear();
                scratch.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
            }
            Self::Compressed { from, stored, len } => {
                scratch.clear();
                lzf::decompress(&bytes[from..from + stored], len, scratch).ok_or(INVALID_LZF)?;
            }
        }
        Ok(())
    }

    /// The string's bytes, after it was unpacked.
    #[inline]
    pub(super) fn bytes<'a>(&self, bytes: &'a [u8], scratch: &'a [u8]) -> &'a [u8] {
        match *self {
            Self::Plain { from, len } => &bytes[from..from + len],
            _ => scratch,
        }
    }
}
