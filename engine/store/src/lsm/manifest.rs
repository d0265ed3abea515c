//! The manifest: a single blob that describes a store's contents. `Storage::commit` replaces it atomically, so it is always
//! written in full. At about 100 bytes per SSTable, that is cheap for up to tens of thousands of SSTables.
//!
//! Decoding must accept arbitrary input without panicking: corruption is reported as `Corrupt` and a later format as
//! `Newer`, and memory is allocated only in proportion to the input's size.
//!
//! # Format
//!
//! Version 2 indicates that records may have types, which a version 1 engine would treat as corruption.
//! Version 3 adds staged tables, and a table's sequence numbers here may be higher than those in its file.
//! Version 4 has the same layout, and indicates that the log may contain entries which version 3 cannot apply.
//!
//! Integers are little-endian; `varint` is LEB128; `bytes` is a varint length and that many bytes.
//!
//! ```text
//! offset
//!      0  8 bytes   magic, "TRILMETA"
//!      8  u32       CRC-32 (IEEE) of everything from offset 12 to the end. At this offset in every version
//!     12  u32       format version. At this offset in every version
//!     16  u128      store id
//!     32  u8        flags: 1 boot id known, 2 cleanly shut down, 4 staged tables; others 0
//!     33  u128      the host's boot id, if flag 1
//!         varint    next object id
//!         varint    last applied sequence number
//!         varint    log start: the first segment that replay needs
//!         varint    segment  } up to here the log
//!         varint    offset   } is known to be synced
//!         bytes     settings
//!         varint    number of ranges, then each, by range ascending:
//!             varint    range
//!             varint    term
//!             u8        1 if there is a vote, then a varint: the node voted for; else 0
//!             bytes     configuration
//!             varint    applied index
//!             varint    applied term
//!             varint    applied time, in milliseconds
//!             varint    log start index
//!             varint    incarnation, upper 64 bits: the term of the configuration entry that added the replica
//!             varint    incarnation, lower 64 bits: the index of that entry
//!             varint    number of keys, zigzag (2n, or -2n - 1 when negative)
//!             varint    flags
//!         varint    number of values files, then each:
//!             varint    id
//!             varint    bytes
//!         varint    number of levels, then each, level 0 first:
//!             varint    number of tables, then each, in the level's order:
//!                 varint    id
//!                 varint    bytes
//!                 bytes     smallest key
//!                 u8        0: largest key, included; 1: end, excluded; 2: no end
//!                 bytes     that key, unless there is no end
//!                 varint    smallest sequence number
//!                 varint    largest sequence number, less the smallest
//!                 varint    records
//!                 varint    tombstones
//!                 varint    range deletes
//!                 varint    records with a deadline; if not 0:
//!                     varint    earliest deadline
//!                     varint    latest deadline, less the earliest
//!                 varint    number of values files referred to, then each:
//!                     varint    id
//!                     varint    bytes referred to
//!         varint    if flag 4: number of ranges with staged tables, then each:
//!             varint    range
//!             bytes     progress
//!             varint    number of values files, then each, as above
//!             varint    number of tables, then each, as above
//! ```

mod tables;

use std::sync::Arc;

use bytes::Bytes;

use super::levels::{Levels, TableMeta, ValuesFile};
use crate::codec::{Decoder, put_bytes, put_signed, put_varint};
use crate::{Error, ErrorKind, Object, Result, crc32};
use tables::{put_levels, put_staged, take_levels, take_staged};

/// The newest supported format version, written for stores whose records may have types.
pub const FORMAT_VERSION: u32 = 4;

/// The format version for stores whose values are all plain bytes.
const UNTYPED_VERSION: u32 = 1;

const MAGIC: &[u8; 8] = b"TRILMETA";
const CRC_OFFSET: usize = 8;
const VERSION_OFFSET: usize = 12;
const BODY_OFFSET: usize = 16;

const FLAG_BOOT_ID: u8 = 1;
const FLAG_CLEAN: u8 = 2;
const FLAG_STAGED: u8 = 4;

const READ_CONTEXT: &str = "reading the manifest";

/// A position in the WAL.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// The segment's object id.
    pub segment: u64,
    /// The byte offset within the segment.
    pub offset: u64,
}

/// The persistent state of a replicated range, committed atomically with the data it describes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeRecord {
    /// The range's id.
    pub range: u32,
    /// The latest term that the replica has seen.
    pub term: u64,
    /// The node that the replica voted for in `term`.
    pub vote: Option<u64>,
    /// The range's membership configuration, encoded by the ring and opaque here.
    pub configuration: Bytes,
    /// The index of the last log entry whose writes are flushed to tables.
    pub applied_index: u64,
    /// The term of the entry at `applied_index`.
    pub applied_term: u64,
    /// The timestamp of the entry at `applied_index`, in milliseconds.
    pub applied_time_ms: u64,
    /// The index of the oldest entry that is still in the log.
    pub log_start_index: u64,
    /// The incarnation of this replica: a node's next replica of the range has a larger number.
    pub incarnation: u128,
    /// The number of keys in the range, before any pending recount. Signed, because it is accumulated from deltas.
    pub key_count: i64,
    /// The ring's durable flags; not interpreted here.
    pub flags: u32,
}

/// The files written so far for a range's incoming snapshot. They are invisible to readers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StagedSnapshot {
    /// The range's id.
    pub range: u32,
    /// The resume position, encoded by the `ranges` layer and opaque here.
    pub progress: Bytes,
    /// The tables, in key order.
    pub tables: Vec<Arc<TableMeta>>,
    /// The values files that the tables reference.
    pub values: Vec<ValuesFile>,
}

impl StagedSnapshot {
    /// Returns the ids of the staged tables and values files.
    pub fn ids(&self) -> impl Iterator<Item = u64> + '_ {
        let tables = self.tables.iter().map(|table| table.id);
        tables.chain(self.values.iter().map(|file| file.id))
    }
}

/// The persistent metadata needed to open a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// A random id, generated when the store was created.
    pub store_id: u128,
    /// The host's boot id when the manifest was written, if the host provides one.
    pub boot_id: Option<u128>,
    /// The next object id to allocate; all existing ids are smaller.
    pub next_object: u64,
    /// The newest sequence number that the tables contain.
    pub applied_seq: u64,
    /// The first log segment that replay needs.
    pub log_start: u64,
    /// The WAL is known to be synced up to this position, so invalid data before it is corruption, not a torn tail.
    pub log_synced: LogPosition,
    /// Whether the store was closed cleanly after this manifest was written.
    pub clean_shutdown: bool,
    /// Whether records may have types. Set permanently when a node opens the store.
    pub has_value_types: bool,
    /// One record per range, sorted by range id.
    pub ranges: Vec<RangeRecord>,
    /// The store's settings, encoded by their owner and opaque here.
    pub settings: Bytes,
    /// The live tables and values files.
    pub levels: Levels,
    /// The files of snapshots that are being received, with at most one snapshot per range.
    pub staged: Vec<StagedSnapshot>,
}

impl Manifest {
    /// Encodes the manifest for `Storage::commit`.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(256 + self.levels.all().count() * 96);
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&[0; VERSION_OFFSET - CRC_OFFSET]);
        let version = if self.has_value_types {
            FORMAT_VERSION
        } else {
            UNTYPED_VERSION
        };
        out.extend_from_slice(&version.to_le_bytes());
        self.put_store_fields(&mut out);
        put_varint(&mut out, self.ranges.len() as u64);
        for range in &self.ranges {
            put_range(&mut out, range);
        }
        put_levels(&mut out, &self.levels);
        if !self.staged.is_empty() {
            put_staged(&mut out, &self.staged);
        }
        let crc = crc32::hash(&out[VERSION_OFFSET..]);
        out[CRC_OFFSET..VERSION_OFFSET].copy_from_slice(&crc.to_le_bytes());
        out.into()
    }

    /// Decodes the output of [`Manifest::encode`], and checks every invariant of the levels.
    pub fn decode(blob: &[u8]) -> Result<Self> {
        let (version, body) = check_envelope(blob)?;
        let mut input = Decoder::new(body);
        let mut manifest = Self::decode_body(&mut input)?;
        manifest.has_value_types = version > UNTYPED_VERSION;
        if !input.is_empty() {
            let offset = (blob.len() - input.rest().len()) as u64;
            return Err(corrupt("trailing bytes").at(offset));
        }
        manifest.check()?;
        Ok(manifest)
    }

    /// Returns the ids of all live and staged tables and values files.
    pub(crate) fn file_ids(&self) -> impl Iterator<Item = u64> + '_ {
        let tables = self.levels.all().map(|(_, table)| table.id);
        let live = tables.chain(self.levels.values().keys().copied());
        live.chain(self.staged.iter().flat_map(StagedSnapshot::ids))
    }

    fn check(&self) -> Result<()> {
        if !self.ranges.is_sorted_by(|a, b| a.range < b.range) {
            return Err(corrupt("ranges out of order"));
        }
        match self.file_ids().find(|&id| id >= self.next_object) {
            None => Ok(()),
            Some(id) => Err(corrupt("file ID was never allocated").on(Object::Table(id))),
        }
    }

    fn put_store_fields(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.store_id.to_le_bytes());
        let flag = |flag, is_set: bool| if is_set { flag } else { 0 };
        let clean = flag(FLAG_CLEAN, self.clean_shutdown);
        let epoch = flag(FLAG_BOOT_ID, self.boot_id.is_some());
        let staged = flag(FLAG_STAGED, !self.staged.is_empty());
        out.push(clean | epoch | staged);
        if let Some(epoch) = self.boot_id {
            out.extend_from_slice(&epoch.to_le_bytes());
        }
        for number in [
            self.next_object,
            self.applied_seq,
            self.log_start,
            self.log_synced.segment,
            self.log_synced.offset,
        ] {
            put_varint(out, number);
        }
        put_bytes(out, &self.settings);
    }

    fn decode_body(input: &mut Decoder<'_>) -> Result<Self> {
        let mut manifest = Self {
            store_id: require(input.u128(), "store id")?,
            ..Self::default()
        };
        let flags = require(input.u8(), "flags")?;
        if flags & !(FLAG_CLEAN | FLAG_BOOT_ID | FLAG_STAGED) != 0 {
            return Err(corrupt("unknown flags"));
        }
        manifest.clean_shutdown = flags & FLAG_CLEAN != 0;
        if flags & FLAG_BOOT_ID != 0 {
            manifest.boot_id = Some(require(input.u128(), "host epoch")?);
        }
        manifest.next_object = take_u64(input, "next object id")?;
        manifest.applied_seq = take_u64(input, "applied sequence number")?;
        manifest.log_start = take_u64(input, "log start")?;
        manifest.log_synced.segment = take_u64(input, "synced segment")?;
        manifest.log_synced.offset = take_u64(input, "synced offset")?;
        manifest.settings = take_bytes(input, "settings")?;
        // Counts are untrusted, so vectors are not preallocated but grow as elements are decoded.
        for _ in 0..take_u64(input, "number of ranges")? {
            manifest.ranges.push(take_range(input)?);
        }
        manifest.levels = take_levels(input)?;
        if flags & FLAG_STAGED != 0 {
            for _ in 0..take_u64(input, "number of staged ranges")? {
                manifest.staged.push(take_staged(input)?);
            }
        }
        Ok(manifest)
    }
}

/// Validates the header and checksum, and returns the format version and the body.
fn check_envelope(blob: &[u8]) -> Result<(u32, &[u8])> {
    let mut header = Decoder::new(blob);
    if header.take(MAGIC.len()) != Some(MAGIC) {
        return Err(corrupt("bad magic number").at(0));
    }
    let crc = require(header.u32(), "checksum")?;
    if crc32::hash(header.rest()) != crc {
        return Err(corrupt("checksum mismatch").at(CRC_OFFSET as u64));
    }
    // The checksum covers the version and has the same offset in all versions, so a corrupt manifest is never mistaken for
    // a newer one.
    match require(header.u32(), "version")? {
        0 => Err(corrupt("invalid format version 0").at(VERSION_OFFSET as u64)),
        version if version > FORMAT_VERSION => {
            let detail = format!(
                "unsupported format version {version} (supported: up to version {FORMAT_VERSION})"
            );
            Err(Error::new(ErrorKind::Newer, READ_CONTEXT, detail))
        }
        version => Ok((version, &blob[BODY_OFFSET..])),
    }
}

fn corrupt(detail: &str) -> Error {
    Error::corrupt(READ_CONTEXT, detail)
}

fn require<T>(value: Option<T>, field: &str) -> Result<T> {
    value.ok_or_else(|| corrupt(&format!("truncated or invalid {field}")))
}

fn take_u64(input: &mut Decoder<'_>, field: &str) -> Result<u64> {
    require(input.varint(), field)
}

fn take_u32(input: &mut Decoder<'_>, field: &str) -> Result<u32> {
    require(u32::try_from(take_u64(input, field)?).ok(), field)
}

/// Decodes a delta and returns its sum with `base`.
fn take_delta(base: u64, input: &mut Decoder<'_>, field: &str) -> Result<u64> {
    require(base.checked_add(take_u64(input, field)?), field)
}

fn take_bytes(input: &mut Decoder<'_>, field: &str) -> Result<Bytes> {
    Ok(Bytes::copy_from_slice(require(input.bytes(), field)?))
}

fn put_range(out: &mut Vec<u8>, range: &RangeRecord) {
    put_varint(out, u64::from(range.range));
    put_varint(out, range.term);
    out.push(u8::from(range.vote.is_some()));
    if let Some(vote) = range.vote {
        put_varint(out, vote);
    }
    put_bytes(out, &range.configuration);
    put_varint(out, range.applied_index);
    put_varint(out, range.applied_term);
    put_varint(out, range.applied_time_ms);
    put_varint(out, range.log_start_index);
    put_varint(out, (range.incarnation >> 64) as u64);
    put_varint(out, range.incarnation as u64);
    put_signed(out, range.key_count);
    put_varint(out, u64::from(range.flags));
}

fn take_range(input: &mut Decoder<'_>) -> Result<RangeRecord> {
    Ok(RangeRecord {
        range: take_u32(input, "range")?,
        term: take_u64(input, "term")?,
        vote: match require(input.u8(), "vote")? {
            0 => None,
            1 => Some(take_u64(input, "vote")?),
            _ => return Err(corrupt("invalid vote flag")),
        },
        configuration: take_bytes(input, "configuration")?,
        applied_index: take_u64(input, "applied index")?,
        applied_term: take_u64(input, "applied term")?,
        applied_time_ms: take_u64(input, "applied time")?,
        log_start_index: take_u64(input, "log start index")?,
        incarnation: u128::from(take_u64(input, "incarnation")?) << 64
            | u128::from(take_u64(input, "incarnation")?),
        key_count: require(input.signed(), "number of keys")?,
        flags: take_u32(input, "range flags")?,
    })
}

#[cfg(test)]
mod tests;
