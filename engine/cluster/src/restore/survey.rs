//! The contents of a log's files, and the time that they cover.

use super::load::begins_with_rdb;
use trilith_redis::archive::aof::{Chain, File, Positions, Reader, Scan, Scanner, TimeSpan};
use trilith_redis::archive::{POSITIONS_FIELD, rdb};
use trilith_redis::command::DATABASES;
use trilith_store::sorted::SortedMap;
use trilith_store::storage::{self, Object};
use trilith_store::{Error, Result};

/// The contents of a snapshot, in short.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotFound {
    /// The version of its format.
    pub version: u16,
    /// When it was made, in seconds: the newest change in it, if Trilith wrote it.
    pub seconds: Option<u64>,
    /// The entries up to which it is complete, if Trilith wrote it.
    pub at: Option<Positions>,
    /// Its counts; `None` if only its beginning was read.
    pub whole: Option<SnapshotCounts>,
}

/// What a snapshot has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotCounts {
    /// Keys of the types that Trilith holds, in all databases.
    pub keys: u64,
    /// Those that expire.
    pub keys_with_deadline: u64,
    /// Unsupported values, by type.
    pub unsupported: SortedMap<String, u64>,
    /// Whether it had a checksum, which then was correct.
    pub checked: bool,
    /// The offset where it ends.
    pub end: u64,
}

/// How a key is reported whose fields or members expire by themselves.
pub(super) const ELEMENT_DEADLINES: &str = "deadlines of a key's elements";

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
            rdb::Item::Other {
                description: what, ..
            } => self.add_unsupported(what),
            rdb::Item::Aux { .. }
            | rdb::Item::Library { .. }
            | rdb::Item::Select(_)
            | rdb::Item::KeyCounts(_) => {}
        }
    }

    fn add_unsupported(&mut self, what: impl Into<String>) {
        *self.unsupported.entry(what.into()).or_default() += 1;
    }
}

/// The contents of a file, in short.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The snapshot that it is, or begins with.
    pub snapshot: Option<SnapshotFound>,
    /// The commands in it.
    pub commands: Option<Scan>,
}

impl Found {
    /// The newest second in it.
    pub fn last(&self) -> Option<u64> {
        let snapshot = self.snapshot.as_ref().and_then(|snapshot| snapshot.seconds);
        let commands = self.commands.as_ref().and_then(|scan| scan.time_span);
        snapshot.max(commands.map(|(_, last)| last))
    }
}

/// A file of a log, and its contents.
#[derive(Clone, Debug)]
pub struct Surveyed {
    /// Its entry in the manifest.
    pub file: File,
    /// Its length in bytes.
    pub bytes: u64,
    /// Its contents, or what is wrong with it.
    pub found: Result<Found>,
}

/// The contents of a log.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The files that were read.
    pub files: Vec<Surveyed>,
    /// The chains of files that can be loaded, the newest first.
    pub(super) chains: Vec<Chain>,
    /// The second that was asked for.
    pub(super) until: Option<u64>,
}

impl Survey {
    /// A file by its name.
    pub fn of(&self, name: &str) -> Option<&Surveyed> {
        self.files
            .iter()
            .find(|surveyed| surveyed.file.name == name)
    }

    /// The seconds whose state can be loaded.
    pub fn covered(&self) -> Vec<TimeSpan> {
        let chains = self.chains.iter();
        TimeSpan::merged(chains.filter_map(|chain| self.covered_by(chain)).collect())
    }

    /// The files to load for the state of a second, or for the newest; `None` if that second is not
    /// covered.
    pub fn chain(&self, seconds: Option<u64>) -> Option<&Chain> {
        let Some(seconds) = seconds else {
            return self.chains.first();
        };
        let covers = |chain: &&Chain| {
            let covered = self.covered_by(chain);
            covered.is_some_and(|covered| covered.contains(seconds))
        };
        self.chains.iter().find(covers)
    }

    /// The seconds that a chain covers; `None` if its files have no times.
    pub(super) fn covered_by(&self, chain: &Chain) -> Option<TimeSpan> {
        let mut from = None;
        if let Some(base) = &chain.base {
            let found = self.of(&base.name)?.found.as_ref().ok()?;
            from = base.time.or(found.last());
        }
        let mut to = from;
        for (place, file) in chain.incrementals.iter().enumerate() {
            let Some(Ok(found)) = self.of(&file.name).map(|surveyed| &surveyed.found) else {
                break;
            };
            let Some(scan) = &found.commands else { break };
            if let Some((first, mut last)) = scan.time_span {
                let is_last = place + 1 == chain.incrementals.len();
                if scan.torn_tail.is_some() && !is_last {
                    last = last.saturating_sub(1);
                }
                from.get_or_insert(first);
                if scan.gaps.is_empty() {
                    to = to.max(Some(last));
                }
            } else if scan.commands > 0 {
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

    /// Why a chain cannot be loaded, if it cannot.
    pub(super) fn fault(&self, chain: &Chain, doing: &'static str) -> Option<Error> {
        let last = chain.incrementals.last();
        for file in chain.files() {
            let surveyed = self.of(&file.name)?;
            let found = match &surveyed.found {
                Ok(found) => found,
                Err(error) => return Some(error.clone()),
            };
            let Some(scan) = &found.commands else {
                continue;
            };
            if scan.cutoff.is_some() {
                return None;
            }
            if let Some(tear) = scan.torn_tail
                && last != Some(file)
            {
                let why = format!("the file {} but is not the newest AOF", tear.describe());
                return Some(Error::corrupt(doing, why).at(scan.valid_len));
            }
        }
        None
    }
}

/// Reads a whole file, a snapshot or commands, and returns its contents in short.
///
/// # Errors
/// `Corrupt` and `Newer`, naming object and offset; those of storage.
pub async fn inspect<R: storage::Reader>(
    reader: R,
    object: Object,
    is_rdb: bool,
    progress: impl FnMut(u64),
) -> Result<Found> {
    look(reader, object, is_rdb, None, true, progress).await
}

/// Reads a file.
pub(super) async fn look<R: storage::Reader>(
    reader: R,
    object: Object,
    is_rdb: bool,
    until: Option<u64>,
    whole: bool,
    progress: impl FnMut(u64),
) -> Result<Found> {
    let mut found = Found::default();
    let mut start = 0;
    if is_rdb || begins_with_rdb(&reader).await? {
        let snapshot = look_at_rdb(reader.clone(), object.clone(), whole || !is_rdb).await?;
        start = snapshot.whole.as_ref().map_or(0, |whole| whole.end);
        found.snapshot = Some(snapshot);
    }
    if !is_rdb {
        let commands = Reader::new(reader, object).start_at(start);
        found.commands = Some(Scanner::new(commands).until(until).run(progress).await?);
    }
    Ok(found)
}

pub(super) async fn look_at_rdb<R: storage::Reader>(
    reader: R,
    object: Object,
    whole: bool,
) -> Result<SnapshotFound> {
    let mut rdb = rdb::Reader::open(reader, object).await?;
    let mut found = SnapshotFound {
        version: rdb.version(),
        ..SnapshotFound::default()
    };
    let mut counts = SnapshotCounts::default();
    while let Some(item) = rdb.next().await? {
        match item {
            rdb::Item::Aux { name, value } => {
                if name == b"ctime" {
                    found.seconds = std::str::from_utf8(value)
                        .ok()
                        .and_then(|text| text.parse().ok());
                } else if name == POSITIONS_FIELD.as_bytes() {
                    found.at = Positions::parse(value);
                }
                continue;
            }
            _ if !whole => return Ok(found),
            other => counts.add(&other),
        }
        // Decoded, so that damage is found where there is no checksum.
        let mut pieces = rdb.pieces();
        while pieces.next().await?.is_some() {}
        if pieces.has_deadlines() {
            counts.add_unsupported(ELEMENT_DEADLINES);
        }
    }
    if let Some(ending) = rdb.file_end() {
        (counts.end, counts.checked) = (ending.offset, ending.has_checksum);
    }
    found.whole = Some(counts);
    Ok(found)
}
