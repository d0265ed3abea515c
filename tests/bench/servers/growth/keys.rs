//! The data set: tracks each key's possible values, writes the initial values, and verifies a sample at the end.
//!
//! A value contains its key and the sequence number of its write. A key may hold any value from its last acknowledged write
//! to its last sent write.

use std::io;
use std::net::SocketAddr;

use serde_json::{Value, json};
use trilith_store::random::Random;
use trilith_tests::{Cluster, Reply};

use crate::load::{Config, Generator, Pacing, Request};
use crate::metrics::format_thousands;

const BATCH_COMMANDS: usize = 256;

const FILL_CLIENTS: usize = 4;

/// Maximum number of wrong values that the report lists.
const MAX_REPORTED: usize = 5;

/// The write history of every key, indexed by key number.
pub struct Keys {
    keys: Vec<KeyState>,
    value_bytes: usize,
}

/// The sequence numbers of a key's last writes.
#[derive(Clone, Default)]
struct KeyState {
    sent: u32,
    acknowledged: u32,
}

impl Keys {
    pub fn new(count: usize, value_bytes: usize) -> Self {
        let keys = vec![KeyState::default(); count];
        Self { keys, value_bytes }
    }

    pub fn count(&self) -> usize {
        self.keys.len()
    }

    /// Writes the initial value of every key.
    pub fn fill(&self, nodes: &[SocketAddr]) -> io::Result<()> {
        let config = Config {
            clients: FILL_CLIENTS,
            is_cluster_aware: true,
            pacing: Pacing::Pipelined(BATCH_COMMANDS),
            ..Config::default()
        };
        let mut writes = (0..self.count()).map(|key| self.last_write(key));
        Generator::connect(nodes, config)?.run(&mut || writes.next())?;
        Ok(())
    }

    /// Returns the next write to a key, with the key number as its id. The key's previous write must have completed.
    pub fn begin_write(&mut self, key: usize) -> Request<'static> {
        self.keys[key].sent += 1;
        self.last_write(key)
    }

    pub fn acknowledge(&mut self, key: usize) {
        self.keys[key].acknowledged = self.keys[key].sent;
    }

    fn last_write(&self, key: usize) -> Request<'static> {
        let value = self.value(key, self.keys[key].sent);
        let request = Request::new(&[b"SET", &key_name(key), &value]);
        Request { id: key, ..request }
    }

    /// Returns the value that write number `write` stores in a key.
    fn value(&self, key: usize, write: u32) -> Vec<u8> {
        let mut value = format!("{key}:{write}:").into_bytes();
        value.resize(self.value_bytes.max(value.len()), b'.');
        value
    }

    fn is_valid_read(&self, key: usize, reply: &Reply) -> bool {
        let KeyState { sent, acknowledged } = self.keys[key];
        (acknowledged..=sent).any(|write| *reply == Reply::Bulk(self.value(key, write)))
    }

    /// Counts all keys, and verifies a random sample, reading through each node in turn.
    pub fn verify(&self, cluster: &Cluster, sample: usize) -> io::Result<Verification> {
        let nodes = cluster.running();
        let mut counted_keys = 0;
        for &node in &nodes {
            match cluster.connect(node)?.call(&["DBSIZE"])? {
                Reply::Integer(size) => counted_keys += size,
                other => return Err(io::Error::other(format!("DBSIZE: {other:?}"))),
            }
        }
        let mut random = Random::new(3);
        let keys = Vec::from_iter((0..sample).map(|_| random.index(self.count())));
        let mut mismatches = Vec::new();
        for (keys, &node) in keys.chunks(BATCH_COMMANDS).zip(nodes.iter().cycle()) {
            let gets = keys.iter().map(|&key| vec![b"GET".to_vec(), key_name(key)]);
            let replies = cluster.connect(node)?.pipeline(&Vec::from_iter(gets))?;
            for (&key, reply) in keys.iter().zip(replies) {
                if !self.is_valid_read(key, &reply) {
                    mismatches.push(format!("key {key}: {reply:?}"));
                }
            }
        }
        Ok(Verification {
            expected_keys: self.count(),
            counted_keys,
            sampled_keys: sample,
            mismatches: mismatches.len(),
            examples: mismatches.into_iter().take(MAX_REPORTED).collect(),
        })
    }
}

fn key_name(key: usize) -> Vec<u8> {
    format!("key:{key:010}").into_bytes()
}

pub struct Verification {
    expected_keys: usize,
    counted_keys: i64,
    sampled_keys: usize,
    mismatches: usize,
    examples: Vec<String>,
}

impl Verification {
    pub fn text(&self) -> String {
        let text = format!(
            "{} of {} keys are there; of {} that were read {} are wrong",
            format_thousands(self.counted_keys as f64),
            format_thousands(self.expected_keys as f64),
            format_thousands(self.sampled_keys as f64),
            self.mismatches
        );
        [&[text], &self.examples[..]].concat().join("\n  ")
    }

    pub fn json(&self) -> Value {
        json!({
            "expected": self.expected_keys,
            "counted": self.counted_keys,
            "read": self.sampled_keys,
            "wrong": self.mismatches,
            "some_wrong": self.examples,
        })
    }
}
