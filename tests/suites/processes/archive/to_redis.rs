//! Redis's programs read the output of Trilith's AOF encoder.

use std::io;

use trilith_store::random::Random;
use trilith_tests::redis::{RedisServer, version};

use crate::archive::files::{encode_aof, write_aof};
use crate::archive::in_memory;
use crate::archive::keys::{assert_same, random_pairs, read_all};
use crate::archive::redis_tools::{assert_valid_aof, stop};
use crate::support::TextExt;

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
    let output = assert_valid_aof(&[], &manifest)?;
    output.assert_contains(&["All AOF files and manifest are valid"]);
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
        println!("seed {seed}");
        assert_valid_aof(&[], &manifest)?;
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
        let (_, report) = in_memory::load(dir, None)?;
        let valid_len = report.torn().map_or(cut as u64, |(_, torn)| torn.offset);
        // Once truncated at the torn tail, the file is valid for both Redis and Trilith.
        write_aof(root.path(), &bytes[..valid_len as usize])?;
        println!("cut at {cut}");
        assert_valid_aof(&[], &manifest)?;
        assert_eq!(in_memory::load(dir, None)?.1.torn(), None);
    }
    Ok(())
}
