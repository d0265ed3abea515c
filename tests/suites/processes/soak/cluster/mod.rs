//! All features together, on three standalone nodes under faults.
//!
//! In each round, clients write while every fault occurs once, in random order. They then stop, and all replicas, a backup,
//! each node's archive and each node's Redis replica must hold the same data. There is one round, or an hour of them with
//! `TRILITH_LONG=1`.

mod clients;
mod compare;
mod counter;
mod faults;
mod nodes;
mod writes;

use std::io;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use clients::Clients;
use nodes::{Nodes, STABLE_NODE};
use trilith_store::random::Random;
use trilith_tests::redis::Oracle;
use trilith_tests::skip;

use super::footprint::Footprint;
use crate::support::{ClientExt, in_namespaces, is_long};

const TIMEOUT: Duration = Duration::from_secs(120);
const LONG_RUN: Duration = Duration::from_secs(3600);

/// Caches and buffers have their final sizes after this many rounds.
const WARM_UP_ROUNDS: usize = 3;

/// A fixed limit, as the count varies: flushes accumulate about 500 value files, and a snapshot replaces them with a few.
const MAX_TABLE_FILES: usize = 800;

fn seed() -> u64 {
    match std::env::var("TRILITH_SEED") {
        Ok(seed) => seed.parse().expect("TRILITH_SEED is a number"),
        Err(_) => SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs(),
    }
}

fn soak(nodes: &mut Nodes) -> io::Result<()> {
    let seed = seed();
    eprintln!("TRILITH_SEED={seed}");
    let mut rng = Random::new(seed);
    let mut clients = Clients::new(&mut nodes.cluster.connect(STABLE_NODE)?, &mut rng)?;
    let start = Instant::now();
    let mut baseline = None;
    for round in 1.. {
        clients.run_during(|load| faults::inject_all(nodes, load, &mut rng))?;
        let keys = compare::assert_copies_equal(nodes)?;
        // Each table file has an open descriptor, and their number varies with the timing of flushes.
        let files = nodes.table_files(STABLE_NODE)?;
        let footprint =
            Footprint::of(nodes.cluster.pid(STABLE_NODE).unwrap()).without_descriptors(files);
        let seconds = start.elapsed().as_secs();
        eprintln!(
            "round {round}, {seconds} s: {keys} equal keys, {footprint} and {files} table files"
        );
        if round >= WARM_UP_ROUNDS {
            footprint.assert_no_growth(*baseline.get_or_insert(footprint));
        }
        assert!(files <= MAX_TABLE_FILES);
        if !is_long() || start.elapsed() > LONG_RUN {
            break;
        }
    }
    let mut survivor = nodes.cluster.connect(STABLE_NODE)?;
    for counter in ["expired_keys", "expired_subkeys", "evicted_keys"] {
        assert_ne!(survivor.info(counter)?, "0", "{counter}");
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn all_copies_agree_after_running_every_feature_under_every_fault() {
    let Some(faketime) = nodes::faketime_library() else {
        return skip("libfaketime is not installed");
    };
    if !Oracle::Redis.is_installed() {
        return;
    }
    in_namespaces(|| {
        // This is a private tmpfs, which disappears with the namespace.
        let mut nodes = Nodes::start(Path::new("/run"), &faketime).unwrap();
        soak(&mut nodes).unwrap();
    });
}
