//! MONITOR, SLOWLOG, LATENCY, MEMORY and INFO.

use trilith_tests::{Client, RedisServer, redis};

use super::fixture::{Fixture, query, render};

#[test]
fn a_monitor_sees_every_command_and_no_password() {
    let fixture = Fixture::new(&[]);
    let (mut monitor, mut client) = (fixture.raw(), fixture.connect());
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    query(&mut client, "SET k v");
    query(&mut client, "AUTH secret");
    query(&mut client, "NOPE x");
    query(&mut client, "GET k");
    let mut output = String::new();
    while !output.contains("\"GET\" \"k\"\r\n") {
        let mut byte = [0];
        std::io::Read::read_exact(&mut monitor.0, &mut byte).unwrap();
        output.push(char::from(byte[0]));
    }
    assert!(output.contains("\"SET\" \"k\" \"v\"\r\n"), "{output}");
    assert!(!output.contains("NOPE"), "{output}");
    assert!(
        output.contains("\"AUTH\" \"(redacted)\"\r\n") && !output.contains("secret"),
        "{output}"
    );
    assert!(
        output.starts_with('+') && output.contains(" [0 127.0.0.1:"),
        "{output}"
    );
}

#[test]
fn slow_commands_are_logged() {
    let fixture = Fixture::new(&["--slowlog-log-slower-than", "0"]);
    let mut client = fixture.connect();
    query(&mut client, "CLIENT SETNAME me");
    query(&mut client, "SET k v");
    let log = query(&mut client, "SLOWLOG GET 1");
    assert!(log.contains("[SET k v]") && log.contains(" me]"), "{log}");
    let lines: Vec<Vec<String>> = (0..5)
        .map(|key| vec!["SET".into(), format!("p{key}"), "v".into()])
        .collect();
    client.pipeline(&lines).unwrap();
    let log = query(&mut client, "SLOWLOG GET 1");
    assert!(
        log.contains("[SET p") || log.contains("more commands of the same pipeline"),
        "{log}"
    );
    // With a threshold of 0, each command gets an entry, including reads and connection commands, unless it is rejected.
    query(&mut client, "SLOWLOG RESET");
    for line in ["GET k", "PING", "NOPE", "GET", "MULTI", "GET k", "EXEC"] {
        query(&mut client, line);
    }
    let log = query(&mut client, "SLOWLOG GET -1");
    let expected: Vec<&str> = ["[EXEC]", "[MULTI]", "[PING]", "[GET k]", "[SLOWLOG RESET]"].into();
    let positions: Vec<_> = expected.iter().map(|entry| log.find(entry)).collect();
    assert!(positions.is_sorted() && positions[0].is_some(), "{log}");
    assert_eq!(log.matches("127.0.0.1").count(), expected.len(), "{log}");
    assert_eq!(
        query(
            &mut client,
            "CONFIG SET slowlog-log-slower-than -1 latency-monitor-threshold 1"
        ),
        "OK"
    );
    assert_eq!(query(&mut client, "SLOWLOG RESET"), "OK");
    query(&mut client, "SET k v");
    assert_eq!(query(&mut client, "SLOWLOG LEN"), "0");
    assert_eq!(query(&mut client, "LATENCY HISTORY nothing"), "[]");
}

#[test]
fn the_metrics_that_dashboards_use_are_present() {
    let fixture = Fixture::new(&[]);
    let mut client = fixture.connect();
    query(&mut client, "SET k 12345");
    assert_eq!(query(&mut client, "MEMORY USAGE nope"), "(nil)");
    let bytes: u64 = query(&mut client, "MEMORY USAGE k").parse().unwrap();
    assert!((6..200).contains(&bytes));
    assert!(query(&mut client, "MEMORY STATS").contains("keys.count 1"));
    let info = query(&mut client, "INFO");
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
        assert!(
            info.lines()
                .any(|line| line.starts_with(&format!("{field}:"))),
            "{field}: {info}"
        );
    }
    let time = query(&mut client, "TIME");
    assert!(time.split(' ').count() == 2, "{time}");
    assert_eq!(query(&mut client, "FUNCTION FLUSH"), "OK");
    assert!(query(&mut client, "LOLWUT").contains("Redis ver. 8."));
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
    query(client, "CONFIG RESETSTAT");
    for line in COUNTED_COMMANDS {
        query(client, line);
    }
    let info = query(client, "INFO commandstats") + &query(client, "INFO errorstats");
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
    let lines = ["SET k v", "SET k w", "INFO commandstats latencystats"];
    let lines = lines.map(|line| line.split(' ').collect::<Vec<_>>());
    let info = client.pipeline(&lines).unwrap().pop().map(render).unwrap();
    assert!(info.contains("cmdstat_set:calls=2,usec="), "{info}");
    assert!(info.contains("latency_percentiles_usec_set:p50="), "{info}");
    assert!(!query(&mut client, "INFO").contains("cmdstat_"));
    assert!(query(&mut client, "INFO all").contains("cmdstat_info:calls=2,"));
}
