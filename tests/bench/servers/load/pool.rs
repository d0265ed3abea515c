//! The clients' connections to the nodes. Routes each request, follows redirects, and reconnects on demand.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::{Events, Poll, Token};
use trilith_tests::Client;

use super::connection::Connection;
use super::routing::{fetch_leaders, moved_to};
use super::{Call, Config, Request};

const READ_BYTES: usize = 64 << 10;

/// The number of redirects at which a request is considered to be in a loop. Most client libraries give up earlier.
pub const LOOP_REDIRECTS: u64 = 8;

/// The pause in a redirect loop. Two nodes that redirect to each other may both be about to learn the new leader.
const REDIRECT_BACKOFF: Duration = Duration::from_millis(1);

/// The number of timeout checks per `Config::timeout` period.
const TIMEOUT_CHECKS: u32 = 100;

pub struct Pool {
    pub config: Config,
    /// The initial nodes, followed by those that redirects have named.
    nodes: Vec<SocketAddr>,
    initial_nodes: usize,
    /// The node of each range if the clients are cluster-aware, and otherwise of each client.
    routes: Vec<usize>,
    poll: Poll,
    /// Indexed by poll token, which is `node * clients + client`.
    connections: Vec<Option<Connection>>,
    /// The connections with queued requests. Batching their writes saves system calls.
    unflushed: Vec<usize>,
    /// Requests in a redirect loop, and when to send them again.
    backing_off: VecDeque<(Instant, Call)>,
    /// Requests that have received their replies or have failed.
    completed: VecDeque<Call>,
    next_timeout_check: Instant,
    buffer: Vec<u8>,
}

impl Pool {
    pub fn connect(nodes: &[SocketAddr], config: Config) -> io::Result<Self> {
        let mut pool = Self {
            config,
            nodes: Vec::new(),
            initial_nodes: nodes.len(),
            routes: (0..nodes.len()).cycle().take(config.clients).collect(),
            poll: Poll::new()?,
            connections: Vec::new(),
            unflushed: Vec::new(),
            backing_off: VecDeque::new(),
            completed: VecDeque::new(),
            next_timeout_check: Instant::now(),
            buffer: vec![0; READ_BYTES],
        };
        for &address in nodes {
            pool.node_at(address);
        }
        for index in 0..nodes.len() * config.clients {
            let (node, client) = pool.node_and_client(index);
            if !config.is_cluster_aware && pool.routes[client] != node {
                continue;
            }
            let mut socket = Client::connect(nodes[node])?;
            if config.is_cluster_aware {
                let leaders = fetch_leaders(&mut socket)?.into_iter();
                pool.routes = leaders.map(|leader| pool.node_at(leader)).collect();
            }
            pool.connections[index] = Some(Connection::new(socket, &pool.poll, Token(index))?);
        }
        Ok(pool)
    }

    /// Returns the number of the node at `address`, which is added if it is new.
    fn node_at(&mut self, address: SocketAddr) -> usize {
        if let Some(node) = self.nodes.iter().position(|node| *node == address) {
            return node;
        }
        self.nodes.push(address);
        let connections = self.nodes.len() * self.config.clients;
        self.connections.resize_with(connections, || None);
        self.nodes.len() - 1
    }

    fn node_and_client(&self, index: usize) -> (usize, usize) {
        (index / self.config.clients, index % self.config.clients)
    }

    pub fn send(&mut self, client: usize, request: Request<'_>, started_at: Instant) {
        let mut call = Call {
            client,
            id: request.id,
            error: None,
            started_at,
            commands: request.commands,
            range: request.range,
            redirects: 0,
            bytes: Vec::new(),
        };
        if self.config.is_cluster_aware {
            call.bytes = request.bytes.into_owned();
            self.send_to_leader(call);
        } else {
            let index = self.enqueue(self.routes[client], call);
            self.try_io(index, |connection| connection.write(&request.bytes));
        }
    }

    fn send_to_leader(&mut self, call: Call) {
        let index = self.enqueue(self.routes[call.range], call);
        if !self.unflushed.contains(&index) {
            self.unflushed.push(index);
        }
    }

    /// Queues a call on its client's connection to `node`, and returns that connection's index.
    fn enqueue(&mut self, node: usize, call: Call) -> usize {
        let index = node * self.config.clients + call.client;
        match &mut self.connections[index] {
            Some(connection) => connection.enqueue(call),
            None => match self.open(node, Token(index)) {
                Ok(connection) => self.connections[index].insert(connection).enqueue(call),
                Err(error) => self.fail(index, [call], &error),
            },
        }
        index
    }

    /// Opens a connection under load. Does not wait for the handshake's reply, which would delay the other clients.
    fn open(&self, node: usize, token: Token) -> io::Result<Connection> {
        let socket = Client::connect(self.nodes[node])?;
        let mut connection = Connection::new(socket, &self.poll, token)?;
        if self.config.is_cluster_aware {
            connection.enqueue_handshake();
        }
        Ok(connection)
    }

    /// Waits for events until `deadline`, or until [`Self::check_timers`] is due.
    pub fn wait(
        &mut self,
        events: &mut Events,
        now: Instant,
        deadline: Option<Instant>,
    ) -> io::Result<()> {
        let resend = self.backing_off.front().map(|(due, _)| *due);
        let deadlines = deadline.into_iter().chain(resend);
        let timeout = deadlines.fold(self.next_timeout_check, Instant::min) - now;
        match self.poll.poll(events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            result => result,
        }
    }

    /// Resends the requests whose backoff has ended, and closes the connections that have timed out.
    pub fn check_timers(&mut self, now: Instant) {
        while let Some((_, call)) = self.backing_off.pop_front_if(|(due, _)| *due <= now) {
            self.send_to_leader(call);
        }
        if now >= self.next_timeout_check {
            let timeout = self.config.timeout;
            self.next_timeout_check = now + timeout / TIMEOUT_CHECKS;
            for index in 0..self.connections.len() {
                self.try_io(index, |connection| connection.check_timeout(now, timeout));
            }
        }
    }

    pub fn handle(&mut self, event: &Event) {
        let index = event.token().0;
        if let Some(connection) = &mut self.connections[index]
            && let Err(error) =
                connection.handle_event(event, &mut self.buffer, &mut self.completed)
        {
            self.close(index, &error);
        }
    }

    /// Returns the next request that has succeeded or failed. If there is none, writes the queued requests.
    pub fn next_completed(&mut self) -> Option<Call> {
        loop {
            let Some(call) = self.completed.pop_front() else {
                let index = self.unflushed.pop()?;
                self.try_io(index, Connection::flush);
                continue;
            };
            match call.error.as_deref().and_then(moved_to) {
                Some(leader) if self.config.is_cluster_aware => self.redirect(call, leader),
                _ => return Some(call),
            }
        }
    }

    fn redirect(&mut self, mut call: Call, leader: SocketAddr) {
        self.routes[call.range] = self.node_at(leader);
        call.redirects += 1;
        let limit = self.config.max_redirects;
        let is_exhausted = match limit {
            Some(limit) => call.redirects > limit,
            None => call.started_at.elapsed() > self.config.timeout,
        };
        call.error = is_exhausted.then(|| "redirected too often".into());
        if is_exhausted {
            self.completed.push_back(call);
        } else if limit.is_none() && call.redirects.is_multiple_of(LOOP_REDIRECTS) {
            let due = Instant::now() + REDIRECT_BACKOFF;
            self.backing_off.push_back((due, call));
        } else {
            self.send_to_leader(call);
        }
    }

    /// Runs `action` on a connection if it is open, and closes the connection if that fails.
    fn try_io(&mut self, index: usize, action: impl FnOnce(&mut Connection) -> io::Result<()>) {
        if let Some(Err(error)) = self.connections[index].as_mut().map(action) {
            self.close(index, &error);
        }
    }

    fn close(&mut self, index: usize, error: &io::Error) {
        if let Some(connection) = self.connections[index].take() {
            self.fail(index, connection.into_calls(), error);
        }
    }

    /// Fails a connection's calls, and routes later ones to the next initial node, which may redirect them.
    fn fail(&mut self, index: usize, calls: impl IntoIterator<Item = Call>, error: &io::Error) {
        for mut call in calls {
            call.error = Some(error.to_string());
            self.completed.push_back(call);
        }
        let (node, client) = self.node_and_client(index);
        let routes = match self.config.is_cluster_aware {
            true => &mut self.routes[..],
            false => &mut self.routes[client..=client],
        };
        for route in routes.iter_mut().filter(|route| **route == node) {
            *route = (node + 1) % self.initial_nodes;
        }
    }
}
