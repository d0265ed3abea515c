//! The values and metadata that commands read from the state, and their early exits.

use bytes::Bytes;

use crate::collection::{
    SHORT_STRING_BYTES, StoredValue, Type, first_field_deadline, parse_detached,
};
use crate::command::Reply;
use trilith_store::abort::Abort;
use trilith_store::db;

/// The record of a live key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// A string, a packed collection, or the header of a chunked value.
    pub bytes: Bytes,
    /// The value's type.
    pub kind: Type,
    /// Whether the bytes are a header.
    pub is_large: bool,
    /// The key's deadline, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
}

impl Value {
    /// Creates an unchunked string value.
    pub fn string(bytes: impl Into<Bytes>, deadline_ms: u64) -> Self {
        Self {
            bytes: bytes.into(),
            kind: Type::String,
            is_large: false,
            deadline_ms,
        }
    }

    pub(in crate::command) fn from_record(
        kind: Type,
        StoredValue { bytes, is_large }: StoredValue,
        deadline_ms: u64,
    ) -> Self {
        Self {
            bytes,
            kind,
            is_large,
            deadline_ms,
        }
    }

    /// Whether the value is an unchunked string.
    pub fn is_whole_string(&self) -> bool {
        self.kind == Type::String && !self.is_large
    }

    pub(super) fn is_short_string(&self) -> bool {
        self.is_whole_string() && self.bytes.len() <= SHORT_STRING_BYTES
    }

    #[inline]
    pub(super) fn needs_pruning(&self) -> bool {
        self.is_large && matches!(parse_detached(&self.bytes), Some((_, true)))
    }

    /// A hash's earliest field deadline; 0 if there is none.
    #[inline]
    pub(in crate::command) fn field_deadline_ms(&self) -> u64 {
        match self.kind {
            Type::Hash => first_field_deadline(&self.bytes, self.is_large),
            _ => 0,
        }
    }

    /// The metadata that the store keeps with the record.
    #[inline]
    pub(in crate::command) fn meta(&self) -> db::Meta {
        let kind = match self.field_deadline_ms() {
            0 => self.kind.encode(self.is_large),
            _ => Type::expiring_hash(self.is_large),
        };
        db::Meta {
            value_type: kind,
            deadline_ms: self.deadline_ms,
        }
    }

    /// The id of the value's chunks, if it has any.
    #[inline]
    pub(super) fn id(&self) -> Option<u64> {
        let id = self.bytes.first_chunk().filter(|_| self.is_large);
        id.copied().map(u64::from_le_bytes)
    }

    pub(in crate::command) fn from_stored(bytes: Bytes, meta: db::Meta) -> Result<Self, Abort> {
        let (kind, is_large) = Type::decode(meta.value_type)?;
        Ok(Self {
            bytes,
            kind,
            is_large,
            deadline_ms: meta.deadline_ms,
        })
    }

    pub(in crate::command) fn into_stored(self) -> StoredValue {
        StoredValue {
            bytes: self.bytes,
            is_large: self.is_large,
        }
    }
}

/// The metadata of a live key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// The value's type.
    pub kind: Type,
    /// The key's deadline, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
    /// Whether the value is a hash whose fields have deadlines.
    pub has_field_deadlines: bool,
}

impl Meta {
    pub(super) fn from_stored(meta: db::Meta) -> Result<Self, Abort> {
        Ok(Self {
            kind: Type::decode(meta.value_type)?.0,
            has_field_deadlines: Type::has_field_deadlines(meta.value_type),
            deadline_ms: meta.deadline_ms,
        })
    }
}

/// The reason why a command's function returned early. Its writes are rolled back.
#[derive(Debug)]
pub enum Stop {
    /// The command ends with this reply, usually an error.
    Reply(Reply),
    /// The command aborted.
    Abort(Abort),
}

impl From<Reply> for Stop {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl From<Abort> for Stop {
    fn from(abort: Abort) -> Self {
        Self::Abort(abort)
    }
}
