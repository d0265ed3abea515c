//! SYNC and PSYNC, with Redis and Valkey as replicas and redis-cli as a client.

mod protocol;
mod wait;

use std::net::SocketAddr;
use std::process::Command;
use std::thread;
use std::time::Instant;

use trilith_tests::Cluster;
use trilith_tests::cluster::poll_for;
use trilith_tests::redis::Oracle;

use super::*;
use crate::support::is_error;

pub fn mode_options(mode: &str) -> ServerOptions {
    options().arguments(["--mode", mode])
}

/// Starts a three-node cluster in standalone mode. Returns it with the index of a follower.
pub fn standalone_cluster(root: &Path) -> io::Result<(Cluster, usize)> {
    let options = ClusterOptions::default().server(mode_options("standalone"));
    let cluster = options.start(root)?;
    cluster.await_converged(TIMEOUT)?;
    let follower = usize::from(cluster.ranges(0)?[0]["role"] == "master");
    Ok((cluster, follower))
}

/// Writes values of every type, and a function library.
pub fn fill(client: &mut Client) -> io::Result<()> {
    write_large(client)?;
    write(client, &mut Random::new(7), 1000)?;
    client.call(&["FUNCTION", "LOAD", LIBRARY]).map(drop)
}

/// Makes a server a replica, and waits until it has loaded the snapshot.
pub fn replicate(replica: &RedisServer, primary: SocketAddr) -> io::Result<()> {
    let mut client = replica.connect()?;
    client.run_all(&format!("REPLICAOF {} {}", primary.ip(), primary.port()))?;
    client.await_info("master_link_status", "up")
}

fn exact_offset(primary: &mut Client) -> io::Result<String> {
    let Reply::Bulk(fields) = primary.call(&["REPLCONF", "POSITION"])? else {
        return Err(io::Error::other("no position"));
    };
    let fields = String::from_utf8_lossy(&fields);
    Ok(fields.rsplit(':').next().unwrap().trim().into())
}

/// Waits until the replica's offset equals the primary's, and compares their data.
pub fn assert_replicated(replica: &RedisServer, primary: &mut Client) -> io::Result<()> {
    let mut client = replica.connect()?;
    poll_for("equal offsets", TIMEOUT, || {
        (exact_offset(primary).ok()? == client.info("slave_repl_offset").ok()?).then_some(())
    })?;
    // If a replicated command fails, Redis only logs the failure and continues.
    replica.output().assert_lacks(&["CRITICAL"]);
    let found = strip_unreplicated(contents(&mut client)?);
    assert_same(
        &found,
        &strip_unreplicated(contents(primary)?),
        "the replica",
    );
    assert_has_library(&mut client)
}

/// Sleeps between the rounds of a workload. After five seconds the pauses grow, so that replicas catch up even on a slow
/// machine.
pub fn throttle(start: Instant) {
    thread::sleep((start.elapsed() / 1000).max(Duration::from_millis(5)));
}

/// Returns the options of a standalone node with a small memory budget.
pub fn small_node_options() -> ServerOptions {
    ServerOptions::default()
        .appendfsync("no")
        .arguments("--mode standalone --memory 32mb --appendonly no --wal-retention 0".split(' '))
}

/// Repeats a command with incompressible values that total `mib` MiB.
pub fn write_mib(client: &mut Client, command: &str, key: &str, mib: usize) -> io::Result<()> {
    let mut random = Random::new(1);
    let value = Vec::from_iter((0..1 << 14).flat_map(|_| random.next().to_le_bytes()));
    for _ in 0..8 * mib {
        let reply = client.call(&[command.as_bytes(), key.as_bytes(), &value])?;
        assert!(!is_error(&reply), "{reply:?}");
    }
    Ok(())
}

/// Runs `action` while a client writes values of all types. Returns the number of acknowledged increments of `count`.
pub fn under_load(
    mut client: Client,
    action: impl FnOnce() -> io::Result<()> + Send,
) -> io::Result<i64> {
    let (mut random, mut count) = (Random::new(8), 0);
    let start = Instant::now();
    thread::scope(|scope| {
        let action = scope.spawn(action);
        while !action.is_finished() {
            write(&mut client, &mut random, 20)?;
            // Only these commands write to this database, so a lost or duplicated write stays visible.
            let replies = client.pipeline(&[
                vec!["SELECT", "9"],
                vec!["RPUSH", "pushes", "one"],
                vec!["INCR", "count"],
                vec!["SELECT", "0"],
            ])?;
            count += i64::from(matches!(replies[2], Reply::Integer(_)));
            throttle(start);
        }
        action.join().expect("the action does not panic")?;
        Ok(count)
    })
}

/// Attaches each installed server as a replica under load. Then makes writes whose AOF commands cannot be sent to replicas
/// unchanged.
fn assert_serves_replicas(root: &Path, primary: SocketAddr) -> io::Result<()> {
    let mut replicas = Vec::new();
    if version().is_some() {
        replicas.push(RedisServer::start(&create_dir(root, "system")?, NO_ARGS)?);
    }
    for oracle in [Oracle::Redis, Oracle::Valkey] {
        if oracle.is_installed() {
            replicas.push(oracle.start(&create_dir(root, &format!("{oracle:?}"))?, NO_ARGS)?);
        }
    }
    let mut client = Client::connect(primary)?;
    fill(&mut client)?;
    under_load(Client::connect(primary)?, || {
        let mut replicas = replicas.iter();
        replicas.try_for_each(|replica| replicate(replica, primary))
    })?;
    let compare = |client: &mut Client| {
        let mut replicas = replicas.iter();
        replicas.try_for_each(|replica| assert_replicated(replica, client))
    };
    compare(&mut client)?;
    client.run_all("FLUSHALL; FUNCTION FLUSH")?;
    fill(&mut client)?;
    client.call(&["SET", "long", &"chunk".repeat(600_000)])?;
    client.run_all("MULTI; COPY long copy DB 3; APPEND long er; EXEC")?;
    client.run_all("DEBUG COLLECTION-LIMITS 0 64; SELECT 7; SUNIONSTORE union large:SADD")?;
    client.run_all("COPY large:ZADD zset; COPY large:XADD stream; DEL large:ZADD")?;
    compare(&mut client)?;
    assert_eq!(client.info("sync_full")?, replicas.len().to_string());
    for (number, replica) in replicas.iter().enumerate() {
        let port = replica.address().port();
        let listed = format!("ip=127.0.0.1,port={port},state=online,");
        assert!(client.info(&format!("slave{number}"))?.starts_with(&listed));
        let id = replica.connect()?.info("master_replid")?;
        assert_eq!(id, client.info("master_replid")?);
    }
    Ok(())
}

#[test]
fn a_single_node_in_cluster_mode_serves_replicas() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = mode_options("cluster").start(&root.path().join("node"))?;
    assert_serves_replicas(root.path(), server.address())
}

#[test]
fn a_node_without_an_aof_serves_replicas() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let options = mode_options("standalone").arguments(["--appendonly", "no"]);
    let server = options.start(&root.path().join("node"))?;
    assert_serves_replicas(root.path(), server.address())
}

#[test]
fn a_follower_in_standalone_mode_serves_replicas() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (cluster, follower) = standalone_cluster(root.path())?;
    assert_serves_replicas(root.path(), cluster.address(follower))
}

#[test]
#[cfg(unix)]
fn a_follower_that_installs_a_snapshot_forces_its_replica_to_resync() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let options = ClusterOptions::default().server(small_node_options());
    let cluster = options.start(root.path())?;
    cluster.await_converged(TIMEOUT)?;
    let follower = usize::from(cluster.ranges(0)?[0]["role"] == "master");
    let replica = RedisServer::start(root.path(), NO_ARGS)?;
    replicate(&replica, cluster.address(follower))?;
    cluster.pause(follower)?;
    let mut client = cluster.connect(2)?;
    write_mib(&mut client, "RPUSH", "filler", 40)?;
    fill(&mut client)?;
    write_mib(&mut client, "RPUSH", "filler", 40)?;
    client.run_all("DEL filler")?;
    cluster.resume(follower)?;
    poll_for("a second synchronization", TIMEOUT, || {
        (cluster.connect(follower).ok()?.info("sync_full").ok()? != "1").then_some(())
    })?;
    replica.connect()?.await_info("master_link_status", "up")?;
    assert_replicated(&replica, &mut cluster.connect(follower)?)
}

#[test]
fn redis_cli_downloads_the_keys_or_only_the_functions() -> io::Result<()> {
    if version().is_none() || !Oracle::Redis.is_installed() || !Oracle::Valkey.is_installed() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(&root.path().join("node"))?;
    fill(&mut server.connect()?)?;
    let expected = strip_unreplicated(contents(&mut server.connect()?)?);
    for program in [
        "redis-cli".into(),
        Oracle::Redis.program("redis-cli"),
        Oracle::Valkey.program("redis-cli"),
    ] {
        for option in ["--rdb", "--functions-rdb"] {
            let port = server.address().port().to_string();
            let mut cli = Command::new(&program);
            cli.args(["-p", &port, option]);
            let output = cli.arg(root.path().join("dump.rdb")).output()?;
            assert!(output.status.success(), "{output:?}");
            let redis = RedisServer::start(root.path(), NO_ARGS)?;
            assert_has_library(&mut redis.connect()?)?;
            let found = strip_unreplicated(contents(&mut redis.connect()?)?);
            match option {
                "--rdb" => assert_same(&found, &expected, "the download"),
                _ => assert!(found.is_empty()),
            }
        }
    }
    Ok(())
}

#[test]
fn waitaof_counts_only_replicas_that_are_known_to_have_fsynced() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (mut cluster, follower) = standalone_cluster(root.path())?;
    let mut client = cluster.connect(1 - follower)?;
    let counts = |counts: [i64; 2]| Reply::Array(counts.map(Reply::Integer).into());
    client.run_all("SET a 1")?;
    poll_for("two fsynced replicas", TIMEOUT, || {
        (client.call(&["WAITAOF", "1", "1", "0"]).ok()? == counts([1, 1])).then_some(())
    })?;
    cluster.kill(follower)?;
    cluster.kill(2)?;
    assert_eq!(client.call(&["WAITAOF", "1", "1", "100"])?, counts([0, 0]));
    let options = options().appendfsync("no");
    let single = options.start(&root.path().join("single"))?;
    let mut client = single.connect()?;
    let replies = client.pipeline(&[vec!["SET", "a", "1"], vec!["WAITAOF", "1", "0", "0"]])?;
    assert_eq!(replies[1], counts([1, 0]));
    for args in ["2 0 0", "1 -1 0", "1 0 -1", "x 0 0"] {
        assert_rejected(&mut client, &format!("WAITAOF {args}"), "ERR")?;
    }
    Ok(())
}
