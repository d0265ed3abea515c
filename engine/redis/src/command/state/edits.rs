//! Changes to a part of a string, which the AOF records without the rest of the value.

use super::write::journal_deadline;
use super::{State, Value};
use crate::archive::aof::encode;
use trilith_store::halt::Halt;

/// A string of up to this length that has a deadline is always archived whole, so a loader may drop it as soon as it
/// sees that the deadline has passed. It must keep longer ones to the end, as a later command may extend the deadline.
pub const SHORT_STRING_BYTES: usize = 1024;

impl State<'_> {
    /// A copy of a string to be edited, padded with zeros to at least `len` bytes.
    pub(in crate::command) fn copy_string(
        &self,
        old: Option<&Value>,
        len: usize,
    ) -> Result<Vec<u8>, Halt> {
        let old = Value::bytes_of(old);
        let len = len.max(old.len());
        self.reserve(len)?;
        let mut copy = Vec::with_capacity(len);
        copy.extend_from_slice(old);
        copy.resize(len, 0);
        Ok(copy)
    }

    /// Replaces the string `old` by what the command `words` has made of it, and keeps its deadline.
    pub(in crate::command) fn put_edited(
        &mut self,
        key: &[u8],
        old: Option<&Value>,
        new: Vec<u8>,
        words: &[&[u8]],
    ) -> Result<(), Halt> {
        let deadline_ms = old.map_or(0, |old| old.deadline_ms);
        let new = Value::string(new, deadline_ms);
        if deadline_ms != 0 && new.bytes.len() <= SHORT_STRING_BYTES {
            return self.put(key, new);
        }
        let home = self.home(key);
        let had_record = self.put_unjournaled(home, key, new)?;
        let base = Value::bytes_of(old);
        let outgrows = deadline_ms != 0 && base.len() <= SHORT_STRING_BYTES;
        let words_len: usize = words.iter().map(|word| word.len()).sum();
        let base_len = if outgrows { base.len() } else { 0 };
        self.journal(home, words_len + base_len, |out| {
            if outgrows {
                encode::set(out, key, base, 0);
            } else if old.is_none() && had_record {
                // The key had expired, and a loader expires nothing before the end.
                encode::del(out, key);
            }
            encode::command(out, words);
            if outgrows {
                journal_deadline(out, key, deadline_ms);
            }
        });
        Ok(())
    }
}
