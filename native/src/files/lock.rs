//! One process, one storage object: a lock on the file LOCK, which the system lets go with its holder.
//!
//! The npm package takes the same lock where Node can; where it cannot, its [`note`] counts. docs/internals/format.md has the
//! protocol.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use trilith::{Error, ErrorKind, Result};

use super::data_dir::DataDir;
use super::failure::failure;
use super::{names, note};
use crate::sys;

const DOING: &str = "locking the store";

/// The lock, which is held until this is dropped.
#[derive(Debug)]
pub(super) struct Lock {
    file: Arc<File>,
    dir: Arc<DataDir>,
    pid: u32,
}

impl Lock {
    /// The locked directory. Keeping it does not keep the lock.
    pub(super) fn dir(&self) -> &Arc<DataDir> {
        &self.dir
    }
}

impl Drop for Lock {
    /// Closing the file is not enough: a child process shares its lock between `fork` and `exec`.
    fn drop(&mut self) {
        // A forked copy must not release its parent's lock.
        if self.pid == std::process::id() {
            self.dir.release();
            let _ = self.file.unlock();
        }
    }
}

pub(super) fn take(root: &Path) -> Result<Lock> {
    let opened = sys::open_lock_file(&root.join(names::LOCK));
    let mut file = opened.map_err(|error| match sys::is_shut_by_others(&error) {
        true => locked(root, None),
        false => failure(DOING, &error),
    })?;
    match file.try_lock() {
        Ok(()) => {
            let (file, pid) = (Arc::new(file), std::process::id());
            let dir = DataDir::take_over(root, &file).map_err(|error| failure(DOING, &error))?;
            let dir = Arc::new(dir);
            let lock = Lock { file, dir, pid };
            if let Some(holder) = note::holder(root) {
                return Err(locked(root, holder.pid));
            }
            // The number is for people only: without it the lock holds just as well.
            let _ = write_pid(&lock.file);
            Ok(lock)
        }
        Err(TryLockError::WouldBlock) => Err(locked(root, read_pid(&mut file))),
        Err(TryLockError::Error(error)) => Err(failure(DOING, &error)),
    }
}

pub(super) fn locked(root: &Path, pid: Option<u32>) -> Error {
    let root = root.display();
    let detail = match pid {
        Some(pid) if pid == std::process::id() => format!(
            "{root} is already open in this process; close the store and drop all its handles first"
        ),
        Some(pid) => format!("{root} is open in process {pid}"),
        None => format!("{root} is open in another process"),
    };
    Error::new(ErrorKind::Locked, DOING, detail)
}

fn write_pid(mut file: &File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    let text = format!("{} {}", std::process::id(), note::here());
    writeln!(file, "{}", text.trim_end())
}

/// `None` where a lock also prevents reading, and for an id of another container.
fn read_pid(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(200).read_to_string(&mut text).ok()?;
    let (pid, place) = match text.trim_end().split_once(' ') {
        Some((pid, place)) => (pid, Some(place)),
        None => (text.trim_end(), None),
    };
    let is_numbered_here = place.is_none_or(|place| place == note::here());
    pid.parse().ok().filter(|_| is_numbered_here)
}
