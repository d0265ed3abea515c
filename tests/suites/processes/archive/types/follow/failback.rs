//! Trilith as a replication source: for a fallback replica during a migration, and for `trilith follow`.

use super::super::replicas::{
    assert_replicated, mode_options, replicate, small_node_options, standalone_cluster, under_load,
    write_mib,
};
use super::*;

/// Migrates from `oracle` to Trilith under load while Redis replicates from Trilith, and then keeps writing to Trilith.
fn round_trip(oracle: Oracle, mode: &str) -> io::Result<()> {
    if !oracle.is_installed() || !Oracle::Redis.is_installed() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = mode_options(mode).start(&root.path().join("node"))?;
    let fallback = Oracle::Redis.start(root.path(), NO_ARGS)?;
    let migration = Migration::from_oracle(oracle, server.address())?;
    fill(&mut migration.redis.connect()?)?;
    workload::write_large_newer(&mut migration.redis.connect()?)?;
    migration.under_load(&[], || {
        let mut follower = migration.follow("following")?;
        replicate(&fallback, server.address())?;
        follower.await_phase("following");
        migration.take_over(&[]).map(drop)
    })?;
    let mut client = server.connect()?;
    assert_replicated(&fallback, &mut client)?;
    migration.assert_migrated(contents(&mut fallback.connect()?)?)?;
    workload::write_newer(&mut client, &mut Random::new(9), 300)?;
    write(&mut client, &mut Random::new(9), 1000)?;
    assert_replicated(&fallback, &mut client)?;
    client.await_info("sync_full", "1")?;
    // Valkey needs a snapshot in its own dialect.
    let original = oracle.start(&create_dir(root.path(), "home")?, NO_ARGS)?;
    replicate(&original, server.address())?;
    workload::write_newer(&mut client, &mut Random::new(10), 300)?;
    assert_replicated(&original, &mut client)
}

#[test]
fn data_moves_from_redis_through_trilith_to_redis() -> io::Result<()> {
    round_trip(Oracle::Redis, "standalone")
}

#[test]
fn data_moves_from_valkey_through_trilith_to_redis() -> io::Result<()> {
    round_trip(Oracle::Valkey, "cluster")
}

/// Migrates `source` to a new node in `mode`, while clients write through the node `entry`.
fn change_mode(root: &Path, source: SocketAddr, entry: SocketAddr, mode: &str) -> io::Result<()> {
    let target = mode_options(mode).start(&root.join("target"))?;
    let (mut client, mut blocked) = (Client::connect(entry)?, Client::connect(entry)?);
    fill(&mut client)?;
    blocked.send(b"BLPOP nothing 0\r\n")?;
    let command = || follow_command(source, target.address(), root);
    let count = under_load(Client::connect(entry)?, || {
        let mut follower = Follower::start(command(), "following")?;
        Client::connect(source)?.run_all("CLIENT KILL TYPE replica")?;
        for phase in ["copying", "following", "following"] {
            follower.await_phase(phase);
        }
        command().arg("--take-over").succeeds();
        Ok(())
    })?;
    let found = strip_unreplicated(contents(&mut target.connect()?)?);
    let expected = strip_unreplicated(contents(&mut client)?);
    assert_same(&found, &expected, "the takeover");
    assert_eq!(found[&(9, "count".into())][1], count.to_string());
    assert_has_library(&mut target.connect()?)?;
    assert!(matches!(blocked.receive()?, Reply::Error(reason) if reason.starts_with("NOREPLICAS")));
    client.run_all("MULTI; SET late 1")?;
    for line in [
        "EXEC",
        "SET late 1",
        "FLUSHALL",
        "FUNCTION FLUSH",
        "EVAL redis.call('incr','late') 0",
    ] {
        assert_rejected(&mut client, line, "NOREPLICAS")?;
    }
    Client::connect(source)?.run_all("RING FENCE OFF")?;
    client.run_all("SET late 1")
}

#[test]
fn a_standalone_cluster_moves_into_cluster_mode() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (cluster, follower) = standalone_cluster(root.path())?;
    let (source, entry) = (cluster.address(follower), cluster.address(2));
    change_mode(root.path(), source, entry, "cluster")
}

#[test]
fn a_single_node_in_cluster_mode_moves_into_standalone_mode() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = mode_options("cluster").start(&root.path().join("source"))?;
    let address = source.address();
    change_mode(root.path(), address, address, "standalone")
}

#[test]
fn a_new_value_larger_than_the_source_memory_is_replicated() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let source = small_node_options().start(&root.path().join("source"))?;
    let target = options().start(&root.path().join("target"))?;
    let mut client = source.connect()?;
    write_mib(&mut client, "RPUSH", "list", 36)?;
    let command = || follow_command(source.address(), target.address(), root.path());
    let _follower = Follower::start(command(), "following")?;
    client.run_all("COPY list copy; DEL list")?;
    command().arg("--take-over").succeeds();
    let length = target.connect()?.execute("LLEN copy");
    assert_eq!(length, client.execute("LLEN copy"));
    Ok(())
}
