//! The store's state as a command sees it while it is applied.
//!
//! Commands are plain functions of the state. They never wait: a key that is not in memory halts the command, and its
//! host runs it again from the start once the key is loaded.

use bytes::Bytes;

use super::Reply;
use crate::db::{self, Halt};
use crate::record::ValueType;
use crate::{Error, ErrorKind};

/// What kind of value a key has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Type {
    /// Bytes.
    #[default]
    String,
    /// Elements by position.
    List,
    /// Members, each once.
    Set,
    /// Members in the order of their scores.
    SortedSet,
    /// Fields with their values.
    Hash,
    /// Entries in the order of their IDs.
    Stream,
}

impl Type {
    /// All of them, at the place of their number in the store.
    pub const ALL: [Self; 6] = [
        Self::String,
        Self::List,
        Self::Set,
        Self::SortedSet,
        Self::Hash,
        Self::Stream,
    ];

    /// Its name, as TYPE answers it.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Hash => "hash",
            Self::Stream => "stream",
        }
    }

    /// The type that the store has for a value.
    ///
    /// # Errors
    /// `Newer`: this version does not know it.
    pub(crate) fn of(stored: ValueType) -> crate::Result<Self> {
        let known = Self::ALL.get(usize::from(stored.number())).copied();
        known.ok_or_else(|| {
            let detail = format!("its type has the number {}", stored.number());
            Error::new(ErrorKind::Newer, "reading a value", detail)
        })
    }

    /// How the store keeps it.
    pub(crate) fn stored(self) -> ValueType {
        const STORED: [ValueType; 6] = {
            let mut stored = [ValueType::BYTES; 6];
            let mut number = 0;
            while number < stored.len() {
                if let Some(of) = ValueType::new(number as u8) {
                    stored[number] = of;
                }
                number += 1;
            }
            stored
        };
        STORED[self as usize]
    }
}

/// The value of a live key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The value itself; that of a collection is packed.
    pub bytes: Bytes,
    /// What kind of value it is.
    pub of: Type,
    /// When the key expires, in milliseconds since the Unix epoch; 0 for never.
    pub deadline_ms: u64,
}

impl Value {
    /// A string.
    pub fn string(bytes: impl Into<Bytes>, deadline_ms: u64) -> Self {
        Self {
            bytes: bytes.into(),
            of: Type::String,
            deadline_ms,
        }
    }

    /// A value as the store has it.
    ///
    /// # Errors
    /// `Newer`: this version does not know its type.
    pub(crate) fn stored(bytes: Bytes, meta: db::Meta) -> Result<Self, Halt> {
        let Meta { of, deadline_ms } = Meta::stored(meta)?;
        Ok(Self {
            bytes,
            of,
            deadline_ms,
        })
    }

    /// What there is to know besides the bytes.
    pub fn meta(&self) -> Meta {
        Meta {
            of: self.of,
            deadline_ms: self.deadline_ms,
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
}

impl Meta {
    /// The same from the store.
    ///
    /// # Errors
    /// As [`Value::stored`].
    pub(crate) fn stored(meta: db::Meta) -> Result<Self, Halt> {
        Ok(Self {
            of: Type::of(meta.of)?,
            deadline_ms: meta.deadline_ms,
        })
    }

    /// As the store keeps it.
    pub(crate) fn to_store(self) -> db::Meta {
        db::Meta {
            of: self.of.stored(),
            deadline_ms: self.deadline_ms,
        }
    }
}

/// One range's state at one log entry. Reads see the writes made through the same state, so a command that names a key
/// twice sees its own first effect.
///
/// Every error is to be handed on: `?` does.
pub trait State {
    /// The entry's time, in milliseconds since the Unix epoch.
    fn now_ms(&self) -> u64;

    /// The entry's seed: the only source of randomness for a command.
    fn seed(&self) -> u64;

    /// The value of `key`, if the key is alive at [`State::now_ms`].
    ///
    /// # Errors
    /// It is not in memory, or the store has failed.
    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, Halt>;

    /// The type and the deadline of `key`, if the key is alive. Does not fetch a large value.
    ///
    /// # Errors
    /// As [`State::get`].
    fn meta(&mut self, key: &[u8]) -> Result<Option<Meta>, Halt>;

    /// Sets `key`.
    ///
    /// Read-only states need not implement this and the following.
    ///
    /// # Errors
    /// As [`State::get`].
    fn put(&mut self, key: &[u8], value: Value) -> Result<(), Halt> {
        let _ = (key, value);
        Err(only_reads().into())
    }

    /// Removes `key`; has no effect if it does not exist.
    ///
    /// # Errors
    /// As [`State::get`].
    fn delete(&mut self, key: &[u8]) -> Result<(), Halt> {
        let _ = key;
        Err(only_reads().into())
    }

    /// Removes every key.
    ///
    /// # Errors
    /// As [`State::get`].
    fn clear(&mut self) -> Result<(), Halt> {
        Err(only_reads().into())
    }
}

/// Why a command's function ended early: with a reply, an error mostly, or without one. A command that has written
/// something must not end with an error.
#[derive(Debug)]
pub enum Stop {
    /// This is the reply.
    Reply(Reply),
    /// It did not run to its end.
    Halt(Halt),
}

impl From<Reply> for Stop {
    fn from(reply: Reply) -> Self {
        Self::Reply(reply)
    }
}

impl From<Halt> for Stop {
    fn from(halt: Halt) -> Self {
        Self::Halt(halt)
    }
}

/// The error when a command that writes is given a read-only state.
pub(crate) fn only_reads() -> Error {
    Error::new(
        ErrorKind::Invalid,
        "reading",
        "a command that writes was not logged",
    )
}

/// The string at `key`.
///
/// # Errors
/// It has a value of another type: WRONGTYPE.
pub(super) fn string(key: &[u8], state: &mut dyn State) -> Result<Option<Value>, Stop> {
    of_type(key, Type::String, state)
}

/// The value of `key`, which has to be of this type.
///
/// # Errors
/// It is of another one: WRONGTYPE.
pub(super) fn of_type(key: &[u8], of: Type, state: &mut dyn State) -> Result<Option<Value>, Stop> {
    match state.get(key)? {
        Some(value) if value.of != of => Err(Reply::WRONG_TYPE.into()),
        value => Ok(value),
    }
}
