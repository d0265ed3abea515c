//! Selecting a node's mode, persisting it, and the log messages about it.

use std::fs;

use trilith_tests::Server;

use super::*;
use crate::support::{TextExt, is_error, start_error};

#[test]
fn a_mode_that_contradicts_the_store_or_the_cluster_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let [data, other] = ["data", "other"].map(|name| directory.path().join(name));
    let assert_rejected = |options: ServerOptions, data: &Path| {
        start_error(&options.arguments(["--mode", "cluster"]), data);
        let log = fs::read_to_string(data.with_extension("server.log")).unwrap();
        log.assert_contains(&["is in standalone mode", "restore --mode cluster"]);
    };
    let server = standalone().start(&data).unwrap();
    server.connect().unwrap().execute("SET foo 1");
    let join = ["--join", &server.address().to_string()];
    let joining = ServerOptions::default().arguments(join);
    assert_rejected(joining, &other);
    server.kill().unwrap();
    // The mode is recorded in the store too, not only in the cluster map.
    let _ = fs::remove_file(data.join("cluster.json"));
    assert_rejected(ServerOptions::default(), &data);
    let server = Server::start(&data).unwrap();
    let value = server.connect().unwrap().execute("GET foo");
    assert_eq!(value, Reply::bulk("1"));
    assert!(server.output().contains("mode     standalone"));
}

#[test]
fn a_redis_conf_selects_the_mode_of_a_new_store_only() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    fs::write(&file, "cluster-enabled no\n").unwrap();
    let old = Server::start(&directory.path().join("old")).unwrap();
    old.kill().unwrap();
    for (name, mode) in [("old", "cluster"), ("new", "standalone")] {
        let options = ServerOptions::default().arguments(["--config", file.to_str().unwrap()]);
        let server = options.start(&directory.path().join(name)).unwrap();
        assert_eq!(mode_of(&mut server.connect().unwrap()), mode);
    }
}

#[test]
fn cluster_mode_suggests_standalone_mode_on_a_join_and_the_first_crossslot() {
    let cluster = TempCluster::start(ClusterOptions::default().nodes(2));
    let client = &mut cluster.connect(1).unwrap();
    for _ in 0..2 {
        assert!(is_error(&client.execute("RENAME foo bar")));
    }
    let log = cluster.output(1);
    for line in [
        "several nodes and is in cluster mode",
        "rejects with CROSSSLOT",
    ] {
        assert_eq!(log.matches(line).count(), 1, "{log}");
    }
}
