//! The dialect (Redis or Valkey) and the version of a file.
//!
//! Redis and Valkey continue from the same version 11 with versions of their own, and use the same numbers for
//! different new types.

use std::ops::RangeInclusive;

use super::{HEADER_BYTES, MAGIC};

/// The beginning of a Valkey file from version 80 on, before three digits.
pub(super) const VALKEY_MAGIC: &[u8] = b"VALKEY";
/// The versions with Redis's magic that are read; Valkey before 9 writes version 11 of them.
const REDIS_VERSIONS: RangeInclusive<u16> = 1..=17;
/// The versions with Valkey's magic that are read. Versions in between belong to neither.
const VALKEY_VERSIONS: RangeInclusive<u16> = 80..=81;

/// The server whose format it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Redis,
    Valkey,
}

/// Why a file is not read.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unread {
    /// It is not an RDB file.
    Alien,
    /// Its version is not known, in words.
    Newer(String),
}

/// Whether a file that begins with these bytes is an RDB file: five or more are enough.
pub fn is_rdb(beginning: &[u8]) -> bool {
    beginning.starts_with(MAGIC) || beginning.starts_with(&VALKEY_MAGIC[..MAGIC.len()])
}

/// Reads the magic and the version behind it.
pub(super) fn read_header(header: &[u8; HEADER_BYTES]) -> Result<(Dialect, u16), Unread> {
    let of = |magic: &[u8], dialect, known: RangeInclusive<u16>| {
        let digits = header.strip_prefix(magic)?;
        let digits = digits.iter().all(u8::is_ascii_digit).then_some(digits)?;
        let version: u16 = std::str::from_utf8(digits).ok()?.parse().ok()?;
        Some(match version {
            version if known.contains(&version) => Ok((dialect, version)),
            version if version < *known.start() => Err(Unread::Alien),
            version => Err(Unread::Newer(format!(
                "{dialect:?} RDB version {version} is not supported; the newest supported version is {}",
                known.end()
            ))),
        })
    };
    of(MAGIC, Dialect::Redis, REDIS_VERSIONS)
        .or_else(|| of(VALKEY_MAGIC, Dialect::Valkey, VALKEY_VERSIONS))
        .unwrap_or(Err(Unread::Alien))
}

/// The dialect of a version, where no magic tells it; `None` if it is not known.
pub(super) fn dialect_of(version: u16) -> Option<Dialect> {
    if REDIS_VERSIONS.contains(&version) {
        return Some(Dialect::Redis);
    }
    VALKEY_VERSIONS
        .contains(&version)
        .then_some(Dialect::Valkey)
}
