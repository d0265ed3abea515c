//! Plans the nodes of `trilith cluster start`: their start order and their arguments.

use std::fs;
use std::path::{Path, PathBuf};

use trilith_cluster::ring::Quorum;
use trilith_store::sorted::sort_cold_by_key;

use super::args::StartArgs;
use crate::server::cpu_count;
use crate::tools::error::CliError;

/// The offset of a node's cluster bus port from its client port.
const BUS_PORT_OFFSET: u32 = 10_000;
const HTTP_PORT_OFFSET: u16 = 100;
const SENTINEL_PORT_OFFSET: u16 = 200;

/// The launch parameters of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodePlan {
    pub number: u16,
    /// Whether the node already has a store. Such a node may not reply until the other existing nodes are running.
    pub has_store: bool,
    pub port: u16,
    pub data: PathBuf,
    pub log: PathBuf,
    /// The node's share of the CPUs, unless a flag or an environment variable overrides it.
    pub threads: usize,
    pub arguments: Vec<String>,
}

impl NodePlan {
    /// Returns the node's client address.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

fn data_dir(dir: &Path, number: u16) -> PathBuf {
    dir.join(format!("node-{number}"))
}

/// Returns the nodes to start, in start order. `existing` lists the nodes that already have a store.
pub fn plan(args: &StartArgs, existing: &[u16]) -> Result<Vec<NodePlan>, CliError> {
    check(args, existing)?;
    let port = |number: u16| args.base_port + number - 1;
    // The ports may have changed since the last run, so each node gets the addresses of the existing nodes.
    let seeds = |number: u16| {
        let others = existing.iter().filter(|&&other| other != number);
        let others = others.map(|&other| format!("127.0.0.1:{}", port(other)));
        others.collect::<Vec<_>>().join(",")
    };
    // Prefer a node with a store as the first: an empty node must not bootstrap a second cluster.
    let first = existing.first().copied().unwrap_or(1);
    let others = (1..=args.nodes).filter(|&number| number != first);
    let plans = [first].into_iter().chain(others).map(|number| {
        let data = data_dir(&args.dir, number);
        let http_port = args.http.then(|| port(number) + HTTP_PORT_OFFSET);
        let mut arguments = vec!["serve".to_owned()];
        let mut add = |name: &str, value: String| arguments.extend([name.to_owned(), value]);
        add("--bind", "127.0.0.1".to_owned());
        add("--data", data.display().to_string());
        add("--port", port(number).to_string());
        add("--http-port", http_port.unwrap_or(0).to_string());
        add("--appendfsync", args.appendfsync.name().to_owned());
        if let Some(mode) = args.mode {
            add("--mode", mode.to_string());
        }
        if args.sentinel {
            let sentinel_port = port(number) + SENTINEL_PORT_OFFSET;
            add("--sentinel-port", sentinel_port.to_string());
        }
        if !args.zones.is_empty() {
            let zone = usize::from(number - 1) % args.zones.len();
            add("--zone", args.zones[zone].clone());
        }
        if number == first {
            add("--n", args.n.to_string());
            add("--w", args.w.to_string());
            add("--r", args.r.to_string());
        }
        match seeds(number) {
            seeds if !seeds.is_empty() => {
                add("--join", seeds);
                // If the first start was interrupted, the cluster may not exist yet.
                if number == first {
                    add("--founder", "yes".to_owned());
                }
            }
            _ if number != first => add("--join", format!("127.0.0.1:{}", port(first))),
            _ => {}
        }
        arguments.extend(args.serve.iter().cloned());
        NodePlan {
            number,
            has_store: existing.contains(&number),
            port: port(number),
            data,
            log: args.dir.join(format!("node-{number}.log")),
            threads: (cpu_count() / usize::from(args.nodes)).max(1),
            arguments,
        }
    });
    let mut plans: Vec<NodePlan> = plans.collect();
    sort_cold_by_key(&mut plans, |plan| !plan.has_store);
    Ok(plans)
}

fn check(args: &StartArgs, existing: &[u16]) -> Result<(), CliError> {
    Quorum::new(args.n, args.w, args.r).map_err(|_| {
        CliError::usage(
            format!("invalid quorums N={}, W={}, R={}", args.n, args.w, args.r),
            "N must be between 1 and 9, and W and R between 1 and N, as in --n 3 --w 2 --r 2",
        )
    })?;
    let last_port = u32::from(args.base_port) + u32::from(args.nodes) - 1;
    if args.base_port == 0 || last_port + BUS_PORT_OFFSET > u32::from(u16::MAX) {
        return Err(CliError::usage(
            format!(
                "client ports {} to {last_port} are out of range (the cluster bus also needs each port plus \
                 {BUS_PORT_OFFSET})",
                args.base_port
            ),
            format!(
                "choose a --base-port between 1 and {}",
                u32::from(u16::MAX) - BUS_PORT_OFFSET - u32::from(args.nodes) + 1
            ),
        ));
    }
    let excluded: Vec<String> = existing
        .iter()
        .filter(|number| **number > args.nodes)
        .map(|number| data_dir(&args.dir, *number).display().to_string())
        .collect();
    if let Some(highest) = existing.last().filter(|highest| **highest > args.nodes) {
        return Err(CliError::usage(
            format!(
                "the directory has data for more nodes than --nodes would start: {}",
                excluded.join(", ")
            ),
            format!(
                "start them all with --nodes {highest}, or delete these directories if their nodes were removed \
                 from the cluster"
            ),
        ));
    }
    Ok(())
}

/// Returns the numbers of the nodes that have a store in `dir`, in ascending order.
pub fn existing_nodes(dir: &Path) -> Vec<u16> {
    let has_store = |number: &u16| {
        let entries = fs::read_dir(data_dir(dir, *number));
        entries.is_ok_and(|mut entries| entries.next().is_some())
    };
    (1..=64).filter(has_store).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct TestCli {
        #[command(flatten)]
        start: StartArgs,
    }

    fn plan_for(flags: &str, existing: &[u16]) -> Result<Vec<NodePlan>, CliError> {
        let line = format!("start --dir d {flags}");
        let args = TestCli::parse_from(line.split_whitespace()).start;
        plan(&args, existing)
    }

    fn command_lines(plans: &[NodePlan]) -> Vec<String> {
        plans.iter().map(|plan| plan.arguments.join(" ")).collect()
    }

    #[test]
    fn the_first_node_bootstraps_and_the_others_join() {
        let plans = plan_for("--nodes 2 --zones a,b --appendfsync always", &[]).unwrap();
        assert_eq!(
            command_lines(&plans),
            [
                "serve --bind 127.0.0.1 --data d/node-1 --port 7001 --http-port 0 --appendfsync always --zone a --n 3 --w 2 --r 2",
                "serve --bind 127.0.0.1 --data d/node-2 --port 7002 --http-port 0 --appendfsync always --zone b --join 127.0.0.1:7001",
            ]
        );
        assert_eq!(plans[1].log, Path::new("d/node-2.log"));
    }

    #[test]
    fn serve_options_are_passed_to_every_node() {
        let plans = plan_for("--nodes 3 --http -- --memory 64mb", &[]).unwrap();
        for (plan, port) in plans.iter().zip(["7101", "7102", "7103"]) {
            let line = plan.arguments.join(" ");
            assert!(line.ends_with(" --memory 64mb"), "{line}");
            assert!(line.contains(&format!("--http-port {port} ")), "{line}");
        }
    }

    #[test]
    fn a_node_that_lost_its_store_does_not_bootstrap() {
        let plans = plan_for("--nodes 3", &[2, 3]).unwrap();
        let numbers: Vec<u16> = plans.iter().map(|plan| plan.number).collect();
        assert_eq!(numbers, [2, 3, 1]);
        assert!(command_lines(&plans)[2].contains("--join 127.0.0.1:7002"));
    }

    #[test]
    fn restarted_nodes_get_the_current_addresses_of_the_others() {
        let plans = plan_for("--nodes 3 --base-port 7101", &[1, 2]).unwrap();
        let join_args = |line: &String| Some(line.split_once("--join ")?.1.to_owned());
        let join_args: Vec<_> = command_lines(&plans).iter().filter_map(join_args).collect();
        assert_eq!(
            join_args,
            [
                "127.0.0.1:7102 --founder yes",
                "127.0.0.1:7101",
                "127.0.0.1:7101,127.0.0.1:7102"
            ]
        );
        // The third node starts after the existing ones.
        let has_store: Vec<bool> = plans.iter().map(|plan| plan.has_store).collect();
        assert_eq!(has_store, [true, true, false]);
    }

    #[test]
    fn excluding_an_existing_node_is_rejected() {
        let error = plan_for("--nodes 3", &[1, 2, 3, 5]).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.failure.message.contains("node-5"), "{error}");
        assert!(error.failure.remedy.contains("--nodes 5"), "{error}");
    }

    #[test]
    fn invalid_quorums_and_ports_are_rejected() {
        for flags in [
            "--n 3 --w 4",
            "--base-port 0",
            "--base-port 55535 --nodes 2",
            "--n 10 --w 1",
        ] {
            let error = plan_for(flags, &[]).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{flags}");
        }
        assert!(plan_for("--base-port 55534 --nodes 2", &[]).is_ok());
    }

    #[test]
    fn only_non_empty_directories_count_as_existing_nodes() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["node-2", "node-4"] {
            fs::create_dir_all(directory.path().join(name)).unwrap();
        }
        fs::write(directory.path().join("node-4").join("file"), "x").unwrap();
        assert_eq!(existing_nodes(directory.path()), [4]);
    }
}
