//! An open-loop write load. Each write is sent on schedule regardless of pending replies, and its latency is measured from
//! its scheduled time.

use std::collections::HashMap;
use std::io;
use std::mem::replace;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use trilith_store::random::Random;
use trilith_tests::client::ReplyReader;
use trilith_tests::{Client, Reply};

use super::keys::{Keys, key_name};
use super::node::{Node, Request};
use super::phase::PhaseStats;
use crate::router::{LeaderTable, fetch_leaders, moved_to, range_of_key};

/// The interval at which scheduled writes are sent.
const TICK: Duration = Duration::from_millis(1);

const MAX_REDIRECTS: u8 = 16;

/// How long to wait for pending requests when a phase or the load ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The delay before reconnecting. Also the time allowed for the sender thread to catch up.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);

/// The open-loop load generator: one sender thread, and one reader thread per connection.
pub struct Load {
    keys: Arc<Keys>,
    nodes: RwLock<Vec<Arc<Node>>>,
    leaders: Mutex<LeaderTable>,
    connections: usize,
    /// Statistics by phase. An earlier phase's entry is updated until its last request completes.
    phases: Mutex<Vec<PhaseStats>>,
    phase: AtomicUsize,
    stop: AtomicBool,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Load {
    pub fn start(
        nodes: &[SocketAddr],
        connections: usize,
        writes_per_second: u32,
        keys: &Arc<Keys>,
    ) -> io::Result<Arc<Self>> {
        let load = Arc::new(Self {
            keys: Arc::clone(keys),
            nodes: RwLock::new(Vec::new()),
            leaders: Mutex::new(fetch_leaders(&mut Client::connect(nodes[0])?)?),
            connections,
            phases: Mutex::new(vec![PhaseStats::new()]),
            phase: AtomicUsize::new(0),
            stop: AtomicBool::new(false),
            threads: Mutex::new(Vec::new()),
        });
        for &node in nodes {
            load.add_node(node)?;
        }
        let sender = Arc::clone(&load);
        let sender = spawn(move || sender.send_loop(writes_per_second));
        lock(&load.threads).push(sender);
        Ok(load)
    }

    /// Connects to a node, so that requests can be routed to it.
    pub fn add_node(self: &Arc<Self>, address: SocketAddr) -> io::Result<()> {
        let node = Arc::new(Node::new(address, self.connections));
        for connection_index in 0..self.connections {
            let replies = node.connections[connection_index].open(address)?;
            let (load, node) = (Arc::clone(self), Arc::clone(&node));
            let reader = spawn(move || load.receive_loop(&node, connection_index, replies));
            lock(&self.threads).push(reader);
        }
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        nodes.push(node);
        Ok(())
    }

    /// Closes the connections to a node that no longer leads any range.
    pub fn remove_node(&self, address: SocketAddr) {
        let mut nodes = self.nodes.write().unwrap_or_else(PoisonError::into_inner);
        let (removed, remaining) = nodes.drain(..).partition(|node| node.address == address);
        *nodes = remaining;
        let removed: Vec<Arc<Node>> = removed;
        drop(nodes);
        for node in removed {
            await_idle(&node);
            node.close();
        }
    }

    /// Starts a new phase. Waits for the previous phase's pending requests, and returns that phase's statistics.
    pub fn next_phase(&self) -> PhaseStats {
        let mut phases = lock(&self.phases);
        phases.push(PhaseStats::new());
        let previous = self.phase.fetch_add(1, Relaxed);
        drop(phases);
        let start = Instant::now();
        while self.oldest_phase() <= previous && start.elapsed() < DRAIN_TIMEOUT {
            sleep(TICK);
        }
        replace(&mut lock(&self.phases)[previous], PhaseStats::new())
    }

    /// Returns the p99 latency, in milliseconds, of the current phase's writes since the last call.
    pub fn recent_p99(&self) -> f64 {
        let current = self.phase.load(Relaxed);
        lock(&self.phases)[current].recent_p99()
    }

    /// Returns the phase of the oldest pending request, or `usize::MAX` if there is none.
    fn oldest_phase(&self) -> usize {
        // Let the sender thread send the requests that it has already created.
        sleep(RECONNECT_DELAY);
        let oldest = self
            .nodes()
            .iter()
            .filter_map(|node| node.oldest_phase())
            .min();
        oldest.unwrap_or(usize::MAX)
    }

    /// Waits for pending requests, closes all connections, and joins the threads.
    pub fn stop(&self) {
        self.stop.store(true, Relaxed);
        sleep(RECONNECT_DELAY);
        for node in self.nodes() {
            await_idle(&node);
            node.close();
        }
        let threads = std::mem::take(&mut *lock(&self.threads));
        for thread in threads {
            // A panic has already been printed.
            let _ = thread.join();
        }
    }

    fn nodes(&self) -> Vec<Arc<Node>> {
        let nodes = self.nodes.read().unwrap_or_else(PoisonError::into_inner);
        nodes.clone()
    }

    fn send_loop(&self, writes_per_second: u32) {
        let start = Instant::now();
        let mut random = Random::new(2);
        let mut sent: u64 = 0;
        while !self.stop.load(Relaxed) {
            sleep(TICK);
            let due = start.elapsed().as_nanos() * u128::from(writes_per_second) / 1_000_000_000;
            let mut requests = Vec::new();
            while u128::from(sent) < due {
                let at = Duration::from_nanos(sent * 1_000_000_000 / u64::from(writes_per_second));
                requests.push(self.next_request(&mut random, start + at));
                sent += 1;
            }
            self.send(requests);
        }
    }

    fn next_request(&self, random: &mut Random, due: Instant) -> Request {
        loop {
            let key = random.below(u64::from(self.keys.count())) as u32;
            if let Some(write) = self.keys.begin_write(key) {
                return Request {
                    key,
                    write,
                    due,
                    phase: self.phase.load(Relaxed),
                    redirects: 0,
                };
            }
        }
    }

    /// Sends each request to its range's leader, according to the cached leader table.
    fn send(&self, requests: Vec<Request>) {
        let nodes = self.nodes();
        let mut batches: HashMap<(usize, usize), Vec<Request>> = HashMap::new();
        let leaders = lock(&self.leaders);
        for request in requests {
            let range = range_of_key(&key_name(request.key));
            let node = nodes.iter().position(|node| node.address == leaders[range]);
            let connection_index = range % self.connections;
            let destination = (node.unwrap_or(0), connection_index);
            batches.entry(destination).or_default().push(request);
        }
        drop(leaders);
        for ((node, connection_index), batch) in batches {
            self.send_on(&nodes, node, connection_index, batch);
        }
    }

    /// Sends a batch to a node or, if it is disconnected, to any other node, which forwards or redirects the requests.
    fn send_on(
        &self,
        nodes: &[Arc<Node>],
        node: usize,
        connection_index: usize,
        mut batch: Vec<Request>,
    ) {
        for attempt in 0..nodes.len() {
            let node = &nodes[(node + attempt) % nodes.len()];
            match node.connections[connection_index].send(&self.keys, batch) {
                Ok(()) => return,
                Err(unsent) => batch = unsent,
            }
        }
        for request in batch {
            self.fail(&request, "no node can be reached");
        }
    }

    fn receive_loop(&self, node: &Node, connection_index: usize, replies: ReplyReader) {
        let mut replies = Some(replies);
        let connection = &node.connections[connection_index];
        loop {
            let Some(reader) = &mut replies else {
                if self.stop.load(Relaxed) || node.is_closed.load(Relaxed) {
                    return;
                }
                sleep(RECONNECT_DELAY);
                replies = connection.open(node.address).ok();
                continue;
            };
            match connection.receive(reader) {
                Ok(Some((request, reply))) => self.handle_reply(request, &reply),
                Ok(None) => {}
                Err(_) => {
                    replies = None;
                    for request in connection.close() {
                        self.fail(&request, "the connection ended");
                    }
                }
            }
        }
    }

    fn handle_reply(&self, mut request: Request, reply: &Reply) {
        if let Some(address) = moved_to(reply) {
            lock(&self.leaders)[range_of_key(&key_name(request.key))] = address;
            request.redirects += 1;
            match request.redirects > MAX_REDIRECTS {
                true => self.fail(&request, "redirected too often"),
                false => self.send(vec![request]),
            }
            return;
        }
        match reply {
            Reply::Simple(_) => {
                self.keys.end_write(request.key, Some(request.write));
                let latency = request.due.elapsed();
                lock(&self.phases)[request.phase].record_success(latency, request.redirects);
            }
            Reply::Error(error) => self.fail(&request, error),
            other => self.fail(&request, &format!("{other:?}")),
        }
    }

    fn fail(&self, request: &Request, reason: &str) {
        self.keys.end_write(request.key, None);
        lock(&self.phases)[request.phase].record_failure(reason);
    }
}

fn await_idle(node: &Node) {
    let start = Instant::now();
    while !node.is_idle() && start.elapsed() < DRAIN_TIMEOUT {
        sleep(TICK);
    }
}
