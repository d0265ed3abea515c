//! The state directory (`--state`) and its files.
//!
//! ```text
//! LOCK             locked by the running `trilith follow`
//! state.json       source, target, position and skipped data; after the takeover, its summary
//! take-over        a takeover request, valid while the requesting process has the file locked
//! take-over.lock   also locked by that process, to serialise requests
//! fence            the source's previous setting, while a takeover is in progress
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::spool::Spool;
use super::takeover::Takeover;
use crate::embedded::files::durable::rename_durably;
use crate::embedded::sys;
use crate::tools::error::CliError;

const REQUEST_FILE: &str = "take-over";

/// The state directory of `trilith follow`.
#[derive(Clone)]
pub struct StateDir(PathBuf);

/// A pending takeover request. It is withdrawn on drop, or when the process exits or is killed.
pub struct TakeoverRequest {
    _file: File,
    _lock: File,
}

impl StateDir {
    /// Opens the directory, creating it if necessary.
    pub fn open(path: &Path) -> Result<Self, CliError> {
        let this = Self(path.to_owned());
        if !path.is_dir() {
            sys::create_private_dir(path).map_err(|error| this.write_error(&error))?;
        }
        Ok(this)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Tries to lock the directory for this process. Returns `None` if another process holds the lock.
    pub fn try_lock(&self) -> Result<Option<File>, CliError> {
        let file = File::create(self.0.join("LOCK")).map_err(|error| self.write_error(&error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(self.write_error(&error)),
        }
    }

    /// Requests a takeover from the running `trilith follow`. Blocks while another request is pending.
    pub fn request(&self, takeover: Takeover) -> Result<TakeoverRequest, CliError> {
        let request = || {
            let lock = File::create(self.0.join("take-over.lock"))?;
            lock.lock()?;
            // The file is replaced before it is locked, so an earlier request never looks valid again.
            self.replace(REQUEST_FILE, &takeover, false)?;
            let file = File::open(self.0.join(REQUEST_FILE))?;
            file.lock_shared()?;
            Ok(TakeoverRequest {
                _file: file,
                _lock: lock,
            })
        };
        request().map_err(|error| self.write_error(&error))
    }

    /// Returns the takeover that another process has requested, if any.
    pub fn pending_request(&self) -> Option<Takeover> {
        let file = File::open(self.0.join(REQUEST_FILE)).ok()?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => serde_json::from_reader(file).ok(),
            _ => None,
        }
    }

    /// Creates an empty spool in the directory.
    pub fn spool(&self, name: &str) -> Result<Spool, CliError> {
        Spool::create(&self.0.join(name)).map_err(|error| self.write_error(&error))
    }

    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.0.join(name)).ok()?).ok()
    }

    /// Replaces a file atomically. With `sync`, the new file survives a power loss.
    pub fn write(&self, name: &str, content: &impl Serialize, sync: bool) -> Result<(), CliError> {
        (self.replace(name, content, sync)).map_err(|error| self.write_error(&error))
    }

    /// Removes a file durably, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), CliError> {
        match fs::remove_file(self.0.join(name)).and_then(|()| sys::sync_dir(&self.0)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.write_error(&error)),
            _ => Ok(()),
        }
    }

    fn replace(&self, name: &str, content: &impl Serialize, sync: bool) -> io::Result<()> {
        let temp_path = self.0.join(format!("{name}.draft"));
        let mut file = File::create(&temp_path)?;
        file.write_all(&serde_json::to_vec(content)?)?;
        if !sync {
            return fs::rename(&temp_path, self.0.join(name));
        }
        file.sync_all()?;
        rename_durably(&temp_path, &self.0.join(name))
    }

    fn write_error(&self, error: &io::Error) -> CliError {
        let dir = self.0.display();
        CliError::failed(
            format!("cannot write to state directory {dir}: {error}"),
            "set --state to a writable directory with free space",
        )
    }
}
