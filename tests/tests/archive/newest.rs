//! A log and a snapshot side by side: what has the newest state is loaded.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime};

use trilith::archive::aof::{encode, names};
use trilith::archive::rdb::{EncodeOptions, Encoder, KeyCounts};

use crate::archive::files::{fails, folder_of, served, succeeds, text};
use crate::archive::keys::now_ms;

const HOUR: Duration = Duration::from_secs(3600);

/// A folder as Redis leaves it: `a` is 1 in the log, and 2 in a snapshot of an hour ago.
fn folder(root: &Path, log: &[u8]) -> io::Result<()> {
    folder_of(root, log)?;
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

fn log(seconds: Option<u64>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(seconds) = seconds {
        encode::timestamp(&mut out, seconds);
    }
    encode::set(&mut out, b"a", b"1", 0);
    out
}

fn imported(root: &Path) -> io::Result<Vec<u8>> {
    let into = root.join("into");
    succeeds(&["import", text(root), "--into", text(&into)]);
    Ok(served(&into)?.remove(b"a".as_slice()).unwrap_or_default().0)
}

#[test]
fn a_snapshot_that_is_newer_than_the_log_is_loaded() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    folder(root.path(), &log(None))?;
    let increment = root
        .path()
        .join(names::DIRECTORY)
        .join(names::incremental(1));
    let file = File::options().write(true).open(increment)?;
    file.set_modified(SystemTime::now() - 2 * HOUR)?;
    assert_eq!(imported(root.path())?, b"2");
    Ok(())
}

#[test]
fn a_log_that_tells_of_later_times_than_the_snapshot_is_loaded() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    folder(root.path(), &log(Some(now_ms() / 1000 - 60)))?;
    assert_eq!(imported(root.path())?, b"1");
    Ok(())
}

#[test]
fn where_copying_has_changed_the_times_both_files_are_named() -> io::Result<()> {
    let root = tempfile::tempdir()?;
    folder(root.path(), &log(None))?;
    let into = root.path().join("into");
    let said = fails(&["import", text(root.path()), "--into", text(&into)]);
    assert!(said.contains("appendonly.aof.manifest"), "{said}");
    assert!(said.contains("dump.rdb"), "{said}");
    assert!(!into.exists());
    // One that is named is loaded.
    let dump = root.path().join("dump.rdb");
    succeeds(&["import", text(&dump), "--into", text(&into)]);
    Ok(())
}
