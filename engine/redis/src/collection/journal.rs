//! A handle's changes as commands for the AOF.
//!
//! Handles generate these, not the commands that use the handles. The AOF then has few kinds of commands, each on one
//! slot, with random choices resolved.

use std::ops::Range;

use crate::archive::aof::encode;
use crate::frame::{bulk, header};

/// A variadic command ends once it has this many arguments or bytes, which bounds what a reader has to buffer.
const ARGUMENTS_MAX: usize = 1024;
const BYTES_MAX: usize = 1 << 20;
/// About what a word takes in RESP besides its bytes.
const WORD_BYTES: usize = 16;

/// Commands in RESP. Consecutive changes of one kind share a command, so that the key is not repeated for each.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    encoded: Vec<u8>,
    /// The last command, if it can take more arguments.
    open: Option<Variadic>,
}

#[derive(Clone, Debug)]
struct Variadic {
    name: &'static str,
    /// Where its header lies, and the number of arguments that the header has.
    header: Range<usize>,
    announced: usize,
    arguments: usize,
    bytes: usize,
}

fn len_of(words: &[impl AsRef<[u8]>]) -> usize {
    words.iter().map(|word| word.as_ref().len()).sum()
}

impl Journal {
    /// Appends a whole command.
    pub(super) fn push(&mut self, words: &[impl AsRef<[u8]>]) {
        self.close();
        (self.encoded).reserve(len_of(words) + WORD_BYTES * (words.len() + 1));
        encode::command(&mut self.encoded, words);
    }

    /// Appends arguments to the last command if that is `name`, and to a new one otherwise.
    pub(super) fn extend(&mut self, name: &'static str, key: &[u8], arguments: &[&[u8]]) {
        let has_room = |open: &Variadic| {
            open.name == name && open.arguments < ARGUMENTS_MAX && open.bytes < BYTES_MAX
        };
        if !self.open.as_ref().is_some_and(has_room) {
            self.close();
        }
        let (out, bytes) = (&mut self.encoded, len_of(arguments));
        let open = self.open.get_or_insert_with(|| {
            out.reserve(name.len() + key.len() + bytes + WORD_BYTES * (arguments.len() + 3));
            let start = out.len();
            header(out, b'*', 2 + arguments.len());
            let header = start..out.len();
            bulk(out, name.as_bytes());
            bulk(out, key);
            Variadic {
                name,
                header,
                announced: arguments.len(),
                arguments: 0,
                bytes: 0,
            }
        });
        arguments.iter().for_each(|argument| bulk(out, argument));
        open.arguments += arguments.len();
        open.bytes += bytes;
    }

    /// Corrects the header of the last command if it has got more arguments.
    #[inline]
    fn close(&mut self) {
        if let Some(open) = self.open.take()
            && open.arguments != open.announced
        {
            let mut corrected = Vec::with_capacity(8);
            header(&mut corrected, b'*', 2 + open.arguments);
            self.encoded.splice(open.header, corrected);
        }
    }

    pub(super) fn finish(&mut self) -> Vec<u8> {
        self.close();
        std::mem::take(&mut self.encoded)
    }
}
