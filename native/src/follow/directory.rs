//! The files of `--state`.
//!
//! ```text
//! LOCK             locked by the process that follows
//! state.json       source, target, position, what was skipped; after the takeover its summary
//! take-over        a request, which is valid while the process that made it has the file locked
//! take-over.lock   locked by that process too, so that there is one request at a time
//! fence            the source's previous setting, while a takeover is in progress
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::spool::Spool;
use super::takeover::Takeover;
use crate::files::durable::rename_durably;
use crate::operate::Problem;
use crate::sys;

const REQUEST: &str = "take-over";

/// See the module.
#[derive(Clone)]
pub struct Directory(PathBuf);

/// A request for a takeover. Dropping it withdraws it, as does the end of the process, even by a kill.
pub struct Request {
    _file: File,
    _turn: File,
}

impl Directory {
    /// Opens or creates it.
    pub fn open(path: &Path) -> Result<Self, Problem> {
        let this = Self(path.to_owned());
        if !path.is_dir() {
            sys::create_private_dir(path).map_err(|error| this.unusable(&error))?;
        }
        Ok(this)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Takes the lock of the process that follows, if it is free.
    pub fn try_lock(&self) -> Result<Option<File>, Problem> {
        let file = File::create(self.0.join("LOCK")).map_err(|error| self.unusable(&error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(self.unusable(&error)),
        }
    }

    /// Asks the process that follows to take over. Waits while another request is pending.
    pub fn request(&self, takeover: Takeover) -> Result<Request, Problem> {
        let request = || {
            let turn = File::create(self.0.join("take-over.lock"))?;
            turn.lock()?;
            // The file is replaced before it is locked, so an earlier request never looks valid again.
            self.replace(REQUEST, &takeover, false)?;
            let file = File::open(self.0.join(REQUEST))?;
            file.lock_shared()?;
            Ok(Request {
                _file: file,
                _turn: turn,
            })
        };
        request().map_err(|error| self.unusable(&error))
    }

    /// The takeover that another process is waiting for.
    pub fn requested(&self) -> Option<Takeover> {
        let file = File::open(self.0.join(REQUEST)).ok()?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => serde_json::from_reader(file).ok(),
            _ => None,
        }
    }

    /// An empty spool on the directory's disk.
    pub fn spool(&self, name: &str) -> Result<Spool, Problem> {
        Spool::create(&self.0.join(name)).map_err(|error| self.unusable(&error))
    }

    pub fn read<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.0.join(name)).ok()?).ok()
    }

    /// Replaces a file atomically, and syncs it if it `must_last` through a power loss.
    pub fn write(
        &self,
        name: &str,
        content: &impl Serialize,
        must_last: bool,
    ) -> Result<(), Problem> {
        (self.replace(name, content, must_last)).map_err(|error| self.unusable(&error))
    }

    /// Removes a file durably, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), Problem> {
        match fs::remove_file(self.0.join(name)).and_then(|()| sys::sync_dir(&self.0)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.unusable(&error)),
            _ => Ok(()),
        }
    }

    fn replace(&self, name: &str, content: &impl Serialize, must_last: bool) -> io::Result<()> {
        let draft = self.0.join(format!("{name}.draft"));
        let mut file = File::create(&draft)?;
        file.write_all(&serde_json::to_vec(content)?)?;
        if !must_last {
            return fs::rename(&draft, self.0.join(name));
        }
        file.sync_all()?;
        rename_durably(&draft, &self.0.join(name))
    }

    fn unusable(&self, error: &io::Error) -> Problem {
        let what = format!(
            "cannot write to state directory {}: {error}",
            self.0.display()
        );
        Problem::failed(what, "set --state to a writable directory with free space")
    }
}
