//! Output for monitoring tools: INFO, CLIENT INFO and the log.

use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, ports, skip};

use super::fixture::{Fixture, wait_for};
use crate::support::{ClientExt, KillOnDrop, TextExt, scrape};

#[test]
fn resetstat_resets_the_counters_of_every_section() {
    let fixture = Fixture::new(&["--mode", "standalone"]);
    let client = &mut fixture.connect();
    let counters = [
        "expired_keys",
        "keyspace_hits",
        "keyspace_misses",
        "total_error_replies",
        "total_connections_received",
        "acl_access_denied_auth",
        "rdb_saves",
        "snapshots",
        "elections",
    ];
    for line in [
        "SET k v",
        "GET k",
        "GET none",
        "SET e v PX 1",
        "AUTH a b",
        "SAVE",
    ] {
        client.query(line);
    }
    for name in counters {
        wait_for(name, || client.info_number(name) > 0);
    }
    client.assert_ok("CONFIG RESETSTAT");
    for name in counters {
        assert_eq!(client.info_number(name), 0, "{name}");
    }
    client.query("GET k");
    assert_eq!(client.info_number("keyspace_hits"), 1);
    assert_eq!(client.info_number("members"), 1);
    assert!(scrape(fixture.server.http_address()).contains("\ntrilith_hits_total 2\n"));
}

#[test]
fn used_memory_peak_is_kept_after_memory_is_released() {
    let fixture = Fixture::new(&[]);
    let client = &mut fixture.connect();
    let set = |key: u32| vec!["SET".to_owned(), key.to_string(), "v".repeat(3_000)];
    let sets = Vec::from_iter((0..6_000).map(set));
    client.pipeline(&sets).unwrap();
    let used = client.info_number("used_memory");
    client.assert_ok("COMPACT");
    client.assert_ok("CONFIG SET maxmemory 8mb");
    wait_for("less memory", || client.info_number("used_memory") < used);
    assert!(client.info_number("used_memory_peak") >= used);
}

#[test]
fn client_and_system_info_match_redis() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let fixture = Fixture::new(&[]);
    let redis = fixture.start_oracle();
    let describe = |address| {
        let [client, subscriber] = &mut [(); 2].map(|()| Client::connect(address).unwrap());
        subscriber.query("SUBSCRIBE c");
        let lines = [
            "CLIENT SETINFO lib-name x",
            "RESET",
            "CLIENT NO-TOUCH ON",
            "CLIENT NO-EVICT ON",
            "WATCH a b",
            "CLIENT KILL MAXAGE 0",
            "CLIENT KILL MAXAGE x",
            "CLIENT KILL MAXAGE 1000",
            "CONFIG SET loglevel x",
            "CONFIG GET loglevel",
            "CONFIG SET loglevel VERBOSE",
            "CONFIG GET loglevel",
        ];
        let mut replies = Vec::from(lines.map(|line| client.query(line)));
        let names = ["flags=", "watch=", "lib-name=", "tot-net-out=", "tot-cmds="];
        let info = client.query("CLIENT INFO");
        let fields = info.split_whitespace();
        let field = |name| fields.clone().find(|field| field.starts_with(name));
        replies.extend(names.map(|name| field(name).expect(name).to_owned()));
        let mut names = vec!["pubsub_clients", "watching_clients"];
        names.extend(cfg!(target_os = "linux").then_some("total_system_memory"));
        for name in names {
            replies.push(client.info_number(name).to_string());
        }
        replies
    };
    let actual = describe(fixture.server.address());
    assert_eq!(actual, describe(redis.address()));
}

#[test]
fn blocking_and_watched_keys_are_counted_once_each() {
    let fixture = Fixture::new(&[]);
    let admin = &mut fixture.connect();
    admin.query("XGROUP CREATE s g 0 MKSTREAM");
    let requests = [
        "WATCH w\r\nBLPOP a b 0",
        "WATCH w\r\nSELECT 1\r\nWATCH w\r\nSELECT 0\r\nBLPOP a 1000",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
    ];
    let clients = requests.map(|requests| {
        let mut client = fixture.raw();
        client.send(format!("{requests}\r\n"));
        client
    });
    let names = [
        "total_watched_keys",
        "total_blocking_keys",
        "total_blocking_keys_on_nokey",
        "clients_in_timeout_table",
    ];
    wait_for("the clients to block", || {
        names.map(|name| admin.info_number(name)) == [2, 3, 1, 1]
    });
    drop(clients);
    wait_for("the counters to return to 0", || {
        names.map(|name| admin.info_number(name)) == [0; 4]
    });
}

#[test]
fn clients_that_exceed_the_query_buffer_limit_are_counted() {
    let fixture = Fixture::new(&["--client-query-buffer-limit", "1mb"]);
    let admin = &mut fixture.connect();
    for (count, prefix) in [(1, ""), (2, "BLPOP a 0\r\n")] {
        let mut client = fixture.connect();
        let request = format!("{prefix}*1\r\n$9000000\r\n{}", "x".repeat(2 << 20));
        // The server may close the connection first.
        let _sent = client.send(request.as_bytes());
        wait_for(prefix, || {
            admin.info_number("client_query_buffer_limit_disconnections") == count
        });
    }
}

#[test]
fn the_log_level_changes_at_once_and_is_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings").display().to_string();
    for text in ["loglevel warning\n", "loglevel = \"warning\"\n"] {
        std::fs::write(&path, text).unwrap();
        let fixture = Fixture::new(&["--config", &path]);
        let client = &mut fixture.connect();
        for (word, is_logged, next) in [
            ("quince", false, "debug"),
            ("medlar", true, "notice"),
            ("damson", false, "nothing"),
        ] {
            client.query(&format!("EVAL redis.log(redis.LOG_DEBUG,'{word}') 0"));
            assert_eq!(fixture.server.output().contains(word), is_logged, "{word}");
            client.assert_ok(&format!("CONFIG SET loglevel {next}"));
        }
        client.assert_ok("CONFIG REWRITE");
        let rewritten = std::fs::read_to_string(&path).unwrap();
        rewritten.assert_contains(&["nothing"]);
        rewritten.assert_lacks(&["warning"]);
    }
}

#[test]
fn redis_exporter_scrapes_a_node() {
    let fixture = Fixture::new(&[]);
    let client = &mut fixture.connect();
    client.assert_ok("SET k v");
    client.assert_reply("GET k", "v");
    let address = SocketAddr::from(([127, 0, 0, 1], ports::cluster_port().unwrap()));
    let exporter = Command::new("prometheus-redis-exporter")
        .arg(format!("-redis.addr=redis://{}", fixture.server.address()))
        .arg(format!("-web.listen-address={address}"))
        .arg("-include-system-metrics")
        .stderr(Stdio::null())
        .spawn();
    let Ok(_exporter) = exporter.map(KillOnDrop) else {
        return skip("prometheus-redis-exporter is not installed");
    };
    wait_for("the exporter", || TcpStream::connect(address).is_ok());
    let page = scrape(address);
    for start in [
        "redis_up 1\n",
        "redis_exporter_last_scrape_error{err=\"\"} 0\n",
        "redis_db_keys{db=\"db0\"} 1\n",
        "redis_keyspace_hits_total 1\n",
        "redis_commands_total{cmd=\"set\"} 1\n",
        "redis_memory_used_peak_bytes ",
        "redis_total_system_memory_bytes ",
    ] {
        assert!(page.contains(&format!("\n{start}")), "{start}: {page}");
    }
}
