//! Differential tests: Redis 8.8 and the real server run the same random commands, and their replies must be
//! byte-identical.
//!
//! [`allowed::may_differ`] lists the permitted differences. `TRILITH_SEED` selects other commands, and `TRILITH_COMMANDS`
//! sets their number in each test.

mod allowed;
mod collections;
mod command_info;
mod digests;
mod dumps;
mod generator;
mod imports;
mod keys;
mod large;
mod replies;
mod run;
mod scripts;
mod sorted_sets;
mod streams;
mod strings;
mod template;

use run::RunConfig;
use trilith_tests::redis::Oracle;
use trilith_tests::{Client, ServerOptions};

const PACKED_CONFIG: RunConfig = RunConfig {
    oracle: Oracle::Redis,
    families: generator::REDIS_FAMILIES,
    seed: 1,
    commands: 500_000,
    protocol: "2",
    is_large: false,
    compares_events: false,
};
const LARGE_CONFIG: RunConfig = RunConfig {
    seed: 3,
    commands: 100_000,
    is_large: true,
    ..PACKED_CONFIG
};

/// Runs `test` with connections to an oracle and to this server.
fn with_servers(oracle: Oracle, test: impl FnOnce([Client; 2])) {
    if !oracle.is_installed() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let args = ["--appendonly", "no"];
    let reference = oracle.start(directory.path(), &args).unwrap();
    let options = ServerOptions::default().appendfsync("no");
    let server = options.start(&directory.path().join("store")).unwrap();
    test([reference.connect().unwrap(), server.connect().unwrap()]);
}

#[test]
fn replies_match_redis_in_resp2() {
    PACKED_CONFIG.assert_no_difference();
}

#[test]
fn replies_match_redis_in_resp3() {
    RunConfig {
        seed: 2,
        protocol: "3",
        ..PACKED_CONFIG
    }
    .assert_no_difference();
}

#[test]
fn large_collections_match_redis_in_resp2() {
    LARGE_CONFIG.assert_no_difference();
}

#[test]
fn large_collections_match_redis_in_resp3() {
    RunConfig {
        seed: 4,
        protocol: "3",
        ..LARGE_CONFIG
    }
    .assert_no_difference();
}

#[test]
fn valkey_commands_match_valkey() {
    RunConfig {
        oracle: Oracle::Valkey,
        families: &[strings::VALKEY],
        commands: 10_000,
        compares_events: true,
        ..LARGE_CONFIG
    }
    .assert_no_difference();
}

#[test]
fn keyspace_events_match_redis() {
    RunConfig {
        seed: 5,
        commands: 100_000,
        compares_events: true,
        ..PACKED_CONFIG
    }
    .assert_no_difference();
}
