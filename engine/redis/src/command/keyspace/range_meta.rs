//! A range's metadata record, which counts its large collections, and its keys in databases other than 0.
//!
//! ```text
//! metadata   last id varint · garbage varint · (database u8 · keys varint · keys with a deadline varint)*
//!            · [255 · databases with field deadlines varint]
//! ```
//!
//! The range table counts the keys of all databases together, so database 0's count is the remainder. A range that has only
//! ever held small values in database 0 has no metadata record, so its writes do not have to update one.

use bytes::Bytes;

use super::DATABASES;
use trilith_store::codec::{Decoder, put_varint};
use trilith_store::ranges::Counts;
use trilith_store::{Error, Result};

/// Key counts, indexed by database.
pub type DatabaseCounts = [Counts; DATABASES as usize];

const FIELD_DEADLINES_TAG: u8 = u8::MAX;

/// A range's counters for large collections, pending garbage and keys per database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeMeta {
    /// The ID of the newest large collection, or 0 if there has been none.
    pub last_id: u64,
    /// The number of large collections whose chunks are still to be swept, plus keys that are still to be pruned.
    pub garbage_count: u64,
    /// A bitmap of the databases in which a hash field has ever had a deadline.
    pub(crate) field_deadlines: u16,
    /// The counts of database 0 are always zero here.
    pub(crate) counts: DatabaseCounts,
}

/// Reads a count, rejecting values so large that a sum of a few could overflow.
fn read_count(decoder: &mut Decoder<'_>) -> Option<i64> {
    Some(decoder.varint()? as i64).filter(|count| count.unsigned_abs() < 1 << 56)
}

impl RangeMeta {
    /// Decodes a range's metadata record. A missing record gives the default.
    pub fn decode(record: Option<&[u8]>) -> Result<Self> {
        let range_meta = record.map_or(Some(Self::default()), |bytes| {
            Self::read(Decoder::new(bytes))
        });
        range_meta.ok_or_else(|| Error::corrupt("reading a range's key counts", "malformed record"))
    }

    fn read(mut decoder: Decoder<'_>) -> Option<Self> {
        let mut range_meta = Self {
            last_id: read_count(&mut decoder)?.try_into().ok()?,
            garbage_count: read_count(&mut decoder)?.try_into().ok()?,
            ..Self::default()
        };
        while let Some(database) = decoder.u8() {
            if database == FIELD_DEADLINES_TAG {
                range_meta.field_deadlines = decoder.varint()?.try_into().ok()?;
                continue;
            }
            *range_meta.counts.get_mut(usize::from(database))? = Counts {
                keys: read_count(&mut decoder)?,
                with_deadline: read_count(&mut decoder)?,
            };
        }
        Some(range_meta)
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(16);
        put_varint(&mut out, self.last_id);
        put_varint(&mut out, self.garbage_count);
        let databases = (0..).zip(self.counts);
        for (database, counts) in databases.filter(|(_, counts)| counts.keys != 0) {
            out.push(database);
            put_varint(&mut out, counts.keys as u64);
            put_varint(&mut out, counts.with_deadline as u64);
        }
        if self.field_deadlines != 0 {
            out.push(FIELD_DEADLINES_TAG);
            put_varint(&mut out, self.field_deadlines.into());
        }
        out.into()
    }

    /// Returns the databases whose deadline index may have entries. Always includes 0, where blind writes leave stale
    /// entries.
    pub fn databases_with_deadlines(&self) -> Vec<u8> {
        let may_have_entries =
            |&database: &u8| database == 0 || self.counts[usize::from(database)].with_deadline > 0;
        (0..DATABASES).filter(may_have_entries).collect()
    }

    /// Whether the field deadline index may have entries for `database`.
    pub fn has_field_deadlines(&self, database: u8) -> bool {
        self.field_deadlines >> database & 1 == 1
    }

    /// Whether the range has never had secondary records: chunks of large values, or field deadline index entries.
    pub(crate) fn has_only_plain_values(&self) -> bool {
        self.last_id == 0 && self.field_deadlines == 0
    }

    /// Returns the key counts per database, given the range's `total`.
    pub fn database_counts(&self, total: Counts) -> DatabaseCounts {
        let mut counts = self.counts;
        counts[0] = self.counts.into_iter().fold(total, Counts::minus);
        counts
    }
}
