//! A script, as EVAL and SCRIPT LOAD take it.

use bytes::Bytes;
use sha1::{Digest, Sha1};
use trilith_redis::command::Reply;

use super::convert::push_strings;
use super::stack::Stack;
use super::vm::{self, ChunkId, Kept};
use super::{Flags, Host, Limits, Stopped, refusal, shebang};

/// The SHA-1 of `bytes` in lower-case hexadecimal: the name of a script.
pub fn sha1_hex(bytes: &[u8]) -> String {
    let digits = Sha1::digest(bytes)
        .into_iter()
        .flat_map(|byte| [byte >> 4, byte & 15]);
    digits
        .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)]))
        .collect()
}

/// A script that compiles.
#[derive(Debug)]
pub struct Program {
    id: ChunkId,
    sha: String,
    body: Bytes,
    flags: Option<Flags>,
}

impl Program {
    /// Checks a script. Takes up to half a second of processor time.
    ///
    /// # Errors
    /// The reply for a wrong shebang or a syntax error.
    pub fn compile(body: &[u8]) -> Result<Self, Reply> {
        let program = Self {
            flags: shebang::script_flags(body)?,
            id: ChunkId::new(),
            sha: sha1_hex(body),
            body: Bytes::copy_from_slice(body),
        };
        vm::enter(None, &Limits::loading(), |stack| program.push(stack)).map_err(|_| {
            refusal("Error compiling script (new function): time or memory limit exceeded")
        })??;
        Ok(program)
    }

    /// Its name for EVALSHA.
    pub fn sha(&self) -> &str {
        &self.sha
    }

    /// Its text.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// The flags of its shebang, if it has one.
    pub fn flags(&self) -> Option<Flags> {
        self.flags
    }

    /// Runs it on this thread. An error of the script itself is an error reply.
    ///
    /// # Errors
    /// The host or a limit ended it.
    pub fn run(
        &self,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
        limits: &Limits<'_>,
    ) -> Result<Reply, Stopped> {
        let (Ok(reply) | Err(reply)) = vm::enter(Some(host), limits, |stack| {
            Kept::Globals.push(stack);
            let globals = stack.top();
            self.push(stack)?;
            let inputs = [("KEYS", keys), ("ARGV", arguments)];
            for (name, strings) in inputs {
                push_strings(stack, strings);
                stack.set_field(globals, name);
            }
            let reply = vm::call(stack, 0, &self.sha);
            stack.set_top(globals);
            // A function of another user may run next, with the same globals.
            for (name, _) in inputs {
                stack.push_nil();
                stack.set_field(globals, name);
            }
            Ok(reply)
        })?;
        Ok(reply)
    }

    fn push(&self, stack: &Stack<'_>) -> Result<(), Reply> {
        self.id.push(stack, || {
            vm::compile(
                stack,
                shebang::source(&self.body),
                "@user_script",
                "script (new function)",
            )
        })
    }
}
