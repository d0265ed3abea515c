//! MONITOR, SLOWLOG, LATENCY, MEMORY and INFO.

use trilith_tests::{Client, RedisServer, redis};

use super::trial::{Trial, say, shown};

#[test]
fn a_monitor_sees_every_command_and_no_password() {
    let trial = Trial::new(&[]);
    let (mut monitor, mut client) = (trial.raw(), trial.connect());
    monitor.send("MONITOR\r\n");
    monitor.expect("+OK\r\n");
    say(&mut client, "SET k v");
    say(&mut client, "AUTH secret");
    say(&mut client, "NOPE x");
    say(&mut client, "GET k");
    let mut seen = String::new();
    while !seen.contains("\"GET\" \"k\"\r\n") {
        let mut byte = [0];
        std::io::Read::read_exact(&mut monitor.0, &mut byte).unwrap();
        seen.push(char::from(byte[0]));
    }
    assert!(seen.contains("\"SET\" \"k\" \"v\"\r\n"), "{seen}");
    assert!(!seen.contains("NOPE"), "{seen}");
    assert!(
        seen.contains("\"AUTH\" \"(redacted)\"\r\n") && !seen.contains("secret"),
        "{seen}"
    );
    assert!(
        seen.starts_with('+') && seen.contains(" [0 127.0.0.1:"),
        "{seen}"
    );
}

#[test]
fn slow_commands_are_noted() {
    let trial = Trial::new(&["--slowlog-log-slower-than", "0"]);
    let mut client = trial.connect();
    say(&mut client, "CLIENT SETNAME me");
    say(&mut client, "SET k v");
    let log = say(&mut client, "SLOWLOG GET 1");
    assert!(log.contains("[SET k v]") && log.contains(" me]"), "{log}");
    let lines: Vec<Vec<String>> = (0..5)
        .map(|key| vec!["SET".into(), format!("p{key}"), "v".into()])
        .collect();
    client.pipeline(&lines).unwrap();
    let log = say(&mut client, "SLOWLOG GET 1");
    assert!(
        log.contains("[SET p") || log.contains("more commands of the same pipeline"),
        "{log}"
    );
    // Of 0, every command by itself: reads, those of the connection's own, and no others.
    say(&mut client, "SLOWLOG RESET");
    for line in ["GET k", "PING", "NOPE", "GET", "MULTI", "GET k", "EXEC"] {
        say(&mut client, line);
    }
    let log = say(&mut client, "SLOWLOG GET -1");
    let noted: Vec<&str> = ["[EXEC]", "[MULTI]", "[PING]", "[GET k]", "[SLOWLOG RESET]"].into();
    let places: Vec<_> = noted.iter().map(|entry| log.find(entry)).collect();
    assert!(places.is_sorted() && places[0].is_some(), "{log}");
    assert_eq!(log.matches("127.0.0.1").count(), noted.len(), "{log}");
    assert_eq!(
        say(
            &mut client,
            "CONFIG SET slowlog-log-slower-than -1 latency-monitor-threshold 1"
        ),
        "OK"
    );
    assert_eq!(say(&mut client, "SLOWLOG RESET"), "OK");
    say(&mut client, "SET k v");
    assert_eq!(say(&mut client, "SLOWLOG LEN"), "0");
    assert_eq!(say(&mut client, "LATENCY HISTORY nothing"), "[]");
}

#[test]
fn figures_are_there_that_dashboards_ask_for() {
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    say(&mut client, "SET k 12345");
    assert_eq!(say(&mut client, "MEMORY USAGE nope"), "(nil)");
    let bytes: u64 = say(&mut client, "MEMORY USAGE k").parse().unwrap();
    assert!((6..200).contains(&bytes));
    assert!(say(&mut client, "MEMORY STATS").contains("keys.count 1"));
    let info = say(&mut client, "INFO");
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
    let time = say(&mut client, "TIME");
    assert!(time.split(' ').count() == 2, "{time}");
    assert_eq!(say(&mut client, "FUNCTION FLUSH"), "OK");
    assert!(say(&mut client, "LOLWUT").contains("Redis ver. 8."));
}

/// Commands that succeed, fail, are refused, and wait for others.
const COUNTED: [&str; 18] = [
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

/// What INFO has counted of them, without what they took.
fn counts(client: &mut Client) -> Vec<String> {
    say(client, "CONFIG RESETSTAT");
    for line in COUNTED {
        say(client, line);
    }
    let info = say(client, "INFO commandstats") + &say(client, "INFO errorstats");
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
    let trial = Trial::new(&[]);
    let directory = tempfile::tempdir().unwrap();
    let redis = RedisServer::start(directory.path(), &["--appendonly", "no"]).unwrap();
    let expected = counts(&mut redis.connect().unwrap());
    assert!(expected.len() > 10, "{expected:?}");
    assert_eq!(counts(&mut trial.connect()), expected);
}

#[test]
fn what_came_before_in_the_same_pipeline_is_counted_and_timed() {
    let trial = Trial::new(&[]);
    let mut client = trial.connect();
    let lines = ["SET k v", "SET k w", "INFO commandstats latencystats"];
    let lines = lines.map(|line| line.split(' ').collect::<Vec<_>>());
    let info = client.pipeline(&lines).unwrap().pop().map(shown).unwrap();
    assert!(info.contains("cmdstat_set:calls=2,usec="), "{info}");
    assert!(info.contains("latency_percentiles_usec_set:p50="), "{info}");
    assert!(!say(&mut client, "INFO").contains("cmdstat_"));
    assert!(say(&mut client, "INFO all").contains("cmdstat_info:calls=2,"));
}
