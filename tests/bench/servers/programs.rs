//! Finds the programs of the servers that are compared.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::ValueEnum;
use trilith_tests::server::binary;

use crate::options::Appendfsync;

/// Options shared by the comparisons with other servers.
#[derive(clap::Args)]
pub struct ComparisonArgs {
    /// Servers to compare with [default: redis,valkey]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "LIST")]
    against: Vec<Competitor>,

    /// Directories with the other servers' binaries, in DIR, DIR/bin or DIR/*/bin [default: PATH]
    #[arg(long, value_delimiter = ',', value_name = "DIRS")]
    servers: Vec<PathBuf>,

    /// Another build of Trilith to compare with
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,

    /// Fsync policy of all servers
    #[arg(long, value_enum, default_value = "everysec")]
    pub appendfsync: Appendfsync,
}

/// A server other than Trilith.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Competitor {
    Redis,
    Valkey,
    Kvrocks,
}

#[derive(Clone, Copy, PartialEq)]
pub enum ProgramKind {
    Trilith,
    Baseline,
    Competitor(Competitor),
}

pub struct Program {
    pub kind: ProgramKind,
    /// The display name, which for a competitor includes its version.
    pub name: String,
    pub path: PathBuf,
}

/// The settings of all servers in a comparison.
#[derive(Clone, Copy)]
pub struct Setup {
    pub appendfsync: Appendfsync,
    /// The memory budget of Trilith and Kvrocks, or `None` for their defaults.
    pub memory_mib: Option<u64>,
    pub topology: Topology,
}

/// Trilith's deployment topology. Against three nodes, Redis and Valkey run with two asynchronous replicas.
#[derive(Clone, Copy, PartialEq)]
pub enum Topology {
    Single,
    Cluster,
    /// Three nodes in standalone mode, with the role of the node that clients connect to.
    Standalone(Role),
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Role {
    Leader,
    Follower,
}

impl Setup {
    pub fn is_replicated(self) -> bool {
        self.topology != Topology::Single
    }

    fn supports(self, peer: Competitor) -> bool {
        match peer {
            Competitor::Redis | Competitor::Valkey => self.memory_mib.is_none(),
            Competitor::Kvrocks => !self.is_replicated(),
        }
    }

    fn default_competitors(self) -> &'static [Competitor] {
        match (self.memory_mib, self.is_replicated()) {
            (Some(_), _) => &[Competitor::Kvrocks],
            (None, true) => &[Competitor::Redis],
            (None, false) => &[Competitor::Redis, Competitor::Valkey],
        }
    }
}

impl ComparisonArgs {
    /// Returns Trilith, followed by at least one other program. Competitors that are not installed only cause a warning.
    pub fn find_programs(&self, setup: Setup) -> io::Result<Vec<Program>> {
        let peers = match &self.against[..] {
            [] => setup.default_competitors(),
            chosen => chosen,
        };
        if let Some(peer) = peers.iter().find(|peer| !setup.supports(**peer)) {
            return Err(io::Error::other(format!(
                "cannot compare with {peer:?}: --memory-mib needs Kvrocks, and three nodes need Redis or Valkey"
            )));
        }
        let mut programs = vec![Program::trilith()?];
        programs.extend(self.baseline.clone().map(|path| Program {
            kind: ProgramKind::Baseline,
            name: "Baseline".into(),
            path,
        }));
        let directories = self.directories()?;
        for &peer in peers {
            match directories.iter().find_map(|path| peer.find_in(path)) {
                Some(program) => programs.push(program),
                None => eprintln!("benchmarks: skipping {peer:?}, which was not found"),
            }
        }
        if programs.len() == 1 {
            let text = "no server to compare with; name its directory with --servers";
            return Err(io::Error::other(text));
        }
        Ok(programs)
    }

    fn directories(&self) -> io::Result<Vec<PathBuf>> {
        if self.servers.is_empty() {
            let path = std::env::var_os("PATH").unwrap_or_default();
            return Ok(std::env::split_paths(&path).collect());
        }
        let mut directories = Vec::new();
        for root in &self.servers {
            let unreadable = |error| io::Error::other(format!("cannot read {root:?}: {error}"));
            let mut nested = Vec::new();
            for entry in fs::read_dir(root).map_err(unreadable)? {
                nested.push(entry?.path().join("bin"));
            }
            nested.sort();
            directories.extend([root.clone(), root.join("bin")]);
            directories.extend(nested);
        }
        Ok(directories)
    }
}

impl Competitor {
    /// Looks for this server's program in `directory`. Checks the name that the program reports, because Valkey also
    /// installs a `redis-server`.
    fn find_in(self, directory: &Path) -> Option<Program> {
        let (name, file) = match self {
            Self::Redis => ("Redis", "redis-server"),
            Self::Valkey => ("Valkey", "valkey-server"),
            Self::Kvrocks => ("Kvrocks", "kvrocks"),
        };
        let path = directory.join(file);
        let output = Command::new(&path).arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).to_lowercase();
        let rest = text.strip_prefix(&name.to_lowercase())?;
        let mut words = rest.split([' ', '=', '\n']);
        let version = words.find(|word| word.contains('.'))?;
        Some(Program {
            kind: ProgramKind::Competitor(self),
            name: format!("{name} {version}"),
            path,
        })
    }
}

impl Program {
    /// The build under test.
    pub fn trilith() -> io::Result<Self> {
        Ok(Self {
            kind: ProgramKind::Trilith,
            name: "Trilith".into(),
            path: binary()?.into(),
        })
    }

    /// Prefixes an error with the program's name.
    pub fn annotate_error(&self, error: &io::Error) -> io::Error {
        io::Error::new(error.kind(), format!("{}: {error}", self.name))
    }
}

/// The order of `servers` in a round. Each round starts with the next server.
pub fn turn_order(servers: usize, round: u16) -> impl Iterator<Item = usize> {
    (0..servers).map(move |turn| (usize::from(round) + turn) % servers)
}

/// A group of servers, the best of which Trilith is compared with.
pub struct Comparison {
    pub name: String,
    /// The servers, as indexes into the list of programs.
    pub others: Vec<usize>,
}

impl Comparison {
    /// Returns one comparison for all competitors and one for the baseline, omitting an empty group.
    pub fn all(programs: &[Program]) -> Vec<Self> {
        let is_peer = |index: &usize| matches!(programs[*index].kind, ProgramKind::Competitor(_));
        let (peers, baseline): (Vec<_>, Vec<_>) = (1..programs.len()).partition(is_peer);
        let groups = [peers, baseline].into_iter();
        let comparison = |others: Vec<usize>| {
            let names: Vec<&str> = others.iter().map(|&i| programs[i].name.as_str()).collect();
            let name = match names[..] {
                [] => return None,
                [only] => only.to_owned(),
                _ => format!("the better of {}", names.join(" and ")),
            };
            Some(Self { name, others })
        };
        groups.filter_map(comparison).collect()
    }
}
