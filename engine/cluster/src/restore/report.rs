//! Progress and result reports for a load.

use super::Libraries;
use super::ranges::RangeFilter;
use trilith_redis::Mode;
use trilith_redis::archive::aof::{Positions, TimeSpan, TornTailKind};
use trilith_store::sorted::{SortedMap, SortedSet};
use trilith_store::storage::Object;

/// The progress of a scan, load or export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Bytes processed so far.
    pub bytes: u64,
    pub total_bytes: u64,
    /// Commands and keys processed so far.
    pub items: u64,
}

/// The incomplete tail of an AOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The offset of the tail. All data before it is complete.
    pub offset: u64,
    pub bytes: u64,
    /// The way in which the tail is incomplete.
    pub kind: TornTailKind,
}

/// The format of a loaded file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileFormat {
    Rdb {
        /// Whether the file had a checksum.
        has_checksum: bool,
    },
    Aof,
}

/// The result of loading one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileReport {
    pub object: Object,
    pub format: FileFormat,
    /// The file's length.
    pub bytes: u64,
    /// The number of keys (RDB) or commands (AOF).
    pub items: u64,
    /// The first and last timestamps in the loaded part.
    pub times: Option<(u64, u64)>,
    /// The number of skipped items, by command or type.
    pub skipped: SortedMap<String, u64>,
    /// The torn tail, which was not loaded.
    pub torn: Option<TornTail>,
    /// The offset at which loading stopped because it reached the restore point.
    pub cutoff: Option<u64>,
}

/// The result of a load, across all files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The report for each file, in load order.
    pub files: Vec<FileReport>,
    /// The function libraries, which are not sent to the sink.
    pub libraries: Libraries,
    /// The number of keys omitted because they have expired.
    pub expired: u64,
    /// The number of skipped items that were keys or their data, as opposed to metadata.
    pub lost: u64,
    /// The last timestamp in the loaded data.
    pub last_timestamp: Option<u64>,
    /// The restorable time intervals of the AOF directory; empty for a single file.
    pub covered: Vec<TimeSpan>,
    /// The index of each range's last loaded entry; `None` if the files record no positions (Redis's files never do).
    pub positions: Option<Positions>,
}

impl Report {
    /// Adds the files and counts of another load into the same sink.
    pub fn merge(&mut self, other: Self) {
        self.files.extend(other.files);
        self.expired += other.expired;
        self.lost += other.lost;
        self.last_timestamp = self.last_timestamp.max(other.last_timestamp);
    }

    /// Returns the number of skipped items across all files, by description.
    pub fn skipped(&self) -> SortedMap<String, u64> {
        let mut all = SortedMap::new();
        for (description, count) in self.files.iter().flat_map(|file| &file.skipped) {
            *all.entry(description.clone()).or_default() += count;
        }
        all
    }

    /// Returns the ranges that the files lack, if they record positions. A cluster node may have replicas of only some
    /// ranges.
    pub fn missing_ranges(&self, mode: Mode) -> SortedSet<u32> {
        let present = self.positions.iter().flat_map(Positions::iter);
        let present: SortedSet<u32> = present
            .filter(|(_, index)| *index > 0)
            .map(|(range, _)| range)
            .collect();
        match present.is_empty() {
            true => SortedSet::new(),
            false => RangeFilter::complement(&present, mode),
        }
    }

    /// Returns the total number of keys and commands loaded.
    pub fn items(&self) -> u64 {
        self.files.iter().map(|file| file.items).sum()
    }

    /// Returns the first torn tail and its file, if any.
    pub fn torn(&self) -> Option<(&Object, TornTail)> {
        let mut files = self.files.iter();
        files.find_map(|file| Some((&file.object, file.torn?)))
    }
}

/// Display names for kinds of skipped data. The keys appear in JSON reports and state files, so they cannot change.
#[rustfmt::skip]
const SKIPPED_NAMES: [(&str, &str); 8] = [
    ("data of module", "data from module"),
    (super::inventory::ELEMENT_DEADLINES_LABEL, "TTLs on set members"),
    ("library of functions", "function library"),
    ("libraries of functions", "function libraries"),
    ("what modules keep with a key", "module key metadata"),
    ("slots that were being imported", "slot import state"),
    ("command that did not find its key as it was", "command that failed on a missing key or wrong type"),
    ("skipped key beyond 10,000,000", "untracked skipped key (over the limit of 10,000,000)"),
];

/// The display name for a key of [`Report::skipped`].
pub fn describe_skipped(description: &str) -> String {
    for (key, name) in SKIPPED_NAMES {
        if let Some(rest) = description.strip_prefix(key) {
            return format!("{name}{rest}");
        }
    }
    description.to_owned()
}
