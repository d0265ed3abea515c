//! The Sentinel protocol: leader discovery, leader change events and failover.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use trilith_tests::cluster::poll_for;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Client, ClusterOptions, Reply, ServerOptions};

use super::{standalone, text};
use crate::support::{ClientExt, TempCluster, TextExt, wait_until};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A standalone node with this Sentinel port.
pub fn with_sentinel(port: u16) -> ServerOptions {
    standalone().arguments(["--sentinel-port", &port.to_string()])
}

pub fn connect(port: u16) -> Client {
    Client::connect(SocketAddr::from(([127, 0, 0, 1], port))).unwrap()
}

/// Three nodes that have discovered each other's Sentinel ports. Node 0 is the initial leader.
struct Sentinels {
    cluster: TempCluster,
    ports: [u16; 3],
}

impl Sentinels {
    fn start() -> Self {
        let ports = [(); 3].map(|()| cluster_port().unwrap());
        let first = ClusterOptions::default().server(with_sentinel(ports[0]));
        let mut cluster = TempCluster::start(first.nodes(1));
        for &port in &ports[1..] {
            cluster.set_server(with_sentinel(port));
            cluster.add().unwrap();
        }
        cluster.await_converged(TIMEOUT).unwrap();
        for port in ports {
            let master = || fields(connect(port).execute("SENTINEL MASTER mymaster"));
            wait_until("the other Sentinels", TIMEOUT, || {
                master()["num-other-sentinels"] == "2"
            });
        }
        Self { cluster, ports }
    }

    fn query(&self, node: usize, line: &str) -> Reply {
        connect(self.ports[node]).execute(line)
    }

    /// Returns a node's host and client port in the format of Sentinel events.
    fn address(&self, node: usize) -> String {
        self.cluster.address(node).to_string().replace(':', " ")
    }

    /// Returns the leader that the Sentinel port of `node` reports.
    fn leader(&self, node: usize) -> Option<usize> {
        let Reply::Array(address) = self.query(node, "SENTINEL get-master-addr-by-name mymaster")
        else {
            return None;
        };
        let address = address.into_iter().map(text).collect::<Vec<_>>().join(" ");
        (0..3).find(|&node| self.address(node) == address)
    }

    fn subscribe(&self, node: usize, line: &str) -> Client {
        let mut client = connect(self.ports[node]);
        assert!(matches!(client.execute(line), Reply::Array(_)));
        client
    }

    fn restart(&mut self, node: usize) {
        self.cluster.set_server(with_sentinel(self.ports[node]));
        self.cluster.restart(node).unwrap();
    }
}

fn list(reply: Reply) -> Vec<Reply> {
    match reply {
        Reply::Array(items) => items,
        other => panic!("{other:?}"),
    }
}

fn fields(reply: Reply) -> BTreeMap<String, String> {
    let mut items = list(reply).into_iter().map(text);
    std::iter::from_fn(|| items.next().zip(items.next())).collect()
}

/// Returns the channel and payload of the next message.
fn next_event(subscriber: &mut Client) -> String {
    let parts = list(subscriber.receive().unwrap()).into_iter().map(text);
    let parts: Vec<String> = parts.collect();
    parts[parts.len() - 2..].join(" ")
}

pub fn has_error(reply: &Reply, prefix: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with(prefix))
}

#[test]
fn every_sentinel_reports_the_leader_and_the_other_sentinels() {
    let nodes = Sentinels::start();
    for node in 0..3 {
        assert_eq!(nodes.leader(node), Some(0));
        let master = fields(list(nodes.query(node, "SENTINEL MASTERS")).remove(0));
        let values = ["name", "flags", "num-slaves", "quorum"].map(|name| &master[name]);
        assert_eq!(values, ["mymaster", "master", "0", "2"]);
        assert_eq!(master["port"], nodes.cluster.address(0).port().to_string());
        assert_eq!(master["runid"], text(nodes.query(0, "SENTINEL MYID")));

        let others = list(nodes.query(node, "SENTINEL SENTINELS mymaster")).into_iter();
        let mut ports: Vec<u16> = (others.map(fields))
            .map(|other| other["port"].parse().unwrap())
            .chain([nodes.ports[node]])
            .collect();
        ports.sort_by_key(|port| nodes.ports.iter().position(|known| known == port));
        assert_eq!(ports, nodes.ports);

        assert_eq!(list(nodes.query(node, "SENTINEL REPLICAS mymaster")), []);
        assert_eq!(list(nodes.query(node, "ROLE"))[0], Reply::bulk("sentinel"));
        let role = nodes.cluster.connect(node).unwrap().execute("ROLE");
        assert_eq!(list(role)[0], Reply::bulk("master"));
    }
    let info = text(nodes.query(1, "INFO"));
    let leader = nodes.cluster.address(0);
    let master = format!("master0:name=mymaster,status=ok,address={leader},slaves=0,sentinels=3");
    info.assert_contains(&[&master, "redis_mode:sentinel"]);
    assert!(list(nodes.query(1, "HELLO 2")).contains(&Reply::bulk("sentinel")));
    let unknown = nodes.query(1, "SENTINEL get-master-addr-by-name other");
    assert_eq!(unknown, Reply::Nil);
    let unknown = nodes.query(1, "SENTINEL FAILOVER other");
    assert!(has_error(&unknown, "ERR No such master"), "{unknown:?}");
}

#[test]
fn subscribers_are_notified_of_a_new_leader_and_requests_wait_for_it() {
    let mut nodes = Sentinels::start();
    let mut switches = nodes.subscribe(1, "SUBSCRIBE +switch-master");
    let mut failures = nodes.subscribe(2, "PSUBSCRIBE [-+]sdown");
    nodes.cluster.kill(0).unwrap();

    let old = nodes.address(0);
    let sentinel = format!("sentinel 127.0.0.1:{0} 127.0.0.1 {0} @", nodes.ports[0]);
    let mut events = [next_event(&mut failures), next_event(&mut failures)];
    events.sort();
    assert_eq!(events[0], format!("+sdown master mymaster {old}"));
    assert!(events[1].starts_with(&format!("+sdown {sentinel}")));
    let leader = nodes.leader(2).unwrap();
    assert_ne!(leader, 0);
    // The reply must precede the event, or ioredis would give up.
    assert_eq!(list(switches.execute("PING"))[0], Reply::bulk("pong"));
    let new = nodes.address(leader);
    let expected = format!("+switch-master mymaster {old} {new}");
    assert_eq!(next_event(&mut switches), expected);

    nodes.restart(0);
    while !next_event(&mut failures).starts_with(&format!("-sdown {sentinel}")) {}
}

#[test]
fn subscribers_of_a_stopping_leader_are_notified_of_its_successor() {
    let mut nodes = Sentinels::start();
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    nodes.cluster.stop(0).unwrap();
    let (old, new) = (nodes.address(0), nodes.address(nodes.leader(1).unwrap()));
    let expected = format!("+switch-master mymaster {old} {new}");
    assert_eq!(next_event(&mut switches), expected);
}

#[test]
fn subscribers_of_a_restarted_node_are_notified_of_its_first_leader() {
    let mut nodes = Sentinels::start();
    nodes.cluster.kill_all().unwrap();
    nodes.restart(1);
    assert_eq!(nodes.leader(1), None);
    let mut switches = nodes.subscribe(1, "SUBSCRIBE +switch-master");
    nodes.restart(2);
    let event = next_event(&mut switches);
    let (old, new) = (nodes.address(1), nodes.address(nodes.leader(1).unwrap()));
    assert_eq!(event, format!("+switch-master mymaster {old} {new}"));
}

#[test]
fn a_failover_under_load_fails_no_write_and_survives_a_restart() {
    let mut nodes = Sentinels::start();
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    let is_done = AtomicBool::new(false);
    let failover = std::thread::scope(|scope| {
        for node in [0, 0, 1, 2] {
            let (mut client, is_done) = (nodes.cluster.connect(node).unwrap(), &is_done);
            scope.spawn(move || {
                while !is_done.load(SeqCst) {
                    let reply = client.execute("INCR count");
                    assert!(matches!(reply, Reply::Integer(_)), "{reply:?}");
                }
            });
        }
        let reply = connect(nodes.ports[2]).call(&["SENTINEL", "FAILOVER", "mymaster"]);
        is_done.store(true, SeqCst);
        reply
    });
    assert_eq!(failover.unwrap(), Reply::ok());
    let leader = nodes.leader(2).unwrap();
    let (old, new) = (nodes.address(0), nodes.address(leader));
    let expected = format!("+switch-master mymaster {old} {new}");
    assert_eq!(next_event(&mut switches), expected);

    // A cluster has converged only once its preferred leader is the leader.
    nodes.cluster.stop(leader).unwrap();
    nodes.restart(leader);
    wait_until("the preferred leader", TIMEOUT, || {
        nodes.cluster.await_converged(TIMEOUT).unwrap();
        nodes.leader(0) == Some(leader)
    });

    for next in [3 - leader, 0] {
        assert_eq!(nodes.query(0, "SENTINEL FAILOVER mymaster"), Reply::ok());
        assert_eq!(nodes.leader(0), Some(next));
    }

    let mut operator = nodes.cluster.connect(0).unwrap();
    operator.assert_ok("RING MOVING PAUSE");
    let rejected = nodes.query(0, "SENTINEL FAILOVER mymaster");
    assert!(has_error(&rejected, "ERR cannot change"), "{rejected:?}");
}

#[test]
fn a_failover_waits_for_its_successor_although_another_node_leads_first() {
    let nodes = Sentinels::start();
    let (mut sentinel, mut operator) = (connect(nodes.ports[0]), nodes.cluster.connect(0).unwrap());
    sentinel.send(b"SENTINEL FAILOVER mymaster\r\n").unwrap();
    // A failover that began during the transfer would find no leader.
    let started = Instant::now();
    while !nodes.cluster.output(0).contains("preferred leader changed") {
        assert!(started.elapsed() < TIMEOUT, "the failover has not begun");
        std::thread::sleep(Duration::from_millis(1));
    }
    // This is rejected in the rare case that the failover is already over.
    operator.execute(&format!("RING TRANSFER 0 {}", nodes.cluster.id(1)));
    assert_eq!(sentinel.receive().unwrap(), Reply::ok());
    assert_eq!(nodes.leader(0), Some(2));
}

#[test]
fn writes_continue_when_the_successor_dies_during_a_failover() {
    let mut nodes = Sentinels::start();
    let (mut sentinel, mut client) = (connect(nodes.ports[0]), nodes.cluster.connect(0).unwrap());
    let failover = std::thread::spawn(move || sentinel.execute("SENTINEL FAILOVER mymaster"));
    while !failover.is_finished() && !nodes.cluster.output(0).contains("preferred leader changed") {
        std::thread::sleep(Duration::from_millis(1));
    }
    nodes.cluster.kill(2).unwrap();

    // Each leadership transfer to a dead node stalls writes for 800 ms. Unlimited retries would cause a dozen stalls.
    let mut stalls = 0;
    while !failover.is_finished() {
        let started = Instant::now();
        client.execute("INCR count");
        stalls += u32::from(started.elapsed() > Duration::from_millis(600));
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(stalls <= 3, "{stalls} writes stalled");
    // The successor may have taken over just before it died.
    let reply = failover.join().unwrap();
    let timed_out = has_error(&reply, "ERR the preferred leader was changed");
    assert!(timed_out || reply == Reply::ok(), "{reply:?}");
    client.assert_ok("SET key value");
}

#[test]
fn concurrent_failovers_all_succeed_and_no_event_names_one_node_twice() {
    let nodes = Sentinels::start();
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    // Leadership passes through all nodes, faster than its changes are published.
    for _ in 0..3 {
        assert_eq!(nodes.query(0, "SENTINEL FAILOVER mymaster"), Reply::ok());
    }
    std::thread::sleep(Duration::from_secs(1));
    std::thread::scope(|scope| {
        for port in nodes.ports {
            scope.spawn(move || {
                let reply = connect(port).execute("SENTINEL FAILOVER mymaster");
                assert_eq!(reply, Reply::ok());
            });
        }
    });
    nodes.cluster.await_converged(TIMEOUT).unwrap();
    switches.set_timeout(Duration::from_secs(1)).unwrap();
    while let Ok(message) = switches.receive() {
        let switch = text(list(message).remove(2));
        let parts: Vec<&str> = switch.split(' ').collect();
        assert_ne!(parts[1..3], parts[3..5]);
    }
}

#[test]
fn a_leaderless_node_reports_no_leader_and_disconnects_clients_but_not_operators() {
    let mut nodes = Sentinels::start();
    let [mut idle, mut blocked, mut operator] = [(); 3].map(|()| nodes.cluster.connect(0).unwrap());
    idle.assert_ok("SET key value");
    blocked.send(b"BLPOP jobs 0\r\n").unwrap();
    // Until it blocks, `BLPOP` is an in-flight write, which would get a reply.
    wait_until("the client to block", TIMEOUT, || {
        let clients = text(operator.execute("INFO clients"));
        clients.contains("blocked_clients:1")
    });
    text(operator.execute("RING STATUS"));
    let started = Instant::now();
    for node in [1, 2] {
        nodes.cluster.kill(node).unwrap();
    }

    for client in [&mut idle, &mut blocked] {
        client.set_timeout(TIMEOUT).unwrap();
        client.receive().unwrap_err();
    }
    let elapsed = started.elapsed();
    assert!((4..20).contains(&elapsed.as_secs()), "{elapsed:?}");
    text(operator.execute("RING STATUS"));
    assert_eq!(nodes.leader(0), None);
    let master = fields(nodes.query(0, "SENTINEL MASTER mymaster"));
    assert!(master["flags"].contains("s_down"), "{master:?}");
    let quorum = nodes.query(0, "SENTINEL CKQUORUM mymaster");
    assert!(has_error(&quorum, "NOQUORUM 1 usable"), "{quorum:?}");

    nodes.restart(1);
    poll_for("a leader", TIMEOUT, || nodes.leader(0)).unwrap();
    let quorum = nodes.query(0, "SENTINEL CKQUORUM mymaster");
    assert!(matches!(&quorum, Reply::Simple(text) if text.starts_with("OK 2 usable")));
}
