//! Scripts for tests: lists of commands, which are exported as their text.

use std::pin::Pin;

use bytes::Bytes;

use super::super::{ImportResult, Service};
use super::*;
use trilith_redis::command::{Interrupt, Script, ScriptContext, Task};

/// A script that runs commands separated by `; `, and returns the last reply. `$` stands for the previous integer reply.
/// The pseudo-command `SLOW` makes the script slow, so that it needs its own thread.
struct TestScript {
    text: String,
    keys: Vec<Bytes>,
    process: TestRuntime,
}

/// Imports the scripts that other nodes forward.
pub(super) struct ScriptHost(pub(super) TestRuntime);

impl TestScript {
    fn new(text: &str, process: &TestRuntime) -> Arc<Self> {
        let lines = text.split("; ").filter(|line| *line != "SLOW");
        let first_key = |line| command(line).keys().next().cloned();
        Arc::new(Self {
            text: text.into(),
            keys: lines.take(1).filter_map(first_key).collect(),
            process: process.clone(),
        })
    }
}

impl std::fmt::Debug for TestScript {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl Script for TestScript {
    fn keys(&self) -> &[Bytes] {
        &self.keys
    }

    fn args(&self) -> Vec<Bytes> {
        vec![self.text.clone().into()]
    }

    fn run(&self, calls: &mut ScriptContext<'_, '_>) -> Result<Reply, Interrupt> {
        let mut reply = Reply::Null;
        for line in self.text.split("; ") {
            reply = match (line, &reply) {
                ("SLOW", _) if calls.has_own_thread() => continue,
                ("SLOW", _) => return Err(Interrupt::Slow),
                (_, Reply::Int(number)) => {
                    calls.call(&command(&line.replace('$', &number.to_string())))?
                }
                _ => calls.call(&command(line))?,
            };
        }
        Ok(reply)
    }

    fn spawn(&self, task: Pin<Box<dyn Task>>) {
        self.process.spawn(Work::Ring, task);
    }

    fn block_on(&self, scan: Pin<&mut dyn Future<Output = Reply>>) -> Option<Reply> {
        let reply = futures_lite::future::block_on(futures_lite::future::poll_once(scan));
        Some(reply.expect("a scan of memory does not wait"))
    }

    /// A script that contains `uncached` is exported as empty unless `with_code` is set.
    fn export(&self, with_code: bool) -> Bytes {
        let is_sent = with_code || !self.text.contains("uncached");
        Bytes::from(if is_sent { &self.text[..] } else { "" }.to_owned())
    }
}

impl Service for ScriptHost {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<ImportResult>>> {
        let imported = match str::from_utf8(&exported).unwrap() {
            "" => ImportResult::NeedsCode,
            text => ImportResult::Script(TestScript::new(text, &self.0)),
        };
        Box::pin(async { imported })
    }
}

pub(super) fn script(text: &str, process: &TestRuntime) -> Command {
    Command::script(TestScript::new(text, process))
}

impl Cluster {
    /// Creates a script that runs on the given machine.
    pub(super) fn script(&self, index: usize, text: &str) -> Command {
        script(text, &self.machines[index].process)
    }

    /// Parses a pipeline for the given machine: a [`request`] on each line, or a script if the line starts with `EVAL`.
    pub(super) fn pipeline(&self, index: usize, lines: &[&str]) -> Vec<Command> {
        let parse = |line: &&str| match line.strip_prefix("EVAL ") {
            Some(text) => self.script(index, text),
            None => request(line),
        };
        lines.iter().map(parse).collect()
    }

    /// Runs a [`pipeline`](Self::pipeline), and formats its replies.
    pub(super) fn run_pipeline(&self, index: usize, lines: &[&str]) -> Vec<String> {
        let replies = self.execute_batch(index, self.pipeline(index, lines));
        replies.iter().map(format_reply).collect()
    }

    pub(super) fn eval(&self, index: usize, text: &str) -> Reply {
        self.execute(index, self.script(index, text))
    }
}
