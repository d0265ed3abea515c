//! The encodings in which Redis packs a collection into one string. Each is checked as it is read.
//!
//! ```text
//! intset  = bytes of an integer u32 | count u32 | integer (each, ascending)
//! ziplist = bytes u32 | offset of the last u32 | count u16 | length of the one before · element (each) | 255
//! zipmap  = count u8 | length · field · length · unused bytes u8 · value · unused (each) | 255
//! ```
//!
//! Such a string is usually short, but nothing in the format limits it. A long one is never held whole.

use bytes::{Buf, Bytes};

use super::listpack::{self, Element};
use super::long_string::LongString;
use super::scan::{Scan, Stop};
use crate::archive::sparse::STRING_PART_BYTES;

/// The last byte of a listpack, a ziplist and a zipmap.
pub(super) const END: u8 = 255;
/// In place of a length of one byte: four bytes follow.
const LONG: u8 = 254;
/// The most bytes that follow the content of an element.
const MAX_TRAILER_BYTES: usize = 255;

pub(super) const DAMAGED: Stop = Stop::Damage("invalid listpack, ziplist, zipmap or intset");

/// A packed encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Intset,
    Listpack,
    Ziplist,
    Zipmap,
}

/// Reads the elements of one packed string.
#[derive(Debug)]
pub(super) struct Packed {
    parser: Parser,
    /// The next bytes of the string.
    buffer: Bytes,
    /// The bytes that are being collected for the next buffer, until there are `wanted` of them.
    collected: Vec<u8>,
    wanted: usize,
    /// The bytes after those.
    rest: LongString,
}

impl Packed {
    /// Begins to read the next string of `scan`.
    pub(super) fn open(packing: Packing, scan: &mut Scan<'_>) -> Result<Self, Stop> {
        let long = scan.long_string(|stored, len| stored.max(len) > STRING_PART_BYTES)?;
        let (buffer, rest) = match long {
            Some(rest) => (Bytes::new(), rest),
            None => (scan.string()?, LongString::new(0, 0, false)),
        };
        scan.commit();
        Ok(Self {
            parser: Parser::new(packing),
            buffer,
            collected: Vec::new(),
            wanted: 0,
            rest,
        })
    }

    /// The next element; `None` after the last. It [commits](Scan::commit) what it reads, so after [`Stop::Needs`] the
    /// call can be repeated.
    pub(super) fn next(&mut self, scan: &mut Scan<'_>) -> Result<Option<Element>, Stop> {
        loop {
            if self.wanted > 0 {
                self.refill(scan)?;
            }
            let left = self.buffer.len() + self.rest.left();
            let (mut cursor, mut parser) = (Cursor::new(&self.buffer, left), self.parser);
            match parser.next(&mut cursor) {
                Ok(element) => {
                    let len = cursor.at();
                    self.buffer.advance(len);
                    self.parser = parser;
                    return Ok(element);
                }
                Err(Stop::Needs(bytes)) if bytes > left => return Err(DAMAGED),
                Err(Stop::Needs(bytes)) => {
                    scan.check_element(bytes)?;
                    self.wanted = left.min(bytes + MAX_TRAILER_BYTES);
                    self.collected
                        .reserve_exact(self.wanted + STRING_PART_BYTES);
                    self.collected
                        .extend_from_slice(&std::mem::take(&mut self.buffer));
                }
                Err(stop) => return Err(stop),
            }
        }
    }

    fn refill(&mut self, scan: &mut Scan<'_>) -> Result<(), Stop> {
        while self.collected.len() < self.wanted {
            self.rest.read(scan, &mut self.collected)?;
            scan.commit();
        }
        self.buffer = std::mem::take(&mut self.collected).into();
        self.wanted = 0;
        Ok(())
    }
}

/// The position in a packed string.
#[derive(Clone, Copy, Debug)]
struct Parser {
    packing: Packing,
    /// The number of elements that the header states; `None` before the header.
    stated: Option<u32>,
    count: u32,
    /// The length of an intset's integers, or of the last element of a ziplist.
    element_bytes: usize,
}

impl Parser {
    fn new(packing: Packing) -> Self {
        Self {
            packing,
            stated: None,
            count: 0,
            element_bytes: 0,
        }
    }

    fn next(&mut self, cursor: &mut Cursor<'_>) -> Result<Option<Element>, Stop> {
        let stated = match self.stated {
            Some(stated) => stated,
            None => self.header(cursor)?,
        };
        self.stated = Some(stated);
        if self.is_at_end(cursor, stated)? {
            return Ok(None);
        }
        self.count += 1;
        Ok(Some(match self.packing {
            Packing::Intset if self.element_bytes == 2 => cursor.integer::<2>()?,
            Packing::Intset if self.element_bytes == 4 => cursor.integer::<4>()?,
            Packing::Intset => cursor.integer::<8>()?,
            Packing::Listpack => listpack::element(cursor)?,
            Packing::Ziplist => self.ziplist_entry(cursor)?,
            Packing::Zipmap => self.zipmap_string(cursor)?,
        }))
    }

    /// Returns the number of elements.
    fn header(&mut self, cursor: &mut Cursor<'_>) -> Result<u32, Stop> {
        match self.packing {
            Packing::Intset => {
                self.element_bytes = match u32::from_le_bytes(cursor.array()?) {
                    bytes @ (2 | 4 | 8) => bytes as usize,
                    _ => return Err(DAMAGED),
                };
                cursor.array().map(u32::from_le_bytes)
            }
            Packing::Listpack | Packing::Ziplist => {
                cursor.total_length()?;
                if self.packing == Packing::Ziplist {
                    let _last_offset = cursor.array::<4>()?;
                }
                Ok(u16::from_le_bytes(cursor.array()?).into())
            }
            Packing::Zipmap => cursor.byte().map(u32::from),
        }
    }

    fn is_at_end(&self, cursor: &mut Cursor<'_>, stated: u32) -> Result<bool, Stop> {
        let is_valid = match self.packing {
            Packing::Intset if self.count < stated => return Ok(false),
            Packing::Intset => cursor.left() == 0,
            _ if cursor.left() != 1 => return Ok(false),
            Packing::Zipmap => cursor.byte()? == END && self.count.is_multiple_of(2),
            // The highest count stands for any.
            _ => cursor.byte()? == END && (stated == self.count || stated == u16::MAX.into()),
        };
        is_valid.then_some(true).ok_or(DAMAGED)
    }

    fn ziplist_entry(&mut self, cursor: &mut Cursor<'_>) -> Result<Element, Stop> {
        let begin = cursor.at();
        if cursor.length()? as usize != self.element_bytes {
            return Err(DAMAGED);
        }
        let element = ziplist_element(cursor)?;
        self.element_bytes = cursor.at() - begin;
        Ok(element)
    }

    fn zipmap_string(&self, cursor: &mut Cursor<'_>) -> Result<Element, Stop> {
        let (len, is_value) = (cursor.length()?, self.count.is_multiple_of(2));
        let unused_bytes = if is_value { cursor.byte()? } else { 0 };
        let string = cursor.string(len)?;
        cursor.string(unused_bytes.into())?;
        Ok(string)
    }
}

fn ziplist_element(cursor: &mut Cursor<'_>) -> Result<Element, Stop> {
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
        _ => return Err(DAMAGED),
    };
    cursor.string(len)
}

/// Reads forward through the buffered bytes of a packed string. Beyond them it returns [`Stop::Needs`].
pub(super) struct Cursor<'a> {
    buffer: &'a Bytes,
    rest: &'a [u8],
    /// The length of the string from the start of the buffer on.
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

    /// The present offset.
    pub(super) fn at(&self) -> usize {
        self.buffer.len() - self.rest.len()
    }

    fn left(&self) -> usize {
        self.len - self.at()
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let split = self.rest.split_first_chunk();
        let (array, rest) = split.ok_or_else(|| Stop::Needs(self.at() + N))?;
        self.rest = rest;
        Ok(*array)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Stop> {
        self.array().map(|[byte]| byte)
    }

    /// Checks the length with which the string begins.
    fn total_length(&mut self) -> Result<(), Stop> {
        let stated = u32::from_le_bytes(self.array()?);
        (stated as usize == self.len).then_some(()).ok_or(DAMAGED)
    }

    /// A length of one byte or of five.
    fn length(&mut self) -> Result<u32, Stop> {
        match self.byte()? {
            END => Err(DAMAGED),
            LONG => self.array().map(u32::from_le_bytes),
            short => Ok(short.into()),
        }
    }

    /// A signed little-endian integer of `N` bytes.
    pub(super) fn integer<const N: usize>(&mut self) -> Result<Element, Stop> {
        let mut wide = [0; 8];
        wide[8 - N..].copy_from_slice(&self.array::<N>()?);
        Ok(Element::Integer(i64::from_le_bytes(wide) >> (64 - 8 * N)))
    }

    pub(super) fn string(&mut self, len: u32) -> Result<Element, Stop> {
        let needed = self.at().saturating_add(len as usize);
        let split = self.rest.split_at_checked(len as usize);
        let (string, rest) = split.ok_or(Stop::Needs(needed))?;
        self.rest = rest;
        Ok(Element::String(self.buffer.slice_ref(string)))
    }
}
