//! When a directory has both an AOF and an RDB snapshot, the more recent is loaded.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use trilith_redis::archive::aof::{encode, names};
use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};

use crate::archive::files::{read_store, run_err, run_ok, to_str, write_aof};
use crate::archive::keys::now_ms;

const HOUR: Duration = Duration::from_secs(3600);

/// Creates a Redis data directory in which `a` is 1 in the AOF, and 2 in a snapshot taken an hour ago.
fn create_redis_dir(root: &Path, log: &[u8]) -> io::Result<()> {
    write_aof(root, log)?;
    let mut encoder = Encoder::new(EncodeOptions::default()).map_err(io::Error::other)?;
    let (mut out, seconds) = (Vec::new(), now_ms() / 1000 - 3600);
    let aux = [("ctime", seconds.to_string())];
    let aux = aux
        .each_ref()
        .map(|(name, value)| (*name, value.as_bytes()));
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
    run_ok(&["import", to_str(root), "--into", to_str(&into)]);
    Ok(read_store(&into)?
        .remove(b"a".as_slice())
        .unwrap_or_default()
        .0)
}

#[test]
fn a_snapshot_that_is_newer_than_the_log_is_loaded() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    create_redis_dir(root.path(), &encode_log(None))?;
    let increment = root
        .path()
        .join(names::DIRECTORY)
        .join(names::incremental(1));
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
    let error = run_err(&["import", to_str(root.path()), "--into", to_str(&into)]);
    assert!(error.contains("appendonly.aof.manifest"), "{error}");
    assert!(error.contains("dump.rdb"), "{error}");
    assert!(!into.exists());
    // A file that is specified explicitly is loaded.
    let dump = root.path().join("dump.rdb");
    run_ok(&["import", to_str(&dump), "--into", to_str(&into)]);
    Ok(())
}
