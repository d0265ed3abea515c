//! Redis's programs read the output of Trilith's AOF encoder.

use std::io;

use trilith_store::random::Random;
use trilith_tests::redis::{RedisServer, version};

use crate::archive::files::{encode_aof, write_aof};
use crate::archive::keys::{assert_same, random_pairs, read_all};
use crate::archive::redis_tools::{check_aof, stop};

const KEYS: usize = 100_000;

#[test]
fn a_hundred_thousand_keys_are_checked_and_loaded_by_redis() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let root = tempfile::tempdir()?;
    let mut random = Random::new(11);
    let pairs = random_pairs(&mut random, KEYS);
    let manifest = write_aof(root.path(), &encode_aof(&mut random, &pairs))?;
    let check = check_aof(&[], &manifest)?;
    let output = String::from_utf8_lossy(&check.stdout);
    assert!(check.status.success(), "{output}");
    assert!(
        output.contains("All AOF files and manifest are valid"),
        "{output}"
    );
    let redis = RedisServer::start(root.path(), &["--appendonly", "yes"])?;
    assert_same(&read_all(&mut redis.connect()?)?, &pairs);
    stop(&redis)
}

#[test]
fn redis_check_aof_accepts_files_of_any_commands() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    for seed in 0..40 {
        let root = tempfile::tempdir()?;
        let mut random = Random::new(seed);
        let pairs = random_pairs(&mut random, 1 + seed as usize * 7);
        let manifest = write_aof(root.path(), &encode_aof(&mut random, &pairs))?;
        let check = check_aof(&[], &manifest)?;
        let output = String::from_utf8_lossy(&check.stdout);
        assert!(check.status.success(), "seed {seed}: {output}");
    }
    Ok(())
}

#[test]
fn truncating_a_torn_tail_leaves_a_file_that_redis_accepts() -> io::Result<()> {
    if version().is_none() {
        return Ok(());
    }
    let mut random = Random::new(3);
    let pairs = random_pairs(&mut random, 12);
    let bytes = encode_aof(&mut random, &pairs);
    let from = bytes.len().saturating_sub(700);
    for cut in (from..bytes.len()).step_by(13) {
        let root = tempfile::tempdir()?;
        let manifest = write_aof(root.path(), &bytes[..cut])?;
        let dir = manifest.parent().unwrap_or(root.path());
        let (_, report) = crate::archive::in_memory::load(dir, None)?;
        let valid_len = report.torn().map_or(cut as u64, |(_, torn)| torn.offset);
        // Once truncated at the torn tail, the file is valid for both Redis and Trilith.
        write_aof(root.path(), &bytes[..valid_len as usize])?;
        assert!(check_aof(&[], &manifest)?.status.success(), "cut at {cut}");
        assert_eq!(crate::archive::in_memory::load(dir, None)?.1.torn(), None);
    }
    Ok(())
}
