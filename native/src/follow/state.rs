//! What a later run resumes from.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use trilith::sorted::SortedMap;

use super::FollowArgs;
use super::directory::Directory;
use super::output::Summary;
use crate::operate::Problem;

const STATE: &str = "state.json";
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
    /// The target has no write behind this offset. `None` if that is not known.
    pub applied_upto: Option<u64>,
    /// The system's boot in which this was written. After a power loss, the file may be older than the target.
    boot_id: Option<String>,
    pub skipped: SortedMap<String, u64>,
    /// Whether keys or their data are among what was skipped.
    #[serde(default)]
    pub incomplete: bool,
    pub summary: Option<Summary>,
}

/// The state, and the directory that it is saved in.
pub struct Folder {
    pub directory: Directory,
    lock: Option<File>,
    pub state: State,
    saved_at: Instant,
}

impl Folder {
    /// Opens or makes it.
    pub fn open(args: &FollowArgs) -> Result<Self, Problem> {
        let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
        Ok(Self {
            directory: Directory::open(&args.state)?,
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

    /// Takes the lock if it is free, and reads the state in any case.
    pub fn try_lock(&mut self) -> Result<bool, Problem> {
        self.lock = self.directory.try_lock()?;
        // A state that a power loss has torn is as good as none.
        if let Some(mut state) = self.directory.read::<State>(STATE) {
            if (&state.source, &state.target) != (&self.state.source, &self.state.target) {
                let what = format!(
                    "state directory {} belongs to source {} and target {}",
                    self.directory.path().display(),
                    state.source,
                    state.target
                );
                return Err(Problem::failed(
                    what,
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

    /// Forgets the position for good, before a full copy.
    pub fn reset(&mut self) -> Result<(), Problem> {
        (self.state.position, self.state.summary) = (None, None);
        (self.state.applied_upto, self.state.incomplete) = (None, false);
        self.state.skipped.clear();
        self.save(true)
    }

    /// Records that the target is about to get writes up to `offset`.
    pub fn announce(&mut self, offset: u64) -> Result<(), Problem> {
        if self.state.position.is_none() || self.state.applied_upto >= Some(offset) {
            return Ok(());
        }
        self.state.applied_upto = Some(offset);
        self.save(false)
    }

    /// Notes a position that the target has reached, if the last was not noted just now.
    pub fn reach(&mut self, position: &Position) -> Result<(), Problem> {
        let is_due =
            |before: &Position| before != position && self.saved_at.elapsed() >= SAVE_EVERY;
        if !self.state.position.as_ref().is_none_or(is_due) {
            return Ok(());
        }
        (self.state.position, self.saved_at) = (Some(position.clone()), Instant::now());
        self.save(false)
    }

    /// Notes the takeover, after which nothing is resumed.
    pub fn finish(&mut self, summary: Summary) -> Result<(), Problem> {
        (self.state.position, self.state.summary) = (None, Some(summary));
        self.save(true)
    }

    fn save(&self, must_last: bool) -> Result<(), Problem> {
        self.directory.write(STATE, &self.state, must_last)
    }
}
