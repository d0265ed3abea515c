//! Tests of a store whose directory is removed, and of its successor at the same path.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use trilith::Durability::Written;
use trilith::{ErrorKind, Object, Result, Storage, Writer};
use trilith_server::{block_on, open};

use super::{load_storage, write};

/// `rm -rf data`, `mv data moved` and `rm -rf data/*`.
const REMOVALS: [fn(&Path); 3] = [
    |data| fs::remove_dir_all(data).unwrap(),
    |data| fs::rename(data, data.with_file_name("moved")).unwrap(),
    |data| {
        for entry in fs::read_dir(data).unwrap() {
            let path = entry.unwrap().path();
            (fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path))).unwrap();
        }
    },
];

fn files_in(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => files.extend(files_in(&path)),
            false => drop(files.insert(path.clone(), fs::read(path).unwrap())),
        }
    }
    files
}

#[track_caller]
fn assert_lost<T>(result: Result<T>) {
    let error = result.err().expect("the operation must fail");
    assert_eq!(error.kind(), ErrorKind::Lost, "{error}");
    assert!(error.detail().contains("removed, moved or emptied"));
}

#[test]
fn no_operation_of_a_former_owner_reaches_its_successor() {
    let (table, archived) = (Object::Table(1), Object::Archive("folder/file".into()));
    let fill = |storage: &trilith_server::FileStorage, text: &'static [u8]| {
        block_on(storage.commit(Bytes::from_static(text))).unwrap();
        for object in [&table, &archived] {
            let mut writer = block_on(storage.create(object.clone())).unwrap();
            write(&mut writer, text, Written);
        }
    };
    for remove in REMOVALS {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let (old, _) = load_storage(&data);
        fill(&old, b"old");
        let mut log = block_on(old.create(Object::Segment(2))).unwrap();
        remove(&data);
        let (new, _) = load_storage(&data);
        fill(&new, b"new");
        let before = files_in(&data);

        assert_lost(block_on(old.commit(Bytes::new())));
        for object in [&table, &archived] {
            assert_lost(block_on(old.open(object.clone())));
            assert_lost(block_on(old.create(object.clone())));
            assert_lost(block_on(old.resume(object.clone(), 0)));
            assert_lost(block_on(old.replace(object.clone(), Object::Table(9))));
            assert_lost(block_on(old.remove(vec![object.clone()])));
        }
        let copy = data.join("copy");
        assert_lost(block_on(old.checkpoint(copy, Vec::new(), Bytes::new())));
        let end = log.append(b"late").unwrap();
        assert_lost(block_on(log.settle(end, Written)));
        drop((old, log));
        assert_eq!(files_in(&data), before);
    }
}

#[test]
fn an_idle_store_detects_the_removal_and_rejects_reads_and_writes() {
    for remove in REMOVALS {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let old = open(&data).unwrap();
        old.put(b"old", b"1").unwrap();
        let (snapshot, mut scan) = (old.snapshot(), old.scan(trilith::Range::all()).unwrap());
        remove(&data);
        let new = open(&data).unwrap();
        new.put(b"new", b"1").unwrap();

        let started = Instant::now();
        while old.stats().trouble.is_none() {
            assert!(started.elapsed() < Duration::from_secs(30));
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_lost(old.put(b"late", b"1"));
        assert_lost(old.get_many(&["old"]));
        assert_lost(snapshot.get(b"old"));
        assert_lost(scan.next_pair());
        assert_lost(old.close());
        assert_lost(old.get(b"old"));
        new.close().unwrap();
        drop((old, new));
        let pairs = open(&data).unwrap().scan(trilith::Range::all()).unwrap();
        let keys: Vec<_> = pairs.map(|pair| pair.unwrap().0).collect();
        assert_eq!(keys, ["new"]);
    }
}

#[test]
fn a_directory_opened_by_an_indirect_path_is_not_reported_lost() {
    let root = tempfile::tempdir().unwrap();
    let path_of = |name| root.path().join(name);
    for name in ["release", "target"] {
        fs::create_dir(path_of(name)).unwrap();
    }
    std::os::unix::fs::symlink(path_of("target"), path_of("link")).unwrap();
    let storages = ["link", "release/../data"].map(|name| load_storage(&path_of(name)).0);
    fs::remove_dir(path_of("release")).unwrap();
    for storage in storages {
        block_on(storage.check_owner()).unwrap();
    }
}
