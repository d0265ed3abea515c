//! Opens and saves strings. The AOF records a partial edit without the rest of the value.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::write::journal_deadline;
use super::{State, Stop, Value};
use crate::archive::aof::encode;
use crate::collection::{ByteString, Collection, Namespace, Type};
use crate::command::{METERED_SINCE, Reply};

/// A string that a command reads or changes in parts. It is empty if its key does not exist.
pub(in crate::command) struct OpenString {
    string: ByteString,
    /// The key's record.
    old: Option<Value>,
}

impl OpenString {
    pub fn exists(&self) -> bool {
        self.old.is_some()
    }

    /// The key's deadline; 0 for never.
    pub fn deadline_ms(&self) -> u64 {
        self.old.as_ref().map_or(0, |old| old.deadline_ms)
    }

    pub fn into_inner(self) -> ByteString {
        self.string
    }
}

impl Deref for OpenString {
    type Target = ByteString;

    fn deref(&self) -> &ByteString {
        &self.string
    }
}

impl DerefMut for OpenString {
    fn deref_mut(&mut self) -> &mut ByteString {
        &mut self.string
    }
}

/// Reads the whole string at `key`.
///
/// # Errors
/// WRONGTYPE, if the key holds another type.
#[inline]
pub(in crate::command) fn string(key: &[u8], state: &mut State<'_>) -> Result<Option<Value>, Stop> {
    match state.string_record(key)? {
        Some(value) if value.is_large => Ok(Some(state.assemble(state.namespace(key), value)?)),
        value => Ok(value),
    }
}

impl State<'_> {
    /// The record of the string at `key`, which may be a header.
    #[inline]
    pub(in crate::command) fn string_record(&mut self, key: &[u8]) -> Result<Option<Value>, Stop> {
        match self.get(key)? {
            Some(value) if value.kind != Type::String => Err(Reply::WRONG_TYPE.into()),
            value => Ok(value),
        }
    }

    /// Opens a handle to the string whose record is `value`.
    pub(in crate::command) fn string_of(
        &self,
        namespace: Namespace,
        value: Value,
    ) -> Result<ByteString, Abort> {
        let string = ByteString::open(self.unseeded_context(namespace), value.into_stored())?;
        self.raise_limit_for_value(string.bytes());
        Ok(string)
    }

    /// Reads the whole string whose record is `value`.
    pub(in crate::command) fn assemble(
        &self,
        namespace: Namespace,
        value: Value,
    ) -> Result<Value, Abort> {
        let deadline_ms = value.deadline_ms;
        let string = self.string_of(namespace, value)?;
        let bytes = string.read(self, 0..usize::MAX)?;
        Ok(Value::string(bytes, deadline_ms))
    }

    /// Opens a string, reading only the key's record.
    pub(in crate::command) fn open_string(&mut self, key: &[u8]) -> Result<OpenString, Stop> {
        let old = self.string_record(key)?;
        let record = old
            .clone()
            .unwrap_or_else(|| Value::string(Bytes::new(), 0));
        Ok(OpenString {
            string: self.string_of(self.namespace(key), record)?,
            old,
        })
    }

    /// Writes the chunks of a string, and returns the record for its key.
    fn write_string(
        &mut self,
        namespace: Namespace,
        string: ByteString,
        deadline_ms: u64,
    ) -> Result<Value, Abort> {
        let saved = string.save(&mut || self.new_id(namespace.range))?;
        let record = saved.record.expect("an empty string keeps its key");
        self.put_chunks(namespace, record.id().unwrap_or(0), saved.chunks);
        Ok(Value::from_record(Type::String, record, deadline_ms))
    }

    /// Splits an unchunked string into chunks if it is longer than `max_bytes`. Returns the record for its key.
    #[inline]
    pub(super) fn chunk_if_longer(
        &mut self,
        max_bytes: usize,
        namespace: Namespace,
        value: Value,
    ) -> Result<Value, Abort> {
        if value.bytes.len() <= max_bytes
            || !value.is_whole_string()
            || self.scope.params.semantics < METERED_SINCE
        {
            return Ok(value);
        }
        let mut string = ByteString::from_bytes(self.unseeded_context(namespace), value.bytes);
        string.split_into_extents();
        self.write_string(namespace, string, value.deadline_ms)
    }

    /// Saves any changes that the command `args` has made to a string.
    pub(in crate::command) fn save_string(
        &mut self,
        key: &[u8],
        open: OpenString,
        args: &[&[u8]],
    ) -> Result<(), Abort> {
        if !open.is_changed() {
            return Ok(());
        }
        let deadline_ms = open.deadline_ms();
        let new = self.write_string(self.namespace(key), open.string, deadline_ms)?;
        self.put_edited(key, open.old.as_ref(), new, args)
    }

    /// Replaces the string `old` with `new`, the result of the command `args`.
    pub(in crate::command) fn put_edited(
        &mut self,
        key: &[u8],
        old: Option<&Value>,
        new: Value,
        args: &[&[u8]],
    ) -> Result<(), Abort> {
        let (namespace, deadline_ms) = (self.namespace(key), new.deadline_ms);
        if deadline_ms != 0 && new.is_short_string() {
            return self.put(key, new);
        }
        let had_record = self.put_unjournaled(namespace, key, new)?;
        let outgrown = old.filter(|old| deadline_ms != 0 && old.is_short_string());
        let args_len: usize = args.iter().map(|arg| arg.len()).sum();
        let len = args_len + outgrown.map_or(0, |old| old.bytes.len());
        self.journal(namespace, len, |out| {
            if let Some(old) = outgrown {
                encode::set(out, key, &old.bytes, 0);
            } else if old.is_none() && had_record {
                // The key had expired, but an AOF loader expires no keys until it has finished.
                encode::del(out, key);
            }
            encode::command(out, args);
            if outgrown.is_some() {
                journal_deadline(out, key, deadline_ms);
            }
        });
        Ok(())
    }
}
