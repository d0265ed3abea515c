//! The scripts of simulated clients. They are Rust functions, because the Lua sandbox reads system clocks.
//!
//! A script is determined by its words, so that any node can rebuild it with [`from_words`]. The words have the form of
//! `EVAL`: `EVAL program numkeys key.. course argument..`.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::TestRuntime;
use super::apps::take_turn;
use super::machine::poll_now;
use super::named_enum::named_enum;
use super::workload::parse_line;
use trilith_cluster::ring::driver::{ImportResult, Service};
use trilith_redis::command::{Interrupt, Reply, Script, ScriptContext, Task};
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::{Runtime, Work};

/// The reply of a script that was [killed](Course::Killed).
pub(super) const KILLED: Reply = Reply::error("ERR killed");

named_enum! {
    /// The code of a script.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Program {
        /// Runs each argument as a command, and returns an array of the replies.
        Commands => "commands",
        /// Acquires or releases a lock: see [`take_turn`].
        Turn => "turn",
    }
}

named_enum! {
    /// What happens to a script halfway.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Course {
        Quick => "quick",
        /// It exceeds the time limit of a batch, and starts again on its own.
        Slow => "slow",
        Killed => "killed",
    }
}

impl Course {
    /// Called by a script halfway.
    pub(super) fn proceed(self, may_take_long: bool) -> Result<(), Interrupt> {
        match self {
            Self::Slow if !may_take_long => Err(Interrupt::Slow),
            Self::Killed => Err(Interrupt::Terminated(KILLED)),
            Self::Slow | Self::Quick => Ok(()),
        }
    }
}

/// The request that runs a script.
pub(super) fn to_words(
    program: Program,
    keys: &[String],
    course: Course,
    arguments: &[String],
) -> Vec<Bytes> {
    let head = ["EVAL".into(), program.name().into(), keys.len().to_string()];
    let words = [&head, keys, &[course.name().into()], arguments].concat();
    words.into_iter().map(Bytes::from).collect()
}

/// The script for a request, on the node that runs in `process`. `None` unless the words come from [`to_words`].
pub(super) fn from_words(words: &[Bytes], process: &TestRuntime) -> Option<Arc<dyn Script>> {
    let text = |word: &Bytes| String::from_utf8(word.to_vec()).ok();
    let [_, program, key_count, rest @ ..] = words else {
        return None;
    };
    let (keys, rest) = rest.split_at_checked(text(key_count)?.parse().ok()?)?;
    let (course, arguments) = rest.split_first()?;
    Some(Arc::new(Invocation {
        words: words.to_vec(),
        program: Program::ALL.into_iter().find(|one| one.name() == program)?,
        keys: keys.to_vec(),
        course: Course::ALL.into_iter().find(|one| one.name() == course)?,
        arguments: arguments.iter().map(text).collect::<Option<_>>()?,
        process: process.clone(),
    }))
}

struct Invocation {
    words: Vec<Bytes>,
    program: Program,
    keys: Vec<Bytes>,
    course: Course,
    arguments: Vec<String>,
    process: TestRuntime,
}

impl Invocation {
    fn run_commands(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        let mut replies = Vec::new();
        for line in &self.arguments {
            replies.push(calls.call(&parse_line(line))?);
            if replies.len() == self.arguments.len().div_ceil(2) {
                self.course.proceed(calls.has_own_thread())?;
            }
        }
        Ok(Reply::Array(replies))
    }
}

impl fmt::Debug for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.words.fmt(f)
    }
}

impl Script for Invocation {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn args(&self) -> Vec<Bytes> {
        self.words.clone()
    }

    fn run(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        match self.program {
            Program::Commands => self.run_commands(calls),
            Program::Turn => take_turn(&self.arguments, self.course, calls),
        }
    }

    fn spawn(&self, task: Pin<Box<dyn Task>>) {
        self.process.spawn(Work::Ring, task);
    }

    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply> {
        poll_now(scan)
    }

    fn export(&self, _with_code: bool) -> Bytes {
        let mut exported = Vec::new();
        (self.words.iter()).for_each(|word| put_bytes(&mut exported, word));
        exported.into()
    }
}

/// Runs the scripts that other nodes forward to the node in this process.
pub(super) struct ScriptHost(pub(super) TestRuntime);

impl Service for ScriptHost {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        let mut from = Decoder::new(&exported);
        let words = std::iter::from_fn(|| from.bytes()).map(|word| exported.slice_ref(word));
        let imported = match from_words(&words.collect::<Vec<_>>(), &self.0) {
            Some(script) => ImportResult::Script(script),
            None => ImportResult::Rejected(Reply::error("ERR unknown script")),
        };
        Box::pin(async { imported })
    }
}
