//! The dialect (Redis or Valkey) and the version of a file.
//!
//! Redis and Valkey diverged after version 11. Each has its own later versions, and they use the same type bytes for
//! different new types.

use std::ops::RangeInclusive;

use super::{HEADER_BYTES, MAGIC};

/// The magic string of Valkey files from version 80 on, which three digits follow.
pub(super) const VALKEY_MAGIC: &[u8] = b"VALKEY";
/// The readable versions with Redis's magic string. Valkey before 9 writes version 11.
const REDIS_VERSIONS: RangeInclusive<u16> = 1..=17;
/// The readable versions with Valkey's magic string. Versions between the two ranges belong to neither server.
const VALKEY_VERSIONS: RangeInclusive<u16> = 80..=81;

/// The server whose variant of the RDB format a file uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    Redis,
    Valkey,
}

/// The reason why a file header is rejected.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    NotRdb,
    /// The version is too new; holds the error message.
    Newer(String),
}

/// Whether a file that starts with `prefix` is an RDB file. Five bytes are enough.
pub fn is_rdb(prefix: &[u8]) -> bool {
    prefix.starts_with(MAGIC) || prefix.starts_with(&VALKEY_MAGIC[..MAGIC.len()])
}

/// Parses the magic string and the version.
pub(super) fn read_header(header: &[u8; HEADER_BYTES]) -> Result<(Dialect, u16), HeaderError> {
    let parse = |magic: &[u8], dialect, known: RangeInclusive<u16>| {
        let digits = header.strip_prefix(magic)?;
        let digits = digits.iter().all(u8::is_ascii_digit).then_some(digits)?;
        let version: u16 = std::str::from_utf8(digits).ok()?.parse().ok()?;
        Some(match version {
            version if known.contains(&version) => Ok((dialect, version)),
            version if version < *known.start() => Err(HeaderError::NotRdb),
            version => Err(HeaderError::Newer(format!(
                "{dialect:?} RDB version {version} is not supported; the newest supported version is {}",
                known.end()
            ))),
        })
    };
    parse(MAGIC, Dialect::Redis, REDIS_VERSIONS)
        .or_else(|| parse(VALKEY_MAGIC, Dialect::Valkey, VALKEY_VERSIONS))
        .unwrap_or(Err(HeaderError::NotRdb))
}

/// Returns the dialect of a version number where there is no magic string, or `None` if the version is unknown.
pub(super) fn dialect_of(version: u16) -> Option<Dialect> {
    match version {
        _ if REDIS_VERSIONS.contains(&version) => Some(Dialect::Redis),
        _ if VALKEY_VERSIONS.contains(&version) => Some(Dialect::Valkey),
        _ => None,
    }
}
