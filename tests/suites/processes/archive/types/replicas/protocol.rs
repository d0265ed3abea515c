//! The replication stream at the protocol level, and the conditions that close it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use super::*;
use crate::support::wait_until;

const UNKNOWN_VERSION: &str = "replica of unknown version";

/// A minimal replica that uses SYNC and announces no capabilities.
struct SyncClient(BufReader<TcpStream>);

impl SyncClient {
    /// Sends `handshake`, which must have a one-line reply, and then SYNC. Also returns the snapshot's length.
    fn request(address: SocketAddr, handshake: &str) -> io::Result<(Self, u64)> {
        let mut socket = TcpStream::connect(address)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.write_all(format!("{handshake}\r\nSYNC\r\n").as_bytes())?;
        let mut this = Self(BufReader::new(socket));
        this.read_line()?;
        let bytes = this.read_length()?;
        Ok((this, bytes))
    }

    /// Like `request`, but also reads and discards the snapshot.
    fn attach(address: SocketAddr, handshake: &str) -> io::Result<Self> {
        let (mut this, bytes) = Self::request(address, handshake)?;
        io::copy(&mut this.0.by_ref().take(bytes), &mut io::sink())?;
        Ok(this)
    }

    fn read_line(&mut self) -> io::Result<String> {
        let mut lines = self.0.by_ref().lines();
        let line = lines.find(|line| !line.as_ref().is_ok_and(String::is_empty));
        line.ok_or(io::ErrorKind::UnexpectedEof)?
    }

    fn read_length(&mut self) -> io::Result<u64> {
        let line = self.read_line()?;
        line[1..].parse().map_err(|_| io::Error::other(line))
    }

    fn read_command(&mut self) -> io::Result<String> {
        let count = self.read_length()?;
        let args = (0..count).map(|_| self.read_length().and_then(|_| self.read_line()));
        Ok(args.collect::<io::Result<Vec<_>>>()?.join(" "))
    }

    /// Reads the next `count` commands other than PING.
    fn read_writes(&mut self, count: usize) -> io::Result<String> {
        let all = std::iter::repeat_with(|| self.read_command()).take(count + 10);
        let writes = all.filter(|command| !matches!(command.as_deref(), Ok("PING")));
        let writes: Vec<_> = writes.take(count).collect::<io::Result<_>>()?;
        Ok(writes.join("; "))
    }

    #[track_caller]
    fn assert_closed(mut self) {
        let error = self.read_writes(1).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }
}

#[test]
fn atomic_writes_arrive_as_transactions_and_expiry_as_deletes() -> io::Result<()> {
    for (mode, flush) in [("cluster", "DEL c"), ("standalone", "FLUSHDB")] {
        let root = tempfile::tempdir()?;
        let options = mode_options(mode).arguments(["--appendonly", "no"]);
        let server = options.start(root.path())?;
        let mut client = server.connect()?;
        let mut replica = SyncClient::attach(server.address(), "PING")?;
        // Key b has a lower slot than a, so cluster mode writes them in the same order as standalone mode.
        for (lines, expected) in [
            ("INCR a", "SET a 1"),
            ("MSET b 2 a 2", "MULTI; SET b 2; SET a 2; EXEC"),
            (
                "MULTI; INCR b; INCR a; EXEC",
                "MULTI; SET b 3; SET a 3; EXEC",
            ),
            (
                "EVAL redis.call('incr','b');redis.call('incr','a') 2 a b",
                "MULTI; SET b 4; SET a 4; EXEC",
            ),
            (
                "SELECT 2; SET c 1",
                "MULTI; SELECT 2; SET c 1; SELECT 0; EXEC",
            ),
            (
                "FLUSHDB; SELECT 0",
                &format!("MULTI; SELECT 2; {flush}; SELECT 0; EXEC"),
            ),
        ] {
            client.run_all(lines)?;
            assert_eq!(replica.read_writes(expected.split("; ").count())?, expected);
        }
        client.run_all("SET brief 1 PX 20")?;
        assert!(replica.read_writes(2)?.ends_with("; DEL brief"));
    }
    Ok(())
}

#[test]
fn an_idle_replica_is_listed_and_pinged() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = mode_options("cluster").start(root.path())?;
    let mut replica = SyncClient::attach(server.address(), "REPLCONF listening-port 7")?;
    let socket = replica.0.get_mut();
    socket.write_all(b"GET ignored\r\nREPLCONF ACK 5\r\n")?;
    assert_eq!(replica.read_command()?, "PING");
    let mut client = server.connect()?;
    let row = Reply::Array(["127.0.0.1", "7", "5"].map(Reply::bulk).into());
    let listed = Reply::Array(vec![row]);
    poll_for("the replica in ROLE", TIMEOUT, || {
        matches!(client.call(&["ROLE"]), Ok(Reply::Array(role)) if role[2] == listed).then_some(())
    })?;
    let killed = client.execute("CLIENT KILL TYPE replica");
    assert_eq!(killed, Reply::Integer(1));
    replica.assert_closed();
    assert_eq!(client.call(&["MODULE", "LIST"])?, Reply::Array(Vec::new()));
    let shard_id = client.execute("CLUSTER MYSHARDID");
    assert_eq!(shard_id, client.execute("CLUSTER MYID"));
    Ok(())
}

#[test]
fn replication_needs_valid_options_and_ends_when_permission_is_revoked() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let mut client = server.connect()?;
    for line in [
        "PSYNC ? x",
        "PSYNC a 1 FAILOVER",
        "REPLCONF capa",
        "REPLCONF unknown 1",
        "REPLCONF ip-address a,b",
        "REPLCONF listening-port 70000",
        "REPLCONF rdb-filter-only keys",
    ] {
        assert_rejected(&mut client, line, "ERR")?;
    }
    client.run_all("ACL SETUSER copy on >secret +sync")?;
    let replica = SyncClient::attach(server.address(), "AUTH copy secret")?;
    client.run_all("ACL SETUSER copy ~* +@all -@admin; SET private 1; AUTH copy secret")?;
    replica.assert_closed();
    assert_rejected(&mut client, "SYNC", "NOPERM")?;
    assert_rejected(&mut client, "PSYNC ? -1", "NOPERM")
}

#[test]
fn a_node_that_no_longer_has_all_writes_disconnects_its_replicas() -> io::Result<()> {
    for (mode, error) in [("cluster", "several nodes"), ("standalone", "NOMASTERLINK")] {
        let root = tempfile::tempdir()?;
        let topology = ClusterOptions::default().nodes(1).quorum(1, 1, 1);
        let mut cluster = topology.server(mode_options(mode)).start(root.path())?;
        let replica = SyncClient::attach(cluster.address(0), "PING")?;
        cluster.add()?;
        if mode == "standalone" {
            cluster.await_converged(TIMEOUT)?;
            let drain = format!("RING DRAIN {}", cluster.id(0));
            cluster.connect(0)?.run_all(&drain)?;
        }
        replica.assert_closed();
        assert_rejected(&mut cluster.connect(0)?, "PSYNC ? -1", error)?;
    }
    Ok(())
}

#[test]
fn a_replica_that_stalls_in_its_snapshot_is_dropped_while_writes_continue() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let options = options().arguments(["--appendonly", "no"]);
    let server = options.start(root.path())?;
    let mut client = server.connect()?;
    let setting = ["client-output-buffer-limit", "replica 8mb 0 0"];
    client.call(&[["CONFIG", "SET"], setting].concat())?;
    // More than the socket buffers can hold.
    write_mib(&mut client, "RPUSH", "list", 16)?;
    let (mut replica, bytes) = SyncClient::request(server.address(), "PING")?;
    write_mib(&mut client, "SET", "string", 9)?;
    client.await_info("client_output_buffer_limit_disconnections", "1")?;
    assert_eq!(client.info("connected_slaves")?, "0");
    assert!(io::copy(&mut replica.0, &mut io::sink())? < bytes);
    Ok(())
}

#[test]
fn a_field_ttl_for_a_replica_of_unknown_version_is_logged_once() -> io::Result<()> {
    for (handshake, warnings) in [("PING", 1), ("REPLCONF capa rdb-channel-repl", 0)] {
        let root = tempfile::tempdir()?;
        let server = mode_options("standalone").start(root.path())?;
        let mut replica = SyncClient::attach(server.address(), handshake)?;
        let mut client = server.connect()?;
        let count = || server.output().matches(UNKNOWN_VERSION).count();
        client.run_all("HSET h f v; PEXPIRE h 99000")?;
        replica.read_writes(2)?;
        assert_eq!(count(), 0);
        for _ in 0..3 {
            client.run_all("HSETEX h EX 99 FIELDS 1 f v")?;
            assert!(replica.read_writes(4)?.contains("HPEXPIREAT"));
        }
        wait_until("the warning", TIMEOUT, || count() >= warnings);
        assert_eq!(count(), warnings);
    }
    Ok(())
}

#[test]
fn a_field_ttl_in_the_snapshot_for_a_replica_of_unknown_version_is_logged() -> io::Result<()> {
    for (write, handshake, warnings) in [
        ("PING", "PING", 1),
        ("HPERSIST h FIELDS 1 f", "PING", 0),
        ("PING", "REPLCONF rdb-only 1", 0),
        ("PING", "REPLCONF capa rdb-channel-repl", 0),
    ] {
        let root = tempfile::tempdir()?;
        let server = mode_options("standalone").start(root.path())?;
        let mut client = server.connect()?;
        client.run_all("HSETEX h EX 99 FIELDS 1 f v")?;
        client.run_all(write)?;
        let _replica = SyncClient::attach(server.address(), handshake)?;
        // The log is in order, so this line follows any warning.
        client.run_all("DEBUG LOG attached")?;
        let output = || Some(server.output()).filter(|output| output.contains("attached"));
        let output = poll_for("the log", TIMEOUT, output)?;
        let count = output.matches(UNKNOWN_VERSION).count();
        assert_eq!(count, warnings, "{write}; {handshake}");
    }
    Ok(())
}
