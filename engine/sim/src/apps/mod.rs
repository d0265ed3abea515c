//! Small applications that run beside the other clients, each with keys and a check of its own. Their clients connect
//! to any node, with or without a replica.

mod lock;
mod queue;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use super::TestRuntime;
use super::cluster::Cluster;
use super::dispatch;
use super::judge::read_replicas;
use super::keys::Keys;
use super::requests::{is_unknown, range_of};
use super::setup::{Scenario, Setup};
use super::simulation::{Event, Simulation};
use super::workload::parse_line as command;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::collection::Limits;
use trilith_redis::command::{Command, Reply, parse_integer};
use trilith_store::random::Random;
use trilith_store::signal::Signal;
use trilith_store::{MaybeSend, MaybeSync};

use lock::Lock;
pub(super) use lock::take_turn;
use queue::Queue;

/// Time between the clients' steps.
const STEP_US: u64 = 5_000;
/// The longest pause of a client between two requests.
const THINK_US: u64 = 400_000;
/// Half of the pauses end at a multiple of this, so that requests race.
const RACE_US: u64 = 200_000;
/// The limits of runs with odd seeds: a list of a few elements is a large one, with several levels.
const LOW_LIMITS: Limits = Limits {
    packed_bytes: 8,
    chunk_bytes: 64,
};

/// Reads the state directly: the numbers in a command's reply, if its range has a leader.
type Read<'a> = &'a mut dyn FnMut(&Command) -> Option<Vec<u64>>;

/// An application. Its clients are numbered from 0, and each has one request open at a time.
trait App: MaybeSend + MaybeSync {
    fn name(&self) -> &str;

    fn clients(&self) -> usize;

    /// A client's next request, if it has one, for the node that runs in `process`.
    fn draw(
        &mut self,
        client: usize,
        random: &mut Random,
        process: &TestRuntime,
    ) -> Option<Command>;

    /// Whether a blocked client gives up at this step.
    fn cancels(&self, _random: &mut Random) -> bool {
        false
    }

    /// Whether there is nothing that blocked clients should get.
    fn is_drained(&self, _read: Read<'_>) -> bool {
        true
    }

    /// Records a request that has ended; without a reply, its outcome is unknown.
    fn record(&mut self, client: usize, time_us: Range<u64>, reply: Option<&Reply>);

    /// Checks the records against the final state. `promises`: acknowledged writes must not be lost.
    fn judge(&mut self, read: Read<'_>, promises: bool) -> Vec<String>;

    fn count(&self, done: &mut Done);
}

/// What clients have achieved: see [`Report`](super::Report).
#[derive(Default)]
pub(super) struct Done {
    pub(super) popped: u64,
    pub(super) locked: u64,
}

/// What a client shares with the task that runs its request.
#[derive(Default)]
struct Connection {
    reply: Mutex<Option<Reply>>,
    is_cancelled: AtomicBool,
    cancelled: Signal,
}

struct Request {
    since_us: u64,
    /// The machine and its process.
    index: usize,
    life: u64,
    connection: Arc<Connection>,
}

struct Client {
    app: usize,
    number: usize,
    random: Random,
    next_us: u64,
    request: Option<Request>,
}

/// See the module.
pub(super) struct Apps {
    apps: Vec<Box<dyn App>>,
    clients: Vec<Client>,
    has_low_limits: bool,
    has_ended: bool,
}

impl Apps {
    pub(super) fn new(setup: &Setup, keys: &Keys, cluster: &mut Cluster<Simulation>) -> Self {
        let slot = |number: usize| &keys.slots[number % keys.slots.len()];
        let mut apps: Vec<Box<dyn App>> = Vec::new();
        for number in 0..usize::from(setup.queues) {
            apps.push(Box::new(Queue::new(number, slot(number))));
        }
        // On a node that is the whole cluster, a script may touch several ranges.
        let is_alone = setup.nodes == 1 && setup.scenario == Scenario::Storm;
        for number in 0..usize::from(setup.locks) {
            let other = slot(number + usize::from(is_alone));
            apps.push(Box::new(Lock::new(number, slot(number), other)));
        }
        let mut clients = Vec::new();
        for (index, app) in apps.iter().enumerate() {
            clients.extend((0..app.clients()).map(|number| Client {
                app: index,
                number,
                random: cluster.random.fork(),
                next_us: 0,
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
            has_ended: false,
        }
    }

    /// Ends new requests.
    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    /// Lets every client take a step.
    pub(super) fn step(&mut self, cluster: &mut Cluster<Simulation>) {
        if self.has_low_limits {
            let nodes = cluster.nodes();
            nodes.for_each(|node| node.store().set_limits(LOW_LIMITS));
        }
        for client in &mut self.clients {
            let app = self.apps[client.app].as_mut();
            client.take_reply(app, cluster);
            if let Some(Request { connection, .. }) = &client.request {
                let cancels = match self.has_ended {
                    true => app.is_drained(&mut |command| read_leader(cluster, command)),
                    false => app.cancels(&mut client.random),
                };
                if cancels {
                    connection.is_cancelled.store(true, Relaxed);
                    connection.cancelled.notify();
                }
            } else if !self.has_ended && cluster.now_us >= client.next_us {
                client.request = client.send(app, cluster);
            }
        }
        cluster.schedule_after(STEP_US, Event::Apps);
    }

    /// Whether all requests have ended; if not, describes one.
    pub(super) fn are_idle(&self) -> Result<(), String> {
        let open = self
            .clients
            .iter()
            .find_map(|client| Some((client.app, client.request.as_ref()?)));
        let Some((app, request)) = open else {
            return Ok(());
        };
        let state = match request.connection.is_cancelled.load(Relaxed) {
            true => "has received no reply",
            false => "is still blocked although an element is available",
        };
        let (name, machine) = (self.apps[app].name(), request.index + 1);
        Err(format!("a client of {name} on machine {machine} {state}"))
    }

    /// Runs each application's check, and compares its keys on all replicas.
    pub(super) fn judge(&mut self, promises: bool, cluster: &mut Cluster<Simulation>) -> Done {
        let mut done = Done::default();
        for app in &mut self.apps {
            let mut read = |command: &Command| {
                let range = range_of(command, cluster.mode())?;
                let reply = read_replicas(cluster, range, command)?;
                Some(numbers_in(&reply))
            };
            for fault in app.judge(&mut read, promises) {
                cluster
                    .invariants
                    .violate(format!("{}: {fault}", app.name()));
            }
            app.count(&mut done);
        }
        done
    }
}

impl Client {
    fn send(&mut self, app: &mut dyn App, cluster: &Cluster<Simulation>) -> Option<Request> {
        let index = self.random.index(cluster.machines.len());
        let machine = Some(&cluster.machines[index]).filter(|machine| machine.accepts_clients())?;
        let command = app.draw(self.number, &mut self.random, &machine.process)?;
        let connection = Arc::<Connection>::default();
        let shared = Arc::clone(&connection);
        machine.spawn(|node| async move {
            let cancel = shared.cancelled.wait(|| {
                shared
                    .is_cancelled
                    .load(Relaxed)
                    .then_some(Reply::NullArray)
            });
            let reply = dispatch::execute_one(&node, command, Consistency::default(), cancel).await;
            *shared.reply.lock() = Some(reply);
        });
        Some(Request {
            since_us: cluster.now_us,
            index,
            life: machine.life,
            connection,
        })
    }

    /// Ends the open request, if it has a reply or its connection is broken.
    fn take_reply(&mut self, app: &mut dyn App, cluster: &mut Cluster<Simulation>) {
        let has_ended = |request: &mut Request| {
            request.connection.reply.lock().is_some()
                || cluster.machines[request.index].life != request.life
        };
        let Some(request) = self.request.take_if(has_ended) else {
            return;
        };
        let reply = request
            .connection
            .reply
            .lock()
            .take()
            .filter(|reply| !is_unknown(reply));
        app.record(
            self.number,
            request.since_us..cluster.now_us,
            reply.as_ref(),
        );
        cluster.digest.add_all([cluster.now_us, self.app as u64]);
        let grain_us = if self.random.coin_flip() { RACE_US } else { 1 };
        self.next_us = (cluster.now_us + self.random.below(THINK_US)).next_multiple_of(grain_us);
    }
}

/// The values and elements in a reply: they are numbers, and keys are not.
pub(super) fn numbers_in(reply: &Reply) -> Vec<u64> {
    match reply {
        Reply::Array(replies) => replies.iter().flat_map(numbers_in).collect(),
        Reply::Bulk(word) => Vec::from_iter(parse_integer(word).map(i64::cast_unsigned)),
        _ => Vec::new(),
    }
}

fn read_leader(cluster: &Cluster<Simulation>, command: &Command) -> Option<Vec<u64>> {
    let leader = cluster.leader_of(range_of(command, cluster.mode())?)?;
    Some(numbers_in(&cluster.machines[leader.machine].read(command)?))
}
