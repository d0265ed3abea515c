//! A handle's changes as commands for the AOF.

use crate::archive::aof::encode;

/// A variadic command ends once it has this many arguments or bytes, which bounds what a reader has to buffer.
const ARGUMENTS_MAX: usize = 1024;
const BYTES_MAX: usize = 1 << 20;

/// Commands in RESP. Consecutive changes of one kind share a command, so that the key is not repeated for each.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    encoded: Vec<u8>,
    /// The name of the variadic command that is not encoded yet.
    name: &'static str,
    /// Its arguments, one after another, and where each ends.
    arguments: Vec<u8>,
    ends: Vec<usize>,
}

impl Journal {
    /// Appends a whole command.
    pub(super) fn push(&mut self, key: &[u8], words: &[impl AsRef<[u8]>]) {
        self.flush(key);
        encode::command(&mut self.encoded, words);
    }

    /// Appends arguments to the last command if that is `name`, and to a new one otherwise.
    pub(super) fn extend(&mut self, name: &'static str, key: &[u8], arguments: &[&[u8]]) {
        if name != self.name
            || self.ends.len() >= ARGUMENTS_MAX
            || self.arguments.len() >= BYTES_MAX
        {
            self.flush(key);
            self.name = name;
        }
        for argument in arguments {
            self.arguments.extend_from_slice(argument);
            self.ends.push(self.arguments.len());
        }
    }

    fn flush(&mut self, key: &[u8]) {
        if self.ends.is_empty() {
            return;
        }
        let mut words = Vec::with_capacity(2 + self.ends.len());
        words.extend([self.name.as_bytes(), key]);
        let mut start = 0;
        for end in self.ends.drain(..) {
            words.push(&self.arguments[start..end]);
            start = end;
        }
        self.encoded
            .reserve(key.len() + self.arguments.len() + 16 * words.len());
        encode::command(&mut self.encoded, &words);
        self.arguments.clear();
    }

    pub(super) fn finish(mut self, key: &[u8]) -> Vec<u8> {
        self.flush(key);
        self.encoded
    }
}
