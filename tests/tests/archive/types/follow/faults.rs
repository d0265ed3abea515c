//! Failovers, abandoned takeovers, and sources that are full or cannot be fenced.

use trilith_tests::Server;
use trilith_tests::cluster::await_some;
use trilith_tests::process::signal;

use super::*;

/// Runs a test with an empty source and a node as the target.
fn with_node(
    settings: &[&str],
    test: impl FnOnce(&Move, &Server, &mut Client) -> io::Result<()>,
) -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let server = options().start(root.path())?;
    let moving = Move::empty(server.address(), settings)?;
    test(&moving, &server, &mut moving.redis.connect()?)
}

fn is_writable(source: &mut Client) -> io::Result<bool> {
    Ok(source.call(&["DEL", "absent"])? == Reply::Integer(0))
}

fn await_writable(source: &mut Client) -> io::Result<()> {
    await_some("a source that accepts writes", LIMIT, || {
        is_writable(source).ok()?.then_some(())
    })
}

fn assert_equal(source: &mut Client, server: &Server) -> io::Result<()> {
    assert_eq!(contents(&mut server.connect()?)?, contents(source)?);
    Ok(())
}

fn save(source: &mut Client) -> io::Result<()> {
    await_info(source, "rdb_bgsave_in_progress", "0")?;
    send(source, "SAVE")
}

#[test]
fn a_flush_during_a_failover_reaches_every_range() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let shape = ClusterOptions::default()
        .moves_at_once(64)
        .server(options());
    let mut cluster = shape.start(root.path())?;
    cluster.await_settled(LIMIT)?;
    let moving = Move::empty(cluster.address(0), PLAIN)?;
    let mut source = moving.redis.connect()?;
    let keys: Vec<String> = (0..200).map(|key| key.to_string()).collect();
    source.pipeline(
        &keys
            .iter()
            .map(|key| vec!["SET", key, "old"])
            .collect::<Vec<_>>(),
    )?;
    let _follower = moving.follow("following")?;
    cluster.kill(2)?;
    send(&mut source, "FLUSHDB")?;
    moving.take_over(&[])?;
    let exists = [vec!["EXISTS".to_owned()], keys].concat();
    assert_eq!(cluster.connect(0)?.call(&exists)?, Reply::Integer(0));
    Ok(())
}

#[test]
fn a_request_ends_with_the_process_that_made_it() -> io::Result<()> {
    with_node(PLAIN, |moving, server, source| {
        let mut follower = moving.follow("following")?;
        server.signal("STOP")?;
        send(source, "SET a 1")?;
        drop(moving.follow_with(&["--take-over"], "requested")?);
        server.signal("CONT")?;
        await_writable(source)?;
        // The request is looked for after each measurement of the lag.
        for _ in 0..2 {
            send(source, "INCR a; WAIT 1 60000")?;
            follower.await_phase("following");
        }
        assert!(is_writable(source)?);
        Ok(())
    })
}

#[test]
fn a_takeover_that_is_abandoned_lifts_its_fence() -> io::Result<()> {
    with_node(PLAIN, |moving, server, source| {
        for victim in ["asker", "follower", "TERM", "HUP"] {
            if victim == "HUP" && !handles_hangup() {
                continue;
            }
            let mut follower = moving.follow("following")?;
            // The takeover counts the target's keys, so it hangs behind the fence.
            server.signal("STOP")?;
            let mut asker = moving.follow_with(&["--take-over"], "requested")?;
            follower.await_phase("fenced");
            assert!(!is_writable(source)?, "{victim}");
            match victim {
                "asker" => asker.0.kill()?,
                "follower" => follower.0.kill()?,
                name => {
                    // The asking process must not be the one that lifts it.
                    signal(asker.0.id(), "STOP")?;
                    signal(follower.0.id(), name)?;
                }
            }
            await_writable(source)?;
            server.signal("CONT")?;
        }
        Ok(())
    })
}

/// False under `nohup`, whose children ignore SIGHUP too, and on other systems than Linux.
fn handles_hangup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.is_some_and(|mask| u64::from_str_radix(mask.trim(), 16).is_ok_and(|mask| mask & 1 == 0))
}

#[test]
fn a_source_at_maxmemory_is_taken_over() -> io::Result<()> {
    with_node(PLAIN, |moving, server, source| {
        send(source, "RPUSH a 1 2")?;
        let _follower = moving.follow("following")?;
        // A write between databases is always copied by DUMP.
        send(source, "CONFIG SET maxmemory 1; MOVE a 1")?;
        let mut asker = moving.follow_with(&["--take-over"], "requested")?;
        await_some("the takeover", LIMIT, || asker.0.try_wait().transpose())??;
        send(source, "CONFIG SET maxmemory 0")?;
        assert_equal(source, server)
    })
}

#[test]
fn a_source_whose_scripts_pass_the_fence_needs_stopped_writers() -> io::Result<()> {
    // EVAL then succeeds behind the fence, as it does in Redis 6.2.6.
    let settings = [
        "--rename-command",
        "EVAL",
        "OTHER",
        "--rename-command",
        "TOUCH",
        "EVAL",
    ];
    with_node(&settings, |moving, _, source| {
        moving.assert_refused(&[], "writes from scripts");
        assert!(is_writable(source)?);
        moving.take_over(&["--writers-stopped"]).map(drop)
    })
}

/// Follows a source up to `SET a 2`, and resumes after a failover. With `is_lost`, the new primary lacks a later write.
fn resume_after_failover(is_lost: bool) -> io::Result<()> {
    with_node(
        &["--repl-ping-replica-period", "3600"],
        |moving, server, source| {
            let follower = moving.follow("following")?;
            send(source, "SET a 2; WAIT 1 60000")?;
            save(source)?;
            let state = moving.root.path().join("state/state.json");
            let read = || -> io::Result<serde_json::Value> {
                Ok(serde_json::from_slice(&fs::read(&state)?)?)
            };
            let offset: u64 = crate::archive::live::info(source, "master_repl_offset")?
                .parse()
                .expect("it is a number");
            let position = await_some("the snapshot's position", LIMIT, || {
                Some(read().ok()?["position"].clone())
                    .filter(|position| position["offset"] == offset)
            })?;
            if is_lost {
                send(source, "SET lost 1; WAIT 1 60000")?;
            }
            drop(follower);
            // A primary that starts from the snapshot continues its history under a new id, as a promoted replica does.
            let promoted = Move::empty(server.address(), &["--dir", text(moving.root.path())])?;
            let mut saved = read()?;
            // The saved position lags behind the target by a time that depends on the machine.
            saved["position"] = position;
            saved["source"] = promoted.redis.address().to_string().into();
            fs::write(
                folder(promoted.root.path(), "state")?.join("state.json"),
                saved.to_string(),
            )?;
            let said = promoted.take_over(&["--allow-flush"])?;
            assert_eq!(said.contains("\"diverged\""), is_lost, "{said}");
            assert_eq!(said.contains("\"resumed\""), !is_lost, "{said}");
            assert_equal(&mut promoted.redis.connect()?, server)
        },
    )
}

#[test]
fn a_promoted_replica_that_lacks_the_last_write_is_copied_again() -> io::Result<()> {
    resume_after_failover(true)
}

#[test]
fn a_promoted_replica_that_has_every_write_is_resumed() -> io::Result<()> {
    resume_after_failover(false)
}

#[test]
fn a_skipped_key_is_not_a_success() -> io::Result<()> {
    with_node(PLAIN, |moving, server, source| {
        let set_long = format!("SET {} 1", "k".repeat(70_000));
        let mut follower = moving.follow("following")?;
        send(source, &set_long)?;
        assert_eq!(follower.0.wait()?.code(), Some(1));
        moving.assert_refused(&[], "key of more than");
        assert!(is_writable(source)?);
        let allowed = moving
            .command(&["--take-over", "--skip-unsupported"])?
            .output()?;
        assert_eq!(allowed.status.code(), Some(3));
        assert!(!is_writable(source)?);

        save(source)?;
        let (rdb, at) = (
            moving.root.path().join("dump.rdb"),
            server.address().to_string(),
        );
        let imported = crate::archive::files::trilith(&["import", text(&rdb), "--at", &at]);
        assert_eq!(imported.status.code(), Some(3));
        Ok(())
    })
}

fn load_library(client: &mut Client, name: &str, function: &str, result: u8) -> io::Result<()> {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{function}', function() return {result} end)"
    );
    assert_eq!(
        client.call(&["FUNCTION", "LOAD", &code])?,
        Reply::bulk(name)
    );
    Ok(())
}

#[test]
fn libraries_at_the_target_give_way_to_those_of_the_source() -> io::Result<()> {
    for (more, keeps_others) in [(&[][..], true), (&["--allow-flush"], false)] {
        with_node(PLAIN, |moving, server, source| {
            let mut target = server.connect()?;
            load_library(&mut target, "a", "f", 1)?;
            load_library(&mut target, "other", "g", 1)?;
            let _follower = moving.follow_with(more, "following")?;
            load_library(source, "a", "f", 2)?;
            moving.take_over(&[])?;
            assert_eq!(target.call(&["FCALL", "f", "0"])?, Reply::Integer(2));
            assert_eq!(
                target.call(&["FCALL", "g", "0"])? == Reply::Integer(1),
                keeps_others
            );
            Ok(())
        })?;
    }
    Ok(())
}

#[test]
fn libraries_that_are_left_out_are_not_a_success() -> io::Result<()> {
    with_node(
        &["--notify-keyspace-events", "EA"],
        |moving, server, source| {
            load_library(source, "a", "f", 1)?;
            save(source)?;
            send(source, "ACL SETUSER default -function")?;
            moving.assert_refused(&["--scan"], "function libraries");
            let allowed = moving
                .command(&["--scan", "--take-over", "--skip-unsupported"])?
                .output()?;
            assert_eq!(allowed.status.code(), Some(3));

            load_library(&mut server.connect()?, "other", "f", 2)?;
            let (rdb, at) = (
                moving.root.path().join("dump.rdb"),
                server.address().to_string(),
            );
            let imported = crate::archive::files::trilith(&["import", text(&rdb), "--at", &at]);
            assert_eq!(imported.status.code(), Some(3));
            Ok(())
        },
    )
}

#[test]
fn a_flush_is_noticed_without_a_replication_stream() -> io::Result<()> {
    with_node(
        &["--notify-keyspace-events", "EA"],
        |moving, server, source| {
            send(source, "MSET a 1 b 2")?;
            let mut target = server.connect()?;
            load_library(&mut target, "own", "f", 1)?;
            let _follower = moving.follow_with(&["--scan"], "following")?;
            send(source, "FLUSHALL; SET c 3")?;
            moving.take_over(&[])?;
            // The second full copy spares what was not copied.
            assert_eq!(target.call(&["FCALL", "f", "0"])?, Reply::Integer(1));
            assert_equal(source, server)
        },
    )
}

#[test]
fn an_earlier_takeover_is_not_reported_again() -> io::Result<()> {
    with_node(PLAIN, |moving, _, source| {
        moving.take_over(&[])?;
        send(
            source,
            "CONFIG SET min-replicas-to-write 0 repl-diskless-sync-delay 600; SET new 1",
        )?;
        let follower = moving.follow_with(&["--allow-flush"], "connected")?;
        let mut asker = moving.follow_with(&["--take-over"], "requested")?;
        drop(follower);
        assert_eq!(asker.0.wait()?.code(), Some(1));
        Ok(())
    })
}

#[test]
fn a_source_that_is_demoted_during_the_takeover_is_not_taken_over() -> io::Result<()> {
    with_node(PLAIN, |moving, server, source| {
        // It never answers, so the source keeps its data and its own replicas.
        let primary = std::net::TcpListener::bind("127.0.0.1:0")?;
        let mut follower = moving.follow("following")?;
        server.signal("STOP")?;
        let mut asker = moving.follow_with(&["--take-over"], "requested")?;
        follower.await_phase("fenced");
        send(
            source,
            &format!("REPLICAOF 127.0.0.1 {}", primary.local_addr()?.port()),
        )?;
        server.signal("CONT")?;
        assert_eq!(asker.0.wait()?.code(), Some(1));
        send(source, "REPLICAOF NO ONE")?;
        assert!(is_writable(source)?);
        Ok(())
    })
}
