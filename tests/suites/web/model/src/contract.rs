//! Contract tests for the guarantees documented on [`trilith_store::Storage`].

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use bytes::Bytes;
use trilith_store::Durability::{Synced, Written};
use trilith_store::{Contents, ErrorKind, Object, Reader, Result, Storage, Writer};
use trilith_web::WebStorage;

use crate::StorageFactory;

/// Runs every contract test, each on a separate store.
pub(crate) async fn run(factory: &StorageFactory) {
    persisted_data_survives_a_reload(factory).await;
    unpersisted_data_may_be_lost_but_is_not_torn(factory).await;
    resume_truncates_the_tail(factory).await;
    readers_survive_removal_or_replacement_of_their_object(factory).await;
    a_writer_does_not_hang_if_its_object_is_removed_during_creation(factory).await;
    a_store_has_one_owner(factory).await;
    a_checkpoint_is_an_independent_store(factory).await;
    invalid_object_names_are_rejected(factory).await;
}

async fn load(factory: &StorageFactory, name: &str) -> (WebStorage, Contents) {
    let storage = factory.storage(name);
    let contents = storage.load().await.unwrap();
    (storage, contents)
}

async fn put(storage: &WebStorage, object: Object, bytes: &[u8]) {
    let mut writer = storage.create(object).await.unwrap();
    let end = writer.append(bytes).unwrap();
    writer.settle(end, Synced).await.unwrap();
}

async fn read_all(storage: &WebStorage, object: Object) -> Result<Bytes> {
    let reader = storage.open(object).await?;
    reader.read_at(0, reader.len() as u32).await
}

fn error_kind<T>(result: Result<T>) -> ErrorKind {
    result.err().expect("expected an error").kind()
}

fn archive_object(name: &str) -> Object {
    Object::Archive(name.into())
}

/// Returns patterned bytes, for objects that span several rows and buffers.
fn test_bytes(len: usize) -> Vec<u8> {
    (0..len).map(|at| (at * 7 + at / 251) as u8).collect()
}

async fn persisted_data_survives_a_reload(factory: &StorageFactory) {
    let (storage, contents) = load(factory, "found").await;
    assert_eq!(contents.meta, None);
    assert!(contents.objects.is_empty());
    let table = test_bytes(1_300_000);
    put(&storage, Object::Table(12), &table).await;
    put(&storage, archive_object("dumps/dump.rdb"), b"archive").await;
    let mut log = storage.create(Object::Segment(1)).await.unwrap();
    let mut expected = Vec::new();
    for index in 0..400 {
        let record = test_bytes(17 + index * 3);
        expected.extend_from_slice(&record);
        let end = log.append(&record).unwrap();
        assert_eq!(end, expected.len() as u64);
        let durability = if index % 3 == 0 { Synced } else { Written };
        log.settle(end, durability).await.unwrap();
        let reader = storage.open(Object::Segment(1)).await.unwrap();
        assert_eq!(reader.len(), end);
        let from = end - record.len() as u64;
        let read = reader.read_at(from, record.len() as u32).await.unwrap();
        assert_eq!(read, record, "record {index}");
    }
    storage.commit(Bytes::from_static(b"old")).await.unwrap();
    storage.commit(Bytes::from_static(b"meta")).await.unwrap();
    drop(log);
    storage.abandon();
    let (storage, contents) = load(factory, "found").await;
    assert_eq!(contents.meta.as_deref(), Some(&b"meta"[..]));
    let objects = [
        (Object::Table(12), table.len() as u64),
        (Object::Segment(1), expected.len() as u64),
        (archive_object("dumps/dump.rdb"), 7),
    ];
    assert_eq!(contents.objects, objects);
    assert_eq!(read_all(&storage, Object::Table(12)).await.unwrap(), table);
    let log = read_all(&storage, Object::Segment(1)).await.unwrap();
    assert_eq!(log, expected);
    let reader = storage.open(Object::Table(12)).await.unwrap();
    for (offset, len) in [
        (0, 1),
        (131_071, 2),
        (131_072, 1),
        (262_143, 262_146),
        (1_299_999, 1),
    ] {
        let read = reader.read_at(offset, len).await.unwrap();
        assert_eq!(read, table[offset as usize..][..len as usize]);
        // A synchronous read, where possible, returns the same bytes.
        if let Some(sync_read) = reader.read_now(offset, len) {
            assert_eq!(sync_read.unwrap(), read);
        }
    }
    for (offset, len) in [(1_299_999, 2), (1_300_001, 0), (u64::MAX, 1)] {
        let past_end = reader.read_at(offset, len).await;
        assert_eq!(error_kind(past_end), ErrorKind::Corrupt);
    }
    let missing = storage.open(Object::Table(1)).await;
    assert_eq!(error_kind(missing), ErrorKind::Missing);
    storage.abandon();
}

async fn unpersisted_data_may_be_lost_but_is_not_torn(factory: &StorageFactory) {
    let (storage, _) = load(factory, "unsettled").await;
    let mut log = storage.create(Object::Segment(1)).await.unwrap();
    let persisted = log.append(b"settled").unwrap();
    log.settle(persisted, Written).await.unwrap();
    log.append(b" and not").unwrap();
    let past_end = log.settle(persisted + 9, Written).await;
    assert_eq!(error_kind(past_end), ErrorKind::Invalid);
    storage.abandon();
    let (storage, contents) = load(factory, "unsettled").await;
    let [(Object::Segment(1), len)] = contents.objects[..] else {
        panic!("{:?}", contents.objects);
    };
    assert!((persisted..=persisted + 8).contains(&len));
    let found = read_all(&storage, Object::Segment(1)).await.unwrap();
    assert!(b"settled and not".starts_with(&found));
    storage.abandon();
}

async fn resume_truncates_the_tail(factory: &StorageFactory) {
    let (storage, _) = load(factory, "resumed").await;
    let bytes = test_bytes(300_000);
    put(&storage, Object::Segment(1), &bytes).await;
    let mut expected = bytes.len() as u64;
    for cut_at in [300_000, 290_001, 262_144, 131_073, 17, 0] {
        let mut old_writer = storage.resume(Object::Segment(1), expected).await.unwrap();
        let mut log = storage.resume(Object::Segment(1), cut_at).await.unwrap();
        // The superseded writer must not be able to write.
        let outcome = match old_writer.append(b"late") {
            Ok(end) => old_writer.settle(end, Written).await,
            Err(error) => Err(error),
        };
        assert_eq!(error_kind(outcome), ErrorKind::Closed);
        let end = log.append(b"new").unwrap();
        assert_eq!(end, cut_at + 3);
        log.settle(end, Synced).await.unwrap();
        let found = read_all(&storage, Object::Segment(1)).await.unwrap();
        assert_eq!(found[..cut_at as usize], bytes[..cut_at as usize]);
        assert_eq!(found[cut_at as usize..], b"new"[..]);
        expected = end;
    }
    let past_end = storage.resume(Object::Segment(1), 4).await;
    assert_eq!(error_kind(past_end), ErrorKind::Corrupt);
    storage.abandon();
    let (storage, contents) = load(factory, "resumed").await;
    assert_eq!(contents.objects, [(Object::Segment(1), 3)]);
    storage.abandon();
}

async fn readers_survive_removal_or_replacement_of_their_object(factory: &StorageFactory) {
    let (storage, _) = load(factory, "readers").await;
    let (one, two) = (test_bytes(200_000), test_bytes(150_000));
    put(&storage, Object::Table(1), &one).await;
    put(&storage, archive_object("draft"), &two).await;
    put(&storage, archive_object("dump"), b"old").await;
    let removed = storage.open(Object::Table(1)).await.unwrap();
    let replaced = storage.open(archive_object("dump")).await.unwrap();
    let tables = vec![Object::Table(1), Object::Table(99)];
    storage.remove(tables).await.unwrap();
    let replace = || storage.replace(archive_object("draft"), archive_object("dump"));
    replace().await.unwrap();
    put(&storage, Object::Table(2), b"another").await;
    assert_eq!(removed.read_at(0, 200_000).await.unwrap(), one);
    assert_eq!(replaced.read_at(0, 3).await.unwrap(), "old");
    assert_eq!(
        read_all(&storage, archive_object("dump")).await.unwrap(),
        two
    );
    put(&storage, archive_object("dump"), b"newest").await;
    assert_eq!(
        read_all(&storage, archive_object("dump")).await.unwrap(),
        "newest"
    );
    assert_eq!(error_kind(replace().await), ErrorKind::Missing);
    let missing = storage.open(Object::Table(1)).await;
    assert_eq!(error_kind(missing), ErrorKind::Missing);
    drop((removed, replaced));
    storage.abandon();
    let (storage, contents) = load(factory, "readers").await;
    let objects = [(Object::Table(2), 7), (archive_object("dump"), 6)];
    assert_eq!(contents.objects, objects);
    storage.abandon();
}

async fn a_writer_does_not_hang_if_its_object_is_removed_during_creation(factory: &StorageFactory) {
    let (storage, _) = load(factory, "raced").await;
    let mut creating = pin!(storage.create(archive_object("raced")));
    let first_poll = poll_fn(|context| Poll::Ready(creating.as_mut().poll(context))).await;
    storage.remove(vec![archive_object("raced")]).await.unwrap();
    let mut writer = match first_poll {
        Poll::Ready(writer) => writer.unwrap(),
        Poll::Pending => creating.await.unwrap(),
    };
    // The outcome depends on which operation won the race. The test fails by hanging.
    if let Ok(end) = writer.append(b"bytes") {
        let _ = writer.settle(end, Written).await;
    }
    storage.abandon();
}

async fn a_store_has_one_owner(factory: &StorageFactory) {
    let (storage, _) = load(factory, "owned").await;
    let rejected = factory.storage("owned").load().await;
    assert_eq!(error_kind(rejected), ErrorKind::Locked);
    put(&storage, Object::Table(1), b"still ours").await;
    storage.abandon();
    let late = storage.create(Object::Table(2)).await;
    assert_eq!(error_kind(late), ErrorKind::Closed);
    let (storage, contents) = load(factory, "owned").await;
    assert_eq!(contents.objects, [(Object::Table(1), 10)]);
    storage.abandon();
}

async fn a_checkpoint_is_an_independent_store(factory: &StorageFactory) {
    let (storage, _) = load(factory, "original").await;
    put(&storage, Object::Table(1), b"table").await;
    let mut log = storage.create(Object::Segment(2)).await.unwrap();
    let len = log.append(&test_bytes(140_000)).unwrap();
    let end = log.append(b" and more").unwrap();
    log.settle(end, Written).await.unwrap();
    let objects = vec![(Object::Table(1), 5), (Object::Segment(2), len)];
    let to = factory.name("copied");
    let meta = Bytes::from_static(b"copy");
    let checkpoint = || storage.checkpoint(to.clone(), objects.clone(), meta.clone());
    checkpoint().await.unwrap();
    assert_eq!(error_kind(checkpoint().await), ErrorKind::Invalid);
    let (copy, contents) = load(factory, "copied").await;
    assert_eq!(contents.meta.as_deref(), Some(&b"copy"[..]));
    assert_eq!(contents.objects, objects);
    let copied = read_all(&copy, Object::Segment(2)).await.unwrap();
    assert_eq!(copied, test_bytes(140_000));
    put(&copy, Object::Table(1), b"changed in the copy").await;
    assert_eq!(read_all(&storage, Object::Table(1)).await.unwrap(), "table");
    let too_long = vec![(Object::Table(1), 6)];
    let to = factory.name("not copied");
    let rejected = storage.checkpoint(to, too_long, Bytes::new()).await;
    assert_eq!(error_kind(rejected), ErrorKind::Corrupt);
    copy.abandon();
    storage.abandon();
}

async fn invalid_object_names_are_rejected(factory: &StorageFactory) {
    let (storage, _) = load(factory, "names").await;
    for name in ["", "..", "a/../b", "a.new", "a/b/c/d/e"] {
        let rejected = storage.create(archive_object(name)).await;
        assert_eq!(error_kind(rejected), ErrorKind::Invalid, "{name:?}");
    }
    storage.abandon();
}
