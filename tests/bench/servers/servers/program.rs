//! Finds the servers' programs, and gives them equivalent settings.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::available_parallelism;

use clap::ValueEnum;
use trilith_tests::server::binary;

use crate::options::Appendfsync;

/// The options of every comparison.
#[derive(clap::Args)]
pub struct Selection {
    /// Servers to compare with [default: redis,valkey]
    #[arg(long, value_enum, value_delimiter = ',', value_name = "LIST")]
    against: Vec<Peer>,

    /// Directories that contain their programs, in DIR, DIR/bin or DIR/*/bin [default: PATH]
    #[arg(long, value_delimiter = ',', value_name = "DIRS")]
    servers: Vec<PathBuf>,

    /// Another build of Trilith to compare with
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,

    /// Sync policy of all servers
    #[arg(long, value_enum, default_value = "everysec")]
    pub appendfsync: Appendfsync,
}

/// A server other than Trilith.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Peer {
    Redis,
    Valkey,
    Kvrocks,
}

#[derive(Clone, Copy, PartialEq)]
pub enum ProgramKind {
    Trilith,
    Baseline,
    Peer(Peer),
}

pub struct Program {
    pub kind: ProgramKind,
    /// The display name, which for a peer includes its version.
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
    pub(super) fn is_replicated(self) -> bool {
        self.topology != Topology::Single
    }

    fn supports(self, peer: Peer) -> bool {
        match peer {
            Peer::Redis | Peer::Valkey => self.memory_mib.is_none(),
            Peer::Kvrocks => !self.is_replicated(),
        }
    }

    fn default_peers(self) -> &'static [Peer] {
        match (self.memory_mib, self.is_replicated()) {
            (Some(_), _) => &[Peer::Kvrocks],
            (None, true) => &[Peer::Redis],
            (None, false) => &[Peer::Redis, Peer::Valkey],
        }
    }
}

impl Selection {
    /// Returns Trilith, followed by at least one other program. A peer that is not installed is skipped with a warning.
    pub fn find_programs(&self, setup: Setup) -> io::Result<Vec<Program>> {
        let peers = match &self.against[..] {
            [] => setup.default_peers(),
            chosen => chosen,
        };
        if let Some(peer) = peers.iter().find(|peer| !setup.supports(**peer)) {
            return Err(io::Error::other(format!(
                "cannot compare with {peer:?}: --memory-mib needs Kvrocks, and three nodes need Redis or Valkey"
            )));
        }
        let mut programs = vec![Program::trilith()?];
        if let Some(path) = &self.baseline {
            programs.push(Program {
                kind: ProgramKind::Baseline,
                name: "Baseline".into(),
                path: path.clone(),
            });
        }
        let directories = self.directories()?;
        for &peer in peers {
            match directories.iter().find_map(|path| peer.find_in(path)) {
                Some(program) => programs.push(program),
                None => eprintln!("benchmarks: skipping {peer:?}, which was not found"),
            }
        }
        if programs.len() == 1 {
            return Err(io::Error::other(
                "no server to compare with; name its directory with --servers",
            ));
        }
        Ok(programs)
    }

    fn directories(&self) -> io::Result<Vec<PathBuf>> {
        if self.servers.is_empty() {
            let path = std::env::var_os("PATH").unwrap_or_default();
            return Ok(std::env::split_paths(&path).collect());
        }
        let mut directories = Vec::new();
        for directory in &self.servers {
            let unreadable =
                |error| io::Error::other(format!("cannot read {directory:?}: {error}"));
            let mut nested = Vec::new();
            for entry in fs::read_dir(directory).map_err(unreadable)? {
                nested.push(entry?.path().join("bin"));
            }
            nested.sort();
            directories.extend([directory.clone(), directory.join("bin")]);
            directories.extend(nested);
        }
        Ok(directories)
    }
}

impl Peer {
    /// Looks for the peer's program in `directory`. Checks the name that the program reports, because Valkey also installs
    /// a `redis-server`.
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
            kind: ProgramKind::Peer(self),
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

    /// The arguments of one process, except for its address. Its files are in the working directory.
    pub(super) fn arguments(&self, setup: Setup) -> io::Result<Vec<String>> {
        let appendfsync = setup.appendfsync.name();
        let line = match self.kind {
            ProgramKind::Trilith | ProgramKind::Baseline => {
                let memory = setup.memory_mib.map(|mib| format!(" --memory {mib}mb"));
                let memory = memory.unwrap_or_default();
                format!("serve --data store --http-port 0 --appendfsync {appendfsync}{memory}")
            }
            ProgramKind::Peer(Peer::Redis | Peer::Valkey) => {
                format!("--appendonly yes --appendfsync {appendfsync} --repl-diskless-sync-delay 0")
            }
            ProgramKind::Peer(Peer::Kvrocks) => kvrocks_arguments(setup)?,
        };
        let mut arguments: Vec<String> = line.split(' ').map(String::from).collect();
        if matches!(self.kind, ProgramKind::Peer(Peer::Redis | Peer::Valkey)) {
            arguments.extend(["--save".into(), String::new()]);
        }
        Ok(arguments)
    }
}

fn kvrocks_arguments(setup: Setup) -> io::Result<String> {
    let workers = available_parallelism()?;
    let sync = match setup.appendfsync {
        Appendfsync::Always => "yes",
        Appendfsync::Everysec | Appendfsync::No => "no",
    };
    let mut line = format!("--dir . --workers {workers} --rocksdb.write_options.sync {sync}");
    if let Some(mib) = setup.memory_mib {
        // The budget covers two write buffers and the block cache. Kvrocks may use up to four per column family.
        let buffer_mib = (mib / 8).clamp(1, 64);
        let cache_mib = mib.saturating_sub(2 * buffer_mib);
        line += &format!(" --rocksdb.write_buffer_size {buffer_mib}");
        line += &format!(" --rocksdb.block_cache_size {cache_mib}");
    }
    Ok(line)
}
