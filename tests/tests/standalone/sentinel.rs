//! Sentinel's protocol: finding the leader, hearing of a new one, and changing it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use trilith_tests::cluster::await_some;
use trilith_tests::ports::cluster_port;
use trilith_tests::{Client, Cluster, ClusterOptions, Reply, ServerOptions};

use super::{ask, standalone, text};

const LIMIT: Duration = Duration::from_secs(30);

/// A standalone node with this Sentinel port.
pub fn with_sentinel(port: u16) -> ServerOptions {
    standalone().arguments(["--sentinel-port", &port.to_string()])
}

pub fn connect(port: u16) -> Client {
    Client::connect(SocketAddr::from(([127, 0, 0, 1], port))).unwrap()
}

/// Three nodes that know each other's Sentinel ports. The first one leads.
struct Sentinels {
    cluster: Cluster,
    ports: [u16; 3],
}

impl Sentinels {
    fn start(directory: &Path) -> Self {
        let ports = [(); 3].map(|()| cluster_port().unwrap());
        let first = ClusterOptions::default().server(with_sentinel(ports[0]));
        let mut cluster = first.nodes(1).start(directory).unwrap();
        for &port in &ports[1..] {
            cluster.set_server(with_sentinel(port));
            cluster.add().unwrap();
        }
        cluster.await_settled(LIMIT).unwrap();
        for port in ports {
            let has_all = || fields(ask(&mut connect(port), "SENTINEL MASTER mymaster"));
            await_some("the other Sentinels", LIMIT, || {
                (has_all()["num-other-sentinels"] == "2").then_some(())
            })
            .unwrap();
        }
        Self { cluster, ports }
    }

    fn ask(&self, node: usize, line: &str) -> Reply {
        ask(&mut connect(self.ports[node]), line)
    }

    /// A node's host and client port, as events have them.
    fn address(&self, node: usize) -> String {
        self.cluster.address(node).to_string().replace(':', " ")
    }

    /// The node that the Sentinel of `node` names.
    fn leader(&self, node: usize) -> Option<usize> {
        let Reply::Array(address) = self.ask(node, "SENTINEL get-master-addr-by-name mymaster")
        else {
            return None;
        };
        let address = address.into_iter().map(text).collect::<Vec<_>>().join(" ");
        (0..3).find(|&node| self.address(node) == address)
    }

    fn subscribe(&self, node: usize, line: &str) -> Client {
        let mut client = connect(self.ports[node]);
        assert!(matches!(ask(&mut client, line), Reply::Array(_)));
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

/// The channel and text of the next message.
fn event(subscriber: &mut Client) -> String {
    let parts = list(subscriber.receive().unwrap()).into_iter().map(text);
    let parts: Vec<String> = parts.collect();
    parts[parts.len() - 2..].join(" ")
}

pub fn is_error(reply: &Reply, start: &str) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with(start))
}

#[test]
fn every_sentinel_names_the_leader_and_the_other_sentinels() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = Sentinels::start(directory.path());
    for node in 0..3 {
        assert_eq!(nodes.leader(node), Some(0));
        let master = fields(list(nodes.ask(node, "SENTINEL MASTERS")).remove(0));
        let described = ["name", "flags", "num-slaves", "quorum"].map(|name| &master[name]);
        assert_eq!(described, ["mymaster", "master", "0", "2"]);
        assert_eq!(master["port"], nodes.cluster.address(0).port().to_string());
        assert_eq!(master["runid"], text(nodes.ask(0, "SENTINEL MYID")));

        let others = list(nodes.ask(node, "SENTINEL SENTINELS mymaster")).into_iter();
        let mut ports: Vec<u16> = (others.map(fields))
            .map(|other| other["port"].parse().unwrap())
            .chain([nodes.ports[node]])
            .collect();
        ports.sort_by_key(|port| nodes.ports.iter().position(|known| known == port));
        assert_eq!(ports, nodes.ports);

        assert_eq!(list(nodes.ask(node, "SENTINEL REPLICAS mymaster")), []);
        assert_eq!(list(nodes.ask(node, "ROLE"))[0], Reply::bulk("sentinel"));
        let role = ask(&mut nodes.cluster.connect(node).unwrap(), "ROLE");
        assert_eq!(list(role)[0], Reply::bulk("master"));
    }
    let info = text(nodes.ask(1, "INFO"));
    let leader = nodes.cluster.address(0);
    let master = format!("master0:name=mymaster,status=ok,address={leader},slaves=0,sentinels=3");
    assert!(info.contains(&master), "{info}");
    assert!(info.contains("redis_mode:sentinel"), "{info}");
    assert!(list(nodes.ask(1, "HELLO 2")).contains(&Reply::bulk("sentinel")));
    let unknown = nodes.ask(1, "SENTINEL get-master-addr-by-name other");
    assert_eq!(unknown, Reply::Nil);
    let unknown = nodes.ask(1, "SENTINEL FAILOVER other");
    assert!(is_error(&unknown, "ERR No such master"), "{unknown:?}");
}

#[test]
fn subscribers_hear_of_a_new_leader_and_requests_wait_for_it() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    let mut switches = nodes.subscribe(1, "SUBSCRIBE +switch-master");
    let mut failures = nodes.subscribe(2, "PSUBSCRIBE [-+]sdown");
    nodes.cluster.kill(0).unwrap();

    let old = nodes.address(0);
    let sentinel = format!("sentinel 127.0.0.1:{0} 127.0.0.1 {0} @", nodes.ports[0]);
    let mut heard = [event(&mut failures), event(&mut failures)];
    heard.sort();
    assert_eq!(heard[0], format!("+sdown master mymaster {old}"));
    assert!(heard[1].starts_with(&format!("+sdown {sentinel}")));
    let leader = nodes.leader(2).unwrap();
    assert_ne!(leader, 0);
    // The reply comes before the event, or ioredis would give up.
    assert_eq!(list(ask(&mut switches, "PING"))[0], Reply::bulk("pong"));
    let new = nodes.address(leader);
    let expected = format!("+switch-master mymaster {old} {new}");
    assert_eq!(event(&mut switches), expected);

    nodes.restart(0);
    while !event(&mut failures).starts_with(&format!("-sdown {sentinel}")) {}
}

#[test]
fn subscribers_of_a_stopping_leader_hear_of_its_successor() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    nodes.cluster.stop(0).unwrap();
    let (old, new) = (nodes.address(0), nodes.address(nodes.leader(1).unwrap()));
    let expected = format!("+switch-master mymaster {old} {new}");
    assert_eq!(event(&mut switches), expected);
}

#[test]
fn subscribers_of_a_restarted_node_hear_of_its_first_leader() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    nodes.cluster.kill_all().unwrap();
    nodes.restart(1);
    assert_eq!(nodes.leader(1), None);
    let mut switches = nodes.subscribe(1, "SUBSCRIBE +switch-master");
    nodes.restart(2);
    let heard = event(&mut switches);
    let (old, new) = (nodes.address(1), nodes.address(nodes.leader(1).unwrap()));
    assert_eq!(heard, format!("+switch-master mymaster {old} {new}"));
}

#[test]
fn a_failover_under_load_fails_no_write_and_lasts() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    let is_done = AtomicBool::new(false);
    let failover = std::thread::scope(|scope| {
        for node in [0, 0, 1, 2] {
            let (mut client, is_done) = (nodes.cluster.connect(node).unwrap(), &is_done);
            scope.spawn(move || {
                while !is_done.load(SeqCst) {
                    let reply = ask(&mut client, "INCR count");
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
    assert_eq!(event(&mut switches), expected);

    // A cluster is settled only once its preferred leader leads.
    nodes.cluster.stop(leader).unwrap();
    nodes.restart(leader);
    await_some("the preferred leader", LIMIT, || {
        nodes.cluster.await_settled(LIMIT).unwrap();
        (nodes.leader(0) == Some(leader)).then_some(())
    })
    .unwrap();

    for next in [3 - leader, 0] {
        assert_eq!(nodes.ask(0, "SENTINEL FAILOVER mymaster"), Reply::ok());
        assert_eq!(nodes.leader(0), Some(next));
    }

    let mut operator = nodes.cluster.connect(0).unwrap();
    assert_eq!(ask(&mut operator, "RING MOVING PAUSE"), Reply::ok());
    let rejected = nodes.ask(0, "SENTINEL FAILOVER mymaster");
    assert!(is_error(&rejected, "ERR cannot change"), "{rejected:?}");
}

#[test]
fn a_failover_waits_for_its_successor_although_another_node_leads_first() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = Sentinels::start(directory.path());
    let (mut sentinel, mut operator) = (connect(nodes.ports[0]), nodes.cluster.connect(0).unwrap());
    sentinel.send(b"SENTINEL FAILOVER mymaster\r\n").unwrap();
    // A failover that began during the transfer would find no leader.
    let began = Instant::now();
    while !nodes.cluster.output(0).contains("preferred leader changed") {
        assert!(began.elapsed() < LIMIT, "the failover has not begun");
        std::thread::sleep(Duration::from_millis(1));
    }
    // This is rejected in the rare case that the failover is already over.
    ask(
        &mut operator,
        &format!("RING TRANSFER 0 {}", nodes.cluster.id(1)),
    );
    assert_eq!(sentinel.receive().unwrap(), Reply::ok());
    assert_eq!(nodes.leader(0), Some(2));
}

#[test]
fn writes_go_on_when_the_successor_dies_during_a_failover() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    let (mut sentinel, mut client) = (connect(nodes.ports[0]), nodes.cluster.connect(0).unwrap());
    let failover = std::thread::spawn(move || ask(&mut sentinel, "SENTINEL FAILOVER mymaster"));
    while !failover.is_finished() && !nodes.cluster.output(0).contains("preferred leader changed") {
        std::thread::sleep(Duration::from_millis(1));
    }
    nodes.cluster.kill(2).unwrap();

    // A handover to a dead node holds writes for 800 ms. A dozen of them would fit in the failover's timeout.
    let mut stalls = 0;
    while !failover.is_finished() {
        let began = Instant::now();
        ask(&mut client, "INCR count");
        stalls += u32::from(began.elapsed() > Duration::from_millis(600));
        std::thread::sleep(Duration::from_millis(10));
    }
    assert!(stalls <= 3, "{stalls} writes stalled");
    // The successor may have taken over just before it died.
    let reply = failover.join().unwrap();
    let is_late = is_error(&reply, "ERR the preferred leader was changed");
    assert!(is_late || reply == Reply::ok(), "{reply:?}");
    assert_eq!(ask(&mut client, "SET key value"), Reply::ok());
}

#[test]
fn concurrent_failovers_all_succeed_and_no_event_names_one_node_twice() {
    let directory = tempfile::tempdir().unwrap();
    let nodes = Sentinels::start(directory.path());
    let mut switches = nodes.subscribe(0, "SUBSCRIBE +switch-master");
    // Leadership passes through all nodes, faster than its changes are published.
    for _ in 0..3 {
        assert_eq!(nodes.ask(0, "SENTINEL FAILOVER mymaster"), Reply::ok());
    }
    std::thread::sleep(Duration::from_secs(1));
    std::thread::scope(|scope| {
        for port in nodes.ports {
            scope.spawn(move || {
                let reply = ask(&mut connect(port), "SENTINEL FAILOVER mymaster");
                assert_eq!(reply, Reply::ok());
            });
        }
    });
    nodes.cluster.await_settled(LIMIT).unwrap();
    switches.set_limit(Duration::from_secs(1)).unwrap();
    while let Ok(message) = switches.receive() {
        let switch = text(list(message).remove(2));
        let words: Vec<&str> = switch.split(' ').collect();
        assert_ne!(words[1..3], words[3..5]);
    }
}

#[test]
fn a_node_without_a_leader_names_none_and_closes_its_clients_but_not_operators() {
    let directory = tempfile::tempdir().unwrap();
    let mut nodes = Sentinels::start(directory.path());
    let [mut idle, mut blocked, mut operator] = [(); 3].map(|()| nodes.cluster.connect(0).unwrap());
    assert_eq!(ask(&mut idle, "SET key value"), Reply::ok());
    blocked.send(b"BLPOP jobs 0\r\n").unwrap();
    // Until then it is a write in progress, which gets a reply.
    await_some("the client to block", LIMIT, || {
        let clients = text(ask(&mut operator, "INFO clients"));
        clients.contains("blocked_clients:1").then_some(())
    })
    .unwrap();
    text(ask(&mut operator, "RING STATUS"));
    let began = Instant::now();
    for node in [1, 2] {
        nodes.cluster.kill(node).unwrap();
    }

    for client in [&mut idle, &mut blocked] {
        client.set_limit(LIMIT).unwrap();
        client.receive().unwrap_err();
    }
    let took = began.elapsed();
    assert!((4..20).contains(&took.as_secs()), "{took:?}");
    text(ask(&mut operator, "RING STATUS"));
    assert_eq!(nodes.leader(0), None);
    let master = fields(nodes.ask(0, "SENTINEL MASTER mymaster"));
    assert!(master["flags"].contains("s_down"), "{master:?}");
    let quorum = nodes.ask(0, "SENTINEL CKQUORUM mymaster");
    assert!(is_error(&quorum, "NOQUORUM 1 usable"), "{quorum:?}");

    nodes.restart(1);
    await_some("a leader", LIMIT, || nodes.leader(0)).unwrap();
    let quorum = nodes.ask(0, "SENTINEL CKQUORUM mymaster");
    assert!(matches!(&quorum, Reply::Simple(text) if text.starts_with("OK 2 usable")));
}
