//! The training run of a profile-guided build (`packaging/build`): every workload in every kind of deployment.
//!
//! Servers are shut down, not killed, because an instrumented program writes its profile when it exits.

use std::io;
use std::time::Duration;

use serde_json::json;

use crate::load::Load;
use crate::load::catalog::{LEADERBOARD, SET_PIPELINED, WORKLOADS, Workload};
use crate::metrics::{BenchOutput, format_thousands};
use crate::options::Appendfsync;
use crate::progress::Progress;
use crate::servers::{Deployment, Process, Program, Role, Setup, Topology};

const KEYS: u64 = 100_000;
const WORKLOAD_TIME: Duration = Duration::from_secs(2);

const ONE_NODE: Setup = Setup {
    appendfsync: Appendfsync::Everysec,
    memory_mib: None,
    topology: Topology::Single,
};

const DEPLOYMENTS: [(&str, Setup); 5] = [
    ("one node", ONE_NODE),
    (
        "more data than memory",
        Setup {
            memory_mib: Some(16),
            ..ONE_NODE
        },
    ),
    ("leader", three_nodes(Topology::Standalone(Role::Leader))),
    (
        "follower",
        three_nodes(Topology::Standalone(Role::Follower)),
    ),
    ("cluster", three_nodes(Topology::Cluster)),
];

const fn three_nodes(topology: Topology) -> Setup {
    Setup {
        topology,
        ..ONE_NODE
    }
}

pub fn run() -> io::Result<BenchOutput> {
    let program = Program::trilith()?;
    let progress = Progress::new(DEPLOYMENTS.len() + 1);
    let mut commands = 0;
    for (name, setup) in DEPLOYMENTS {
        progress.set_message(name);
        commands += run_workloads(&program, setup)?;
        progress.advance();
    }
    progress.set_message("recovery");
    recover_from_crash(&program, &SET_PIPELINED, &["GET", "key:000000000"])?;
    let score = ["ZSCORE", "board", "player:000000000"];
    recover_from_crash(&program, &LEADERBOARD, &score)?;
    Ok(BenchOutput {
        text: format!("Ran {} commands.\n", format_thousands(commands as f64)),
        json: json!({"commands": commands}),
    })
}

/// Runs every workload on one deployment, and returns the number of commands.
fn run_workloads(program: &Program, setup: Setup) -> io::Result<u64> {
    let server = Deployment::start(program, setup)?;
    let mut commands = 0;
    for workload in WORKLOADS {
        if !workload.is_single_slot && setup.topology == Topology::Cluster {
            continue;
        }
        let measurement = Load::prepare(&server.addresses(), workload, KEYS)
            .and_then(|mut load| load.run(WORKLOAD_TIME))
            .map_err(|error| {
                io::Error::other(format!("workload {} failed: {error}", workload.name))
            })?;
        commands += measurement.commands;
    }
    server.shut_down()?;
    Ok(commands)
}

/// Loads a server, kills it, and lets it recover. `probe` reads the workload's first item.
fn recover_from_crash(program: &Program, workload: &Workload, probe: &[&str]) -> io::Result<()> {
    let mut process = Process::start(program, ONE_NODE, None)?;
    Load::prepare(&[process.address], workload, KEYS)?.run(WORKLOAD_TIME)?;
    process.restart(probe)?;
    process.shut_down()
}
