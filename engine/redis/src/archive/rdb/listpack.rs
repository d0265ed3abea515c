//! The listpack: Redis's encoding of small collections since version 7, and of stream entries since version 5.
//!
//! ```text
//! listpack = bytes u32 | elements u16 (65,535: more) | element · its length, to be read backwards (each) | 255
//! element  = 0nnnnnnn | 110nnnnn · nnnnnnnn | 0xf1 · i16 | 0xf2 · i24 | 0xf3 · i32 | 0xf4 · i64
//!          | 10llllll · bytes | 1110llll · llllllll · bytes | 0xf0 · length u32 · bytes
//! ```

use bytes::Bytes;

use super::packed::{Cursor, END, INVALID_PACKED};
use super::scan::ParseError;

const HEADER_BYTES: usize = 6;

/// The encoding of the back-length after an element of exactly 2^14 - 1, 2^21 - 1 or 2^28 - 1 bytes. A server loads a
/// stream with the wrong form, but crashes when it reads the element. No encoding suits all servers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BackLength {
    /// With a leading zero byte, for Redis 7.0.
    #[default]
    Padded,
    /// Without the zero byte, for Redis 8.8 and Valkey 9.1.
    Shortest,
}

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

    /// Converts the element to a string, with integers in decimal.
    pub(super) fn into_bytes(self) -> Bytes {
        match self {
            Self::Integer(integer) => {
                Bytes::copy_from_slice(itoa::Buffer::new().format(integer).as_bytes())
            }
            Self::String(bytes) => bytes,
        }
    }
}

/// Reads an element and its back-length.
pub(super) fn read_element(cursor: &mut Cursor<'_>) -> Result<Element, ParseError> {
    let begin = cursor.offset();
    let element = read_content(cursor)?;
    skip_back_length(cursor, cursor.offset() - begin)?;
    Ok(element)
}

fn read_content(cursor: &mut Cursor<'_>) -> Result<Element, ParseError> {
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
        _ => return Err(INVALID_PACKED),
    };
    cursor.string(len)
}

/// Checks the back-length of an element of `len` bytes, in either form. Only a padded one can begin with zero.
fn skip_back_length(cursor: &mut Cursor<'_>, len: usize) -> Result<(), ParseError> {
    let first = cursor.byte()?;
    let form = match first {
        0 => BackLength::Padded,
        _ => BackLength::Shortest,
    };
    let mut expected = back_length(len, form);
    if expected.next() != Some(first) {
        return Err(INVALID_PACKED);
    }
    for byte in expected {
        if cursor.byte()? != byte {
            return Err(INVALID_PACKED);
        }
    }
    Ok(())
}

/// Encodes the back-length of an element of `len` bytes: 7 bits per byte, with the top bit set in all bytes but the first.
fn back_length(len: usize, form: BackLength) -> impl Iterator<Item = u8> {
    let is_padded = form == BackLength::Padded && len > 127;
    let width = (len + usize::from(is_padded)).max(1).ilog2() / 7 + 1;
    (1..=width).map(move |position| {
        let bits = (len >> (7 * (width - position))) as u8 & 0x7f;
        if position == 1 { bits } else { bits | 0x80 }
    })
}

/// The encoded size of a string of `len` bytes in a listpack.
pub(super) fn string_bytes(len: usize) -> usize {
    let element = match len {
        ..64 => 1 + len,
        64..4096 => 2 + len,
        _ => 5 + len,
    };
    element + back_length(element, BackLength::Shortest).count()
}

/// Builds a listpack of less than 4 GiB.
pub(crate) struct Builder {
    bytes: Vec<u8>,
    count: u16,
    form: BackLength,
}

impl Default for Builder {
    fn default() -> Self {
        Self::new(BackLength::default())
    }
}

impl Builder {
    pub(crate) fn new(form: BackLength) -> Self {
        Self {
            bytes: vec![0; HEADER_BYTES],
            count: 0,
            form,
        }
    }

    /// Appends a string, without integer encoding.
    pub(crate) fn string(&mut self, string: &[u8]) {
        match string.len() {
            len @ ..64 => self.push(&[0x80 | len as u8], string),
            len @ ..4096 => self.push(&(0xe000 | len as u16).to_be_bytes(), string),
            len => {
                let mut header = [0xf0; 5];
                header[1..].copy_from_slice(&(len as u32).to_le_bytes());
                self.push(&header, string);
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

    fn push(&mut self, header: &[u8], body: &[u8]) {
        self.bytes.extend_from_slice(header);
        self.bytes.extend_from_slice(body);
        let len = header.len() + body.len();
        self.bytes.extend(back_length(len, self.form));
        self.count = self.count.saturating_add(1);
    }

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
    use super::super::packed::{PackedReader, Packing};
    use super::super::put_string;
    use super::super::scan::Scanner;
    use super::*;

    fn read(listpack: &Bytes) -> Result<Vec<Element>, ParseError> {
        let mut string = Vec::new();
        put_string(&mut string, listpack);
        let mut scan = Scanner::new(&string, string.len() as u64);
        let mut packed = PackedReader::open(Packing::Listpack, &mut scan)?;
        std::iter::from_fn(|| packed.next(&mut scan).transpose()).collect()
    }

    #[test]
    fn elements_of_every_width_round_trip() {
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
    fn both_forms_of_a_back_length_are_read() {
        for (len, form, end) in [
            (16_378, BackLength::Padded, &b"x\0\xff\xff\xff"[..]),
            (16_378, BackLength::Shortest, b"x\x7f\xff\xff"),
            (2_097_146, BackLength::Padded, b"x\0\xff\xff\xff\xff"),
            (2_097_146, BackLength::Shortest, b"x\x7f\xff\xff\xff"),
        ] {
            let (mut builder, string) = (Builder::new(form), vec![b'x'; len]);
            builder.string(&string);
            let pack = builder.finish();
            assert!(pack.ends_with(end), "{len} {form:?}");
            assert!(read(&pack.into()) == Ok(vec![Element::String(string.into())]));
        }
    }

    #[test]
    fn more_elements_than_the_header_can_count_are_read() {
        let mut builder = Builder::default();
        (0..70_000).for_each(|_| builder.integer(1));
        assert_eq!(read(&builder.finish().into()).unwrap().len(), 70_000);
    }
}
