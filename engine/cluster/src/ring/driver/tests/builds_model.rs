//! Random commands that run in steps, compared with a model and with the AOF.

use trilith_redis::command::testing::{Store, format_reply};
use trilith_store::random::Random;

use super::builds::each;
use super::*;
use crate::restore;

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
    let line = match (READS[kind].0, random.below(12)) {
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
        ("z", 8) => format!("ZPOPMAX @ {len}; ZMPOP 1 % MIN COUNT {}", 10 * one + 1),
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
        ("l", 6) => format!("RPOP @ {len}; LMPOP 1 % LEFT COUNT {}", 10 * one + 1),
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
            items.sort_by_cached_key(format_reply);
            format_reply(&Reply::Set(items))
        }
        Reply::Map(mut pairs) => {
            pairs.sort_by_cached_key(|pair| format_reply(&pair.0));
            format_reply(&Reply::Map(pairs))
        }
        reply => format_reply(&reply),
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
            .set_cold_reads(random.coin_flip());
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

pub(super) fn restore_command(key: &str, dumped: bytes::Bytes) -> Command {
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

/// Runs each of `lines` after `fill`. It has to take several steps, and to reply as the model does.
fn check_in_steps(fill: &str, lines: &[&str], read: &str) {
    for line in lines {
        let (cluster, mut model) = (
            Cluster::founded_in(Mode::Standalone, BALANCED, 1),
            Store::at(1),
        );
        cluster.use_tiny_limits();
        let mut compare = |text: &str| {
            let command = request(text);
            assert_eq!(
                format_reply(&cluster.execute(0, command.clone())),
                format_reply(&model.apply(&command)),
                "{line:.50}"
            );
        };
        compare(fill);
        assert!(cluster.entries_of(|| compare(line)) > 1, "{line:.50}");
        compare(read);
        compare("DEL k to");
        assert_eq!(cluster.values_with_nodes(0), 0);
    }
}

#[test]
fn sorts_in_steps_agree_with_the_model() {
    let lines = [
        "SORT k STORE to",
        "SORT k DESC LIMIT 390 300 STORE to",
        "SORT k ALPHA DESC STORE to",
        "SORT k BY none DESC STORE to",
    ];
    for (name, form) in [
        ("RPUSH", "# -# #.0 7"),
        ("SADD", "# -# #.0"),
        ("ZADD", "1 # # -# 2 #.0"),
    ] {
        check_in_steps(
            &format!("{name} k {}", each(0..200, form)),
            &lines,
            "LRANGE to 0 -1",
        );
    }
    let binary = format!("RPUSH k {}", each(0..200, "# #\0 #\0\0 #\x01"));
    check_in_steps(
        &binary,
        &[lines[2], "RPUSH k word; SORT k STORE to"],
        "LRANGE to 0 -1",
    );
}

#[test]
fn geo_searches_in_steps_agree_with_the_model() {
    let lines = [
        "GEOSEARCHSTORE to k FROMLONLAT 1 1 BYBOX 150 150 km",
        "GEORADIUS k 1 1 19000 km STOREDIST to",
    ];
    check_in_steps(
        &format!("GEOADD k {}", each(0..300, "1.# 1.0# m#")),
        &lines,
        "ZRANGE to 0 -1 WITHSCORES",
    );
}

#[test]
fn rebuilt_streams_agree_with_the_model() {
    let deliver = "XADD k #-0 f v; XREADGROUP GROUP g one STREAMS k >; XADD k #-1 f v; XREADGROUP GROUP g c# STREAMS k >;";
    let fill = format!(
        "XGROUP CREATE k g 0 MKSTREAM; XGROUP CREATE k h 0; {} XREADGROUP GROUP h one STREAMS k >",
        each(1..500, deliver)
    );
    let lines = [
        &format!("XDEL k {}", each(1..600, "#-0")),
        &format!("XDEL k {}", each(1..500, "#-1 #-0")),
        &format!("XACK k g {}", each(9..600, "#-1")),
        "XTRIM k MAXLEN 7 DELREF",
        "XGROUP DESTROY k g; XGROUP DELCONSUMER k h one; XCLAIM k h one 0 3 90 FORCE; XTRIM k MAXLEN 7 ACKED",
        "XGROUP DELCONSUMER k g one",
        "XGROUP DESTROY k g",
    ];
    check_in_steps(
        &fill,
        &lines,
        "XRANGE k - +; XPENDING k g; XPENDING k h; XINFO GROUPS k",
    );
}
