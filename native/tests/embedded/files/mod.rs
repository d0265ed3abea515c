//! Tests that `FileStorage` meets the contract of the `Storage` trait.

mod checkpoint;
#[cfg(unix)]
mod removed;
mod tables;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::future::Future;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::pin::{Pin, pin};
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;
use trilith::Durability::{self, Synced, Written};
use trilith::{Contents, ErrorKind, Object, Reader, Result, Storage, Writer};
use trilith_server::files::FileWriter;
use trilith_server::{FileStorage, block_on};

/// Polls a future to completion without allowing blocking I/O, as a worker of an async runtime would.
fn run_nonblocking<F: Future>(future: F) -> F::Output {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    let waker = Arc::new(Unpark(thread::current())).into();
    let mut context = Context::from_waker(&waker);
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut context) {
            return output;
        }
        thread::park_timeout(Duration::from_secs(20));
    }
}

fn load_storage(path: &Path) -> (FileStorage, Contents) {
    let storage = FileStorage::new(path);
    let contents = block_on(storage.load()).unwrap();
    (storage, contents)
}

fn temp_storage() -> (TempDir, FileStorage) {
    let directory = tempfile::tempdir().unwrap();
    let (storage, _) = load_storage(directory.path());
    (directory, storage)
}

/// Appends `bytes`, waits until they reach `durability`, and returns the new length.
fn write(writer: &mut FileWriter, bytes: &[u8], durability: Durability) -> u64 {
    let end = writer.append(bytes).unwrap();
    block_on(writer.settle(end, durability)).unwrap();
    end
}

fn put(storage: &FileStorage, object: Object, bytes: &[u8]) {
    let mut writer = block_on(storage.create(object)).unwrap();
    write(&mut writer, bytes, Synced);
}

fn read(storage: &FileStorage, object: Object) -> Result<Bytes> {
    let reader = block_on(storage.open(object))?;
    block_on(reader.read_at(0, reader.len() as u32))
}

#[track_caller]
fn assert_fails<T>(result: Result<T>, kind: ErrorKind) {
    assert_eq!(result.err().unwrap().kind(), kind);
}

#[track_caller]
fn assert_fails_at<T>(result: Result<T>, kind: ErrorKind, offset: u64) -> trilith::Error {
    let error = result.err().unwrap();
    assert_eq!((error.kind(), error.offset()), (kind, Some(offset)));
    error
}

fn archive(name: &str) -> Object {
    Object::Archive(name.into())
}

#[test]
fn persisted_objects_survive_a_reload() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a/new/store");
    let (storage, contents) = load_storage(&path);
    assert_eq!(contents.meta, None);
    assert!(contents.objects.is_empty());
    put(&storage, Object::Segment(1), b"log");
    put(&storage, Object::Table(12), b"table");
    put(&storage, archive("appendonlydir/base.rdb"), b"archive");
    block_on(storage.commit(Bytes::from_static(b"meta"))).unwrap();
    drop(storage);

    let (storage, contents) = load_storage(&path);
    assert_eq!(contents.meta.as_deref(), Some(&b"meta"[..]));
    let expected = vec![
        (Object::Table(12), 5),
        (Object::Segment(1), 3),
        (archive("appendonlydir/base.rdb"), 7),
    ];
    assert_eq!(contents.objects, expected);
    let base = read(&storage, archive("appendonlydir/base.rdb"));
    assert_eq!(base.unwrap(), "archive");
    if cfg!(target_os = "linux") {
        assert!(contents.host_epoch.is_some());
    }
}

#[test]
fn everything_works_without_blocking_the_caller() {
    let directory = tempfile::tempdir().unwrap();
    let storage = FileStorage::new(directory.path());
    run_nonblocking(async {
        storage.load().await?;
        let mut writer = storage.create(Object::Segment(1)).await?;
        for round in 1..=50_u64 {
            let end = writer.append(b"12345")?;
            assert_eq!(end, 5 * round);
            writer.settle(end, Synced).await?;
        }
        storage.commit(Bytes::from_static(b"meta")).await?;
        let reader = storage.open(Object::Segment(1)).await?;
        assert_eq!(reader.read_at(245, 5).await?, "12345");
        assert_fails_at(reader.read_at(246, 5).await, ErrorKind::Corrupt, 246);
        assert!(storage.room().await?.is_none_or(|bytes| bytes > 0));
        Ok::<(), trilith::Error>(())
    })
    .unwrap();
}

#[test]
fn a_reader_sees_written_data_but_not_preallocated_space() {
    let (_directory, storage) = temp_storage();
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    write(&mut writer, b"settled", Written);
    writer.append(b"not settled").unwrap();
    assert_eq!(read(&storage, Object::Segment(1)).unwrap(), "settled");
}

#[test]
fn one_persist_writes_all_pending_appends() {
    let (directory, storage) = temp_storage();
    let mut writer = block_on(storage.create(Object::Table(1))).unwrap();
    let first = writer.append(b"one").unwrap();
    writer.append(b"two").unwrap();
    block_on(writer.settle(first, Written)).unwrap();
    let table = fs::read(directory.path().join("000001.table")).unwrap();
    assert_eq!(table, b"onetwo");
}

#[test]
fn all_waiters_are_served_whether_they_block_or_not() {
    type PersistFuture = Pin<Box<dyn Future<Output = Result<()>> + Send>>;
    let blocking = block_on as fn(PersistFuture) -> Result<()>;
    for wait_fns in [
        [blocking, blocking],
        [run_nonblocking, run_nonblocking],
        [blocking, run_nonblocking],
    ] {
        let (directory, storage) = temp_storage();
        let writer = block_on(storage.create(Object::Segment(1))).unwrap();
        let writer = parking_lot::Mutex::new(writer);
        let append_and_wait = |wait_fn: fn(PersistFuture) -> Result<()>| {
            let persist = {
                let mut writer = writer.lock();
                let end = writer.append(b"12345678").unwrap();
                writer.settle(end, Synced)
            };
            wait_fn(Box::pin(persist)).unwrap();
        };
        thread::scope(|scope| {
            for n in 0..8 {
                let append_and_wait = &append_and_wait;
                scope.spawn(move || (0..40).for_each(|_| append_and_wait(wait_fns[n % 2])));
            }
        });
        drop(writer);
        // The storage's sync thread may hold the last reference to the segment.
        drop(storage);
        let log = fs::read(directory.path().join("000001.segment")).unwrap();
        assert!(log == b"12345678".repeat(320), "{} bytes", log.len());
    }
}

#[test]
fn a_dropped_persist_future_does_not_block_later_waiters() {
    let (_directory, storage) = temp_storage();
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    for _ in 0..20 {
        let end = writer.append(b"x").unwrap();
        let mut context = Context::from_waker(Waker::noop());
        let _ = pin!(writer.settle(end, Synced)).poll(&mut context);
        run_nonblocking(writer.settle(end, Synced)).unwrap();
    }
}

#[test]
fn a_segment_is_preallocated_and_truncated_when_its_writer_is_dropped() {
    let (directory, storage) = temp_storage();
    let path = directory.path().join("000001.segment");
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    write(&mut writer, b"log", Synced);
    let preallocated = fs::read(&path).unwrap();
    assert!(preallocated.starts_with(b"log"));
    assert!(preallocated[3..].iter().all(|byte| *byte == 0));
    let end = write(&mut writer, &vec![7; 6 << 20], Written);
    drop(writer);
    assert_eq!(fs::metadata(&path).unwrap().len(), end);
}

#[test]
fn a_table_is_written_to_the_page_cache_during_appends() {
    let (directory, storage) = temp_storage();
    let path = directory.path().join("000001.table");
    let mut writer = block_on(storage.create(Object::Table(1))).unwrap();
    let block = [7; 64 << 10];
    let mut end = 0;
    while end < 20 << 20 {
        end = writer.append(&block).unwrap();
    }
    let len_before_persist = fs::metadata(&path).unwrap().len();
    assert!(end - len_before_persist <= 1 << 20, "{len_before_persist}");
    let end = write(&mut writer, b"end", Synced);
    let table = fs::read(&path).unwrap();
    assert!(table.len() as u64 == end && table.ends_with(b"\x07end"));
}

#[test]
fn resume_truncates_and_appends_at_the_new_end() {
    let (directory, storage) = temp_storage();
    let path = directory.path().join("000001.segment");
    put(&storage, Object::Segment(1), b"whole torn");
    let mut writer = block_on(storage.resume(Object::Segment(1), 6)).unwrap();
    let truncated = fs::read(&path).unwrap();
    assert!(truncated.starts_with(b"whole ") && truncated[6..].iter().all(|byte| *byte == 0));
    block_on(writer.settle(6, Synced)).unwrap();
    assert_eq!(write(&mut writer, b"again", Synced), 11);
    drop(writer);
    assert_eq!(fs::read(&path).unwrap(), b"whole again");
}

#[test]
fn resuming_closes_the_previous_writer() {
    let (directory, storage) = temp_storage();
    let mut old = block_on(storage.create(Object::Segment(1))).unwrap();
    write(&mut old, b"old", Written);
    let unpersisted = old.append(b" lost").unwrap();
    let mut new = block_on(storage.resume(Object::Segment(1), 3)).unwrap();
    assert_fails(
        block_on(old.settle(unpersisted, Written)),
        ErrorKind::Closed,
    );
    write(&mut new, b" and new", Written);
    drop(old);
    drop(new);
    let log = fs::read(directory.path().join("000001.segment")).unwrap();
    assert_eq!(log, b"old and new");
}

#[test]
fn resuming_a_short_or_missing_object_fails() {
    let (_directory, storage) = temp_storage();
    put(&storage, Object::Segment(1), b"short");
    let resume = |id, cut_at| block_on(storage.resume(Object::Segment(id), cut_at));
    assert_fails_at(resume(1, 9), ErrorKind::Corrupt, 5);
    let error = resume(2, 0).err().unwrap();
    assert_eq!(error.kind(), ErrorKind::Missing);
    assert_eq!(error.object(), Some(&Object::Segment(2)));
}

#[test]
fn create_replaces_an_object_but_open_readers_keep_the_old_data() {
    let (_directory, storage) = temp_storage();
    put(&storage, Object::Table(1), b"old");
    let reader = block_on(storage.open(Object::Table(1))).unwrap();
    put(&storage, Object::Table(1), b"newer");
    assert_eq!(read(&storage, Object::Table(1)).unwrap(), "newer");
    assert_eq!(block_on(reader.read_at(0, 3)).unwrap(), "old");
    block_on(storage.remove(vec![Object::Table(1), Object::Table(2)])).unwrap();
    assert_eq!(block_on(reader.read_at(0, 3)).unwrap(), "old");
    assert_fails(read(&storage, Object::Table(1)), ErrorKind::Missing);
}

#[test]
fn replace_overwrites_an_existing_object() {
    let (_directory, storage) = temp_storage();
    put(&storage, archive("temp.rdb"), b"new");
    put(&storage, archive("dumps/dump.rdb"), b"old");
    block_on(storage.replace(archive("temp.rdb"), archive("dumps/dump.rdb"))).unwrap();
    assert_eq!(read(&storage, archive("dumps/dump.rdb")).unwrap(), "new");
    assert_fails(read(&storage, archive("temp.rdb")), ErrorKind::Missing);
}

#[test]
fn load_removes_temporary_files_and_keeps_unrelated_files() {
    let directory = tempfile::tempdir().unwrap();
    for name in [
        "notes.txt",
        "12.table",
        "backup.new",
        "META.new",
        "000003.table.new",
    ] {
        fs::write(directory.path().join(name), name).unwrap();
    }
    let (_storage, contents) = load_storage(directory.path());
    assert!(contents.objects.is_empty());
    let names = fs::read_dir(directory.path()).unwrap();
    let names: BTreeSet<_> = names.map(|entry| entry.unwrap().file_name()).collect();
    let expected = ["LOCK", "notes.txt", "12.table", "backup.new"];
    assert_eq!(names, expected.map(Into::into).into());
}

#[cfg(unix)]
#[test]
fn symlinks_are_not_followed() {
    let (directory, storage) = temp_storage();
    let outside = tempfile::NamedTempFile::new().unwrap();
    fs::write(outside.path(), b"precious").unwrap();
    std::os::unix::fs::symlink(outside.path(), directory.path().join("000001.table")).unwrap();
    assert!(read(&storage, Object::Table(1)).is_err());
    assert!(block_on(storage.resume(Object::Table(1), 0)).is_err());
    put(&storage, Object::Table(1), b"our own");
    assert_eq!(fs::read(outside.path()).unwrap(), b"precious");
}

#[test]
fn a_storage_that_was_not_loaded_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let storage = FileStorage::new(directory.path());
    assert_fails(
        block_on(storage.create(Object::Table(1))),
        ErrorKind::Invalid,
    );
    assert_fails(block_on(storage.commit(Bytes::new())), ErrorKind::Invalid);
}

#[test]
fn a_store_cannot_be_opened_twice_in_one_process() {
    let (directory, storage) = temp_storage();
    let load_again = || block_on(FileStorage::new(directory.path()).load());
    assert_fails(load_again(), ErrorKind::Locked);
    assert_fails(block_on(storage.load()), ErrorKind::Locked);
    let writer = block_on(storage.create(Object::Segment(1))).unwrap();
    drop(storage);
    // A live writer keeps the lock.
    assert_fails(load_again(), ErrorKind::Locked);
    drop(writer);
    load_again().unwrap();
}

/// The environment variable that passes the store's path to a test that reruns in a child process.
const CHILD_ENV_VAR: &str = "TRILITH_TEST_CHILD";

fn child_test_command(name: &str, path: &Path) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", &format!("files::{name}"), "--nocapture"])
        .env(CHILD_ENV_VAR, path);
    command
}

#[test]
fn the_lock_error_names_the_process_that_holds_the_store() {
    if let Some(path) = std::env::var_os(CHILD_ENV_VAR) {
        let error = block_on(FileStorage::new(path).load()).unwrap_err();
        println!("{error}");
        return;
    }
    let (directory, _storage) = temp_storage();
    let name = "the_lock_error_names_the_process_that_holds_the_store";
    let output = child_test_command(name, directory.path()).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let expected = if cfg!(windows) {
        "is open in another process".to_owned()
    } else {
        format!("is open in process {}", std::process::id())
    };
    assert!(stdout.contains("locked"), "{stdout}");
    assert!(stdout.contains(&expected), "{stdout}");
}

#[test]
fn a_child_process_that_is_starting_does_not_keep_the_lock() {
    let directory = tempfile::tempdir().unwrap();
    let mut child = child_test_command("none", directory.path());
    let spawner = thread::spawn(move || (0..50).try_for_each(|_| child.output().map(drop)));
    while !spawner.is_finished() {
        load_storage(directory.path());
    }
    spawner.join().unwrap().unwrap();
}

#[test]
fn a_killed_process_keeps_its_writes_and_releases_the_lock() {
    if let Some(path) = std::env::var_os(CHILD_ENV_VAR) {
        let (storage, _) = load_storage(Path::new(&path));
        let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
        write(&mut writer, b"written", Written);
        println!("\nsettled");
        loop {
            thread::park();
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let name = "a_killed_process_keeps_its_writes_and_releases_the_lock";
    let mut command = child_test_command(name, directory.path());
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let stdout = BufReader::new(child.stdout.take().unwrap());
    let mut lines = stdout.lines().map_while(Result::ok);
    assert!(lines.any(|line| line == "settled"));
    child.kill().unwrap();
    child.wait().unwrap();
    let (storage, contents) = load_storage(directory.path());
    assert_eq!(contents.objects[0].0, Object::Segment(1));
    let found = read(&storage, Object::Segment(1)).unwrap();
    assert!(found.starts_with(b"written") && found[7..].iter().all(|byte| *byte == 0));
}

#[cfg(target_os = "linux")]
#[test]
fn a_write_to_a_full_disk_is_truncated_and_can_be_resumed() {
    const LIMIT: u64 = 1 << 20;
    let Some(path) = std::env::var_os(CHILD_ENV_VAR) else {
        let directory = tempfile::tempdir().unwrap();
        let name = "a_write_to_a_full_disk_is_truncated_and_can_be_resumed";
        let output = child_test_command(name, directory.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        return;
    };
    let (storage, _) = load_storage(Path::new(&path));
    limit_file_size(LIMIT);
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    let persisted = write(&mut writer, &vec![1; 1_000_000], Written);
    let end = writer.append(&vec![2; 100_000]).unwrap();
    let result = block_on(writer.settle(end, Written));
    assert_fails_at(result, ErrorKind::Full, persisted);
    let file = Path::new(&path).join("000001.segment");
    assert_eq!(fs::metadata(file).unwrap().len(), persisted);
    block_on(writer.settle(persisted, Synced)).unwrap();
    assert!(writer.append(b"x").is_err());

    limit_file_size(LIMIT * 2);
    let mut writer = block_on(storage.resume(Object::Segment(1), persisted)).unwrap();
    write(&mut writer, &vec![2; 100_000], Synced);
}

/// Simulates a small disk with a file size limit. Ignores SIGXFSZ, so that the write returns an error.
#[cfg(target_os = "linux")]
fn limit_file_size(bytes: u64) {
    // SAFETY: an ignored signal runs no handler.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    let limit = libc::rlimit64 {
        rlim_cur: bytes,
        rlim_max: u64::MAX,
    };
    // SAFETY: the call only reads `limit`.
    let status = unsafe { libc::setrlimit64(libc::RLIMIT_FSIZE, &raw const limit) };
    assert_eq!(status, 0, "{}", std::io::Error::last_os_error());
}

#[test]
fn read_now_returns_the_bytes_or_none() {
    let (_directory, storage) = temp_storage();
    put(&storage, Object::Table(1), b"0123456789");
    let reader = block_on(storage.open(Object::Table(1))).unwrap();
    // The data was just written, so it is cached. A file system without cache-only reads returns `None`.
    if let Some(bytes) = reader.read_now(2, 3) {
        assert_eq!(bytes.unwrap(), "234");
    }
    let empty = reader.read_now(10, 0).map(Result::unwrap);
    assert_eq!(empty.unwrap_or_default(), "");
    assert_fails_at(reader.read_now(8, 3).unwrap(), ErrorKind::Corrupt, 8);
    assert_fails(reader.read_now(u64::MAX, 3).unwrap(), ErrorKind::Corrupt);
    // On a thread that may block, `read_now` never returns `None`.
    let bytes = block_on(async { reader.read_now(2, 3) });
    assert_eq!(bytes.unwrap().unwrap(), "234");
}

#[test]
fn a_file_truncated_under_an_open_reader_is_corrupt() {
    let (directory, storage) = temp_storage();
    put(&storage, Object::Table(1), b"0123456789");
    let reader = block_on(storage.open(Object::Table(1))).unwrap();
    let path = directory.path().join("000001.table");
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(4).unwrap();
    assert!(reader.read_now(2, 6).is_none());
    let error = assert_fails_at(run_nonblocking(reader.read_at(2, 6)), ErrorKind::Corrupt, 2);
    assert_eq!(error.object(), Some(&Object::Table(1)));
}

#[test]
fn handles_still_work_after_the_storage_is_dropped() {
    let (_directory, storage) = temp_storage();
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    let end = write(&mut writer, b"log", Written);
    let reader = block_on(storage.open(Object::Segment(1))).unwrap();
    drop(storage);
    run_nonblocking(writer.settle(end, Synced)).unwrap();
    assert_eq!(run_nonblocking(reader.read_at(0, 3)).unwrap(), "log");
}

#[test]
fn a_storage_may_be_dropped_by_a_waker_it_calls() {
    struct DropOnWake(parking_lot::Mutex<Option<FileStorage>>, mpsc::Sender<()>);
    impl Wake for DropOnWake {
        fn wake(self: Arc<Self>) {
            self.0.lock().take();
            self.1.send(()).unwrap();
        }
    }
    let (_directory, storage) = temp_storage();
    let mut writer = block_on(storage.create(Object::Segment(1))).unwrap();
    let end = writer.append(b"log").unwrap();
    let (send, receive) = mpsc::channel();
    let waker = Arc::new(DropOnWake(Some(storage).into(), send)).into();
    let mut persist = pin!(writer.settle(end, Synced));
    let mut context = Context::from_waker(&waker);
    if persist.as_mut().poll(&mut context).is_pending() {
        receive.recv_timeout(Duration::from_secs(10)).unwrap();
    }
}
