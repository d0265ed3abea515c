//! Exclusive access to a store, by a lock on the file LOCK. The operating system releases it when its holder exits.
//!
//! The npm package takes the same lock where Node.js can. Elsewhere, its [`pid_file`] marks the store as in use.
//! docs/internals/format.md describes the protocol.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Seek, Write};
use std::path::Path;
use std::sync::Arc;

use trilith::{Error, ErrorKind, Result};

use super::data_dir::DataDir;
use super::failure::failure;
use super::{names, pid_file};
use crate::embedded::sys;

const CONTEXT: &str = "locking the store";

/// The lock on a store, which is released on drop.
#[derive(Debug)]
pub(super) struct Lock {
    file: Arc<File>,
    dir: Arc<DataDir>,
    pid: u32,
}

impl Lock {
    /// Returns the locked directory. A clone of this handle does not keep the lock.
    pub(super) fn dir(&self) -> &Arc<DataDir> {
        &self.dir
    }
}

impl Drop for Lock {
    /// Unlocks explicitly. Closing the file is not enough: a child process shares the lock between `fork` and `exec`.
    fn drop(&mut self) {
        // A forked copy must not release its parent's lock.
        if self.pid == std::process::id() {
            self.dir.release();
            let _ = self.file.unlock();
        }
    }
}

pub(super) fn acquire(root: &Path) -> Result<Lock> {
    let opened = sys::open_lock_file(&root.join(names::LOCK));
    let mut file = opened.map_err(|error| match sys::is_sharing_violation(&error) {
        true => locked_error(root, None),
        false => failure(CONTEXT, &error),
    })?;
    match file.try_lock() {
        Ok(()) => {
            let (file, pid) = (Arc::new(file), std::process::id());
            let dir = DataDir::take_over(root, &file).map_err(|error| failure(CONTEXT, &error))?;
            let dir = Arc::new(dir);
            let lock = Lock { file, dir, pid };
            if let Some(holder) = pid_file::holder(root) {
                return Err(locked_error(root, holder.pid));
            }
            // The PID is only informational, so the lock works without it.
            let _ = write_pid(&lock.file);
            Ok(lock)
        }
        Err(TryLockError::WouldBlock) => Err(locked_error(root, read_pid(&mut file))),
        Err(TryLockError::Error(error)) => Err(failure(CONTEXT, &error)),
    }
}

pub(super) fn locked_error(root: &Path, pid: Option<u32>) -> Error {
    let root = root.display();
    let detail = match pid {
        Some(pid) if pid == std::process::id() => format!(
            "{root} is already open in this process; close the store and drop all its handles first"
        ),
        Some(pid) => format!("{root} is open in process {pid}"),
        None => format!("{root} is open in another process"),
    };
    Error::new(ErrorKind::Locked, CONTEXT, detail)
}

fn write_pid(mut file: &File) -> io::Result<()> {
    file.set_len(0)?;
    file.rewind()?;
    let text = format!("{} {}", std::process::id(), pid_file::pid_scope());
    writeln!(file, "{}", text.trim_end())
}

/// Reads the holder's PID. Returns `None` on systems where a lock also prevents reading, and for a PID from another
/// container.
fn read_pid(file: &mut File) -> Option<u32> {
    let mut text = String::new();
    file.take(200).read_to_string(&mut text).ok()?;
    let (pid, scope) = match text.trim_end().split_once(' ') {
        Some((pid, scope)) => (pid, Some(scope)),
        None => (text.trim_end(), None),
    };
    let is_local_pid = scope.is_none_or(|scope| scope == pid_file::pid_scope());
    pid.parse().ok().filter(|_| is_local_pid)
}
