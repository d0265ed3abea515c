//! Opens and saves strings. The AOF records a change to a part of one without the rest of the value.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use trilith_store::abort::Abort;

use super::write::journal_deadline;
use super::{State, Stop, Value};
use crate::archive::aof::encode;
use crate::collection::{ByteString, Collection, Home, Type};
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

    /// When its key expires; 0 for never.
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

/// The whole string at `key`.
///
/// # Errors
/// It has a value of another type: WRONGTYPE.
#[inline]
pub(in crate::command) fn string(key: &[u8], state: &mut State<'_>) -> Result<Option<Value>, Stop> {
    match state.string_record(key)? {
        Some(value) if value.is_large => Ok(Some(state.assemble(state.home(key), value)?)),
        value => Ok(value),
    }
}

impl State<'_> {
    /// The record of the string at `key`, which may be a header.
    #[inline]
    pub(in crate::command) fn string_record(&mut self, key: &[u8]) -> Result<Option<Value>, Stop> {
        match self.get(key)? {
            Some(value) if value.of != Type::String => Err(Reply::WRONG_TYPE.into()),
            value => Ok(value),
        }
    }

    /// A handle of the string with this record.
    pub(in crate::command) fn string_of(
        &self,
        home: Home,
        value: Value,
    ) -> Result<ByteString, Abort> {
        let string = ByteString::open(self.unseeded_context(home), value.into_collection())?;
        self.allow_value(string.bytes());
        Ok(string)
    }

    /// The whole string with this record.
    pub(in crate::command) fn assemble(&self, home: Home, value: Value) -> Result<Value, Abort> {
        let deadline_ms = value.deadline_ms;
        let bytes = self.string_of(home, value)?.read(self, 0..usize::MAX)?;
        Ok(Value::string(bytes, deadline_ms))
    }

    /// Reads only the key's record.
    pub(in crate::command) fn open_string(&mut self, key: &[u8]) -> Result<OpenString, Stop> {
        let old = self.string_record(key)?;
        let record = old
            .clone()
            .unwrap_or_else(|| Value::string(Bytes::new(), 0));
        Ok(OpenString {
            string: self.string_of(self.home(key), record)?,
            old,
        })
    }

    /// Writes the nodes of a string, and returns the record for its key.
    fn write_string(
        &mut self,
        home: Home,
        string: ByteString,
        deadline_ms: u64,
    ) -> Result<Value, Abort> {
        let saved = string.save(&mut || self.new_id(home.range))?;
        let record = saved.record.expect("an empty string keeps its key");
        self.put_nodes(home, record.id().unwrap_or(0), saved.nodes);
        Ok(Value::of_record(Type::String, record, deadline_ms))
    }

    /// Chunks a value if it is a whole string of more than `max_bytes`. Returns the record for its key.
    #[inline]
    pub(super) fn chunk_beyond(
        &mut self,
        max_bytes: usize,
        home: Home,
        value: Value,
    ) -> Result<Value, Abort> {
        if value.bytes.len() <= max_bytes
            || !value.is_whole_string()
            || self.scope.bounds.semantics < METERED_SINCE
        {
            return Ok(value);
        }
        let mut string = ByteString::of(self.unseeded_context(home), value.bytes);
        string.chunk();
        self.write_string(home, string, value.deadline_ms)
    }

    /// Saves the changes that the command `words` has made to a string, if there are any.
    pub(in crate::command) fn save_string(
        &mut self,
        key: &[u8],
        open: OpenString,
        words: &[&[u8]],
    ) -> Result<(), Abort> {
        if !open.is_changed() {
            return Ok(());
        }
        let deadline_ms = open.deadline_ms();
        let new = self.write_string(self.home(key), open.string, deadline_ms)?;
        self.put_edited(key, open.old.as_ref(), new, words)
    }

    /// Replaces the string `old` by what the command `words` has made of it.
    pub(in crate::command) fn put_edited(
        &mut self,
        key: &[u8],
        old: Option<&Value>,
        new: Value,
        words: &[&[u8]],
    ) -> Result<(), Abort> {
        let (home, deadline_ms) = (self.home(key), new.deadline_ms);
        if deadline_ms != 0 && new.is_short_string() {
            return self.put(key, new);
        }
        let had_record = self.put_unjournaled(home, key, new)?;
        let outgrown = old.filter(|old| deadline_ms != 0 && old.is_short_string());
        let words_len: usize = words.iter().map(|word| word.len()).sum();
        self.journal(
            home,
            words_len + outgrown.map_or(0, |old| old.bytes.len()),
            |out| {
                if let Some(old) = outgrown {
                    encode::set(out, key, &old.bytes, 0);
                } else if old.is_none() && had_record {
                    // The key had expired, and a loader expires nothing before the end.
                    encode::del(out, key);
                }
                encode::command(out, words);
                if outgrown.is_some() {
                    journal_deadline(out, key, deadline_ms);
                }
            },
        );
        Ok(())
    }
}
