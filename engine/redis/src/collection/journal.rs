//! A handle's changes as commands for the AOF.
//!
//! The handles generate the journal, not the commands that use them. The AOF therefore has only a few kinds of command,
//! each on one slot, with random choices resolved.

use std::ops::Range;

use crate::archive::aof::encode;
use crate::frame::{bulk, header};

/// A variadic command is closed at this many arguments or bytes, which bounds what a reader has to buffer.
const MAX_ARGS: usize = 1024;
const MAX_BYTES: usize = 1 << 20;
/// The approximate RESP framing overhead of each argument.
const ARG_OVERHEAD_BYTES: usize = 16;

/// A buffer of RESP commands. Consecutive changes of one kind share a command, so that the key is not repeated.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal {
    encoded: Vec<u8>,
    /// The last command, if it can take more arguments.
    open: Option<Variadic>,
}

#[derive(Clone, Debug)]
struct Variadic {
    name: &'static str,
    /// The position of the RESP array header.
    header: Range<usize>,
    /// The argument count written in the header, without name and key.
    encoded_args: usize,
    args: usize,
    bytes: usize,
}

fn total_len(args: &[impl AsRef<[u8]>]) -> usize {
    args.iter().map(|arg| arg.as_ref().len()).sum()
}

impl Journal {
    /// Appends a whole command.
    pub(super) fn push(&mut self, args: &[impl AsRef<[u8]>]) {
        self.close();
        (self.encoded).reserve(total_len(args) + ARG_OVERHEAD_BYTES * (args.len() + 1));
        encode::command(&mut self.encoded, args);
    }

    /// Appends arguments to the last command if its name is `name` and it is not full; otherwise starts a new command.
    pub(super) fn extend(&mut self, name: &'static str, key: &[u8], args: &[&[u8]]) {
        let can_extend =
            |open: &Variadic| open.name == name && open.args < MAX_ARGS && open.bytes < MAX_BYTES;
        if !self.open.as_ref().is_some_and(can_extend) {
            self.close();
        }
        let (out, bytes) = (&mut self.encoded, total_len(args));
        let open = self.open.get_or_insert_with(|| {
            out.reserve(name.len() + key.len() + bytes + ARG_OVERHEAD_BYTES * (args.len() + 3));
            let start = out.len();
            header(out, b'*', 2 + args.len());
            let header = start..out.len();
            bulk(out, name.as_bytes());
            bulk(out, key);
            Variadic {
                name,
                header,
                encoded_args: args.len(),
                args: 0,
                bytes: 0,
            }
        });
        args.iter().for_each(|arg| bulk(out, arg));
        open.args += args.len();
        open.bytes += bytes;
    }

    /// Closes the last command, correcting its array header if arguments were added.
    #[inline]
    fn close(&mut self) {
        if let Some(open) = self.open.take()
            && open.args != open.encoded_args
        {
            let mut corrected = Vec::with_capacity(8);
            header(&mut corrected, b'*', 2 + open.args);
            self.encoded.splice(open.header, corrected);
        }
    }

    pub(super) fn finish(&mut self) -> Vec<u8> {
        self.close();
        std::mem::take(&mut self.encoded)
    }
}
