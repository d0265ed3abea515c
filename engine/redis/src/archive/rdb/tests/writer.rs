//! A file is renamed into place only once it is complete and synced.

use super::super::Writer;
use super::*;
use trilith_store::storage::FaultyStorage;
use trilith_store::storage::faulty::{CrashMode, OpKind, Plan};

const VALUE_BYTES: usize = 100_000;

fn value(generation: u8, number: usize) -> Vec<u8> {
    (0..VALUE_BYTES)
        .map(|i| (i * (number + 3)) as u8 ^ generation)
        .collect()
}

async fn write<S: Storage>(storage: &S, generation: u8, keys: usize) -> Result<()> {
    let mut file = create_writer(storage, options(10, false)).await?;
    for number in 0..keys {
        let key = number.to_string();
        let value = value(generation, number);
        file.entry(key.as_bytes(), &value, 0).await?;
    }
    let bytes = file.bytes();
    let written = file.finish().await?;
    assert_eq!(written.keys, keys as u64);
    // The end-of-file opcode and the checksum.
    assert_eq!(written.bytes, bytes + 9);
    Ok(())
}

async fn create_writer<S: Storage>(storage: &S, options: EncodeOptions) -> Result<Writer<S>> {
    let counts = KeyCounts::default();
    Writer::create(storage.clone(), "dump.rdb", options, &[], counts).await
}

/// Verifies a file's entries, and returns their generation and count.
fn generation_of(bytes: &[u8]) -> (u8, usize) {
    let content = read_with_size(bytes, READ_BYTES).unwrap();
    assert!(content.file_end.has_checksum);
    let generation = content.entries[0].1[0];
    for (number, (key, found, _)) in content.entries.iter().enumerate() {
        assert_eq!(*key, number.to_string().as_bytes());
        assert!(*found == value(generation, number), "key {number}");
    }
    (generation, content.entries.len())
}

#[test]
fn after_a_crash_at_any_operation_the_file_is_the_old_one_or_the_new_one() {
    let write_both = async |storage: FaultyStorage| {
        storage.load().await?;
        write(&storage, 1, 3).await?;
        write(&storage, 2, 25).await
    };
    let fault_free = FaultyStorage::new();
    block_on(write_both(fault_free.clone())).unwrap();
    assert!(fault_free.count(OpKind::SettleWritten) > 2);
    let first_only = FaultyStorage::new();
    block_on(first_only.load()).unwrap();
    block_on(write(&first_only, 1, 3)).unwrap();
    let [old, new] = [&first_only, &fault_free].map(|disk| disk.bytes_of(&dump_object()).unwrap());
    assert_eq!(generation_of(&old), (1, 3));
    assert_eq!(generation_of(&new), (2, 25));
    let mut seen = [0; 3];
    for point in Plan::every_crash(fault_free.operations()) {
        let storage = FaultyStorage::with_plan(point.plan());
        block_on(write_both(storage.clone())).unwrap_err();
        let log = storage.log();
        let old_file_exists = log
            .iter()
            .any(|op| op.kind == OpKind::Replace && op.failed.is_none());
        for mode in CrashMode::all(0..4) {
            match storage.restart(mode).bytes_of(&dump_object()) {
                Some(bytes) if bytes == old => seen[1] += 1,
                Some(bytes) if bytes == new => seen[2] += 1,
                None if !old_file_exists => seen[0] += 1,
                other => panic!("{point:?}, {mode:?}: {:?} bytes", other.map(|b| b.len())),
            }
        }
    }
    assert!(seen.iter().all(|count| *count > 0), "{seen:?}");
}

#[test]
fn long_files_are_synced_as_they_grow() {
    let storage = FaultyStorage::new();
    block_on(write(&storage, 1, 400)).unwrap();
    assert_eq!(storage.count(OpKind::SettleSynced), 3);
    let log = storage.log();
    let appends = log.iter().filter(|op| op.kind == OpKind::Append);
    let largest = appends.map(|op| op.bytes).max().unwrap();
    assert!(largest <= 1 << 20, "{largest}");
    let bytes = storage.bytes_of(&dump_object()).unwrap();
    assert_eq!(generation_of(&bytes), (1, 400));
}

#[test]
fn an_abandoned_write_leaves_no_temporary_file() {
    let storage = FaultyStorage::new();
    block_on(async {
        write(&storage, 1, 2).await?;
        let mut file = create_writer(&storage, options(10, false)).await?;
        file.entry(b"0", &[2], 0).await?;
        file.abandon().await
    })
    .unwrap();
    let names = Vec::from_iter(storage.objects().into_iter().map(|(name, _)| name));
    assert_eq!(names, [dump_object()]);
    let bytes = storage.bytes_of(&dump_object()).unwrap();
    assert_eq!(generation_of(&bytes), (1, 2));
}

#[test]
fn an_unsupported_version_fails_before_any_io() {
    let storage = FaultyStorage::new();
    let writer = create_writer(&storage, options(13, true));
    let error = block_on(writer).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Invalid);
    assert_eq!(storage.operations(), 0);
}
