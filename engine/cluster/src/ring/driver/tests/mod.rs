//! Tests of whole nodes on an in-memory network, in virtual time.

mod execution;
mod health;
mod keyspace;
mod mutants;
mod replication;
mod script_host;
mod single_node;
mod solo_writes;
mod storage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{
    CommandBatch, Consistency, Driver, DriverOptions, OpenedStore, RangeStatus, StartMode,
    Transport,
};
use crate::ring::meta::{ClusterMap, MoveSettings, Proposal};
use crate::ring::mux::Packet;
use crate::ring::replica::{self, Mutation};
use crate::ring::{NodeId, Quorum};
use trilith_redis::Mode;
use trilith_redis::command::testing::format_reply;
use trilith_redis::command::{Command, Parsed, Reply, Transaction, parse};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_store::sim::TestRuntime;
use trilith_store::storage::faulty::CrashMode;
use trilith_store::{FaultyStorage, MaybeSend, Runtime, Work, db};

type Node = Driver<FaultyStorage, TestRuntime>;

/// The replies that a background client has received so far.
type Replies = Arc<Mutex<Vec<Reply>>>;

/// An in-memory network, with a packet queue for each receiver. Packets to a node without a queue are dropped.
#[derive(Clone, Default)]
struct TestNetwork {
    queues: Arc<Mutex<BTreeMap<NodeId, Vec<Vec<u8>>>>>,
    sent_bytes: Arc<Mutex<BTreeMap<NodeId, usize>>>,
    tap: Arc<Mutex<Option<Box<dyn Tap>>>>,
    /// The time that each packet takes in addition to the receiver's polling interval.
    delay: Arc<Mutex<Duration>>,
}

/// Inspects or changes each packet as it is sent.
trait Tap: FnMut(&mut Packet) + MaybeSend {}

impl<F: FnMut(&mut Packet) + MaybeSend> Tap for F {}

impl Transport for TestNetwork {
    fn send(&self, mut packet: Packet) {
        if let Some(tap) = &mut *self.tap.lock() {
            tap(&mut packet);
        }
        if let Some(queue) = self.queues.lock().get_mut(&packet.to) {
            let bytes = postcard::to_allocvec(&packet).unwrap();
            *self.sent_bytes.lock().entry(packet.to).or_default() += bytes.len();
            queue.push(bytes);
        }
    }

    fn on_map_change(&self, _map: &ClusterMap) {}

    fn is_disconnected(&self, node: NodeId) -> bool {
        !self.queues.lock().contains_key(&node)
    }
}

impl TestNetwork {
    fn set_tap(&self, tap: impl FnMut(&mut Packet) + MaybeSend + 'static) {
        *self.tap.lock() = Some(Box::new(tap));
    }

    /// The total bytes that other nodes have sent to a node.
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

struct Machine {
    storage: FaultyStorage,
    process: TestRuntime,
    node: Option<Node>,
}

/// A test cluster: nodes connected by an in-memory network.
struct Cluster {
    runtime: TestRuntime,
    network: TestNetwork,
    machines: Vec<Machine>,
    mode: Mode,
    shards: usize,
    /// The memory budget of nodes that are started from now on.
    memory_bytes: usize,
    wal_retention: u64,
    has_aof: bool,
    /// Whether new nodes replace an unreachable member at their address.
    replaces_members: bool,
    /// The protocol mutation that new nodes run with.
    mutation: Option<Mutation>,
}

/// Majority quorums, as (N, W, R).
const MAJORITY: (u8, u8, u8) = (3, 2, 2);

fn command(line: &str) -> Command {
    let mut args: Vec<bytes::Bytes> = line
        .split(' ')
        .map(|arg| bytes::Bytes::copy_from_slice(arg.as_bytes()))
        .collect();
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => command,
        other => panic!("{line}: {other:?}"),
    }
}

/// Parses a command, or a transaction of several commands separated by `; `.
fn request(text: &str) -> Command {
    let mut commands: Vec<_> = text.split("; ").map(command).collect();
    match commands.len() {
        1 => commands.remove(0),
        _ => transaction(commands),
    }
}

fn transaction(commands: Vec<Command>) -> Command {
    Command::Exec(Transaction::new(Vec::new(), commands).into())
}

fn bulk(text: &str) -> Reply {
    Reply::text(text)
}

/// Repeats `template` for each number, with `#` replaced by the number, and joins the results with spaces.
fn expand(numbers: std::ops::Range<u64>, template: &str) -> String {
    Vec::from_iter(numbers.map(|number| template.replace('#', &number.to_string()))).join(" ")
}

fn weak_reads() -> Consistency {
    Consistency {
        weak: true,
        ..Consistency::default()
    }
}

fn streaming() -> Consistency {
    Consistency {
        accepts_streaming: true,
        ..Consistency::default()
    }
}

impl Cluster {
    fn single_node(quorum: (u8, u8, u8), shards: usize) -> Self {
        Self::single_node_in(Mode::Cluster, quorum, shards)
    }

    fn single_standalone_node() -> Self {
        Self::single_node_in(Mode::Standalone, MAJORITY, 1)
    }

    fn single_node_in(mode: Mode, (n, w, r): (u8, u8, u8), shards: usize) -> Self {
        let runtime = TestRuntime::new(7);
        runtime.set_time_limit(Duration::from_secs(600));
        let mut cluster = Self {
            runtime,
            network: TestNetwork::default(),
            machines: Vec::new(),
            mode,
            shards,
            memory_bytes: 4 << 20,
            wal_retention: 1 << 30,
            has_aof: false,
            replaces_members: false,
            mutation: None,
        };
        let quorum = Quorum::new(n, w, r).unwrap();
        cluster.add(StartMode::Bootstrap { quorum });
        cluster.wait_until("the cluster map exists", |cluster| {
            cluster.node(0).view().map.is_some()
        });
        cluster
    }

    /// Starts a cluster of `nodes` nodes, and waits until rebalancing has finished.
    fn new(nodes: usize, quorum: (u8, u8, u8)) -> Self {
        Self::in_mode(Mode::Cluster, nodes, quorum)
    }

    fn standalone(nodes: usize) -> Self {
        Self::in_mode(Mode::Standalone, nodes, MAJORITY)
    }

    fn in_mode(mode: Mode, nodes: usize, quorum: (u8, u8, u8)) -> Self {
        let mut cluster = Self::single_node_in(mode, quorum, 2);
        // Rebalance as fast as possible.
        let rebalancing = MoveSettings {
            max_concurrent: 256,
            ..MoveSettings::default()
        };
        cluster.propose(Proposal::MoveSettings(rebalancing));
        (1..nodes).for_each(|_| cluster.join());
        cluster.await_convergence(nodes);
        cluster
    }

    fn options(&self, index: usize, start: StartMode) -> DriverOptions {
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
                replaces_predecessor: self.replaces_members,
                ..Default::default()
            },
            ring: replica::Options {
                mutation: self.mutation,
                ..replica::Options::default()
            },
            ..DriverOptions::new(format!("127.0.0.1:{}", 7000 + index), start)
        }
    }

    fn add(&mut self, start: StartMode) {
        self.machines.push(Machine {
            storage: FaultyStorage::new(),
            process: self.runtime.new_process(),
            node: None,
        });
        self.boot(self.machines.len() - 1, start);
    }

    /// Adds a node that joins through node 0.
    fn join(&mut self) {
        let contacts = vec![self.node(0).id()];
        self.add(StartMode::Join { contacts });
    }

    /// Starts a node on a machine's existing storage.
    fn boot(&mut self, index: usize, start: StartMode) {
        self.boot_in(self.runtime.new_process(), index, start);
    }

    fn boot_in(&mut self, process: TestRuntime, index: usize, start: StartMode) {
        let options = self.options(index, start);
        let storage = self.machines[index].storage.clone();
        let network = self.network.clone();
        let opening = async {
            let opened = OpenedStore::open(storage, process.clone(), options.store.clone()).await?;
            network.queues.lock().insert(opened.id(), Vec::new());
            Driver::start(opened, Arc::new(network.clone()), options).await
        };
        let node = self.runtime.block_on(opening).unwrap();
        node.set_service(Arc::new(script_host::ScriptHost(process.clone())));
        let (receiver, clock) = (node.clone(), process.clone());
        process.spawn(Work::Upkeep, async move {
            let mut in_transit = Vec::new();
            loop {
                clock.sleep(Duration::from_millis(1)).await;
                let due = clock.now() + *network.delay.lock();
                in_transit.extend(
                    network
                        .take(receiver.id())
                        .into_iter()
                        .map(|packet| (due, packet)),
                );
                let arrived = in_transit.extract_if(.., |(due, _)| *due <= clock.now());
                let packets = arrived.map(|(_, packet)| packet).collect();
                receiver.receive(packets).await;
            }
        });
        self.machines[index].process = process;
        self.machines[index].node = Some(node);
    }

    /// Kills a node without a clean shutdown.
    fn kill(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if let Some(node) = machine.node.take() {
            self.network.queues.lock().remove(&node.id());
        }
        machine.storage.crash();
        machine.process.kill();
    }

    fn restart_with_mutation(&mut self, mutation: Option<Mutation>) {
        self.mutation = mutation;
        for index in 0..self.machines.len() {
            self.restart(index);
        }
        self.await_convergence(self.machines.len());
    }

    fn restart(&mut self, index: usize) {
        self.kill(index);
        let contacts = Vec::new();
        self.reboot(
            index,
            CrashMode::ProcessKilled,
            StartMode::Join { contacts },
        );
    }

    /// Restarts a killed node, which finds the cluster through the node `contact`.
    fn rejoin(&mut self, index: usize, contact: usize) {
        let contacts = vec![self.node(contact).id()];
        self.reboot(
            index,
            CrashMode::ProcessKilled,
            StartMode::Join { contacts },
        );
    }

    fn restart_single_node(&mut self, mode: CrashMode) {
        self.kill(0);
        let quorum = Quorum::new(3, 2, 2).unwrap();
        self.reboot(0, mode, StartMode::Bootstrap { quorum });
    }

    /// Starts a killed node on the data that survives `mode`.
    fn reboot(&mut self, index: usize, mode: CrashMode, start: StartMode) {
        let machine = &mut self.machines[index];
        machine.storage = machine.storage.restart(mode);
        self.boot(index, start);
    }

    /// Starts a background client that sends its batches sequentially.
    fn spawn_client(&self, index: usize, batches: Vec<Vec<Command>>) -> Replies {
        let (node, replies) = (self.node(index).clone(), Replies::default());
        let shared = Arc::clone(&replies);
        self.machines[index].process.spawn(Work::Ring, async move {
            for batch in batches {
                let batch_replies = node.execute(batch, Consistency::default()).await;
                shared.lock().extend(batch_replies);
            }
        });
        replies
    }

    fn block_on<F: Future>(&self, future: F) -> F::Output {
        self.runtime.block_on(future)
    }

    fn execute(&self, index: usize, command: Command) -> Reply {
        self.execute_batch(index, vec![command]).pop().unwrap()
    }

    fn execute_batch(&self, index: usize, batch: Vec<Command>) -> Vec<Reply> {
        self.block_on(self.node(index).execute(batch, Consistency::default()))
    }

    fn execute_prefix(&self, index: usize, batch: &mut CommandBatch) -> Vec<Reply> {
        let node = self.node(index);
        self.block_on(node.execute_prefix(batch, Consistency::default(), &()))
    }

    fn node(&self, index: usize) -> &Node {
        self.machines[index].node.as_ref().unwrap()
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.machines
            .iter()
            .filter_map(|machine| machine.node.as_ref())
    }

    fn map(&self, index: usize) -> ClusterMap {
        self.node(index).view().map.clone().unwrap()
    }

    fn propose(&self, proposal: Proposal) {
        self.block_on(self.node(0).propose(proposal)).unwrap();
    }

    fn set_active_expiry(&self, enabled: bool) {
        for node in self.nodes() {
            node.set_active_expiry(enabled);
        }
    }

    fn flush(&self, index: usize) {
        let db = self.node(index).store().db();
        self.block_on(db.flush()).unwrap();
    }

    fn run(&self, index: usize, lines: &[impl AsRef<str>]) -> Vec<Reply> {
        self.run_with(index, lines, Consistency::default())
    }

    fn run_with(
        &self,
        index: usize,
        lines: &[impl AsRef<str>],
        consistency: Consistency,
    ) -> Vec<Reply> {
        let batch = lines.iter().map(|line| command(line.as_ref())).collect();
        self.block_on(self.node(index).execute(batch, consistency))
    }

    fn query(&self, index: usize, line: &str) -> Reply {
        self.execute(index, command(line))
    }

    /// Runs a [`request`], and formats its reply.
    fn query_text(&self, index: usize, text: &str) -> String {
        format_reply(&self.execute(index, request(text)))
    }

    /// Runs a command that must fail, and returns its error message.
    fn error_of(&self, index: usize, line: &str) -> String {
        match self.query(index, line) {
            Reply::Error(text) => text.to_string(),
            reply => panic!("{line}: {reply:?}"),
        }
    }

    /// Runs a `SCAN` command, and returns the next cursor and the keys.
    fn scan_page(&self, index: usize, line: &str) -> (String, Vec<Reply>) {
        let reply = self.query(index, line);
        if let Reply::Array(parts) = &reply
            && let [Reply::Bulk(cursor), Reply::Array(keys)] = &parts[..]
        {
            return (String::from_utf8(cursor.to_vec()).unwrap(), keys.clone());
        }
        panic!("{line}: {reply:?}");
    }

    /// Sends a command, and retries it while the reply is `UNKNOWN`.
    fn query_with_retry(&self, index: usize, line: &str) -> Reply {
        for _ in 0..20 {
            match self.query(index, line) {
                Reply::Error(text) if text.starts_with("UNKNOWN") => {}
                reply => return reply,
            }
        }
        panic!("{line} still has an unknown outcome after all retries");
    }

    fn sleep_ms(&self, time_ms: u64) {
        self.block_on(self.runtime.sleep(Duration::from_millis(time_ms)));
    }

    fn wait_until(&self, description: &str, condition: impl Fn(&Self) -> bool) {
        for _ in 0..1200 {
            if condition(self) {
                return;
            }
            self.sleep_ms(50);
        }
        for node in self.nodes() {
            eprintln!("{:?}", node.view().progress);
            for range in node.ranges().iter().take(4) {
                eprintln!("{range:?}");
            }
        }
        panic!("timed out waiting until {description}");
    }

    fn await_convergence(&self, members: usize) {
        self.wait_until("all ranges are in place", |_| self.has_converged(members));
    }

    /// Waits until each client has `count` replies.
    fn await_replies(&self, clients: &[Replies], count: usize) {
        let is_done = |replies: &Replies| replies.lock().len() == count;
        self.wait_until("all clients are done", |_| clients.iter().all(is_done));
    }

    /// Whether every node's cluster map lists all members, and every range has a leader and is on its assigned nodes.
    fn has_converged(&self, members: usize) -> bool {
        let mut led = 0;
        for node in self.nodes() {
            let view = node.view();
            let has_all_members = view.map.as_ref().map(|map| map.members.len()) == Some(members);
            if !has_all_members || view.progress.in_place != view.progress.led {
                return false;
            }
            led += view.progress.led;
        }
        led == usize::from(self.mode.range_count()) + 1
    }

    fn range(&self, index: usize, range: u32) -> Option<RangeStatus> {
        let ranges = self.node(index).ranges();
        ranges.into_iter().find(|status| status.range == range)
    }

    fn range_at_leader(&self, range: u32) -> RangeStatus {
        self.range(self.leader_of(range), range).unwrap()
    }

    /// The index of the last entry that a node has applied in range 0.
    fn applied_index(&self, index: usize) -> u64 {
        let status = self.node(index).store().ranges().status(0);
        status.unwrap().applied.index
    }

    /// The index of the machine that leads a range.
    fn leader_of(&self, range: u32) -> usize {
        let is_leader = |&index: &usize| {
            self.machines[index].node.is_some()
                && self
                    .range(index, range)
                    .is_some_and(|status| status.role == "master")
        };
        (0..self.machines.len()).find(is_leader).unwrap()
    }

    /// The indexes of the first range's leader and of another machine.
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

fn range_of_key(key: &str) -> u32 {
    range_of_slot(slot_of(key.as_bytes())).into()
}
