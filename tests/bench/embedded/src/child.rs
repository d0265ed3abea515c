//! Runs each engine in its own process, so that memory, bytes written and background threads are counted separately. The
//! parent sends the workloads as lines of JSON.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use serde::{Deserialize, Serialize};
use trilith_server::tools::bench::command::clear_dir;
use trilith_server::tools::bench::driver::{RunLimits, Session, Settings};
use trilith_server::tools::bench::{PhaseReport, Target, TargetOptions, Workload};

use crate::engines::Engine;
use crate::error_text;

/// The configuration that a child process reads from its first line of input.
#[derive(Clone, Serialize, Deserialize)]
pub struct Setup {
    pub engine: Engine,
    pub directory: PathBuf,
    pub options: TargetOptions,
    pub settings: Settings,
}

/// A request to run a workload: one line of input after the setup. The reply is also one line.
#[derive(Serialize, Deserialize)]
struct Request {
    workload: Workload,
    limits: RunLimits,
}

/// The parent's handle to a child process that runs one engine.
pub struct EngineProcess {
    pub engine: Engine,
    child: Child,
    requests: Option<ChildStdin>,
    replies: BufReader<ChildStdout>,
}

impl EngineProcess {
    pub fn start(setup: &Setup) -> Result<Self, String> {
        let cannot_start = |error: std::io::Error| format!("starting {}: {error}", setup.engine);
        let mut child = Command::new(std::env::current_exe().map_err(cannot_start)?)
            .arg("engine")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map_err(cannot_start)?;
        let (requests, replies) = (child.stdin.take(), child.stdout.take());
        let mut process = Self {
            engine: setup.engine,
            child,
            requests,
            replies: BufReader::new(replies.ok_or("the child has no output")?),
        };
        process.send(setup)?;
        Ok(process)
    }

    pub fn run(&mut self, workload: Workload, limits: RunLimits) -> Result<PhaseReport, String> {
        self.send(&Request { workload, limits })?;
        let mut line = String::new();
        self.replies.read_line(&mut line).map_err(error_text)?;
        let reply: Result<PhaseReport, String> = serde_json::from_str(&line)
            .map_err(|error| format!("{} died in {workload}: {error}", self.engine))?;
        reply.map_err(|error| format!("{} in {workload}: {error}", self.engine))
    }

    fn send(&mut self, message: &impl Serialize) -> Result<(), String> {
        let line = serde_json::to_string(message).map_err(error_text)?;
        let requests = self
            .requests
            .as_mut()
            .ok_or("the child's input is closed")?;
        writeln!(requests, "{line}").map_err(|error| format!("{}: {error}", self.engine))
    }
}

impl Drop for EngineProcess {
    fn drop(&mut self) {
        // At the end of its input, the child closes its store and exits.
        self.requests = None;
        let _ = self.child.wait();
    }
}

pub fn serve() -> Result<(), String> {
    let mut lines = std::io::stdin().lines();
    let first = lines
        .next()
        .ok_or("there is no setup")?
        .map_err(error_text)?;
    let setup: Setup = serde_json::from_str(&first).map_err(error_text)?;
    let session = Session::new(setup.settings.clone())?;
    let mut store = EngineRunner {
        setup: &setup,
        session: &session,
        target: None,
        is_filled: false,
    };
    for line in lines {
        let line = line.map_err(error_text)?;
        let request: Request = serde_json::from_str(&line).map_err(error_text)?;
        let reply = store.handle(&request);
        let reply = serde_json::to_string(&reply).map_err(error_text)?;
        println!("{reply}");
    }
    Ok(())
}

struct EngineRunner<'a> {
    setup: &'a Setup,
    session: &'a Session,
    target: Option<Box<dyn Target>>,
    is_filled: bool,
}

impl EngineRunner<'_> {
    fn handle(&mut self, request: &Request) -> Result<PhaseReport, String> {
        // An engine that cannot read needs no prefill.
        if !request.workload.is_fill() && !self.is_filled && self.setup.engine.can_read() {
            self.run(Workload::FillRandom, &request.limits)?;
        }
        let report = self.run(request.workload, &request.limits)?;
        self.is_filled = request.workload != Workload::DeleteRandom;
        Ok(report)
    }

    fn run(&mut self, workload: Workload, limits: &RunLimits) -> Result<PhaseReport, String> {
        let directory: &Path = &self.setup.directory;
        if workload.is_fill() || self.target.is_none() {
            self.target = None;
            clear_dir(directory)?;
        }
        let target = match &mut self.target {
            Some(target) => target,
            none => none.insert(self.setup.engine.open(directory, &self.setup.options)?),
        };
        self.session
            .run(&**target, directory, workload, limits, &mut |_| ())
    }
}
