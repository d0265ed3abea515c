//! Finds the servers' programs, and runs them with like settings.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::{available_parallelism, sleep};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use trilith_tests::process::{is_busy, processor_time};
use trilith_tests::server::{binary, cluster_port};
use trilith_tests::{Client, Reply};

use super::Options;
use crate::options::Appendfsync;

/// How long a server may take to answer, or to finish its background work.
const PATIENCE: Duration = Duration::from_secs(300);

/// The time between two looks at a server, and how many in a row have to find it idle.
const LOOK_EVERY: Duration = Duration::from_millis(2);
const IDLE_LOOKS: usize = 5;

const LOG: &str = "server.log";

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Trilith,
    Baseline,
    Redis,
    Valkey,
    Kvrocks,
}

/// A server's program.
pub struct Program {
    pub kind: Kind,
    pub name: String,
    path: PathBuf,
}

/// What all servers of a section are set to.
#[derive(Clone, Copy)]
pub struct Setup {
    pub appendfsync: Appendfsync,
    /// For the servers that keep their data on disk.
    pub memory_mib: Option<u64>,
}

impl Program {
    /// Trilith first. A server that is not found is left out, with a message.
    pub fn find_all(options: &Options) -> io::Result<Vec<Self>> {
        let own = |kind, name: &str, path: &Path| Self {
            kind,
            name: name.into(),
            path: path.into(),
        };
        let mut programs = vec![own(Kind::Trilith, "Trilith", binary()?)];
        programs.extend(
            options
                .baseline
                .iter()
                .map(|path| own(Kind::Baseline, "baseline", path)),
        );
        let directories = directories(options.servers.as_deref())?;
        for (kind, name, file) in [
            (Kind::Redis, "Redis", "redis-server"),
            (Kind::Valkey, "Valkey", "valkey-server"),
            (Kind::Kvrocks, "Kvrocks", "kvrocks"),
        ] {
            let mut paths = directories.iter().map(|directory| directory.join(file));
            match paths.find_map(|path| Self::identify(kind, name, path)) {
                Some(program) => programs.push(program),
                None => eprintln!("figures: {file} was not found, and is left out"),
            }
        }
        Ok(programs)
    }

    /// `None` unless the program calls itself `name`: Valkey installs a redis-server too.
    fn identify(kind: Kind, name: &str, path: PathBuf) -> Option<Self> {
        let output = Command::new(&path).arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout).to_lowercase();
        let mut words = text
            .strip_prefix(&name.to_lowercase())?
            .split([' ', '=', '\n']);
        let version = words.find(|word| word.contains('.'))?;
        Some(Self {
            kind,
            name: format!("{name} {version}"),
            path,
        })
    }

    /// Its arguments besides the address, with its files in the working directory.
    fn arguments(&self, setup: Setup) -> io::Result<Vec<String>> {
        let appendfsync = setup.appendfsync.name();
        let mut line = match self.kind {
            Kind::Trilith | Kind::Baseline => {
                format!("serve --data store --http-port 0 --appendfsync {appendfsync}")
            }
            Kind::Redis | Kind::Valkey => format!("--appendonly yes --appendfsync {appendfsync}"),
            Kind::Kvrocks => {
                let syncs = if setup.appendfsync == Appendfsync::Always {
                    "yes"
                } else {
                    "no"
                };
                format!(
                    "--dir . --workers {} --rocksdb.write_options.sync {syncs}",
                    available_parallelism()?
                )
            }
        };
        match (self.kind, setup.memory_mib) {
            (Kind::Trilith | Kind::Baseline, Some(mib)) => line += &format!(" --memory {mib}mb"),
            (Kind::Kvrocks, Some(mib)) => {
                // It has up to four write buffers for each column family.
                let buffer_mib = (mib / 8).clamp(1, 64);
                line += &format!(" --rocksdb.write_buffer_size {buffer_mib}");
                line += &format!(
                    " --rocksdb.block_cache_size {}",
                    mib.saturating_sub(2 * buffer_mib)
                );
            }
            _ => {}
        }
        let mut arguments: Vec<String> = line.split(' ').map(String::from).collect();
        if self.kind != Kind::Kvrocks {
            arguments.extend(["--save".into(), String::new()]);
        }
        Ok(arguments)
    }
}

/// Where programs are looked for.
fn directories(given: Option<&Path>) -> io::Result<Vec<PathBuf>> {
    let Some(given) = given else {
        return Ok(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect());
    };
    let named = |error| io::Error::other(format!("{}: {error}", given.display()));
    let mut directories = vec![given.into(), given.join("bin")];
    for entry in fs::read_dir(given).map_err(named)? {
        directories.push(entry?.path().join("bin"));
    }
    directories[2..].sort();
    Ok(directories)
}

/// A server on loopback, killed when it is dropped.
pub struct Running {
    pub name: String,
    pub address: SocketAddr,
    command: Command,
    child: Child,
    directory: TempDir,
}

impl Running {
    /// Starts it without data, and waits until it answers.
    pub fn start(program: &Program, setup: Setup) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let port = cluster_port()?;
        let log = File::create(directory.path().join(LOG))?;
        let mut command = Command::new(std::path::absolute(&program.path)?);
        command
            .args(program.arguments(setup)?)
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .current_dir(&directory)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let named = |error| io::Error::other(format!("{}: {error}", program.path.display()));
        let mut server = Self {
            name: program.name.clone(),
            address: (Ipv4Addr::LOCALHOST, port).into(),
            child: command.spawn().map_err(named)?,
            command,
            directory,
        };
        server.await_get().map_err(|error| server.blame(&error))?;
        Ok(server)
    }

    /// Kills it and starts it again: the time from the start to the first value.
    pub fn restart(&mut self) -> io::Result<Duration> {
        self.child.kill()?;
        self.child.wait()?;
        let start = Instant::now();
        self.child = self.command.spawn()?;
        let Reply::Bulk(_) = self.await_get()? else {
            return Err(io::Error::other("a key is missing after the restart"));
        };
        let took = start.elapsed();
        self.await_idle()?;
        Ok(took)
    }

    /// The first reply to a GET that is no error.
    fn await_get(&mut self) -> io::Result<Reply> {
        let start = Instant::now();
        while self.child.try_wait()?.is_none() && start.elapsed() < PATIENCE {
            let client = Client::connect(self.address);
            match client.and_then(|mut client| client.call(&["GET", "key:000000000000"])) {
                Ok(Reply::Error(_)) | Err(_) => sleep(LOOK_EVERY),
                Ok(reply) => return Ok(reply),
            }
        }
        Err(io::Error::other("it does not answer"))
    }

    /// Waits until its background work is done, which would take time from the next server's turn.
    pub fn await_idle(&self) -> io::Result<()> {
        let (start, mut idle_looks) = (Instant::now(), 0);
        while idle_looks < IDLE_LOOKS {
            if start.elapsed() > PATIENCE {
                return Err(io::Error::other("its background work does not end"));
            }
            sleep(LOOK_EVERY);
            idle_looks = if is_busy(self.child.id())? {
                0
            } else {
                idle_looks + 1
            };
        }
        Ok(())
    }

    pub fn processor_time(&self) -> io::Result<Duration> {
        processor_time(self.child.id())
    }

    /// The error with the server's name and output.
    pub fn blame(&self, error: &io::Error) -> io::Error {
        let log = fs::read_to_string(self.directory.path().join(LOG)).unwrap_or_default();
        io::Error::other(format!("{}: {error}\n{log}", self.name))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
