//! Whole nodes over a network in memory, in virtual time.

mod alone;
mod atomic;
mod backup;
mod blocking;
mod builds;
mod builds_model;
mod call_encoding;
mod catch_up;
mod clock;
mod cluster;
mod dead_data;
mod eviction;
mod explain;
mod failures;
mod fence;
mod field_expiry;
mod forwarding;
mod full_disk;
mod gate;
mod health;
mod joins;
mod large_values;
mod load;
mod map;
mod memory;
mod mutants;
mod pages;
mod pipelines;
mod readiness;
mod reclaim;
mod reserve;
mod restarts;
mod scan;
mod script_host;
mod scripts;
mod short_way;
mod speculation;
mod standalone;
mod tampering;
mod watches;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Consistency, Driver, DriverOptions, Opened, RangeStatus, Start, Transport};
use crate::ring::meta::{Map, Moving, Proposal};
use crate::ring::node::Packet;
use crate::ring::replica::{self, Mutation};
use crate::ring::{NodeId, Quorum};
use trilith_redis::Mode;
use trilith_redis::command::{Command, Parsed, Reply, Transaction, parse};
use trilith_store::sim::TestRuntime;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, MaybeSend, Runtime, Work, db};

type Node = Driver<FaultyStorage, TestRuntime>;

/// Packets in transit, by receiver. Those to nodes without a queue are lost.
#[derive(Clone, Default)]
struct Wire {
    queues: Arc<Mutex<BTreeMap<NodeId, Vec<Vec<u8>>>>>,
    sent_bytes: Arc<Mutex<BTreeMap<NodeId, usize>>>,
    tap: Arc<Mutex<Option<Box<dyn Tap>>>>,
}

/// Inspects or changes each packet as it is sent.
trait Tap: FnMut(&mut Packet) + MaybeSend {}

impl<F: FnMut(&mut Packet) + MaybeSend> Tap for F {}

impl Transport for Wire {
    fn send(&self, mut packet: Packet) {
        if let Some(tap) = &mut *self.tap.lock() {
            tap(&mut packet);
        }
        if let Some(queue) = self.queues.lock().get_mut(&packet.to) {
            let packet_bytes = postcard::to_allocvec(&packet).unwrap();
            *self.sent_bytes.lock().entry(packet.to).or_default() += packet_bytes.len();
            queue.push(packet_bytes);
        }
    }

    fn learn(&self, _map: &Map) {}

    fn is_cut(&self, node: NodeId) -> bool {
        !self.queues.lock().contains_key(&node)
    }
}

impl Wire {
    /// Replaces the tap.
    fn set_tap(&self, tap: impl FnMut(&mut Packet) + MaybeSend + 'static) {
        *self.tap.lock() = Some(Box::new(tap));
    }

    /// Bytes sent to a node by all others.
    fn sent_bytes(&self, to: NodeId) -> usize {
        self.sent_bytes.lock().get(&to).copied().unwrap_or(0)
    }

    fn take(&self, node: NodeId) -> Vec<Packet> {
        let queue = self.queues.lock().get_mut(&node).map(std::mem::take);
        let packets = queue.into_iter().flatten();
        packets
            .map(|packet| postcard::from_bytes(&packet).unwrap())
            .collect()
    }
}

/// A machine, and the node that runs on it.
struct Machine {
    storage: FaultyStorage,
    process: TestRuntime,
    node: Option<Node>,
}

/// Nodes, wired to each other.
struct Cluster {
    runtime: TestRuntime,
    wire: Wire,
    machines: Vec<Machine>,
    mode: Mode,
    shards: usize,
    /// The budget of the nodes that are started next.
    memory_bytes: usize,
    wal_retention: u64,
    has_aof: bool,
    /// Whether they replace a silent member at their address.
    replaces: bool,
    /// The rule that they break.
    mutation: Option<Mutation>,
}

const BALANCED: (u8, u8, u8) = (3, 2, 2);

fn command(line: &str) -> Command {
    let mut words: Vec<bytes::Bytes> = line
        .split(' ')
        .map(|word| bytes::Bytes::copy_from_slice(word.as_bytes()))
        .collect();
    match parse(&mut words) {
        Ok(Parsed::Store(command)) => command,
        other => panic!("{line}: {other:?}"),
    }
}

/// A command, or several with `; ` between them as a transaction.
fn request(text: &str) -> Command {
    let mut commands: Vec<_> = text.split("; ").map(command).collect();
    match commands.len() {
        1 => commands.remove(0),
        _ => Command::Exec(Transaction::new(Vec::new(), commands).into()),
    }
}

fn bulk(text: &str) -> Reply {
    Reply::text(text)
}

impl Cluster {
    /// A cluster of one.
    fn founded(quorum: (u8, u8, u8), shards: usize) -> Self {
        Self::founded_in(Mode::Cluster, quorum, shards)
    }

    fn founded_in(mode: Mode, (n, w, r): (u8, u8, u8), shards: usize) -> Self {
        let runtime = TestRuntime::new(7);
        runtime.set_time_limit(Duration::from_secs(600));
        let mut cluster = Self {
            runtime,
            wire: Wire::default(),
            machines: Vec::new(),
            mode,
            shards,
            memory_bytes: 4 << 20,
            wal_retention: 1 << 30,
            has_aof: false,
            replaces: false,
            mutation: None,
        };
        let quorum = Quorum::new(n, w, r).unwrap();
        cluster.add(Start::Found { quorum });
        cluster.await_that("a map is there", |cluster| {
            cluster.node(0).view().map.is_some()
        });
        cluster
    }

    /// A cluster of several, every range of which is where it belongs.
    fn of(nodes: usize, quorum: (u8, u8, u8)) -> Self {
        Self::in_mode(Mode::Cluster, nodes, quorum)
    }

    fn in_mode(mode: Mode, nodes: usize, quorum: (u8, u8, u8)) -> Self {
        let mut cluster = Self::founded_in(mode, quorum, 2);
        // As fast as can be.
        let moving = Moving {
            at_once: 256,
            ..Moving::default()
        };
        cluster.propose(Proposal::Moving(moving));
        let contacts = vec![cluster.node(0).id()];
        for _ in 1..nodes {
            let contacts = contacts.clone();
            cluster.add(Start::Join { contacts });
        }
        cluster.await_that("all ranges are in place", |cluster| {
            cluster.are_in_place(nodes)
        });
        cluster
    }

    fn options(&self, place: usize, start: Start) -> DriverOptions {
        DriverOptions {
            store: db::Options {
                memory_bytes: self.memory_bytes,
                segment_bytes: 256 << 10,
                archive: trilith_store::archive::ArchiveOptions {
                    aof: self.has_aof,
                    ..Default::default()
                },
                ..db::Options::default()
            },
            mode: self.mode,
            shards: self.shards,
            wal_retention: self.wal_retention,
            health: super::HealthOptions {
                replaces: self.replaces,
                ..Default::default()
            },
            ring: replica::Options {
                mutation: self.mutation,
                ..replica::Options::default()
            },
            ..DriverOptions::new(format!("127.0.0.1:{}", 7000 + place), start)
        }
    }

    fn add(&mut self, start: Start) {
        self.machines.push(Machine {
            storage: FaultyStorage::new(),
            process: self.runtime.process(),
            node: None,
        });
        self.boot(self.machines.len() - 1, start);
    }

    /// Starts a node on a machine as it is.
    fn boot(&mut self, place: usize, start: Start) {
        self.boot_in(self.runtime.process(), place, start);
    }

    fn boot_in(&mut self, process: TestRuntime, place: usize, start: Start) {
        let options = self.options(place, start);
        let storage = self.machines[place].storage.clone();
        let wire = self.wire.clone();
        let opening = async {
            let opened = Opened::open(storage, process.clone(), options.store.clone()).await?;
            wire.queues.lock().insert(opened.id(), Vec::new());
            Driver::start(opened, Arc::new(wire.clone()), options).await
        };
        let node = self.runtime.block_on(opening).unwrap();
        node.set_service(Arc::new(script_host::Host(process.clone())));
        let (pumped, clock) = (node.clone(), process.clone());
        process.spawn(Work::Upkeep, async move {
            loop {
                clock.sleep(Duration::from_millis(1)).await;
                pumped.receive(wire.take(pumped.id())).await;
            }
        });
        self.machines[place].process = process;
        self.machines[place].node = Some(node);
    }

    /// Ends a node without letting it shut down.
    fn kill(&mut self, place: usize) {
        let machine = &mut self.machines[place];
        if let Some(node) = machine.node.take() {
            self.wire.queues.lock().remove(&node.id());
        }
        machine.storage.crash();
        machine.process.kill();
    }

    /// Restarts every node with a rule broken.
    fn break_rule(&mut self, mutation: Option<Mutation>) {
        self.mutation = mutation;
        for place in 0..self.machines.len() {
            self.restart(place);
        }
        self.await_that("all ranges are in place", |cluster| {
            cluster.are_in_place(cluster.machines.len())
        });
    }

    fn restart(&mut self, place: usize) {
        self.kill(place);
        let machine = &mut self.machines[place];
        machine.storage = machine.storage.survivor(CrashMode::ProcessKilled);
        let contacts = Vec::new();
        self.boot(place, Start::Join { contacts });
    }

    /// Starts a client that sends its batches one after the other. Its replies are added as they come.
    fn client(&self, place: usize, batches: Vec<Vec<Command>>) -> Arc<Mutex<Vec<Reply>>> {
        let (node, replies) = (
            self.node(place).clone(),
            Arc::<Mutex<Vec<Reply>>>::default(),
        );
        let shared = Arc::clone(&replies);
        self.machines[place].process.spawn(Work::Ring, async move {
            for batch in batches {
                let answered = node.execute(batch, Consistency::default()).await;
                shared.lock().extend(answered);
            }
        });
        replies
    }

    fn execute(&self, place: usize, command: Command) -> Reply {
        let executing = self
            .node(place)
            .execute(vec![command], Consistency::default());
        self.runtime.block_on(executing).pop().unwrap()
    }

    fn node(&self, place: usize) -> &Node {
        self.machines[place].node.as_ref().unwrap()
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.machines
            .iter()
            .filter_map(|machine| machine.node.as_ref())
    }

    fn propose(&self, proposal: Proposal) {
        let proposed = self.node(0).propose(proposal);
        self.runtime.block_on(proposed).unwrap();
    }

    fn run(&self, place: usize, lines: &[&str]) -> Vec<Reply> {
        self.run_with(place, lines, Consistency::default())
    }

    fn run_with(&self, place: usize, lines: &[&str], how: Consistency) -> Vec<Reply> {
        let batch = lines.iter().map(|line| command(line)).collect();
        self.runtime.block_on(self.node(place).execute(batch, how))
    }

    fn ask(&self, place: usize, line: &str) -> Reply {
        self.run(place, &[line]).pop().unwrap()
    }

    /// Asks until the reply is not that the outcome is unknown.
    fn insist(&self, place: usize, line: &str) -> Reply {
        for _ in 0..20 {
            match self.ask(place, line) {
                Reply::Error(text) if text.starts_with("UNKNOWN") => {}
                reply => return reply,
            }
        }
        panic!("{line} is never answered");
    }

    fn pass(&self, time_ms: u64) {
        let sleep = self.runtime.sleep(Duration::from_millis(time_ms));
        self.runtime.block_on(sleep);
    }

    fn await_that(&self, what: &str, holds: impl Fn(&Self) -> bool) {
        for _ in 0..1200 {
            if holds(self) {
                return;
            }
            self.pass(50);
        }
        for node in self.nodes() {
            eprintln!("{:?}", node.view().progress);
            for range in node.ranges().iter().take(4) {
                eprintln!("{range:?}");
            }
        }
        panic!("it is awaited in vain that {what}");
    }

    /// Whether every node knows all members, and every range is led and where it belongs.
    fn are_in_place(&self, members: usize) -> bool {
        let mut led = 0;
        for node in self.nodes() {
            let view = node.view();
            let knows = view.map.as_ref().map(|map| map.members.len()) == Some(members);
            if !knows || view.progress.in_place != view.progress.led {
                return false;
            }
            led += view.progress.led;
        }
        led == usize::from(self.mode.range_count()) + 1
    }

    fn range(&self, place: usize, range: u32) -> Option<RangeStatus> {
        let ranges = self.node(place).ranges();
        ranges.into_iter().find(|status| status.range == range)
    }

    /// The machine whose node is the leader of a range.
    fn leader_of(&self, range: u32) -> usize {
        let is_leader = |&place: &usize| {
            self.machines[place].node.is_some()
                && self
                    .range(place, range)
                    .is_some_and(|status| status.role == "master")
        };
        (0..self.machines.len()).find(is_leader).unwrap()
    }

    /// The machine that leads the first range, and another.
    fn leader_and_follower(&self) -> (usize, usize) {
        let leader = self.leader_of(0);
        (leader, (leader + 1) % self.machines.len())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.machines.clear();
        self.runtime.kill_all();
    }
}

/// The range of a key.
fn range_of_key(key: &str) -> u32 {
    u32::from(trilith_redis::slot::range_of_slot(
        trilith_redis::slot::slot_of(key.as_bytes()),
    ))
}
