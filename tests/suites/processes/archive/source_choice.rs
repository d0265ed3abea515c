//! When a directory has both an AOF and an RDB snapshot, the more recent is loaded.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use trilith_redis::archive::aof::{encode, names};
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};

use crate::archive::files::{read_store, write_aof};
use crate::support::{CommandExt, cli, now_ms};

const HOUR: Duration = Duration::from_secs(3600);

/// Creates a Redis data directory in which `a` is 1 in the AOF, and 2 in a snapshot taken an hour ago.
fn create_redis_dir(root: &Path, log: &[u8]) -> io::Result<()> {
    write_aof(root, log)?;
    let mut encoder = Encoder::new(EncodeOptions::default()).map_err(io::Error::other)?;
    let (mut out, ctime) = (Vec::new(), (now_ms() / 1000 - 3600).to_string());
    let aux = [("ctime", ctime.as_bytes())];
    encoder.header(&mut out, &aux, KeyCounts::default());
    encoder.entry(&mut out, b"a", b"2", 0);
    encoder.end(&mut out);
    fs::write(root.join("dump.rdb"), out)
}

fn encode_log(seconds: Option<u64>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(seconds) = seconds {
        encode::timestamp(&mut out, seconds);
    }
    encode::set(&mut out, b"a", b"1", 0);
    out
}

fn imported_value(root: &Path) -> io::Result<Vec<u8>> {
    let into = root.join("into");
    cli::import(root, &into).succeeds();
    let pair = read_store(&into)?.remove(b"a".as_slice());
    Ok(pair.unwrap_or_default().0)
}

#[test]
fn a_snapshot_that_is_newer_than_the_log_is_loaded() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    create_redis_dir(root.path(), &encode_log(None))?;
    let aof_dir = root.path().join(names::DIRECTORY);
    let increment = aof_dir.join(names::incremental(1));
    let file = File::options().write(true).open(increment)?;
    file.set_modified(SystemTime::now() - 2 * HOUR)?;
    assert_eq!(imported_value(root.path())?, b"2");
    Ok(())
}

#[test]
fn a_log_with_timestamps_after_the_snapshot_is_loaded() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    create_redis_dir(root.path(), &encode_log(Some(now_ms() / 1000 - 60)))?;
    assert_eq!(imported_value(root.path())?, b"1");
    Ok(())
}

#[test]
fn ambiguous_file_times_give_an_error_that_names_both_files() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    create_redis_dir(root.path(), &encode_log(None))?;
    let into = root.path().join("into");
    cli::import(root.path(), &into).fails_with(&["appendonly.aof.manifest", "dump.rdb"]);
    assert!(!into.exists());
    // A file that is specified explicitly is loaded.
    let dump = root.path().join("dump.rdb");
    cli::import(&dump, &into).succeeds();
    Ok(())
}
