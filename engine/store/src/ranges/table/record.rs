//! The encoding of the range layer's data in the opaque fields of the manifest and the WAL.
//!
//! ```text
//! manifest, a range's configuration    1 · node · hard state version · replay start in the WAL
//!                                      · keys with a TTL, zigzag · configuration index · Raft configuration
//! manifest, a range's flags            bit 31: destroyed; the others are the ring's
//! manifest, settings                   1 · flags u8 (1 always synced, 2 WAL failed, 4 single range) · rewritten segment
//! WAL, hard state                      vote, 0 or 1 + node · flags
//! ```
//!
//! Integers are varints. A hard state's version is stored in the index field of its WAL record.

use bytes::Bytes;

use crate::codec::{Decoder, put_varint};
use crate::log::{LogKind, LogRecord};
use crate::lsm::manifest::RangeRecord;
use crate::ranges::StoredHardState;
use crate::{Error, ErrorKind, Result};

/// The replica was destroyed; the record keeps its incarnation.
pub(super) const DESTROYED: u32 = 1 << 31;

const VERSION: u64 = 1;
const ALWAYS_SYNCED: u8 = 1;
const WAL_FAILED: u8 = 2;
const SINGLE_RANGE: u8 = 4;

/// The parts of a range's record for which the manifest has no field.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ExtraFields {
    pub node: u64,
    pub hard_state_version: u64,
    pub void_upto: u64,
    pub with_deadline: i64,
    pub config_index: u64,
    pub configuration: Bytes,
}

impl ExtraFields {
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32 + self.configuration.len());
        let with_deadline = (self.with_deadline << 1) ^ (self.with_deadline >> 63);
        for number in [
            VERSION,
            self.node,
            self.hard_state_version,
            self.void_upto,
            with_deadline as u64,
            self.config_index,
        ] {
            put_varint(&mut out, number);
        }
        out.extend_from_slice(&self.configuration);
        out.into()
    }

    pub fn decode(bytes: &Bytes) -> Result<Self> {
        let mut input = Decoder::new(bytes);
        check_version(&mut input)?;
        let extra = (|| {
            Some(Self {
                node: input.varint()?,
                hard_state_version: input.varint()?,
                void_upto: input.varint()?,
                with_deadline: input
                    .varint()
                    .map(|zigzag| (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))?,
                config_index: input.varint()?,
                configuration: bytes.slice_ref(input.rest()),
            })
        })();
        extra.ok_or_else(|| malformed("range record"))
    }
}

/// The store-wide settings that the range layer keeps in the manifest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::ranges) struct Settings {
    /// Whether every acknowledged entry has been synced.
    pub always_synced: bool,
    /// Whether a write or sync of the WAL has failed.
    pub wal_failed: bool,
    /// Whether all keys belong to one range.
    pub single_range: bool,
    /// The id of a rewritten segment, at which the WAL starts if the segment exists; 0 for none.
    pub rewritten_segment: u64,
}

impl Settings {
    pub fn encode(self) -> Bytes {
        let always_synced = if self.always_synced { ALWAYS_SYNCED } else { 0 };
        let wal_failed = if self.wal_failed { WAL_FAILED } else { 0 };
        let single_range = if self.single_range { SINGLE_RANGE } else { 0 };
        let mut out = vec![VERSION as u8, always_synced | wal_failed | single_range];
        put_varint(&mut out, self.rewritten_segment);
        out.into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Self> {
        let mut input = Decoder::new(bytes);
        check_version(&mut input)?;
        let is_known = |flags: u8| flags & !(ALWAYS_SYNCED | WAL_FAILED | SINGLE_RANGE) == 0;
        match (input.u8(), input.varint()) {
            (Some(flags), Some(rewritten_segment)) if is_known(flags) && input.is_empty() => {
                Ok(Self {
                    always_synced: flags & ALWAYS_SYNCED != 0,
                    wal_failed: flags & WAL_FAILED != 0,
                    single_range: flags & SINGLE_RANGE != 0,
                    rewritten_segment,
                })
            }
            _ => Err(malformed("settings record")),
        }
    }
}

impl StoredHardState {
    /// Returns the hard state's WAL record.
    pub(super) fn record<'a>(&self, range: u32, time_ms: u64, payload: &'a [u8]) -> LogRecord<'a> {
        LogRecord {
            kind: LogKind::HardState,
            range,
            term: self.term,
            index: self.version,
            time_ms,
            seed: 0,
            payload,
        }
    }

    pub(super) fn payload(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(12);
        match self.vote {
            None => out.push(0),
            Some(vote) => {
                out.push(1);
                put_varint(&mut out, vote);
            }
        }
        put_varint(&mut out, u64::from(self.flags));
        out
    }

    pub(super) fn from_manifest(record: &RangeRecord, extra: &ExtraFields) -> Self {
        Self {
            version: extra.hard_state_version,
            term: record.term,
            vote: record.vote,
            flags: record.flags & !DESTROYED,
        }
    }

    pub(super) fn from_log(version: u64, term: u64, payload: &[u8]) -> Result<Self> {
        let mut input = Decoder::new(payload);
        let hard_state = (|| {
            let vote = match input.u8()? {
                0 => None,
                1 => Some(input.varint()?),
                _ => return None,
            };
            let flags = u32::try_from(input.varint()?).ok()?;
            input.is_empty().then_some(Self {
                version,
                term,
                vote,
                flags,
            })
        })();
        hard_state.ok_or_else(|| malformed("hard state"))
    }
}

/// Returns a WAL record that discards a range's entries from `index` on.
pub(super) fn truncate(range: u32, index: u64, time_ms: u64) -> LogRecord<'static> {
    LogRecord {
        kind: LogKind::Truncate,
        range,
        term: 0,
        index,
        time_ms,
        seed: 0,
        payload: &[],
    }
}

fn malformed(name: &str) -> Error {
    Error::corrupt("loading ranges", format!("malformed {name}"))
}

fn check_version(input: &mut Decoder<'_>) -> Result<()> {
    let (kind, detail) = match input.varint() {
        Some(VERSION) => return Ok(()),
        Some(_) => (
            ErrorKind::Newer,
            "written by a newer version; upgrade to open this store",
        ),
        // A store without replicated ranges writes nothing here.
        None => (
            ErrorKind::Invalid,
            "this is an embedded store, not a node's data directory",
        ),
    };
    Err(Error::new(kind, "loading ranges", detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_records_round_trip() {
        for with_deadline in [0, 5, -1, i64::MIN, i64::MAX] {
            let extra = ExtraFields {
                node: u64::MAX,
                hard_state_version: 7,
                void_upto: 1 << 40,
                with_deadline,
                config_index: 3,
                configuration: Bytes::from_static(b"members"),
            };
            assert_eq!(ExtraFields::decode(&extra.encode()).unwrap(), extra);
        }
        for flags in 0..8 {
            let settings = Settings {
                always_synced: flags & 1 != 0,
                wal_failed: flags & 2 != 0,
                single_range: flags & 4 != 0,
                rewritten_segment: 300,
            };
            assert_eq!(Settings::decode(&settings.encode()).unwrap(), settings);
        }
        for vote in [None, Some(0), Some(u64::MAX)] {
            let hard_state = StoredHardState {
                version: 9,
                term: 4,
                vote,
                flags: 3,
            };
            let decoded = StoredHardState::from_log(9, 4, &hard_state.payload());
            assert_eq!(decoded.unwrap(), hard_state);
        }
    }

    #[test]
    fn corrupt_embedded_and_newer_records_give_distinct_errors() {
        let kind = |error: Error| error.kind();
        let empty = ExtraFields::decode(&Bytes::new()).map_err(kind);
        assert_eq!(empty, Err(ErrorKind::Invalid));
        let short = ExtraFields::decode(&Bytes::from_static(&[1, 1])).map_err(kind);
        assert_eq!(short, Err(ErrorKind::Corrupt));
        let newer = Settings::decode(&[2, 0, 0]).map_err(kind);
        assert_eq!(newer, Err(ErrorKind::Newer));
        assert!(StoredHardState::from_log(1, 1, &[2]).is_err());
        assert!(StoredHardState::from_log(1, 1, &[0, 0, 0]).is_err());
    }
}
