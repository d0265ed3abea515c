//! [`FileStorage`], which keeps a store in a directory.
//!
//! Writes go to the page cache on the calling thread, and block only if the kernel throttles a sustained writer.
//! Syncs, uncached reads and directory operations run on the storage's own threads, unless the calling thread [may
//! block](crate::embedded::blocking).
//!
//! Archive files are the exception: all of their I/O runs on separate threads, and never on the caller's. An operation
//! that hangs there delays no other file, and its caller can stop waiting.

mod append;
#[cfg(feature = "server")]
pub(crate) mod archive_dir;
mod base_store;
mod checkpoint;
mod data_dir;
mod directory;
pub(crate) mod durable;
mod failure;
#[doc(hidden)]
pub mod fuzz;
mod group_sync;
mod kill_point;
mod lock;
mod names;
mod operations;
mod pid_file;
mod read;
mod space_allocator;
#[cfg(feature = "operate")]
pub(crate) mod staging;
mod swap;
mod tables;

use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use trilith::storage::Operation;
use trilith::{Contents, Object, Result, Storage};

pub use append::FileWriter;
#[cfg(feature = "server")]
pub(crate) use names::NODE_FILES;
pub use read::FileReader;
pub use swap::{StoreSwap, resume_swap};
// The names in 0.2.0 and earlier.
#[doc(hidden)]
pub use swap::{StoreSwap as Exchange, resume_swap as go_on};
#[cfg(feature = "server")]
pub(crate) use tables::MAX_OPEN_TABLES;
pub use tables::set_max_open_tables;

use crate::embedded::blocking;
use crate::embedded::io_pool::{Queue, Workers};
#[cfg(feature = "server")]
pub(crate) use data_dir::DataDir;
use directory::Directory;
pub(crate) use failure::failure;

/// Threads for reads that miss the page cache, and for other blocking operations on the directory.
const JOB_THREADS: usize = 4;

/// Threads for archive files: one each for the AOF, RDB files, the hot-key list and the lost-writes file.
const ARCHIVE_THREADS: usize = 4;

fn is_archive(object: &Object) -> bool {
    matches!(object, Object::Archive(_))
}

/// A [`Storage`] that keeps each object in a file in one directory.
///
/// Clones share the directory. [`Storage::load`] locks it until all clones and writers have been dropped. Most
/// applications call [`open`](crate::open) and do not use this type directly.
///
/// If the directory is removed, moved or emptied, operations fail with `Lost`: appends within a second, and all others at
/// once. A new store at the same path is not affected.
///
/// # Examples
///
/// ```
/// use trilith::{Durability::Synced, Object, Storage, Writer};
/// use trilith_server::{FileStorage, block_on};
/// # let directory = tempfile::tempdir()?;
/// # let path = directory.path().join("store");
/// block_on(async {
///     let storage = FileStorage::new(path);
///     assert_eq!(storage.load().await?.meta, None);
///     let mut writer = storage.create(Object::Segment(1)).await?;
///     let end = writer.append(b"first")?;
///     writer.settle(end, Synced).await
/// })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct FileStorage(Arc<Shared>);

struct Shared {
    directory: Arc<Directory>,
    /// Runs syncs for tasks that must not block. It has one dedicated thread, because concurrent syncs of one disk gain
    /// nothing, and a sync must never queue behind a read.
    sync_workers: Workers,
    io_workers: Workers,
    archive_workers: Workers,
    /// Whether the creation of SSTables blocks forever: see [`FileStorage::stall_table_creation`].
    is_table_creation_stalled: AtomicBool,
}

impl FileStorage {
    /// Creates a storage for the directory `root`. No I/O happens until [`Storage::load`], which creates the directory
    /// if necessary.
    pub fn new(root: impl Into<PathBuf>) -> Self {
        Self::with_directory(Directory::new(root.into(), None))
    }

    /// Creates a copy-on-write view of the store in `base`, which is never modified. Changes go to `root`, which must be
    /// empty.
    pub fn copy_on_write(base: &Path, root: &Path) -> Self {
        let base = base_store::BaseStore::new(base.to_owned());
        Self::with_directory(Directory::new(root.to_owned(), Some(base)))
    }

    #[doc(hidden)]
    pub fn over(base: &Path, root: &Path) -> Self {
        Self::copy_on_write(base, root)
    }

    fn with_directory(directory: Directory) -> Self {
        Self(Arc::new(Shared {
            directory: Arc::new(directory),
            sync_workers: Workers::new("trilith-sync", 1),
            io_workers: Workers::new("trilith-disk", JOB_THREADS),
            archive_workers: Workers::detached("trilith-archio", ARCHIVE_THREADS),
            is_table_creation_stalled: AtomicBool::new(false),
        }))
    }

    /// Blocks all further flushes and compactions until the process exits, as if the disk were infinitely slow.
    #[cfg(feature = "bench")]
    pub(crate) fn stall_table_creation(&self) {
        self.0.is_table_creation_stalled.store(true, Relaxed);
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        self.0.directory.root()
    }

    /// Returns the open directory, for the files that a node keeps beside its store.
    #[cfg(feature = "server")]
    pub(crate) fn data_dir(&self) -> Result<Arc<DataDir>> {
        self.0.directory.locked_dir()
    }

    /// Runs a blocking job: inline if this thread may block, and otherwise on one of the storage's threads.
    fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&Arc<Directory>) -> Result<T> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send {
        self.run_for(false, job)
    }

    /// As [`Self::run`], but a job for the archive always runs on one of the archive's threads.
    fn run_for<T: Send + 'static>(
        &self,
        is_archive: bool,
        job: impl FnOnce(&Arc<Directory>) -> Result<T> + Send + 'static,
    ) -> impl Future<Output = Result<T>> + Send {
        let directory = self.0.directory.clone();
        let queue = self.queue_for(is_archive, &self.0.io_workers);
        async move {
            if blocking::is_allowed() && !is_archive {
                return job(&directory);
            }
            queue.run(move || job(&directory)).await
        }
    }

    fn queue_for(&self, is_archive: bool, default: &Workers) -> Arc<Queue> {
        let workers = match is_archive {
            true => &self.0.archive_workers,
            false => default,
        };
        Arc::clone(workers.queue())
    }
}

impl Storage for FileStorage {
    type Writer = FileWriter;
    type Reader = FileReader;
    type Place = PathBuf;

    fn load(&self) -> impl Future<Output = Result<Contents>> + Send {
        self.run(|directory| directory.load())
    }

    fn commit(&self, meta: Bytes) -> impl Future<Output = Result<()>> + Send {
        self.run(move |directory| directory.commit(&meta))
    }

    async fn create(&self, object: Object) -> Result<FileWriter> {
        if matches!(object, Object::Table(_)) && self.0.is_table_creation_stalled.load(Relaxed) {
            std::future::pending::<()>().await;
        }
        let is_archive = is_archive(&object);
        let sync_queue = self.queue_for(is_archive, &self.0.sync_workers);
        // Sync the directory entry now, or the file's first sync would take two fsyncs, which matters on a slow disk: that
        // sync has a timeout in the archive, and delays writes in the WAL.
        let syncs_dir_entry = !matches!(object, Object::Table(_));
        let created = self.run_for(is_archive, move |directory| {
            let writer = directory.create(object, sync_queue)?;
            if syncs_dir_entry {
                writer.sync_dir_entry()?;
            }
            Ok(writer)
        });
        created.await
    }

    fn resume(
        &self,
        object: Object,
        cut_at: u64,
    ) -> impl Future<Output = Result<FileWriter>> + Send {
        let is_archive = is_archive(&object);
        let sync_queue = self.queue_for(is_archive, &self.0.sync_workers);
        self.run_for(is_archive, move |directory| {
            directory.resume(object, cut_at, sync_queue)
        })
    }

    fn open(&self, object: Object) -> impl Future<Output = Result<FileReader>> + Send {
        let is_archive = is_archive(&object);
        let queue = self.queue_for(is_archive, &self.0.io_workers);
        self.run_for(is_archive, move |directory| directory.open(object, queue))
    }

    fn replace(&self, from: Object, to: Object) -> impl Future<Output = Result<()>> + Send {
        self.run_for(is_archive(&to), move |directory| {
            directory.replace(from, to)
        })
    }

    fn remove(&self, objects: Vec<Object>) -> impl Future<Output = Result<()>> + Send {
        let is_archive = objects.iter().any(is_archive);
        self.run_for(is_archive, move |directory| directory.remove(objects))
    }

    fn checkpoint(
        &self,
        to: PathBuf,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> impl Future<Output = Result<()>> + Send {
        self.run(move |directory| checkpoint::create(directory, &to, &objects, &meta))
    }

    fn owner_check_interval(&self) -> Option<Duration> {
        Some(data_dir::CHECK_INTERVAL)
    }

    fn check_owner(&self) -> impl Future<Output = Result<()>> + Send {
        self.run(|directory| {
            let _operation = (directory.operations).begin("checking the data directory", None);
            let checked = directory.locked_dir()?.check();
            checked.map_err(|error| failure("checking the store's lock", &error))
        })
    }

    fn oldest_operation(&self) -> Option<Operation> {
        self.0.directory.operations.oldest()
    }

    fn room(&self) -> impl Future<Output = Result<Option<u64>>> + Send {
        self.run(|directory| {
            let free = (directory.readable_dir()).and_then(|dir| dir.run(|dir| dir.free_bytes()));
            free.map_err(|error| failure("checking free space", &error))
        })
    }
}
