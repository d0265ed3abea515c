//! `trilith cluster start`: runs a local cluster, with one child process per node, until this process exits.

mod args;
mod plan;
mod process;

use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::process::Command;
use std::time::{Duration, Instant};

use trilith_cluster::ring::Mode;
use trilith_redis::command::Reply;

use crate::output::try_println;
use crate::server::data_dir::saved_map;
use crate::server::member::mode::summary;
use crate::server::signalled;
use crate::tools::client::{Client, Timeouts};
use crate::tools::error::CliError;
pub use args::StartArgs;
use plan::{NodePlan, existing_nodes, plan};
use process::{Process, StopOutcome};

/// How long a node may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// How often starting and running nodes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The startup time after which a "still waiting" message is printed for a node.
const SLOW_START_THRESHOLD: Duration = Duration::from_secs(5);

/// The environment variable for `--threads`. The flag takes precedence.
const THREADS_VAR: &str = "TRILITH_THREADS";

/// Starts the nodes, and runs until a signal arrives or all nodes have exited.
pub fn run(args: &StartArgs) -> Result<(), CliError> {
    let existing = existing_nodes(&args.dir);
    let plans = plan(args, &existing)?;
    fs::create_dir_all(&args.dir).map_err(|error| {
        CliError::failed(
            format!("cannot create directory {}: {error}", args.dir.display()),
            "choose another directory with --dir",
        )
    })?;
    if !existing.is_empty() {
        let _ = try_println!(
            "restarting the cluster in {}; --n, --w and --r are ignored (change them with `trilith cluster set`)",
            args.dir.display()
        );
    }
    // Run on the main thread only, because the child processes exit with the thread that spawned them.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| {
            CliError::failed(
                format!("cannot set up signal handling: {error}"),
                "raise the limit on open files with ulimit -n",
            )
        })?;
    runtime.block_on(async {
        let mut nodes = LocalCluster::default();
        let mut stop = pin!(signalled());
        let result = tokio::select! {
            () = &mut stop => Ok(()),
            error = nodes.start_and_monitor(&plans) => Err(error),
        };
        nodes.stop().await;
        result
    })
}

#[derive(Default)]
struct LocalCluster {
    started: Vec<Node>,
}

struct Node {
    number: u16,
    log: PathBuf,
    process: Process,
    has_exited: bool,
}

impl LocalCluster {
    /// Starts and monitors the nodes. Returns only on failure.
    async fn start_and_monitor(&mut self, plans: &[NodePlan]) -> CliError {
        // Existing nodes must start together to form a quorum. In a new cluster, the first node starts before the others.
        let existing = plans.iter().take_while(|plan| plan.has_store).count();
        let (first, others) = plans.split_at(existing.max(1));
        for group in [first, others] {
            for plan in group {
                match start(plan) {
                    Ok(node) => self.started.push(node),
                    Err(error) => return error,
                }
            }
            for plan in group {
                if let Err(error) = self.await_pong(plan).await {
                    return error;
                }
            }
        }
        let first_port = plans[0].port;
        let mode = saved_map::read(&plans[0].data).map_or_else(Mode::default, |map| map.mode);
        let cluster_flag = if mode == Mode::Cluster { " -c" } else { "" };
        let _ = try_println!("mode  {}", summary(mode));
        let _ = try_println!("try   redis-cli{cluster_flag} -p {first_port} set greeting hello");
        let _ = try_println!("see   trilith cluster status --at 127.0.0.1:{first_port}");
        let _ = try_println!("stop  Ctrl-C");
        self.monitor().await
    }

    async fn await_pong(&mut self, plan: &NodePlan) -> Result<(), CliError> {
        let start = Instant::now();
        let mut is_delay_reported = false;
        loop {
            // Check all nodes, because waiting for this one is pointless once another has exited.
            for node in &mut self.started {
                if let Some(status) = node.process.exit_status() {
                    return Err(CliError::failed(
                        format!(
                            "node {} exited during startup ({status}); its log ends with:\n{}",
                            node.number,
                            node.process.log_tail()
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
            if start.elapsed() > SLOW_START_THRESHOLD && !is_delay_reported {
                is_delay_reported = true;
                let log = plan.log.display();
                let _ = try_println!("still waiting for node {}; see {log}", plan.number);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reports each node that exits unexpectedly, and returns when all have exited.
    async fn monitor(&mut self) -> CliError {
        loop {
            for node in self.started.iter_mut().filter(|node| !node.has_exited) {
                if let Some(status) = node.process.exit_status() {
                    node.has_exited = true;
                    let _ = try_println!(
                        "node {} exited unexpectedly ({status}); its log ends with:\n{}",
                        node.number,
                        node.process.log_tail()
                    );
                }
            }
            if self.started.iter().all(|node| node.has_exited) {
                return CliError::failed(
                    "all nodes have exited",
                    "check their logs, then run the same command again; their data directories are kept",
                );
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Stops the nodes one at a time, in reverse start order. A second signal kills the remaining ones.
    async fn stop(&mut self) {
        let mut second_signal = pin!(signalled());
        let mut is_graceful = true;
        while let Some(mut node) = self.started.pop() {
            let outcome = tokio::select! {
                () = &mut second_signal, if is_graceful => None,
                outcome = node.process.stop(STOP_TIMEOUT), if is_graceful => Some(outcome),
                else => None,
            };
            match outcome {
                Some(StopOutcome::Graceful(time)) => {
                    let seconds = time.as_secs_f64();
                    let _ = try_println!("node {} stopped after {seconds:.1} s", node.number);
                }
                Some(StopOutcome::AlreadyExited) => {}
                Some(StopOutcome::Killed) | None => {
                    is_graceful = outcome.is_some();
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

fn start(plan: &NodePlan) -> Result<Node, CliError> {
    let started = std::env::current_exe().and_then(|program| {
        let mut command = Command::new(program);
        command.args(&plan.arguments);
        if std::env::var_os(THREADS_VAR).is_none() {
            command.env(THREADS_VAR, plan.threads.to_string());
        }
        Process::start(command, &plan.log)
    });
    let process = started.map_err(|error| {
        CliError::failed(
            format!("cannot start node {}: {error}", plan.number),
            "check that this user can run the trilith executable and write to --dir",
        )
    })?;
    Ok(Node {
        number: plan.number,
        log: plan.log.clone(),
        process,
        has_exited: false,
    })
}

fn is_ready(address: &str) -> bool {
    // A node binds its port before it opens the store, so a reply may take long.
    let timeouts = Timeouts {
        connect: Duration::from_millis(200),
        reply: Duration::from_millis(200),
    };
    let reply = Client::connect(address, timeouts).and_then(|mut client| client.request(&["PING"]));
    // A node that requires authentication is also ready.
    match reply {
        Ok(Reply::Simple(text)) => text == "PONG",
        Ok(Reply::Error(text)) => text.starts_with("NOAUTH"),
        _ => false,
    }
}
