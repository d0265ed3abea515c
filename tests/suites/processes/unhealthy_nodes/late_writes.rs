//! A write that its client has abandoned, or whose outcome was unknown, never overwrites a later acknowledged write.

use std::fs;
use std::io::Write as _;
use std::net::Shutdown;
use std::ops::Range;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_tests::client::encode;
use trilith_tests::process::signal;
use trilith_tests::{Client, Reply, ServerOptions};

use super::fixture::Nodes;
use super::*;
use crate::cluster_faults::proxies::Proxies;
use crate::support::{ClientExt, CommandExt};

/// Long enough for a node to detect, from the gap between its timer ticks, that it was suspended.
const FREEZE: Duration = Duration::from_secs(2);
/// Longer than the time for which an ACL change waits for a leader, or is retried.
const LONG_FREEZE: Duration = Duration::from_secs(6);

/// Enough keys that every node leads some of them in cluster mode.
const KEYS: usize = 25;

/// The kinds of write under test. A test uses each for several keys.
#[derive(Clone, Copy)]
enum WriteKind {
    Set,
    Transaction,
    Script,
    Push,
    /// A late pop would remove the new value from the list.
    BlockingPop,
}

/// A key, and the kind of write that is sent to it.
struct Target(String, WriteKind);

impl Target {
    fn all(round: &str) -> Vec<Self> {
        let writes = [
            WriteKind::Set,
            WriteKind::Transaction,
            WriteKind::Script,
            WriteKind::Push,
            WriteKind::BlockingPop,
        ];
        let numbered = writes.into_iter().cycle().zip(0..KEYS);
        Vec::from_iter(numbered.map(|(write, number)| Self(format!("{round}-{number}"), write)))
    }

    /// Sends the write of the old value. Returns a range with one element per expected reply.
    fn send_old_write(&self, client: &mut Client) -> Range<usize> {
        let key = self.0.as_str();
        let script = "return redis.call('SET', KEYS[1], 'paid')";
        let commands = match self.1 {
            WriteKind::Set => vec![vec!["SET", key, "paid"]],
            WriteKind::Transaction => vec![vec!["MULTI"], vec!["SET", key, "paid"], vec!["EXEC"]],
            WriteKind::Script => vec![vec!["EVAL", script, "1", key]],
            WriteKind::Push => vec![vec!["RPUSH", key, "paid"]],
            WriteKind::BlockingPop => vec![vec!["BLPOP", key, "1"]],
        };
        let bytes = Vec::from_iter(commands.iter().flat_map(|command| encode(command)));
        client.send(&bytes).unwrap();
        0..commands.len()
    }

    fn new_write(&self) -> String {
        let command = match self.1 {
            WriteKind::Push | WriteKind::BlockingPop => "RPUSH",
            _ => "SET",
        };
        format!("{command} {} shipped", self.0)
    }

    #[track_caller]
    fn assert_has_new_value(&self, nodes: &Nodes, node: usize) {
        let read = match self.1 {
            WriteKind::Push | WriteKind::BlockingPop => format!("LINDEX {} -1", self.0),
            _ => format!("GET {}", self.0),
        };
        assert_eq!(nodes.retry(node, &read), Reply::bulk("shipped"), "{read}");
    }
}

/// Opens one connection for each target, and waits until the node has accepted each.
fn connect_all(nodes: &Nodes, node: usize) -> Vec<Client> {
    let connect = |_| {
        let mut client = nodes.connect(node).unwrap();
        assert_eq!(text(client.execute("PING")), "PONG");
        client
    };
    (0..KEYS).map(connect).collect()
}

/// Sends the old writes, and closes the connections.
fn abandon_writes(targets: &[Target], clients: impl IntoIterator<Item = Client>) {
    for (target, mut client) in targets.iter().zip(clients) {
        target.send_old_write(&mut client);
    }
}

/// Overfills a suspended node's socket buffer, so that the client's FIN stays queued in the client's kernel.
fn abandon_long_pipeline(nodes: &Nodes, node: usize, first: WriteKind) -> Target {
    let target = Target(format!("long-{node}-{}", first as u8), first);
    let mut client = nodes.connect(node).unwrap();
    target.send_old_write(&mut client);
    let (mut stream, _) = client.split();
    stream.set_nonblocking(true).unwrap();
    // The node waits for a retransmission only in the middle of a request, so make the requests long.
    let write = encode(&["SET", &target.0, &"paid".repeat(25_000)]);
    while stream.write_all(&write).is_ok() {}
    target
}

/// Waits until a node has closed all earlier connections, and asserts that each target has its new value.
#[track_caller]
fn assert_not_overwritten<'a>(
    nodes: &Nodes,
    node: usize,
    targets: impl IntoIterator<Item = &'a Target>,
) {
    wait_for("the end of the old connections", || {
        text(nodes.retry(node, "CLIENT LIST")).lines().count() == 1
    });
    nodes.await_health();
    nodes.await_writable(node);
    for target in targets {
        target.assert_has_new_value(nodes, node);
    }
}

fn check_freeze(nodes: &Nodes, node: usize) {
    let [open, queued] = ["open", "queued"].map(|round| Target::all(&format!("{round}-{node}")));
    let (clients, mut waiting_client) = (connect_all(nodes, node), nodes.connect(node).unwrap());
    nodes.pause(node).unwrap();
    abandon_writes(&open, clients);
    // These connections wait in the listen queue.
    abandon_writes(&queued, (0..KEYS).map(|_| nodes.connect(node).unwrap()));
    let long = [WriteKind::Set, WriteKind::BlockingPop]
        .map(|kind| abandon_long_pipeline(nodes, node, kind));
    waiting_client.send(b"SET patient waited\r\n").unwrap();
    sleep(FREEZE);
    nodes.await_writable(2);
    for target in open.iter().chain(&queued).chain(&long) {
        nodes.retry(2, &target.new_write());
    }
    nodes.resume(node).unwrap();
    // A former leader may append the write before it discovers that it was deposed.
    let reply = text(waiting_client.receive().unwrap());
    assert!(reply == "OK" || reply.starts_with("UNKNOWN"), "{reply}");
    drop(waiting_client);
    assert_not_overwritten(nodes, node, open.iter().chain(&queued).chain(&long));
}

/// Commands that change the cluster map: they set a user's password, and a function's result, to `value`.
fn map_changes(value: &str) -> [Vec<u8>; 2] {
    let code = format!(
        "#!lua name=orders\nredis.register_function('state', function() return '{value}' end)"
    );
    let password = format!(">{value}");
    [
        encode(&["ACL", "SETUSER", "app", "on", "resetpass", &password]),
        encode(&["FUNCTION", "LOAD", "REPLACE", &code]),
    ]
}

/// Retries a cluster map change on the last node until it succeeds.
fn await_change(nodes: &Nodes, change: &[u8]) {
    wait_for("the change", || {
        let mut client = nodes.connect(2).unwrap();
        client.send(change).unwrap();
        !matches!(client.receive().unwrap(), Reply::Error(_))
    });
}

#[test]
fn abandoned_user_and_function_changes_are_dropped() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    nodes.pause(1).unwrap();
    let password = encode(&["CONFIG", "SET", "requirepass", "paid"]);
    let [user, _] = map_changes("paid");
    let transaction = [b"MULTI\r\nGET order\r\n", &user[..], b"EXEC\r\n"].concat();
    let changes = map_changes("paid").into_iter();
    for change in changes.chain([password, transaction]) {
        nodes.connect(1).unwrap().send(&change).unwrap();
    }
    sleep(FREEZE);
    for change in map_changes("shipped") {
        await_change(&nodes, &change);
    }
    nodes.resume(1).unwrap();
    assert_not_overwritten(&nodes, 1, []);
    assert_eq!(nodes.call(2, "AUTH app shipped"), Reply::ok());
    assert_eq!(nodes.retry(2, "FCALL state 0"), Reply::bulk("shipped"));
}

/// The ACL change follows the transaction's read, which is waiting for the leader when the freeze begins.
#[test]
fn a_transaction_that_a_freeze_interrupts_does_not_change_users_afterwards() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    let [[old, _], [new, _]] = ["paid", "shipped"].map(map_changes);
    let mut client = nodes.connect(1).unwrap();
    nodes.pause(0).unwrap();
    let transaction = [b"MULTI\r\nGET order\r\n", &old[..], b"EXEC\r\n"].concat();
    client.send(&transaction).unwrap();
    sleep(Duration::from_millis(100));
    nodes.pause(1).unwrap();
    nodes.resume(0).unwrap();
    drop(client);
    sleep(LONG_FREEZE);
    await_change(&nodes, &new);
    nodes.resume(1).unwrap();
    assert_not_overwritten(&nodes, 1, []);
    assert_eq!(nodes.call(2, "AUTH app shipped"), Reply::ok());
}

#[test]
fn an_acl_change_waiting_for_a_leader_is_dropped_after_a_freeze() {
    let mut nodes = Nodes::start(Mode::Standalone, 3);
    for node in [0, 2] {
        nodes.configure(node).kill(node).unwrap();
    }
    nodes.await_readiness(1, "no majority");
    let mut client = nodes.connect(1).unwrap();
    client.send(b"ACL SETUSER app on\r\n").unwrap();
    // Let the change pass the check for a closed connection, and start waiting.
    sleep(Duration::from_millis(500));
    nodes.pause(1).unwrap();
    drop(client);
    let end = Instant::now() + LONG_FREEZE;
    for node in [0, 2] {
        nodes.restart(node);
    }
    nodes.await_writable(2);
    sleep(end.saturating_duration_since(Instant::now()));
    nodes.resume(1).unwrap();
    assert_not_overwritten(&nodes, 1, []);
    assert_eq!(nodes.call(1, "ACL GETUSER app"), Reply::Nil);
}

#[test]
fn writes_abandoned_during_a_freeze_are_dropped() {
    in_both_modes(|mode| {
        let nodes = Nodes::start(mode, 3);
        // In standalone mode these are a follower and the leader.
        check_freeze(&nodes, 1);
        check_freeze(&nodes, 0);
    });
}

#[test]
fn writes_abandoned_during_a_slow_start_are_dropped() {
    let (mut nodes, targets) = (Nodes::start(Mode::Standalone, 3), Target::all("queued"));
    nodes.configure(1).stop(1).unwrap();
    // The node opens its port, and then blocks on reading this file, which is replaced by a FIFO.
    let (file, address) = (nodes.data_dir(1).join("sightings.json"), nodes.address(1));
    let contents = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    Command::new("mkfifo").arg(&file).succeeds();
    let mut other = nodes.connect(0).unwrap();
    let peers = [0, 2].map(|node| nodes.pid(node));
    let signal_peers = |name| peers.iter().for_each(|&pid| signal(pid, name).unwrap());
    thread::scope(|scope| {
        scope.spawn(|| nodes.restart(1));
        let connect = |_| poll_for("the port", TIMEOUT, || Client::connect(address).ok());
        abandon_writes(&targets, (0..KEYS).map(connect).map(Result::unwrap));
        sleep(FREEZE);
        for target in &targets {
            let reply = other.execute(&target.new_write());
            assert!(!matches!(reply, Reply::Error(_)), "{reply:?}");
        }
        // With its store open, the node still waits for its peers before it accepts connections.
        signal_peers("STOP");
        fs::write(&file, contents).unwrap();
        sleep(Duration::from_millis(850));
        signal_peers("CONT");
    });
    assert_not_overwritten(&nodes, 1, &targets);
}

/// Sends all old writes before reading any reply, and returns how many had an unknown outcome.
fn count_unknown(targets: &[Target], mut clients: Vec<Client>) -> usize {
    let send = |(target, client): (&Target, &mut Client)| target.send_old_write(client);
    let counts = Vec::from_iter(targets.iter().zip(&mut clients).map(send));
    let is_unknown = |(replies, client): (Range<usize>, &mut Client)| {
        let last = replies.filter_map(|_| client.receive().ok()).last();
        matches!(last, Some(Reply::Error(error)) if error.starts_with("UNKNOWN"))
    };
    let outcomes = counts.into_iter().zip(&mut clients).map(is_unknown);
    outcomes.filter(|&is_unknown| is_unknown).count()
}

/// Partitions a node, and checks that the writes that the proxies deliver after the partition overwrite nothing. Returns
/// whether any write was in flight.
fn check_partition(nodes: &Nodes, proxies: &Proxies, node: usize, round: usize) -> bool {
    let [unknown, closed] =
        ["unknown", "closed"].map(|kind| Target::all(&format!("{kind}-{round}")));
    let clients = connect_all(nodes, node);
    proxies.cut(node);
    let count = count_unknown(&unknown, clients);
    nodes.await_readiness(node, "no majority");
    nodes.await_writable(2);
    // These writes wait for a leader, which the node finds before they time out.
    abandon_writes(&closed, (0..KEYS).map(|_| nodes.connect(node).unwrap()));
    sleep(Duration::from_millis(500));
    for target in unknown.iter().chain(&closed) {
        nodes.retry(2, &target.new_write());
    }
    proxies.heal();
    assert_not_overwritten(nodes, node, unknown.iter().chain(&closed));
    count > 0
}

#[test]
fn writes_delayed_by_a_partition_do_not_overwrite_later_ones() {
    in_both_modes(|mode| {
        let proxies = Proxies::new(3).unwrap();
        let nodes = Nodes::start_proxied(&proxies, mode, ServerOptions::default());
        let mut rounds = 0..;
        for node in if is_long() { &[1, 0][..] } else { &[1] } {
            // On a busy machine, the node may notice the partition before the writes arrive.
            let mut attempts = rounds.by_ref().take(3);
            assert!(attempts.any(|round| check_partition(&nodes, &proxies, *node, round)));
        }
    });
}

/// `nc` half-closes its connection at the end of its input.
#[test]
fn a_half_closed_client_gets_its_replies_from_a_healthy_node() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    let is_served = |node: usize| {
        let mut client = nodes.connect(node).unwrap();
        client.send(b"SET key 1\r\nINCR key\r\n").unwrap();
        let (stream, mut replies) = client.split();
        stream.shutdown(Shutdown::Write).unwrap();
        [(); 2].map(|()| replies.receive().ok()) == [Some(Reply::ok()), Some(Reply::Integer(2))]
    };
    // Retry: on a busy machine, a node that is not scheduled for a second assumes that it was suspended.
    for node in 0..3 {
        wait_for("ten replies in a row", || (0..10).all(|_| is_served(node)));
    }
}
