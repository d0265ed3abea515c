//! MONITOR, SLOWLOG, LATENCY, MEMORY and INFO.

use trilith_tests::{Client, RedisServer, redis};

use super::fixture::Fixture;
use crate::support::{ClientExt, TextExt, render};

#[test]
fn a_monitor_sees_every_command_and_no_password() {
    let fixture = Fixture::new(&[]);
    let (mut monitor, mut client) = (fixture.raw(), fixture.connect());
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    client.query("SET k v");
    client.query("AUTH secret");
    client.query("NOPE x");
    client.query("GET k");
    let output = monitor.read_until("\"GET\" \"k\"\r\n");
    output.assert_contains(&["\"SET\" \"k\" \"v\"\r\n"]);
    output.assert_lacks(&["NOPE"]);
    output.assert_contains(&["\"AUTH\" \"(redacted)\"\r\n"]);
    output.assert_lacks(&["secret"]);
    assert!(output.starts_with('+'), "{output}");
    output.assert_contains(&[" [0 127.0.0.1:"]);
}

#[test]
fn slow_commands_are_logged() {
    let fixture = Fixture::new(&["--slowlog-log-slower-than", "0"]);
    let mut client = fixture.connect();
    client.query("CLIENT SETNAME me");
    client.query("SET k v");
    let log = client.query("SLOWLOG GET 1");
    log.assert_contains(&["[SET k v]", " me]"]);
    let lines: Vec<Vec<String>> = (0..5)
        .map(|key| vec!["SET".into(), format!("p{key}"), "v".into()])
        .collect();
    client.pipeline(&lines).unwrap();
    let log = client.query("SLOWLOG GET 1");
    assert!(
        log.contains("[SET p") || log.contains("more commands of the same pipeline"),
        "{log}"
    );
    // With a threshold of 0, each command gets an entry, including reads and connection commands, unless it is rejected.
    client.query("SLOWLOG RESET");
    for line in ["GET k", "PING", "NOPE", "GET", "MULTI", "GET k", "EXEC"] {
        client.query(line);
    }
    let log = client.query("SLOWLOG GET -1");
    let expected: Vec<&str> = ["[EXEC]", "[MULTI]", "[PING]", "[GET k]", "[SLOWLOG RESET]"].into();
    let positions: Vec<_> = expected.iter().map(|entry| log.find(entry)).collect();
    assert!(positions.is_sorted() && positions[0].is_some(), "{log}");
    assert_eq!(log.matches("127.0.0.1").count(), expected.len(), "{log}");
    client.assert_ok("CONFIG SET slowlog-log-slower-than -1 latency-monitor-threshold 1");
    client.assert_ok("SLOWLOG RESET");
    client.query("SET k v");
    client.assert_reply("SLOWLOG LEN", "0");
    client.assert_reply("LATENCY HISTORY nothing", "[]");
}

#[test]
fn the_metrics_that_dashboards_use_are_present() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    client.query("SET k 12345");
    client.assert_reply("MEMORY USAGE nope", "(nil)");
    let bytes: u64 = client.query("MEMORY USAGE k").parse().unwrap();
    assert!((6..200).contains(&bytes));
    assert!(client.query("MEMORY STATS").contains("keys.count 1"));
    let info = client.query("INFO");
    for field in [
        "redis_version",
        "uptime_in_seconds",
        "connected_clients",
        "blocked_clients",
        "used_memory",
        "used_memory_rss",
        "maxmemory",
        "mem_fragmentation_ratio",
        "total_commands_processed",
        "instantaneous_ops_per_sec",
        "keyspace_hits",
        "keyspace_misses",
        "expired_keys",
        "evicted_keys",
        "rejected_connections",
        "total_net_input_bytes",
        "total_net_output_bytes",
        "pubsub_channels",
        "connected_slaves",
        "used_cpu_sys",
        "used_cpu_user",
        "rdb_last_save_time",
        "aof_enabled",
        "db0",
    ] {
        info.assert_contains(&[&format!("\n{field}:")]);
    }
    let time = client.query("TIME");
    assert!(time.split(' ').count() == 2, "{time}");
    client.assert_ok("FUNCTION FLUSH");
    assert!(client.query("LOLWUT").contains("Redis ver. 8."));
}

/// Commands that succeed, fail, are rejected, or are queued in a transaction.
const COUNTED_COMMANDS: [&str; 18] = [
    "SET k v",
    "SET k v NOPE",
    "GET k",
    "GET",
    "INCR k",
    "nope",
    "CLIENT SETNAME me",
    "CONFIG GET maxmemory",
    "EXEC",
    "MULTI",
    "SET k w",
    "INCR k",
    "EXEC",
    "MULTI",
    "GET",
    "GET k",
    "EXEC",
    "OBJECT ENCODING k",
];

/// Runs `COUNTED_COMMANDS`, and returns INFO's command and error statistics without the timings.
fn counts(client: &mut Client) -> Vec<String> {
    client.query("CONFIG RESETSTAT");
    for line in COUNTED_COMMANDS {
        client.query(line);
    }
    let info = client.query("INFO commandstats") + &client.query("INFO errorstats");
    let lines = info.lines().filter(|line| line.contains("stat_"));
    let without_times = |line: &str| {
        let fields = line.split(',').filter(|field| !field.starts_with("usec"));
        fields.collect::<Vec<_>>().join(",")
    };
    let mut counts: Vec<String> = lines.map(without_times).collect();
    counts.sort();
    counts
}

#[test]
fn commands_and_errors_are_counted_as_redis_does() {
    if redis::version().is_none() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let redis = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
    let expected = counts(&mut redis.connect().unwrap());
    assert!(expected.len() > 10, "{expected:?}");
    assert_eq!(counts(&mut fixture.connect()), expected);
}

#[test]
fn info_counts_and_times_earlier_commands_of_its_pipeline() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    let replies = client.pipeline_lines("SET k v; SET k w; INFO commandstats latencystats");
    let info = render(replies.unwrap().pop().unwrap());
    info.assert_contains(&["cmdstat_set:calls=2,usec="]);
    info.assert_contains(&["latency_percentiles_usec_set:p50="]);
    assert!(!client.query("INFO").contains("cmdstat_"));
    assert!(client.query("INFO all").contains("cmdstat_info:calls=2,"));
}
