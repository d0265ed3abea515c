//! One client's workload, and a model of the data that must survive a crash.
//!
//! A client owns its keys, and its commands take effect in order. After a crash, the state must therefore reflect the
//! acknowledged commands plus some prefix of the pending ones; every prefix is tried. A multi-slot command runs slot by
//! slot, so a prefix may end within it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use trilith_redis::slot::slot_of;
use trilith_tests::{Client, Reply, client::encode};

use crate::support::Lcg;

/// The TTL of keys that must have expired before each verification.
pub const SHORT_TTL: Duration = Duration::from_millis(100);

/// The maximum number of commands sent before their replies are read.
const MAX_PIPELINE: u64 = 16;

type State = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Debug)]
enum Op {
    Set(String, Vec<u8>),
    /// Expires in an hour, long after the test has ended.
    SetLongTtl(String, Vec<u8>),
    /// Expires before the next verification.
    SetShortTtl(String, Vec<u8>),
    Mset(Vec<(String, Vec<u8>)>),
    Del(Vec<String>),
    Incr(String),
}

impl Op {
    fn args(&self) -> Vec<Vec<u8>> {
        let arg = |text: &str| text.as_bytes().to_vec();
        match self {
            Self::Set(key, value) => vec![arg("SET"), arg(key), value.clone()],
            Self::SetLongTtl(key, value) => {
                vec![arg("SET"), arg(key), value.clone(), arg("EX"), arg("3600")]
            }
            Self::SetShortTtl(key, value) => {
                let ms = SHORT_TTL.as_millis().to_string();
                vec![arg("SET"), arg(key), value.clone(), arg("PX"), arg(&ms)]
            }
            Self::Mset(pairs) => {
                let pairs = pairs
                    .iter()
                    .flat_map(|(key, value)| [arg(key), value.clone()]);
                [arg("MSET")].into_iter().chain(pairs).collect()
            }
            Self::Del(keys) => {
                let keys = keys.iter().map(|key| arg(key));
                [arg("DEL")].into_iter().chain(keys).collect()
            }
            Self::Incr(key) => vec![arg("INCR"), arg(key)],
        }
    }

    fn keys(&self) -> Vec<&String> {
        match self {
            Self::Set(key, _) | Self::SetLongTtl(key, _) | Self::SetShortTtl(key, _) => {
                vec![key]
            }
            Self::Incr(key) => vec![key],
            Self::Mset(pairs) => pairs.iter().map(|(key, _)| key).collect(),
            Self::Del(keys) => keys.iter().collect(),
        }
    }

    /// Splits the operation into one per slot, in execution order.
    fn split_by_slot(&self) -> Vec<Self> {
        fn by_slot<T: Clone>(items: &[T], key: impl Fn(&T) -> &String) -> Vec<Vec<T>> {
            let mut slots: BTreeMap<u16, Vec<T>> = BTreeMap::new();
            for item in items {
                let slot = slot_of(key(item).as_bytes());
                slots.entry(slot).or_default().push(item.clone());
            }
            slots.into_values().collect()
        }
        match self {
            Self::Mset(pairs) => {
                let parts = by_slot(pairs, |(key, _)| key).into_iter();
                parts.map(Self::Mset).collect()
            }
            Self::Del(keys) => {
                let parts = by_slot(keys, |key| key).into_iter();
                parts.map(Self::Del).collect()
            }
            whole => vec![whole.clone()],
        }
    }

    /// Applies the operation to the model, and returns the expected reply.
    fn apply(&self, state: &mut State) -> Reply {
        match self {
            Self::Set(key, value) | Self::SetLongTtl(key, value) => {
                state.insert(key.clone(), value.clone());
                Reply::ok()
            }
            // The key has expired by the time of the verification.
            Self::SetShortTtl(..) => Reply::ok(),
            Self::Mset(pairs) => {
                state.extend(pairs.iter().cloned());
                Reply::ok()
            }
            Self::Del(keys) => {
                let removed = keys.iter().filter(|key| state.remove(*key).is_some());
                Reply::Integer(removed.count() as i64)
            }
            Self::Incr(key) => {
                let before = state.get(key).map_or("0".into(), |value| {
                    String::from_utf8_lossy(value).into_owned()
                });
                let after = before.parse::<i64>().unwrap() + 1;
                state.insert(key.clone(), after.to_string().into_bytes());
                Reply::Integer(after)
            }
        }
    }
}

pub struct Workload {
    client: usize,
    rng: Lcg,
    /// The state after all acknowledged commands.
    state: State,
    /// The commands that were sent but have no reply yet, in order.
    pending: Vec<Op>,
    /// Every key that was ever written.
    written_keys: BTreeSet<String>,
    pub acknowledged: u64,
}

impl Workload {
    pub fn new(client: usize, seed: u64) -> Self {
        Self {
            client,
            rng: Lcg::new(seed * 1000 + client as u64),
            state: State::new(),
            pending: Vec::new(),
            written_keys: BTreeSet::new(),
            acknowledged: 0,
        }
    }

    /// The expected number of keys.
    pub fn key_count(&self) -> usize {
        self.state.len()
    }

    /// Sends commands until the connection breaks.
    pub fn run(&mut self, address: SocketAddr) {
        let Ok(mut connection) = Client::connect(address) else {
            return;
        };
        loop {
            let last = self.rng.below(MAX_PIPELINE);
            let ops: Vec<Op> = (0..=last).map(|_| self.random_op()).collect();
            if self.send(&mut connection, &ops).is_err() {
                return;
            }
        }
    }

    fn send(&mut self, connection: &mut Client, ops: &[Op]) -> io::Result<()> {
        let bytes: Vec<u8> = ops.iter().flat_map(|op| encode(&op.args())).collect();
        self.written_keys
            .extend(ops.iter().flat_map(Op::keys).map(String::clone));
        self.pending = ops.to_vec();
        connection.send(&bytes)?;
        for op in ops {
            let reply = connection.receive()?;
            assert_eq!(reply, op.apply(&mut self.state), "{op:?}");
            self.pending.remove(0);
            self.acknowledged += 1;
        }
        Ok(())
    }

    fn random_op(&mut self) -> Op {
        match self.rng.below(20) {
            0..10 => Op::Set(self.random_key("s", 2000), self.random_value()),
            10 => Op::SetLongTtl(self.random_key("h", 200), self.random_value()),
            11 => Op::SetShortTtl(self.random_key("m", 200), self.random_value()),
            12..14 => Op::Mset(
                (0..=self.rng.below(5))
                    .map(|_| (self.random_key("s", 2000), self.random_value()))
                    .collect(),
            ),
            14..17 => Op::Del(
                (0..=self.rng.below(3))
                    .map(|_| self.random_key("s", 2000))
                    .collect(),
            ),
            _ => Op::Incr(self.random_key("n", 50)),
        }
    }

    fn random_key(&mut self, family: &str, count: u64) -> String {
        format!("{}:{family}:{}", self.client, self.rng.below(count))
    }

    /// Generates a value: usually small, but occasionally large enough to be stored in a value file.
    fn random_value(&mut self) -> Vec<u8> {
        let len = match self.rng.below(50) {
            0 => 4096 + self.rng.below(40_000),
            1..5 => 1000 + self.rng.below(2000),
            _ => self.rng.below(300),
        };
        let (a, b) = (self.rng.below(1 << 30), self.rng.below(251));
        let mut value = format!("{a:x}:").into_bytes();
        value.extend((0..len).map(|i| (i * b + i / 7) as u8));
        value
    }

    /// Reads all keys back. Panics on a mismatch, and returns an error if the connection breaks.
    pub fn verify(&mut self, connection: &mut Client) -> io::Result<()> {
        let found = self.read_back(connection)?;
        let mut expected = self.state.clone();
        let touched = BTreeSet::from_iter(self.pending.iter().flat_map(Op::keys).cloned());
        for key in self.written_keys.difference(&touched) {
            assert!(
                found.get(key) == expected.get(key),
                "{}",
                self.describe_mismatch(key, &found)
            );
        }
        let mut rest = self.pending.iter().flat_map(Op::split_by_slot);
        let differs = |state: &State| {
            touched
                .iter()
                .find(|key| found.get(*key) != state.get(*key))
        };
        while differs(&expected).is_some() {
            let Some(op) = rest.next() else {
                let lost = differs(&self.state);
                let key = lost.expect("the empty prefix did not match");
                panic!(
                    "no prefix of the pending commands matches: {}",
                    self.describe_mismatch(key, &found)
                );
            };
            op.apply(&mut expected);
        }
        self.state = expected;
        self.pending.clear();
        self.check_ttls(connection)
    }

    fn describe_mismatch(&self, key: &str, found: &State) -> String {
        let text = |value: Option<&Vec<u8>>| {
            value.map_or("nothing".to_owned(), |value| {
                let head = String::from_utf8_lossy(&value[..value.len().min(20)]).into_owned();
                format!("{} bytes, {head:?}", value.len())
            })
        };
        let (actual, expected) = (text(found.get(key)), text(self.state.get(key)));
        format!("{key} is {actual}; the acknowledged value was {expected}")
    }

    fn read_back(&self, connection: &mut Client) -> io::Result<State> {
        let keys: Vec<&String> = self.written_keys.iter().collect();
        let mut found = State::new();
        for chunk in keys.chunks(200) {
            let mut args = vec!["MGET"];
            args.extend(chunk.iter().map(|key| key.as_str()));
            let Reply::Array(values) = connection.call(&args)? else {
                panic!("MGET must reply with an array");
            };
            assert_eq!(values.len(), chunk.len());
            for (key, value) in chunk.iter().zip(values) {
                match value {
                    Reply::Bulk(value) => drop(found.insert((*key).clone(), value)),
                    Reply::Nil => {}
                    other => panic!("{key}: {other:?}"),
                }
            }
        }
        Ok(found)
    }

    fn check_ttls(&self, connection: &mut Client) -> io::Result<()> {
        let prefix = format!("{}:h:", self.client);
        for key in self.state.keys().filter(|key| key.starts_with(&prefix)) {
            match connection.call(&["TTL", key.as_str()])? {
                Reply::Integer(1..=3600) => {}
                other => panic!("the TTL of {key} is {other:?}"),
            }
        }
        Ok(())
    }
}
