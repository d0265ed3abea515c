//! RDB interoperability: Redis loads Trilith's files, Trilith loads Redis's, and an independent parser reads the same data.

mod rdb_files;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::process::Command;

use trilith_redis::archive::rdb::EncodeOptions;
use trilith_tests::redis::{self, RedisServer};
use trilith_tests::{Client, Reply};

use crate::archive::keys::{Pairs, set_all};
use crate::support::{ClientExt, is_error};
use rdb_files::{RdbContent, random_dump, read, write};

/// The number of keys per pipeline.
const PIPELINE_LEN: usize = 500;

fn options(version: u16, compress: bool) -> EncodeOptions {
    EncodeOptions { version, compress }
}

/// Runs redis-check-rdb. Returns whether it accepts the file, and its output.
fn check_rdb(file: &Path) -> io::Result<(bool, String)> {
    let output = Command::new("redis-check-rdb").arg(file).output()?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let is_accepted = output.status.success() && text.contains("RDB looks OK!");
    Ok((is_accepted, text))
}

/// Returns the highest RDB version that a Redis release can read.
fn max_rdb_version(redis: (u32, u32)) -> u16 {
    match redis {
        (..=6, _) => 9,
        (7, ..=1) => 10,
        (7, ..=3) => 11,
        _ => 12,
    }
}

/// Asserts that the server has exactly the keys, values and expiry times of `dump`.
fn assert_matches_dump(server: &RedisServer, dump: &Pairs) -> io::Result<()> {
    let mut client = server.connect()?;
    let count = Reply::Integer(dump.len() as i64);
    assert_eq!(client.call(&["DBSIZE"])?, count);
    let entries: Vec<_> = dump.iter().collect();
    for batch in entries.chunks(PIPELINE_LEN) {
        let commands: Vec<Vec<&[u8]>> = batch
            .iter()
            .flat_map(|(key, _)| [vec![&b"GET"[..], key], vec![b"PEXPIRETIME", key]])
            .collect();
        let replies = client.pipeline(&commands)?;
        for ((key, (value, deadline_ms)), reply) in batch.iter().zip(replies.chunks(2)) {
            let key = key.escape_ascii();
            assert!(reply[0] == Reply::bulk(value), "the value of {key}");
            let expected = match *deadline_ms {
                0 => -1,
                deadline_ms => deadline_ms as i64,
            };
            assert_eq!(reply[1], Reply::Integer(expected), "the deadline of {key}");
        }
    }
    Ok(())
}

#[test]
fn redis_loads_every_key_value_and_expiry_from_our_files() {
    let Some(redis) = redis::version() else {
        return;
    };
    let dump = random_dump(1, 100_000);
    for (version, compress) in [(9, true), (10, false)] {
        assert!(version <= max_rdb_version(redis));
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("dump.rdb");
        write(&file, options(version, compress), &dump).unwrap();
        let (accepted, text) = check_rdb(&file).unwrap();
        assert!(accepted, "{text}");
        let server = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
        assert_matches_dump(&server, &dump).unwrap();
    }
}

#[test]
fn redis_accepts_exactly_the_rdb_versions_that_it_supports() {
    let Some(redis) = redis::version() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("dump.rdb");
    for version in 9..=11 {
        for compress in [false, true] {
            write(&file, options(version, compress), &random_dump(2, 2_000)).unwrap();
            let (accepted, text) = check_rdb(&file).unwrap();
            let is_supported = version <= max_rdb_version(redis);
            assert_eq!(accepted, is_supported, "{version}: {text}");
            assert!(accepted || text.contains("version"), "{text}");
        }
    }
}

#[test]
fn an_empty_file_loads_and_the_default_version_is_that_of_redis_5() {
    if redis::version().is_none() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("dump.rdb");
    write(&file, EncodeOptions::default(), &Pairs::new()).unwrap();
    assert!(std::fs::read(&file).unwrap().starts_with(b"REDIS0009"));
    let (accepted, text) = check_rdb(&file).unwrap();
    assert!(accepted, "{text}");
    let server = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
    assert_matches_dump(&server, &Pairs::new()).unwrap();
    assert!(server.output().contains("DB loaded from disk"));
}

/// Commands that create one key for each collection type and Redis encoding, with the type's name.
const COLLECTIONS: &[(&str, &[&str])] = &[
    ("list", &["RPUSH list:short a b 3"]),
    ("list", &["RPUSH list:long {500}"]),
    ("list", &["RPUSH list:large {1}", "APPEND string:large {1}"]),
    ("set", &["SADD set:numbers 1 2 70000 5000000000"]),
    ("set", &["SADD set:long {700}"]),
    ("zset", &["ZADD zset:short 1 a 2.5 b -inf c inf d"]),
    ("zset", &["ZADD zset:long {scores 300}"]),
    ("hash", &["HSET hash:short a 1 b 2"]),
    (
        "hash",
        &["HSET hash:long {600}", "PEXPIREAT hash:long 4000000000000"],
    ),
    (
        "stream",
        &["XADD stream:empty 1-1 a b", "XTRIM stream:empty MAXLEN 0"],
    ),
    (
        "stream",
        &[
            "XADD stream:groups 1-1 a b",
            "XADD stream:groups 2-1 a b c d",
            "XADD stream:groups 3-1 e f",
            "XDEL stream:groups 2-1",
            "XGROUP CREATE stream:groups one 0",
            "XGROUP CREATE stream:groups two $",
            "XGROUP CREATECONSUMER stream:groups two idle",
            "XREADGROUP GROUP one alice COUNT 1 STREAMS stream:groups >",
            "XREADGROUP GROUP one bob STREAMS stream:groups >",
        ],
    ),
];

/// Splits a line into arguments. `{n}` expands to n elements, and `{scores n}` to n score and member pairs.
fn expand_args(line: &str) -> Vec<Vec<u8>> {
    let (line, count) = match line.split_once('{') {
        Some((line, count)) => (line, count.trim_end_matches('}')),
        None => (line, ""),
    };
    let mut args: Vec<Vec<u8>> = line.split_whitespace().map(Into::into).collect();
    if let Some(count) = count.strip_prefix("scores ") {
        for i in 0..count.parse().expect("a number") {
            args.extend([format!("{i}.25").into(), format!("member {i}").into()]);
        }
    } else if count == "1" {
        args.push(vec![b'x'; 100_000]);
    } else if !count.is_empty() {
        let count: usize = count.parse().expect("a number");
        args.extend((0..count).map(|i| format!("word number {i}").into_bytes()));
    }
    args
}

/// Fills two databases with strings, collections and a function library, and saves an RDB file.
fn fill(client: &mut Client, strings: &Pairs) -> io::Result<()> {
    set_all(client, strings)?;
    let assert_ok = |reply: Reply| assert!(!is_error(&reply), "{reply:?}");
    let lua = "#!lua name=lib\nredis.register_function('f', function() return 1 end)";
    assert_ok(client.call(&["FUNCTION", "LOAD", lua])?);
    for (_, lines) in COLLECTIONS {
        for line in *lines {
            assert_ok(client.call(&expand_args(line))?);
        }
    }
    client.run_all("SELECT 7; SET elsewhere 1; SADD elsewhere:set 1; SAVE")
}

/// Returns the expected content of the file that [`fill`] saves.
fn expected(strings: &Pairs) -> RdbContent {
    let mut content = RdbContent {
        strings: strings.clone(),
        functions: 1,
        ..RdbContent::default()
    };
    let large = (vec![b'x'; 100_000], 0);
    content.strings.insert(b"string:large".into(), large);
    for (kind, lines) in COLLECTIONS {
        let key = expand_args(lines[0])[1].clone();
        content.collections.insert((0, key), (*kind).to_owned());
    }
    let elsewhere = (7, b"elsewhere:set".to_vec());
    content.collections.insert(elsewhere, "set".to_owned());
    content.other_db_strings = BTreeMap::from([((7, b"elsewhere".to_vec()), b"1".to_vec())]);
    content
}

#[test]
fn redis_files_yield_every_string_and_the_type_of_every_other_value() {
    if redis::version().is_none() {
        return;
    }
    let strings = random_dump(3, 20_000);
    for args in [
        &[][..],
        &["--rdbcompression", "no", "--rdbchecksum", "no"],
        // These files include each key's idle time or access frequency.
        &["--maxmemory-policy", "allkeys-lru", "--maxmemory", "10gb"],
        &["--maxmemory-policy", "allkeys-lfu", "--maxmemory", "10gb"],
    ] {
        let directory = tempfile::tempdir().unwrap();
        let server = RedisServer::start(directory.path(), args).unwrap();
        fill(&mut server.connect().unwrap(), &strings).unwrap();
        let mut found = read(&directory.path().join("dump.rdb")).unwrap();
        assert_eq!(found.has_checksum, !args.contains(&"--rdbchecksum"));
        assert_eq!(found.aux["redis-bits"], b"64");
        found.aux.clear();
        found.has_checksum = false;
        assert!(found == expected(&strings), "{args:?}: {}", found.summary());
    }
}

#[test]
fn an_independent_reader_agrees_with_us_on_every_key_value_and_expiry() {
    let dump = random_dump(4, 100_000);
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("dump.rdb");
    for (version, compress) in [(9, true), (10, true), (11, true), (11, false)] {
        write(&file, options(version, compress), &dump).unwrap();
        let bytes = std::fs::read(&file).unwrap();
        let decoder = rdb::RdbDecoder::new(&bytes[..], rdb::Simple::new()).unwrap();
        let mut found = Pairs::new();
        for item in decoder {
            if let rdb::RdbValue::String { key, value, expiry } = item.unwrap() {
                let before = found.insert(key, (value, expiry.unwrap_or(0)));
                assert_eq!(before, None, "duplicate key");
            }
        }
        assert!(found == dump, "version {version}, compressed: {compress}");
        assert!(read(&file).unwrap().strings == dump);
    }
}
