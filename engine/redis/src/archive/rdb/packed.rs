//! The encodings in which Redis packs a small collection into one string. Each is checked as it is read.
//!
//! ```text
//! intset  = bytes of an integer u32 | count u32 | integer (each, ascending)
//! ziplist = bytes u32 | offset of the last u32 | count u16 | length of the one before · element (each) | 255
//! zipmap  = count u8 | length · field · length · unused bytes u8 · value · unused (each) | 255
//! ```

use bytes::Bytes;

use super::listpack::{self, Element};
use super::scan::Stop;

/// The last byte of a listpack, a ziplist and a zipmap.
pub(super) const END: u8 = 255;
/// In place of a length of one byte: four bytes follow.
const LONG: u8 = 254;

pub(super) const DAMAGED: Stop = Stop::Damage("invalid listpack, ziplist, zipmap or intset");

/// A packed encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Intset,
    Listpack,
    Ziplist,
    Zipmap,
}

impl Packing {
    /// All elements in `bytes`.
    pub(super) fn read(self, bytes: &Bytes) -> Result<Vec<Element>, Stop> {
        match self {
            Self::Intset => intset(Cursor::new(bytes)),
            Self::Listpack => listpack::read(bytes),
            Self::Ziplist => ziplist(Cursor::new(bytes)),
            Self::Zipmap => zipmap(Cursor::new(bytes)),
        }
    }
}

fn intset(mut cursor: Cursor<'_>) -> Result<Vec<Element>, Stop> {
    let read = match u32::from_le_bytes(cursor.array()?) {
        2 => Cursor::integer::<2>,
        4 => Cursor::integer::<4>,
        8 => Cursor::integer::<8>,
        _ => return Err(DAMAGED),
    };
    let mut elements = Vec::new();
    for _ in 0..u32::from_le_bytes(cursor.array()?) {
        elements.push(read(&mut cursor)?);
    }
    cursor.rest.is_empty().then_some(elements).ok_or(DAMAGED)
}

fn ziplist(mut cursor: Cursor<'_>) -> Result<Vec<Element>, Stop> {
    cursor.total_length()?;
    let _last_offset = cursor.array::<4>()?;
    let count = u16::from_le_bytes(cursor.array()?);
    let (mut elements, mut previous_bytes) = (Vec::new(), 0);
    while !cursor.is_at_end_mark() {
        let begin = cursor.at();
        if cursor.length()? as usize != previous_bytes {
            return Err(DAMAGED);
        }
        elements.push(ziplist_element(&mut cursor)?);
        previous_bytes = cursor.at() - begin;
    }
    counted(elements, count)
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

fn zipmap(mut cursor: Cursor<'_>) -> Result<Vec<Element>, Stop> {
    let _count = cursor.byte()?;
    let mut elements = Vec::new();
    while !cursor.is_at_end_mark() {
        let field_bytes = cursor.length()?;
        elements.push(cursor.string(field_bytes)?);
        let (value_bytes, unused_bytes) = (cursor.length()?, cursor.byte()?);
        elements.push(cursor.string(value_bytes)?);
        cursor.string(unused_bytes.into())?;
    }
    Ok(elements)
}

/// The elements, if they are as many as a header says. The highest count stands for any.
pub(super) fn counted(elements: Vec<Element>, count: u16) -> Result<Vec<Element>, Stop> {
    let is_right = count == u16::MAX || usize::from(count) == elements.len();
    is_right.then_some(elements).ok_or(DAMAGED)
}

/// Reads forward through a packed string, all of which is in memory.
pub(super) struct Cursor<'a> {
    whole: &'a Bytes,
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(super) fn new(whole: &'a Bytes) -> Self {
        Self { whole, rest: whole }
    }

    /// The present offset.
    pub(super) fn at(&self) -> usize {
        self.whole.len() - self.rest.len()
    }

    /// Whether nothing but the end mark is left.
    pub(super) fn is_at_end_mark(&self) -> bool {
        self.rest == [END]
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(DAMAGED)?;
        self.rest = rest;
        Ok(*array)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Stop> {
        self.array().map(|[byte]| byte)
    }

    /// Checks the length with which the string begins.
    pub(super) fn total_length(&mut self) -> Result<(), Stop> {
        let stated = u32::from_le_bytes(self.array()?);
        (stated as usize == self.whole.len())
            .then_some(())
            .ok_or(DAMAGED)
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
        let (string, rest) = self.rest.split_at_checked(len as usize).ok_or(DAMAGED)?;
        self.rest = rest;
        Ok(Element::String(self.whole.slice_ref(string)))
    }
}
