//! Writers that track their acknowledged writes, and a check of a backup against that history.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use trilith_tests::{Client, Reply};

use crate::archive::keys::Pairs;

/// The number of counters. Each is a pair of keys in the same range.
pub const COUNTERS: usize = 400;

/// The last value sent and the last value acknowledged for each pair of keys.
pub struct Counters {
    sent: Vec<AtomicU64>,
    acknowledged: Vec<AtomicU64>,
    pub stop: AtomicBool,
}

impl Counters {
    pub fn new() -> Self {
        let zeros = || (0..COUNTERS).map(|_| AtomicU64::new(0)).collect();
        Self {
            sent: zeros(),
            acknowledged: zeros(),
            stop: AtomicBool::new(false),
        }
    }

    /// Increments every `writers`th pair, starting at `first`, until `stop` is set: first one key, then the other. A failed
    /// write has an unknown outcome, so it is retried with the same value.
    pub fn write(&self, addresses: &[SocketAddr], first: usize, writers: usize) {
        let mut node = first;
        let mut client = Client::connect(addresses[node % addresses.len()]);
        let mut pair = first;
        while !self.stop.load(SeqCst) {
            let number = self.acknowledged[pair].load(SeqCst) + 1;
            self.sent[pair].store(number, SeqCst);
            let done = client
                .as_mut()
                .is_ok_and(|client| set_pair(client, pair, number).unwrap_or(false));
            if done {
                self.acknowledged[pair].store(number, SeqCst);
                pair = (pair + writers) % COUNTERS;
            } else {
                node += 1;
                client = Client::connect(addresses[node % addresses.len()]);
            }
        }
    }

    pub fn acknowledged(&self) -> Vec<u64> {
        let numbers = self.acknowledged.iter();
        numbers.map(|number| number.load(SeqCst)).collect()
    }

    pub fn sent(&self) -> Vec<u64> {
        self.sent.iter().map(|number| number.load(SeqCst)).collect()
    }
}

fn set_pair(client: &mut Client, pair: usize, number: u64) -> io::Result<bool> {
    let number = number.to_string();
    let [one, other] = keys_of(pair);
    let commands = [vec!["SET", &one, &number], vec!["SET", &other, &number]];
    let replies = client.pipeline(&commands)?;
    Ok(replies.iter().all(|reply| *reply == Reply::ok()))
}

fn keys_of(pair: usize) -> [String; 2] {
    [format!("{{count:{pair}}}:1"), format!("{{count:{pair}}}:2")]
}

/// Removes the counters from `found` and checks them. Each must lie between the value acknowledged before the backup
/// started and the value sent before it ended. The second key of a pair must equal the first or lag by one, because each
/// range is a point-in-time snapshot.
pub fn take_counters(found: &mut Pairs, before: &[u64], after: &[u64]) {
    for pair in 0..COUNTERS {
        let number = |key: String| {
            let value = found.remove(key.as_bytes()).map(|(value, _)| value);
            let text = String::from_utf8(value.unwrap_or(b"0".to_vec())).expect("a number");
            text.parse::<u64>().expect("a number")
        };
        let [one, other] = keys_of(pair).map(number);
        let (min, max) = (before[pair], after[pair]);
        assert!(
            (min..=max).contains(&one) && (min..=max).contains(&other),
            "pair {pair}: {one} and {other}, between {min} and {max}"
        );
        assert!(
            one == other || one == other + 1,
            "pair {pair}: {one} and {other} at one index"
        );
    }
}
