//! Runs a Redis or Valkey server as a child process that never outlives its handle, and locates the tools installed with
//! it.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use crate::cluster::poll_for;
use crate::ports::ephemeral_port;
use crate::{Client, Reply, skip, source};

/// The time allowed for starting and loading existing data.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A recent reference server that tests compare with. tests/runner/needs.sh installs these servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Oracle {
    /// Redis 8.8.
    Redis,
    /// Valkey 9.1.
    Valkey,
}

impl Oracle {
    /// Returns the path of one of the server's programs, given its Redis name, such as `redis-cli`.
    pub fn program(self, name: &str) -> PathBuf {
        let directory = match self {
            Self::Redis => "target/oracles/redis/bin",
            Self::Valkey => "target/oracles/valkey/bin",
        };
        source::root().join(directory).join(name)
    }

    /// Whether the server is installed. If not, the test is reported as skipped.
    pub fn is_installed(self) -> bool {
        let program = self.program("redis-server");
        if !program.exists() {
            skip(format!("{} is not installed", program.display()));
        }
        program.exists()
    }

    /// Starts this server, as [`RedisServer::start`] starts the system's.
    pub fn start<A: AsRef<str>>(
        self,
        directory: &Path,
        arguments: &[A],
    ) -> io::Result<RedisServer> {
        RedisServer::spawn(&self.program("redis-server"), directory, arguments)
    }
}

/// A running Redis or Valkey process, which is killed on drop.
pub struct RedisServer {
    child: Child,
    address: SocketAddr,
    log: PathBuf,
}

impl RedisServer {
    /// Starts the system's server on a free loopback port with its files in `directory`, and waits until it has loaded
    /// them. `arguments` are appended to its command line.
    pub fn start<A: AsRef<str>>(directory: &Path, arguments: &[A]) -> io::Result<Self> {
        Self::spawn(Path::new("redis-server"), directory, arguments)
    }

    fn spawn<A: AsRef<str>>(program: &Path, directory: &Path, arguments: &[A]) -> io::Result<Self> {
        let port = ephemeral_port()?;
        let log = directory.join("redis.log");
        let output = File::create(&log)?;
        let child = Command::new(program)
            // Set for rustc in .cargo/config.toml. Redis has the same allocator.
            .env_remove("MALLOC_CONF")
            .args(["--port", &port.to_string()])
            .args(["--bind", "127.0.0.1"])
            .args(["--dir".as_ref(), directory.as_os_str()])
            .args(["--save", ""])
            .args(arguments.iter().map(AsRef::as_ref))
            // SORT ALPHA compares by the locale.
            .env("LC_ALL", "C")
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        let mut server = Self {
            child,
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            log,
        };
        server.await_pong()?;
        Ok(server)
    }

    fn await_pong(&mut self) -> io::Result<()> {
        poll_for("a PONG of redis-server", START_TIMEOUT, || {
            // Stop polling if the process has exited.
            if let Ok(Some(status)) = self.child.try_wait() {
                return Some(Err(io::Error::other(format!(
                    "redis-server ended with {status}:\n{}",
                    self.output()
                ))));
            }
            let reply = Client::connect(self.address).ok()?.call(&["PING"]);
            (reply.ok()? == Reply::Simple("PONG".into())).then_some(Ok(()))
        })?
    }

    /// Returns the server's client address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The process's id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Opens a connection to the server.
    pub fn connect(&self) -> io::Result<Client> {
        Client::connect(self.address)
    }

    /// Returns the server's log output so far.
    pub fn output(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for RedisServer {
    fn drop(&mut self) {
        // Ignore errors: the process may have exited already, and `drop` cannot report others.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Redis's version, as major and minor number. `None` if redis-server or one of the tools that check its files is not
/// installed; the test is then reported as skipped.
pub fn version() -> Option<(u32, u32)> {
    installed_version().map_err(skip).ok()
}

/// Whether the installed Redis has one of these versions. If not, the test is reported as skipped.
pub fn has_version(wanted: impl RangeBounds<(u32, u32)>) -> bool {
    let Some((major, minor)) = version() else {
        return false;
    };
    let is_wanted = wanted.contains(&(major, minor));
    if !is_wanted {
        skip(format!(
            "it does not work with redis-server {major}.{minor}"
        ));
    }
    is_wanted
}

fn installed_version() -> Result<(u32, u32), String> {
    let run_version = |tool: &str| {
        let output = Command::new(tool).arg("--version").output();
        output.map_err(|_| format!("{tool} is not installed"))
    };
    run_version("redis-check-rdb")?;
    run_version("redis-check-aof")?;
    let text = String::from_utf8_lossy(&run_version("redis-server")?.stdout).into_owned();
    let parsed = text.split_once("v=").and_then(|(_, numbers)| {
        let mut numbers = numbers.split(['.', ' ']).map(str::parse);
        Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
    });
    parsed.ok_or_else(|| "redis-server reports no version".to_owned())
}
