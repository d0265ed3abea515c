//! Reads, pins, scans and backups that run concurrently with a writer that overwrites records in place.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use bytes::Bytes;
use trilith::{Options, Range};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Consistency, Driver, DriverOptions, NoPeers, StartMode};
use trilith_redis::command::{Command, Encoder, Protocol, Reply};
use trilith_redis::slot::{range_of_slot, slot_of};
use trilith_server::{FileStorage, NativeRuntime, block_on};

type Node = Driver<FileStorage, NativeRuntime>;

const KEYS: usize = 12;
/// The number of distinct versions that each reader must observe.
const VERSIONS_TO_OBSERVE: u64 = 300;

/// Returns the test's keys, half of which share a hash slot.
fn keys() -> Vec<Bytes> {
    let name = |n| match n < KEYS / 2 {
        true => format!("{{a}}{n}"),
        false => format!("key{n}"),
    };
    (0..KEYS).map(|n| name(n).into()).collect()
}

/// Returns a value that repeats `version`, with a length that also depends on it, so that a torn read is detected.
fn value(version: u64) -> Bytes {
    let repeats = 20 + version as usize % 7;
    version.to_le_bytes().repeat(repeats).into()
}

fn version_of(bytes: &[u8]) -> u64 {
    let version = u64::from_le_bytes(*bytes.first_chunk().unwrap());
    assert_eq!(bytes, value(version), "a torn value");
    version
}

/// Asserts that `values` are `len` values of one version, and returns that version.
fn common_version<V: AsRef<[u8]>>(values: &[V], len: usize) -> u64 {
    let versions: Vec<u64> = values.iter().map(V::as_ref).map(version_of).collect();
    assert_eq!(versions, vec![versions[0]; len], "a torn state");
    versions[0]
}

fn write(node: &Node, version: u64) {
    let pairs = keys().into_iter().flat_map(|key| [key, value(version)]);
    let replies = node.execute(vec![Command::MSet(pairs.collect())], Consistency::default());
    assert_eq!(block_on(replies), [Reply::OK]);
}

fn bulk_replies(node: &Node, command: Command) -> Vec<Bytes> {
    let reply = block_on(node.execute(vec![command], Consistency::default())).pop();
    let items = match reply.unwrap() {
        Reply::Array(items) => items,
        other => vec![other],
    };
    let bulk = |item| match item {
        Reply::Bulk(value) => value,
        other => panic!("{other:?}"),
    };
    items.into_iter().map(bulk).collect()
}

/// Reads one key's version, without a pin if possible.
fn get(node: &Node) -> u64 {
    let (command, mut out) = (Command::Get(keys().swap_remove(0)), Vec::new());
    let mut encoder = Encoder::new(&mut out, Protocol::Resp2);
    match node.try_execute_sync(&command, Consistency::default(), &mut encoder) {
        true => version_of(&out[b"$160\r\n".len()..out.len() - 2]),
        false => version_of(&bulk_replies(node, command)[0]),
    }
}

fn mget(node: &Node) -> u64 {
    common_version(&bulk_replies(node, Command::MGet(keys())), KEYS)
}

/// Scans one pinned state twice.
fn scan(node: &Node) -> u64 {
    let (pin, mut values) = (node.store().ranges().pin(), Vec::new());
    for _ in 0..2 {
        let mut scan = pin.scan(Range::between(&[0], &[1])).unwrap();
        while let Some((_, value)) = block_on(scan.next()).unwrap() {
            values.push(value.to_vec());
        }
        thread::yield_now();
    }
    common_version(&values, 2 * KEYS)
}

fn back_up(node: &Node) -> u64 {
    let mut backup = block_on(node.backup(range_of_slot(slot_of(b"a")).into())).unwrap();
    let keys = block_on(backup.next(1 << 20)).unwrap();
    let values: Vec<_> = keys.into_iter().map(|key| key.value).collect();
    common_version(&values, KEYS / 2)
}

/// Runs `read` against a concurrent writer until it has observed enough versions. None may be older than the last
/// acknowledged write.
fn read_against_writes(read: fn(&Node) -> u64) {
    let directory = tempfile::tempdir().unwrap();
    let quorum = Quorum::SINGLE;
    let options = DriverOptions {
        store: Options {
            memory_bytes: 8 << 20,
            memtable_bytes: Some(64 << 10),
            ..Options::default()
        },
        ..DriverOptions::new("127.0.0.1:1", StartMode::Bootstrap { quorum })
    };
    let (storage, runtime) = (FileStorage::new(directory.path()), NativeRuntime::new());
    let node = block_on(Node::open(storage, runtime, Arc::new(NoPeers), options)).unwrap();
    block_on(node.catch_up());
    // EXISTS waits until the node appends to its ranges' logs directly (owns them). From then on, an MSET is atomic.
    let exists = node.execute(vec![Command::Exists(keys())], Consistency::default());
    assert_eq!(block_on(exists), [Reply::Int(0)]);
    write(&node, 1);
    let (acknowledged, is_done) = (AtomicU64::new(1), AtomicBool::new(false));
    let read_all = || {
        let (mut last, mut seen) = (0, 0);
        while seen < VERSIONS_TO_OBSERVE {
            let at_least = acknowledged.load(SeqCst).max(last);
            let version = read(&node);
            assert!(version >= at_least, "{version} after {at_least}");
            (last, seen) = (version, seen + u64::from(version != last));
        }
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            for version in (2..).take_while(|_| !is_done.load(SeqCst)) {
                write(&node, version);
                acknowledged.store(version, SeqCst);
            }
        });
        let read = scope.spawn(read_all).join();
        is_done.store(true, SeqCst);
        read.unwrap();
    });
    block_on(node.close()).unwrap();
}

#[test]
fn a_get_sees_a_whole_value() {
    read_against_writes(get);
}

#[test]
fn mget_sees_a_consistent_snapshot() {
    read_against_writes(mget);
}

#[test]
fn a_pinned_state_does_not_change() {
    read_against_writes(scan);
}

#[test]
fn a_backup_is_a_consistent_snapshot() {
    read_against_writes(back_up);
}
