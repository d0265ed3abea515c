//! Appending to one file: a buffer, and one write and one sync for all that wait for them.
//!
//! Bytes go buffer -> page cache (`Written`) -> disk (`Synced`). The first wait that is polled writes everything that
//! is buffered; the others find it done. After a failed write nothing more is written, after a failed sync nothing is
//! synced: what the kernel then holds is not known to be what was written.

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
use super::directory::{Directory, sync_folder};
use super::failure::failure;
use super::group_sync::GroupSync;
use super::growth::Growth;
use super::operations::Running;
use super::{is_archive, kill_point};
use crate::workers::{Completion, Queue};
use crate::{blocking, sys};

/// A buffer this full goes to the page cache on append, so that a writer that never waits until its bytes are durable
/// holds little. Archive files are written only when they are settled.
const BUFFER_FULL: usize = 1 << 20;
/// A buffer that one huge append has grown beyond this is let go.
const BUFFER_KEPT: usize = 4 << 20;
/// A write that takes longer than this is waiting for the disk.
const MAX_LOCK_WAIT: Duration = Duration::from_millis(50);

/// The [`trilith::Writer`] of a [`FileStorage`](super::FileStorage).
pub struct FileWriter(Arc<AppendFile>);

impl Writer for FileWriter {
    fn append(&mut self, bytes: &[u8]) -> Result<u64> {
        self.0.append(bytes)
    }

    fn settle(&self, upto: u64, to: Durability) -> impl Future<Output = Result<()>> + Send + use<> {
        Settle {
            file: self.0.clone(),
            upto,
            to,
            ticket: None,
            job: None,
        }
    }
}

impl FileWriter {
    pub(super) fn new(file: Arc<AppendFile>) -> Self {
        Self(file)
    }

    /// Syncs the file's name now instead of with its first sync.
    pub(super) fn sync_name(&self) -> Result<()> {
        let synced = self.0.sync_name();
        synced.map_err(|error| failure("creating the file", &error).on(self.0.object.clone()))
    }
}

/// What a writer and the tasks that wait on it share.
pub(super) struct AppendFile {
    id: u64,
    object: Object,
    file: File,
    dir: Arc<DataDir>,
    folder: PathBuf,
    pending: Mutex<Pending>,
    disk: Mutex<Disk>,
    /// Bytes in the page cache; moves under `disk`.
    written: AtomicU64,
    group: GroupSync,
    /// Whether the directory is known to hold the file's name after a power loss.
    is_name_synced: AtomicBool,
    /// Set with, and read before, `failures`: it keeps their lock off the fast path.
    has_failed: AtomicBool,
    failures: Mutex<Failures>,
    /// Keeps the store locked while it is written to.
    directory: Arc<Directory>,
    pub(super) syncs: Arc<Queue>,
}

struct Pending {
    bytes: Vec<u8>,
    end: u64,
}

struct Disk {
    /// The buffer that is not being appended to. Two take turns, so that nothing is allocated.
    spare: Vec<u8>,
    growth: Growth,
}

#[derive(Default)]
struct Failures {
    write: Option<Error>,
    sync: Option<Error>,
}

/// What an [`AppendFile`] begins from.
pub(super) struct Start {
    /// Which of its object's writers this is.
    pub id: u64,
    pub file: File,
    pub object: Object,
    pub dir: Arc<DataDir>,
    /// The folder in `dir` that has the file.
    pub folder: PathBuf,
    /// Bytes that are there, synced and under a synced name; 0 for a new file.
    pub len: u64,
}

impl AppendFile {
    pub(super) fn new(start: Start, directory: Arc<Directory>, syncs: Arc<Queue>) -> Self {
        let Start {
            id,
            file,
            object,
            dir,
            folder,
            len,
        } = start;
        let growth = Growth::new(&file, len, &object);
        Self {
            id,
            object,
            file,
            dir,
            folder,
            pending: Mutex::new(Pending {
                bytes: Vec::new(),
                end: len,
            }),
            disk: Mutex::new(Disk {
                spare: Vec::new(),
                growth,
            }),
            written: AtomicU64::new(len),
            group: GroupSync::new(len),
            is_name_synced: AtomicBool::new(len > 0),
            has_failed: AtomicBool::new(false),
            failures: Mutex::default(),
            directory,
            syncs,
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
            (pending.end, pending.bytes.len() >= BUFFER_FULL)
        };
        if is_full && !is_archive(&self.object) {
            // Into the page cache: a copy, not a wait. Behind a write that hangs, the bytes stay in the buffer.
            if let Some(mut disk) = self.lock_disk() {
                self.write_out(&mut disk)?;
            }
        }
        Ok(end)
    }

    /// Bytes in the page cache.
    pub(super) fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }

    /// Takes the right to write. A thread that must not block gives up if another write hangs, so that a stalled disk
    /// takes one such thread and not all of them.
    #[inline]
    fn lock_disk(&self) -> Option<MutexGuard<'_, Disk>> {
        self.disk
            .try_lock()
            .or_else(|| match blocking::is_allowed() {
                true => Some(self.disk.lock()),
                false => self.disk.try_lock_for(MAX_LOCK_WAIT),
            })
    }

    /// Sees that the first `upto` bytes are in the page cache.
    #[inline]
    fn write_through(&self, upto: u64, mut disk: MutexGuard<'_, Disk>) -> Result<()> {
        if self.written() < upto {
            self.write_out(&mut disk)?;
        }
        if self.written() < upto {
            let detail = format!("only {} bytes were appended, not {upto}", self.written());
            return Err(Error::new(ErrorKind::Invalid, "flushing", detail).on(self.object.clone()));
        }
        Ok(())
    }

    /// Writes all that is buffered, in one go.
    fn write_out(&self, disk: &mut Disk) -> Result<()> {
        if self.has_failed.load(Ordering::Acquire)
            && let Some(error) = &self.failures.lock().write
        {
            return Err(error.clone());
        }
        let _timed = self.timed("writing");
        // Writes to a removed file succeed, and would be acknowledged.
        (self.dir.check_cached()).map_err(|error| failure("writing", &error))?;
        std::mem::swap(&mut self.pending.lock().bytes, &mut disk.spare);
        let from = self.written.load(Ordering::Relaxed);
        let end = from + disk.spare.len() as u64;
        disk.growth.reserve(&self.file, end);
        kill_point::reach_write(&self.object, &disk.spare, |half| {
            let _written = sys::write_all_at(&self.file, half, from);
        });
        let outcome = sys::write_all_at(&self.file, &disk.spare, from);
        disk.spare.clear();
        if disk.spare.capacity() > BUFFER_KEPT {
            disk.spare = Vec::new();
        }
        if let Err(error) = outcome {
            return Err(self.cut_back(disk, from, &error));
        }
        self.written.store(end, Ordering::Release);
        disk.growth.written(&self.file, end, self.group.synced());
        Ok(())
    }

    /// Leaves the file as it was before the write that failed, and takes no other.
    fn cut_back(&self, disk: &mut Disk, to: u64, error: &io::Error) -> Error {
        // Where the cut fails too, a prefix of the write stays behind; replay recognises it.
        if self.file.set_len(to).is_ok() {
            disk.growth.cut(to);
        }
        let error = failure("writing", error).on(self.object.clone()).at(to);
        self.failures.lock().write = Some(error.clone());
        self.has_failed.store(true, Ordering::Release);
        error
    }

    /// Takes no writes any more: the object is being opened again, or replaced.
    pub(super) fn retire(&self) {
        // Behind a write that is under way.
        let _disk = self.disk.lock();
        let error = Error::new(
            ErrorKind::Closed,
            "writing",
            "the file was reopened or replaced by another writer",
        );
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

    /// Syncs the file, and its name once. A failure is kept: the file is never synced again.
    pub(super) fn sync(&self) -> Result<()> {
        let outcome = self.sync_name().and_then(|()| {
            let _timed = self.timed("syncing");
            self.file.sync_data()
        });
        outcome.map_err(|error| {
            let at = self.group.synced();
            let error = failure("syncing", &error).on(self.object.clone()).at(at);
            // No room for the journal is still a failed sync: freeing some does not repair this file.
            let error = match error.kind() {
                ErrorKind::Lost => error,
                _ => error.into_kind(ErrorKind::Failed),
            };
            self.failures.lock().sync = Some(error.clone());
            self.has_failed.store(true, Ordering::Release);
            error
        })
    }

    fn timed(&self, action: &'static str) -> Option<Running<'_>> {
        self.directory.operations.begin(action, Some(&self.object))
    }

    fn sync_name(&self) -> io::Result<()> {
        if !self.is_name_synced.load(Ordering::Acquire) {
            let _timed = self.timed("syncing the name");
            sync_folder(&self.dir, &self.folder)?;
            self.is_name_synced.store(true, Ordering::Release);
        }
        Ok(())
    }
}

impl Drop for AppendFile {
    fn drop(&mut self) {
        let growth = &self.disk.get_mut().growth;
        growth.finish(&self.file, self.group.synced());
        let allocated = growth.allocated();
        let written = *self.written.get_mut();
        self.directory.writer_gone(&self.object, self.id, || {
            if allocated > written {
                // Only space is lost if this fails: zeros at the end are a clean end.
                let _ = self.dir.run(|_| self.file.set_len(written));
            }
        });
    }
}

/// The wait for some bytes to reach a durability.
struct Settle {
    file: Arc<AppendFile>,
    upto: u64,
    to: Durability,
    /// Its place among the tasks that wait for a sync.
    ticket: Option<u64>,
    /// The write and sync of an archive file, or of a file on which another write hangs.
    job: Option<Completion<()>>,
}

impl AppendFile {
    /// Writes and syncs on a thread of the file's queue.
    #[cold]
    fn settle_in_background(self: &Arc<Self>, upto: u64, to: Durability) -> Completion<()> {
        let file = Arc::clone(self);
        self.syncs.run(move || {
            file.write_through(upto, file.disk.lock())?;
            match to {
                Durability::Written => Ok(()),
                Durability::Synced => file.sync_here(upto),
            }
        })
    }
}

impl Future for Settle {
    type Output = Result<()>;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Self {
            file,
            upto,
            to,
            ticket,
            job,
        } = &mut *self;
        if is_archive(&file.object) || job.is_some() {
            let job = job.get_or_insert_with(|| file.settle_in_background(*upto, *to));
            return Pin::new(job).poll(context);
        }
        if file.group.synced() >= *upto {
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = file.sync_failure() {
            return Poll::Ready(Err(error));
        }
        if file.written() < *upto {
            let Some(disk) = file.lock_disk() else {
                let job = job.insert(file.settle_in_background(*upto, *to));
                return Pin::new(job).poll(context);
            };
            file.write_through(*upto, disk)?;
        }
        match to {
            Durability::Written => Poll::Ready(Ok(())),
            Durability::Synced => file.poll_synced(*upto, ticket, context),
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
    use std::time::Duration;

    use super::Durability::{Synced, Written};
    use super::*;
    use crate::block_on;
    use crate::workers::Workers;

    /// A writer on a device that fails in its own way, or on a file.
    fn writer_on(path: impl AsRef<Path>, syncs: &Workers) -> FileWriter {
        let start = Start {
            id: 1,
            file: File::options().write(true).open(path).unwrap(),
            object: Object::Table(1),
            dir: Arc::new(DataDir::open("/".as_ref()).unwrap()),
            folder: ".".into(),
            len: 0,
        };
        let directory = Arc::new(Directory::new("/".into(), None));
        let file = AppendFile::new(start, directory, syncs.queue().clone());
        FileWriter::new(Arc::new(file))
    }

    #[test]
    fn one_sync_serves_all_writes_that_came_before_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let syncs = Workers::new("test", 1);
        let mut writer = writer_on(file.path(), &syncs);
        let (release, released) = mpsc::channel::<()>();
        syncs.queue().submit(move || released.recv().unwrap());
        let mut context = Context::from_waker(Waker::noop());
        let mut waits = Vec::new();
        for _ in 0..5 {
            let end = writer.append(b"record").unwrap();
            let mut wait = Box::pin(writer.settle(end, Synced));
            assert!(wait.as_mut().poll(&mut context).is_pending());
            waits.push(wait);
        }
        // Comes behind what the five have asked for. A second sync would have to come behind it.
        let (done, is_done) = mpsc::channel();
        syncs.queue().submit(move || done.send(()).unwrap());
        release.send(()).unwrap();
        is_done.recv().unwrap();
        for wait in &mut waits {
            assert!(wait.as_mut().poll(&mut context).is_ready());
        }
    }

    #[test]
    fn a_full_disk_is_full_to_every_waiter() {
        let syncs = Workers::new("test", 1);
        let mut writer = writer_on("/dev/full", &syncs);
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
        // It takes writes and refuses to be synced.
        let syncs = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &syncs);
        let end = writer.append(b"one").unwrap();
        block_on(writer.settle(end, Written)).unwrap();
        for to in [Synced, Synced, Written] {
            let error = block_on(writer.settle(end, to)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Failed);
            assert!(error.to_string().starts_with("syncing: table 1"), "{error}");
        }
        assert_eq!(writer.append(b"two").unwrap_err().kind(), ErrorKind::Failed);
    }

    #[test]
    fn a_failed_sync_reaches_waiters_that_do_not_block() {
        let syncs = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &syncs);
        let end = writer.append(b"one").unwrap();
        let mut settle = pin!(writer.settle(end, Synced));
        let mut context = Context::from_waker(Waker::noop());
        let mut polls = 0;
        let error = loop {
            match settle.as_mut().poll(&mut context) {
                Poll::Ready(outcome) => break outcome.unwrap_err(),
                Poll::Pending => polls += 1,
            }
            assert!(polls < 10_000, "nobody syncs");
            thread::sleep(Duration::from_millis(1));
        };
        assert_eq!(error.kind(), ErrorKind::Failed);
    }

    #[test]
    fn what_was_not_appended_cannot_settle() {
        let syncs = Workers::new("test", 1);
        let mut writer = writer_on("/dev/null", &syncs);
        let end = writer.append(b"one").unwrap();
        let error = block_on(writer.settle(end + 1, Written)).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
}
