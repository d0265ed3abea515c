//! Finds the script or function that a command runs.

use std::sync::Arc;

use bytes::Bytes;
use trilith_lua::{Flags, Library, Program};
use trilith_redis::command::{Reply, parse_integer};

use super::invocation::HEAD_WORDS;
use crate::Host;
use crate::script_state::cache::SentBy;
use crate::script_state::libraries::Loaded;
use crate::script_state::running::Kind;
use crate::script_state::{Scripts, failed};
use crate::shared::Shared;

pub(super) const FUNCTION_NOT_FOUND: Reply = Reply::error("ERR Function not found");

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
    /// What a command runs, and its number of keys. Errors come in Redis's order.
    pub(super) async fn of<H: Host>(
        words: &[Bytes],
        staged: Option<&Arc<Loaded>>,
        shared: &Shared<H>,
        host: &H,
    ) -> Result<(Self, usize), Reply> {
        let is = |prefix| is_command(words, prefix);
        let scripts = &shared.scripts;
        if is("fcall") {
            let function = match staged {
                Some(staged) => Self::function_in(staged, &words[1], None)?,
                None => {
                    let loaded = scripts.libraries.current(host).await;
                    Self::function_in(&loaded, &words[1], Some(loaded.version))?
                }
            };
            let keys = key_count(words, Reply::error("ERR Bad number of keys provided"))?;
            return Ok((function, keys));
        }
        let keys = key_count(words, Reply::NOT_AN_INTEGER)?;
        let program = match is("evalsha") {
            true => scripts.cache.get(&words[1]),
            false => Some(scripts.cache.load::<H>(&words[1], SentBy::Eval).await?),
        };
        let program = program.ok_or(Reply::error(
            "NOSCRIPT No matching script. Please use EVAL.",
        ))?;
        Ok((Self::Script(program), keys))
    }

    pub(super) fn function_in(
        loaded: &Loaded,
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

    /// `None` for a script without a shebang.
    pub(super) fn flags(&self) -> Option<Flags> {
        match self {
            Self::Script(program) => program.flags(),
            Self::Function { library, index, .. } => Some(library.functions()[*index].flags),
        }
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Script(_) => Kind::Script,
            Self::Function { .. } => Kind::Function,
        }
    }
}

/// The flags of the code that EVAL, EVALSHA or FCALL would run, without compiling it. `None` if it is unknown or
/// invalid, or has no shebang.
pub fn declared_flags(words: &[Bytes], scripts: &Scripts, libraries: &Loaded) -> Option<Flags> {
    if is_command(words, "fcall") {
        Code::function_in(libraries, &words[1], None).ok()?.flags()
    } else if is_command(words, "evalsha") {
        scripts.cache.get(&words[1])?.flags()
    } else {
        trilith_lua::script_flags(&words[1]).ok()?
    }
}

/// Whether a request is the command `name`, or its read-only form.
fn is_command(words: &[Bytes], name: &str) -> bool {
    let start = words[0].get(..name.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
}

fn key_count(words: &[Bytes], no_number: Reply) -> Result<usize, Reply> {
    let count = parse_integer(&words[2]).ok_or(no_number)?;
    match usize::try_from(count) {
        Ok(count) if count <= words.len() - HEAD_WORDS => Ok(count),
        _ if count < 0 => Err(failed("Number of keys can't be negative")),
        _ => Err(failed(
            "Number of keys can't be greater than number of args",
        )),
    }
}
