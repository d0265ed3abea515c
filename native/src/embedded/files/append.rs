//! Buffered appends to one file, with group commit: one write and one sync serve all waiters.
//!
//! Bytes move from the buffer to the page cache (`Written`), and then to the disk (`Synced`). The first waiter that is
//! polled writes the whole buffer, on behalf of the others. Nothing is written after a failed write, and nothing is synced
//! after a failed sync, because the state of the page cache is then unknown.

use std::fs::File;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use trilith::{Durability, Error, ErrorKind, Object, Result, Writer};

use super::data_dir::DataDir;
use super::directory::{Directory, sync_dir};
use super::failure::failure;
use super::group_sync::GroupSync;
use super::operations::OperationGuard;
use super::space_allocator::SpaceAllocator;
use super::{is_archive, kill_point};
use crate::embedded::io_pool::{Completion, Queue};
use crate::embedded::{blocking, sys};

/// At this size, an append flushes the buffer to the page cache, which bounds the memory of a writer that never waits for
/// durability. Archive files are exempt: they are written only when a caller waits for durability (`settle`).
const FLUSH_THRESHOLD_BYTES: usize = 1 << 20;
/// A buffer that a large append has grown beyond this capacity is freed instead of reused.
const MAX_RETAINED_BYTES: usize = 4 << 20;
/// A write that holds the lock for longer is assumed to be blocked on the disk.
const MAX_LOCK_WAIT: Duration = Duration::from_millis(50);

/// The [`trilith::Writer`] of a [`FileStorage`](super::FileStorage).
pub struct FileWriter(Arc<AppendFile>);

impl Writer for FileWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        self.0.append(bytes)
    }

    fn settle(
        &self,
        upto: u64,
        durability: Durability,
    ) -> impl Future<Output = Result<()>> + Send + use<> {
        DurabilityFuture {
            file: self.0.clone(),
            upto,
            durability,
            waiter_id: None,
            job: None,
        }
    }
}

impl FileWriter {
    pub(super) fn new(file: Arc<AppendFile>) -> Self {
        Self(file)
    }

    /// Syncs the file's directory entry now, instead of with the file's first sync.
    pub(super) fn sync_dir_entry(&self) -> Result<()> {
        let synced = self.0.sync_dir_entry();
        synced.map_err(|error| failure("creating the file", &error).on(self.0.object.clone()))
    }
}

/// The state that a writer shares with the tasks that wait for its writes and syncs.
pub(super) struct AppendFile {
    id: u64,
    object: Object,
    file: File,
    dir: Arc<DataDir>,
    parent: PathBuf,
    pending: Mutex<Pending>,
    write_state: Mutex<WriteState>,
    /// The number of bytes written to the page cache. Updated only while `write_state` is locked.
    written: AtomicU64,
    group: GroupSync,
    /// Whether the file's directory entry is known to survive a power loss.
    is_dir_entry_synced: AtomicBool,
    /// Set together with `failures` and checked first, which keeps that lock off the fast path.
    has_failed: AtomicBool,
    failures: Mutex<Failures>,
    /// Keeps the store locked while it is written to.
    directory: Arc<Directory>,
    pub(super) sync_queue: Arc<Queue>,
}

struct Pending {
    bytes: Vec<u8>,
    end: u64,
}

struct WriteState {
    /// The idle half of a double buffer. It is swapped with the pending buffer to avoid allocations.
    spare: Vec<u8>,
    allocator: SpaceAllocator,
}

#[derive(Default)]
struct Failures {
    write: Option<Error>,
    sync: Option<Error>,
}

pub(super) struct AppendFileInit {
    /// Distinguishes this writer from other writers of the same object.
    pub id: u64,
    pub file: File,
    pub object: Object,
    pub dir: Arc<DataDir>,
    /// The file's parent directory, relative to `dir`.
    pub parent: PathBuf,
    /// The existing length of the file, whose data and directory entry are already synced; 0 for a new file.
    pub len: u64,
}

impl AppendFile {
    pub(super) fn new(init: AppendFileInit, directory: Arc<Directory>, queue: Arc<Queue>) -> Self {
        let len = init.len;
        let allocator = SpaceAllocator::new(&init.file, len, &init.object);
        Self {
            id: init.id,
            object: init.object,
            file: init.file,
            dir: init.dir,
            parent: init.parent,
            pending: Mutex::new(Pending {
                bytes: Vec::new(),
                end: len,
            }),
            write_state: Mutex::new(WriteState {
                spare: Vec::new(),
                allocator,
            }),
            written: AtomicU64::new(len),
            group: GroupSync::new(len),
            is_dir_entry_synced: AtomicBool::new(len > 0),
            has_failed: AtomicBool::new(false),
            failures: Mutex::default(),
            directory,
            sync_queue: queue,
        }
    }

    fn append(&self, bytes: &[u8]) -> Result<u64> {
        if self.has_failed.load(Ordering::Acquire) {
            let failures = self.failures.lock();
            if let Some(error) = failures.write.as_ref().or(failures.sync.as_ref()) {
                return Err(error.clone());
            }
        }
        let (end, is_full) = {
            let mut pending = self.pending.lock();
            pending.bytes.extend_from_slice(bytes);
            pending.end += bytes.len() as u64;
            (pending.end, pending.bytes.len() >= FLUSH_THRESHOLD_BYTES)
        };
        if is_full && !is_archive(&self.object) {
            // Flushing only copies to the page cache. If another write is stalled, the bytes stay in the buffer.
            if let Some(mut state) = self.lock_for_write() {
                self.flush_buffer(&mut state)?;
            }
        }
        Ok(end)
    }

    /// Returns the number of bytes written to the page cache.
    pub(super) fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }

    /// Acquires the write lock. A thread that must not block gives up if another write is stalled, so that a stalled disk
    /// ties up only one such thread.
    #[inline]
    fn lock_for_write(&self) -> Option<MutexGuard<'_, WriteState>> {
        self.write_state
            .try_lock()
            .or_else(|| match blocking::is_allowed() {
                true => Some(self.write_state.lock()),
                false => self.write_state.try_lock_for(MAX_LOCK_WAIT),
            })
    }

    /// Ensures that the first `upto` bytes are in the page cache.
    #[inline]
    fn ensure_written(&self, upto: u64, mut state: MutexGuard<'_, WriteState>) -> Result<()> {
        if self.written() < upto {
            self.flush_buffer(&mut state)?;
        }
        if self.written() < upto {
            let detail = format!("only {} bytes were appended, not {upto}", self.written());
            return Err(Error::new(ErrorKind::Invalid, "flushing", detail).on(self.object.clone()));
        }
        Ok(())
    }

    /// Writes the whole buffer to the page cache at once.
    fn flush_buffer(&self, state: &mut WriteState) -> Result<()> {
        if self.has_failed.load(Ordering::Acquire)
            && let Some(error) = &self.failures.lock().write
        {
            return Err(error.clone());
        }
        let _operation = self.track_operation("writing");
        // Check that the directory still exists: writes to a removed file succeed, and would be acknowledged.
        (self.dir.check_cached()).map_err(|error| failure("writing", &error))?;
        std::mem::swap(&mut self.pending.lock().bytes, &mut state.spare);
        let from = self.written.load(Ordering::Relaxed);
        let end = from + state.spare.len() as u64;
        state.allocator.preallocate(&self.file, end);
        kill_point::hit_write(&self.object, &state.spare, |half| {
            let _written = sys::write_all_at(&self.file, half, from);
        });
        let result = sys::write_all_at(&self.file, &state.spare, from);
        state.spare.clear();
        if state.spare.capacity() > MAX_RETAINED_BYTES {
            state.spare = Vec::new();
        }
        if let Err(error) = result {
            return Err(self.roll_back(state, from, &error));
        }
        self.written.store(end, Ordering::Release);
        let synced = self.group.synced();
        state.allocator.on_write(&self.file, end, synced);
        Ok(())
    }

    /// Truncates the file to its length before the failed write, and makes all further writes fail.
    fn roll_back(&self, state: &mut WriteState, len: u64, error: &io::Error) -> Error {
        // If truncation fails too, a prefix of the write remains, which replay recognises.
        if self.file.set_len(len).is_ok() {
            state.allocator.on_truncate(len);
        }
        let error = failure("writing", error).on(self.object.clone()).at(len);
        self.failures.lock().write = Some(error.clone());
        self.has_failed.store(true, Ordering::Release);
        error
    }

    /// Makes all further writes fail, because the object is being reopened or replaced.
    pub(super) fn invalidate(&self) {
        // Wait for any write in progress.
        let _guard = self.write_state.lock();
        let detail = "the file was reopened or replaced by another writer";
        let error = Error::new(ErrorKind::Closed, "writing", detail);
        let mut failures = self.failures.lock();
        failures.write.get_or_insert(error.on(self.object.clone()));
        self.has_failed.store(true, Ordering::Release);
    }

    pub(super) fn sync_failure(&self) -> Option<Error> {
        if !self.has_failed.load(Ordering::Acquire) {
            return None;
        }
        self.failures.lock().sync.clone()
    }

    pub(super) fn group(&self) -> &GroupSync {
        &self.group
    }

    /// Syncs the file and, the first time, its directory entry. A failure is permanent: the file is never synced again.
    pub(super) fn sync(&self) -> Result<()> {
        let result = self.sync_dir_entry().and_then(|()| {
            let _operation = self.track_operation("syncing");
            self.file.sync_data()
        });
        result.map_err(|error| {
            let at = self.group.synced();
            let error = failure("syncing", &error).on(self.object.clone()).at(at);
            // A full disk is reported as a failed sync too, because freeing space does not repair this file.
            let error = match error.kind() {
                ErrorKind::Lost => error,
                _ => error.into_kind(ErrorKind::Failed),
            };
            self.failures.lock().sync = Some(error.clone());
            self.has_failed.store(true, Ordering::Release);
            error
        })
    }

    /// Writes and syncs on a thread of the file's queue.
    #[cold]
    fn spawn_persist(self: &Arc<Self>, upto: u64, durability: Durability) -> Completion<()> {
        let file = Arc::clone(self);
        self.sync_queue.run(move || {
            file.ensure_written(upto, file.write_state.lock())?;
            match durability {
                Durability::Written => Ok(()),
                Durability::Synced => file.sync_blocking(upto),
            }
        })
    }

    fn track_operation(&self, action: &'static str) -> Option<OperationGuard<'_>> {
        self.directory.operations.begin(action, Some(&self.object))
    }

    fn sync_dir_entry(&self) -> io::Result<()> {
        if !self.is_dir_entry_synced.load(Ordering::Acquire) {
            let _operation = self.track_operation("syncing the name");
            sync_dir(&self.dir, &self.parent)?;
            self.is_dir_entry_synced.store(true, Ordering::Release);
        }
        Ok(())
    }
}

impl Drop for AppendFile {
    fn drop(&mut self) {
        let allocator = &self.write_state.get_mut().allocator;
        allocator.finish(&self.file, self.group.synced());
        let allocated = allocator.allocated();
        let written = *self.written.get_mut();
        self.directory.unregister_writer(&self.object, self.id, || {
            if allocated > written {
                // If truncation fails, only space is wasted, because trailing zeros count as a clean end of the file.
                let _ = self.dir.run(|_| self.file.set_len(written));
            }
        });
    }
}

/// A future that completes when the first `upto` bytes have reached a durability level.
struct DurabilityFuture {
    file: Arc<AppendFile>,
    upto: u64,
    durability: Durability,
    /// Identifies this future among the waiters for a sync.
    waiter_id: Option<u64>,
    /// The background write and sync, used for archive files and when another write is stalled.
    job: Option<Completion<()>>,
}

impl Future for DurabilityFuture {
    type Output = Result<()>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Self {
            file,
            upto,
            durability,
            waiter_id,
            job,
        } = &mut *self;
        if is_archive(&file.object) || job.is_some() {
            let job = job.get_or_insert_with(|| file.spawn_persist(*upto, *durability));
            return Pin::new(job).poll(context);
        }
        if file.group.synced() >= *upto {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = file.sync_failure() {
            return Poll::Ready(Err(error));
        }
        if file.written() < *upto {
            let Some(state) = file.lock_for_write() else {
                let job = job.insert(file.spawn_persist(*upto, *durability));
                return Pin::new(job).poll(context);
            };
            file.ensure_written(*upto, state)?;
        }
        match durability {
            Durability::Written => Poll::Ready(Ok(())),
            Durability::Synced => file.poll_synced(*upto, waiter_id, context),
        }
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::path::Path;
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::Waker;
    use std::thread;

    use super::Durability::{Synced, Written};
    use super::*;
    use crate::block_on;
    use crate::embedded::io_pool::Workers;

    /// Creates a writer for `path`, which is a regular file or a device that simulates a failure.
    fn writer_on(path: impl AsRef<Path>, workers: &Workers) -> FileWriter {
        let init = AppendFileInit {
            id: 1,
            file: File::options().write(true).open(path).unwrap(),
            object: Object::Table(1),
            dir: Arc::new(DataDir::open("/".as_ref()).unwrap()),
            parent: ".".into(),
            len: 0,
        };
        let directory = Arc::new(Directory::new("/".into(), None));
        let file = AppendFile::new(init, directory, workers.queue().clone());
        FileWriter::new(Arc::new(file))
    }

    #[test]
    fn one_sync_covers_all_earlier_writes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let workers = Workers::new("test", 1);
        let mut writer = writer_on(file.path(), &workers);
        let (release, released) = mpsc::channel::<()>();
        workers.queue().submit(move || released.recv().unwrap());
        let mut context = Context::from_waker(Waker::noop());
        let mut futures = Vec::new();
        for _ in 0..5 {
            let end = writer.append(b"record").unwrap();
            let mut future = Box::pin(writer.settle(end, Synced));
            assert!(future.as_mut().poll(&mut context).is_pending());
            futures.push(future);
        }
        // This job is queued after the sync that the five futures requested. A second sync would be queued after this job.
        let (done, is_done) = mpsc::channel();
        workers.queue().submit(move || done.send(()).unwrap());
        release.send(()).unwrap();
        is_done.recv().unwrap();
        for future in &mut futures {
            assert!(future.as_mut().poll(&mut context).is_ready());
        }
    }

    #[test]
    fn a_full_disk_is_reported_to_every_waiter() {
        let workers = Workers::new("test", 1);
        let mut writer = writer_on("/dev/full", &workers);
        let first = writer.append(b"one").unwrap();
        let second = writer.append(b"two").unwrap();
        for upto in [first, second] {
            let error = block_on(writer.settle(upto, Written)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Full);
            assert_eq!(error.offset(), Some(0));
        }
        assert_eq!(writer.append(b"three").unwrap_err().kind(), ErrorKind::Full);
    }

    #[test]
    fn after_a_failed_sync_nothing_more_is_synced() {
        // `/dev/null` accepts writes, but fails syncs.
        let workers = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &workers);
        let end = writer.append(b"one").unwrap();
        block_on(writer.settle(end, Written)).unwrap();
        for durability in [Synced, Synced, Written] {
            let error = block_on(writer.settle(end, durability)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Failed);
            assert!(error.to_string().starts_with("syncing: table 1"), "{error}");
        }
        assert_eq!(writer.append(b"two").unwrap_err().kind(), ErrorKind::Failed);
    }

    #[test]
    fn a_failed_sync_reaches_waiters_that_do_not_block() {
        let workers = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &workers);
        let end = writer.append(b"one").unwrap();
        let mut future = pin!(writer.settle(end, Synced));
        let mut context = Context::from_waker(Waker::noop());
        let mut polls = 0;
        let error = loop {
            match future.as_mut().poll(&mut context) {
                Poll::Ready(result) => break result.unwrap_err(),
                Poll::Pending => polls += 1,
            }
            assert!(polls < 10_000, "the sync never ran");
            thread::sleep(Duration::from_millis(1));
        };
        assert_eq!(error.kind(), ErrorKind::Failed);
    }

    #[test]
    fn waiting_beyond_the_appended_bytes_fails() {
        let workers = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &workers);
        let end = writer.append(b"one").unwrap();
        let error = block_on(writer.settle(end + 1, Written)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
}
