//! Random commands that build their result incrementally, compared with a model and with the AOF.

use trilith_redis::command::testing::Store;
use trilith_store::random::Random;

use crate::restore;
use crate::ring::driver::tests::*;

/// The key suffix of each data type, and commands that read the whole key `@`.
const READS: [(&str, &str); 6] = [
    ("z", "ZRANGE @ 0 -1 WITHSCORES"),
    ("s", "SMEMBERS @"),
    ("h", "HGETALL @"),
    ("l", "LRANGE @ 0 -1"),
    ("x", "XRANGE @ - +; XPENDING @ g"),
    ("b", "GET @"),
];
/// Each data type has three keys, two of which share a slot.
const KEY_PREFIXES: [&str; 3] = ["{a}1", "{a}2", "{b}"];

fn random_line(rng: &mut Random, iteration: u64) -> (usize, String) {
    let kind = rng.index(8).saturating_sub(2);
    let (from, len) = (rng.below(300), 1 + rng.below(250));
    let args = |template| expand(from..from + len, template);
    let (to, digit) = (from + len, rng.below(10));
    let operator = ["UNION", "INTER", "DIFF"][rng.index(3)];
    let line = match (READS[kind].0, rng.below(12)) {
        (_, 0) => "COPY % @ REPLACE".into(),
        (_, 1) => "RENAME % @".into(),
        ("z", 2) => format!("Z{operator}STORE @ 2 % {{b}}s"),
        ("z", 3) => format!(
            "ZADD % {digit} new; ZUNIONSTORE tmp 2 @ % WEIGHTS 1 {digit} AGGREGATE MAX; RENAME tmp @"
        ),
        ("z", 4) => format!("ZRANGESTORE @ % {digit} {to}"),
        ("z", 5 | 6) => format!(
            "ZREMRANGEBYRANK @ {digit} {}; ZMSCORE @ {}; ZADD @ {}",
            len / 2,
            args("m#"),
            expand(from..from + 9, "# m#")
        ),
        ("z", 7) => format!("ZREM @ {}", args("m#")),
        ("z", 8) => format!("ZPOPMAX @ {len}; ZMPOP 1 % MIN COUNT {}", 10 * digit + 1),
        ("z", _) => format!("ZADD @ {}", args("# m# # a-member-that-overflows-#")),
        ("s", 2..5) => format!("S{operator}STORE @ @ %"),
        ("s", 5) => format!("SREM @ {}", args("m#")),
        ("s", _) => format!("SADD @ {}", args("m# a-member-that-overflows-#")),
        ("h", 2..5) => format!("HDEL @ {}", args("f#")),
        ("h", _) => format!("HSET @ {}", args("f# a-value-that-overflows-#")),
        ("l", 2..5) => format!(
            "LREM @ {} same",
            [0, len as i64, -(len as i64)][rng.index(3)]
        ),
        ("l", 5) => format!("LTRIM @ {} -{len}", from / 3),
        ("l", 6) => format!("RPOP @ {len}; LMPOP 1 % LEFT COUNT {}", 10 * digit + 1),
        ("l", _) => format!("RPUSH @ {}", args("element-# same")),
        ("x", 2) => format!("XTRIM @ MAXLEN {len}"),
        ("x", 3) => "XGROUP DESTROY @ g".into(),
        ("x", _) => format!(
            "{} XGROUP CREATE @ g 0; XREADGROUP GROUP g c{digit} STREAMS @ >",
            args(&format!("XADD @ {iteration}-# f v;"))
        ),
        (_, 2..5) => "BITOP OR @ @ %".into(),
        _ => format!("SETRANGE @ {} {iteration}", from * 50),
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

fn read_all_keys(mut run: impl FnMut(Command) -> Reply) -> Vec<String> {
    let reads = READS.iter().flat_map(|(kind, read)| {
        KEY_PREFIXES.map(|name| read.replace('@', &format!("{name}{kind}")))
    });
    reads.map(|read| sorted(run(request(&read)))).collect()
}

/// Runs random commands, and compares the replies with a model that runs each command in memory, in one piece.
fn run_model_test(mut cluster: Cluster, seed: u64) {
    let (index, mut rng) = (cluster.machines.len() - 1, Random::new(seed));
    cluster.has_aof = true;
    cluster.restart(index);
    cluster.sleep_ms(3_000);
    cluster.use_tiny_limits();
    let (mut model, storage) = (Store::at(1), &cluster.machines[index].storage);
    for iteration in 1..250 {
        storage.set_cold_reads(rng.coin_flip());
        let (kind, line) = random_line(&mut rng, iteration);
        let [key, other] =
            [(); 2].map(|()| format!("{}{}", KEY_PREFIXES[rng.index(3)], READS[kind].0));
        let line = line.replace('@', &key).replace('%', &other);
        let command = match model.apply(&command(&format!("DUMP {other}"))) {
            Reply::Bulk(payload) if iteration % 9 == 0 => restore_command(&key, payload),
            _ if line.starts_with("COPY") && key == other => continue,
            _ => request(&line),
        };
        for command in [command, request(&READS[kind].1.replace('@', &key))] {
            assert_eq!(
                sorted(model.apply(&command)),
                sorted(cluster.execute(index, command)),
                "{iteration}: {line:.60}"
            );
        }
        cluster.sleep_ms(rng.below(40));
    }
    let expected = read_all_keys(|read| model.apply(&read));
    cluster.sleep_ms(2_000);
    assert_eq!(read_all_keys(|read| cluster.execute(index, read)), expected);
    let mut loaded = restore::testing::load_newest(storage.after_crash(CrashMode::ProcessKilled));
    assert_eq!(read_all_keys(|read| loaded.apply(&read)), expected);
    for (_, key) in model.keyspace.keys().into_keys() {
        let deleted = cluster.execute(index, Command::Del(vec![key]));
        assert_eq!(deleted, Reply::Int(1));
    }
    assert_eq!(cluster.count_chunked_values(index), 0);
}

pub(crate) fn restore_command(key: &str, payload: bytes::Bytes) -> Command {
    let mut args = [
        "RESTORE".into(),
        key.to_owned().into(),
        "0".into(),
        payload,
        "REPLACE".into(),
    ];
    let Ok(Parsed::Store(command)) = parse(&mut args) else {
        panic!("the payload is invalid")
    };
    command
}

#[test]
fn a_single_node_and_its_aof_agree_with_the_model() {
    run_model_test(Cluster::single_node(MAJORITY, 1), 1);
}

#[test]
fn a_follower_and_its_aof_agree_with_the_model() {
    run_model_test(Cluster::standalone(3), 2);
}

/// Runs each of `lines` after `setup`, and checks that it takes several entries and that its reply matches the model's.
fn check_incremental(setup: &str, lines: &[&str], read: &str) {
    for line in lines {
        let (cluster, mut model) = (Cluster::single_standalone_node(), Store::at(1));
        cluster.use_tiny_limits();
        let mut compare = |text: &str| {
            let reply = cluster.query_text(0, text);
            let expected = format_reply(&model.apply(&request(text)));
            assert_eq!(reply, expected, "{line:.50}");
        };
        compare(setup);
        assert!(
            cluster.count_applied_entries(|| compare(line)) > 1,
            "{line:.50}"
        );
        compare(read);
        compare("DEL k to");
        assert_eq!(cluster.count_chunked_values(0), 0);
    }
}

#[test]
fn incremental_sorts_agree_with_the_model() {
    let lines = [
        "SORT k STORE to",
        "SORT k DESC LIMIT 390 300 STORE to",
        "SORT k ALPHA DESC STORE to",
        "SORT k BY none DESC STORE to",
    ];
    for (name, template) in [
        ("RPUSH", "# -# #.0 7"),
        ("SADD", "# -# #.0"),
        ("ZADD", "1 # # -# 2 #.0"),
    ] {
        let setup = format!("{name} k {}", expand(0..200, template));
        check_incremental(&setup, &lines, "LRANGE to 0 -1");
    }
    let binary = format!("RPUSH k {}", expand(0..200, "# #\0 #\0\0 #\x01"));
    let lines = [lines[2], "RPUSH k word; SORT k STORE to"];
    check_incremental(&binary, &lines, "LRANGE to 0 -1");
}

#[test]
fn incremental_geo_searches_agree_with_the_model() {
    let lines = [
        "GEOSEARCHSTORE to k FROMLONLAT 1 1 BYBOX 150 150 km",
        "GEORADIUS k 1 1 19000 km STOREDIST to",
    ];
    let setup = format!("GEOADD k {}", expand(0..300, "1.# 1.0# m#"));
    check_incremental(&setup, &lines, "ZRANGE to 0 -1 WITHSCORES");
}

#[test]
fn rebuilt_streams_agree_with_the_model() {
    let deliver = "XADD k #-0 f v; XREADGROUP GROUP g one STREAMS k >; XADD k #-1 f v; XREADGROUP GROUP g c# STREAMS k >;";
    let setup = format!(
        "XGROUP CREATE k g 0 MKSTREAM; XGROUP CREATE k h 0; {} XREADGROUP GROUP h one STREAMS k >",
        expand(1..500, deliver)
    );
    let lines = [
        &format!("XDEL k {}", expand(1..600, "#-0")),
        &format!("XDEL k {}", expand(1..500, "#-1 #-0")),
        &format!("XACK k g {}", expand(9..600, "#-1")),
        "XTRIM k MAXLEN 7 DELREF",
        "XGROUP DESTROY k g; XGROUP DELCONSUMER k h one; XCLAIM k h one 0 3 90 FORCE; XTRIM k MAXLEN 7 ACKED",
        "XGROUP DELCONSUMER k g one",
        "XGROUP DESTROY k g",
    ];
    let read = "XRANGE k - +; XPENDING k g; XPENDING k h; XINFO GROUPS k";
    check_incremental(&setup, &lines, read);
}
