//! The workload clients of a `Simulation`. Each runs one operation at a time, locates the leader, and records the operation
//! in the history. A request is retried only if it certainly had no effect. After a write with an unknown outcome, the
//! client disconnects and writes to the same key on another node, as a new operation.

mod client;
mod connection;

use std::sync::Arc;

use crate::checkers::overtaking::UnknownCause;
use crate::checkers::{History, OpId, Outcome};
use crate::cluster::Cluster;
use crate::digest::hash_reply;
use crate::keys::Keys;
use crate::output::Node;
use crate::requests::{Requests, classify};
use crate::setup::{Scenario, Setup};
use crate::simulation::Simulation;
use crate::workload::{RequestBody, Workload};
use client::{Client, Operation};
#[cfg(all(test, not(target_family = "wasm")))]
pub(super) use connection::back_up;
use trilith_cluster::ring::{NodeId, RangeId};
use trilith_redis::command::{Command, Reply};
use trilith_store::sorted::{SortedMap, SortedSet};

/// The time after which a client abandons an operation.
const TIMEOUT_US: u64 = 1_200_000;
/// The timeout of every third client. It exceeds the deadline by which a write must be appended (ring rule 17).
const LONG_TIMEOUT_US: u64 = 6_000_000;
/// The longest random delay before a retry.
const MAX_BACKOFF_US: u64 = 30_000;

pub(super) enum ClientEvent {
    /// The client starts a new operation, or retries the current one.
    Send,
    Timeout,
    Result(AttemptResult),
}

/// The result of one attempt, as the client sees it.
#[derive(Clone, Debug)]
pub(super) enum AttemptResult {
    Reply(Reply),
    /// A redirect to the index of the machine that leads the range.
    Moved(usize),
    /// No process accepted the connection, so the request had no effect.
    Refused,
    /// The connection broke.
    Disconnected,
}

/// The workload clients, with their shared history and statistics.
pub(super) struct Clients {
    clients: Vec<Client>,
    pub(super) workload: Workload,
    pub(super) history: History,
    /// The writes in the history whose outcome is unknown.
    pub(super) unknown_writes: SortedMap<OpId, UnknownCause>,
    /// The time at which each paused machine was paused.
    paused_at_us: SortedMap<usize, u64>,
    /// The requests in flight. A request's context is its client's number.
    requests: Requests<usize>,
    /// The machine of each range's last known leader.
    leaders: SortedMap<RangeId, usize>,
    /// The range and command of each acknowledged write.
    pub(super) acknowledged_writes: SortedMap<OpId, (RangeId, Command)>,
    pub(super) operation_count: u64,
    pub(super) ack_count: u64,
    /// Descriptions of the operations that timed out or have an unknown outcome.
    pub(super) failures: Vec<String>,
    /// The number of attempts that led to a redirect or a retry.
    pub(super) retry_count: u64,
    think_ms: u64,
    is_stopped: bool,
}

impl Clients {
    pub(super) fn new(setup: &Setup, cluster: &mut Cluster<Simulation>) -> Self {
        let replicas = setup.quorum.replica_count();
        // Do not raise R during a rolling restart: a range then has fewer than N replicas, and correctly rejects requests
        // that need more.
        let has_restarts = setup.scenario == Scenario::Grow && setup.fault_schedule().is_empty();
        let varies_consistency =
            setup.has_guarantees() && setup.nodes >= usize::from(replicas) && !has_restarts;
        let start_client = |number| {
            let client = Client {
                number,
                random: cluster.random.fork(),
                generation: 0,
                operation: None,
                follow_up: None,
                last_failure: None,
            };
            client.schedule(200_000, ClientEvent::Send, cluster);
            client
        };
        let keys = Keys::new(setup.ranges(), setup.mode);
        Self {
            clients: (0..setup.clients as usize).map(start_client).collect(),
            workload: Workload::new(keys, replicas, varies_consistency, setup.field_ttls),
            history: History::new(),
            unknown_writes: SortedMap::new(),
            paused_at_us: SortedMap::new(),
            requests: Requests::new(),
            leaders: SortedMap::new(),
            acknowledged_writes: SortedMap::new(),
            operation_count: 0,
            ack_count: 0,
            failures: Vec::new(),
            retry_count: 0,
            think_ms: setup.think_ms,
            is_stopped: false,
        }
    }

    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(super) fn are_idle(&self) -> bool {
        self.clients.iter().all(|client| client.operation.is_none())
    }

    pub(super) fn on_pause(&mut self, index: usize, now_us: u64) {
        self.paused_at_us.insert(index, now_us);
    }

    /// Adds the duration of a pause that has ended to the operations that are still waiting on that machine.
    pub(super) fn on_resume(&mut self, index: usize, now_us: u64) {
        let paused_us = self.paused_at_us.remove(&index).unwrap_or(now_us);
        let clients = self.clients.iter_mut();
        let operations = clients.flat_map(|client| &mut client.operation);
        for operation in operations.filter(|op| op.machine == index) {
            operation.suspended_us += now_us - paused_us.max(operation.sent_us);
        }
    }

    pub(super) fn handle(
        &mut self,
        number: usize,
        generation: u64,
        event: ClientEvent,
        cluster: &mut Cluster<Simulation>,
    ) {
        let client = &mut self.clients[number];
        if client.generation != generation {
            return;
        }
        let mut operation = match client.operation.take() {
            Some(operation) => operation,
            None if self.is_stopped => return,
            None => self.start(number, cluster),
        };
        let outcome = match event {
            ClientEvent::Send => {
                self.send(number, &mut operation, cluster);
                None
            }
            ClientEvent::Result(result) => {
                self.handle_result(number, &mut operation, result, cluster)
            }
            ClientEvent::Timeout => {
                operation.connection.hang_up();
                if let Some(id) = operation.request {
                    self.requests.in_flight.remove(&id);
                }
                let is_sent = operation.request.is_some();
                classify(is_sent && operation.planned.is_write, None).err()
            }
        };
        match outcome {
            Some(outcome) => self.finish(number, operation, outcome, cluster),
            None => self.clients[number].operation = Some(operation),
        }
    }

    fn start(&mut self, number: usize, cluster: &mut Cluster<Simulation>) -> Operation {
        let client = &mut self.clients[number];
        let follow_up = client.follow_up.take();
        let planned = follow_up.unwrap_or_else(|| self.workload.random_request(&mut client.random));
        let op = (!planned.consistency.weak).then(|| {
            let (history, op) = (&mut self.history, planned.op.clone());
            history.invoke(number as u32, planned.slot, op, cluster.now_us)
        });
        self.operation_count += 1;
        client.generation += 1;
        let timeout_us = [TIMEOUT_US, TIMEOUT_US, LONG_TIMEOUT_US][number % 3];
        client.schedule(timeout_us, ClientEvent::Timeout, cluster);
        Operation {
            planned,
            op,
            request: None,
            machine: 0,
            connection: Arc::default(),
            sent_us: 0,
            suspended_us: 0,
            redirect: None,
            last_result: None,
        }
    }

    fn send(
        &mut self,
        number: usize,
        operation: &mut Operation,
        cluster: &mut Cluster<Simulation>,
    ) {
        assert!(
            operation.request.is_none(),
            "a client has at most one request in flight"
        );
        let client = &mut self.clients[number];
        let range = operation.planned.range;
        let any_machine = client.choose_machine(cluster);
        // Some requests go to any node, which has to find the leader itself.
        let is_unrouted = match operation.planned.is_write {
            false => client.random.coin_flip(),
            true => client.random.below(5) == 0,
        };
        let leader = self.leaders.get(&range).copied().filter(|_| !is_unrouted);
        let index = operation.redirect.take().or(leader).unwrap_or(any_machine);
        operation.machine = index;
        let machine = &cluster.machines[index];
        let Some(node) = machine.node.as_ref().filter(|_| machine.accepts_clients()) else {
            return client.schedule(500, ClientEvent::Result(AttemptResult::Refused), cluster);
        };
        let redirect = redirect_target(node, range).filter(|_| !is_unrouted && !machine.is_paused);
        if let Some(leader) = redirect.and_then(|node| cluster.index_of(node)) {
            let result = AttemptResult::Moved(leader);
            return client.schedule(500, ClientEvent::Result(result), cluster);
        }
        let request = self.requests.create(index, number);
        operation.request = Some(request.id);
        let digest_input = [cluster.now_us, number as u64, request.id, index as u64];
        cluster.digest.add_all(digest_input);
        (operation.sent_us, operation.suspended_us) = (cluster.now_us, 0);
        let (connection, id) = (Arc::clone(&operation.connection), request.id);
        let serve = |node| connection::serve(node, connection, operation.planned.clone(), id);
        self.requests.send(cluster, request, serve);
    }

    /// Passes a node's reply to its client, after a network delay.
    pub(super) fn receive(&mut self, id: u64, reply: Reply, cluster: &mut Cluster<Simulation>) {
        let Some(request) = self.requests.in_flight.remove(&id) else {
            return;
        };
        let digest_input = [cluster.now_us, id, hash_reply(&reply)];
        cluster.digest.add_all(digest_input);
        let client = &mut self.clients[request.context];
        let delay_us = 100 + client.random.below(600);
        let result = AttemptResult::Reply(reply);
        client.schedule(delay_us, ClientEvent::Result(result), cluster);
    }

    /// Breaks the connections to a machine. Replies that are already in transit still arrive.
    pub(super) fn disconnect(&mut self, index: usize, cluster: &mut Cluster<Simulation>) {
        let broken = self.requests.disconnect(index);
        for number in SortedSet::from_iter(broken.map(|request| request.context)) {
            self.clients[number].schedule(
                1_000,
                ClientEvent::Result(AttemptResult::Disconnected),
                cluster,
            );
        }
    }

    /// Returns the outcome of the operation, or schedules a retry and returns `None`.
    fn handle_result(
        &mut self,
        number: usize,
        operation: &mut Operation,
        attempt: AttemptResult,
        cluster: &mut Cluster<Simulation>,
    ) -> Option<Outcome> {
        let (range, is_write) = (operation.planned.range, operation.planned.is_write);
        (operation.request, operation.last_result) = (None, Some(attempt.clone()));
        let result = match &attempt {
            AttemptResult::Reply(reply) => classify(is_write, Some(reply)),
            AttemptResult::Disconnected => classify(is_write, None),
            AttemptResult::Moved(_) | AttemptResult::Refused => Err(Outcome::Failed),
        };
        match result {
            Ok(reply) => return Some(self.acknowledge(operation, reply, cluster)),
            Err(Outcome::Failed) => self.retry_count += 1,
            Err(outcome) => return Some(outcome),
        }
        let client = &mut self.clients[number];
        let mut delay_us = 1_000;
        if let AttemptResult::Moved(index) = attempt {
            operation.redirect = Some(index);
            self.leaders.insert(range, index);
        } else {
            self.leaders.remove(&range);
            delay_us += client.random.below(MAX_BACKOFF_US);
        }
        client.schedule(delay_us, ClientEvent::Send, cluster);
        None
    }

    fn acknowledge(
        &mut self,
        operation: &Operation,
        reply: &Reply,
        cluster: &mut Cluster<Simulation>,
    ) -> Outcome {
        let planned = &operation.planned;
        if let (Some(op), true, RequestBody::Command(command)) =
            (operation.op, planned.is_write, &planned.body)
        {
            let write = (planned.range, command.clone());
            self.acknowledged_writes.insert(op, write);
        }
        let Some(decoded) = self.workload.decode_reply(&planned.op, reply) else {
            let violation = format!("unexpected reply to {:?}: {reply:?}", planned.op);
            cluster.invariants.add_violation(violation);
            return Outcome::Unknown;
        };
        self.ack_count += 1;
        Outcome::Ok(decoded)
    }

    fn finish(
        &mut self,
        number: usize,
        operation: Operation,
        outcome: Outcome,
        cluster: &mut Cluster<Simulation>,
    ) {
        if !matches!(outcome, Outcome::Ok(_)) {
            self.leaders.remove(&operation.planned.range);
            self.clients[number].last_failure = Some((operation.machine, cluster.now_us));
            self.failures.push(format!(
                "at {} ms: range {} on machine {}, {:?}: {outcome:?}, in flight: {}, last reply: {:?}",
                cluster.now_ms(),
                operation.planned.range,
                operation.machine,
                operation.planned.consistency,
                operation.request.is_some(),
                operation.last_result
            ));
        }
        let client = &mut self.clients[number];
        if let (Some(op), Outcome::Unknown) = (operation.op, &outcome) {
            self.unknown_writes.insert(op, operation.unknown_cause());
            let (workload, planned) = (&mut self.workload, &operation.planned);
            client.follow_up = workload.follow_up_write(planned, &mut client.random);
        }
        if let Some(op) = operation.op {
            self.history.finish(op, outcome, cluster.now_us);
        }
        client.generation += 1;
        let think_us = client.random.below(2_000 * self.think_ms.max(1));
        client.schedule(think_us, ClientEvent::Send, cluster);
    }
}

/// Returns the node to which `node` redirects the clients of a range, if any.
fn redirect_target(node: &Node, range: RangeId) -> Option<NodeId> {
    let (view, index) = (node.view(), range as usize);
    let has_leader = view.has_leader.get(index).copied().unwrap_or(false);
    let route = view.routes.get(index).copied();
    route.filter(|&node| has_leader && node != view.me)
}
