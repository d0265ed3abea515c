//! A whole cluster on this machine: one process a node, as long as this one runs.

use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::process::Command;
use std::time::{Duration, Instant};

use trilith::command::Reply;
use trilith::ring::Mode;

use super::args::StartArgs;
use super::children::{Process, Stopped};
use super::client::{Client, Patience};
use super::plan::{Plan, plan, present};
use super::problem::Problem;
use crate::last_map;
use crate::output::try_println;
use crate::server::mode::summary;
use crate::server::signalled;

/// How long a node may take to stop before it is killed.
const STOP_WITHIN: Duration = Duration::from_secs(20);

/// How often nodes that start and nodes that run are looked at.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// After how long a node that does not answer yet is mentioned.
const SLOW: Duration = Duration::from_secs(5);

/// The variable that stands for `--threads`, which counts before it.
const THREADS: &str = "TRILITH_THREADS";

/// Starts the nodes and stays until it is told to stop.
pub fn run(args: &StartArgs) -> Result<(), Problem> {
    let present = present(&args.dir);
    let plans = plan(args, &present)?;
    fs::create_dir_all(&args.dir).map_err(|error| {
        Problem::failed(
            format!("cannot create directory {}: {error}", args.dir.display()),
            "choose another directory with --dir",
        )
    })?;
    if !present.is_empty() {
        let _ = try_println!(
            "restarting the cluster in {}; --n, --w and --r are ignored (change them with `trilith cluster set`)",
            args.dir.display()
        );
    }
    // Of one thread, the main one: the nodes end with the thread that has started them.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| {
            Problem::failed(
                format!("cannot set up signal handling: {error}"),
                "raise the limit on open files with ulimit -n",
            )
        })?;
    runtime.block_on(async {
        let mut nodes = Nodes::default();
        let mut stop = pin!(signalled());
        let ended = tokio::select! {
            () = &mut stop => Ok(()),
            problem = nodes.start_and_watch(&plans) => Err(problem),
        };
        nodes.stop().await;
        ended
    })
}

/// The nodes that were started.
#[derive(Default)]
struct Nodes {
    started: Vec<Node>,
}

struct Node {
    number: u16,
    log: PathBuf,
    process: Process,
    is_missed: bool,
}

impl Nodes {
    /// Ends only with what is wrong.
    async fn start_and_watch(&mut self, plans: &[Plan]) -> Problem {
        // Those that have a store need each other, and a cluster needs its first node.
        let present = plans.iter().take_while(|plan| plan.is_present).count();
        let (first, others) = plans.split_at(present.max(1));
        for batch in [first, others] {
            for plan in batch {
                match start(plan) {
                    Ok(node) => self.started.push(node),
                    Err(problem) => return problem,
                }
            }
            for plan in batch {
                if let Err(problem) = self.await_pong(plan).await {
                    return problem;
                }
            }
        }
        let first = plans[0].port;
        let mode = last_map::read(&plans[0].data)
            .map(|map| map.mode)
            .unwrap_or_default();
        let redirects = if mode == Mode::Cluster { " -c" } else { "" };
        let _ = try_println!("mode  {}", summary(mode));
        let _ = try_println!("try   redis-cli{redirects} -p {first} set greeting hello");
        let _ = try_println!("see   trilith cluster status --at 127.0.0.1:{first}");
        let _ = try_println!("stop  Ctrl-C");
        self.watch().await
    }

    async fn await_pong(&mut self, plan: &Plan) -> Result<(), Problem> {
        let start = Instant::now();
        let mut is_mentioned = false;
        loop {
            // Every node is looked at: one that has died is no reason to wait for another.
            for node in &mut self.started {
                if let Some(status) = node.process.ended() {
                    return Err(Problem::failed(
                        format!(
                            "node {} exited during startup ({status}); its log ends with:\n{}",
                            node.number,
                            node.process.last_words()
                        ),
                        format!("see {} for the full log", node.log.display()),
                    ));
                }
            }
            if is_ready(&plan.address()) {
                let node = self.started.iter().find(|node| node.number == plan.number);
                let pid = node.map_or(0, |node| node.process.pid());
                let _ = try_println!("node {} {} pid {pid}", plan.number, plan.address());
                return Ok(());
            }
            if start.elapsed() > SLOW && !is_mentioned {
                is_mentioned = true;
                let _ = try_println!(
                    "still waiting for node {}; see {}",
                    plan.number,
                    plan.log.display()
                );
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Says when one ends by itself, and ends when all have.
    async fn watch(&mut self) -> Problem {
        loop {
            for node in self.started.iter_mut().filter(|node| !node.is_missed) {
                if let Some(status) = node.process.ended() {
                    node.is_missed = true;
                    let _ = try_println!(
                        "node {} exited unexpectedly ({status}); its log ends with:\n{}",
                        node.number,
                        node.process.last_words()
                    );
                }
            }
            if self.started.iter().all(|node| node.is_missed) {
                return Problem::failed(
                    "all nodes have exited",
                    "check their logs, then run the same command again; their data directories are kept",
                );
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Stops one after the other, the last one first. A second signal kills those that are left.
    async fn stop(&mut self) {
        let mut again = pin!(signalled());
        let mut is_patient = true;
        while let Some(mut node) = self.started.pop() {
            let stopped = tokio::select! {
                () = &mut again, if is_patient => None,
                stopped = node.process.stop(STOP_WITHIN), if is_patient => Some(stopped),
                else => None,
            };
            match stopped {
                Some(Stopped::Gently(time)) => {
                    let _ = try_println!(
                        "node {} stopped after {:.1} s",
                        node.number,
                        time.as_secs_f64()
                    );
                }
                Some(Stopped::Already) => {}
                Some(Stopped::Killed) | None => {
                    is_patient = stopped.is_some();
                    node.process.kill();
                    let _ = try_println!(
                        "node {} was killed; it will recover acknowledged writes from its WAL at the next start",
                        node.number
                    );
                }
            }
        }
    }
}

fn start(plan: &Plan) -> Result<Node, Problem> {
    let started = std::env::current_exe().and_then(|program| {
        let mut command = Command::new(program);
        command.args(&plan.arguments);
        if std::env::var_os(THREADS).is_none() {
            command.env(THREADS, plan.threads.to_string());
        }
        Process::start(command, &plan.log)
    });
    let process = started.map_err(|error| {
        Problem::failed(
            format!("cannot start node {}: {error}", plan.number),
            "check that this user can run the trilith executable and write to --dir",
        )
    })?;
    Ok(Node {
        number: plan.number,
        log: plan.log.clone(),
        process,
        is_missed: false,
    })
}

fn is_ready(address: &str) -> bool {
    // The port is taken before the store is open: an answer may be long in coming.
    let patience = Patience {
        connect: Duration::from_millis(200),
        answer: Duration::from_millis(200),
    };
    let pong = Client::connect(address, patience).and_then(|mut client| client.ask(&["PING"]));
    // A node that wants a password first answers as well.
    match pong {
        Ok(Reply::Simple(text)) => text == "PONG",
        Ok(Reply::Error(text)) => text.starts_with("NOAUTH"),
        _ => false,
    }
}
