//! Which nodes of a cluster on this machine are started, in which order, and with which options.

use std::fs;
use std::path::{Path, PathBuf};

use trilith::ring::Quorum;
use trilith::sorted::sort_cold_by_key;

use super::args::StartArgs;
use super::problem::Problem;
use crate::server::processors;

/// Nodes speak to each other on ports that are higher by this.
const BUS_OFFSET: u32 = 10_000;

/// The metrics' ports are higher by this.
const HTTP_OFFSET: u16 = 100;

/// The Sentinel ports are higher by this.
const SENTINEL_OFFSET: u16 = 200;

/// A node that is to be started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub number: u16,
    /// It has a store, and may need others like it before it answers.
    pub is_present: bool,
    pub port: u16,
    pub data: PathBuf,
    pub log: PathBuf,
    /// Its share of the processors, unless an option or a variable says otherwise.
    pub threads: usize,
    pub arguments: Vec<String>,
}

impl Plan {
    /// Where it listens.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// Where a node keeps its store.
fn data(dir: &Path, number: u16) -> PathBuf {
    dir.join(format!("node-{number}"))
}

/// What to start, in this order. `present` are the nodes that have a store already.
pub fn plan(args: &StartArgs, present: &[u16]) -> Result<Vec<Plan>, Problem> {
    check(args, present)?;
    let port = |number: u16| args.base_port + number - 1;
    // Their ports may be others than before: each is told where to find the others.
    let contacts = |number: u16| {
        let others = present.iter().filter(|&&other| other != number);
        let others = others.map(|&other| format!("127.0.0.1:{}", port(other)));
        others.collect::<Vec<_>>().join(",")
    };
    // A node that has a store knows its cluster. Another one must not found a second cluster beside it.
    let first = present.first().copied().unwrap_or(1);
    let numbers = [first]
        .into_iter()
        .chain((1..=args.nodes).filter(|&number| number != first));
    let plans = numbers.map(|number| {
        let mut arguments: Vec<String> = ["serve", "--bind", "127.0.0.1", "--data"]
            .map(String::from)
            .into();
        arguments.push(data(&args.dir, number).display().to_string());
        let http = if args.http {
            port(number) + HTTP_OFFSET
        } else {
            0
        };
        let mut add = |name: &str, value: String| arguments.extend([name.to_owned(), value]);
        add("--port", port(number).to_string());
        add("--http-port", http.to_string());
        add("--appendfsync", args.appendfsync.name().to_owned());
        if let Some(mode) = args.mode {
            add("--mode", mode.to_string());
        }
        if args.sentinel {
            add(
                "--sentinel-port",
                (port(number) + SENTINEL_OFFSET).to_string(),
            );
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
        match contacts(number) {
            contacts if !contacts.is_empty() => {
                add("--join", contacts);
                // Where the first start was broken off there may be no cluster yet.
                if number == first {
                    add("--founder", "yes".to_owned());
                }
            }
            _ if number != first => add("--join", format!("127.0.0.1:{}", port(first))),
            _ => {}
        }
        arguments.extend(args.serve.iter().cloned());
        Plan {
            number,
            is_present: present.contains(&number),
            port: port(number),
            data: data(&args.dir, number),
            log: args.dir.join(format!("node-{number}.log")),
            threads: (processors() / usize::from(args.nodes)).max(1),
            arguments,
        }
    });
    let mut plans: Vec<Plan> = plans.collect();
    sort_cold_by_key(&mut plans, |plan| !plan.is_present);
    Ok(plans)
}

fn check(args: &StartArgs, present: &[u16]) -> Result<(), Problem> {
    Quorum::new(args.n, args.w, args.r).map_err(|_| {
        Problem::usage(
            format!("invalid quorums N={}, W={}, R={}", args.n, args.w, args.r),
            "N must be between 1 and 9, and W and R between 1 and N, as in --n 3 --w 2 --r 2",
        )
    })?;
    let last = u32::from(args.base_port) + u32::from(args.nodes) - 1;
    if args.base_port == 0 || last + BUS_OFFSET > u32::from(u16::MAX) {
        return Err(Problem::usage(
            format!(
                "client ports {} to {last} are out of range (the cluster bus also needs each port plus \
                 {BUS_OFFSET})",
                args.base_port
            ),
            format!(
                "choose a --base-port between 1 and {}",
                u32::from(u16::MAX) - BUS_OFFSET - u32::from(args.nodes) + 1
            ),
        ));
    }
    let left_out: Vec<String> = present
        .iter()
        .filter(|number| **number > args.nodes)
        .map(|number| data(&args.dir, *number).display().to_string())
        .collect();
    if let Some(most) = present.last().filter(|most| **most > args.nodes) {
        return Err(Problem::usage(
            format!(
                "the directory has data for more nodes than --nodes would start: {}",
                left_out.join(", ")
            ),
            format!(
                "start them all with --nodes {most}, or delete these directories if their nodes were removed \
                 from the cluster"
            ),
        ));
    }
    Ok(())
}

/// The nodes that have a store in `dir`, in order.
pub fn present(dir: &Path) -> Vec<u16> {
    let has_store = |number: &u16| {
        let entries = fs::read_dir(data(dir, *number));
        entries.is_ok_and(|mut entries| entries.next().is_some())
    };
    (1..=64).filter(has_store).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        start: StartArgs,
    }

    fn planned(words: &str, present: &[u16]) -> Result<Vec<Plan>, Problem> {
        let words = ["start", "--dir", "d"]
            .into_iter()
            .chain(words.split_whitespace());
        plan(&Line::parse_from(words).start, present)
    }

    fn lines(plans: &[Plan]) -> Vec<String> {
        plans.iter().map(|plan| plan.arguments.join(" ")).collect()
    }

    #[test]
    fn the_first_node_founds_and_the_others_join() {
        let plans = planned("--nodes 2 --zones a,b --appendfsync always", &[]).unwrap();
        assert_eq!(
            lines(&plans),
            [
                "serve --bind 127.0.0.1 --data d/node-1 --port 7001 --http-port 0 --appendfsync always --zone a --n 3 --w 2 --r 2",
                "serve --bind 127.0.0.1 --data d/node-2 --port 7002 --http-port 0 --appendfsync always --zone b --join 127.0.0.1:7001",
            ]
        );
        assert_eq!(plans[1].log, Path::new("d/node-2.log"));
    }

    #[test]
    fn options_of_serve_go_to_every_node() {
        let plans = planned("--nodes 3 --http -- --memory 64mb", &[]).unwrap();
        for (plan, port) in plans.iter().zip(["7101", "7102", "7103"]) {
            let line = plan.arguments.join(" ");
            assert!(line.ends_with(" --memory 64mb"), "{line}");
            assert!(line.contains(&format!("--http-port {port} ")), "{line}");
        }
    }

    #[test]
    fn a_node_that_lost_its_store_founds_no_second_cluster() {
        let plans = planned("--nodes 3", &[2, 3]).unwrap();
        let numbers: Vec<u16> = plans.iter().map(|plan| plan.number).collect();
        assert_eq!(numbers, [2, 3, 1]);
        assert!(
            plans[2]
                .arguments
                .join(" ")
                .contains("--join 127.0.0.1:7002")
        );
    }

    #[test]
    fn nodes_that_start_again_are_told_where_the_others_are_now() {
        let plans = planned("--nodes 3 --base-port 7101", &[1, 2]).unwrap();
        let joined = |plan: &Plan| {
            let line = plan.arguments.join(" ");
            let (_, joined) = line.split_once("--join ")?;
            Some(joined.to_owned())
        };
        let joined: Vec<_> = plans.iter().filter_map(joined).collect();
        assert_eq!(
            joined,
            [
                "127.0.0.1:7102 --founder yes",
                "127.0.0.1:7101",
                "127.0.0.1:7101,127.0.0.1:7102"
            ]
        );
        // The third waits for the others.
        let present: Vec<bool> = plans.iter().map(|plan| plan.is_present).collect();
        assert_eq!(present, [true, true, false]);
    }

    #[test]
    fn no_node_of_the_cluster_is_left_out_unnoticed() {
        let problem = planned("--nodes 3", &[1, 2, 3, 5]).unwrap_err();
        assert_eq!(problem.exit_code(), 2);
        assert!(problem.failure.what.contains("node-5"), "{problem}");
        assert!(problem.failure.remedy.contains("--nodes 5"), "{problem}");
    }

    #[test]
    fn what_cannot_be_started_is_refused() {
        for words in [
            "--n 3 --w 4",
            "--base-port 0",
            "--base-port 55535 --nodes 2",
            "--n 10 --w 1",
        ] {
            let problem = planned(words, &[]).unwrap_err();
            assert_eq!(problem.exit_code(), 2, "{words}");
        }
        assert!(planned("--base-port 55534 --nodes 2", &[]).is_ok());
    }

    #[test]
    fn stores_that_are_there_are_found() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["node-2", "node-4"] {
            fs::create_dir_all(directory.path().join(name)).unwrap();
        }
        fs::write(directory.path().join("node-4").join("file"), "x").unwrap();
        assert_eq!(present(directory.path()), [4]);
    }
}
