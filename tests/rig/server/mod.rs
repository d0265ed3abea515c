//! Starts, awaits and stops server processes: Trilith's, and those of the servers that it is compared with.
//!
//! All are started and probed by the same code, so that their restart times are comparable. A server never outlives its
//! handle.

mod binary;
mod options;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

pub use binary::binary;
pub use options::ServerOptions;

use crate::ports::cluster_port;
use crate::{Client, Reply, process};

/// The interval at which a server is polled, and therefore the resolution of measured restart times.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The time allowed for a server other than Trilith to start and load its files.
const COMPETITOR_START_TIMEOUT: Duration = Duration::from_secs(60);

/// The time allowed for the children of a killed server to finish.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(300);

/// A running server process, which is killed on drop.
pub struct Server {
    command: Box<Command>,
    child: Child,
    address: SocketAddr,
    http_port: Option<u16>,
    log: PathBuf,
}

impl Server {
    /// Starts Trilith with the default options.
    pub fn start(data: &Path) -> io::Result<Self> {
        ServerOptions::default().start(data)
    }

    /// Starts Redis, Valkey or Kvrocks on a free loopback port with its files in `directory`, and waits until it has loaded
    /// them.
    pub fn start_competitor(
        program: &Path,
        directory: &Path,
        arguments: &[&str],
    ) -> io::Result<Self> {
        let port = cluster_port()?;
        let mut command = Command::new(program);
        command
            // .cargo/config.toml sets this for rustc's jemalloc, but it would also affect Redis's.
            .env_remove("MALLOC_CONF")
            // SORT ALPHA compares by the locale.
            .env("LC_ALL", "C")
            .args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"])
            .arg(directory)
            .args(arguments);
        let (address, log) = ((Ipv4Addr::LOCALHOST, port), directory.join("redis.log"));
        Self::spawn(command, address.into(), log, COMPETITOR_START_TIMEOUT)
    }

    /// Runs `command` with its output in the file `log`, and waits until it replies to PING at `address`.
    fn spawn(
        mut command: Command,
        address: SocketAddr,
        log: PathBuf,
        timeout: Duration,
    ) -> io::Result<Self> {
        let output = File::create(&log)?;
        command.stdin(Stdio::null());
        command.stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().map_err(|error| {
            let text = format!("cannot start {:?}: {error}", command.get_program());
            io::Error::new(error.kind(), text)
        })?;
        let mut server = Self {
            command: Box::new(command),
            child,
            address,
            http_port: None,
            log,
        };
        server.retry(&["PING"], is_alive, timeout)?;
        Ok(server)
    }

    /// Opens a connection to the server.
    pub fn connect(&self) -> io::Result<Client> {
        Client::connect(self.address)
    }

    /// Returns the server's client address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the server's HTTP address. Panics if it has none.
    pub fn http_address(&self) -> SocketAddr {
        let port = self.http_port.expect("the server has an HTTP port");
        (Ipv4Addr::LOCALHOST, port).into()
    }

    /// Returns the body of the server's response to `/readyz`: `ready`, or the reason why it is not.
    pub fn readiness(&self) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.http_address())?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        let request = "GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        match head.starts_with("HTTP/1.1 200") == (body == "ready\n") {
            true => Ok(body.trim().to_owned()),
            false => Err(io::Error::other(format!(
                "status and body disagree: {response}"
            ))),
        }
    }

    /// The process's id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the server's log output so far.
    pub fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub fn kill(mut self) -> io::Result<()> {
        self.kill_now()
    }

    /// Like [`Server::kill`], but keeps the handle so that the caller can read the log.
    pub fn kill_now(&mut self) -> io::Result<()> {
        if self.child.try_wait()?.is_some() {
            return Ok(());
        }
        let orphans = process::children(self.pid());
        self.child.kill()?;
        self.child.wait()?;
        // The child in which Redis rewrites its AOF survives the signal, and would slow down the next measurement.
        let start = Instant::now();
        let is_busy = |&pid: &u32| process::is_busy(pid).unwrap_or(false);
        while orphans.iter().any(is_busy) && start.elapsed() < ORPHAN_TIMEOUT {
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Kills the process and runs its command again. Returns the time from that start until `probe` reads a value.
    pub fn time_restart(&mut self, probe: &[&str], timeout: Duration) -> io::Result<Duration> {
        self.kill_now()?;
        let start = Instant::now();
        self.child = self.command.spawn()?;
        match self.await_reply(probe, timeout)? {
            Reply::Bulk(_) => Ok(start.elapsed()),
            other => Err(io::Error::other(format!(
                "unexpected reply to {probe:?} after the restart: {other:?}"
            ))),
        }
    }

    /// Sends SIGTERM, and waits until the process has exited.
    #[cfg(unix)]
    pub fn terminate(mut self, timeout: Duration) -> io::Result<ExitStatus> {
        self.signal("TERM")?;
        self.await_exit(timeout)
    }

    /// Sends the named signal, such as `STOP`, to the process.
    #[cfg(unix)]
    pub fn signal(&self, name: &str) -> io::Result<()> {
        process::signal(self.pid(), name)
    }

    /// Sends SHUTDOWN and waits for the process to end.
    pub fn shutdown(mut self, timeout: Duration) -> io::Result<ExitStatus> {
        // The server replies only if it rejects the command. Otherwise the connection closes.
        if let Ok(Reply::Error(error)) = self.connect()?.call(&["SHUTDOWN"]) {
            return Err(io::Error::other(format!("SHUTDOWN was refused: {error}")));
        }
        self.await_exit(timeout)
    }

    /// Waits for the process to exit. On a timeout, kills it and returns an error.
    pub fn await_exit(&mut self, timeout: Duration) -> io::Result<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if start.elapsed() > timeout {
                self.kill_now()?;
                let text = format!("still running after {timeout:?}:\n{}", self.output());
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
            sleep(POLL_INTERVAL);
        }
    }

    /// Retries `command` until the reply is not an error such as `LOADING`, and returns that reply.
    pub fn await_reply(&mut self, command: &[&str], timeout: Duration) -> io::Result<Reply> {
        self.retry(command, |reply| !matches!(reply, Reply::Error(_)), timeout)
    }

    /// Retries `command` until `accept` holds for its reply. Fails with the server's log if the process exits.
    fn retry(
        &mut self,
        command: &[&str],
        accept: fn(&Reply) -> bool,
        timeout: Duration,
    ) -> io::Result<Reply> {
        let start = Instant::now();
        loop {
            let reply = self.connect().and_then(|mut client| client.call(command));
            // Checked first, because the reply may have come from another server on the same port.
            if let Some(status) = self.child.try_wait()? {
                let text = format!("ended with {status}:\n{}", self.output());
                return Err(match text.contains("another program") {
                    true => io::Error::new(ErrorKind::AddrInUse, text),
                    false => io::Error::other(text),
                });
            }
            if let Some(reply) = reply.ok().filter(accept) {
                return Ok(reply);
            }
            if start.elapsed() > timeout {
                let text = format!("{command:?} failed for {timeout:?}:\n{}", self.output());
                return Err(io::Error::new(ErrorKind::TimedOut, text));
            }
            sleep(POLL_INTERVAL);
        }
    }
}

/// Whether a reply to PING shows a running server, which may require authentication first.
fn is_alive(reply: &Reply) -> bool {
    match reply {
        Reply::Simple(text) => text == "PONG",
        Reply::Error(text) => text.starts_with("NOAUTH"),
        _ => false,
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `drop` cannot report an error.
        let _ = self.kill_now();
    }
}
