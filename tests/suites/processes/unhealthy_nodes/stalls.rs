//! A node with a hung disk transfers its leaderships and recovers automatically. A node with a merely slow disk keeps them.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use trilith_tests::{ClusterOptions, Reply, ServerOptions};

use super::disks::{Disks, Syscall};
use super::fixture::Nodes;
use super::load::Load;
use super::*;
use crate::cluster_faults::proxies::Proxies;
use crate::support::TextExt;

fn start(mode: Mode, count: usize, server: ServerOptions) -> Nodes {
    let server = server.arguments(["--stall-timeout", "2"]);
    Nodes::start_with(mode, count, server, ClusterOptions::default())
}

#[track_caller]
fn await_stall(nodes: &Nodes, node: usize, action: &str) {
    let body = nodes.await_readiness(node, "disk stalled");
    body.assert_contains(&[action]);
    nodes.await_log(node, "disk has stalled");
    let metrics = ["disk_stalled", "ready"].map(|name| nodes.metric(node, name));
    assert_eq!(metrics, [1, 0]);
}

#[track_caller]
fn await_recovery(nodes: &Nodes, node: usize) {
    nodes.await_log(node, "disk is responding again");
    nodes.await_health();
    assert_eq!(nodes.metric(node, "disk_stalled"), 0);
}

/// Hangs a system call on one of three nodes under load, and checks the handover and the recovery.
fn check_stall(nodes: &Nodes, load: &Load, disks: &Disks, (node, call): (usize, Syscall)) {
    let others = Vec::from_iter((0..3).filter(|&other| other != node));
    disks.hang(nodes.pid(node), call);
    let action = match call {
        Syscall::Sync => "sync",
        _ => "writing",
    };
    await_stall(nodes, node, action);
    for &other in &others {
        nodes.await_writable(other);
        nodes.await_readiness(other, "ready");
    }
    // By default replies do not wait for fsync, so successful writes do not prove that leadership has moved.
    let ranges = nodes.replicas(others[0]).len();
    let led_count = || nodes.led_by(others[0]).len() + nodes.led_by(others[1]).len();
    wait_for("the handover", || led_count() == ranges);
    load.await_progress(&others);
    load.verify(nodes, others[0]);
    disks.clear_delay(nodes.pid(node), call);
    await_recovery(nodes, node);
    load.await_progress(&[node]);
    load.verify(nodes, node);
}

/// Runs `check_stall` on node 0, which leads in standalone mode, and in that mode also on the follower, node 1.
fn check_both_modes(server: impl Fn(ServerOptions) -> ServerOptions + Sync, call: Syscall) {
    let Some(disks) = Disks::new() else { return };
    in_both_modes(|mode| {
        let nodes = start(mode, 3, server(disks.server_options()));
        let load = Load::start(&nodes);
        check_stall(&nodes, &load, &disks, (0, call));
        if mode == Mode::Standalone {
            check_stall(&nodes, &load, &disks, (1, call));
        }
    });
}

#[test]
fn writes_continue_while_a_node_hangs_in_a_sync() {
    check_both_modes(|server| server.appendfsync("everysec"), Syscall::Sync);
    if is_long() {
        check_both_modes(|server| server.appendfsync("always"), Syscall::Sync);
    }
}

/// The threads that serve clients also write the WAL, so a hung write may block a small machine's only such thread.
#[test]
fn writes_continue_while_a_node_hangs_in_a_write() {
    let counts: &[&str] = if is_long() { &["1", "2", "4"] } else { &["1"] };
    for threads in counts {
        let args = ["--threads", threads];
        let server = |server: ServerOptions| server.arguments(args).appendfsync("everysec");
        check_both_modes(server, Syscall::Write);
    }
}

/// The cut link simulates a hung write that blocks the thread which also serves the connection to that follower.
#[test]
fn a_stalled_leader_hands_over_although_it_reaches_only_one_follower() {
    let Some(disks) = Disks::new() else { return };
    let proxies = Proxies::new(3).unwrap();
    let server = disks.server_options().arguments(["--stall-timeout", "2"]);
    let nodes = Nodes::start_proxied(&proxies, Mode::Standalone, server);
    let load = Load::start(&nodes);
    proxies.cut_link(0, 1);
    disks.hang(nodes.pid(0), Syscall::Sync);
    wait_for("the handover", || {
        nodes.led_by(1).len() + nodes.led_by(2).len() > 0
    });
    load.await_progress(&[1, 2]);
    load.verify(&nodes, 1);
}

#[test]
fn cold_keys_are_served_while_their_leader_hangs_in_a_read() {
    let Some(disks) = Disks::new() else { return };
    in_standalone_or_both(|mode| {
        let server = disks
            .server_options()
            .arguments(["--memory", "8mb", "--warm-restart", "0"]);
        let mut nodes = start(mode, 3, server.appendfsync("everysec"));
        let keys = Vec::from_iter((0..30).map(|number| format!("cold-{number}")));
        for key in &keys {
            nodes.retry(0, &format!("SET {key} 41"));
        }
        // Push the cold keys out of the WAL, from which a restart would load them into memory.
        for number in 0..100 {
            nodes.retry(0, &format!("SET filler-{number} {}", "x".repeat(100_000)));
        }
        nodes.stop(0).unwrap();
        nodes.restart(0);
        nodes.await_health();

        disks.hang(nodes.pid(0), Syscall::Read);
        let increments = Vec::from_iter(keys[..15].iter().map(|key| vec!["INCR", key]));
        let replies = nodes.connect(1).unwrap().pipeline(&increments).unwrap();
        await_stall(&nodes, 0, "reading");
        nodes.await_writable(1);
        for (key, node) in keys[15..].iter().zip([0, 1, 2].into_iter().cycle()) {
            assert_eq!(nodes.retry(node, &format!("GET {key}")), Reply::bulk("41"));
        }
        disks.clear_delay(nodes.pid(0), Syscall::Read);
        await_recovery(&nodes, 0);
        for (key, reply) in keys.iter().zip(replies) {
            let value = text(nodes.retry(0, &format!("GET {key}")));
            match reply {
                Reply::Error(error) if error.starts_with("UNKNOWN") => {}
                Reply::Error(_) => assert_eq!(value, "41"),
                reply => assert_eq!((reply, &*value), (Reply::Integer(42), "42")),
            }
        }
    });
}

/// A RESP3 connection that waits for an event.
struct Waiter(TcpStream);

impl Waiter {
    /// Sends inline commands, and waits until the replies contain `confirmation`.
    fn new(nodes: &Nodes, node: usize, commands: &str, confirmation: &str) -> Self {
        let mut this = Self(TcpStream::connect(nodes.address(node)).unwrap());
        this.0.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(this.0, "HELLO 3\r\n{commands}\r\n").unwrap();
        assert!(this.receives(confirmation));
        this
    }

    /// Whether `expected` arrives before the connection is closed. Panics on a timeout.
    #[track_caller]
    fn receives(&mut self, expected: &str) -> bool {
        let (mut input, mut byte) = (Vec::new(), [0]);
        while !input.ends_with(expected.as_bytes()) {
            match self.0.read(&mut byte) {
                Ok(0) => return false,
                Ok(_) => input.push(byte[0]),
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return false,
                Err(error) => panic!("{error}: no {expected:?} in {}", input.escape_ascii()),
            }
        }
        true
    }
}

#[test]
fn waiting_clients_of_a_stalled_follower_are_served_or_disconnected() {
    let Some(disks) = Disks::new() else { return };
    let nodes = start(Mode::Standalone, 3, disks.server_options());
    nodes.retry(0, "SET cached old");
    let mut subscriber = Waiter::new(&nodes, 1, "SUBSCRIBE news", "news");
    let mut tracker = Waiter::new(&nodes, 1, "CLIENT TRACKING ON\r\nGET cached", "old");
    let mut worker = Waiter::new(&nodes, 1, "PING\r\nBLPOP jobs 0", "PONG");

    disks.hang(nodes.pid(1), Syscall::Sync);
    nodes.retry(0, "SET any value");
    await_stall(&nodes, 1, "sync");
    for line in ["SET cached new", "RPUSH jobs first"] {
        nodes.retry(0, line);
    }
    assert!(tracker.receives("invalidate"));
    // The element is fetched from the leader.
    assert!(worker.receives("first"));
    assert!(!subscriber.receives("never sent"));
    assert!(text(nodes.call(1, "SUBSCRIBE news")).starts_with("TRYAGAIN"));
    assert_eq!(nodes.retry(1, "GET cached"), Reply::bulk("new"));

    disks.clear_delay(nodes.pid(1), Syscall::Sync);
    await_recovery(&nodes, 1);
    let mut subscriber = Waiter::new(&nodes, 1, "SUBSCRIBE news", "news");
    nodes.retry(0, "PUBLISH news recovered");
    assert!(subscriber.receives("recovered"));
}

#[test]
fn a_single_node_reports_its_stall_and_completes_the_write_afterwards() {
    let Some(disks) = Disks::new() else { return };
    in_both_modes(|mode| {
        let nodes = start(mode, 1, disks.server_options());
        for (call, action) in [(Syscall::Sync, "sync"), (Syscall::Write, "writing")] {
            let mut client = nodes.connect(0).unwrap();
            disks.hang(nodes.pid(0), call);
            client.send(b"INCR count\r\n").unwrap();
            await_stall(&nodes, 0, action);
            disks.clear_delay(nodes.pid(0), call);
            assert!(matches!(client.receive().unwrap(), Reply::Integer(_)));
            await_recovery(&nodes, 0);
        }
        assert_eq!(nodes.call(0, "GET count"), Reply::bulk("2"));
    });
}

#[test]
fn scrapes_of_a_stalled_node_leave_no_threads_waiting_for_its_disk() {
    let Some(disks) = Disks::new() else { return };
    let nodes = start(Mode::Standalone, 1, disks.server_options());
    let (pid, mut client) = (nodes.pid(0), nodes.connect(0).unwrap());
    disks.hang(pid, Syscall::Sync);
    disks.hang(pid, Syscall::List);
    client.send(b"SET key value\r\n").unwrap();
    await_stall(&nodes, 0, "sync");
    let threads = || fs::read_dir(format!("/proc/{pid}/task")).unwrap().count();
    let before = threads();
    for _ in 0..10 {
        assert_eq!(nodes.metric(0, "disk_stalled"), 1);
    }
    assert!(threads() < before + 10);
}

/// Uses the default `appendfsync` and `stall-timeout`.
#[test]
fn a_slow_disk_causes_no_leader_change() {
    let Some(disks) = Disks::new() else { return };
    in_standalone_or_both(|mode| {
        let server = disks.server_options().appendfsync("everysec");
        let nodes = Nodes::start_with(mode, 3, server, ClusterOptions::default());
        let load = Load::start(&nodes);
        let terms = || {
            let led = nodes.led_by(0).into_iter();
            Vec::from_iter(led.map(|row| (row["range"].clone(), row["term"].clone())))
        };
        let before = terms();
        assert!(!before.is_empty());
        for (delay_ms, period_s) in [(400, 2), (3000, 8)] {
            disks.slow_down(nodes.pid(0), Syscall::Sync, Duration::from_millis(delay_ms));
            let period = Duration::from_secs(period_s * if is_long() { 5 } else { 1 });
            assert_throughout("the node is ready", period, || nodes.is_ready(0));
            load.await_progress(&[0, 1, 2]);
            assert_eq!(terms(), before, "{delay_ms} ms");
        }
        load.verify(&nodes, 0);
    });
}
