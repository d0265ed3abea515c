//! The archive of a running node: Redis's checkers accept it, and redis-server loads the same keys from it.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use trilith_store::random::Random;
use trilith_tests::cluster::poll_for;
use trilith_tests::redis::{RedisServer, version};
use trilith_tests::{Client, Reply, Server, ServerOptions};

use crate::archive::keys::{Pairs, assert_same, random_bytes, read_all};
use crate::archive::redis_tools::{assert_valid_aof, assert_valid_rdb, stop};
use crate::support::{ClientExt, copy_dir, now_ms, wait_until};

/// The size of the key space: small enough that many keys are overwritten, deleted or incremented.
const KEYS: u64 = 20_000;
/// Allows for tasks that run once a second, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn options() -> ServerOptions {
    ServerOptions::default().appendfsync("everysec")
}

/// Generates a random write command.
fn random_command(random: &mut Random) -> Vec<Vec<u8>> {
    let number = random.below(KEYS);
    let key = match number % 5 {
        // Some keys are binary.
        0 => [&number.to_le_bytes()[..], b"\r\n$3\r\n\0"].concat(),
        _ => format!("key:{number}").into_bytes(),
    };
    let value = match random.below(2_000) {
        0 => random_bytes(random, 300_000),
        _ => random_bytes(random, 60),
    };
    let arg = |arg: &str| arg.as_bytes().to_vec();
    match random.below(12) {
        0 => vec![arg("DEL"), key],
        1 => vec![arg("INCRBY"), [&b"count:"[..], &key].concat(), arg("7")],
        2 => vec![arg("APPEND"), key, b"+".to_vec()],
        // A few keys expire during the test.
        3 => vec![arg("SET"), key, value, arg("PX"), arg("700")],
        4 => vec![arg("SET"), key, value, arg("EX"), arg("86400")],
        5 => vec![arg("PERSIST"), key],
        6 => {
            let other = format!("key:{}", random.below(KEYS)).into_bytes();
            vec![arg("MSET"), key, value.clone(), other, value]
        }
        _ => vec![arg("SET"), key, value],
    }
}

/// Writes until `stop` is set or the connection fails.
fn run_writer(client: io::Result<Client>, seed: u64, stop: &AtomicBool) -> io::Result<()> {
    let (mut client, mut random) = (client?, Random::new(seed));
    while !stop.load(Relaxed) {
        let commands: Vec<_> = (0..64).map(|_| random_command(&mut random)).collect();
        for reply in client.pipeline(&commands)? {
            // As in Redis, a command may be rejected because of the key's current value.
            assert!(
                !matches!(reply, Reply::Error(ref error) if !error.starts_with("ERR value")),
                "{reply:?}"
            );
        }
    }
    Ok(())
}

/// Asserts that redis-check-aof and redis-check-rdb accept the archive.
fn check_files(archive: &Path) -> io::Result<()> {
    let manifest = archive.join("appendonlydir/appendonly.aof.manifest");
    assert_valid_aof(&[], &manifest)?;
    let dump = archive.join("dump.rdb");
    if dump.exists() {
        assert_valid_rdb(&dump)?;
    }
    Ok(())
}

/// Removes the keys that expire within a minute, so that two servers can be compared.
fn without_short_ttls(mut pairs: Pairs) -> Pairs {
    let cutoff_ms = now_ms() + 60_000;
    pairs.retain(|_, (_, deadline_ms)| *deadline_ms == 0 || *deadline_ms > cutoff_ms);
    pairs
}

/// Reads the long-lived keys of an archive through redis-server. It gets a copy, because it modifies the files.
fn read_via_redis(archive: &Path, appendonly: &str) -> io::Result<Pairs> {
    let root = tempfile::tempdir()?;
    copy_dir(archive, root.path())?;
    let redis = RedisServer::start(root.path(), &["--appendonly", appendonly])?;
    let pairs = read_all(&mut redis.connect()?)?;
    stop(&redis)?;
    Ok(without_short_ttls(pairs))
}

fn read_server(server: &Server) -> io::Result<Pairs> {
    Ok(without_short_ttls(read_all(&mut server.connect()?)?))
}

/// Runs a server under write load, with AOF rewrites and a snapshot, and then kills it.
fn kill_under_load(data: &Path, seed: u64) -> io::Result<()> {
    let server = options()
        .arguments(["--auto-aof-rewrite-min-size", "4mb"])
        .start(data)?;
    let stop = AtomicBool::new(false);
    let clients = [server.connect(), server.connect(), server.connect()];
    thread::scope(|scope| -> io::Result<()> {
        let stop = &stop;
        let writers: Vec<_> = (seed..)
            .zip(clients)
            .map(|(seed, client)| scope.spawn(move || run_writer(client, seed, stop)))
            .collect();
        let mut client = server.connect()?;
        client.await_info("aof_rewrite_in_progress", "0")?;
        thread::sleep(Duration::from_millis(1_500));
        // Retry: BGSAVE is rejected during the AOF rewrites that this load triggers.
        let started = Reply::Simple("Background saving started".into());
        poll_for("the start of a snapshot", TIMEOUT, || {
            let reply = client.call(&["BGSAVE"]).ok()?;
            (reply == started).then_some(())
        })?;
        client.await_info("rdb_bgsave_in_progress", "0")?;
        assert_eq!(client.info("rdb_last_bgsave_status")?, "ok");
        assert_eq!(client.info("aof_last_write_status")?, "ok");
        let _reply = client.call(&["BGREWRITEAOF"])?;
        thread::sleep(Duration::from_millis(seed * 137 % 700));
        server.kill()?;
        stop.store(true, Relaxed);
        for writer in writers {
            // The writers fail with a connection error.
            let _result = writer.join().expect("a client does not panic");
        }
        Ok(())
    })
}

#[test]
fn redis_has_the_same_keys_from_the_files_of_a_server_that_was_killed() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    for seed in 1..4 {
        let root = tempfile::tempdir()?;
        let data = root.path().join("data");
        let archive = data.join("archive");
        kill_under_load(&data, seed * 1000)?;
        // Redis loads the files as the kill left them, ignoring a torn tail.
        let dump = read_via_redis(&archive, "no")?;
        assert!(dump.len() > 1000, "{}", dump.len());
        let torn = read_via_redis(&archive, "yes")?;
        assert!(torn.len() > 1000, "{}", torn.len());

        let server = options().start(&data)?;
        let mut client = server.connect()?;
        client.await_info("aof_buffer_length", "0")?;
        client.assert_ok("SAVE");
        let expected = read_server(&server)?;
        assert!(server.shutdown(TIMEOUT)?.success());
        check_files(&archive)?;
        assert_same(&read_via_redis(&archive, "yes")?, &expected);
        assert_same(&read_via_redis(&archive, "no")?, &expected);
        // After another restart, the server has the same keys too.
        let server = options().start(&data)?;
        assert_eq!(server.connect()?.info("aof_gap_since")?, "0");
        assert_same(&read_server(&server)?, &expected);
    }
    Ok(())
}

#[test]
fn flushall_and_expiry_are_recorded_in_the_aof() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let server = options().start(&data)?;
    let mut client = server.connect()?;
    for n in 0..1000 {
        client.call(&["SET".to_owned(), format!("before {n}"), "v".into()])?;
    }
    client.assert_ok("FLUSHALL");
    client.call(&["SET", "soon", "gone", "PX", "300"])?;
    client.call(&["SET", "after", "stays"])?;
    wait_until("the key's expiry", TIMEOUT, || {
        client.query("DBSIZE") == "1"
    });
    assert!(server.shutdown(TIMEOUT)?.success());
    let archive = data.join("archive");
    check_files(&archive)?;
    let dir = archive.join("appendonlydir");
    let mut log = Vec::new();
    for entry in fs::read_dir(&dir)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(".incr.aof") {
            log.extend(fs::read(path)?);
        }
    }
    let log = log.escape_ascii().to_string();
    assert_eq!(log.matches("FLUSHALL").count(), 1);
    assert_eq!(log.matches("DEL").count(), 1, "the key that has expired");
    let expected: Pairs = [(b"after".to_vec(), (b"stays".to_vec(), 0))].into();
    assert_same(&read_via_redis(&archive, "yes")?, &expected);
    Ok(())
}

#[test]
fn persistence_commands_reply_as_in_redis() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    let data = root.path().join("data");
    let server = options().start(&data)?;
    let mut client = server.connect()?;
    client.call(&["SET", "k", "v"])?;
    client.await_info("aof_rewrite_in_progress", "0")?;
    let before = now_ms() / 1000;
    client.assert_ok("SAVE");
    let Reply::Integer(saved) = client.call(&["LASTSAVE"])? else {
        panic!("LASTSAVE has no number");
    };
    assert!(saved.unsigned_abs() >= before && saved.unsigned_abs() <= now_ms() / 1000);
    assert_eq!(client.info("rdb_changes_since_last_save")?, "0");
    let simple = |text: &str| Reply::Simple(text.into());
    let started = simple("Background saving started");
    assert_eq!(client.execute("BGSAVE"), started);
    client.await_info("rdb_bgsave_in_progress", "0")?;
    let rejected = Reply::Error("ERR syntax error".into());
    assert_eq!(client.execute("BGSAVE often"), rejected);
    let started = simple("Background append only file rewriting started");
    assert_eq!(client.execute("BGREWRITEAOF"), started);
    client.await_info("aof_rewrite_in_progress", "0")?;
    assert_eq!(client.info("aof_enabled")?, "1");
    assert!(data.join("archive/dump.rdb").exists());
    assert!(server.shutdown(TIMEOUT)?.success());

    // Disable the AOF and snapshots. Also disable warm restart, whose hot-key list would be the directory's only file.
    let off = root.path().join("off");
    let server = options()
        .arguments(["--appendonly", "no", "--save", ""])
        .arguments(["--warm-restart", "0"])
        .start(&off)?;
    let mut client = server.connect()?;
    client.call(&["SET", "k", "v"])?;
    assert_eq!(client.info("aof_enabled")?, "0");
    assert!(matches!(client.call(&["BGREWRITEAOF"])?, Reply::Error(_)));
    assert!(server.shutdown(TIMEOUT)?.success());
    assert!(!off.join("archive").exists());
    Ok(())
}
