//! The training run of a profile-guided build (`packaging/build`): every workload in every kind of deployment, and every
//! common command on one node.
//!
//! Servers are shut down, not killed, because an instrumented program writes its profile when it exits.

use std::io;
use std::time::Duration;

use serde_json::json;

use crate::commands::cases::{DataSet, data_sets};
use crate::deployment::Deployment;
use crate::load::WorkloadClients;
use crate::load::catalog::{GET_FIRST_KEY, GET_FIRST_SCORE, LEADERBOARD, SET_PIPELINED, WORKLOADS};
use crate::metrics::{BenchOutput, format_thousands};
use crate::options::Appendfsync;
use crate::programs::{Program, Role, Setup, Topology};
use crate::progress::Progress;

const KEYS: u64 = 100_000;
const WORKLOAD_TIME: Duration = Duration::from_secs(2);
/// Long enough for the compiler to treat a command as hot, and short enough for the workloads to outweigh it.
const CASE_TIME: Duration = Duration::from_millis(400);

/// The name, topology and memory budget in MiB of each deployment.
const DEPLOYMENTS: [(&str, Topology, Option<u64>); 5] = [
    ("one node", Topology::Single, None),
    ("more data than memory", Topology::Single, Some(16)),
    ("leader", Topology::Standalone(Role::Leader), None),
    ("follower", Topology::Standalone(Role::Follower), None),
    ("cluster", Topology::Cluster, None),
];

pub fn run() -> io::Result<BenchOutput> {
    let program = Program::trilith()?;
    let progress = Progress::new(DEPLOYMENTS.len() + 2);
    let mut commands = 0;
    let setup = |topology, memory_mib| Setup {
        appendfsync: Appendfsync::Everysec,
        memory_mib,
        topology,
    };
    for (name, topology, memory_mib) in DEPLOYMENTS {
        progress.set_message(name);
        commands += run_workloads(&program, setup(topology, memory_mib))?;
        progress.advance();
    }
    progress.set_message("every command");
    for set in data_sets() {
        commands += run_cases(&program, setup(Topology::Single, None), &set)?;
    }
    progress.advance();
    progress.set_message("recovery");
    for (workload, probe) in [
        (SET_PIPELINED, GET_FIRST_KEY),
        (LEADERBOARD, GET_FIRST_SCORE),
    ] {
        let mut server = Deployment::start(&program, setup(Topology::Single, None))?;
        WorkloadClients::prepare(&server.addresses, &workload, KEYS)?.run(WORKLOAD_TIME)?;
        server.time_restart(probe)?;
        server.shut_down()?;
    }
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
        let failed =
            |error| io::Error::other(format!("workload {} failed: {error}", workload.name));
        let clients = WorkloadClients::prepare(&server.addresses, workload, KEYS);
        let stats = clients.and_then(|mut clients| clients.run(WORKLOAD_TIME));
        commands += stats.map_err(failed)?.commands;
    }
    server.shut_down()?;
    Ok(commands)
}

/// Runs the cases of one data set, and returns the number of commands.
fn run_cases(program: &Program, setup: Setup, set: &DataSet) -> io::Result<u64> {
    let server = Deployment::start(program, setup)?;
    let (mut clients, mut commands) = (set.write(&server, KEYS)?, 0);
    for case in &set.cases {
        let failed =
            |error| io::Error::other(format!("{} on {} failed: {error}", case.name(), set.name));
        clients.set_iteration(&case.commands, case.repetitions())?;
        commands += clients.run(CASE_TIME).map_err(failed)?.commands;
    }
    server.shut_down()?;
    Ok(commands)
}
