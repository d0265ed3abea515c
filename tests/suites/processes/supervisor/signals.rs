//! SIGTERM and SIGINT stop the program in every phase, also as PID 1. SIGHUP does not stop the server.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::{Mode, OFlags};
use rustix::process::{Pid, Signal, kill_process};
use trilith_tests::Server;
use trilith_tests::cluster::poll_for;
use trilith_tests::ports::{BUS_OFFSET, cluster_port};
use trilith_tests::server::binary;

use super::{TIMEOUT, unshare};
use crate::support::{ClientExt, KillOnDrop, to_str, wait_until};

struct Process {
    child: KillOnDrop,
    is_pid_1: bool,
}

impl Process {
    /// Starts the program, as PID 1 unless that part of the test is skipped.
    fn start(arguments: &[&str]) -> Self {
        let namespace = unshare(&["--pid", "--fork", "--kill-child"]);
        let is_pid_1 = namespace.is_some();
        let mut command = namespace.unwrap_or_else(|| Command::new("env"));
        command.arg(binary().unwrap()).args(arguments);
        let child = KillOnDrop(command.stdin(Stdio::null()).spawn().unwrap());
        Self { child, is_pid_1 }
    }

    fn serve(data: &Path, arguments: &[&str]) -> Self {
        let port = cluster_port().unwrap().to_string();
        let common = ["--data", to_str(data), "--port", &port, "--http-port", "0"];
        Self::start(&[&["serve"], &common[..], arguments].concat())
    }

    fn signal(&self, signal: Signal) {
        let id = self.child.0.id();
        let pid = match self.is_pid_1 {
            true => fs::read_to_string(format!("/proc/{id}/task/{id}/children")).unwrap(),
            false => id.to_string(),
        };
        kill_process(Pid::from_raw(pid.trim().parse().unwrap()).unwrap(), signal).unwrap();
    }

    fn exit_code(&mut self) -> Option<i32> {
        let status = poll_for("the exit", TIMEOUT, || self.child.0.try_wait().unwrap());
        status.unwrap().code()
    }
}

fn listen(port: u16) -> TcpListener {
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

#[test]
fn a_server_that_is_reading_its_configuration_ignores_sighup_and_stops() {
    for signal in [Signal::TERM, Signal::INT] {
        let root = tempfile::tempdir().unwrap();
        let fifo = root.path().join("config");
        rustix::fs::mkfifoat(rustix::fs::CWD, &fifo, Mode::RWXU).unwrap();
        let mut server = Process::serve(&root.path().join("data"), &["--config", to_str(&fifo)]);
        let open = || rustix::fs::open(&fifo, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty());
        let _writer = File::from(poll_for("a reader", TIMEOUT, || open().ok()).unwrap());
        server.signal(Signal::HUP);
        server.signal(signal);
        assert_eq!(server.exit_code(), Some(0));
    }
}

#[test]
fn a_server_that_waits_for_other_nodes_stops_and_can_start_again() {
    let root = tempfile::tempdir().unwrap();
    let (data, port) = (root.path().join("data"), cluster_port().unwrap());
    let (bus, peer) = (listen(port + BUS_OFFSET), format!("127.0.0.1:{port}"));
    let mut server = Process::serve(&data, &["--founder", "yes", "--join", &peer]);
    poll_for("the attempt to join", TIMEOUT, || bus.accept().ok()).unwrap();
    server.signal(Signal::TERM);
    assert_eq!(server.exit_code(), Some(0));

    let server = Server::start(&data).unwrap();
    server.connect().unwrap().assert_ok("SET key value");
}

#[test]
fn a_running_server_logs_sighup_and_still_stops_gracefully() {
    let root = tempfile::tempdir().unwrap();
    let mut server = Server::start(&root.path().join("data")).unwrap();
    server.signal("HUP").unwrap();
    let is_logged = || server.output().contains("ignoring SIGHUP");
    wait_until("the log message", TIMEOUT, is_logged);
    assert_eq!(server.readiness().unwrap(), "ready");
    server.signal("TERM").unwrap();
    assert!(server.await_exit(TIMEOUT).unwrap().success());
    assert!(server.output().contains("no longer accepting connections"));
}

#[test]
fn a_tool_that_is_stopped_does_not_report_success() {
    let root = tempfile::tempdir().unwrap();
    let backup = ["backup", "--to", to_str(root.path())];
    for tool in [backup, ["cluster", "status", "--watch"]] {
        let node = listen(0);
        let address = node.local_addr().unwrap().to_string();
        let mut tool = Process::start(&[&tool[..], &["--at", &address]].concat());
        let _connection = poll_for("a connection", TIMEOUT, || node.accept().ok()).unwrap();
        tool.signal(Signal::TERM);
        assert_eq!(tool.exit_code(), tool.is_pid_1.then_some(143));
    }
}
