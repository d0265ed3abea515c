//! Reports on what was loaded from which file.

use super::Libraries;
use super::ranges::Ranges;
use trilith_redis::Mode;
use trilith_redis::archive::aof::{Positions, TimeSpan, TornTailKind};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::Object;

/// Progress of reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Bytes that have been read.
    pub bytes: u64,
    /// Bytes to read in all.
    pub of_bytes: u64,
    /// Commands and keys that have been read.
    pub items: u64,
}

/// A tail that is torn off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Torn {
    /// Where it begins: everything before is complete.
    pub offset: u64,
    /// Its length.
    pub bytes: u64,
    /// Why it is unusable.
    pub tear: TornTailKind,
}

/// How a file was loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loaded {
    /// As a snapshot.
    Rdb {
        /// Whether it had a checksum.
        checked: bool,
    },
    /// As commands.
    Aof,
}

/// What was loaded from one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileReport {
    /// The file.
    pub object: Object,
    /// How it was loaded.
    pub loaded: Loaded,
    /// The file's length.
    pub bytes: u64,
    /// Keys of a snapshot, commands of a log.
    pub items: u64,
    /// The first and the last second in the part that was loaded.
    pub times: Option<(u64, u64)>,
    /// Commands and types that were skipped, and how often.
    pub skipped: SortedMap<String, u64>,
    /// A tail that is torn off, and was not loaded.
    pub torn: Option<Torn>,
    /// Where reading stopped because what follows is later than the wanted second.
    pub cut: Option<u64>,
}

/// What was loaded from all files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Each file, in the order in which they were read.
    pub files: Vec<FileReport>,
    /// The libraries of functions, which no sink gets.
    pub libraries: Libraries,
    /// Keys that were left out because they have expired since.
    pub expired: u64,
    /// How many of the skipped items were keys or their data, as opposed to metadata.
    pub lost: u64,
    /// The last second in what was loaded.
    pub last: Option<u64>,
    /// The seconds that the log covers; empty for a single file.
    pub covered: Vec<TimeSpan>,
    /// The last entry of each range that was loaded; `None` if the files do not say, as those of Redis
    /// do not.
    pub reached: Option<Positions>,
}

impl Report {
    /// What was skipped in all files.
    pub fn skipped(&self) -> SortedMap<String, u64> {
        let mut all = SortedMap::new();
        for (what, count) in self.files.iter().flat_map(|file| &file.skipped) {
            *all.entry(what.clone()).or_default() += count;
        }
        all
    }

    /// The ranges that are not included, if the files say which are: a node of a cluster has replicas
    /// of some.
    pub fn missing(&self, mode: Mode) -> SortedSet<u32> {
        let held = self.reached.iter().flat_map(Positions::iter);
        let held: SortedSet<u32> = held
            .filter(|(_, index)| *index > 0)
            .map(|(range, _)| range)
            .collect();
        match held.is_empty() {
            true => SortedSet::new(),
            false => Ranges::missing_in(&held, mode),
        }
    }

    /// Keys and commands of all files.
    pub fn items(&self) -> u64 {
        self.files.iter().map(|file| file.items).sum()
    }

    /// The torn tail of the last file, if it has one.
    pub fn torn(&self) -> Option<(&Object, Torn)> {
        let mut files = self.files.iter();
        files.find_map(|file| Some((&file.object, file.torn?)))
    }
}

/// Display names for kinds of skipped data. The keys appear in JSON reports and state files, so they cannot change.
#[rustfmt::skip]
const SKIPPED_NAMES: [(&str, &str); 8] = [
    ("data of module", "data from module"),
    (super::survey::ELEMENT_DEADLINES, "TTLs on set members"),
    ("library of functions", "function library"),
    ("libraries of functions", "function libraries"),
    ("what modules keep with a key", "module key metadata"),
    ("slots that were being imported", "slot import state"),
    ("command that did not find its key as it was", "command that failed on a missing key or wrong type"),
    ("skipped key beyond 10,000,000", "untracked skipped key (over the limit of 10,000,000)"),
];

/// The display name for a key of [`Report::skipped`].
pub fn describe_skipped(what: &str) -> String {
    for (key, name) in SKIPPED_NAMES {
        if let Some(rest) = what.strip_prefix(key) {
            return format!("{name}{rest}");
        }
    }
    what.to_owned()
}
