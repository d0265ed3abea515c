//! A write that its client has given up, or whose outcome was unknown, never overwrites a later acknowledged one.

use std::fs;
use std::io::Write as _;
use std::net::Shutdown;
use std::ops::Range;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_tests::client::encode;
use trilith_tests::process::signal;
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};

use super::nodes::Nodes;
use super::*;
use crate::cluster_faults::proxies::Proxies;

/// Longer than the gap between ticks by which a process notices that it was suspended.
const FREEZE: Duration = Duration::from_secs(2);
/// Longer than a change of users waits for a leader, or is retried.
const LONG_FREEZE: Duration = Duration::from_secs(6);

/// In cluster mode, every node leads some of this many keys.
const KEYS: usize = 25;

/// The ways to write a value. A test uses each for several keys.
#[derive(Clone, Copy)]
enum Write {
    Set,
    Transaction,
    Script,
    Push,
    /// It would take the new value out of its queue.
    BlockingPop,
}

/// A key, and how it is written.
struct Target(String, Write);

impl Target {
    fn all(round: &str) -> Vec<Self> {
        let writes = [
            Write::Set,
            Write::Transaction,
            Write::Script,
            Write::Push,
            Write::BlockingPop,
        ];
        let numbered = writes.into_iter().cycle().zip(0..KEYS);
        Vec::from_iter(numbered.map(|(write, number)| Self(format!("{round}-{number}"), write)))
    }

    /// Sends the write of the old value. Returns how many replies it has.
    fn send_old(&self, client: &mut Client) -> Range<usize> {
        let key = self.0.as_str();
        let script = "return redis.call('SET', KEYS[1], 'paid')";
        let commands = match self.1 {
            Write::Set => vec![vec!["SET", key, "paid"]],
            Write::Transaction => vec![vec!["MULTI"], vec!["SET", key, "paid"], vec!["EXEC"]],
            Write::Script => vec![vec!["EVAL", script, "1", key]],
            Write::Push => vec![vec!["RPUSH", key, "paid"]],
            Write::BlockingPop => vec![vec!["BLPOP", key, "1"]],
        };
        let bytes = Vec::from_iter(commands.iter().flat_map(|command| encode(command)));
        client.send(&bytes).unwrap();
        0..commands.len()
    }

    fn new_write(&self) -> String {
        let command = match self.1 {
            Write::Push | Write::BlockingPop => "RPUSH",
            _ => "SET",
        };
        format!("{command} {} shipped", self.0)
    }

    #[track_caller]
    fn assert_new(&self, nodes: &Nodes, node: usize) {
        let read = match self.1 {
            Write::Push | Write::BlockingPop => format!("LINDEX {} -1", self.0),
            _ => format!("GET {}", self.0),
        };
        assert_eq!(nodes.retry(node, &read), Reply::bulk("shipped"), "{read}");
    }
}

/// One connection for each target, all of which the node has accepted.
fn connect_all(nodes: &Nodes, node: usize) -> Vec<Client> {
    let connect = |_| {
        let mut client = nodes.connect(node).unwrap();
        assert_eq!(text(call(&mut client, "PING")), "PONG");
        client
    };
    (0..KEYS).map(connect).collect()
}

/// Sends the old writes, and closes the connections.
fn give_up(targets: &[Target], clients: impl IntoIterator<Item = Client>) {
    for (target, mut client) in targets.iter().zip(clients) {
        target.send_old(&mut client);
    }
}

/// Sends more than the socket of a frozen node holds, so that the end of the stream waits in the client's kernel.
fn give_up_long_pipeline(nodes: &Nodes, node: usize, first: Write) -> Target {
    let target = Target(format!("long-{node}-{}", first as u8), first);
    let mut client = nodes.connect(node).unwrap();
    target.send_old(&mut client);
    let (mut stream, _) = client.split();
    stream.set_nonblocking(true).unwrap();
    // The node waits for a retransmission only within a request, so these are long.
    let write = encode(&["SET", &target.0, &"paid".repeat(25_000)]);
    while stream.write_all(&write).is_ok() {}
    target
}

/// Waits until a node has dealt with all earlier connections, and checks the targets.
#[track_caller]
fn assert_not_overwritten<'a>(
    nodes: &Nodes,
    node: usize,
    targets: impl IntoIterator<Item = &'a Target>,
) {
    await_that("the end of the old connections", || {
        text(nodes.retry(node, "CLIENT LIST")).lines().count() == 1
    });
    nodes.await_health();
    nodes.await_writable(node);
    for target in targets {
        target.assert_new(nodes, node);
    }
}

fn freeze(nodes: &Nodes, node: usize) {
    let [open, queued] = ["open", "queued"].map(|round| Target::all(&format!("{round}-{node}")));
    let (clients, mut patient) = (connect_all(nodes, node), nodes.connect(node).unwrap());
    nodes.pause(node).unwrap();
    give_up(&open, clients);
    // These connections wait in the listen queue.
    give_up(&queued, (0..KEYS).map(|_| nodes.connect(node).unwrap()));
    let long = [Write::Set, Write::BlockingPop].map(|it| give_up_long_pipeline(nodes, node, it));
    patient.send(b"SET patient waited\r\n").unwrap();
    sleep(FREEZE);
    nodes.await_writable(2);
    for target in open.iter().chain(&queued).chain(&long) {
        nodes.retry(2, &target.new_write());
    }
    nodes.resume(node).unwrap();
    // A former leader may append the write before it learns of its successor.
    let reply = text(patient.receive().unwrap());
    assert!(reply == "OK" || reply.starts_with("UNKNOWN"), "{reply}");
    drop(patient);
    assert_not_overwritten(nodes, node, open.iter().chain(&queued).chain(&long));
}

/// Commands that set a user's password, or the result of a function, to this.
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

/// Sends one of these to the last node until it succeeds.
fn await_change(nodes: &Nodes, change: &[u8]) {
    await_that("the change", || {
        let mut client = nodes.connect(2).unwrap();
        client.send(change).unwrap();
        !matches!(client.receive().unwrap(), Reply::Error(_))
    });
}

#[test]
fn changes_of_users_and_functions_that_were_given_up_are_dropped() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    nodes.pause(1).unwrap();
    let password = encode(&["CONFIG", "SET", "requirepass", "paid"]);
    let [user, _] = map_changes("paid");
    let transaction = [b"MULTI\r\nGET order\r\n", &user[..], b"EXEC\r\n"].concat();
    for change in map_changes("paid")
        .into_iter()
        .chain([password, transaction])
    {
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

/// The change follows the transaction's read, which waits for the leader when the freeze begins.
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
fn a_change_of_users_that_waits_for_a_leader_does_not_outlast_a_freeze() {
    let mut nodes = Nodes::start(Mode::Standalone, 3);
    for node in [0, 2] {
        nodes.configure(node).kill(node).unwrap();
    }
    nodes.await_readiness(1, "no majority");
    let mut client = nodes.connect(1).unwrap();
    client.send(b"ACL SETUSER app on\r\n").unwrap();
    // The change passes the check for a hang-up, and begins to wait.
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
fn writes_that_were_given_up_during_a_freeze_are_dropped() {
    in_both_modes(|mode| {
        let nodes = Nodes::start(mode, 3);
        // In standalone mode these are a follower and the leader.
        freeze(&nodes, 1);
        freeze(&nodes, 0);
    });
}

#[test]
fn writes_that_were_given_up_during_a_slow_start_are_dropped() {
    let (mut nodes, targets) = (Nodes::start(Mode::Standalone, 3), Target::all("queued"));
    nodes.configure(1).stop(1).unwrap();
    // The node opens its port, and then waits for this file.
    let (file, address) = (nodes.data(1).join("sightings.json"), nodes.address(1));
    let contents = fs::read(&file).unwrap();
    fs::remove_file(&file).unwrap();
    assert!(
        Command::new("mkfifo")
            .arg(&file)
            .status()
            .unwrap()
            .success()
    );
    let mut other = nodes.connect(0).unwrap();
    let peers = [0, 2].map(|node| nodes.pid(node));
    let signal_peers = |name| peers.iter().for_each(|&pid| signal(pid, name).unwrap());
    thread::scope(|scope| {
        scope.spawn(|| nodes.restart(1));
        let connect = |_| await_some("the port", PATIENCE, || Client::connect(address).ok());
        give_up(&targets, (0..KEYS).map(connect).map(Result::unwrap));
        sleep(FREEZE);
        for target in &targets {
            let reply = call(&mut other, &target.new_write());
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

/// Sends the old writes at once, and returns how many had an unknown outcome.
fn count_unknown(targets: &[Target], mut clients: Vec<Client>) -> usize {
    let send = |(target, client): (&Target, &mut Client)| target.send_old(client);
    let counts = Vec::from_iter(targets.iter().zip(&mut clients).map(send));
    let is_unknown = |(replies, client): (Range<usize>, &mut Client)| {
        let last = replies.filter_map(|_| client.receive().ok()).last();
        matches!(last, Some(Reply::Error(error)) if error.starts_with("UNKNOWN"))
    };
    let outcomes = counts.into_iter().zip(&mut clients).map(is_unknown);
    outcomes.filter(|&is_unknown| is_unknown).count()
}

/// The proxies deliver what they have held back when the partition ends. Returns whether any write was in flight.
fn partition(nodes: &Nodes, proxies: &Proxies, node: usize, round: usize) -> bool {
    let [unknown, closed] = ["unknown", "closed"].map(|it| Target::all(&format!("{it}-{round}")));
    let clients = connect_all(nodes, node);
    proxies.cut(node);
    let count = count_unknown(&unknown, clients);
    nodes.await_readiness(node, "no majority");
    nodes.await_writable(2);
    // These wait for a leader, which the node finds before their time is up.
    give_up(&closed, (0..KEYS).map(|_| nodes.connect(node).unwrap()));
    sleep(Duration::from_millis(500));
    for target in unknown.iter().chain(&closed) {
        nodes.retry(2, &target.new_write());
    }
    proxies.mend();
    assert_not_overwritten(nodes, node, unknown.iter().chain(&closed));
    count > 0
}

#[test]
fn writes_that_a_partition_has_held_back_do_not_overtake_later_ones() {
    in_both_modes(|mode| {
        let proxies = Proxies::new(3).unwrap();
        let server = ServerOptions::default().appendfsync("everysec");
        let cluster = ClusterOptions::default().machines(proxies.machines());
        let nodes = Nodes::start_with(mode, 3, server, cluster);
        let mut rounds = 0..;
        for node in if is_long() { &[1, 0][..] } else { &[1] } {
            // On a busy machine, the node may notice the partition before the writes arrive.
            let mut attempts = rounds.by_ref().take(3);
            assert!(attempts.any(|round| partition(&nodes, &proxies, *node, round)));
        }
    });
}

/// As `nc` does at the end of its input.
#[test]
fn a_client_that_closes_its_side_gets_the_replies_of_a_healthy_node() {
    let nodes = Nodes::start(Mode::Standalone, 3);
    let is_served = |node: usize| {
        let mut client = nodes.connect(node).unwrap();
        client.send(b"SET key 1\r\nINCR key\r\n").unwrap();
        let (stream, mut replies) = client.split();
        stream.shutdown(Shutdown::Write).unwrap();
        [(); 2].map(|()| replies.receive().ok()) == [Some(Reply::ok()), Some(Reply::Integer(2))]
    };
    // A process that a busy machine has not scheduled for a second counts as suspended.
    for node in 0..3 {
        await_that("ten replies in a row", || (0..10).all(|_| is_served(node)));
    }
}
