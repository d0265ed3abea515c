//! A node's directory: made beside its place and moved there when it is complete, or opened to be read from.

use std::fs;
use std::path::{Path, PathBuf};

use trilith::ring::driver::{DriverOptions, Start};
use trilith::ring::{Mode, Quorum};
use trilith::{ErrorKind, Options};

use super::backup::parent_of;
use crate::FileStorage;
pub use crate::alone::Node;
use crate::alone::{self, to_be_loaded};
use crate::failure::Failure;
use crate::operate::Problem;
use crate::server::processors;
use crate::sys;

/// What a node that is restored tells others until it is served: serving it tells its real address.
const ADDRESS: &str = "127.0.0.1:6379";

/// Opens a directory as a node that is alone, or makes one there in `mode`.
pub async fn open(path: &Path, memory: u64, mode: Mode) -> Result<Node, Problem> {
    open_in(FileStorage::new(path), path, memory, mode).await
}

/// Opens a storage as a node that is alone; `path` is what errors name.
pub async fn open_in(
    storage: FileStorage,
    path: &Path,
    memory: u64,
    mode: Mode,
) -> Result<Node, Problem> {
    let store = to_be_loaded(Options {
        memory_bytes: usize::try_from(memory).unwrap_or(usize::MAX),
        segment_bytes: (memory / 8).clamp(1 << 20, 64 << 20),
        ..Options::default()
    });
    let of_open = |error: trilith::Error| not_opened(&error, path);
    let quorum = Quorum::new(3, 2, 2).map_err(of_open)?;
    let options = DriverOptions {
        store,
        mode,
        shards: processors(),
        ..DriverOptions::new(ADDRESS, Start::Found { quorum })
    };
    alone::open_in(storage, options).await.map_err(of_open)
}

/// The remedies name no options: each tool has its own.
fn not_opened(error: &trilith::Error, path: &Path) -> Problem {
    let failure = Failure::of_open(error, path);
    // The server's advice for these two names its flag --data.
    let remedy = match error.kind() {
        ErrorKind::Locked => "stop that process, or specify another directory",
        ErrorKind::Invalid => "check that this is the data directory of a Trilith node",
        _ => return Problem::of(failure),
    };
    Problem::failed(failure.what, remedy)
}

/// A directory being made.
pub struct Draft {
    to: PathBuf,
    at: PathBuf,
    is_done: bool,
}

impl Draft {
    /// Begins to make the directory `to`, which must be empty or not be there.
    pub fn of(to: &Path) -> Result<Self, Problem> {
        let is_free = match fs::read_dir(to) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        };
        if !is_free {
            return Err(Problem::failed(
                format!(
                    "{} already exists and is not an empty directory",
                    to.display()
                ),
                "choose a new or empty directory; nothing was changed",
            ));
        }
        let name = to.file_name().unwrap_or_default().to_string_lossy();
        let at = to.with_file_name(format!("{name}.unfinished"));
        if at.exists() {
            return Err(Problem::failed(
                format!(
                    "{} already exists: another run is in progress or was interrupted",
                    at.display()
                ),
                format!(
                    "if no other process is writing to it, remove it and try again: rm -r {}",
                    at.display()
                ),
            ));
        }
        // Its log may tell what is kept of users' passwords.
        let made = fs::create_dir_all(parent_of(to)).and_then(|()| sys::create_private_dir(&at));
        made.map_err(|error| cannot_make(&at, &error))?;
        Ok(Self {
            to: to.to_owned(),
            at,
            is_done: false,
        })
    }

    /// Where it is made.
    pub fn path(&self) -> &Path {
        &self.at
    }

    /// It is complete: moves it to its place.
    pub fn finish(mut self) -> Result<(), Problem> {
        if self.to.exists() {
            fs::remove_dir(&self.to).map_err(|error| cannot_make(&self.to, &error))?;
        }
        fs::rename(&self.at, &self.to).map_err(|error| cannot_make(&self.to, &error))?;
        self.is_done = true;
        sys::sync_dir(parent_of(&self.to)).map_err(|error| cannot_make(&self.to, &error))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_done {
            // A failure is not reported: the reason why the store was not finished is reported already.
            let _ = fs::remove_dir_all(&self.at);
        }
    }
}

fn cannot_make(path: &Path, error: &std::io::Error) -> Problem {
    Problem::failed(
        format!("cannot create {}: {error}", path.display()),
        "check the path, permissions and free disk space",
    )
}
