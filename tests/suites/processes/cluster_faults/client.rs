//! Cluster clients. A cluster-aware client routes each request to its slot's leader, and a plain client sends all requests
//! to one node.
//!
//! A client must never resend a request that may have been executed. It retries only if nothing was sent, or after MOVED.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_tests::{Client, Reply};

use crate::cluster_faults::recorder::RequestResult;
use crate::support::Lcg;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

const REPLY_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a client tries to find a node that accepts a request.
const ROUTING_TIMEOUT: Duration = Duration::from_secs(3);

/// The delay before another node is tried.
const BACKOFF: Duration = Duration::from_millis(10);

/// How long a node is avoided after a failure.
const COOLDOWN: Duration = Duration::from_secs(1);

/// The rows of CLUSTER SLOTS: first slot, last slot and leader.
type Slots = Vec<(i64, i64, SocketAddr)>;

pub struct ClusterClient {
    nodes: Arc<[SocketAddr]>,
    connections: BTreeMap<SocketAddr, Client>,
    /// The cached slot map: `None` for a plain client, and empty if it must be fetched.
    slot_map: Option<Slots>,
    /// The index of the node that gets a plain client's requests, or a cluster-aware client's CLUSTER SLOTS.
    current: usize,
    /// The nodes that failed recently, with the time of the failure.
    avoided: BTreeMap<SocketAddr, Instant>,
    rng: Lcg,
}

impl ClusterClient {
    /// Creates a plain client, which starts with the node at index `current`.
    pub fn plain(nodes: Arc<[SocketAddr]>, current: usize) -> Self {
        Self {
            nodes,
            connections: BTreeMap::new(),
            slot_map: None,
            current,
            avoided: BTreeMap::new(),
            rng: Lcg::warmed_up(current as u64),
        }
    }

    /// Creates a cluster-aware client, which routes by CLUSTER SLOTS and follows MOVED.
    pub fn cluster_aware(nodes: Arc<[SocketAddr]>, current: usize) -> Self {
        Self {
            slot_map: Some(Slots::new()),
            ..Self::plain(nodes, current)
        }
    }

    pub fn nodes(&self) -> &[SocketAddr] {
        &self.nodes
    }

    /// Sends a command for a key in `slot`.
    pub fn call(&mut self, slot: u16, command: &[String]) -> RequestResult {
        let start = Instant::now();
        let mut moved = None;
        while start.elapsed() < ROUTING_TIMEOUT {
            let Some(address) = moved.take().or_else(|| self.route(slot)) else {
                self.fail_over(self.nodes[self.current]);
                continue;
            };
            if !self.connect(address) {
                self.fail_over(address);
                continue;
            }
            match self.request(address, command) {
                Some(Reply::Error(text)) if text.starts_with("MOVED ") => {
                    moved = text.rsplit(' ').next().and_then(|to| to.parse().ok());
                    self.clear_slot_map();
                }
                Some(reply) => {
                    if matches!(reply, Reply::Error(_)) {
                        self.fail_over(address);
                    }
                    return RequestResult::Replied(reply);
                }
                None => {
                    self.fail_over(address);
                    return RequestResult::Lost;
                }
            }
        }
        RequestResult::Unsent
    }

    /// Returns the node for `slot`, or `None` if the slot map is unavailable or lacks the slot.
    fn route(&mut self, slot: u16) -> Option<SocketAddr> {
        let current = self.nodes[self.current];
        let Some(map) = &self.slot_map else {
            return Some(current);
        };
        if map.is_empty() {
            if !self.connect(current) {
                return None;
            }
            let map = self.request(current, &["CLUSTER", "SLOTS"].map(String::from));
            self.slot_map = Some(parse_slots(&map?)?);
        }
        let slot = i64::from(slot);
        let mut rows = self.slot_map.iter().flatten();
        let row = rows.find(|(first, last, _)| (*first..=*last).contains(&slot));
        row.map(|&(_, _, leader)| leader)
    }

    /// Sends a command to one node. After a connection error or a timeout, closes the connection and returns `None`.
    fn request(&mut self, address: SocketAddr, command: &[String]) -> Option<Reply> {
        let reply = self.connections.get_mut(&address)?.call(command);
        if reply.is_err() {
            self.connections.remove(&address);
        }
        reply.ok()
    }

    /// Connects to a node, unless already connected. Returns whether there is a connection.
    fn connect(&mut self, address: SocketAddr) -> bool {
        if self.connections.contains_key(&address) {
            return true;
        }
        let client = Client::connect_with_timeouts(address, CONNECT_TIMEOUT, REPLY_TIMEOUT);
        let Ok(mut client) = client else {
            return false;
        };
        // A node replies with MOVED only on connections that have fetched the slot map, and forwards the requests of
        // others.
        if self.slot_map.is_some() && client.call(&["CLUSTER", "SLOTS"]).is_err() {
            return false;
        }
        self.connections.insert(address, client);
        true
    }

    /// Avoids a failed node for a while, and switches to a random other node.
    fn fail_over(&mut self, failed: SocketAddr) {
        self.clear_slot_map();
        self.avoided.insert(failed, Instant::now());
        self.avoided.retain(|_, since| since.elapsed() < COOLDOWN);
        let is_candidate = |index: &usize| !self.avoided.contains_key(&self.nodes[*index]);
        let candidates: Vec<usize> = (0..self.nodes.len()).filter(is_candidate).collect();
        self.current = match &candidates[..] {
            [] => self.rng.below(self.nodes.len() as u64) as usize,
            candidates => candidates[self.rng.below(candidates.len() as u64) as usize],
        };
        sleep(BACKOFF);
    }

    fn clear_slot_map(&mut self) {
        if let Some(map) = &mut self.slot_map {
            map.clear();
        }
    }
}

/// Parses a CLUSTER SLOTS reply.
pub fn parse_slots(reply: &Reply) -> Option<Slots> {
    let Reply::Array(rows) = reply else {
        return None;
    };
    let row = |row: &Reply| -> Option<(i64, i64, SocketAddr)> {
        let Reply::Array(row) = row else {
            return None;
        };
        let [
            Reply::Integer(first),
            Reply::Integer(last),
            Reply::Array(leader),
            ..,
        ] = &row[..]
        else {
            return None;
        };
        let [Reply::Bulk(host), Reply::Integer(port), ..] = &leader[..] else {
            return None;
        };
        let host = std::str::from_utf8(host).ok()?.parse().ok()?;
        let port = u16::try_from(*port).ok()?;
        Some((*first, *last, SocketAddr::new(host, port)))
    };
    rows.iter().map(row).collect()
}
