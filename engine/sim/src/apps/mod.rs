//! Small applications that run alongside the main workload, each with its own keys and checker. Their clients connect to
//! any node, whether or not it has a replica of the keys.

mod lock;
mod queue;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use super::TestRuntime;
use super::cluster::Cluster;
use super::dispatch;
use super::keys::Keys;
use super::requests::{is_unknown, range_of};
use super::setup::{Scenario, Setup};
use super::simulation::{Event, Simulation};
use super::verify::read_replicas;
use super::workload::parse_line as command;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::collection::Limits;
use trilith_redis::command::{Command, Reply, parse_integer};
use trilith_store::random::Random;
use trilith_store::signal::Signal;
use trilith_store::{MaybeSend, MaybeSync};

use lock::Lock;
pub(super) use lock::toggle_lock;
use queue::Queue;

/// The interval at which the clients are polled.
const TICK_US: u64 = 5_000;
/// A client's maximum think time between two requests.
const MAX_THINK_TIME_US: u64 = 400_000;
/// Half of the think times end at a multiple of this interval, so that requests race.
const RACE_INTERVAL_US: u64 = 200_000;
/// Collection limits for runs with odd seeds, so low that a list of a few elements is a multi-level tree.
const LOW_LIMITS: Limits = Limits {
    packed_bytes: 8,
    chunk_bytes: 64,
};

/// Runs a read directly on the replicas' state. Returns the numbers in the reply, or `None` if the range has no leader.
type DirectRead<'a> = &'a mut dyn FnMut(&Command) -> Option<Vec<u64>>;

/// A simulated application. Its clients are numbered from 0, and each has at most one request in flight.
trait App: MaybeSend + MaybeSync {
    fn name(&self) -> &str;

    fn client_count(&self) -> usize;

    /// Generates a client's next request, if any, for the node that runs in `process`.
    fn next_request(
        &mut self,
        client: usize,
        random: &mut Random,
        process: &TestRuntime,
    ) -> Option<Command>;

    /// Whether a blocked client cancels its request on this tick.
    fn should_cancel(&self, _random: &mut Random) -> bool {
        false
    }

    /// Whether no data is left that should wake a blocked client.
    fn is_drained(&self, _read: DirectRead<'_>) -> bool {
        true
    }

    /// Records a finished request. If `reply` is `None`, its outcome is unknown.
    fn record(&mut self, client: usize, time_us: Range<u64>, reply: Option<&Reply>);

    /// Checks the recorded history against the final state, and returns the violations. If `has_guarantees`, acknowledged
    /// writes must not be lost.
    fn check(&mut self, read: DirectRead<'_>, has_guarantees: bool) -> Vec<String>;

    fn add_stats(&self, stats: &mut AppStats);
}

/// Counts of the applications' successful operations, for the [`Report`](super::Report).
#[derive(Default)]
pub(super) struct AppStats {
    pub(super) popped_count: u64,
    pub(super) lock_acquisitions: u64,
}

/// The state shared between a client and the task that runs its request.
#[derive(Default)]
struct Connection {
    reply: Mutex<Option<Reply>>,
    is_cancelled: AtomicBool,
    cancelled: Signal,
}

struct Request {
    sent_us: u64,
    /// The target machine, and the incarnation of its process when the request was sent.
    machine: usize,
    incarnation: u64,
    connection: Arc<Connection>,
}

struct Client {
    app: usize,
    number: usize,
    random: Random,
    next_send_us: u64,
    request: Option<Request>,
}

pub(super) struct Apps {
    apps: Vec<Box<dyn App>>,
    clients: Vec<Client>,
    has_low_limits: bool,
    is_stopped: bool,
}

impl Apps {
    pub(super) fn new(setup: &Setup, keys: &Keys, cluster: &mut Cluster<Simulation>) -> Self {
        let slot = |number: usize| &keys.slots[number % keys.slots.len()];
        let mut apps: Vec<Box<dyn App>> = Vec::new();
        for number in 0..usize::from(setup.queues) {
            apps.push(Box::new(Queue::new(number, slot(number))));
        }
        // On a single node, a script may access several ranges.
        let is_single_node = setup.nodes == 1 && setup.scenario == Scenario::Storm;
        for number in 0..usize::from(setup.locks) {
            let undeclared_slot = slot(number + usize::from(is_single_node));
            apps.push(Box::new(Lock::new(number, slot(number), undeclared_slot)));
        }
        let mut clients = Vec::new();
        for (index, app) in apps.iter().enumerate() {
            clients.extend((0..app.client_count()).map(|number| Client {
                app: index,
                number,
                random: cluster.random.fork(),
                next_send_us: 0,
                request: None,
            }));
        }
        if !apps.is_empty() {
            cluster.schedule_after(200_000, Event::Apps);
        }
        Self {
            apps,
            clients,
            has_low_limits: setup.seed % 2 == 1,
            is_stopped: false,
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    /// Polls every client: collects replies, cancels blocked requests and sends new requests.
    pub(super) fn tick(&mut self, cluster: &mut Cluster<Simulation>) {
        if self.has_low_limits {
            let nodes = cluster.nodes();
            nodes.for_each(|node| node.store().set_limits(LOW_LIMITS));
        }
        for client in &mut self.clients {
            let app = self.apps[client.app].as_mut();
            client.take_reply(app, cluster);
            if let Some(Request { connection, .. }) = &client.request {
                let should_cancel = match self.is_stopped {
                    true => app.is_drained(&mut |command| read_leader(cluster, command)),
                    false => app.should_cancel(&mut client.random),
                };
                if should_cancel {
                    connection.is_cancelled.store(true, Relaxed);
                    connection.cancelled.notify();
                }
            } else if !self.is_stopped && cluster.now_us >= client.next_send_us {
                client.request = client.send(app, cluster);
            }
        }
        cluster.schedule_after(TICK_US, Event::Apps);
    }

    /// Succeeds if no request is in flight; otherwise describes one such request.
    pub(super) fn check_idle(&self) -> Result<(), String> {
        let in_flight = self
            .clients
            .iter()
            .find_map(|client| Some((client.app, client.request.as_ref()?)));
        let Some((app, request)) = in_flight else {
            return Ok(());
        };
        let state = match request.connection.is_cancelled.load(Relaxed) {
            true => "has received no reply",
            false => "is still blocked although an element is available",
        };
        let (name, machine) = (self.apps[app].name(), request.machine + 1);
        Err(format!("a client of {name} on machine {machine} {state}"))
    }

    /// Runs each application's check, and compares its keys on all replicas.
    pub(super) fn check(
        &mut self,
        has_guarantees: bool,
        cluster: &mut Cluster<Simulation>,
    ) -> AppStats {
        let mut stats = AppStats::default();
        for app in &mut self.apps {
            let mut read = |command: &Command| {
                let range = range_of(command, cluster.mode())?;
                let reply = read_replicas(cluster, range, command)?;
                Some(numbers_in(&reply))
            };
            for violation in app.check(&mut read, has_guarantees) {
                let violation = format!("{}: {violation}", app.name());
                cluster.invariants.add_violation(violation);
            }
            app.add_stats(&mut stats);
        }
        stats
    }
}

impl Client {
    fn send(&mut self, app: &mut dyn App, cluster: &Cluster<Simulation>) -> Option<Request> {
        let index = self.random.index(cluster.machines.len());
        let machine = Some(&cluster.machines[index]).filter(|machine| machine.accepts_clients())?;
        let command = app.next_request(self.number, &mut self.random, &machine.process)?;
        let connection = Arc::<Connection>::default();
        let shared = Arc::clone(&connection);
        machine.spawn(|node| async move {
            let cancel = shared.cancelled.wait(|| {
                let is_cancelled = shared.is_cancelled.load(Relaxed);
                is_cancelled.then_some(Reply::NullArray)
            });
            let reply = dispatch::execute_one(&node, command, Consistency::default(), cancel).await;
            *shared.reply.lock() = Some(reply);
        });
        Some(Request {
            sent_us: cluster.now_us,
            machine: index,
            incarnation: machine.incarnation,
            connection,
        })
    }

    /// Finishes the request in flight, if it has a reply or its connection is broken.
    fn take_reply(&mut self, app: &mut dyn App, cluster: &mut Cluster<Simulation>) {
        let is_finished = |request: &mut Request| {
            request.connection.reply.lock().is_some()
                || cluster.machines[request.machine].incarnation != request.incarnation
        };
        let Some(request) = self.request.take_if(is_finished) else {
            return;
        };
        let reply = request.connection.reply.lock().take();
        let reply = reply.filter(|reply| !is_unknown(reply));
        app.record(self.number, request.sent_us..cluster.now_us, reply.as_ref());
        cluster.digest.add_all([cluster.now_us, self.app as u64]);
        let races = self.random.coin_flip();
        let alignment_us = if races { RACE_INTERVAL_US } else { 1 };
        let send_us = cluster.now_us + self.random.below(MAX_THINK_TIME_US);
        self.next_send_us = send_us.next_multiple_of(alignment_us);
    }
}

/// Extracts the values and elements from a reply. They are numeric, unlike keys.
pub(super) fn numbers_in(reply: &Reply) -> Vec<u64> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(numbers_in).collect(),
        Reply::Bulk(bytes) => Vec::from_iter(parse_integer(bytes).map(i64::cast_unsigned)),
        _ => Vec::new(),
    }
}

fn read_leader(cluster: &Cluster<Simulation>, command: &Command) -> Option<Vec<u64>> {
    let leader = cluster.leader_of(range_of(command, cluster.mode())?)?;
    Some(numbers_in(&cluster.machines[leader.machine].read(command)?))
}
