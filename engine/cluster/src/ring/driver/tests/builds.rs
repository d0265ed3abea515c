//! Commands that run in steps, with limits so small that a few hundred elements are large.

use std::collections::BTreeSet;

use trilith_redis::collection::{ChunkKey, Limits};
use trilith_redis::command::testing::format_reply;

use super::*;

const TINY: Limits = Limits {
    packed_bytes: 40,
    chunk_bytes: 48,
};

/// `form` for each number, which `#` stands for.
pub(super) fn each(numbers: std::ops::Range<u64>, form: &str) -> String {
    Vec::from_iter(numbers.map(|number| form.replace('#', &number.to_string()))).join(" ")
}

impl Cluster {
    pub(super) fn use_tiny_limits(&self) {
        self.nodes().for_each(|node| node.store().set_limits(TINY));
    }

    /// The number of values that have nodes, once the sweep has had time to end.
    pub(super) fn values_with_nodes(&self, place: usize) -> usize {
        self.pass(4_000);
        let mut records = self
            .node(place)
            .store()
            .db()
            .scan(db::Range::between(&[0], &[1]))
            .unwrap();
        let mut values = BTreeSet::new();
        while let Some((key, _)) = self.runtime.block_on(records.next()).unwrap() {
            assert!(!matches!(key[2], 33 | 34 | 48..64), "a note is left");
            values.extend(ChunkKey::parse(key).map(|key| (key.namespace, key.collection)));
        }
        values.len()
    }
}

/// Three nodes with a sorted set of 150 members, and one of a single member to be replaced.
fn with_source() -> Cluster {
    let cluster = Cluster::in_mode(Mode::Standalone, 3, BALANCED);
    cluster.use_tiny_limits();
    cluster.run(
        0,
        &[
            &format!("ZADD from {}", each(0..150, "# m#")),
            "ZADD to 1 old",
        ],
    );
    cluster
}

/// Runs `disturb` after each number of entries of a build in turn, and `check` with the command's reply.
fn at_every_step(
    line: &str,
    disturb: impl Fn(&mut Cluster, usize),
    check: impl Fn(&Cluster, Option<Reply>),
) {
    for steps in 1.. {
        let mut cluster = with_source();
        let (leader, follower) = cluster.leader_and_follower();
        let applied = || {
            cluster
                .node(leader)
                .store()
                .ranges()
                .applied(0)
                .unwrap()
                .0
                .index
        };
        let (start, replies) = (
            applied(),
            cluster.client(follower, vec![vec![request(line)]]),
        );
        while applied() < start + steps {
            cluster.pass(1);
            if !replies.lock().is_empty() {
                return assert!(steps > 8, "it took {steps} steps");
            }
        }
        disturb(&mut cluster, leader);
        cluster.use_tiny_limits();
        cluster.pass(3_000);
        check(&cluster, replies.lock().pop());
    }
}

#[test]
fn a_failover_at_any_step_completes_the_command_and_leaks_nothing() {
    at_every_step(
        "ZUNIONSTORE to 1 from",
        Cluster::restart,
        |cluster, reply| {
            assert_eq!(reply, Some(Reply::Int(150)));
            assert_eq!(cluster.ask(0, "ZINTERCARD 2 from to"), Reply::Int(150));
            assert_eq!(cluster.values_with_nodes(0), 2);
        },
    );
}

#[test]
fn a_crash_at_any_step_leaves_the_old_or_the_new_value() {
    let crash = |cluster: &mut Cluster, _| {
        (0..3).for_each(|place| cluster.kill(place));
        (0..3).for_each(|place| cluster.restart(place));
    };
    at_every_step("COPY from to REPLACE", crash, |cluster, _| {
        let is_old = cluster.ask(0, "ZRANGE to 0 -1") == Reply::Array(vec![bulk("old")]);
        assert!(is_old || cluster.ask(0, "ZRANGE to 0 -1") == cluster.ask(0, "ZRANGE from 0 -1"));
        assert_eq!(cluster.values_with_nodes(0), if is_old { 1 } else { 2 });
    });
}

#[test]
fn a_write_to_the_source_at_any_step_is_not_lost() {
    // The write takes no notice of the hold, like one that was under way.
    let write = |cluster: &mut Cluster, leader: usize| {
        let (parts, write) = (&cluster.node(leader).parts, command("ZADD from 0 late"));
        let written = parts.rounds.run_on(0, &write, Consistency::default());
        assert_eq!(cluster.runtime.block_on(written), Ok(Reply::Int(1)));
    };
    at_every_step("MOVE from 1", write, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(1)));
        let sizes = [0, 1].map(|database| {
            format_reply(&cluster.execute(0, command("ZCARD from").in_database(database)))
        });
        assert!(
            sizes == [":0", ":151"] || sizes == [":1", ":150"],
            "{sizes:?}"
        );
        assert_eq!(cluster.values_with_nodes(0), 1);
    });
}

#[test]
fn a_flush_of_the_target_database_at_any_step_leaves_no_partial_value() {
    let flush = |cluster: &mut Cluster, leader: usize| {
        let batch = ["SET k v", "FLUSHDB"].map(|line| command(line).in_database(1));
        cluster.client(leader, vec![batch.into()]);
    };
    at_every_step("COPY from to DB 1", flush, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(1)));
        let copy = cluster.execute(0, command("ZRANGE to 0 -1").in_database(1));
        let is_flushed = copy == Reply::Array(Vec::new());
        assert!(is_flushed || copy == cluster.ask(0, "ZRANGE from 0 -1"));
        assert_eq!(cluster.values_with_nodes(0), if is_flushed { 1 } else { 2 });
    });
}

#[test]
fn only_writers_of_the_source_wait_for_a_build() {
    let cluster = with_source();
    let (leader, follower) = cluster.leader_and_follower();
    let repeat = |command: Command| cluster.client(follower, vec![vec![command]; 100]);
    let clients = [
        command("ZINCRBY from 1 m1"),
        cluster.script(follower, "GET other; ZINCRBY from 1 m2"),
        command("INCR other"),
    ]
    .map(repeat);
    assert_eq!(
        cluster.eval(leader, "INCR runs; ZUNIONSTORE to 1 from"),
        Reply::Int(150)
    );
    let [writes, scripts, others] = clients.each_ref().map(|replies| replies.lock().len());
    assert!(
        writes < 6 && scripts < 6 && others > 10,
        "{writes} {scripts} {others}"
    );
    cluster.pass(3_000);
    assert_eq!(
        format_reply(&cluster.execute(0, request("ZMSCORE from m1 m2; GET runs"))),
        "[[$101 $102] $1]"
    );
}

#[test]
fn pruning_follows_a_rename_and_is_no_change_for_watch() {
    let cluster = with_source();
    cluster.run(0, &["ZREMRANGEBYRANK from 20 120", "RENAME from to"]);
    let (mark, size) = (
        || cluster.execute(0, Command::Watch(vec!["to".into()])),
        || cluster.ask(0, "OBJECT BYTES to"),
    );
    let before = (mark(), size());
    for read in ["ZSCAN to 0 COUNT 1000", "ZRANDMEMBER to 100"] {
        assert_eq!(format_reply(&cluster.ask(0, read)).matches('m').count(), 49);
    }
    assert_eq!(cluster.values_with_nodes(0), 1);
    assert_eq!(mark(), before.0);
    assert!(
        matches!((before.1, size()), (Reply::Int(before), Reply::Int(after)) if after < before / 2)
    );
}

impl Cluster {
    /// Runs `work`, and returns the number of entries that it took.
    pub(super) fn entries_of(&self, work: impl FnOnce()) -> u64 {
        let applied = || {
            self.node(self.leader_of(0))
                .store()
                .ranges()
                .applied(0)
                .unwrap()
                .0
                .index
        };
        let before = applied();
        work();
        applied() - before
    }
}

#[test]
fn builds_that_replace_their_source_take_turns() {
    let (cluster, line) = (with_source(), "ZUNIONSTORE from 1 from WEIGHTS 2");
    let one = cluster.entries_of(|| drop(cluster.ask(0, line)));
    let six = cluster.entries_of(|| {
        let clients =
            [0, 1, 2, 0, 1, 2].map(|place| cluster.client(place, vec![vec![command(line)]]));
        cluster.await_that("all have replies", |_| {
            clients.iter().all(|replies| !replies.lock().is_empty())
        });
    });
    assert!((5 * one..8 * one).contains(&six), "{one} {six}");
    assert_eq!(format_reply(&cluster.ask(0, "ZSCORE from m1")), "$128");
}

#[test]
fn a_transaction_with_a_new_source_and_a_random_choice_builds_once() {
    let cluster = with_source();
    let plain = cluster.entries_of(|| drop(cluster.ask(0, "ZUNIONSTORE to 1 from")));
    let text = format!(
        "SADD new {}; SPOP new; ZUNIONSTORE to 2 from new",
        each(0..50, "m#")
    );
    let entries = cluster.entries_of(|| drop(cluster.execute(0, request(&text))));
    assert!(entries.abs_diff(plain) < 5, "{plain} {entries}");
}

#[test]
fn only_a_removal_that_exceeds_its_quota_rebuilds_the_collection() {
    let cluster = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
    cluster.use_tiny_limits();
    cluster.run(
        0,
        &[
            &format!("RPUSH l {}", each(0..900, "# x")),
            &format!("SADD s {}", each(0..2000, "#")),
        ],
    );
    for (line, removed, rebuilds) in [
        ("LREM l 0 700", 1, false),
        ("LREM l -898 x", 898, true),
        (&format!("SREM s {}", each(2..2100, "#")), 1998, true),
    ] {
        let entries = cluster.entries_of(|| assert_eq!(cluster.ask(0, line), Reply::Int(removed)));
        assert_eq!(entries > 1, rebuilds, "{line:.20}");
    }
    assert_eq!(
        format_reply(&cluster.execute(0, request("LRANGE l 0 5; SMEMBERS s"))),
        "[[$0 $x $1 $x $2 $3] [$0 $1]]"
    );
}

#[test]
fn a_removal_sees_the_size_of_a_list_that_its_own_request_has_renamed() {
    let cluster = Cluster::founded_in(Mode::Standalone, BALANCED, 1);
    cluster.use_tiny_limits();
    for texts in [
        &["RENAME new l; LREM l 0 x"][..],
        &["RENAME new l", "LREM l 0 x"],
    ] {
        cluster.run(0, &["DEL l", &format!("RPUSH new {}", each(0..900, "# x"))]);
        cluster.pass(4_000);
        let requests = Vec::from_iter(texts.iter().map(|text| request(text)));
        let entries = cluster.entries_of(|| {
            drop(
                cluster
                    .runtime
                    .block_on(cluster.node(0).execute(requests, Consistency::default())),
            )
        });
        assert!(entries > 2, "{texts:?} took {entries} entries");
        assert_eq!(cluster.ask(0, "LLEN l"), Reply::Int(900));
    }
}
