//! DUMP and RESTORE payloads: one RDB-encoded value, followed by a footer with the version and a checksum.

use std::fmt;

use bytes::{Buf, Bytes};

use super::decode::{Decoder, Templates};
use super::encode::{StringEncoder, value_type};
use super::kind::{Layout, layout_of, module_name};
use super::long_string::LongString;
use super::scan::{MAX_ELEMENT_BYTES, ParseError, Scanner};
use super::version::{Dialect, dialect_of};
use super::{CHECKSUM_BYTES, ElementDeadline, Piece, PieceSize, ValueKind, stream};
use crate::archive::crc64;

/// The payload version that Redis 7.0 writes and later releases accept.
pub(super) const DUMP_VERSION: u16 = 10;
const VERSION_BYTES: usize = 2;

/// Returns the footer version for a value type: that of the first Redis release that reads the type.
pub(crate) fn dump_version(type_byte: u8) -> u16 {
    match type_byte {
        value_type::EXPIRING_HASH => 12,
        _ => DUMP_VERSION,
    }
}

/// Whether a dumped collection is a hash with field TTLs, or is from Redis 8.8 or later, whose listpacks omit a padding byte.
pub(crate) fn may_have_newer_encoding(payload: &[u8]) -> bool {
    const REDIS_8_8: u8 = 14;
    let footer = payload.last_chunk::<{ VERSION_BYTES + CHECKSUM_BYTES }>();
    matches!(payload, [22..=25, ..]) || matches!(footer, Some([REDIS_8_8..=u8::MAX, ..]))
}

/// Returns the DUMP payload of a string.
pub fn dump_string(value: &[u8]) -> Vec<u8> {
    let mut out = vec![value_type::STRING];
    StringEncoder::new(true).put(&mut out, value);
    with_footer(out, DUMP_VERSION)
}

/// Appends the footer (version and checksum) to a type byte and encoded value, which yields a DUMP payload.
pub fn with_footer(mut value: Vec<u8>, version: u16) -> Vec<u8> {
    value.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64::update(0, &value);
    value.extend_from_slice(&checksum.to_le_bytes());
    value
}

/// Lowers the version of a string's payload to one that every release accepts. All versions encode strings identically.
pub(crate) fn with_oldest_version(payload: Bytes) -> Bytes {
    match split_footer(&payload) {
        Some((value, version)) if version > DUMP_VERSION => {
            with_footer(value.to_vec(), DUMP_VERSION).into()
        }
        _ => payload,
    }
}

/// The reason why a DUMP payload cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DumpError {
    /// The version is unknown, or the checksum does not match.
    Corrupt,
    /// The payload is not a valid encoded value.
    BadFormat,
    /// Trilith does not support the value's type.
    UnsupportedType(ValueKind),
    /// The value is a set with per-member TTLs.
    MemberTtls,
    /// An element exceeds the memory limit.
    ElementTooLarge,
}

impl fmt::Display for DumpError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt => f.write_str("DUMP payload version or checksum are wrong"),
            Self::BadFormat => f.write_str("Bad data format"),
            Self::UnsupportedType(kind) => {
                write!(f, "Bad data format: type {kind} is not supported")
            }
            Self::MemberTtls => {
                f.write_str("Bad data format: TTLs on set members are not supported")
            }
            Self::ElementTooLarge => f.write_str("an element of the value is too large"),
        }
    }
}

/// The value in a DUMP payload.
pub enum DumpedValue {
    /// A string that is short enough to be decoded at once.
    String(Bytes),
    /// A long string, which is validated as its parts are read.
    LongString(DumpedString),
    /// A collection, which is validated as its pieces are read.
    Collection(DumpedPieces),
}

/// Splits a payload into its content and version.
fn split_footer(payload: &[u8]) -> Option<(&[u8], u16)> {
    let (rest, _checksum) = payload.split_last_chunk::<CHECKSUM_BYTES>()?;
    let (value, version) = rest.split_last_chunk::<VERSION_BYTES>()?;
    Some((value, u16::from_le_bytes(*version)))
}

/// Verifies a payload's version and checksum, and returns its content and dialect.
pub(super) fn verify_footer(payload: &[u8]) -> Result<(&[u8], Dialect), DumpError> {
    let (rest, checksum) = payload.split_last_chunk().ok_or(DumpError::Corrupt)?;
    match crc64::update(0, rest) == u64::from_le_bytes(*checksum) {
        true => strip_footer(payload),
        false => Err(DumpError::Corrupt),
    }
}

fn strip_footer(payload: &[u8]) -> Result<(&[u8], Dialect), DumpError> {
    let (value, version) = split_footer(payload).ok_or(DumpError::Corrupt)?;
    Ok((value, dialect_of(version).ok_or(DumpError::Corrupt)?))
}

/// Verifies a DUMP payload and starts to decode it.
///
/// # Errors
/// Any error that the footer or the start of the value reveals. The rest is validated as it is read.
pub fn read_dump(payload: &Bytes) -> Result<DumpedValue, DumpError> {
    verify_footer(payload)?;
    read_checked_dump(payload, PieceSize::Bounded)
}

/// Like [`read_dump`], for a payload whose checksum has already been verified.
pub(crate) fn read_checked_dump(
    payload: &Bytes,
    size: PieceSize,
) -> Result<DumpedValue, DumpError> {
    let (value, dialect) = strip_footer(payload)?;
    let (&type_byte, value) = value.split_first().ok_or(DumpError::BadFormat)?;
    let mut input = Input {
        rest: payload.slice_ref(value),
        max_element_bytes: MAX_ELEMENT_BYTES,
    };
    if type_byte == value_type::STRING {
        return match input.read(|scan| scan.long_string(LongString::is_long_value))? {
            Some(string) => Ok(DumpedValue::LongString(DumpedString { input, string })),
            None => {
                let string = input.read(|scan| scan.string())?;
                input.check_end().map(|()| DumpedValue::String(string))
            }
        };
    }
    match layout_of(type_byte, dialect).ok_or(DumpError::BadFormat)? {
        (kind, layout) if kind.is_supported() => Ok(DumpedValue::Collection(DumpedPieces {
            input,
            kind,
            decoder: Decoder::new(kind, layout, size),
        })),
        (_, Layout::Module) => {
            let name = module_name(input.read(|scan| scan.number())?);
            Err(DumpError::UnsupportedType(ValueKind::Module(name)))
        }
        (kind, _) => Err(DumpError::UnsupportedType(kind)),
    }
}

/// The unread part of a payload's content.
#[derive(Clone)]
struct Input {
    rest: Bytes,
    max_element_bytes: usize,
}

impl Input {
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Scanner<'_>) -> Result<T, ParseError>,
    ) -> Result<T, DumpError> {
        let mut scan = Scanner::new(&self.rest, self.rest.len() as u64)
            .with_max_element_bytes(self.max_element_bytes);
        let value = read(&mut scan).map_err(|error| match error {
            ParseError::ElementTooLarge => DumpError::ElementTooLarge,
            _ => DumpError::BadFormat,
        })?;
        self.rest.advance(scan.offset());
        Ok(value)
    }

    fn check_end(&self) -> Result<(), DumpError> {
        match self.rest.is_empty() {
            true => Ok(()),
            false => Err(DumpError::BadFormat),
        }
    }
}

/// Reads a long string from a DUMP payload in parts.
pub struct DumpedString {
    input: Input,
    string: LongString,
}

impl DumpedString {
    /// The number of bytes not yet returned.
    pub(crate) fn remaining(&self) -> usize {
        self.string.remaining()
    }

    /// Returns the next part, or `None` after the last.
    ///
    /// # Errors
    /// `BadFormat` if the encoding is invalid.
    pub fn next_part(&mut self) -> Result<Option<Bytes>, DumpError> {
        match self.input.read(|scan| self.string.next_part(scan))? {
            None => self.input.check_end().map(|()| None),
            part => Ok(part),
        }
    }
}

/// Reads a collection from a DUMP payload in pieces.
pub struct DumpedPieces {
    input: Input,
    kind: ValueKind,
    decoder: Decoder,
}

impl DumpedPieces {
    pub(crate) fn kind(&self) -> ValueKind {
        self.kind
    }

    /// Limits the allocation for one element to `bytes`. A larger element fails with `ElementTooLarge`.
    pub(crate) fn with_max_element_bytes(mut self, bytes: usize) -> Self {
        self.input.max_element_bytes = bytes;
        self
    }

    /// The TTLs of the set members in the last piece.
    pub fn deadlines(&self) -> &[ElementDeadline] {
        self.decoder.deadlines()
    }

    /// Adds [dummy entries](stream::DummyEntries) for a stream's deleted but pending messages, which takes an extra pass
    /// over it. Call before reading the first piece.
    ///
    /// # Errors
    /// The same as [`Self::next_piece`].
    pub fn add_dummy_entries(&mut self) -> Result<(), DumpError> {
        let Decoder::Stream(decoder) = &mut self.decoder else {
            return Ok(());
        };
        let (mut input, mut lookahead) = (self.input.clone(), decoder.for_new_pass());
        let mut ids = Vec::new();
        while !lookahead.is_done() {
            let piece = input.read(|scan| lookahead.step(scan))?;
            ids.extend(piece.iter().flat_map(stream::Piece::pending_ids));
        }
        decoder.add_dummy_entries(ids);
        Ok(())
    }

    /// Returns the next piece, or `None` after the last.
    ///
    /// # Errors
    /// `BadFormat` or `ElementTooLarge`; after the last piece, `MemberTtls` if any set member had a TTL.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, DumpError> {
        let templates = Templates::new();
        while !self.decoder.is_done() {
            let step = |scan: &mut Scanner<'_>| self.decoder.step(scan, &templates);
            if let Some(piece) = self.input.read(step)? {
                return Ok(Some(piece));
            }
        }
        if self.decoder.has_deadlines() {
            return Err(DumpError::MemberTtls);
        }
        self.input.check_end().map(|()| None)
    }
}
