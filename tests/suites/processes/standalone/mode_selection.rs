//! Selecting a node's mode, persisting it, and the log messages about it.

use std::fs;

use trilith_tests::Server;

use super::*;

#[test]
fn a_mode_that_contradicts_the_store_or_the_cluster_is_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let (data, other) = (
        directory.path().join("data"),
        directory.path().join("other"),
    );
    let assert_rejected = |options: ServerOptions, data: &Path| {
        assert!(
            options
                .arguments(["--mode", "cluster"])
                .start(data)
                .is_err()
        );
        let log = fs::read_to_string(data.with_extension("server.log")).unwrap();
        assert!(
            log.contains("is in standalone mode") && log.contains("restore --mode cluster"),
            "{log}"
        );
    };
    let server = standalone().in_cluster().start(&data).unwrap();
    call(&mut server.connect().unwrap(), "SET foo 1");
    let joining = ServerOptions::default().in_cluster();
    assert_rejected(
        joining.arguments(["--join", &server.address().to_string()]),
        &other,
    );
    server.kill().unwrap();
    // The mode is recorded in the store too, not only in the cluster map.
    let _ = fs::remove_file(data.join("cluster.json"));
    assert_rejected(ServerOptions::default(), &data);
    let server = Server::start(&data).unwrap();
    assert_eq!(
        call(&mut server.connect().unwrap(), "GET foo"),
        Reply::bulk("1")
    );
    assert!(server.output().contains("mode     standalone"));
}

#[test]
fn a_redis_conf_selects_the_mode_of_a_new_store_only() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    fs::write(&file, "cluster-enabled no\n").unwrap();
    Server::start(&directory.path().join("old"))
        .unwrap()
        .kill()
        .unwrap();
    for (name, mode) in [("old", "cluster"), ("new", "standalone")] {
        let options = ServerOptions::default().arguments(["--config", file.to_str().unwrap()]);
        let server = options.start(&directory.path().join(name)).unwrap();
        assert_eq!(mode_of(&mut server.connect().unwrap()), mode);
    }
}

#[test]
fn cluster_mode_suggests_standalone_mode_on_a_join_and_the_first_crossslot() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = ClusterOptions::default()
        .nodes(2)
        .start(directory.path())
        .unwrap();
    let client = &mut cluster.connect(1).unwrap();
    for _ in 0..2 {
        assert!(matches!(call(client, "RENAME foo bar"), Reply::Error(_)));
    }
    let log = cluster.output(1);
    for line in [
        "several nodes and is in cluster mode",
        "rejects with CROSSSLOT",
    ] {
        assert_eq!(log.matches(line).count(), 1, "{log}");
    }
}
