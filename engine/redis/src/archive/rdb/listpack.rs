//! The listpack, in which Redis has kept small collections since version 7, and the entries of streams since 5.
//!
//! ```text
//! listpack = bytes u32 | elements u16 (65,535: more) | element · its length, to be read backwards (each) | 255
//! element  = 0nnnnnnn | 110nnnnn · nnnnnnnn | 0xf1 · i16 | 0xf2 · i24 | 0xf3 · i32 | 0xf4 · i64
//!          | 10llllll · bytes | 1110llll · llllllll · bytes | 0xf0 · length u32 · bytes
//! ```

use bytes::Bytes;

use super::packed::{Cursor, DAMAGED, END};
use super::scan::Stop;

const HEADER_BYTES: usize = 6;

/// An element of a listpack, or of one of the older packed encodings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Element {
    Integer(i64),
    String(Bytes),
}

impl Element {
    /// The integer, if it is stored as one.
    pub(super) fn integer(&self) -> Option<i64> {
        match self {
            Self::Integer(integer) => Some(*integer),
            Self::String(_) => None,
        }
    }

    /// The bytes that a client sees.
    pub(super) fn into_bytes(self) -> Bytes {
        match self {
            Self::Integer(integer) => {
                Bytes::copy_from_slice(itoa::Buffer::new().format(integer).as_bytes())
            }
            Self::String(bytes) => bytes,
        }
    }
}

/// All elements of a listpack.
pub(super) fn read(bytes: &Bytes) -> Result<Vec<Element>, Stop> {
    let mut cursor = Cursor::new(bytes);
    cursor.total_length()?;
    let count = u16::from_le_bytes(cursor.array()?);
    let mut elements = Vec::new();
    while !cursor.is_at_end_mark() {
        let begin = cursor.at();
        elements.push(element(&mut cursor)?);
        for expected in back_length(cursor.at() - begin) {
            if cursor.byte()? != expected {
                return Err(DAMAGED);
            }
        }
    }
    super::packed::counted(elements, count)
}

fn element(cursor: &mut Cursor<'_>) -> Result<Element, Stop> {
    let first = cursor.byte()?;
    let len = match first {
        0x00..=0x7f => return Ok(Element::Integer(first.into())),
        0x80..=0xbf => u32::from(first & 0x3f),
        0xc0..=0xdf => {
            // The shifts extend the sign of 13 bits.
            let integer = (i16::from_be_bytes([first, cursor.byte()?]) << 3) >> 3;
            return Ok(Element::Integer(integer.into()));
        }
        0xe0..=0xef => u16::from_be_bytes([first & 0x0f, cursor.byte()?]).into(),
        0xf0 => u32::from_le_bytes(cursor.array()?),
        0xf1 => return cursor.integer::<2>(),
        0xf2 => return cursor.integer::<3>(),
        0xf3 => return cursor.integer::<4>(),
        0xf4 => return cursor.integer::<8>(),
        _ => return Err(DAMAGED),
    };
    cursor.string(len)
}

/// The bytes behind an element of `len` bytes: seven bits each, and the eighth set in all but the first.
fn back_length(len: usize) -> impl Iterator<Item = u8> {
    // From two bytes on, Redis takes the next width one earlier than the bits require.
    let width = match len {
        0..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        _ => 5,
    };
    (1..=width).map(move |place| {
        let bits = (len >> (7 * (width - place))) as u8 & 0x7f;
        if place == 1 { bits } else { bits | 0x80 }
    })
}

/// Makes a listpack of less than 4 GiB.
pub(crate) struct Builder {
    bytes: Vec<u8>,
    count: u16,
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            bytes: vec![0; HEADER_BYTES],
            count: 0,
        }
    }
}

impl Builder {
    /// Appends a string as it is.
    pub(crate) fn string(&mut self, string: &[u8]) {
        match string.len() {
            len @ ..64 => self.push(&[0x80 | len as u8], string),
            len @ ..4096 => self.push(&(0xe000 | len as u16).to_be_bytes(), string),
            len => {
                let mut head = [0xf0; 5];
                head[1..].copy_from_slice(&(len as u32).to_le_bytes());
                self.push(&head, string);
            }
        }
    }

    /// Appends an integer in its shortest form.
    pub(crate) fn integer(&mut self, integer: i64) {
        let fits = |bits: u32| matches!(integer >> (bits - 1), 0 | -1);
        let bytes = integer.to_le_bytes();
        match integer {
            0..=127 => self.push(&[], &bytes[..1]),
            _ if fits(13) => self.push(&[0xc0 | (bytes[1] & 0x1f)], &bytes[..1]),
            _ if fits(16) => self.push(&[0xf1], &bytes[..2]),
            _ if fits(24) => self.push(&[0xf2], &bytes[..3]),
            _ if fits(32) => self.push(&[0xf3], &bytes[..4]),
            _ => self.push(&[0xf4], &bytes),
        }
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        self.bytes.extend(back_length(head.len() + body.len()));
        self.count = self.count.saturating_add(1);
    }

    /// The listpack.
    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        let len = self.bytes.len() as u32;
        self.bytes[..4].copy_from_slice(&len.to_le_bytes());
        self.bytes[4..HEADER_BYTES].copy_from_slice(&self.count.to_le_bytes());
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_of_every_width_are_read_as_they_were_written() {
        let (mut builder, mut expected) = (Builder::default(), Vec::new());
        for bits in 0..63 {
            for integer in [(1 << bits) - 1, 1 << bits, -(1 << bits), -(1 << bits) - 1] {
                builder.integer(integer);
                expected.push(Element::Integer(integer));
            }
        }
        for len in [0, 63, 64, 125, 126, 4095, 4096, 16_377, 16_378, 16_379] {
            builder.string(&vec![END; len]);
            expected.push(Element::String(vec![END; len].into()));
        }
        assert_eq!(read(&builder.finish().into()), Ok(expected));
    }

    #[test]
    fn more_elements_than_the_header_can_count_are_read() {
        let mut builder = Builder::default();
        (0..70_000).for_each(|_| builder.integer(1));
        assert_eq!(read(&builder.finish().into()).unwrap().len(), 70_000);
    }
}
