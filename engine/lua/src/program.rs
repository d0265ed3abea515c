//! Scripts, as passed to `EVAL` and `SCRIPT LOAD`.

use bytes::Bytes;
use sha1::{Digest, Sha1};
use trilith_redis::command::Reply;

use super::convert::push_strings;
use super::stack::Stack;
use super::vm::{self, ChunkId, RegistrySlot};
use super::{Flags, Host, Limits, StopReason, error_reply, shebang};

/// Returns the SHA-1 digest of `bytes` in lower-case hexadecimal, which identifies a script.
pub fn sha1_hex(bytes: &[u8]) -> String {
    let digit = |value: u8| char::from(b"0123456789abcdef"[usize::from(value)]);
    let digits = |byte: u8| [digit(byte >> 4), digit(byte & 15)];
    Sha1::digest(bytes).into_iter().flat_map(digits).collect()
}

/// A script that has compiled successfully.
#[derive(Debug)]
pub struct Program {
    id: ChunkId,
    sha: String,
    body: Bytes,
    flags: Option<Flags>,
}

impl Program {
    /// Compiles and validates a script. Uses up to half a second of CPU time.
    ///
    /// # Errors
    /// Returns the error reply for an invalid shebang or a syntax error.
    pub fn compile(body: &[u8]) -> Result<Self, Reply> {
        let program = Self {
            flags: shebang::script_flags(body)?,
            id: ChunkId::new(),
            sha: sha1_hex(body),
            body: Bytes::copy_from_slice(body),
        };
        vm::enter(None, &Limits::for_loading(), |stack| program.push(stack)).map_err(|_| {
            error_reply("Error compiling script (new function): time or memory limit exceeded")
        })??;
        Ok(program)
    }

    /// The SHA-1 digest used in `EVALSHA`.
    pub fn sha(&self) -> &str {
        &self.sha
    }

    /// The source code, including any shebang.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// The flags declared in the shebang, or `None` if the script has no shebang.
    pub fn flags(&self) -> Option<Flags> {
        self.flags
    }

    /// Runs the script on the current thread. An error raised by the script is returned as an error reply.
    ///
    /// # Errors
    /// Fails if the host or a limit stopped the script.
    pub fn run(
        &self,
        keys: &[Bytes],
        arguments: &[Bytes],
        host: &mut dyn Host,
        limits: &Limits<'_>,
    ) -> Result<Reply, StopReason> {
        let (Ok(reply) | Err(reply)) = vm::enter(Some(host), limits, |stack| {
            RegistrySlot::Globals.push(stack);
            let globals = stack.top();
            self.push(stack)?;
            let inputs = [("KEYS", keys), ("ARGV", arguments)];
            for (name, strings) in inputs {
                push_strings(stack, strings);
                stack.set_field(globals, name);
            }
            let reply = vm::call(stack, 0, &self.sha);
            stack.set_top(globals);
            // Clear `KEYS` and `ARGV`, because another user's function may run next with the same globals.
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
            let source = shebang::source(&self.body);
            vm::compile(stack, source, "@user_script", "script (new function)")
        })
    }
}
