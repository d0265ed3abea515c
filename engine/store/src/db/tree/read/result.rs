//! Result types of point reads.

use bytes::Bytes;

use super::IN_MEMTABLE;
use crate::Result;
use crate::lsm::values::ValueRef;
use crate::record::{Kind, Record, ValueType};

/// A key's metadata: its value type and deadline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// The type of the value.
    pub value_type: ValueType,
    /// The expiry time in milliseconds since the Unix epoch, or 0 for no TTL.
    pub deadline_ms: u64,
}

impl Meta {
    #[inline]
    pub(crate) fn new(value_type: ValueType, deadline_ms: u64) -> Self {
        Self {
            value_type,
            deadline_ms,
        }
    }
}

/// The version of a key that is visible to a reader. It may have expired.
#[derive(Clone, Debug)]
pub(crate) struct KeyVersion {
    pub meta: Meta,
    pub(super) location: ValueLocation,
}

#[derive(Clone, Debug)]
pub(super) enum ValueLocation {
    Inline(Bytes),
    Separated(ValueRef),
}

impl KeyVersion {
    /// Builds a version from a record's fields. Returns `None` for a tombstone.
    pub(super) fn new(
        kind: Kind,
        deadline_ms: u64,
        value: Bytes,
        table: u64,
    ) -> Result<Option<Self>> {
        let (value_type, location) = match kind {
            Kind::Delete => return Ok(None),
            Kind::Put(value_type) => (value_type, ValueLocation::Inline(value)),
            Kind::PutSeparated(value_type) => {
                let reference = ValueRef::decode_in(&value, table)?;
                (value_type, ValueLocation::Separated(reference))
            }
        };
        let meta = Meta::new(value_type, deadline_ms);
        Ok(Some(Self { meta, location }))
    }

    /// The length of the value, whether inline or separated.
    pub(crate) fn value_len(&self) -> u64 {
        match &self.location {
            ValueLocation::Inline(value) => value.len() as u64,
            ValueLocation::Separated(reference) => reference.len,
        }
    }

    pub(crate) fn inline(&self) -> Option<&Bytes> {
        match &self.location {
            ValueLocation::Inline(value) => Some(value),
            ValueLocation::Separated(_) => None,
        }
    }

    pub(super) fn in_memtable(record: Record<'_>) -> Result<Option<Self>> {
        let value = Bytes::copy_from_slice(record.value);
        Self::new(record.kind, record.deadline_ms, value, IN_MEMTABLE)
    }
}

/// The result of looking up a key in the hash table.
pub(crate) enum MemoryLookup {
    /// The key exists, and its value was appended to the caller's buffer.
    Inline(Meta),
    /// The key exists, and its value is separated.
    Separated(Meta, ValueRef),
    /// The key is known to be deleted.
    Absent,
    /// The cached version is too new for this reader, so the memtables must be searched.
    TooNew,
    /// The key is not cached, so the SSTables must be searched.
    Miss,
}

impl MemoryLookup {
    pub(super) fn into_version(self, value: Vec<u8>) -> Option<KeyVersion> {
        let (meta, location) = match self {
            Self::Inline(meta) => (meta, ValueLocation::Inline(value.into())),
            Self::Separated(meta, reference) => (meta, ValueLocation::Separated(reference)),
            Self::Absent | Self::TooNew | Self::Miss => return None,
        };
        Some(KeyVersion { meta, location })
    }
}
