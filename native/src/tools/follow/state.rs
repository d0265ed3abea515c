//! The persistent state from which a later run of `trilith follow` resumes.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use trilith_store::sorted::SortedMap;

use super::FollowArgs;
use super::directory::StateDir;
use super::output::Summary;
use crate::tools::error::CliError;

const STATE_FILE: &str = "state.json";
/// Saving the position late is safe: a run can resume from any earlier position that is still in the source's backlog.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);

/// A position in the replication stream. The target has applied all writes before it, and possibly later ones.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub replication_id: String,
    pub offset: u64,
    /// The database that is selected at this offset.
    pub database: u64,
}

/// The content of `state.json`.
#[derive(Default, Serialize, Deserialize)]
pub struct State {
    source: String,
    target: String,
    pub position: Option<Position>,
    /// An upper bound on the offsets of the writes that the target has applied, or `None` if unknown.
    pub applied_upto: Option<u64>,
    /// The ID of the system boot in which the file was written. After a power loss, the file may lag the target.
    boot_id: Option<String>,
    pub skipped: SortedMap<String, u64>,
    /// Whether any keys or their data were skipped.
    #[serde(default)]
    pub incomplete: bool,
    pub summary: Option<Summary>,
}

/// The resume state, with its directory and the lock on that directory.
pub struct StateFile {
    pub directory: StateDir,
    lock: Option<File>,
    pub state: State,
    saved_at: Instant,
}

impl StateFile {
    /// Opens the state directory, creating it if necessary.
    pub fn open(args: &FollowArgs) -> Result<Self, CliError> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
        Ok(Self {
            directory: StateDir::open(&args.state)?,
            lock: None,
            state: State {
                source: args.source.clone(),
                target: args.at.clone(),
                boot_id,
                ..State::default()
            },
            saved_at: Instant::now(),
        })
    }

    /// Tries to lock the directory, and returns whether that succeeded. Loads the saved state in either case.
    pub fn try_lock(&mut self) -> Result<bool, CliError> {
        self.lock = self.directory.try_lock()?;
        // A file that was torn by a power loss is treated as missing.
        if let Some(mut state) = self.directory.read::<State>(STATE_FILE) {
            if (&state.source, &state.target) != (&self.state.source, &self.state.target) {
                let dir = self.directory.path().display();
                let State { source, target, .. } = state;
                return Err(CliError::failed(
                    format!("state directory {dir} belongs to source {source} and target {target}"),
                    "use the same source and target, or a different --state",
                ));
            }
            if state.boot_id.is_none() || state.boot_id != self.state.boot_id {
                state.applied_upto = None;
            }
            state.boot_id = self.state.boot_id.take();
            self.state = state;
        }
        Ok(self.lock.is_some())
    }

    /// Durably clears the saved position, before a full copy.
    pub fn reset(&mut self) -> Result<(), CliError> {
        (self.state.position, self.state.summary) = (None, None);
        (self.state.applied_upto, self.state.incomplete) = (None, false);
        self.state.skipped.clear();
        self.save(true)
    }

    /// Records that writes up to `offset` are about to be sent to the target.
    pub fn record_intent(&mut self, offset: u64) -> Result<(), CliError> {
        if self.state.position.is_none() || self.state.applied_upto >= Some(offset) {
            return Ok(());
        }
        self.state.applied_upto = Some(offset);
        self.save(false)
    }

    /// Saves a position that the target has reached, at most once per `SAVE_INTERVAL`.
    pub fn record_position(&mut self, position: &Position) -> Result<(), CliError> {
        let is_due =
            |saved: &Position| saved != position && self.saved_at.elapsed() >= SAVE_INTERVAL;
        if !self.state.position.as_ref().is_none_or(is_due) {
            return Ok(());
        }
        (self.state.position, self.saved_at) = (Some(position.clone()), Instant::now());
        self.save(false)
    }

    /// Durably records the completed takeover. Later runs do not resume.
    pub fn finish(&mut self, summary: Summary) -> Result<(), CliError> {
        (self.state.position, self.state.summary) = (None, Some(summary));
        self.save(true)
    }

    fn save(&self, sync: bool) -> Result<(), CliError> {
        self.directory.write(STATE_FILE, &self.state, sync)
    }
}
