//! Summarises the files of an AOF directory and the time that they cover.

use super::load::begins_with_rdb;
use trilith_redis::archive::aof::{Chain, File, Positions, Reader, ScanSummary, Scanner, TimeSpan};
use trilith_redis::archive::{POSITIONS_FIELD, rdb};
use trilith_redis::command::DATABASES;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{self, Object};
use trilith_store::{Error, Result};

/// A summary of an RDB file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotSummary {
    /// The RDB format version.
    pub version: u16,
    /// The creation time in Unix seconds. In Trilith's files, this is the time of the latest change.
    pub seconds: Option<u64>,
    /// The log positions that the snapshot includes, if Trilith wrote it.
    pub positions: Option<Positions>,
    /// `None` if only the header was read.
    pub counts: Option<SnapshotCounts>,
}

/// Statistics from reading an RDB file in full.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCounts {
    /// The number of keys of supported types, in all databases.
    pub keys: u64,
    /// The number of supported keys that have a deadline.
    pub keys_with_deadline: u64,
    /// Unsupported values, by type.
    pub unsupported: SortedMap<String, u64>,
    /// Whether the file had a checksum. A mismatch is an error.
    pub has_checksum: bool,
    /// The end offset of the RDB data.
    pub end: u64,
}

/// The label in reports for a key whose elements have unsupported deadlines.
pub(super) const ELEMENT_DEADLINES_LABEL: &str = "deadlines of a key's elements";

impl SnapshotCounts {
    fn add(&mut self, item: &rdb::Item<'_>) {
        match *item {
            rdb::Item::Entry {
                database,
                deadline_ms,
                ..
            }
            | rdb::Item::LongString {
                database,
                deadline_ms,
                ..
            }
            | rdb::Item::Collection {
                database,
                deadline_ms,
                ..
            } => {
                self.keys += 1;
                self.keys_with_deadline += u64::from(deadline_ms != 0);
                if database >= u64::from(DATABASES) {
                    self.add_unsupported(format!("database {database}"));
                }
            }
            rdb::Item::Unsupported { kind, .. } => self.add_unsupported(kind.to_string()),
            rdb::Item::LegacyFunctions { .. } => self.add_unsupported("functions"),
            rdb::Item::Module { .. } => self.add_unsupported("module data"),
            rdb::Item::Other { description, .. } => self.add_unsupported(description),
            rdb::Item::Aux { .. }
            | rdb::Item::Library { .. }
            | rdb::Item::Select(_)
            | rdb::Item::KeyCounts(_) => {}
        }
    }

    fn add_unsupported(&mut self, description: impl Into<String>) {
        *self.unsupported.entry(description.into()).or_default() += 1;
    }
}

/// A summary of an RDB or AOF file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileSummary {
    /// The summary of the RDB file or preamble.
    pub snapshot: Option<SnapshotSummary>,
    /// The scan of the AOF commands.
    pub commands: Option<ScanSummary>,
}

impl FileSummary {
    /// Returns the last timestamp in the file.
    pub fn last_timestamp(&self) -> Option<u64> {
        let snapshot = self.snapshot.as_ref().and_then(|snapshot| snapshot.seconds);
        let commands = self.commands.as_ref().and_then(|scan| scan.time_span);
        snapshot.max(commands.map(|(_, last)| last))
    }
}

/// A file of an AOF directory and the result of scanning it.
#[derive(Clone, Debug)]
pub struct ScannedFile {
    /// The file's entry in the manifest.
    pub file: File,
    pub bytes: u64,
    /// The file's summary, or the error from reading it.
    pub summary: Result<FileSummary>,
}

/// The result of scanning an AOF directory.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub files: Vec<ScannedFile>,
    /// Each base file with the incremental files that follow it, the newest first.
    pub(super) chains: Vec<Chain>,
    /// The requested restore point in Unix seconds.
    pub(super) until: Option<u64>,
}

impl Inventory {
    /// Looks up a file by name.
    pub fn file(&self, name: &str) -> Option<&ScannedFile> {
        self.files.iter().find(|scanned| scanned.file.name == name)
    }

    /// Returns a file's summary, unless the file was not scanned or is unreadable.
    pub(super) fn summary(&self, file: &File) -> Option<&FileSummary> {
        self.file(&file.name)?.summary.as_ref().ok()
    }

    /// Returns the scan of a file's commands, if it has any.
    pub(super) fn scan(&self, file: &File) -> Option<&ScanSummary> {
        self.summary(file)?.commands.as_ref()
    }

    pub(super) fn chain_bytes(&self, chain: &Chain) -> u64 {
        let files = chain.files().filter_map(|file| self.file(&file.name));
        files.map(|scanned| scanned.bytes).sum()
    }

    /// Returns the time intervals that can be restored.
    pub fn covered(&self) -> Vec<TimeSpan> {
        let chains = self.chains.iter();
        TimeSpan::merged(
            chains
                .filter_map(|chain| self.restorable_span(chain))
                .collect(),
        )
    }

    /// Returns the chain to load for a restore point, or for the latest state. Returns `None` if the restore point is not
    /// covered.
    pub fn chain(&self, seconds: Option<u64>) -> Option<&Chain> {
        let Some(seconds) = seconds else {
            return self.chains.first();
        };
        let covers = |chain: &&Chain| {
            let covered = self.restorable_span(chain);
            covered.is_some_and(|covered| covered.contains(seconds))
        };
        self.chains.iter().find(covers)
    }

    /// Returns the time interval that a chain covers, or `None` if its files have no timestamps.
    pub(super) fn restorable_span(&self, chain: &Chain) -> Option<TimeSpan> {
        let mut from = None;
        if let Some(base) = &chain.base {
            let summary = self.summary(base)?;
            from = base.time.or(summary.last_timestamp());
        }
        let mut to = from;
        for (index, file) in chain.incrementals.iter().enumerate() {
            let Some(scan) = self.scan(file) else {
                break;
            };
            if let Some((first, mut last)) = scan.time_span {
                let is_last = index + 1 == chain.incrementals.len();
                if scan.torn_tail.is_some() && !is_last {
                    last = last.saturating_sub(1);
                }
                from.get_or_insert(first);
                if scan.gaps.is_empty() {
                    to = to.max(Some(last));
                }
            } else if scan.command_count > 0 {
                // The time of these commands is unknown.
                break;
            }
            if let Some(gap) = scan.gaps.first() {
                to = to.max(Some(gap.seconds.saturating_sub(1)));
                break;
            }
            if scan.torn_tail.is_some() {
                break;
            }
        }
        Some(TimeSpan {
            from: from?,
            to: to.or(from)?,
        })
    }

    /// Returns the error that prevents a chain from being loaded, if any.
    pub(super) fn chain_error(&self, chain: &Chain, operation: &'static str) -> Option<Error> {
        let last = chain.incrementals.last();
        for file in chain.files() {
            let scanned = self.file(&file.name)?;
            let summary = match &scanned.summary {
                Ok(summary) => summary,
                Err(error) => return Some(error.clone()),
            };
            let Some(scan) = &summary.commands else {
                continue;
            };
            if scan.cutoff.is_some() {
                return None;
            }
            if let Some(tear) = scan.torn_tail
                && last != Some(file)
            {
                let detail = format!("the file {} but is not the newest AOF", tear.describe());
                return Some(Error::corrupt(operation, detail).at(scan.valid_len));
            }
        }
        None
    }
}

/// Reads a whole RDB or AOF file and returns its summary.
///
/// # Errors
/// `Corrupt` and `Newer`, with the object and offset; storage errors.
pub async fn inspect<R: storage::Reader>(
    reader: R,
    object: Object,
    is_rdb: bool,
    progress: impl FnMut(u64),
) -> Result<FileSummary> {
    summarise(reader, object, is_rdb, None, true, progress).await
}

/// Summarises a file. Unless `read_all` is set, reads only the header of an RDB file.
pub(super) async fn summarise<R: storage::Reader>(
    reader: R,
    object: Object,
    is_rdb: bool,
    until: Option<u64>,
    read_all: bool,
    progress: impl FnMut(u64),
) -> Result<FileSummary> {
    let mut summary = FileSummary::default();
    let mut start = 0;
    if is_rdb || begins_with_rdb(&reader).await? {
        let snapshot = summarise_rdb(reader.clone(), object.clone(), read_all || !is_rdb).await?;
        start = snapshot.counts.as_ref().map_or(0, |counts| counts.end);
        summary.snapshot = Some(snapshot);
    }
    if !is_rdb {
        let commands = Reader::new(reader, object).start_at(start);
        summary.commands = Some(Scanner::new(commands).until(until).run(progress).await?);
    }
    Ok(summary)
}

pub(super) async fn summarise_rdb<R: storage::Reader>(
    reader: R,
    object: Object,
    read_all: bool,
) -> Result<SnapshotSummary> {
    let mut rdb = rdb::Reader::open(reader, object).await?;
    let mut summary = SnapshotSummary {
        version: rdb.version(),
        ..SnapshotSummary::default()
    };
    let mut counts = SnapshotCounts::default();
    while let Some(item) = rdb.next().await? {
        match item {
            rdb::Item::Aux { name, value } => {
                if name == b"ctime" {
                    summary.seconds = parse_seconds(value);
                } else if name == POSITIONS_FIELD.as_bytes() {
                    summary.positions = Positions::parse(value);
                }
                continue;
            }
            _ if !read_all => return Ok(summary),
            other => counts.add(&other),
        }
        // Decode the value to detect corruption in files without a checksum.
        let mut pieces = rdb.pieces();
        while pieces.next().await?.is_some() {}
        if pieces.has_deadlines() {
            counts.add_unsupported(ELEMENT_DEADLINES_LABEL);
        }
    }
    if let Some(ending) = rdb.file_end() {
        (counts.end, counts.has_checksum) = (ending.offset, ending.has_checksum);
    }
    summary.counts = Some(counts);
    Ok(summary)
}

/// Parses the value of an RDB file's `ctime` field.
pub(super) fn parse_seconds(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// Returns the offset of an AOF's first command: after the RDB preamble, if there is one.
pub(super) async fn first_command_offset<R: storage::Reader>(
    reader: &R,
    object: &Object,
) -> Result<u64> {
    if !begins_with_rdb(reader).await? {
        return Ok(0);
    }
    let snapshot = summarise_rdb(reader.clone(), object.clone(), true).await?;
    Ok(snapshot.counts.map_or(0, |counts| counts.end))
}
