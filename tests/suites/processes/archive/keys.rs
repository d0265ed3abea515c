//! Generates random string keys, and compares them with a server's contents.

use std::collections::BTreeMap;
use std::io;

use trilith_store::random::Random;
use trilith_tests::{Client, Cluster, Reply};

use crate::support::now_ms;

const READS_PER_PIPELINE: usize = 1000;
const WRITES_PER_PIPELINE: usize = 500;

/// Maps each key to its value and its expiry time in Unix milliseconds (0 for none).
pub type Pairs = BTreeMap<Vec<u8>, (Vec<u8>, u64)>;

/// Generates a decimal number, or up to `max_len` repeated or random bytes.
pub fn random_bytes(random: &mut Random, max_len: u64) -> Vec<u8> {
    let length = random.below(max_len + 1);
    match random.below(3) {
        0 => random.next().to_string().into_bytes(),
        1 => vec![b'a' + random.below(26) as u8; length as usize],
        _ => (0..length).map(|_| random.below(256) as u8).collect(),
    }
}

/// Generates `count` random keys, some binary. A third have an expiry time, at least a day from now.
pub fn random_pairs(random: &mut Random, count: usize) -> Pairs {
    let tomorrow = now_ms() + 86_400_000;
    let mut pairs = Pairs::new();
    while pairs.len() < count {
        let deadline_ms = match random.below(3) {
            0 => tomorrow + random.below(1 << 40),
            _ => 0,
        };
        let value = match random.below(10_000) {
            0 => random_bytes(random, 300_000),
            _ => random_bytes(random, 60),
        };
        pairs.insert(random_bytes(random, 40), (value, deadline_ms));
    }
    pairs
}

/// Reads all string keys of a server, with their expiry times.
pub fn read_all(client: &mut Client) -> io::Result<Pairs> {
    let Reply::Array(keys) = client.call(&["KEYS", "*"])? else {
        return Err(io::Error::other("KEYS has no list"));
    };
    let mut pairs = Pairs::new();
    for keys in keys.chunks(READS_PER_PIPELINE) {
        let keys: Vec<Vec<u8>> = keys
            .iter()
            .filter_map(|key| match key {
                Reply::Bulk(key) => Some(key.clone()),
                _ => None,
            })
            .collect();
        let commands =
            |name: &str| Vec::from_iter(keys.iter().map(|key| vec![name.into(), key.clone()]));
        let values = client.pipeline(&commands("GET"))?;
        let deadlines = client.pipeline(&commands("PEXPIRETIME"))?;
        for (key, replies) in keys.into_iter().zip(values.into_iter().zip(deadlines)) {
            match replies {
                (Reply::Bulk(value), Reply::Integer(deadline)) => {
                    pairs.insert(key, (value, u64::try_from(deadline).unwrap_or(0)));
                }
                // The key is not a string, or has expired since KEYS.
                (Reply::Error(_) | Reply::Nil, _) => {}
                other => return Err(io::Error::other(format!("{other:?}"))),
            }
        }
    }
    Ok(pairs)
}

/// Reads all string keys from all running nodes.
pub fn read_cluster(cluster: &Cluster) -> io::Result<Pairs> {
    let mut pairs = Pairs::new();
    for node in cluster.running() {
        pairs.extend(read_all(&mut cluster.connect(node)?)?);
    }
    Ok(pairs)
}

pub fn set_command(key: &[u8], (value, deadline_ms): &(Vec<u8>, u64)) -> Vec<Vec<u8>> {
    let mut args = vec![b"SET".to_vec(), key.to_vec(), value.clone()];
    if *deadline_ms != 0 {
        args.extend([b"PXAT".to_vec(), deadline_ms.to_string().into_bytes()]);
    }
    args
}

pub fn set_all(client: &mut Client, pairs: &Pairs) -> io::Result<()> {
    let commands = Vec::from_iter(pairs.iter().map(|(key, pair)| set_command(key, pair)));
    for batch in commands.chunks(WRITES_PER_PIPELINE) {
        for reply in client.pipeline(batch)? {
            assert_eq!(reply, Reply::ok());
        }
    }
    Ok(())
}

/// Panics at the first key that differs.
#[track_caller]
pub fn assert_same(found: &Pairs, expected: &Pairs) {
    for (key, pair) in expected {
        let actual = found.get(key);
        assert_eq!(actual, Some(pair), "key {}", key.escape_ascii());
    }
    let extra_key = found.keys().find(|key| !expected.contains_key(*key));
    let (count, wanted) = (found.len(), expected.len());
    assert_eq!(extra_key, None, "{count} keys instead of {wanted}");
}
