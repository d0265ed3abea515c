//! A single value as DUMP returns it and RESTORE takes it: as in a file, with the version and a checksum behind it.

use std::fmt;

use bytes::Bytes;

use super::decode::{Decoder, Templates};
use super::encode::{Strings, value_type};
use super::kind::{Layout, layout_of, module_name};
use super::scan::Scan;
use super::version::{Dialect, dialect_of};
use super::{CHECKSUM_BYTES, ElementDeadline, Piece, ValueKind};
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
        }
    }
}

/// A value that was dumped.
pub enum Dumped<'a> {
    /// A string.
    String(Bytes),
    /// A collection, which is checked as its pieces are read.
    Collection(DumpedPieces<'a>),
}

/// The content of a payload whose version and checksum are right.
pub(super) fn unsealed(dumped: &[u8]) -> Result<(&[u8], Dialect), NotRestored> {
    let parts = dumped.split_last_chunk::<CHECKSUM_BYTES>();
    let parts = parts.and_then(|(rest, checksum)| {
        let (value, version) = rest.split_last_chunk::<VERSION_BYTES>()?;
        let dialect = dialect_of(u16::from_le_bytes(*version))?;
        let is_sound = crc64::update(0, rest) == u64::from_le_bytes(*checksum);
        is_sound.then_some((value, dialect))
    });
    parts.ok_or(NotRestored::Damaged)
}

/// Begins to read the payload of a DUMP.
///
/// # Errors
/// Why it cannot be restored, as far as its beginning tells.
pub fn read_dump(dumped: &[u8]) -> Result<Dumped<'_>, NotRestored> {
    let (value, dialect) = unsealed(dumped)?;
    let (&number, value) = value.split_first().ok_or(NotRestored::Nonsense)?;
    let mut scan = Scan::new(value, value.len() as u64);
    if number == value_type::STRING {
        let string = scan.string().ok().filter(|_| scan.is_at_end());
        return string.map(Dumped::String).ok_or(NotRestored::Nonsense);
    }
    match layout_of(number, dialect).ok_or(NotRestored::Nonsense)? {
        (kind, layout) if kind.is_held() => {
            let decoder = Decoder::new(kind, layout);
            Ok(Dumped::Collection(DumpedPieces { scan, decoder }))
        }
        (_, Layout::Module) => {
            let module = scan.number().map_err(|_| NotRestored::Nonsense)?;
            Err(NotRestored::Other(ValueKind::Module(module_name(module))))
        }
        (kind, _) => Err(NotRestored::Other(kind)),
    }
}

/// The pieces of a dumped collection.
pub struct DumpedPieces<'a> {
    scan: Scan<'a>,
    decoder: Decoder,
}

impl DumpedPieces<'_> {
    /// The members of the last piece that have deadlines of their own.
    pub fn deadlines(&self) -> &[ElementDeadline] {
        self.decoder.deadlines()
    }

    /// The next piece; `None` after the last.
    ///
    /// # Errors
    /// `Nonsense`; and after the last piece `Deadlines`, if the pieces lack any.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, NotRestored> {
        next_piece(&mut self.decoder, &mut self.scan)
    }
}

/// Reads the pieces of a dumped collection like [`DumpedPieces`], but owns the payload. The first call checks it.
pub(crate) fn owned_pieces(dumped: Bytes) -> impl FnMut() -> Result<Option<Piece>, NotRestored> {
    let (mut decoder, mut at) = (None, 1);
    move || {
        let decoder = match &mut decoder {
            Some(decoder) => decoder,
            none => match read_dump(&dumped)? {
                Dumped::Collection(pieces) => none.insert(pieces.decoder),
                Dumped::String(_) => return Err(NotRestored::Nonsense),
            },
        };
        let rest = &dumped[at..dumped.len() - VERSION_BYTES - CHECKSUM_BYTES];
        let mut scan = Scan::new(rest, rest.len() as u64);
        next_piece(decoder, &mut scan).inspect(|_| at += scan.at())
    }
}

fn next_piece(decoder: &mut Decoder, scan: &mut Scan<'_>) -> Result<Option<Piece>, NotRestored> {
    while !decoder.is_done() {
        let step = decoder.step(scan, &Templates::new());
        if let Some(piece) = step.map_err(|_| NotRestored::Nonsense)? {
            return Ok(Some(piece));
        }
    }
    if decoder.has_deadlines() {
        return Err(NotRestored::Deadlines);
    }
    scan.is_at_end()
        .then_some(None)
        .ok_or(NotRestored::Nonsense)
}
