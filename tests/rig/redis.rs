//! Redis and Valkey as reference servers for tests, and the tools installed with them.

use std::io;
use std::ops::{Deref, RangeBounds};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::{Server, skip, source};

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
pub struct RedisServer(Server);

impl RedisServer {
    /// Starts the system's server on a free loopback port with its files in `directory`, and waits until it has loaded
    /// them. `arguments` are appended to its command line.
    pub fn start<A: AsRef<str>>(directory: &Path, arguments: &[A]) -> io::Result<Self> {
        Self::spawn(Path::new("redis-server"), directory, arguments)
    }

    fn spawn<A: AsRef<str>>(program: &Path, directory: &Path, arguments: &[A]) -> io::Result<Self> {
        let mut all = vec!["--save", ""];
        all.extend(arguments.iter().map(AsRef::as_ref));
        Server::start_competitor(program, directory, &all).map(Self)
    }
}

impl Deref for RedisServer {
    type Target = Server;

    fn deref(&self) -> &Server {
        &self.0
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
        let reason = format!("it does not work with redis-server {major}.{minor}");
        skip(reason);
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
