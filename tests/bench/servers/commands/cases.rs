//! The data sets and cases in `cases.txt`.

use std::io;

use trilith_tests::{Client, Reply};

use crate::deployment::Deployment;
use crate::load::WorkloadClients;
use crate::load::catalog::{RATE_LIMIT_SCRIPT, SET_PIPELINED, Workload};

/// Commands per round trip. With a pipeline, the command's own cost outweighs that of the system calls.
const PIPELINE: usize = 16;

/// Keys of one shape, and the cases that run on them in order.
#[derive(Default)]
pub struct DataSet {
    pub name: &'static str,
    /// The weight of one item against `--keys`.
    pub keys_per_item: u64,
    /// Commands that run once, before the items are created.
    pub setup: Vec<&'static str>,
    /// The commands that create one item.
    pub fill: &'static [&'static str],
    pub cases: Vec<Case>,
}

impl DataSet {
    /// Writes the data set to an empty server, and returns the clients that run its cases.
    pub fn write(&self, server: &Deployment, keys: u64) -> io::Result<WorkloadClients> {
        for command in &self.setup {
            let args = Vec::from_iter(command.split(' '));
            if let Reply::Error(error) = Client::connect(server.addresses[0])?.call(&args)? {
                return Err(io::Error::other(format!("{command}: {error}")));
            }
        }
        let workload = Workload {
            script: Some(RATE_LIMIT_SCRIPT),
            fill: self.fill,
            keys_per_item: self.keys_per_item,
            ..SET_PIPELINED
        };
        WorkloadClients::prepare(&server.addresses, &workload, keys)
    }
}

/// A command, or a few commands that undo each other.
pub struct Case {
    pub commands: Vec<&'static str>,
    pub is_write: bool,
}

impl Case {
    /// How often the case repeats in one round trip. Clients pipeline nothing behind a command that may block.
    pub fn repetitions(&self) -> usize {
        match (self.commands.iter()).any(|command| command.starts_with("BRPOP")) {
            true => 1,
            false => PIPELINE / self.commands.len(),
        }
    }

    /// The names of the commands.
    pub fn name(&self) -> String {
        let names = self
            .commands
            .iter()
            .filter_map(|command| command.split(' ').next());
        Vec::from_iter(names).join(" + ")
    }
}

/// Parses `cases.txt`.
pub fn data_sets() -> Vec<DataSet> {
    let mut sets: Vec<DataSet> = Vec::new();
    let lines = include_str!("cases.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some((name, weight)) = line
            .strip_prefix('[')
            .and_then(|rest| rest.split_once("] "))
        {
            sets.push(DataSet {
                name,
                keys_per_item: weight.parse().expect("a weight is a number"),
                ..DataSet::default()
            });
            continue;
        }
        let set = sets.last_mut().expect("a data set comes first");
        let (kind, commands) = line.split_once(' ').expect("a line has commands");
        let commands = Vec::from_iter(commands.split("; "));
        match kind {
            "setup" => set.setup = commands,
            "fill" => set.fill = commands.leak(),
            "read" | "write" => set.cases.push(Case {
                commands,
                is_write: kind == "write",
            }),
            _ => panic!("unknown kind of line: {line}"),
        }
    }
    sets
}
