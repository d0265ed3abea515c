//! The encodings in which Redis packs a collection into one string. Each is validated as it is read.
//!
//! ```text
//! intset  = bytes of an integer u32 | count u32 | integer (each, ascending)
//! ziplist = bytes u32 | offset of the last u32 | count u16 | length of the one before · element (each) | 255
//! zipmap  = count u8 | length · field · length · unused bytes u8 · value · unused (each) | 255
//! ```
//!
//! Packed strings are usually short, but the format does not limit them. A long one is never held in memory whole.

use bytes::{Buf, Bytes};

use super::listpack::{self, Element};
use super::long_string::LongString;
use super::scan::{ParseError, Scanner};
use crate::archive::sparse::STRING_PART_BYTES;

/// The last byte of a listpack, a ziplist and a zipmap.
pub(super) const END: u8 = 255;
/// Marks a long length: four bytes follow instead of one.
const LONG_LENGTH: u8 = 254;
/// The maximum number of bytes after an element's content.
const MAX_TRAILER_BYTES: usize = 255;

pub(super) const INVALID_PACKED: ParseError =
    ParseError::Corrupt("invalid listpack, ziplist, zipmap or intset");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Intset,
    Listpack,
    Ziplist,
    Zipmap,
}

/// Reads the elements of one packed string.
#[derive(Debug)]
pub(super) struct PackedReader {
    parser: Parser,
    /// The buffered, unparsed bytes of the string.
    buffer: Bytes,
    /// Accumulates the next buffer until it has `needed` bytes.
    next_buffer: Vec<u8>,
    needed: usize,
    /// The part of the string that has not been buffered yet.
    rest: LongString,
}

impl PackedReader {
    /// Starts to read the next string in `scan`.
    pub(super) fn open(packing: Packing, scan: &mut Scanner<'_>) -> Result<Self, ParseError> {
        let long = scan.long_string(|stored_len, len| stored_len.max(len) > STRING_PART_BYTES)?;
        let (buffer, rest) = match long {
            Some(rest) => (Bytes::new(), rest),
            None => (scan.string()?, LongString::new(0, 0, false)),
        };
        scan.commit();
        Ok(Self {
            parser: Parser {
                packing,
                declared_count: None,
                count: 0,
                element_bytes: 0,
            },
            buffer,
            next_buffer: Vec::new(),
            needed: 0,
            rest,
        })
    }

    /// Returns the next element, or `None` after the last. Consumed input is [committed](Scanner::commit), so the call can be
    /// retried after [`ParseError::Incomplete`].
    pub(super) fn next(&mut self, scan: &mut Scanner<'_>) -> Result<Option<Element>, ParseError> {
        loop {
            if self.needed > 0 {
                self.refill(scan)?;
            }
            let remaining = self.buffer.len() + self.rest.remaining();
            let (mut cursor, mut parser) = (Cursor::new(&self.buffer, remaining), self.parser);
            match parser.next(&mut cursor) {
                Ok(element) => {
                    let len = cursor.offset();
                    self.buffer.advance(len);
                    self.parser = parser;
                    return Ok(element);
                }
                Err(ParseError::Incomplete(len)) if len > remaining => return Err(INVALID_PACKED),
                Err(ParseError::Incomplete(len)) => {
                    scan.check_element(len)?;
                    self.needed = remaining.min(len + MAX_TRAILER_BYTES);
                    let collected = &mut self.next_buffer;
                    collected.reserve_exact(self.needed + STRING_PART_BYTES);
                    collected.extend_from_slice(&std::mem::take(&mut self.buffer));
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn refill(&mut self, scan: &mut Scanner<'_>) -> Result<(), ParseError> {
        while self.next_buffer.len() < self.needed {
            self.rest.read(scan, &mut self.next_buffer)?;
            scan.commit();
        }
        self.buffer = std::mem::take(&mut self.next_buffer).into();
        self.needed = 0;
        Ok(())
    }
}

/// Parser state within a packed string.
#[derive(Clone, Copy, Debug)]
struct Parser {
    packing: Packing,
    /// The element count from the header; `None` until the header has been read.
    declared_count: Option<u32>,
    count: u32,
    /// The width of an intset's integers, or the length of the previous ziplist entry.
    element_bytes: usize,
}

impl Parser {
    fn next(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Element>, ParseError> {
        let declared = match self.declared_count {
            Some(declared) => declared,
            None => self.read_header(cursor)?,
        };
        self.declared_count = Some(declared);
        if self.is_at_end(cursor, declared)? {
            return Ok(None);
        }
        self.count += 1;
        Ok(Some(match self.packing {
            Packing::Intset if self.element_bytes == 2 => cursor.integer::<2>()?,
            Packing::Intset if self.element_bytes == 4 => cursor.integer::<4>()?,
            Packing::Intset => cursor.integer::<8>()?,
            Packing::Listpack => listpack::read_element(cursor)?,
            Packing::Ziplist => self.ziplist_entry(cursor)?,
            Packing::Zipmap => self.zipmap_string(cursor)?,
        }))
    }

    /// Reads the header, and returns the declared element count.
    fn read_header(&mut self, cursor: &mut Cursor<'_>) -> Result<u32, ParseError> {
        match self.packing {
            Packing::Intset => {
                self.element_bytes = match u32::from_le_bytes(cursor.array()?) {
                    bytes @ (2 | 4 | 8) => bytes as usize,
                    _ => return Err(INVALID_PACKED),
                };
                cursor.array().map(u32::from_le_bytes)
            }
            Packing::Listpack | Packing::Ziplist => {
                cursor.check_total_length()?;
                if self.packing == Packing::Ziplist {
                    let _last_offset = cursor.array::<4>()?;
                }
                Ok(u16::from_le_bytes(cursor.array()?).into())
            }
            Packing::Zipmap => cursor.byte().map(u32::from),
        }
    }

    fn is_at_end(&self, cursor: &mut Cursor<'_>, declared: u32) -> Result<bool, ParseError> {
        let is_valid = match self.packing {
            Packing::Intset if self.count < declared => return Ok(false),
            Packing::Intset => cursor.remaining() == 0,
            _ if cursor.remaining() != 1 => return Ok(false),
            Packing::Zipmap => cursor.byte()? == END && self.count.is_multiple_of(2),
            // A count of `u16::MAX` means that the count is unknown.
            _ => cursor.byte()? == END && (declared == self.count || declared == u16::MAX.into()),
        };
        is_valid.then_some(true).ok_or(INVALID_PACKED)
    }

    fn ziplist_entry(&mut self, cursor: &mut Cursor<'_>) -> Result<Element, ParseError> {
        let begin = cursor.offset();
        if cursor.length()? as usize != self.element_bytes {
            return Err(INVALID_PACKED);
        }
        let element = ziplist_element(cursor)?;
        self.element_bytes = cursor.offset() - begin;
        Ok(element)
    }

    fn zipmap_string(&self, cursor: &mut Cursor<'_>) -> Result<Element, ParseError> {
        let (len, is_value) = (cursor.length()?, self.count.is_multiple_of(2));
        let unused_bytes = if is_value { cursor.byte()? } else { 0 };
        let string = cursor.string(len)?;
        cursor.string(unused_bytes.into())?;
        Ok(string)
    }
}

fn ziplist_element(cursor: &mut Cursor<'_>) -> Result<Element, ParseError> {
    let first = cursor.byte()?;
    let len = match first {
        0x00..=0x3f => first.into(),
        0x40..=0x7f => u16::from_be_bytes([first & 0x3f, cursor.byte()?]).into(),
        0x80..=0xbf => u32::from_be_bytes(cursor.array()?),
        0xc0 => return cursor.integer::<2>(),
        0xd0 => return cursor.integer::<4>(),
        0xe0 => return cursor.integer::<8>(),
        0xf0 => return cursor.integer::<3>(),
        0xf1..=0xfd => return Ok(Element::Integer((first - 0xf1).into())),
        0xfe => return cursor.integer::<1>(),
        _ => return Err(INVALID_PACKED),
    };
    cursor.string(len)
}

/// A cursor over the buffered bytes of a packed string. Reading past them returns [`ParseError::Incomplete`].
pub(super) struct Cursor<'a> {
    buffer: &'a Bytes,
    rest: &'a [u8],
    /// The length of the string, measured from the start of the buffer.
    len: usize,
}

impl<'a> Cursor<'a> {
    fn new(buffer: &'a Bytes, len: usize) -> Self {
        Self {
            buffer,
            rest: buffer,
            len,
        }
    }

    pub(super) fn offset(&self) -> usize {
        self.buffer.len() - self.rest.len()
    }

    fn remaining(&self) -> usize {
        self.len - self.offset()
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], ParseError> {
        let split = self.rest.split_first_chunk();
        let (array, rest) = split.ok_or_else(|| ParseError::Incomplete(self.offset() + N))?;
        self.rest = rest;
        Ok(*array)
    }

    pub(super) fn byte(&mut self) -> Result<u8, ParseError> {
        self.array().map(|[byte]| byte)
    }

    /// Reads the total length at the start of the string, and checks it against the actual length.
    fn check_total_length(&mut self) -> Result<(), ParseError> {
        let is_valid = u32::from_le_bytes(self.array()?) as usize == self.len;
        is_valid.then_some(()).ok_or(INVALID_PACKED)
    }

    /// Reads a length encoded in one or five bytes.
    fn length(&mut self) -> Result<u32, ParseError> {
        match self.byte()? {
            END => Err(INVALID_PACKED),
            LONG_LENGTH => self.array().map(u32::from_le_bytes),
            short => Ok(short.into()),
        }
    }

    /// Reads a signed little-endian integer of `N` bytes.
    pub(super) fn integer<const N: usize>(&mut self) -> Result<Element, ParseError> {
        let mut wide = [0; 8];
        wide[8 - N..].copy_from_slice(&self.array::<N>()?);
        Ok(Element::Integer(i64::from_le_bytes(wide) >> (64 - 8 * N)))
    }

    pub(super) fn string(&mut self, len: u32) -> Result<Element, ParseError> {
        let needed = self.offset().saturating_add(len as usize);
        let split = self.rest.split_at_checked(len as usize);
        let (string, rest) = split.ok_or(ParseError::Incomplete(needed))?;
        self.rest = rest;
        Ok(Element::String(self.buffer.slice_ref(string)))
    }
}
