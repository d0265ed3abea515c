//! `trilith cluster start`.

use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Command, Stdio};

use trilith_tests::Client;

use super::*;
use crate::support::{KillOnDrop, tool};

/// A running `trilith cluster start` process. Dropping it kills the process, and the OS then kills its nodes.
struct LocalCluster {
    process: KillOnDrop,
    lines: std::io::Lines<BufReader<ChildStdout>>,
}

impl LocalCluster {
    fn new(directory: &Path, base_port: u16) -> Self {
        let mut child = tool(&["cluster", "start", "--nodes", "3", "--dir"])
            .arg(directory)
            .args(["--base-port", &base_port.to_string()])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let process = KillOnDrop(child);
        Self { process, lines }
    }

    /// Waits until all nodes have started, and returns their process IDs.
    fn pids(&mut self) -> Vec<u32> {
        let mut pids = Vec::new();
        for line in self.lines.by_ref() {
            let line = line.unwrap();
            if let Some((_, pid)) = line.split_once(" pid ") {
                pids.push(pid.parse().unwrap());
            }
            if line.starts_with("stop ") {
                break;
            }
        }
        pids
    }
}

fn signal(name: &str, pid: u32) -> bool {
    let mut kill = Command::new("kill");
    kill.args([name, &pid.to_string()]).stderr(Stdio::null());
    kill.status().unwrap().success()
}

fn base_port() -> u16 {
    // Below the ephemeral port range, and above the ports of other test clusters.
    let pid = std::process::id();
    15_000 + (pid % 220) as u16 * 20
}

#[test]
fn a_local_cluster_starts_restarts_and_stops_in_order() {
    let directory = temp_dir();
    let base_port = base_port();
    let address = format!("127.0.0.1:{base_port}");
    for _ in 0..2 {
        let mut cluster = LocalCluster::new(directory.path(), base_port);
        assert_eq!(cluster.pids().len(), 3);
        // A node accepts requests before it has received the cluster map.
        poll_for("the cluster map", TIMEOUT, || {
            let output = run_cluster_cli(&["status"], &address).ok()?;
            output.status.success().then_some(())
        })
        .unwrap();
        let output = run_cluster_cli(&["status", "--watch"], &address).unwrap();
        assert!(output.status.success(), "{}", output_text(&output));
        assert!(signal("-TERM", cluster.process.0.id()));
        let rest: Vec<String> = cluster.lines.by_ref().map(Result::unwrap).collect();
        assert_eq!(rest.len(), 3, "{rest:?}");
        for (line, node) in rest.iter().zip([3, 2, 1]) {
            let expected = format!("node {node} stopped after ");
            assert!(line.starts_with(&expected), "{rest:?}");
        }
        assert!(cluster.process.0.wait().unwrap().success());
    }
}

#[test]
fn a_local_cluster_restarts_on_other_ports() {
    let directory = temp_dir();
    let pipeline = |port: u16, commands: &[Vec<String>]| {
        let mut client = Client::connect(([127, 0, 0, 1], port).into()).unwrap();
        client.pipeline(commands).unwrap()
    };
    let sets: Vec<_> = (0..KEYS).map(set_command).collect();
    let first = base_port() + 10;
    // In the second run, two nodes use ports that other nodes had before.
    for base_port in [first, first + 1] {
        let mut cluster = LocalCluster::new(directory.path(), base_port);
        assert_eq!(cluster.pids().len(), 3);
        let addresses = [0, 1, 2].map(|offset| format!("127.0.0.1:{}", base_port + offset));
        poll_for("all members at their new addresses", TIMEOUT, || {
            let output = run_cluster_cli(&["status", "--json"], &addresses[0]).ok()?;
            let status: Value = serde_json::from_slice(&output.stdout).ok()?;
            let members = status["members"].as_array()?.iter();
            let mut reported: Vec<_> = members.map(|member| member["address"].clone()).collect();
            reported.sort_by_key(Value::to_string);
            (reported == addresses && status["complete"] == true).then_some(())
        })
        .unwrap();
        if base_port == first {
            assert!(all_ok(&pipeline(first, &sets)));
        }
        let gets = sets.iter().map(|set| vec!["GET".into(), set[1].clone()]);
        let gets: Vec<_> = gets.collect();
        for (reply, set) in pipeline(base_port + 1, &gets).iter().zip(&sets) {
            assert_eq!(*reply, Reply::bulk(&set[2]), "{}", set[1]);
        }
        assert!(signal("-TERM", cluster.process.0.id()));
        assert!(cluster.process.0.wait().unwrap().success());
    }
}

#[cfg(target_os = "linux")]
#[test]
fn killing_the_start_command_kills_its_nodes() {
    let directory = temp_dir();
    let mut cluster = LocalCluster::new(directory.path(), base_port() + 5);
    let pids = cluster.pids();
    assert!(pids.iter().all(|&pid| signal("-0", pid)));
    drop(cluster);
    wait_until("the exit of the nodes", TIMEOUT, || {
        !pids.iter().any(|&pid| signal("-0", pid))
    });
}
