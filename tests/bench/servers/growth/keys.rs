//! The data set: tracks each key's possible values, writes the initial values, and verifies a sample at the end.
//!
//! A value contains its key and the sequence number of its write. A key may hold any value from its last acknowledged write
//! to its last sent write.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::thread::scope;

use serde_json::{Value, json};
use trilith_store::random::Random;
use trilith_tests::{Client, Cluster, Reply};

use crate::metrics::format_thousands;
use crate::router::{fetch_leaders, range_of_key};

const BATCH_COMMANDS: usize = 256;

const FILL_THREADS: u32 = 4;

/// Maximum number of wrong values that the report lists.
const MAX_REPORTED: usize = 5;

/// The write history of every key, indexed by key number.
pub struct Keys {
    keys: Vec<KeyState>,
    value_bytes: usize,
}

#[derive(Default)]
struct KeyState {
    sent: AtomicU32,
    acknowledged: AtomicU32,
    in_flight: AtomicBool,
}

impl Keys {
    pub fn new(count: u32, value_bytes: usize) -> Self {
        let keys = (0..count).map(|_| KeyState::default()).collect();
        Self { keys, value_bytes }
    }

    pub fn count(&self) -> u32 {
        self.keys.len() as u32
    }

    /// Starts a write to a key, and returns its sequence number. Returns `None` if another write to the key is in flight.
    pub fn begin_write(&self, key: u32) -> Option<u32> {
        let key = &self.keys[key as usize];
        let was_in_flight = key.in_flight.swap(true, Relaxed);
        (!was_in_flight).then(|| key.sent.fetch_add(1, Relaxed) + 1)
    }

    /// Ends the write to a key. `acknowledged` is its sequence number, or `None` if its outcome is unknown.
    pub fn end_write(&self, key: u32, acknowledged: Option<u32>) {
        let key = &self.keys[key as usize];
        if let Some(write) = acknowledged {
            key.acknowledged.store(write, Relaxed);
        }
        key.in_flight.store(false, Relaxed);
    }

    /// Returns the value that write number `write` stores in a key.
    pub fn value(&self, key: u32, write: u32) -> Vec<u8> {
        let mut value = format!("{key}:{write}:").into_bytes();
        value.resize(self.value_bytes.max(value.len()), b'.');
        value
    }

    fn is_valid_value(&self, key: u32, value: &[u8]) -> bool {
        let KeyState {
            sent, acknowledged, ..
        } = &self.keys[key as usize];
        let mut writes = acknowledged.load(Relaxed)..=sent.load(Relaxed);
        writes.any(|write| self.value(key, write) == value)
    }
}

pub fn key_name(key: u32) -> Vec<u8> {
    format!("key:{key:010}").into_bytes()
}

/// Writes the initial value of every key directly to its leader.
pub fn fill(keys: &Keys, nodes: &[SocketAddr]) -> io::Result<()> {
    scope(|scope| {
        let fill = |number| scope.spawn(move || fill_partition(keys, nodes, number));
        let fillers: Vec<_> = (0..FILL_THREADS).map(fill).collect();
        let panic_error = |_| io::Error::other("a filler ended");
        fillers
            .into_iter()
            .try_for_each(|filler| filler.join().map_err(panic_error)?)
    })
}

fn fill_partition(keys: &Keys, nodes: &[SocketAddr], number: u32) -> io::Result<()> {
    let connect = |node: &SocketAddr| Client::connect(*node);
    let mut clients = nodes.iter().map(connect).collect::<io::Result<Vec<_>>>()?;
    let leaders = fetch_leaders(&mut Client::connect(nodes[0])?)?;
    let mut batches = vec![Vec::new(); nodes.len()];
    for key in (number..keys.count()).step_by(FILL_THREADS as usize) {
        let name = key_name(key);
        let leader = leaders[range_of_key(&name)];
        let node = nodes.iter().position(|node| *node == leader).unwrap_or(0);
        batches[node].push(vec![b"SET".to_vec(), name, keys.value(key, 0)]);
        if batches[node].len() == BATCH_COMMANDS {
            fill_batch(&mut clients[node], &mut batches[node])?;
        }
    }
    let rest = clients.iter_mut().zip(&mut batches);
    rest.into_iter()
        .try_for_each(|(client, batch)| fill_batch(client, batch))
}

fn fill_batch(client: &mut Client, batch: &mut Vec<Vec<Vec<u8>>>) -> io::Result<()> {
    for reply in client.pipeline(batch)? {
        if reply != Reply::ok() {
            return Err(io::Error::other(format!("while filling: {reply:?}")));
        }
    }
    batch.clear();
    Ok(())
}

/// The result of the final verification of the data set.
pub struct Verification {
    expected: u32,
    counted: i64,
    read: usize,
    mismatches: usize,
    examples: Vec<String>,
}

/// Counts all keys, and verifies a random sample, reading through each node in turn.
pub fn verify(keys: &Keys, cluster: &Cluster, sample: usize) -> io::Result<Verification> {
    let mut verification = Verification {
        expected: keys.count(),
        counted: 0,
        read: 0,
        mismatches: 0,
        examples: Vec::new(),
    };
    let nodes = cluster.running();
    for &node in &nodes {
        match cluster.connect(node)?.call(&["DBSIZE"])? {
            Reply::Integer(size) => verification.counted += size,
            other => return Err(io::Error::other(format!("DBSIZE: {other:?}"))),
        }
    }
    let mut random = Random::new(3);
    let mut batch_index = 0;
    while verification.read < sample {
        let count = BATCH_COMMANDS.min(sample - verification.read);
        let numbers: Vec<u32> = (0..count)
            .map(|_| random.below(u64::from(keys.count())) as u32)
            .collect();
        let gets: Vec<_> = numbers
            .iter()
            .map(|key| vec![b"GET".to_vec(), key_name(*key)])
            .collect();
        let replies = cluster
            .connect(nodes[batch_index % nodes.len()])?
            .pipeline(&gets)?;
        batch_index += 1;
        for (key, reply) in numbers.into_iter().zip(replies) {
            verification.record_read(keys, key, &reply);
        }
    }
    Ok(verification)
}

impl Verification {
    fn record_read(&mut self, keys: &Keys, key: u32, reply: &Reply) {
        self.read += 1;
        let is_valid = match reply {
            Reply::Bulk(value) => keys.is_valid_value(key, value),
            _ => false,
        };
        if is_valid {
            return;
        }
        self.mismatches += 1;
        if self.examples.len() < MAX_REPORTED {
            self.examples.push(format!("key {key}: {reply:?}"));
        }
    }

    pub fn text(&self) -> String {
        let mut text = format!(
            "{} of {} keys are there; of {} that were read {} are wrong",
            format_thousands(self.counted as f64),
            format_thousands(f64::from(self.expected)),
            format_thousands(self.read as f64),
            self.mismatches
        );
        for example in &self.examples {
            text.push_str(&format!("\n  {example}"));
        }
        text
    }

    pub fn json(&self) -> Value {
        json!({
            "expected": self.expected,
            "counted": self.counted,
            "read": self.read,
            "wrong": self.mismatches,
            "some_wrong": self.examples,
        })
    }
}
