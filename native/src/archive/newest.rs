//! Which of the files in a folder has the newest state: a log and a snapshot may lie side by side.
//!
//! Redis loads the log if it is told to write one, and else the snapshot. What it is told stands in no file. But a log
//! that is written has all that the snapshot has, and one that was switched off ends before it. So it is a matter of
//! time. Files of our own tell of every second in which something changed, whatever became of the files. Of Redis's,
//! the snapshot says when it was made, and the log's files when they were last written to. Where copying has changed
//! that, and the log says nothing itself, the caller has to choose.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use trilith::archive::aof::Manifest;
use trilith::archive::{POSITIONS_FIELD, RDB_FILE, rdb};
use trilith::restore::{AofDir, FileSummary, ScanDepth, inspect};
use trilith::{Result, Storage};

use super::source::Source;
use crate::block_on;
use crate::operate::Problem;

/// When a snapshot was made, or the newest second that a log tells of.
#[derive(Clone, Copy, Debug)]
struct Told {
    seconds: u64,
    /// Whether Trilith has written it: then that is the second of its newest change.
    is_ours: bool,
}

/// When a file was last written to, and when it was created, where that is known.
#[derive(Clone, Copy, Debug)]
struct Times {
    changed: SystemTime,
    created: Option<SystemTime>,
}

/// What is newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Newer {
    Log,
    Snapshot,
    Unclear,
}

impl Source {
    /// What has the newest state in a directory, or the file that is named.
    ///
    /// # Errors
    /// There is nothing, or it cannot be known what is the newest.
    pub fn newest(path: &Path) -> std::result::Result<Self, Problem> {
        let first = Self::find(path)?;
        if path.is_file() || matches!(first, Self::Backup(_)) {
            return Ok(first);
        }
        let mut snapshots = Self::all(path)?;
        snapshots.retain(|source| matches!(source, Self::Rdb(_)));
        let is_dump = |source: &Self| source.path().ends_with(RDB_FILE);
        let place = snapshots.iter().position(is_dump).unwrap_or(0);
        let Some(snapshot) = snapshots.into_iter().nth(place) else {
            return Ok(first);
        };
        if matches!(first, Self::Rdb(_)) {
            return Ok(snapshot);
        }
        match compare(&first, &snapshot) {
            // What is wrong with a file is said when it is loaded.
            Newer::Log => Ok(first),
            Newer::Snapshot => Ok(snapshot),
            Newer::Unclear => Err(Problem::failed(
                format!(
                    "{} contains both an AOF ({}) and an RDB snapshot ({}); cannot determine which is newer",
                    path.display(),
                    first.path().display(),
                    snapshot.path().display()
                ),
                "specify one of the two files; Redis loads the AOF if appendonly is yes, and the snapshot otherwise",
            )),
        }
    }
}

fn compare(log: &Source, snapshot: &Source) -> Newer {
    let Some(made) = block_on(made(snapshot)) else {
        return Newer::Log;
    };
    let told = block_on(told(log)).ok().flatten();
    if let Some(told) = told.filter(|told| told.is_ours && made.is_ours) {
        return if told.seconds >= made.seconds {
            Newer::Log
        } else {
            Newer::Snapshot
        };
    }
    let (Some(log_times), Some(snapshot_times)) = (log_times(log), times(snapshot.path())) else {
        return Newer::Log;
    };
    match newer(made.seconds, snapshot_times, log_times) {
        Newer::Unclear if told.is_some_and(|told| told.seconds > made.seconds) => Newer::Log,
        newer => newer,
    }
}

/// Compares a snapshot that was made in this second with a log, by their files' times.
fn newer(made: u64, snapshot: Times, log: Times) -> Newer {
    // Copying makes a file younger, never older.
    if seconds(log.changed) < made {
        return Newer::Snapshot;
    }
    // Written where it was before the snapshot was made, or copied with its times.
    let is_true = log
        .created
        .is_none_or(|created| seconds(created) < made || log.changed < created);
    if !is_true {
        return Newer::Unclear;
    }
    let begun = snapshot.created.filter(|&created| {
        let created = seconds(created);
        created == made || created + 1 == made
    });
    match begun {
        Some(begun) if log.changed < begun => Newer::Snapshot,
        Some(_) => Newer::Log,
        None if seconds(log.changed) > made => Newer::Log,
        None => Newer::Unclear,
    }
}

fn seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

fn times(path: &Path) -> Option<Times> {
    let metadata = fs::metadata(path).ok()?;
    Some(Times {
        changed: metadata.modified().ok()?,
        created: metadata.created().ok(),
    })
}

/// Those of the file of a log that was written to last.
fn log_times(log: &Source) -> Option<Times> {
    let files: Vec<PathBuf> = match log {
        Source::Log(path) => {
            let manifest = Manifest::decode(&fs::read(path).ok()?).ok()?;
            let newest = manifest.newest_chain();
            let files = newest.files().map(|file| path.with_file_name(&file.name));
            files.collect()
        }
        other => vec![other.path().to_owned()],
    };
    let times = files.iter().filter_map(|path| times(path));
    times.max_by_key(|times| times.changed)
}

/// When a snapshot was made, by what it says itself.
async fn made(snapshot: &Source) -> Option<Told> {
    let (folder, object) = snapshot.open().ok()?;
    let reader = folder.open(object.clone()).await.ok()?;
    let mut file = rdb::Reader::open(reader, object).await.ok()?;
    let (mut seconds, mut is_ours) = (None, false);
    while let Ok(Some(rdb::Item::Aux { name, value })) = file.next().await {
        if name == b"ctime" {
            seconds = std::str::from_utf8(value).ok()?.parse().ok();
        }
        is_ours |= name == POSITIONS_FIELD.as_bytes();
    }
    // Redis before version 3.2 said nothing of it.
    let seconds = seconds.or_else(|| Some(self::seconds(times(snapshot.path())?.changed)))?;
    Some(Told { seconds, is_ours })
}

/// The newest second that a log tells of, if it does: that of its base, or an annotation.
async fn told(log: &Source) -> Result<Option<Told>> {
    let (folder, object) = log.open().map_err(|problem| {
        trilith::Error::new(
            trilith::ErrorKind::Failed,
            "opening the AOF",
            problem.to_string(),
        )
    })?;
    let found = if let Source::Log(_) = log {
        let log = AofDir::open(folder, object).await?;
        let survey = log.scan(ScanDepth::Newest, None, |_| {}).await?;
        let files = survey.files.into_iter();
        files.filter_map(|file| file.summary.ok()).collect()
    } else {
        let reader = folder.open(object.clone()).await?;
        vec![inspect(reader, object, false, |_| {}).await?]
    };
    let snapshots = || found.iter().filter_map(|found| found.snapshot.as_ref());
    let newest = found.iter().filter_map(FileSummary::last_timestamp).max();
    Ok(newest.map(|seconds| Told {
        seconds,
        is_ours: snapshots().any(|snapshot| snapshot.positions.is_some()),
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(milliseconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(milliseconds)
    }

    fn times(changed: u64, created: u64) -> Times {
        Times {
            changed: at(changed),
            created: Some(at(created)),
        }
    }

    #[test]
    fn the_log_counts_unless_it_ended_before_the_snapshot_was_made() {
        // The snapshot was written from 100.200 to 100.300.
        let snapshot = times(100_300, 100_200);
        for (log, expected) in [
            // Switched off before, long ago or just now.
            (times(90_000, 50_000), Newer::Snapshot),
            (times(100_100, 50_000), Newer::Snapshot),
            // Written to meanwhile, and since.
            (times(100_250, 50_000), Newer::Log),
            (times(200_000, 50_000), Newer::Log),
            // Copied with its times, and without.
            (times(100_250, 300_000), Newer::Log),
            (times(300_000, 300_000), Newer::Unclear),
        ] {
            assert_eq!(newer(100, snapshot, log), expected, "{log:?}");
        }
        // The snapshot was copied: only its second is known.
        let copied = times(300_000, 300_000);
        for (log, expected) in [
            (times(99_999, 50_000), Newer::Snapshot),
            (times(100_500, 50_000), Newer::Unclear),
            (times(101_000, 50_000), Newer::Log),
        ] {
            assert_eq!(newer(100, copied, log), expected, "{log:?}");
        }
    }
}
