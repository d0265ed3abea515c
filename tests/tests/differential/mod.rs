//! Random commands, the same for redis-server and for the real server, whose replies have to be equal byte by byte.
//!
//! What may differ is listed in [`allowed::may_differ`]. `TRILITH_SEED` chooses other commands, and `TRILITH_COMMANDS`
//! their number in each test.

mod allowed;
mod collections;
mod descriptions;
mod dumps;
mod generator;
mod keys;
mod large;
mod replies;
mod run;
mod scripts;
mod sorted_sets;
mod streams;
mod strings;
mod template;

use run::Run;

const PACKED: Run = Run {
    seed: 1,
    commands: 500_000,
    protocol: "2",
    is_large: false,
    compares_events: false,
};
const LARGE: Run = Run {
    seed: 3,
    commands: 100_000,
    is_large: true,
    ..PACKED
};

#[test]
fn replies_are_those_of_redis_in_resp2() {
    PACKED.assert_no_difference();
}

#[test]
fn replies_are_those_of_redis_in_resp3() {
    Run {
        seed: 2,
        protocol: "3",
        ..PACKED
    }
    .assert_no_difference();
}

#[test]
fn large_collections_answer_as_redis_in_resp2() {
    LARGE.assert_no_difference();
}

#[test]
fn large_collections_answer_as_redis_in_resp3() {
    Run {
        seed: 4,
        protocol: "3",
        ..LARGE
    }
    .assert_no_difference();
}

#[test]
fn keyspace_events_are_those_of_redis() {
    Run {
        seed: 5,
        commands: 100_000,
        compares_events: true,
        ..PACKED
    }
    .assert_no_difference();
}
