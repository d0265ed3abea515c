//! Failovers, abandoned takeovers, and sources that are full or cannot be fenced.

use trilith_tests::Server;
use trilith_tests::cluster::poll_for;
use trilith_tests::process::signal;

use super::*;
use crate::support::wait_until;

/// Runs a test with an empty Redis source and a single node as the target.
fn with_node(
    settings: &[&str],
    test: impl FnOnce(&Migration, &Server, &mut Client) -> io::Result<()>,
) -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let migration = Migration::empty(server.address(), settings)?;
    test(&migration, &server, &mut migration.redis.connect()?)
}

fn is_writable(source: &mut Client) -> io::Result<bool> {
    Ok(source.call(&["DEL", "absent"])? == Reply::Integer(0))
}

fn await_writable(source: &mut Client) -> io::Result<()> {
    poll_for("a source that accepts writes", TIMEOUT, || {
        is_writable(source).ok()?.then_some(())
    })
}

fn assert_equal(source: &mut Client, server: &Server) -> io::Result<()> {
    assert_eq!(contents(&mut server.connect()?)?, contents(source)?);
    Ok(())
}

fn save(source: &mut Client) -> io::Result<()> {
    source.await_info("rdb_bgsave_in_progress", "0")?;
    source.run_all("SAVE")
}

#[test]
fn a_flush_during_a_failover_reaches_every_range() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let topology = ClusterOptions::default().concurrent_moves(64);
    let mut cluster = topology.server(options()).start(root.path())?;
    cluster.await_converged(TIMEOUT)?;
    let migration = Migration::empty(cluster.address(0), NO_ARGS)?;
    let mut source = migration.redis.connect()?;
    let keys: Vec<String> = (0..200).map(|key| key.to_string()).collect();
    let sets = Vec::from_iter(keys.iter().map(|key| vec!["SET", key, "old"]));
    source.pipeline(&sets)?;
    let _follower = migration.follow("following")?;
    cluster.kill(2)?;
    source.run_all("FLUSHDB")?;
    migration.take_over(&[])?;
    let exists = [vec!["EXISTS".to_owned()], keys].concat();
    assert_eq!(cluster.connect(0)?.call(&exists)?, Reply::Integer(0));
    Ok(())
}

#[test]
fn a_takeover_request_is_cancelled_when_its_process_exits() -> io::Result<()> {
    with_node(NO_ARGS, |migration, server, source| {
        let mut follower = migration.follow("following")?;
        server.signal("STOP")?;
        source.run_all("SET a 1")?;
        drop(migration.follow_with(&["--take-over"], "requested")?);
        server.signal("CONT")?;
        await_writable(source)?;
        // The follower checks for a takeover request after each lag measurement.
        for _ in 0..2 {
            source.run_all("INCR a; WAIT 1 60000")?;
            follower.await_phase("following");
        }
        assert!(is_writable(source)?);
        Ok(())
    })
}

#[test]
fn a_takeover_that_is_abandoned_lifts_its_fence() -> io::Result<()> {
    with_node(NO_ARGS, |migration, server, source| {
        for victim in ["requester", "follower", "TERM", "HUP"] {
            if victim == "HUP" && !handles_hangup() {
                continue;
            }
            let mut follower = migration.follow("following")?;
            // The takeover counts the target's keys, so it blocks after fencing the source.
            server.signal("STOP")?;
            let mut requester = migration.follow_with(&["--take-over"], "requested")?;
            follower.await_phase("fenced");
            assert!(!is_writable(source)?, "{victim}");
            match victim {
                "requester" => requester.child().kill()?,
                "follower" => follower.child().kill()?,
                name => {
                    // Suspend the requester, so that only the follower can lift the fence.
                    signal(requester.child().id(), "STOP")?;
                    signal(follower.child().id(), name)?;
                }
            }
            await_writable(source)?;
            server.signal("CONT")?;
        }
        Ok(())
    })
}

/// Whether child processes handle SIGHUP. False under `nohup`, and on systems other than Linux.
fn handles_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 0))
}

#[test]
fn a_source_at_maxmemory_is_taken_over() -> io::Result<()> {
    with_node(NO_ARGS, |migration, server, source| {
        source.run_all("RPUSH a 1 2")?;
        let _follower = migration.follow("following")?;
        // A write between databases is always copied by DUMP.
        source.run_all("CONFIG SET maxmemory 1; MOVE a 1")?;
        let mut requester = migration.follow_with(&["--take-over"], "requested")?;
        let has_exited = || requester.child().try_wait().unwrap().is_some();
        wait_until("the takeover", TIMEOUT, has_exited);
        source.run_all("CONFIG SET maxmemory 0")?;
        assert_equal(source, server)
    })
}

#[test]
fn a_source_whose_scripts_bypass_the_fence_needs_stopped_writers() -> io::Result<()> {
    // With these renames, EVAL succeeds on a fenced source, as it does in Redis 6.2.6.
    let settings = split_args("--rename-command EVAL OTHER --rename-command TOUCH EVAL");
    with_node(&settings, |migration, _, source| {
        migration.assert_rejected(&[], "writes from scripts");
        assert!(is_writable(source)?);
        migration.take_over(&["--writers-stopped"]).map(drop)
    })
}

/// Follows a source up to `SET a 2`, and resumes after a failover. With `is_lost`, the new primary lacks a later write.
fn resume_after_failover(is_lost: bool) -> io::Result<()> {
    let settings = ["--repl-ping-replica-period", "3600"];
    with_node(&settings, |migration, server, source| {
        let follower = migration.follow("following")?;
        source.run_all("SET a 2; WAIT 1 60000")?;
        save(source)?;
        let state = migration.root.path().join("state/state.json");
        let read =
            || -> io::Result<serde_json::Value> { Ok(serde_json::from_slice(&fs::read(&state)?)?) };
        let offset = source.info_number("master_repl_offset");
        let position = poll_for("the snapshot's position", TIMEOUT, || {
            Some(read().ok()?["position"].clone()).filter(|position| position["offset"] == offset)
        })?;
        if is_lost {
            source.run_all("SET lost 1; WAIT 1 60000")?;
        }
        drop(follower);
        // A primary that starts from the snapshot continues its history under a new id, as a promoted replica does.
        let settings = ["--dir", to_str(migration.root.path())];
        let promoted = Migration::empty(server.address(), &settings)?;
        let mut saved = read()?;
        // Overwrite the saved position, because its lag behind the target depends on the machine's speed.
        saved["position"] = position;
        saved["source"] = promoted.redis.address().to_string().into();
        let directory = create_dir(promoted.root.path(), "state")?;
        fs::write(directory.join("state.json"), saved.to_string())?;
        let output = promoted.take_over(&["--allow-flush"])?;
        assert_eq!(output.contains("\"diverged\""), is_lost, "{output}");
        assert_eq!(output.contains("\"resumed\""), !is_lost, "{output}");
        assert_equal(&mut promoted.redis.connect()?, server)
    })
}

#[test]
fn a_promoted_replica_that_lacks_the_last_write_is_copied_again() -> io::Result<()> {
    resume_after_failover(true)
}

#[test]
fn a_promoted_replica_that_has_every_write_is_resumed() -> io::Result<()> {
    resume_after_failover(false)
}

/// Asserts that a command exits with the code for skipped data.
#[track_caller]
fn assert_incomplete(mut command: Command) {
    assert_eq!(command.run().status.code(), Some(3));
}

#[test]
fn a_skipped_key_causes_a_nonzero_exit_code() -> io::Result<()> {
    with_node(NO_ARGS, |migration, server, source| {
        let set_long = format!("SET {} 1", "k".repeat(70_000));
        let mut follower = migration.follow("following")?;
        source.run_all(&set_long)?;
        assert_eq!(follower.child().wait()?.code(), Some(1));
        migration.assert_rejected(&[], "key of more than");
        assert!(is_writable(source)?);
        assert_incomplete(migration.command(&["--take-over", "--skip-unsupported"]));
        assert!(!is_writable(source)?);

        save(source)?;
        let rdb = migration.root.path().join("dump.rdb");
        assert_incomplete(cli::import_at(&rdb, server.address()));
        Ok(())
    })
}

fn load_library(client: &mut Client, name: &str, function: &str, result: u8) -> io::Result<()> {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{function}', function() return {result} end)"
    );
    let reply = client.call(&["FUNCTION", "LOAD", &code])?;
    assert_eq!(reply, Reply::bulk(name));
    Ok(())
}

#[test]
fn source_libraries_replace_target_libraries() -> io::Result<()> {
    for (extra_args, keeps_others) in [(&[][..], true), (&["--allow-flush"], false)] {
        with_node(NO_ARGS, |migration, server, source| {
            let mut target = server.connect()?;
            load_library(&mut target, "a", "f", 1)?;
            load_library(&mut target, "other", "g", 1)?;
            let _follower = migration.follow_with(extra_args, "following")?;
            load_library(source, "a", "f", 2)?;
            migration.take_over(&[])?;
            assert_eq!(target.call(&["FCALL", "f", "0"])?, Reply::Integer(2));
            let is_kept = target.execute("FCALL g 0") == Reply::Integer(1);
            assert_eq!(is_kept, keeps_others);
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn skipped_libraries_cause_a_nonzero_exit_code() -> io::Result<()> {
    let settings = ["--notify-keyspace-events", "EA"];
    with_node(&settings, |migration, server, source| {
        load_library(source, "a", "f", 1)?;
        save(source)?;
        source.run_all("ACL SETUSER default -function")?;
        migration.assert_rejected(&["--scan"], "function libraries");
        assert_incomplete(migration.command(&["--scan", "--take-over", "--skip-unsupported"]));

        load_library(&mut server.connect()?, "other", "f", 2)?;
        let rdb = migration.root.path().join("dump.rdb");
        assert_incomplete(cli::import_at(&rdb, server.address()));
        Ok(())
    })
}

#[test]
fn a_flush_is_detected_without_a_replication_stream() -> io::Result<()> {
    let settings = ["--notify-keyspace-events", "EA"];
    with_node(&settings, |migration, server, source| {
        source.run_all("MSET a 1 b 2")?;
        let mut target = server.connect()?;
        load_library(&mut target, "own", "f", 1)?;
        let _follower = migration.follow_with(&["--scan"], "following")?;
        source.run_all("FLUSHALL; SET c 3")?;
        migration.take_over(&[])?;
        // The second full copy keeps libraries that did not come from the source.
        assert_eq!(target.call(&["FCALL", "f", "0"])?, Reply::Integer(1));
        assert_equal(source, server)
    })
}

#[test]
fn an_earlier_takeover_is_not_reported_again() -> io::Result<()> {
    with_node(NO_ARGS, |migration, _, source| {
        migration.take_over(&[])?;
        source.run_all(
            "CONFIG SET min-replicas-to-write 0 repl-diskless-sync-delay 600; SET new 1",
        )?;
        let follower = migration.follow_with(&["--allow-flush"], "connected")?;
        let mut requester = migration.follow_with(&["--take-over"], "requested")?;
        drop(follower);
        assert_eq!(requester.child().wait()?.code(), Some(1));
        Ok(())
    })
}

#[test]
fn a_source_that_is_demoted_during_the_takeover_is_not_taken_over() -> io::Result<()> {
    with_node(NO_ARGS, |migration, server, source| {
        // This primary never replies, so the source keeps its data and its own replicas.
        let primary = std::net::TcpListener::bind("127.0.0.1:0")?;
        let mut follower = migration.follow("following")?;
        server.signal("STOP")?;
        let mut requester = migration.follow_with(&["--take-over"], "requested")?;
        follower.await_phase("fenced");
        let port = primary.local_addr()?.port();
        source.run_all(&format!("REPLICAOF 127.0.0.1 {port}"))?;
        server.signal("CONT")?;
        assert_eq!(requester.child().wait()?.code(), Some(1));
        source.run_all("REPLICAOF NO ONE")?;
        assert!(is_writable(source)?);
        Ok(())
    })
}
