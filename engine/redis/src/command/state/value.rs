//! What commands get from the state, and how they end early.

use bytes::Bytes;

use crate::collection::{SHORT_STRING_BYTES, Stored, Type, detached_in, first_field_deadline};
use crate::command::Reply;
use trilith_store::abort::Abort;
use trilith_store::db;

/// The record of a live key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// A string, a packed collection, or the header of a value that has nodes.
    pub bytes: Bytes,
    /// What kind of value it is.
    pub of: Type,
    /// Whether the bytes are a header.
    pub is_large: bool,
    /// When the key expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
}

impl Value {
    /// A string.
    pub fn string(bytes: impl Into<Bytes>, deadline_ms: u64) -> Self {
        Self {
            bytes: bytes.into(),
            of: Type::String,
            is_large: false,
            deadline_ms,
        }
    }

    pub(in crate::command) fn of_record(
        of: Type,
        Stored { bytes, is_large }: Stored,
        deadline_ms: u64,
    ) -> Self {
        Self {
            bytes,
            of,
            is_large,
            deadline_ms,
        }
    }

    /// Whether the bytes are all of a string.
    pub fn is_whole_string(&self) -> bool {
        self.of == Type::String && !self.is_large
    }

    pub(super) fn is_short_string(&self) -> bool {
        self.is_whole_string() && self.bytes.len() <= SHORT_STRING_BYTES
    }

    #[inline]
    pub(super) fn needs_pruning(&self) -> bool {
        self.is_large && matches!(detached_in(&self.bytes), Some((_, true)))
    }

    /// When the first field expires, if it is a hash; 0 for never.
    #[inline]
    pub(in crate::command) fn field_deadline_ms(&self) -> u64 {
        match self.of {
            Type::Hash => first_field_deadline(&self.bytes, self.is_large),
            _ => 0,
        }
    }

    /// What the store keeps besides the bytes.
    #[inline]
    pub(in crate::command) fn meta(&self) -> db::Meta {
        let of = match self.field_deadline_ms() {
            0 => self.of.stored(self.is_large),
            _ => Type::expiring_hash(self.is_large),
        };
        db::Meta {
            value_type: of,
            deadline_ms: self.deadline_ms,
        }
    }

    /// The id of its nodes, if it has any.
    #[inline]
    pub(super) fn id(&self) -> Option<u64> {
        self.bytes
            .first_chunk()
            .filter(|_| self.is_large)
            .copied()
            .map(u64::from_le_bytes)
    }

    pub(in crate::command) fn stored(bytes: Bytes, meta: db::Meta) -> Result<Self, Abort> {
        let (of, is_large) = Type::of(meta.value_type)?;
        Ok(Self {
            bytes,
            of,
            is_large,
            deadline_ms: meta.deadline_ms,
        })
    }

    pub(in crate::command) fn into_collection(self) -> Stored {
        Stored {
            bytes: self.bytes,
            is_large: self.is_large,
        }
    }
}

/// What there is to know of a live key besides its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Meta {
    /// What kind of value it has.
    pub of: Type,
    /// When it expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
    /// Whether it is a hash whose fields have deadlines.
    pub has_field_deadlines: bool,
}

impl Meta {
    pub(super) fn stored(meta: db::Meta) -> Result<Self, Abort> {
        Ok(Self {
            of: Type::of(meta.value_type)?.0,
            has_field_deadlines: Type::has_field_deadlines(meta.value_type),
            deadline_ms: meta.deadline_ms,
        })
    }
}

/// Why a command's function ended early. What it has written is undone.
#[derive(Debug)]
pub enum Stop {
    /// This is the reply: an error, mostly.
    Reply(Reply),
    /// It did not run to its end.
    Halt(Abort),
}

impl From<Reply> for Stop {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl From<Abort> for Stop {
    fn from(halt: Abort) -> Self {
        Self::Halt(halt)
    }
}
