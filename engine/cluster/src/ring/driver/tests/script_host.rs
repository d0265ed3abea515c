//! Scripts for tests: lists of commands, which are exported as their text.

use std::pin::Pin;

use bytes::Bytes;

use super::super::{Imported, Service};
use super::*;
use trilith_redis::command::{Interrupt, Script, ScriptContext, Task};

/// Runs commands that are separated by `; `, and returns the last reply. The word `$` stands for the reply before. The
/// line `SLOW` needs a thread of its own.
struct Lines {
    text: String,
    keys: Vec<Bytes>,
    process: TestRuntime,
}

/// Runs other nodes' scripts.
pub(super) struct Host(pub(super) TestRuntime);

impl Lines {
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

impl std::fmt::Debug for Lines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl Script for Lines {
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

    /// Without its code, it is empty.
    fn export(&self, with_code: bool) -> Bytes {
        let is_sent = with_code || !self.text.contains("uncached");
        Bytes::from(if is_sent { &self.text[..] } else { "" }.to_owned())
    }
}

impl Service for Host {
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<Imported>>> {
        let imported = match str::from_utf8(&exported).unwrap() {
            "" => Imported::NeedsCode,
            text => Imported::Script(Lines::new(text, &self.0)),
        };
        Box::pin(async { imported })
    }
}

pub(super) fn script(text: &str, process: &TestRuntime) -> Command {
    Command::script(Lines::new(text, process))
}

impl Cluster {
    /// A script for a client of a machine.
    pub(super) fn script(&self, place: usize, text: &str) -> Command {
        script(text, &self.machines[place].process)
    }

    pub(super) fn eval(&self, place: usize, text: &str) -> Reply {
        self.execute(place, self.script(place, text))
    }
}
