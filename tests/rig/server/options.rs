//! Builds the command line of a Trilith server.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::{Server, binary};
use crate::ports::{cluster_port, ephemeral_port};

/// The number of start attempts. A port that was just free may be taken before the server binds it.
const PORT_ATTEMPTS: usize = 5;

/// Options for starting a Trilith server.
#[derive(Clone, Debug)]
#[must_use]
pub struct ServerOptions {
    appendfsync: &'static str,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    start_timeout: Duration,
    host: IpAddr,
    bind: Option<IpAddr>,
    port: Option<u16>,
    has_http: bool,
    launcher: Vec<String>,
    program: Option<PathBuf>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            appendfsync: "always",
            arguments: Vec::new(),
            environment: Vec::new(),
            start_timeout: Duration::from_secs(30),
            host: Ipv4Addr::LOCALHOST.into(),
            bind: None,
            port: None,
            has_http: true,
            launcher: Vec::new(),
            program: None,
        }
    }
}

impl ServerOptions {
    /// Sets `--appendfsync`: `always` (the default here), `everysec` or `no`.
    pub fn appendfsync(mut self, policy: &'static str) -> Self {
        self.appendfsync = policy;
        self
    }

    /// Appends command-line arguments after the default ones.
    pub fn arguments<A: Into<String>>(mut self, arguments: impl IntoIterator<Item = A>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets a variable in the server's environment.
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    /// Sets how long the server may take to send its first `PONG`.
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout;
        self
    }

    /// Sets a fixed client port instead of a free one.
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Sets the address to listen on instead of loopback. Also set a port, because free ports are probed only on loopback.
    pub fn host(mut self, host: IpAddr) -> Self {
        self.host = host;
        self
    }

    /// Sets a bind address that differs from the one clients connect to, such as the wildcard address.
    pub fn bind(mut self, bind: IpAddr) -> Self {
        self.bind = Some(bind);
        self
    }

    /// Starts the server through a command that execs it, such as `nsenter`.
    pub fn launcher<A: Into<String>>(mut self, command: impl IntoIterator<Item = A>) -> Self {
        self.launcher = command.into_iter().map(Into::into).collect();
        self
    }

    /// Runs the given binary, such as an earlier version, instead of this workspace's.
    pub fn program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// Disables the HTTP port.
    pub fn without_http(mut self) -> Self {
        self.has_http = false;
        self
    }

    /// Starts a server on the store in `data`, and waits until it replies to PING.
    pub fn start(&self, data: &Path) -> io::Result<Server> {
        for _ in 1..PORT_ATTEMPTS {
            match self.start_once(data) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
                other => return other,
            }
        }
        self.start_once(data)
    }

    fn start_once(&self, data: &Path) -> io::Result<Server> {
        let port = self.port.map_or_else(cluster_port, Ok)?;
        let http_port = self.has_http.then(ephemeral_port).transpose()?;
        // Tests may connect from non-loopback addresses, without a password.
        let is_protected = if self.host.is_loopback() { "yes" } else { "no" };
        let mut command = self.command()?;
        command
            .env("TRILITH_PROTECTED_MODE", is_protected)
            .args(["serve", "--data"])
            .arg(data)
            .args(["--bind", &self.bind.unwrap_or(self.host).to_string()])
            .args(["--port", &port.to_string()])
            .args(["--http-port", &http_port.unwrap_or(0).to_string()])
            .args(["--appendfsync", self.appendfsync])
            .args(&self.arguments)
            .envs(self.environment.iter().cloned());
        let log = data.with_extension("server.log");
        let mut server = Server::spawn(command, (self.host, port).into(), log, self.start_timeout)?;
        server.http_port = http_port;
        Ok(server)
    }

    /// Builds the command that runs the binary, through the launcher if there is one.
    fn command(&self) -> io::Result<Command> {
        let binary = match &self.program {
            Some(program) => program,
            None => binary()?,
        };
        let Some((program, arguments)) = self.launcher.split_first() else {
            return Ok(Command::new(binary));
        };
        let mut command = Command::new(program);
        command.args(arguments).arg(binary);
        Ok(command)
    }
}
