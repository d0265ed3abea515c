//! Commands that run in steps, with limits so small that a few hundred elements are large.

use std::collections::BTreeSet;

use trilith_redis::collection::{Limits, NodeKey};
use trilith_redis::command::testing::{Store, show};
use trilith_store::random::Random;

use super::*;
use crate::restore;

const TINY: Limits = Limits {
    packed_bytes: 40,
    node_bytes: 48,
};

/// `form` for each number, which `#` stands for.
pub(super) fn each(numbers: std::ops::Range<u64>, form: &str) -> String {
    Vec::from_iter(numbers.map(|number| form.replace('#', &number.to_string()))).join(" ")
}

impl Cluster {
    fn use_tiny_limits(&self) {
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
            assert!(!matches!(key[2], 33 | 34), "a note is left");
            values.extend(NodeKey::of(key).map(|key| (key.home, key.collection)));
        }
        values.len()
    }
}

/// Each type has three keys, of which two share a slot.
const READS: [(&str, &str); 6] = [
    ("z", "ZRANGE @ 0 -1 WITHSCORES"),
    ("s", "SMEMBERS @"),
    ("h", "HGETALL @"),
    ("l", "LRANGE @ 0 -1"),
    ("x", "XRANGE @ - +; XPENDING @ g"),
    ("b", "GET @"),
];
const NAMES: [&str; 3] = ["{a}1", "{a}2", "{b}"];

fn random_line(random: &mut Random, turn: u64) -> (usize, String) {
    let kind = random.index(8).saturating_sub(2);
    let (from, len) = (random.below(300), 1 + random.below(250));
    let many = |form| each(from..from + len, form);
    let (to, one) = (from + len, random.below(10));
    let operator = ["UNION", "INTER", "DIFF"][random.index(3)];
    let line = match (READS[kind].0, random.below(11)) {
        (_, 0) => "COPY % @ REPLACE".into(),
        (_, 1) => "RENAME % @".into(),
        ("z", 2) => format!("Z{operator}STORE @ 2 % {{b}}s"),
        ("z", 3) => format!(
            "ZADD % {one} new; ZUNIONSTORE tmp 2 @ % WEIGHTS 1 {one} AGGREGATE MAX; RENAME tmp @"
        ),
        ("z", 4) => format!("ZRANGESTORE @ % {one} {to}"),
        ("z", 5 | 6) => format!(
            "ZREMRANGEBYRANK @ {one} {}; ZMSCORE @ {}; ZADD @ {}",
            len / 2,
            many("m#"),
            each(from..from + 9, "# m#")
        ),
        ("z", 7) => format!("ZREM @ {}", many("m#")),
        ("z", _) => format!("ZADD @ {}", many("# m# # a-member-that-overflows-#")),
        ("s", 2..5) => format!("S{operator}STORE @ @ %"),
        ("s", 5) => format!("SREM @ {}", many("m#")),
        ("s", _) => format!("SADD @ {}", many("m# a-member-that-overflows-#")),
        ("h", 2..5) => format!("HDEL @ {}", many("f#")),
        ("h", _) => format!("HSET @ {}", many("f# a-value-that-overflows-#")),
        ("l", 2..5) => format!(
            "LREM @ {} same",
            [0, len as i64, -(len as i64)][random.index(3)]
        ),
        ("l", 5) => format!("LTRIM @ {} -{len}", from / 3),
        ("l", _) => format!("RPUSH @ {}", many("element-# same")),
        ("x", 2) => format!("XTRIM @ MAXLEN {len}"),
        ("x", 3) => "XGROUP DESTROY @ g".into(),
        ("x", _) => format!(
            "{} XGROUP CREATE @ g 0; XREADGROUP GROUP g c{one} STREAMS @ >",
            many(&format!("XADD @ {turn}-# f v;"))
        ),
        (_, 2..5) => "BITOP OR @ @ %".into(),
        _ => format!("SETRANGE @ {} {turn}", from * 50),
    };
    (kind, line)
}

fn sorted(reply: Reply) -> String {
    match reply {
        Reply::Set(mut items) => {
            items.sort_by_cached_key(show);
            show(&Reply::Set(items))
        }
        Reply::Map(mut pairs) => {
            pairs.sort_by_cached_key(|pair| show(&pair.0));
            show(&Reply::Map(pairs))
        }
        reply => show(&reply),
    }
}

fn contents(mut run: impl FnMut(Command) -> Reply) -> Vec<String> {
    let reads = READS
        .iter()
        .flat_map(|(kind, read)| NAMES.map(|name| read.replace('@', &format!("{name}{kind}"))));
    reads.map(|read| sorted(run(request(&read)))).collect()
}

/// Compares with a model that does everything in memory and at once.
fn walk(mut cluster: Cluster, seed: u64) {
    let (place, mut random) = (cluster.machines.len() - 1, Random::new(seed));
    cluster.has_aof = true;
    cluster.restart(place);
    cluster.pass(3_000);
    cluster.use_tiny_limits();
    let mut model = Store::at(1);
    for turn in 1..250 {
        cluster.machines[place]
            .storage
            .set_cold_reads(random.coin());
        let (kind, line) = random_line(&mut random, turn);
        let [key, other] = [(); 2].map(|()| format!("{}{}", NAMES[random.index(3)], READS[kind].0));
        let line = line.replace('@', &key).replace('%', &other);
        let command = match model.apply(&command(&format!("DUMP {other}"))) {
            Reply::Bulk(dumped) if turn % 9 == 0 => restore_command(&key, dumped),
            _ if line.starts_with("COPY") && key == other => continue,
            _ => request(&line),
        };
        for command in [command, request(&READS[kind].1.replace('@', &key))] {
            assert_eq!(
                sorted(model.apply(&command)),
                sorted(cluster.execute(place, command)),
                "{turn}: {line:.60}"
            );
        }
        cluster.pass(random.below(40));
    }
    let expected = contents(|read| model.apply(&read));
    cluster.pass(2_000);
    assert_eq!(contents(|read| cluster.execute(place, read)), expected);
    let mut loaded = restore::testing::load_newest(
        cluster.machines[place]
            .storage
            .survivor(CrashMode::ProcessKilled),
    );
    assert_eq!(contents(|read| loaded.apply(&read)), expected);
    for (_, key) in model.keyspace.keys().into_keys() {
        assert_eq!(
            cluster.execute(place, Command::Del(vec![key])),
            Reply::Int(1)
        );
    }
    assert_eq!(cluster.values_with_nodes(place), 0);
}

fn restore_command(key: &str, dumped: bytes::Bytes) -> Command {
    let mut words = [
        "RESTORE".into(),
        key.to_owned().into(),
        "0".into(),
        dumped,
        "REPLACE".into(),
    ];
    let Ok(Parsed::Store(command)) = parse(&mut words) else {
        panic!("the payload is invalid")
    };
    command
}

#[test]
fn a_single_node_and_its_aof_agree_with_the_model() {
    walk(Cluster::founded(BALANCED, 1), 1);
}

#[test]
fn a_follower_and_its_aof_agree_with_the_model() {
    walk(Cluster::in_mode(Mode::Standalone, 3, BALANCED), 2);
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
        let (driver, write) = (&cluster.node(leader).inner, command("ZADD from 0 late"));
        let op = driver.operation_on(0, 0, &write, driver.bounds()).unwrap();
        assert_eq!(
            cluster
                .runtime
                .block_on(driver.run_op(op, Consistency::default())),
            Reply::Int(1)
        );
    };
    at_every_step("MOVE from 1", write, |cluster, reply| {
        assert_eq!(reply, Some(Reply::Int(1)));
        let sizes = [0, 1]
            .map(|database| show(&cluster.execute(0, command("ZCARD from").in_database(database))));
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
        show(&cluster.execute(0, request("ZMSCORE from m1 m2; GET runs"))),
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
        assert_eq!(show(&cluster.ask(0, read)).matches('m').count(), 49);
    }
    assert_eq!(cluster.values_with_nodes(0), 1);
    assert_eq!(mark(), before.0);
    assert!(
        matches!((before.1, size()), (Reply::Int(before), Reply::Int(after)) if after < before / 2)
    );
}
