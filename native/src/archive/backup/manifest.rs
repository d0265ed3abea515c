//! What a backup says of itself: `manifest.json`, written last.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use trilith::ring::Mode;
use trilith::sorted::sort_cold_by_key;
use trilith::sorted::{SortedMap, SortedSet};

use crate::operate::{Moving, Problem, count};

/// The manifest's name in a backup's folder.
pub const NAME: &str = "manifest.json";
/// The folder in a backup's with a file for each range.
pub const RANGES: &str = "ranges";

/// The newest form of manifests. Those of form 1 know of no users and settings.
const FORMAT: u32 = 3;
/// Backups of cluster mode need nothing newer, so that older versions can restore them.
const CLUSTER_FORMAT: u32 = 2;

/// A backup that is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The form of the manifest.
    pub format: u32,
    /// The mode of the cluster.
    #[serde(default)]
    pub mode: Mode,
    /// The version of the program that wrote it.
    pub trilith: String,
    /// When the backup was begun, in milliseconds since 1970: everything that was acknowledged before is in it.
    pub begun_ms: u64,
    /// When it was complete.
    pub ended_ms: u64,
    /// The newest map that was known when it was begun.
    pub map_version: u64,
    /// Replicas of each range.
    pub n: u8,
    /// Replicas that store a write before it is acknowledged.
    pub w: u8,
    /// Replicas that a read hears.
    pub r: u8,
    /// How replicas were moved.
    #[serde(default)]
    pub moving: Option<Moving>,
    /// What CONFIG SET can change, where all nodes had the same and it was not the default.
    #[serde(default)]
    pub config: SortedMap<String, String>,
    /// The users and their permissions.
    #[serde(default)]
    pub users: Option<UsersFile>,
    /// The number of libraries of functions, which have a file of their own if there are any.
    #[serde(default)]
    pub libraries: usize,
    /// The files, in order: one for each range or, in standalone mode, for each span of keys.
    pub ranges: Vec<RangeFile>,
}

/// The file of users, which only its owner may read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsersFile {
    /// Its name in the backup's folder.
    pub file: String,
    /// How many users there are.
    pub users: usize,
    /// Its SHA-256 in hexadecimal.
    pub sha256: String,
}

/// One range's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeFile {
    /// The range.
    pub range: u32,
    /// The part of the range that is in it, in standalone mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub span: Option<Span>,
    /// The file, in [`RANGES`].
    pub file: String,
    /// The last entry whose effect is in it: its term.
    pub term: u64,
    /// And its index.
    pub index: u64,
    /// And its time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The last entry that changed the keys, or one behind it: by this the next backup sees whether anything has
    /// changed.
    pub changed: Changed,
    /// Keys in the file.
    pub keys: u64,
    /// The file's length.
    pub bytes: u64,
    /// The checksum at the file's end, in hexadecimal.
    pub crc64: String,
}

/// Consecutive keys of a range, between two boundaries that a node has named.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its position among the spans, from 0.
    pub number: u32,
    /// Where it begins; empty for the first.
    pub start: String,
    /// Where the next begins; `None` for the last.
    pub end: Option<String>,
    /// When the backup was begun that read the first span, in milliseconds since 1970.
    pub begun_ms: u64,
}

/// An entry of a range's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changed {
    /// Its term.
    pub term: u64,
    /// Its index.
    pub index: u64,
    /// Its time, which distinguishes the entries of two clusters.
    pub time_ms: u64,
}

impl Manifest {
    /// Of a backup of these ranges, which is complete now.
    pub fn new(begun_ms: u64, ended_ms: u64, mut ranges: Vec<RangeFile>) -> Self {
        sort_cold_by_key(&mut ranges, RangeFile::key);
        let (format, mode) = match ranges.iter().any(|file| file.span.is_some()) {
            true => (FORMAT, Mode::Standalone),
            false => (CLUSTER_FORMAT, Mode::Cluster),
        };
        Self {
            format,
            mode,
            trilith: env!("CARGO_PKG_VERSION").to_owned(),
            begun_ms,
            ended_ms,
            map_version: 0,
            n: 0,
            w: 0,
            r: 0,
            moving: None,
            config: SortedMap::new(),
            users: None,
            libraries: 0,
            ranges,
        }
    }

    /// Reads the manifest of the backup in `folder`.
    ///
    /// # Errors
    /// There is none, or it makes no sense.
    pub fn read(folder: &Path) -> Result<Self, Problem> {
        let path = folder.join(NAME);
        let bytes = fs::read(&path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => Problem::failed(
                format!("{} is not a complete backup: {NAME} is missing", folder.display()),
                format!(
                    "if the backup was interrupted, resume it by running `trilith backup --to {}` against the \
                     same cluster; otherwise use another backup",
                    folder.display()
                ),
            ),
            _ => unreadable(&path, &error.to_string()),
        })?;
        Self::decode(&bytes).map_err(|why| unreadable(&path, &why))
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Form {
            format: u32,
        }
        let Form { format } = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if !(1..=FORMAT).contains(&format) {
            return Err(format!(
                "backup format {format} is not supported (this version reads 1 to {FORMAT}); use the version of \
                 Trilith that wrote it"
            ));
        }
        let manifest: Self = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        manifest.check()?;
        Ok(manifest)
    }

    /// Whether it names every range once, and no file that lies elsewhere.
    fn check(&self) -> Result<(), String> {
        let mut seen = SortedSet::new();
        for file in &self.ranges {
            if !self.mode.ranges().contains(&file.range) {
                return Err(format!("invalid range {}", file.range));
            }
            if !seen.insert(file.range) && self.mode == Mode::Cluster {
                return Err(format!("range {} is listed twice", file.range));
            }
            if !is_plain(&file.file) {
                return Err(format!("invalid range file name {:?}", file.file));
            }
        }
        let total =
            |of: fn(&RangeFile) -> u64| self.ranges.iter().map(of).try_fold(0, u64::checked_add);
        if total(|file| file.keys)
            .and(total(|file| file.bytes))
            .is_none()
        {
            return Err("key or byte counts are impossibly large".into());
        }
        if let Some(users) = self.users.as_ref().filter(|users| !is_plain(&users.file)) {
            return Err(format!("invalid users file name {:?}", users.file));
        }
        let has_all_spans = RangeFile::consecutive(&self.ranges) == self.ranges.len()
            && self.ranges.last().is_some_and(RangeFile::is_last);
        match self.mode {
            Mode::Standalone if !has_all_spans => {
                return Err("the files do not cover all keys of one state".into());
            }
            Mode::Cluster if self.ranges.iter().any(|file| file.span.is_some()) => {
                return Err("a range of cluster mode is divided into spans".into());
            }
            _ => {}
        }
        match self.mode.ranges().find(|range| !seen.contains(range)) {
            Some(range) => Err(format!("range {range} is missing")),
            None => Ok(()),
        }
    }

    /// The bytes of the file.
    pub fn encode(&self) -> Vec<u8> {
        // Numbers and texts under names: nothing in it can fail.
        let mut bytes = serde_json::to_vec_pretty(self).unwrap_or_default();
        bytes.push(b'\n');
        bytes
    }

    /// A range's file.
    pub fn file(&self, range: u32) -> Option<&RangeFile> {
        self.ranges.iter().find(|file| file.range == range)
    }

    /// A number of its files in words: as ranges, where each has one.
    pub fn count_files(&self, number: u64) -> String {
        match self.mode {
            Mode::Cluster => count(number, "range"),
            Mode::Standalone => count(number, "file"),
        }
    }

    /// Keys of all files.
    pub fn keys(&self) -> u64 {
        self.ranges.iter().map(|file| file.keys).sum()
    }

    /// Bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.ranges.iter().map(|file| file.bytes).sum()
    }
}

/// Whether a name is one of a file in the folder itself.
pub(super) fn is_plain(name: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    !name.is_empty() && !name.starts_with('.') && name.bytes().all(is_plain)
}

impl RangeFile {
    /// Its range, and the number of its span.
    pub fn key(&self) -> (u32, u32) {
        (self.range, self.span.as_ref().map_or(0, |span| span.number))
    }

    /// Whether it is the span with which its range ends.
    pub fn is_last(&self) -> bool {
        self.span.as_ref().is_some_and(|span| span.end.is_none())
    }

    /// How many of `files` are spans of one state that follow each other from the first key on.
    pub fn consecutive(files: &[Self]) -> usize {
        let mut next = Some("");
        let continues = |file: &&Self| file.changed == files[0].changed;
        let mut count = 0;
        for span in files
            .iter()
            .take_while(continues)
            .map_while(|file| file.span.as_ref())
        {
            if next != Some(&span.start) {
                break;
            }
            (next, count) = (span.end.as_deref(), count + 1);
        }
        count
    }

    /// Where it lies in a backup.
    pub fn path(&self, folder: &Path) -> PathBuf {
        folder.join(RANGES).join(&self.file)
    }
}

fn unreadable(path: &Path, why: &str) -> Problem {
    Problem::failed(
        format!("cannot read backup manifest {}: {why}", path.display()),
        "use another backup, or load the RDB files in its `ranges` directory one by one with `trilith import`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(range: u32) -> RangeFile {
        RangeFile {
            range,
            span: None,
            file: format!("{range}-7.rdb"),
            term: 2,
            index: 7,
            time_ms: 1_700_000_000_000,
            changed: Changed {
                term: 1,
                index: 5,
                time_ms: 1_699_999_999_999,
            },
            keys: 3,
            bytes: 100,
            crc64: "0123456789abcdef".into(),
        }
    }

    fn complete() -> Manifest {
        Manifest::new(1, 2, Mode::Cluster.ranges().rev().map(file).collect())
    }

    fn refused(change: impl FnOnce(&mut Manifest)) -> String {
        let mut manifest = complete();
        change(&mut manifest);
        Manifest::decode(&manifest.encode()).expect_err("it is refused")
    }

    #[test]
    fn a_standalone_backup_needs_every_span_of_one_state() {
        let span = |number, start: &str, end: Option<&str>| RangeFile {
            span: Some(Span {
                number,
                start: start.to_owned(),
                end: end.map(str::to_owned),
                begun_ms: 1,
            }),
            ..file(0)
        };
        let spans = vec![
            span(0, "", Some("01")),
            span(1, "01", Some("02")),
            span(2, "02", None),
        ];
        let whole = Manifest::new(1, 2, spans);
        assert_eq!(Manifest::decode(&whole.encode()).as_ref(), Ok(&whole));
        for number in 0..3 {
            let (mut lacking, mut mixed) = (whole.clone(), whole.clone());
            lacking.ranges.remove(number);
            mixed.ranges[number].changed.index += 1;
            assert!(lacking.check().is_err() && mixed.check().is_err());
        }
    }

    #[test]
    fn a_manifest_reads_as_it_was_written() {
        let manifest = complete();
        assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest.clone()));
        assert!(manifest.ranges.is_sorted_by_key(|file| file.range));
        assert_eq!((manifest.keys(), manifest.bytes()), (768, 25_600));
        assert_eq!(manifest.file(255), Some(&file(255)));
        assert_eq!(manifest.file(256), None);
    }

    #[test]
    fn every_range_has_to_be_there_once() {
        let missing = refused(|manifest| drop(manifest.ranges.remove(17)));
        assert_eq!(missing, "range 17 is missing");
        let twice = refused(|manifest| manifest.ranges[17].range = 16);
        assert_eq!(twice, "range 16 is listed twice");
        let more = refused(|manifest| manifest.ranges.push(file(256)));
        assert_eq!(more, "invalid range 256");
    }

    #[test]
    fn totals_that_overflow_are_rejected() {
        let keys = refused(|manifest| manifest.ranges[3].keys = u64::MAX);
        let bytes = refused(|manifest| manifest.ranges[3].bytes = u64::MAX);
        assert!(keys.contains("impossibly large") && bytes == keys, "{keys}");
    }

    #[test]
    fn files_elsewhere_are_not_named() {
        for name in [
            "../0-7.rdb",
            "/0-7.rdb",
            "a/b.rdb",
            "..",
            ".rdb",
            "a\\b.rdb",
        ] {
            let why = refused(|manifest| manifest.ranges[0].file = name.into());
            assert!(why.contains("invalid range file name"), "{name}: {why}");
        }
    }

    #[test]
    fn another_form_is_told_from_damage() {
        let newer = refused(|manifest| manifest.format = 4);
        assert!(newer.contains("backup format 4"), "{newer}");
        // A later form may have nothing else in common with this one.
        let newer = Manifest::decode(b"{\"format\": 4, \"parts\": []}").unwrap_err();
        assert!(newer.contains("backup format 4"), "{newer}");
        let bytes = complete().encode();
        assert!(Manifest::decode(&bytes[..bytes.len() / 2]).is_err());
        assert!(Manifest::decode(b"").is_err());
    }
}
