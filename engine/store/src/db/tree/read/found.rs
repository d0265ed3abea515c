//! The results of a read.

use bytes::Bytes;

use super::IN_MEMTABLE;
use crate::Result;
use crate::lsm::values::ValueRef;
use crate::record::{Kind, Record, ValueType};

/// What is stored of a key besides its value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// What kind of value it is.
    pub of: ValueType,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
}

/// The version of a key that a reader sees. It may have expired.
#[derive(Clone, Debug)]
pub(crate) struct Found {
    /// What kind of value it is.
    pub of: ValueType,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
    pub(super) at: ValueAt,
}

#[derive(Clone, Debug)]
pub(super) enum ValueAt {
    Inline(Bytes),
    Separated(ValueRef),
}

impl Found {
    /// `None` for a tombstone.
    pub(super) fn new(
        kind: Kind,
        deadline_ms: u64,
        value: Bytes,
        table: u64,
    ) -> Result<Option<Self>> {
        let (of, at) = match kind {
            Kind::Delete => return Ok(None),
            Kind::Put(of) => (of, ValueAt::Inline(value)),
            Kind::PutSeparated(of) => {
                let reference = ValueRef::decode_in(&value, table)?;
                (of, ValueAt::Separated(reference))
            }
        };
        Ok(Some(Self {
            of,
            deadline_ms,
            at,
        }))
    }

    /// What is stored besides the value.
    pub(crate) fn meta(&self) -> Meta {
        Meta {
            of: self.of,
            deadline_ms: self.deadline_ms,
        }
    }

    /// The length of the value, wherever it is.
    pub(crate) fn value_len(&self) -> u64 {
        match &self.at {
            ValueAt::Inline(value) => value.len() as u64,
            ValueAt::Separated(reference) => reference.len,
        }
    }

    /// The value, if it lies with its key.
    pub(crate) fn inline(&self) -> Option<&Bytes> {
        match &self.at {
            ValueAt::Inline(value) => Some(value),
            ValueAt::Separated(_) => None,
        }
    }

    pub(super) fn in_memtable(record: Record<'_>) -> Result<Option<Self>> {
        let value = Bytes::copy_from_slice(record.value);
        Self::new(record.kind, record.deadline_ms, value, IN_MEMTABLE)
    }
}

/// What memory alone knows of a key.
pub(crate) enum Known {
    /// It is there; the value was appended to the caller's buffer.
    Here { of: ValueType, deadline_ms: u64 },
    /// It is there, and its value is separated.
    Separated {
        of: ValueType,
        deadline_ms: u64,
        reference: ValueRef,
    },
    /// It is not there.
    Absent,
    /// The version that this reader sees is not the newest: memtables must be asked.
    Older,
    /// Only the tables can tell.
    Cold,
}

impl Known {
    pub(super) fn into_found(self, value: Vec<u8>) -> Option<Found> {
        match self {
            Self::Here { of, deadline_ms } => Some(Found {
                of,
                deadline_ms,
                at: ValueAt::Inline(value.into()),
            }),
            Self::Separated {
                of,
                deadline_ms,
                reference,
            } => Some(Found {
                of,
                deadline_ms,
                at: ValueAt::Separated(reference),
            }),
            Self::Absent | Self::Older | Self::Cold => None,
        }
    }
}
