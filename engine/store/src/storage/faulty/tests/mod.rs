//! Tests each statement of the fault model.

mod crashes;
mod errors;
mod pending;

use futures_lite::future::block_on;

use super::CrashMode::{PowerLoss, PowerLossTorn, ProcessKilled, ProcessKilledTorn};
use super::*;
use crate::ErrorKind::{Corrupt, Failed, Full, Invalid, Locked, Lost, Missing};
use crate::storage::Durability::{Synced, Written};
use crate::storage::Object::{Segment, Table};
use crate::storage::{Durability, Reader, Storage, Writer};

/// Creates a storage whose segment 1 consists of the given synced, written and appended bytes.
fn storage_with_segment(
    synced: &[u8],
    written: &[u8],
    appended: &[u8],
) -> (FaultyStorage, FaultyWriter) {
    let storage = FaultyStorage::new();
    let mut writer = block_on(storage.create(Segment(1))).unwrap();
    if !synced.is_empty() {
        append_and_persist(&mut writer, synced, Synced).unwrap();
    }
    if !written.is_empty() {
        append_and_persist(&mut writer, written, Written).unwrap();
    }
    writer.append(appended).unwrap();
    (storage, writer)
}

fn append_and_persist(writer: &mut FaultyWriter, bytes: &[u8], to: Durability) -> Result<()> {
    let upto = writer.append(bytes)?;
    block_on(writer.settle(upto, to))
}

fn error_kind<T>(result: Result<T>) -> ErrorKind {
    result.err().expect("expected an error").kind()
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, kind: ErrorKind) {
    assert_eq!(error_kind(result), kind);
}

fn segment_bytes(storage: &FaultyStorage) -> Option<Vec<u8>> {
    storage.bytes_of(&Segment(1))
}

/// Returns segment 1 as it would be after a crash now.
fn segment_after_crash(storage: &FaultyStorage, mode: CrashMode) -> Option<Vec<u8>> {
    segment_bytes(&storage.after_crash(mode))
}

#[test]
fn every_operation_is_counted_in_order() {
    block_on(async {
        let storage = FaultyStorage::new();
        storage.load().await.unwrap();
        let mut writer = storage.create(Table(1)).await.unwrap();
        let upto = writer.append(b"four").unwrap();
        writer.settle(upto, Written).await.unwrap();
        writer.settle(upto, Synced).await.unwrap();
        let reader = storage.open(Table(1)).await.unwrap();
        reader.read_now(0, 2).unwrap().unwrap();
        reader.read_at(0, 3).await.unwrap();
        storage.commit("meta".into()).await.unwrap();
        storage.resume(Table(1), 4).await.unwrap();
        storage.replace(Table(1), Table(2)).await.unwrap();
        let objects = vec![(Table(2), 4)];
        let checkpoint = storage.checkpoint(FaultyStorage::new(), objects, "m".into());
        checkpoint.await.unwrap();
        storage.remove(vec![Table(2)]).await.unwrap();
        storage.room().await.unwrap();

        use OpKind::*;
        let log = storage.log();
        let kinds: Vec<OpKind> = log.iter().map(|op| op.kind).collect();
        let expected = [
            Load,
            Create,
            Append,
            SettleWritten,
            SettleSynced,
            Open,
            Read,
            Read,
            Commit,
            Resume,
            Replace,
            Checkpoint,
            Remove,
            Room,
        ];
        assert_eq!(kinds, expected);
        for (op, index) in log.iter().zip(0..) {
            assert_eq!((op.index, op.failed), (index, None));
        }
        let bytes: Vec<u64> = log.iter().map(|op| op.bytes).collect();
        assert_eq!(bytes, [0, 0, 4, 4, 4, 0, 2, 3, 4, 0, 0, 4, 0, 0]);
        assert_eq!(storage.operations(), expected.len() as u64);
        assert_eq!(storage.count(Read), 2);
        assert_eq!(storage.syncs(), 1);
    });
}

#[test]
fn only_the_requested_bytes_are_persisted() {
    let (storage, mut writer) = storage_with_segment(b"", b"", b"aa");
    writer.append(b"bb").unwrap();
    block_on(writer.settle(2, Written)).unwrap();
    assert_eq!(segment_bytes(&storage).unwrap(), b"aa");
    block_on(writer.settle(1, Synced)).unwrap();
    assert_eq!(storage.durable_bytes_of(&Segment(1)).unwrap(), b"a");
}

#[test]
fn persisting_past_the_end_is_invalid() {
    let (_storage, writer) = storage_with_segment(b"", b"", b"aa");
    assert_fails(block_on(writer.settle(3, Written)), Invalid);
}

#[test]
fn a_reader_sees_written_bytes_even_after_removal() {
    block_on(async {
        let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"append");
        let reader = storage.open(Segment(1)).await.unwrap();
        assert_eq!(reader.len(), 8);
        storage.remove(vec![Segment(1), Table(9)]).await.unwrap();
        storage.commit("meta".into()).await.unwrap();
        assert_eq!(reader.read_at(2, 4).await.unwrap(), "ncwr");
        assert_fails(reader.read_at(6, 3).await, Corrupt);
        assert_fails(storage.open(Segment(1)).await, Missing);
    });
}

#[test]
fn unreferenced_files_are_garbage_collected() {
    let (storage, writer) = storage_with_segment(b"sync", b"", b"");
    block_on(storage.remove(vec![Segment(1)])).unwrap();
    block_on(storage.commit("meta".into())).unwrap();
    assert_eq!(storage.core.state.lock().disk.files.len(), 1);
    drop(writer);
    assert_eq!(storage.core.state.lock().disk.files.len(), 0);
}

#[test]
fn a_superseded_writer_is_rejected() {
    let (storage, mut old) = storage_with_segment(b"sync", b"", b"");
    let mut new = block_on(storage.resume(Segment(1), 2)).unwrap();
    assert_fails(old.append(b"x"), Invalid);
    assert_fails(block_on(old.settle(2, Written)), Invalid);
    append_and_persist(&mut new, b"new", Written).unwrap();
    assert_eq!(segment_bytes(&storage).unwrap(), b"synew");
}

#[test]
fn a_checkpoint_is_complete_and_synced() {
    block_on(async {
        let (storage, _writer) = storage_with_segment(b"sync", b"writ", b"");
        let destination = FaultyStorage::new();
        let objects = || vec![(Segment(1), 6)];
        let checkpoint = || storage.checkpoint(destination.clone(), objects(), "m".into());
        checkpoint().await.unwrap();
        assert_fails(checkpoint().await, Invalid);
        let survivor = destination.restart(PowerLoss);
        assert_eq!(segment_bytes(&survivor).unwrap(), b"syncwr");
        assert_eq!(survivor.meta().unwrap(), "m");
    });
}

#[test]
fn a_second_load_fails_until_the_lock_is_released() {
    let storage = FaultyStorage::new();
    let owner = storage.clone();
    block_on(owner.load()).unwrap();
    let shared = owner.clone();
    drop(owner);
    assert_fails(block_on(storage.clone().load()), Locked);
    drop(shared);
    let owner = storage.clone();
    block_on(owner.load()).unwrap();
    storage.unlock();
    let other = storage.clone();
    block_on(other.load()).unwrap();
    drop(owner);
    assert_fails(block_on(storage.clone().load()), Locked);
    block_on(storage.restart(ProcessKilled).load()).unwrap();
}
