//! Failovers, abandoned takeovers, and sources that are full or cannot be fenced.

use trilith_tests::Server;
use trilith_tests::cluster::await_some;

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

fn send(client: &mut Client, lines: &str) -> io::Result<()> {
    for line in lines.split("; ") {
        let reply = client.call(&line.split(' ').collect::<Vec<_>>())?;
        assert!(!matches!(reply, Reply::Error(_)), "{line}: {reply:?}");
    }
    Ok(())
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
        for victim in ["asker", "follower", "follower, by a signal"] {
            let mut follower = moving.follow("following")?;
            // The takeover counts the target's keys, so it hangs behind the fence.
            server.signal("STOP")?;
            let mut asker = moving.follow_with(&["--take-over"], "requested")?;
            follower.await_phase("fenced");
            assert!(!is_writable(source)?, "{victim}");
            match victim {
                "asker" => asker.0.kill()?,
                "follower" => follower.0.kill()?,
                _ => {
                    // The asking process must not be the one that lifts it.
                    signal(&asker, "-STOP")?;
                    signal(&follower, "-TERM")?;
                }
            }
            await_writable(source)?;
            server.signal("CONT")?;
        }
        Ok(())
    })
}

fn signal(process: &Follower, name: &str) -> io::Result<()> {
    let pid = process.0.id().to_string();
    assert!(Command::new("kill").args([name, &pid]).status()?.success());
    Ok(())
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
            let offset: u64 = crate::live::info(source, "master_repl_offset")?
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
        let imported = crate::files::trilith(&["import", text(&rdb), "--at", &at]);
        assert_eq!(imported.status.code(), Some(3));
        Ok(())
    })
}
