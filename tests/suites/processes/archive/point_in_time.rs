//! Point-in-time restore, compared with `redis-check-aof --truncate-to-timestamp`.

use std::fs;
use std::io;
use std::path::Path;

use trilith_redis::archive::aof::encode;
use trilith_store::random::Random;
use trilith_tests::redis::{RedisServer, version};

use crate::archive::files::{read_store, restore_until, write_aof};
use crate::archive::in_memory;
use crate::archive::keys::{assert_same, random_bytes, read_all};
use crate::archive::redis_tools::{assert_valid_aof, stop};
use crate::support::{CommandExt, cli, now_ms, to_str, tool};

const FIRST_SECOND: u64 = 1_700_000_000;

/// Generates an AOF that spans a few hundred seconds. Returns it with its last timestamp.
fn random_aof(random: &mut Random) -> (Vec<u8>, u64) {
    let mut out = Vec::new();
    let mut second = FIRST_SECOND;
    encode::timestamp(&mut out, second);
    let tomorrow_ms = now_ms() + 86_400_000;
    for _ in 0..3000 {
        if random.below(8) == 0 {
            second += 1 + random.below(3);
            encode::timestamp(&mut out, second);
        }
        let key = format!("key:{}", random.below(200));
        match random.below(300) {
            0 => encode::flush_all(&mut out),
            1..=60 => encode::del(&mut out, key.as_bytes()),
            61..=80 => {
                encode::command(&mut out, &["MULTI"]);
                encode::set(&mut out, key.as_bytes(), b"in a transaction", 0);
                encode::command(&mut out, &["APPEND", key.as_str(), "!"]);
                encode::command(&mut out, &["EXEC"]);
            }
            choice => {
                let deadline_ms = match choice % 2 {
                    0 => 0,
                    _ => tomorrow_ms + choice,
                };
                let value = random_bytes(random, 30);
                encode::set(&mut out, key.as_bytes(), &value, deadline_ms);
            }
        }
    }
    (out, second)
}

fn aof_dir(manifest: &Path) -> &Path {
    manifest.parent().unwrap_or(manifest)
}

#[test]
fn restore_and_redis_check_aof_truncate_at_the_same_offsets() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let mut random = Random::new(17);
    let (bytes, last) = random_aof(&mut random);
    let root = tempfile::tempdir()?;
    let manifest = write_aof(root.path(), &bytes)?;
    for _ in 0..100 {
        let second = FIRST_SECOND + random.below(last - FIRST_SECOND + 1);
        let (restored, report) = in_memory::load(aof_dir(&manifest), Some(second))?;
        let redis_dir = tempfile::tempdir()?;
        let redis_manifest = write_aof(redis_dir.path(), &bytes)?;
        let time = second.to_string();
        assert_valid_aof(&["--truncate-to-timestamp", &time], &redis_manifest)?;
        let truncated = aof_dir(&redis_manifest);
        let length = fs::metadata(truncated.join("appendonly.aof.1.incr.aof"))?.len();
        let cutoff = report.files[0].cutoff.unwrap_or(bytes.len() as u64);
        assert_eq!(cutoff, length, "second {second}");
        assert_same(&in_memory::load(truncated, None)?.0, &restored);
    }
    Ok(())
}

#[test]
fn a_restored_directory_matches_redis_after_truncation() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let mut random = Random::new(23);
    let (bytes, last) = random_aof(&mut random);
    let root = tempfile::tempdir()?;
    let from = root.path().join("from");
    write_aof(&from, &bytes)?;
    for round in 0..4 {
        let second = FIRST_SECOND + random.below(last - FIRST_SECOND + 1);
        let into = root.path().join(format!("into-{round}"));
        let time = second.to_string();
        restore_until(&from, &into, &time).succeeds();
        let redis_dir = tempfile::tempdir()?;
        let manifest = write_aof(redis_dir.path(), &bytes)?;
        assert_valid_aof(&["--truncate-to-timestamp", &time], &manifest)?;
        let redis = RedisServer::start(redis_dir.path(), &["--appendonly", "yes"])?;
        let expected = read_all(&mut redis.connect()?)?;
        stop(&redis)?;
        assert_same(&read_store(&into)?, &expected);
    }
    Ok(())
}

#[test]
fn uncovered_times_are_rejected_and_the_covered_span_is_reported() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let mut random = Random::new(29);
    let (bytes, last) = random_aof(&mut random);
    let root = tempfile::tempdir()?;
    let from = root.path().join("from");
    let into = root.path().join("into");
    write_aof(&from, &bytes)?;
    for second in [FIRST_SECOND - 1, last + 1, 0] {
        let mut restore = restore_until(&from, &into, &second.to_string());
        restore.fails_with(&["the archive covers 2023-11-14T22:13:20Z to "]);
        assert!(!into.exists());
    }
    let mut restore = restore_until(&from, &into, "2023-11-14T22:13:20Z");
    let covered = serde_json::json!([{ "from": FIRST_SECOND, "to": last }]);
    assert_eq!(restore.arg("--json").json()["covered"], covered);
    cli::restore(&from, &into).fails_with(&["already exists"]);
    Ok(())
}

#[test]
fn the_tools_warn_of_an_archive_that_ends_in_the_future() -> io::Result<()> {
    for (ahead, warns) in [(5, false), (86_400, true)] {
        let mut log = Vec::new();
        for second in [FIRST_SECOND, now_ms() / 1000 + ahead] {
            encode::timestamp(&mut log, second);
            encode::set(&mut log, b"key", b"value", 0);
        }
        let root = tempfile::tempdir()?;
        let manifest = write_aof(root.path(), &log)?;
        let into = root.path().join("restored");
        let check = tool(&["check-archive", to_str(&manifest)]);
        let restore = restore_until(&manifest, &into, &FIRST_SECOND.to_string());
        for mut command in [check, restore] {
            let output = command.run();
            let errors = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{errors}");
            assert_eq!(errors.contains("ends in the future"), warns, "{command:?}");
        }
    }
    Ok(())
}
