//! WAIT with Redis replicas.

use trilith_tests::process::signal;

use super::*;

/// Starts a Redis replica of `primary`. Returns `None` if Redis is not installed.
fn start_replica(root: &Path, primary: SocketAddr) -> io::Result<Option<RedisServer>> {
    if version().is_none() {
        return Ok(None);
    }
    let replica = RedisServer::start(&create_dir(root, "replica")?, NO_ARGS)?;
    replicate(&replica, primary)?;
    Ok(Some(replica))
}

/// Asserts that after each kind of write, WAIT returns `count` only once the replica has applied the write.
fn assert_waits(client: &mut Client, replica: &RedisServer, count: i64) -> io::Result<()> {
    let mut reader = replica.connect()?;
    let writes = [
        "INCR n",
        "EVAL redis.call('incr','n') 1 n",
        "MULTI; INCR n; EXEC",
    ];
    for (number, write) in (1..=30).zip(writes.iter().cycle()) {
        client.run_all(write)?;
        let waited = client.execute(&format!("WAIT {count} 0"));
        assert_eq!(waited, Reply::Integer(count));
        assert_eq!(reader.execute("GET n"), Reply::bulk(number.to_string()));
    }
    Ok(())
}

#[test]
fn wait_counts_a_redis_replica_once_it_has_the_write() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = mode_options("cluster").start(&root.path().join("node"))?;
    let Some(replica) = start_replica(root.path(), server.address())? else {
        return Ok(());
    };
    let (mut client, mut other) = (server.connect()?, server.connect()?);
    assert_waits(&mut client, &replica, 1)?;
    // WAIT does not wait for replicas that do not exist.
    assert_eq!(client.call(&["WAIT", "5", "0"])?, Reply::Integer(1));

    signal(replica.pid(), "STOP")?;
    client.run_all("INCR n")?;
    assert_eq!(client.call(&["WAIT", "1", "100"])?, Reply::Integer(0));
    client.run_all("MULTI; WAIT 1 0; EXEC")?;
    thread::scope(|scope| {
        let waiting = scope.spawn(|| client.call(&["WAIT", "1", "0"]));
        other.await_info("blocked_clients", "1")?;
        signal(replica.pid(), "KILL")?;
        assert_eq!(waiting.join().unwrap()?, Reply::Integer(0));
        Ok(())
    })
}

#[test]
fn wait_at_a_follower_adds_its_redis_replica_to_the_quorum() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let (cluster, follower) = standalone_cluster(&create_dir(root.path(), "cluster")?)?;
    match start_replica(root.path(), cluster.address(follower))? {
        Some(replica) => assert_waits(&mut cluster.connect(follower)?, &replica, 2),
        None => Ok(()),
    }
}
