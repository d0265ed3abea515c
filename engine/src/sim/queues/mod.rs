//! Lists as queues, with producers and blocking consumers that connect to any node, with or without a replica.
//!
//! When the faults have ended, a consumer is cancelled only once its queue is empty. So one that waits beside an
//! element keeps the run from healing, which is a violation.

mod queue;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use super::checkers::queue::{Fault, check};
use super::clients::is_unknown;
use super::judge::{read, read_replicas};
use super::keys::Keys;
use super::machine::Machine;
use super::steward::leader_of;
use super::world::{Event, World};
use crate::collection::Limits;
use crate::command::Reply;
use crate::random::Random;
use crate::ring::driver::Consistency;
use crate::signal::Signal;
use crate::{Runtime, Work};

use queue::{Intent, Queue, Usage, elements_of};

/// Time between the clients' steps.
const STEP_US: u64 = 5_000;
/// The longest pause of a client between two requests.
const THINK_US: u64 = 400_000;
/// One step in this many cancels a waiting consumer.
const CANCEL_ONE_IN: u64 = 200;
/// The limits of runs with odd seeds: a list of a few elements is a large one, with several levels.
const LOW_LIMITS: Limits = Limits {
    packed_bytes: 8,
    node_bytes: 64,
};

/// What a client shares with the task that runs its request.
#[derive(Default)]
struct Connection {
    reply: Mutex<Option<Reply>>,
    is_cancelled: AtomicBool,
    cancelled: Signal,
}

struct Request {
    intent: Intent,
    since_us: u64,
    /// The machine and its process.
    place: usize,
    life: u64,
    connection: Arc<Connection>,
}

struct Client {
    queue: usize,
    is_producer: bool,
    random: Random,
    next_us: u64,
    request: Option<Request>,
}

/// See the module.
#[derive(Default)]
pub(super) struct Queues {
    queues: Vec<Queue>,
    clients: Vec<Client>,
    has_ended: bool,
}

impl Queues {
    pub(super) fn new(keys: &Keys, world: &mut World) -> Self {
        let mut this = Self::default();
        let slots = keys
            .slots
            .iter()
            .cycle()
            .take(usize::from(world.setup.queues));
        for (number, slot) in slots.enumerate() {
            let queue = Queue::new(number, slot);
            let consumers = if queue.usage == Usage::Handoff { 1 } else { 3 };
            this.clients.extend((0..=consumers).map(|client| Client {
                queue: number,
                is_producer: client == 0,
                random: world.random.fork(),
                next_us: 0,
                request: None,
            }));
            this.queues.push(queue);
        }
        if !this.queues.is_empty() {
            world.after(200_000, Event::Queues);
        }
        this
    }

    /// Ends new requests.
    pub(super) fn end(&mut self) {
        self.has_ended = true;
    }

    /// Lets every client take a step.
    pub(super) fn step(&mut self, machines: &[Machine], world: &mut World) {
        if world.setup.seed % 2 == 1 {
            let nodes = machines.iter().filter_map(|machine| machine.node.as_ref());
            nodes.for_each(|node| node.store().set_limits(LOW_LIMITS));
        }
        for client in &mut self.clients {
            let queue = &mut self.queues[client.queue];
            client.take_reply(queue, machines, world);
            if let Some(Request { connection, .. }) = &client.request {
                let cancels = match self.has_ended {
                    true => is_empty(queue, machines),
                    false => {
                        queue.usage != Usage::Handoff && client.random.below(CANCEL_ONE_IN) == 0
                    }
                };
                if cancels {
                    connection.is_cancelled.store(true, Relaxed);
                    connection.cancelled.notify();
                }
            } else if !self.has_ended && world.now_us >= client.next_us {
                client.request = client.send(queue, machines, world.now_us);
            }
        }
        world.after(STEP_US, Event::Queues);
    }

    /// Whether all requests have ended; if not, describes one.
    pub(super) fn are_idle(&self) -> Result<(), String> {
        let open = self
            .clients
            .iter()
            .find_map(|client| Some((client.queue, client.request.as_ref()?)));
        let Some((queue, request)) = open else {
            return Ok(());
        };
        let state = match request.intent {
            Intent::Pop(_) if !request.connection.is_cancelled.load(Relaxed) => {
                "waits beside an element"
            }
            _ => "has no answer",
        };
        let (key, machine) = (&self.queues[queue].key, request.place + 1);
        Err(format!("a client of {key} at machine {machine} {state}"))
    }

    /// Checks the histories against the final state. Returns the number of elements that consumers have received.
    pub(super) fn judge(&mut self, machines: &[Machine], world: &mut World) -> u64 {
        let promises = world.setup.promises();
        for queue in &mut self.queues {
            let mut elements = |command| {
                let reply = read_replicas(machines, queue.range, &command, &mut world.invariants);
                reply.as_ref().map(elements_of).unwrap_or_default()
            };
            let (remaining, moved) = (
                elements(queue.read_remaining()),
                elements(queue.read_moved()),
            );
            queue.history.remaining = remaining;
            queue.history.moved = (queue.usage == Usage::Reliable).then_some(moved);
            // Where acknowledged writes may be lost, so may pops: their elements come again.
            let faults = check(&queue.history).into_iter();
            for fault in faults.filter(|fault| promises || matches!(fault, Fault::Invented(_))) {
                world
                    .invariants
                    .violate(format!("the queue {}: {fault:?}", queue.key));
            }
        }
        self.queues
            .iter()
            .map(|queue| queue.history.popped.len() as u64)
            .sum()
    }
}

impl Client {
    fn send(&mut self, queue: &mut Queue, machines: &[Machine], now_us: u64) -> Option<Request> {
        let place = self.random.index(machines.len());
        let machine = &machines[place];
        let node = machine.node.clone().filter(|_| !machine.is_draining)?;
        let (intent, command) = match self.is_producer {
            true => queue.draw_push(&mut self.random)?,
            false => queue.draw_pop(&mut self.random),
        };
        let connection = Arc::<Connection>::default();
        let shared = Arc::clone(&connection);
        machine.process.spawn(Work::Ring, async move {
            let cancel = shared.cancelled.wait(|| {
                shared
                    .is_cancelled
                    .load(Relaxed)
                    .then_some(Reply::NullArray)
            });
            let reply = node
                .execute_blocking(command, Consistency::default(), cancel)
                .await;
            *shared.reply.lock() = Some(reply);
        });
        Some(Request {
            intent,
            since_us: now_us,
            place,
            life: machine.life,
            connection,
        })
    }

    /// Ends the open request, if it has a reply or its connection is broken.
    fn take_reply(&mut self, queue: &mut Queue, machines: &[Machine], world: &mut World) {
        let has_ended = |request: &mut Request| {
            request.connection.reply.lock().is_some()
                || machines[request.place].life != request.life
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
        queue.record(
            request.intent,
            request.since_us..world.now_us,
            reply.as_ref(),
        );
        world
            .digest
            .add_all([world.now_us, queue.history.popped.len() as u64]);
        self.next_us = world.now_us + self.random.below(THINK_US);
    }
}

fn is_empty(queue: &Queue, machines: &[Machine]) -> bool {
    let leader = leader_of(machines, queue.range);
    let remaining =
        leader.and_then(|leader| read(&machines[leader.place], &queue.read_remaining()));
    remaining == Some(Reply::Array(Vec::new()))
}
