//! The real server binary as a child process on free loopback ports.
//!
//! A server never outlives its handle: dropping the handle kills the process by its pid. The binary is `TRILITH_BIN` if
//! that is set, and is otherwise built by cargo in this workspace.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::ports::{cluster_port, ephemeral_port};
use crate::{Client, Reply};

/// The number of start attempts. A port that was just free may be taken before the server binds it.
const PORT_ATTEMPTS: usize = 5;

/// Options for starting a server process.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    appendfsync: &'static str,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    start_timeout: Duration,
    host: IpAddr,
    bind: Option<IpAddr>,
    port: Option<u16>,
    in_cluster: bool,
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
            in_cluster: false,
            launcher: Vec::new(),
            program: None,
        }
    }
}

impl ServerOptions {
    /// Sets `--appendfsync`: `always` (the default here), `everysec` or `no`.
    #[must_use]
    pub fn appendfsync(mut self, policy: &'static str) -> Self {
        self.appendfsync = policy;
        self
    }

    /// Appends command-line arguments after the default ones.
    #[must_use]
    pub fn arguments<A: Into<String>>(mut self, arguments: impl IntoIterator<Item = A>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Sets a variable in the server's environment.
    #[must_use]
    pub fn env(mut self, name: &str, value: impl Into<String>) -> Self {
        self.environment.push((name.to_owned(), value.into()));
        self
    }

    /// Sets how long the server may take to send its first `PONG`.
    #[must_use]
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = timeout;
        self
    }

    /// Sets a fixed client port instead of a free one.
    #[must_use]
    pub fn port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Sets the address to listen on instead of loopback. Also set a port, because free ports are probed only on loopback.
    #[must_use]
    pub fn host(mut self, host: IpAddr) -> Self {
        self.host = host;
        self
    }

    /// Sets a bind address that differs from the one clients connect to, such as the wildcard address.
    #[must_use]
    pub fn bind(mut self, bind: IpAddr) -> Self {
        self.bind = Some(bind);
        self
    }

    /// Starts the server through a command that execs it, such as `nsenter`.
    #[must_use]
    pub fn launcher<A: Into<String>>(mut self, command: impl IntoIterator<Item = A>) -> Self {
        self.launcher = command.into_iter().map(Into::into).collect();
        self
    }

    /// Runs the given binary, such as an earlier version, instead of this workspace's.
    #[must_use]
    pub fn program(mut self, program: &Path) -> Self {
        self.program = Some(program.to_owned());
        self
    }

    /// Chooses a client port whose cluster bus port is also free.
    #[must_use]
    pub fn in_cluster(mut self) -> Self {
        self.in_cluster = true;
        self
    }

    /// Starts a server on the store in `data`, and waits until it replies to PING.
    pub fn start(&self, data: &Path) -> io::Result<Server> {
        let mut last_error = None;
        for _ in 0..PORT_ATTEMPTS {
            match self.start_once(data) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => last_error = Some(error),
                other => return other,
            }
        }
        Err(last_error.unwrap_or_else(|| io::Error::other("no port was free")))
    }

    fn choose_ports(&self) -> io::Result<(u16, u16)> {
        let (free_port, http_port) = (cluster_port()?, ephemeral_port()?);
        let port = match self.port {
            Some(port) => port,
            None if self.in_cluster => cluster_port()?,
            None => free_port,
        };
        Ok((port, http_port))
    }

    fn start_once(&self, data: &Path) -> io::Result<Server> {
        let (port, http_port) = self.choose_ports()?;
        let log = data.with_extension("server.log");
        let output = File::create(&log)?;
        // Tests may connect from non-loopback addresses, without a password.
        let is_protected = if self.host.is_loopback() { "yes" } else { "no" };
        let child = self
            .command()?
            .env("TRILITH_PROTECTED_MODE", is_protected)
            .arg("serve")
            .arg("--data")
            .arg(data)
            .args(["--bind", &self.bind.unwrap_or(self.host).to_string()])
            .args(["--port", &port.to_string()])
            .args(["--http-port", &http_port.to_string()])
            .args(["--appendfsync", self.appendfsync])
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        let mut server = Server {
            child,
            address: SocketAddr::from((self.host, port)),
            http: SocketAddr::from((Ipv4Addr::LOCALHOST, http_port)),
            log,
        };
        server.await_pong(self.start_timeout)?;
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

/// A running Trilith server process, which is killed on drop.
pub struct Server {
    child: Child,
    address: SocketAddr,
    http: SocketAddr,
    log: PathBuf,
}

impl Server {
    /// Starts a server with the default options.
    pub fn start(data: &Path) -> io::Result<Self> {
        ServerOptions::default().start(data)
    }

    /// Opens a connection to the server.
    pub fn connect(&self) -> io::Result<Client> {
        Client::connect(self.address)
    }

    /// Returns the server's client address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the server's HTTP address.
    pub fn http_address(&self) -> SocketAddr {
        self.http
    }

    /// Returns the body of the server's response to `/readyz`: `ready`, or the reason why it is not.
    pub fn readiness(&self) -> io::Result<String> {
        let mut stream = TcpStream::connect(self.http)?;
        stream.set_read_timeout(Some(Duration::from_secs(30)))?;
        stream
            .write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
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
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// Kills the process with SIGKILL, and waits until it has exited.
    pub fn kill(mut self) -> io::Result<()> {
        self.kill_now()
    }

    /// Like [`Server::kill`], but keeps the handle so that the caller can read the log.
    pub fn kill_now(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(drop)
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
        crate::process::signal(self.pid(), name)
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
                self.child.kill()?;
                self.child.wait()?;
                let text = format!("still running after {timeout:?}:\n{}", self.output());
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    fn await_pong(&mut self, timeout: Duration) -> io::Result<()> {
        let start = Instant::now();
        loop {
            if let Ok(mut client) = self.connect()
                && client.call(&["PING"]).is_ok_and(|reply| is_alive(&reply))
            {
                // The reply may have come from another server on the same port.
                if self.child.try_wait()?.is_none() {
                    return Ok(());
                }
            }
            if let Some(status) = self.child.try_wait()? {
                let output = self.output();
                let kind = if output.contains("another program") {
                    io::ErrorKind::AddrInUse
                } else {
                    io::ErrorKind::Other
                };
                return Err(io::Error::new(
                    kind,
                    format!("ended with {status}:\n{output}"),
                ));
            }
            if start.elapsed() > timeout {
                let text = format!("no PONG within {timeout:?}:\n{}", self.output());
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
            std::thread::sleep(Duration::from_millis(5));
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
        // Ignore errors: the process may have exited already, and `drop` cannot report others.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the path of the server binary: `TRILITH_BIN`, or the result of a cargo build that runs once per test process.
pub fn binary() -> io::Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let found = BINARY.get_or_init(|| match std::env::var_os("TRILITH_BIN") {
        Some(path) => Ok(path.into()),
        None => build().map_err(|error| error.to_string()),
    });
    found
        .as_deref()
        .map_err(|error| io::Error::other(error.clone()))
}

fn build() -> io::Result<PathBuf> {
    // Binaries are in target/PROFILE, and tests in its subdirectory deps.
    let program = std::env::current_exe()?;
    let profile = (program.ancestors().skip(1))
        .find(|directory| !directory.ends_with("deps"))
        .ok_or_else(|| io::Error::other("no target directory"))?;
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(crate::source::root()).args([
        "build",
        "--quiet",
        "--package",
        "trilith-server",
    ]);
    // The directory of the `dev` profile is named debug.
    if let Some(name) = profile.file_name().filter(|name| *name != "debug") {
        cargo.arg("--profile").arg(name);
    }
    // Cargo set these variables for this test. The build script of `ring` depends on them, so each run would recompile the
    // server.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(&name);
        }
    }
    let status = cargo.status()?;
    if !status.success() {
        return Err(io::Error::other(format!(
            "building trilith-server ended with {status}"
        )));
    }
    Ok(profile
        .join("trilith")
        .with_extension(std::env::consts::EXE_EXTENSION))
}
