//! A cluster-aware client, like Redis Cluster's libraries: it keeps one connection per node, sends one request at a time,
//! and follows redirects.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_tests::{Client, Reply};

/// The number of redirects that a request follows before it backs off.
const REDIRECTS_PER_BACKOFF: u64 = 8;

/// The pause in a redirect loop. Two nodes that redirect to each other may both be about to learn the new leader.
const REDIRECT_BACKOFF: Duration = Duration::from_millis(1);

pub const RANGE_COUNT: usize = 256;

pub fn range_of_key(key: &[u8]) -> usize {
    usize::from(range_of_slot(slot_of(key)))
}

/// Returns one key for each range, indexed by range.
pub fn key_of_each_range(prefix: &str) -> Vec<Vec<u8>> {
    let mut keys = vec![Vec::new(); RANGE_COUNT];
    let mut missing = RANGE_COUNT;
    let mut number = 0;
    while missing > 0 {
        let key = format!("{prefix}:{number}").into_bytes();
        let entry = &mut keys[range_of_key(&key)];
        if entry.is_empty() {
            *entry = key;
            missing -= 1;
        }
        number += 1;
    }
    keys
}

/// The address of each range's leader, indexed by range.
pub type LeaderTable = Vec<SocketAddr>;

/// Fetches the leaders with CLUSTER SLOTS. The node treats the connection as cluster-aware from then on.
pub fn fetch_leaders(client: &mut Client) -> io::Result<LeaderTable> {
    let reply = client.call(&["CLUSTER", "SLOTS"])?;
    let malformed = || io::Error::other(format!("unreadable CLUSTER SLOTS: {reply:?}"));
    let Reply::Array(entries) = &reply else {
        return Err(malformed());
    };
    let mut leaders = vec![None; RANGE_COUNT];
    for entry in entries {
        let (first, last, address) = parse_slot_range(entry).ok_or_else(malformed)?;
        for slot in first..=last {
            leaders[usize::from(range_of_slot(slot))] = Some(address);
        }
    }
    leaders
        .into_iter()
        .collect::<Option<LeaderTable>>()
        .ok_or_else(malformed)
}

fn parse_slot_range(entry: &Reply) -> Option<(u16, u16, SocketAddr)> {
    let Reply::Array(fields) = entry else {
        return None;
    };
    let [
        Reply::Integer(first),
        Reply::Integer(last),
        Reply::Array(node),
        ..,
    ] = &fields[..]
    else {
        return None;
    };
    let [Reply::Bulk(host), Reply::Integer(port), ..] = &node[..] else {
        return None;
    };
    let host = std::str::from_utf8(host).ok()?.parse().ok()?;
    let address = SocketAddr::new(host, u16::try_from(*port).ok()?);
    Some((
        u16::try_from(*first).ok()?,
        u16::try_from(*last).ok()?,
        address,
    ))
}

/// Returns the target address of a `MOVED` reply.
pub fn moved_to(reply: &Reply) -> Option<SocketAddr> {
    let Reply::Error(error) = reply else {
        return None;
    };
    let rest = error.strip_prefix("MOVED ")?;
    rest.split_whitespace().nth(1)?.parse().ok()
}

/// A blocking client that routes each command to its key's leader.
pub struct Router {
    nodes: Vec<SocketAddr>,
    leaders: LeaderTable,
    connections: HashMap<SocketAddr, Client>,
    timeout: Duration,
    redirects: u64,
    redirect_loops: u64,
}

impl Router {
    /// Connects to all of `nodes`. `timeout` limits the wait for each reply.
    pub fn connect(nodes: &[SocketAddr], timeout: Duration) -> io::Result<Self> {
        let mut router = Self {
            nodes: nodes.to_vec(),
            leaders: LeaderTable::new(),
            connections: HashMap::new(),
            timeout,
            redirects: 0,
            redirect_loops: 0,
        };
        for &node in nodes {
            router.open(node)?;
        }
        Ok(router)
    }

    fn open(&mut self, node: SocketAddr) -> io::Result<()> {
        let mut client = Client::connect(node)?;
        client.set_timeout(self.timeout)?;
        let leaders = fetch_leaders(&mut client)?;
        if self.leaders.is_empty() {
            self.leaders = leaders;
        }
        self.connections.insert(node, client);
        Ok(())
    }

    /// Sends a command to its key's leader, and follows redirects. When a connection fails, the next attempt goes
    /// to another node.
    pub fn call(&mut self, key: &[u8], command: &[&[u8]]) -> io::Result<Reply> {
        let range = range_of_key(key);
        let start = Instant::now();
        for redirects in 1.. {
            let node = self.leaders[range];
            let reply = self
                .send_to(node, command)
                .inspect_err(|_| self.on_connection_error(node))?;
            let Some(target) = moved_to(&reply) else {
                return Ok(reply);
            };
            self.leaders[range] = target;
            self.redirects += 1;
            if redirects % REDIRECTS_PER_BACKOFF == 0 {
                self.redirect_loops += u64::from(redirects == REDIRECTS_PER_BACKOFF);
                sleep(REDIRECT_BACKOFF);
            }
            if start.elapsed() > self.timeout {
                break;
            }
        }
        Err(io::Error::other(format!(
            "range {range}: redirected in a circle"
        )))
    }

    /// Returns the number of redirects followed, and the number of requests that were redirected more often than most
    /// libraries allow.
    pub fn redirects(&self) -> (u64, u64) {
        (self.redirects, self.redirect_loops)
    }

    /// Sends SET, and returns `Ok` if the write was acknowledged.
    pub fn set(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        match self.call(key, &[b"SET", key, value])? {
            Reply::Simple(_) => Ok(()),
            other => Err(io::Error::other(format!("{other:?}"))),
        }
    }

    fn send_to(&mut self, node: SocketAddr, command: &[&[u8]]) -> io::Result<Reply> {
        if !self.connections.contains_key(&node) {
            self.open(node)?;
        }
        match self.connections.get_mut(&node) {
            Some(client) => client.call(command),
            None => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    /// Handles a failed connection: refreshes the leaders from the next node, and routes any ranges that still map to the
    /// failed node to that one.
    fn on_connection_error(&mut self, node: SocketAddr) {
        self.connections.remove(&node);
        let other = self.next_node(node);
        if let Some(client) = self.connections.get_mut(&other)
            && let Ok(leaders) = fetch_leaders(client)
        {
            self.leaders = leaders;
        }
        for leader in self.leaders.iter_mut().filter(|leader| **leader == node) {
            *leader = other;
        }
    }

    fn next_node(&self, node: SocketAddr) -> SocketAddr {
        let at = self.nodes.iter().position(|other| *other == node);
        self.nodes[at.map_or(0, |at| (at + 1) % self.nodes.len())]
    }
}
