//! Compatibility tests with embedded stores written by released versions, in `tests/fixtures/VERSION/embedded/`. Each must
//! open with all of its data. A newer format must be rejected with an error that names the file.
//!
//! `cargo test -p trilith-server --test embedded fixtures -- --ignored` writes this version's fixture. It is never
//! rewritten once the version is released.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use FileKind::{Manifest, Segment, Table, Values};
use Operation::{Compact, Delete, DeleteRange, Flush, Put};
use trilith::{Batch, ErrorKind, Options, Range, Result};
use trilith_server::{Store, open_with};

type Contents = BTreeMap<Vec<u8>, Vec<u8>>;

/// 1 January 2200, when the fixture's keys with a TTL expire.
const FAR_FUTURE_MS: u64 = 7_258_118_400_000;

fn options() -> Options {
    Options {
        memory_bytes: 4 << 20,
        memtable_bytes: Some(256 << 10),
        segment_bytes: 1 << 20,
        large_value_bytes: 1024,
        ..Options::default()
    }
}

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures")
}

fn key(i: u32) -> Vec<u8> {
    format!("key:{i:05}").into_bytes()
}

enum Operation {
    Put(Vec<u8>, Vec<u8>, u64),
    Delete(Vec<u8>),
    DeleteRange(Vec<u8>, Vec<u8>),
    Flush,
    Compact,
}

/// Returns the fixture's workload. It leaves tables on two levels with range deletes, value files, and unflushed WAL
/// records.
fn workload() -> Vec<Operation> {
    let mut operations = Vec::new();
    for i in 0..700 {
        let deadline_ms = if i % 10 == 3 { FAR_FUTURE_MS } else { 0 };
        let value = format!("first value of {i}").into_bytes();
        operations.push(Put(key(i), value, deadline_ms));
    }
    for i in (0..700).step_by(250) {
        operations.push(Put(key(i), vec![i as u8; 3000], 0));
    }
    operations.push(DeleteRange(key(100), key(150)));
    operations.push(Compact);
    for i in (0..700).step_by(7) {
        operations.push(Put(key(i), format!("second value of {i}").into_bytes(), 0));
    }
    operations.push(DeleteRange(key(300), key(310)));
    operations.push(Delete(key(666)));
    operations.push(Put(b"large".to_vec(), vec![7; 2000], 0));
    operations.push(Flush);
    for i in (0..700).step_by(50) {
        operations.push(Put(key(i), format!("third value of {i}").into_bytes(), 0));
    }
    operations.push(DeleteRange(key(600), key(605)));
    operations.push(Delete(key(1)));
    operations
}

fn run_workload(store: &Store) -> Result<()> {
    for operation in workload() {
        match operation {
            Put(key, value, 0) => store.put(&key, &value)?,
            Put(key, value, deadline_ms) => {
                let mut batch = Batch::new();
                batch.put_until(&key, &value, deadline_ms);
                store.write(batch)?;
            }
            Delete(key) => store.delete(&key)?,
            DeleteRange(start, end) => store.delete_range(&start, Some(&end))?,
            Flush => store.flush()?,
            Compact => store.compact()?,
        }
    }
    Ok(())
}

/// Returns the contents that the workload must produce.
fn expected() -> Contents {
    let mut contents = Contents::new();
    for operation in workload() {
        match operation {
            Put(key, value, _) => drop(contents.insert(key, value)),
            Delete(key) => drop(contents.remove(&key)),
            DeleteRange(start, end) => contents.retain(|key, _| *key < start || *key >= end),
            Flush | Compact => {}
        }
    }
    contents
}

/// Copies a fixture to a temporary directory, because opening a store modifies it.
fn copy_of(store: &Path) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    for from in files_of(store) {
        fs::copy(&from, directory.path().join(from.file_name().unwrap())).unwrap();
    }
    directory
}

fn contents_of(store: &Store) -> Contents {
    let pairs = store.scan(Range::all()).unwrap().map(Result::unwrap);
    pairs
        .map(|(key, value)| (key.to_vec(), value.to_vec()))
        .collect()
}

/// Returns the fixture directories of the released versions.
fn versions() -> Vec<PathBuf> {
    let mut found = files_of(&fixtures());
    found.retain(|path| path.is_dir());
    found.sort();
    assert!(!found.is_empty());
    found
}

#[test]
#[ignore = "writes tests/fixtures, which is done once per version"]
fn write_fixture_for_this_version() {
    let path = fixtures().join(env!("CARGO_PKG_VERSION")).join("embedded");
    assert!(!path.exists(), "{} already exists", path.display());
    let store = open_with(path, options()).unwrap();
    run_workload(&store).unwrap();
    store.close().unwrap();
}

#[test]
fn every_released_format_opens_with_every_key() {
    for version in versions() {
        let copy = copy_of(&version.join("embedded"));
        for _ in 0..2 {
            let store = open_with(copy.path(), options()).unwrap();
            assert!(contents_of(&store) == expected(), "{}", version.display());
            let verified = store.verify().unwrap();
            assert!(verified.is_sound(), "{:?}", verified.problems);
            // Compaction must also be able to rewrite the old format.
            store.compact().unwrap();
            assert!(contents_of(&store) == expected(), "{}", version.display());
            store.close().unwrap();
        }
    }
}

#[test]
fn a_fixture_has_every_kind_of_file() {
    for version in versions() {
        let files = files_of(&version.join("embedded"));
        let mut kinds: Vec<FileKind> = files.iter().filter_map(|path| kind_of(path)).collect();
        kinds.sort();
        kinds.dedup();
        let all = [Manifest, Segment, Table, Values];
        assert_eq!(kinds, all, "{}", version.display());
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FileKind {
    Manifest,
    Segment,
    Table,
    Values,
}

fn files_of(store: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(store).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// Identifies a file by the magic number at its start or end.
fn kind_of(path: &Path) -> Option<FileKind> {
    let bytes = fs::read(path).unwrap();
    if bytes.starts_with(b"TRILMETA") {
        Some(Manifest)
    } else if bytes.starts_with(b"TRILLOG\n") {
        Some(Segment)
    } else if bytes.starts_with(b"TRLVALUE") {
        Some(Values)
    } else {
        bytes.ends_with(b"TRLTABLE").then_some(Table)
    }
}

/// Sets a file's format version to 9, and updates its checksum.
fn set_future_version(path: &Path, kind: FileKind) {
    let mut bytes = fs::read(path).unwrap();
    let end = bytes.len();
    // The offsets are in docs/internals/format.md.
    let (version_at, checksummed, crc_at) = match kind {
        Manifest => (12, 12..end, 8),
        Segment => (8, 0..60, 60),
        Table => (end - 16, end - 88..end - 12, end - 12),
        Values => (8, 0..20, 20),
    };
    bytes[version_at..version_at + 4].copy_from_slice(&9u32.to_le_bytes());
    let crc = crc32fast::hash(&bytes[checksummed]);
    bytes[crc_at..crc_at + 4].copy_from_slice(&crc.to_le_bytes());
    fs::write(path, bytes).unwrap();
}

fn file_number(path: &Path) -> u64 {
    path.file_stem().unwrap().to_str().unwrap().parse().unwrap()
}

#[test]
fn a_newer_format_is_rejected_with_the_file_name_and_left_unmodified() {
    let fixture = versions().pop().unwrap().join("embedded");
    for path in files_of(&fixture) {
        let Some(kind) = kind_of(&path) else { continue };
        let copy = copy_of(&fixture);
        let newer_file = copy.path().join(path.file_name().unwrap());
        set_future_version(&newer_file, kind);
        let before = read_all_files(copy.path());
        let Err(error) = open_with(copy.path(), options()) else {
            panic!("{kind:?} of format 9 was opened");
        };
        assert_eq!(error.kind(), ErrorKind::Newer, "{kind:?}: {error}");
        let text = error.to_string();
        assert!(text.contains('9'), "{kind:?}: {text}");
        let name = match kind {
            Manifest => "manifest".to_owned(),
            Segment => format!("segment {}", file_number(&path)),
            Table | Values => format!("table {}", file_number(&path)),
        };
        assert!(text.contains(&name), "{kind:?}: {text}");
        let after = read_all_files(copy.path());
        assert!(after == before, "{kind:?}: the store was modified");
    }
}

fn read_all_files(store: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = files_of(store).into_iter();
    files
        .filter(|path| !path.ends_with("LOCK"))
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect()
}
