//! What monitoring tools read: INFO, CLIENT INFO and the log.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};

use trilith_tests::redis::Oracle;
use trilith_tests::{Client, ports, skip};

use super::trial::{Trial, await_that, converse, info_number, say, scrape};

#[test]
fn resetstat_resets_the_counters_of_every_section() {
    let trial = Trial::new(&["--mode", "standalone"]);
    let client = &mut trial.connect();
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
        say(client, line);
    }
    for name in counters {
        await_that(name, || info_number(client, name) > 0);
    }
    assert_eq!(say(client, "CONFIG RESETSTAT"), "OK");
    for name in counters {
        assert_eq!(info_number(client, name), 0, "{name}");
    }
    say(client, "GET k");
    assert_eq!(info_number(client, "keyspace_hits"), 1);
    assert_eq!(info_number(client, "members"), 1);
    assert!(scrape(trial.server.http_address()).contains("\ntrilith_hits_total 2\n"));
}

#[test]
fn the_peak_outlasts_a_release_of_memory() {
    let trial = Trial::new(&[]);
    let client = &mut trial.connect();
    let set = |key: u32| vec!["SET".to_owned(), key.to_string(), "v".repeat(3_000)];
    client
        .pipeline(&Vec::from_iter((0..6_000).map(set)))
        .unwrap();
    let used = info_number(client, "used_memory");
    converse(
        client,
        &[("COMPACT", "OK"), ("CONFIG SET maxmemory 8mb", "OK")],
    );
    await_that("the release", || info_number(client, "used_memory") < used);
    assert!(info_number(client, "used_memory_peak") >= used);
}

#[test]
fn clients_and_the_machine_are_described_as_redis_does() {
    if !Oracle::Redis.is_installed() {
        return;
    }
    let trial = Trial::new(&[]);
    let redis = Oracle::Redis
        .start(trial.directory.path(), &["--appendonly", "no"])
        .unwrap();
    let describe = |address| {
        let [client, subscriber] = &mut [(); 2].map(|()| Client::connect(address).unwrap());
        say(subscriber, "SUBSCRIBE c");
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
        let mut seen = Vec::from(lines.map(|line| say(client, line)));
        let names = ["flags=", "watch=", "lib-name=", "tot-net-out=", "tot-cmds="];
        let info = say(client, "CLIENT INFO");
        let field = |name| {
            info.split_whitespace()
                .find(|field| field.starts_with(name))
        };
        seen.extend(names.map(|name| field(name).expect(name).to_owned()));
        let mut names = vec!["pubsub_clients", "watching_clients"];
        names.extend(cfg!(target_os = "linux").then_some("total_system_memory"));
        seen.extend(
            names
                .iter()
                .map(|name| info_number(client, name).to_string()),
        );
        seen
    };
    assert_eq!(describe(trial.server.address()), describe(redis.address()));
}

#[test]
fn blocking_and_watched_keys_are_counted_once_each() {
    let trial = Trial::new(&[]);
    let admin = &mut trial.connect();
    say(admin, "XGROUP CREATE s g 0 MKSTREAM");
    let requests = [
        "WATCH w\r\nBLPOP a b 0",
        "WATCH w\r\nSELECT 1\r\nWATCH w\r\nSELECT 0\r\nBLPOP a 1000",
        "XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
    ];
    let clients = requests.map(|requests| {
        let mut client = trial.raw();
        client.send(format!("{requests}\r\n"));
        client
    });
    let names = [
        "total_watched_keys",
        "total_blocking_keys",
        "total_blocking_keys_on_nokey",
        "clients_in_timeout_table",
    ];
    await_that("the waits", || {
        names.map(|name| info_number(admin, name)) == [2, 3, 1, 1]
    });
    drop(clients);
    await_that("their end", || {
        names.map(|name| info_number(admin, name)) == [0; 4]
    });
}

#[test]
fn clients_that_exceed_the_query_buffer_limit_are_counted() {
    let trial = Trial::new(&["--client-query-buffer-limit", "1mb"]);
    let admin = &mut trial.connect();
    for (count, before) in [(1, ""), (2, "BLPOP a 0\r\n")] {
        let mut client = trial.connect();
        let request = format!("{before}*1\r\n$9000000\r\n{}", "x".repeat(2 << 20));
        // The server may close the connection first.
        let _sent = client.send(request.as_bytes());
        await_that(before, || {
            info_number(admin, "client_query_buffer_limit_disconnections") == count
        });
    }
}

#[test]
fn the_log_level_changes_at_once_and_is_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("settings").display().to_string();
    for text in ["loglevel warning\n", "loglevel = \"warning\"\n"] {
        std::fs::write(&path, text).unwrap();
        let trial = Trial::new(&["--config", &path]);
        let client = &mut trial.connect();
        for (word, is_logged, next) in [
            ("quince", false, "debug"),
            ("medlar", true, "notice"),
            ("damson", false, "nothing"),
        ] {
            say(
                client,
                &format!("EVAL redis.log(redis.LOG_DEBUG,'{word}') 0"),
            );
            assert_eq!(trial.server.output().contains(word), is_logged, "{word}");
            assert_eq!(say(client, &format!("CONFIG SET loglevel {next}")), "OK");
        }
        assert_eq!(say(client, "CONFIG REWRITE"), "OK");
        let rewritten = std::fs::read_to_string(&path).unwrap();
        assert!(
            rewritten.contains("nothing") && !rewritten.contains("warning"),
            "{rewritten}"
        );
    }
}

struct Exporter(Child);

impl Drop for Exporter {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn redis_exporter_scrapes_a_node() {
    let trial = Trial::new(&[]);
    let client = &mut trial.connect();
    converse(client, &[("SET k v", "OK"), ("GET k", "v")]);
    let address = SocketAddr::from(([127, 0, 0, 1], ports::cluster_port().unwrap()));
    let exporter = Command::new("prometheus-redis-exporter")
        .arg(format!("-redis.addr=redis://{}", trial.server.address()))
        .arg(format!("-web.listen-address={address}"))
        .arg("-include-system-metrics")
        .stderr(Stdio::null())
        .spawn();
    let Ok(_exporter) = exporter.map(Exporter) else {
        return skip("prometheus-redis-exporter is not installed");
    };
    await_that("the exporter", || TcpStream::connect(address).is_ok());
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
