//! One server process on a loopback port, with a temporary directory. It never outlives its handle.
//!
//! Trilith and its peers are started and probed by the same code, so that their restart times are comparable.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::process::is_busy;
use trilith_tests::{Client, Reply};

use super::program::{Program, Setup};

const START_TIMEOUT: Duration = Duration::from_secs(300);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The resolution of restart times.
const PROBE_INTERVAL: Duration = Duration::from_millis(2);

const LOG_FILE: &str = "server.log";

/// The number of log lines that an error includes.
const LOG_TAIL_LINES: usize = 10;

pub struct Process {
    pub address: SocketAddr,
    command: Command,
    child: Child,
    directory: TempDir,
}

impl Process {
    /// Starts an empty server, as a Redis replica if there is a `primary`, and waits until it serves reads.
    pub fn start(program: &Program, setup: Setup, primary: Option<SocketAddr>) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let port = cluster_port()?;
        let log = File::create(directory.path().join(LOG_FILE))?;
        let mut command = Command::new(std::path::absolute(&program.path)?);
        command
            // Set for rustc in .cargo/config.toml. Redis has the same allocator.
            .env_remove("MALLOC_CONF")
            .args(program.arguments(setup)?)
            .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
            .current_dir(&directory)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        if let Some(primary) = primary {
            command.args(["--replicaof", "127.0.0.1", &primary.port().to_string()]);
        }
        let child = command.spawn().map_err(|error| {
            io::Error::other(format!("cannot start {:?}: {error}", program.path))
        })?;
        let mut process = Self {
            address: (Ipv4Addr::LOCALHOST, port).into(),
            command,
            child,
            directory,
        };
        process.await_reply(&["GET", "probe"])?;
        Ok(process)
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Kills and restarts the process. Returns the time from the restart until `probe` reads a value.
    pub fn restart(&mut self, probe: &[&str]) -> io::Result<Duration> {
        self.kill()?;
        let start = Instant::now();
        self.child = self.command.spawn()?;
        match self.await_reply(probe)? {
            Reply::Bulk(_) => Ok(start.elapsed()),
            other => Err(io::Error::other(format!(
                "unexpected reply to {probe:?} after the restart: {other:?}"
            ))),
        }
    }

    /// Sends SHUTDOWN, and waits until the process has exited successfully.
    pub fn shut_down(mut self) -> io::Result<()> {
        // There is a reply only if the command is rejected.
        if let Ok(reply) = Client::connect(self.address)?.call(&["SHUTDOWN"]) {
            return Err(io::Error::other(format!("SHUTDOWN replied {reply:?}")));
        }
        let exit_status = || self.child.try_wait().transpose();
        match poll_for("the server's exit", STOP_TIMEOUT, exit_status)?? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(format!("the server exited with {status}"))),
        }
    }

    /// Sends SIGKILL. An AOF rewrite child survives the signal, so this also waits for it, to keep it from slowing down the
    /// next measurement.
    fn kill(&mut self) -> io::Result<()> {
        let children = format!("/proc/{0}/task/{0}/children", self.pid());
        let children = fs::read_to_string(children).unwrap_or_default();
        self.child.kill()?;
        self.child.wait()?;
        let start = Instant::now();
        for child in children.split_whitespace().flat_map(str::parse::<u32>) {
            while is_busy(child).unwrap_or(false) && start.elapsed() < START_TIMEOUT {
                sleep(PROBE_INTERVAL);
            }
        }
        Ok(())
    }

    /// Retries `command` until the reply is not an error such as `LOADING`, and returns that reply.
    fn await_reply(&mut self, command: &[&str]) -> io::Result<Reply> {
        let start = Instant::now();
        let failure = loop {
            if let Some(status) = self.child.try_wait()? {
                break format!("exited at startup with {status}");
            }
            if start.elapsed() > START_TIMEOUT {
                break format!("no reply within {START_TIMEOUT:?} of starting");
            }
            match Client::connect(self.address).and_then(|mut client| client.call(command)) {
                Ok(Reply::Error(_)) | Err(_) => sleep(PROBE_INTERVAL),
                Ok(reply) => return Ok(reply),
            }
        };
        let log = fs::read_to_string(self.directory.path().join(LOG_FILE)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
        Err(io::Error::other(format!("{failure}\n{tail}")))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.kill();
    }
}
