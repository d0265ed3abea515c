//! A single value as DUMP returns it and RESTORE takes it: as in a file, with the version and a checksum behind it.

use std::fmt;

use bytes::{Buf, Bytes};

use super::decode::{Decoder, Templates};
use super::encode::{Strings, value_type};
use super::kind::{Layout, layout_of, module_name};
use super::long_string::LongString;
use super::scan::{MAX_ELEMENT_BYTES, Scan, Stop};
use super::version::{Dialect, dialect_of};
use super::{CHECKSUM_BYTES, ElementDeadline, Piece, PieceSize, ValueKind, stream};
use crate::archive::crc64;

/// The version that Redis 7.0 writes behind a value; those since read it.
pub(super) const DUMP_VERSION: u16 = 10;
const VERSION_BYTES: usize = 2;

/// The version to write behind a value of this type: that of the first Redis that reads it.
pub(crate) fn dump_version(of: u8) -> u16 {
    if of == value_type::EXPIRING_HASH {
        12
    } else {
        DUMP_VERSION
    }
}

/// Whether a dumped collection is a hash with deadlines, or comes from a server that writes the shortest back-lengths.
pub(crate) fn may_have_newer_encoding(dumped: &[u8]) -> bool {
    const REDIS_8_8: u8 = 14;
    matches!(dumped, [22..=25, ..])
        || matches!(
            dumped.last_chunk::<{ VERSION_BYTES + CHECKSUM_BYTES }>(),
            Some([REDIS_8_8..=u8::MAX, ..])
        )
}

/// A string as DUMP returns it.
pub fn dump_string(value: &[u8]) -> Vec<u8> {
    let mut out = vec![value_type::STRING];
    Strings::new(true).put(&mut out, value);
    sealed(out, DUMP_VERSION)
}

/// A value with its type before it, as DUMP returns it in a version of the format.
pub fn sealed(mut value: Vec<u8>, version: u16) -> Vec<u8> {
    value.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64::update(0, &value);
    value.extend_from_slice(&checksum.to_le_bytes());
    value
}

/// The payload of a string with the version that every release reads. All versions encode strings alike.
pub(crate) fn with_oldest_version(dumped: Bytes) -> Bytes {
    match split(&dumped) {
        Some((value, version)) if version > DUMP_VERSION => {
            sealed(value.to_vec(), DUMP_VERSION).into()
        }
        _ => dumped,
    }
}

/// Why a dumped value cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotRestored {
    /// Its version is not known, or its checksum is wrong.
    Damaged,
    /// It is not a value.
    Nonsense,
    /// It is of a type that Trilith does not hold.
    Other(ValueKind),
    /// It is a set whose members have deadlines of their own.
    Deadlines,
    /// One of its elements would take more memory than is allowed.
    LargeElement,
}

impl fmt::Display for NotRestored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Damaged => f.write_str("DUMP payload version or checksum are wrong"),
            Self::Nonsense => f.write_str("Bad data format"),
            Self::Other(kind) => write!(f, "Bad data format: type {kind} is not supported"),
            Self::Deadlines => {
                f.write_str("Bad data format: TTLs on set members are not supported")
            }
            Self::LargeElement => f.write_str("an element of the value is too large"),
        }
    }
}

/// A value that was dumped.
pub enum Dumped {
    /// A string.
    String(Bytes),
    /// A long string, which is checked as its parts are read.
    LongString(DumpedString),
    /// A collection, which is checked as its pieces are read.
    Collection(DumpedPieces),
}

/// The content and the version of a payload.
fn split(dumped: &[u8]) -> Option<(&[u8], u16)> {
    let (rest, _checksum) = dumped.split_last_chunk::<CHECKSUM_BYTES>()?;
    let (value, version) = rest.split_last_chunk::<VERSION_BYTES>()?;
    Some((value, u16::from_le_bytes(*version)))
}

/// The content of a payload whose version and checksum are right.
pub(super) fn unsealed(dumped: &[u8]) -> Result<(&[u8], Dialect), NotRestored> {
    let (rest, checksum) = dumped.split_last_chunk().ok_or(NotRestored::Damaged)?;
    match crc64::update(0, rest) == u64::from_le_bytes(*checksum) {
        true => content(dumped),
        false => Err(NotRestored::Damaged),
    }
}

fn content(dumped: &[u8]) -> Result<(&[u8], Dialect), NotRestored> {
    let content = split(dumped).and_then(|(value, version)| Some((value, dialect_of(version)?)));
    content.ok_or(NotRestored::Damaged)
}

/// Begins to read the payload of a DUMP.
///
/// # Errors
/// Why it cannot be restored, as far as its beginning tells.
pub fn read_dump(dumped: &Bytes) -> Result<Dumped, NotRestored> {
    unsealed(dumped)?;
    read_checked_dump(dumped, PieceSize::Bounded)
}

/// As [`read_dump`], for a payload whose checksum has been verified.
pub(crate) fn read_checked_dump(dumped: &Bytes, size: PieceSize) -> Result<Dumped, NotRestored> {
    let (value, dialect) = content(dumped)?;
    let (&number, value) = value.split_first().ok_or(NotRestored::Nonsense)?;
    let mut input = Input {
        rest: dumped.slice_ref(value),
        max_element_bytes: MAX_ELEMENT_BYTES,
    };
    if number == value_type::STRING {
        return match input.read(|scan| scan.long_string(LongString::is_long_value))? {
            Some(string) => Ok(Dumped::LongString(DumpedString { input, string })),
            None => {
                let string = input.read(|scan| scan.string())?;
                input.check_end().map(|()| Dumped::String(string))
            }
        };
    }
    match layout_of(number, dialect).ok_or(NotRestored::Nonsense)? {
        (kind, layout) if kind.is_held() => Ok(Dumped::Collection(DumpedPieces {
            input,
            kind,
            decoder: Decoder::new(kind, layout, size),
        })),
        (_, Layout::Module) => {
            let module = input.read(|scan| scan.number())?;
            Err(NotRestored::Other(ValueKind::Module(module_name(module))))
        }
        (kind, _) => Err(NotRestored::Other(kind)),
    }
}

/// The unread rest of a payload's content.
#[derive(Clone)]
struct Input {
    rest: Bytes,
    max_element_bytes: usize,
}

impl Input {
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut Scan<'_>) -> Result<T, Stop>,
    ) -> Result<T, NotRestored> {
        let mut scan = Scan::new(&self.rest, self.rest.len() as u64)
            .with_max_element_bytes(self.max_element_bytes);
        let found = read(&mut scan).map_err(|stop| match stop {
            Stop::LargeElement => NotRestored::LargeElement,
            _ => NotRestored::Nonsense,
        })?;
        self.rest.advance(scan.at());
        Ok(found)
    }

    fn check_end(&self) -> Result<(), NotRestored> {
        self.rest
            .is_empty()
            .then_some(())
            .ok_or(NotRestored::Nonsense)
    }
}

/// The parts of a dumped string.
pub struct DumpedString {
    input: Input,
    string: LongString,
}

impl DumpedString {
    /// The length of the parts that are left.
    pub(crate) fn left(&self) -> usize {
        self.string.left()
    }

    /// The next part; `None` after the last.
    ///
    /// # Errors
    /// `Nonsense`.
    pub fn next_part(&mut self) -> Result<Option<Bytes>, NotRestored> {
        match self.input.read(|scan| self.string.next_part(scan))? {
            None => self.input.check_end().map(|()| None),
            part => Ok(part),
        }
    }
}

/// The pieces of a dumped collection.
pub struct DumpedPieces {
    input: Input,
    kind: ValueKind,
    decoder: Decoder,
}

impl DumpedPieces {
    pub(crate) fn kind(&self) -> ValueKind {
        self.kind
    }

    /// Makes it fail with `LargeElement` before it allocates more than `bytes` for one element.
    pub(crate) fn with_max_element_bytes(mut self, bytes: usize) -> Self {
        self.input.max_element_bytes = bytes;
        self
    }

    /// The members of the last piece that have deadlines of their own.
    pub fn deadlines(&self) -> &[ElementDeadline] {
        self.decoder.deadlines()
    }

    /// Adds [stand-ins](stream::StandIns) to the pieces of a stream, which it reads ahead for. Call it before the first piece.
    ///
    /// # Errors
    /// As [`Self::next_piece`].
    pub fn add_stand_ins(&mut self) -> Result<(), NotRestored> {
        let Decoder::Stream(decoder) = &mut self.decoder else {
            return Ok(());
        };
        let (mut input, mut ahead, mut ids) = (self.input.clone(), decoder.restarted(), Vec::new());
        while !ahead.is_done() {
            let piece = input.read(|scan| ahead.step(scan))?;
            ids.extend(piece.iter().flat_map(stream::Piece::pending_ids));
        }
        decoder.add_stand_ins(ids);
        Ok(())
    }

    /// The next piece; `None` after the last.
    ///
    /// # Errors
    /// `Nonsense` or `LargeElement`; and after the last piece `Deadlines`, if the pieces lack any.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, NotRestored> {
        let templates = Templates::new();
        while !self.decoder.is_done() {
            if let Some(piece) = self
                .input
                .read(|scan| self.decoder.step(scan, &templates))?
            {
                return Ok(Some(piece));
            }
        }
        if self.decoder.has_deadlines() {
            return Err(NotRestored::Deadlines);
        }
        self.input.check_end().map(|()| None)
    }
}
