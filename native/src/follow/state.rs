//! The directory of `--state`: what a later run resumes from, and how one process asks another to take over.
//!
//! ```text
//! LOCK          held by the process that follows
//! state.json    source, target, position, what was passed over; after the takeover its summary
//! take-over     the request
//! ```

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::FollowArgs;
use super::output::Summary;
use super::spool::Spool;
use crate::operate::Problem;
use crate::sys;

const STATE: &str = "state.json";
const REQUEST: &str = "take-over";
/// Any earlier position will do, as long as the source's backlog reaches back to it.
const SAVE_EVERY: Duration = Duration::from_millis(100);

/// A place in the replication stream. The target has everything before it, and perhaps more.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub replication_id: String,
    pub offset: u64,
    /// The database that is selected there.
    pub database: u64,
}

/// The content of `state.json`.
#[derive(Default, Serialize, Deserialize)]
pub struct State {
    source: String,
    target: String,
    pub position: Option<Position>,
    pub skipped: BTreeMap<String, u64>,
    pub summary: Option<Summary>,
}

/// How the source's writes end.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Takeover {
    Fence,
    WritersStopped,
}

impl Takeover {
    pub fn of(args: &FollowArgs) -> Option<Self> {
        args.take_over.then_some(if args.writers_stopped {
            Self::WritersStopped
        } else {
            Self::Fence
        })
    }
}

/// See the module.
pub struct Folder {
    path: PathBuf,
    lock: File,
    pub state: State,
    saved_at: Instant,
}

impl Folder {
    /// Opens or makes it.
    pub fn open(args: &FollowArgs) -> Result<Self, Problem> {
        let path = args.state.clone();
        let made = if path.is_dir() {
            Ok(())
        } else {
            sys::create_private_dir(&path)
        };
        let lock = made.and_then(|()| File::create(path.join("LOCK")));
        Ok(Self {
            lock: lock.map_err(|error| unusable(&path, &error))?,
            path,
            state: State {
                source: args.source.clone(),
                target: args.at.clone(),
                ..State::default()
            },
            saved_at: Instant::now(),
        })
    }

    /// Takes the lock if it is free, and reads the state in any case.
    pub fn try_lock(&mut self) -> Result<bool, Problem> {
        let is_locked = match self.lock.try_lock() {
            Ok(()) => true,
            Err(TryLockError::WouldBlock) => false,
            Err(TryLockError::Error(error)) => return Err(unusable(&self.path, &error)),
        };
        // A state that a power loss has torn is as good as none.
        if let Some(state) = self.read::<State>(STATE) {
            if (&state.source, &state.target) != (&self.state.source, &self.state.target) {
                let what = format!(
                    "{} is about {} and {}.",
                    self.path.display(),
                    state.source,
                    state.target
                );
                return Err(Problem::failed(
                    what,
                    "Name these servers, or another --state",
                ));
            }
            self.state = state;
        }
        Ok(is_locked)
    }

    /// Asks for a takeover, or withdraws that.
    pub fn request(&self, takeover: Option<Takeover>) -> Result<(), Problem> {
        self.write(REQUEST, &takeover, false)
    }

    pub fn requested(&self) -> Option<Takeover> {
        self.read(REQUEST)
    }

    /// Forgets the position for good, before a full copy.
    pub fn reset(&mut self) -> Result<(), Problem> {
        (self.state.position, self.state.summary) = (None, None);
        self.state.skipped.clear();
        self.write(STATE, &self.state, true)
    }

    /// Notes a position that the target has reached, if the last was not noted just now.
    pub fn reach(&mut self, position: &Position) -> Result<(), Problem> {
        let is_due =
            |before: &Position| before != position && self.saved_at.elapsed() >= SAVE_EVERY;
        if !self.state.position.as_ref().is_none_or(is_due) {
            return Ok(());
        }
        (self.state.position, self.saved_at) = (Some(position.clone()), Instant::now());
        self.write(STATE, &self.state, false)
    }

    /// Notes the takeover, after which nothing is resumed.
    pub fn finish(&mut self, summary: Summary) -> Result<(), Problem> {
        (self.state.position, self.state.summary) = (None, Some(summary));
        self.write(STATE, &self.state, true)
    }

    /// An empty spool on the directory's disk.
    pub fn spool(&self, name: &str) -> Result<Spool, Problem> {
        Spool::create(&self.path.join(name)).map_err(|error| unusable(&self.path, &error))
    }

    fn read<T: serde::de::DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_slice(&fs::read(self.path.join(name)).ok()?).ok()
    }

    fn write(&self, name: &str, content: &impl Serialize, must_last: bool) -> Result<(), Problem> {
        let draft = self.path.join(format!("{name}.draft"));
        let write = || -> io::Result<()> {
            let mut file = File::create(&draft)?;
            file.write_all(&serde_json::to_vec(content)?)?;
            fs::rename(&draft, self.path.join(name))?;
            if must_last {
                file.sync_all()?;
                sys::sync_dir(&self.path)?;
            }
            Ok(())
        };
        write().map_err(|error| unusable(&self.path, &error))
    }
}

fn unusable(path: &Path, error: &io::Error) -> Problem {
    let what = format!("{} cannot be written: {error}.", path.display());
    Problem::failed(what, "Name a directory with room by --state")
}
