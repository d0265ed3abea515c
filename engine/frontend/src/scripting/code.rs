//! Finds the script or function that a command runs.

use std::sync::Arc;

use bytes::Bytes;
use trilith_lua::{Flags, Library, Program};
use trilith_redis::command::{Reply, parse_integer};

use super::invocation::LEADING_ARGS;
use crate::script_state::{CacheOrigin, LoadedLibraries, ScriptKind, Scripts};
use crate::{Host, Shared, error_reply};

pub(super) const FUNCTION_NOT_FOUND: Reply = Reply::error("ERR Function not found");
const NO_SCRIPT: Reply = Reply::error("NOSCRIPT No matching script. Please use EVAL.");

#[derive(Debug)]
pub(super) enum Code {
    Script(Arc<Program>),
    Function {
        library: Arc<Library>,
        index: usize,
        /// The version of the cluster map that the library is from; `None` if a transaction is about to load it.
        map_version: Option<u64>,
    },
}

impl Code {
    /// Resolves the code that a command runs, and its number of keys. Errors are checked in Redis's order.
    pub(super) async fn resolve<H: Host>(
        args: &[Bytes],
        staged: Option<&Arc<LoadedLibraries>>,
        shared: &Shared<H>,
        host: &H,
    ) -> Result<(Self, usize), Reply> {
        let scripts = &shared.scripts;
        if is_command(args, "fcall") {
            let function = match staged {
                Some(staged) => Self::function_in(staged, &args[1], None)?,
                None => {
                    let loaded = scripts.libraries.current(host).await;
                    Self::function_in(&loaded, &args[1], Some(loaded.version))?
                }
            };
            let keys = key_count(args, Reply::error("ERR Bad number of keys provided"))?;
            return Ok((function, keys));
        }
        let keys = key_count(args, Reply::NOT_AN_INTEGER)?;
        let program = match is_command(args, "evalsha") {
            true => scripts.cache.get(&args[1]).ok_or(NO_SCRIPT)?,
            false => scripts.cache.load::<H>(&args[1], CacheOrigin::Eval).await?,
        };
        Ok((Self::Script(program), keys))
    }

    pub(super) fn function_in(
        loaded: &LoadedLibraries,
        name: &[u8],
        map_version: Option<u64>,
    ) -> Result<Self, Reply> {
        let (library, index) = loaded.function(name).ok_or(FUNCTION_NOT_FOUND)?;
        Ok(Self::Function {
            library,
            index,
            map_version,
        })
    }

    /// The declared flags; `None` for a script without a shebang.
    pub(super) fn flags(&self) -> Option<Flags> {
        match self {
            Self::Script(program) => program.flags(),
            Self::Function { library, index, .. } => Some(library.functions()[*index].flags),
        }
    }

    pub(super) fn kind(&self) -> ScriptKind {
        match self {
            Self::Script(_) => ScriptKind::Script,
            Self::Function { .. } => ScriptKind::Function,
        }
    }
}

/// The flags of the code that EVAL, EVALSHA or FCALL would run, without compiling it. `None` if it is unknown or
/// invalid, or has no shebang.
pub fn declared_flags(
    args: &[Bytes],
    scripts: &Scripts,
    libraries: &LoadedLibraries,
) -> Option<Flags> {
    if is_command(args, "fcall") {
        Code::function_in(libraries, &args[1], None).ok()?.flags()
    } else if is_command(args, "evalsha") {
        scripts.cache.get(&args[1])?.flags()
    } else {
        trilith_lua::script_flags(&args[1]).ok()?
    }
}

/// Whether a request is the command `name`, or its read-only form.
fn is_command(args: &[Bytes], name: &str) -> bool {
    let start = args[0].get(..name.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
}

fn key_count(args: &[Bytes], not_an_integer: Reply) -> Result<usize, Reply> {
    let count = parse_integer(&args[2]).ok_or(not_an_integer)?;
    match usize::try_from(count) {
        Ok(count) if count <= args.len() - LEADING_ARGS => Ok(count),
        _ if count < 0 => Err(error_reply("Number of keys can't be negative")),
        _ => Err(error_reply(
            "Number of keys can't be greater than number of args",
        )),
    }
}
