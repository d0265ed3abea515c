//! The scripts of simulated clients. They are Rust functions, because the Lua sandbox reads system clocks.
//!
//! A script is determined by its arguments, so that any node can rebuild it with [`from_args`]. They have the form of
//! `EVAL`: `EVAL program numkeys key.. behaviour argument..`.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::TestRuntime;
use super::apps::toggle_lock;
use super::machine::poll_now;
use super::named_enum::named_enum;
use super::workload::parse_line;
use trilith_cluster::ring::driver::{ImportResult, Service};
use trilith_redis::command::{Interrupt, Reply, Script, ScriptContext, Task};
use trilith_store::codec::{Decoder, put_bytes};
use trilith_store::{Runtime, Work};

/// The reply of a script that was [killed](Behaviour::Killed).
pub(super) const KILLED: Reply = Reply::error("ERR killed");

named_enum! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Program {
        /// Runs each argument as a command, and returns an array of the replies.
        Commands => "commands",
        /// Acquires or releases a lock: see [`toggle_lock`].
        Lock => "turn",
    }
}

named_enum! {
    /// Whether a script is interrupted halfway, and why.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) enum Behaviour {
        Quick => "quick",
        /// The script exceeds the time limit for running inline, and is rerun as a slow script in its own task.
        Slow => "slow",
        Killed => "killed",
    }
}

impl Behaviour {
    /// Returns the interrupt, if any. A script calls this halfway through.
    pub(super) fn maybe_interrupt(self, has_own_thread: bool) -> Result<(), Interrupt> {
        match self {
            Self::Slow if !has_own_thread => Err(Interrupt::Slow),
            Self::Killed => Err(Interrupt::Terminated(KILLED)),
            Self::Slow | Self::Quick => Ok(()),
        }
    }
}

/// Builds the request that runs a script.
pub(super) fn to_args(
    program: Program,
    keys: &[String],
    behaviour: Behaviour,
    script_args: &[String],
) -> Vec<Bytes> {
    let head = ["EVAL".into(), program.name().into(), keys.len().to_string()];
    let args = [&head, keys, &[behaviour.name().into()], script_args].concat();
    args.into_iter().map(Bytes::from).collect()
}

/// Builds a request's script for the node that runs in `process`. Returns `None` unless `args` came from [`to_args`].
pub(super) fn from_args(args: &[Bytes], process: &TestRuntime) -> Option<Arc<dyn Script>> {
    let text = |arg: &Bytes| String::from_utf8(arg.to_vec()).ok();
    let [_, program, key_count, rest @ ..] = args else {
        return None;
    };
    let (keys, rest) = rest.split_at_checked(text(key_count)?.parse().ok()?)?;
    let (behaviour, script_args) = rest.split_first()?;
    Some(Arc::new(Invocation {
        args: args.to_vec(),
        program: Program::from_name(&text(program)?)?,
        keys: keys.to_vec(),
        behaviour: Behaviour::from_name(&text(behaviour)?)?,
        script_args: script_args.iter().map(text).collect::<Option<_>>()?,
        process: process.clone(),
    }))
}

struct Invocation {
    args: Vec<Bytes>,
    program: Program,
    keys: Vec<Bytes>,
    behaviour: Behaviour,
    script_args: Vec<String>,
    process: TestRuntime,
}

impl Invocation {
    fn run_commands(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        let mut replies = Vec::new();
        for line in &self.script_args {
            replies.push(calls.call(&parse_line(line))?);
            if replies.len() == self.script_args.len().div_ceil(2) {
                self.behaviour.maybe_interrupt(calls.has_own_thread())?;
            }
        }
        Ok(Reply::Array(replies))
    }
}

impl fmt::Debug for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.args.fmt(f)
    }
}

impl Script for Invocation {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn args(&self) -> Vec<Bytes> {
        self.args.clone()
    }

    fn run(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        match self.program {
            Program::Commands => self.run_commands(calls),
            Program::Lock => toggle_lock(&self.script_args, self.behaviour, calls),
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
        (self.args.iter()).for_each(|arg| put_bytes(&mut exported, arg));
        exported.into()
    }
}

/// Runs the scripts that other nodes forward to the node in this process.
pub(super) struct ScriptHost(pub(super) TestRuntime);

impl Service for ScriptHost {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        let mut decoder = Decoder::new(&exported);
        let args = std::iter::from_fn(|| decoder.bytes()).map(|arg| exported.slice_ref(arg));
        let imported = match from_args(&args.collect::<Vec<_>>(), &self.0) {
            Some(script) => ImportResult::Script(script),
            None => ImportResult::Rejected(Reply::error("ERR unknown script")),
        };
        Box::pin(async { imported })
    }
}
