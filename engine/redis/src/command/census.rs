//! A range's census: the record that counts its large collections, and the keys of its databases above 0.
//!
//! ```text
//! census   last id varint · garbage varint · (database u8 · keys varint · keys with a deadline varint)*
//!          · [255 · databases with field deadlines varint]
//! ```
//!
//! The range table counts the keys of all databases together, so database 0 has the rest. A range that has only ever
//! held small values in database 0 has no census, and its writes do not pay for one.

use bytes::Bytes;

use super::keyspace::DATABASES;
use trilith_store::codec::{Decoder, put_varint};
use trilith_store::ranges::Counts;
use trilith_store::{Error, Result};

/// The counts of each database.
pub type Databases = [Counts; DATABASES as usize];

const FIELD_DEADLINES: u8 = u8::MAX;

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The id of the newest large collection; 0 before the first.
    pub last_id: u64,
    /// Large collections whose nodes are yet to be swept, and keys that are yet to be pruned.
    pub garbage: u64,
    /// A bit for each database in which a field of a hash has ever had a deadline.
    pub(super) field_deadlines: u16,
    /// Those of database 0 stay 0.
    pub(super) counts: Databases,
}

/// Reads a number that is small enough for sums of a few not to overflow.
fn read_count(from: &mut Decoder<'_>) -> Option<i64> {
    Some(from.varint()? as i64).filter(|count| count.unsigned_abs() < 1 << 56)
}

impl Census {
    /// The census in a record, if there is one.
    pub fn decode(record: Option<&[u8]>) -> Result<Self> {
        let census = record.map_or(Some(Self::default()), |bytes| {
            Self::read(Decoder::new(bytes))
        });
        census.ok_or_else(|| Error::corrupt("reading a range's key counts", "malformed record"))
    }

    fn read(mut from: Decoder<'_>) -> Option<Self> {
        let mut census = Self {
            last_id: read_count(&mut from)?.try_into().ok()?,
            garbage: read_count(&mut from)?.try_into().ok()?,
            ..Self::default()
        };
        while let Some(database) = from.u8() {
            if database == FIELD_DEADLINES {
                census.field_deadlines = from.varint()?.try_into().ok()?;
                continue;
            }
            *census.counts.get_mut(usize::from(database))? = Counts {
                keys: read_count(&mut from)?,
                with_deadline: read_count(&mut from)?,
            };
        }
        Some(census)
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(16);
        put_varint(&mut out, self.last_id);
        put_varint(&mut out, self.garbage);
        for (database, counts) in (0..)
            .zip(self.counts)
            .filter(|(_, counts)| counts.keys != 0)
        {
            out.push(database);
            put_varint(&mut out, counts.keys as u64);
            put_varint(&mut out, counts.with_deadline as u64);
        }
        if self.field_deadlines != 0 {
            out.push(FIELD_DEADLINES);
            put_varint(&mut out, self.field_deadlines.into());
        }
        out.into()
    }

    /// The databases whose index of deadlines may have entries. That of 0 always may: blind writes leave some behind.
    pub fn expiring(&self) -> Vec<u8> {
        let may_have =
            |&database: &u8| database == 0 || self.counts[usize::from(database)].with_deadline > 0;
        (0..DATABASES).filter(may_have).collect()
    }

    /// Whether the index of field deadlines may have entries for a database.
    pub fn has_field_deadlines(&self, database: u8) -> bool {
        self.field_deadlines >> database & 1 == 1
    }

    /// Whether no value has ever had records that only its own record leads to.
    pub(super) fn is_plain(&self) -> bool {
        self.last_id == 0 && self.field_deadlines == 0
    }

    /// The counts of each database, if the range has `all` together.
    pub fn databases(&self, all: Counts) -> Databases {
        let mut counts = self.counts;
        counts[0] = self.counts.into_iter().fold(all, Counts::minus);
        counts
    }
}
