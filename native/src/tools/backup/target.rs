//! The directory of a backup in progress. Until the manifest is written, a journal lists the completed files, so that an
//! interrupted backup can resume.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use trilith_store::sorted::SortedMap;

use super::manifest::{MANIFEST_FILE, Manifest, RANGES_DIR, RangeFile, is_safe_file_name};
use crate::embedded::files::durable::{create_dir_durably, rename_durably};
use crate::embedded::files::staging::check_empty;
use crate::embedded::sys;
use crate::tools::error::CliError;

/// The journal: one line of JSON for each completed file.
const JOURNAL_FILE: &str = "manifest.json.draft";
/// The manifest's name until it is complete and synced.
const TEMP_MANIFEST_FILE: &str = "manifest.json.new";
/// The size of the checksum at the end of an RDB file.
const CHECKSUM_BYTES: u64 = 8;

/// A backup directory that is being written, with its locked journal.
pub struct BackupDir {
    dir: PathBuf,
    journal: Mutex<File>,
    /// The files completed by this attempt or an earlier one, by range and span.
    completed: Mutex<SortedMap<(u32, u32), RangeFile>>,
}

impl BackupDir {
    /// Starts a backup in an empty or missing directory, or resumes an interrupted one.
    pub fn open(dir: &Path) -> Result<Self, CliError> {
        let fail = |error: io::Error| write_error(dir, &error);
        if dir.join(MANIFEST_FILE).exists() {
            return Err(CliError::failed(
                format!("{} already contains a complete backup", dir.display()),
                "choose another directory; a new backup in the same parent directory reuses the unchanged ranges",
            ));
        }
        if !dir.join(JOURNAL_FILE).exists() {
            check_empty(dir, &[]).map_err(CliError::from_failure)?;
        }
        create_dir_durably(dir).map_err(fail)?;
        let path = dir.join(JOURNAL_FILE);
        let completed = match fs::read(&path) {
            Ok(bytes) => parse_journal(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => SortedMap::new(),
            Err(error) => return Err(fail(error)),
        };
        let journal = File::options().create(true).append(true).open(&path);
        let journal = journal.map_err(fail)?;
        if journal.try_lock().is_err() {
            return Err(CliError::failed(
                format!("another backup is being written to {}", dir.display()),
                "wait for it to finish, or choose another directory",
            ));
        }
        // Create this after the journal, without which the next attempt would reject the non-empty directory.
        create_dir_durably(&dir.join(RANGES_DIR)).map_err(fail)?;
        // Terminate the journal's last line, which may be torn.
        let mut writer = &journal;
        writer.write_all(b"\n").map_err(fail)?;
        Ok(Self {
            dir: dir.to_owned(),
            journal: Mutex::new(journal),
            completed: Mutex::new(completed),
        })
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the file of `range` if an earlier attempt completed it.
    pub fn completed_file(&self, range: u32) -> Option<RangeFile> {
        self.completed.lock().get(&(range, 0)).cloned()
    }

    /// Returns the longest intact, contiguous prefix of the spans that an earlier attempt completed.
    pub fn completed_spans(&self) -> Vec<RangeFile> {
        let is_intact = |file: &RangeFile| matches_entry(&self.dir, file);
        let completed = self.completed.lock();
        let mut spans: Vec<_> = completed.values().cloned().take_while(is_intact).collect();
        spans.truncate(RangeFile::contiguous_spans(&spans));
        spans
    }

    /// Records a file that is complete and synced.
    pub fn record_file(&self, file: &RangeFile) -> Result<(), CliError> {
        // One line per file, so that a torn record is ignored as a whole.
        let mut line = serde_json::to_vec(file).unwrap_or_default();
        line.push(b'\n');
        self.completed.lock().insert(file.key(), file.clone());
        let written = self.journal.lock().write_all(&line);
        written.map_err(|error| write_error(&self.dir, &error))
    }

    /// Completes the backup: deletes stray range files, writes the manifest and removes the journal.
    pub fn finish(self, manifest: &Manifest) -> Result<(), CliError> {
        self.try_finish(manifest)
            .map_err(|error| write_error(&self.dir, &error))
    }

    fn try_finish(&self, manifest: &Manifest) -> io::Result<()> {
        let ranges = self.dir.join(RANGES_DIR);
        for entry in fs::read_dir(&ranges)? {
            let entry = entry?;
            let name = entry.file_name();
            if !manifest.ranges.iter().any(|file| *file.file == *name) {
                fs::remove_file(entry.path())?;
            }
        }
        sys::sync_dir(&ranges)?;
        let temp_path = self.dir.join(TEMP_MANIFEST_FILE);
        let mut file = File::create(&temp_path)?;
        file.write_all(&manifest.encode())?;
        file.sync_all()?;
        drop(file);
        rename_durably(&temp_path, &self.dir.join(MANIFEST_FILE))?;
        fs::remove_file(self.dir.join(JOURNAL_FILE))
    }
}

/// Whether `dir` contains a complete or interrupted backup.
pub fn is_backup(dir: &Path) -> bool {
    dir.join(MANIFEST_FILE).is_file() || dir.join(JOURNAL_FILE).is_file()
}

/// Parses a journal, keeping the newest record for each range and span.
pub(super) fn parse_journal(bytes: &[u8]) -> SortedMap<(u32, u32), RangeFile> {
    let lines = bytes.split(|&byte| byte == b'\n');
    let files = lines.filter_map(|line| serde_json::from_slice::<RangeFile>(line).ok());
    let files = files.filter(|file| is_safe_file_name(&file.file));
    files.map(|file| (file.key(), file)).collect()
}

/// Whether the file in the backup `dir` has the length and trailing checksum of its entry. The contents are not verified.
pub fn matches_entry(dir: &Path, file: &RangeFile) -> bool {
    let path = file.path(dir);
    fs::metadata(&path).is_ok_and(|metadata| metadata.len() == file.bytes)
        && read_checksum(&path).is_ok_and(|checksum| checksum == file.crc64)
}

/// Reads the checksum at the end of an RDB file, in hexadecimal.
pub fn read_checksum(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(CHECKSUM_BYTES)))?;
    let mut bytes = [0; CHECKSUM_BYTES as usize];
    file.read_exact(&mut bytes)?;
    Ok(format!("{:016x}", u64::from_le_bytes(bytes)))
}

pub fn write_error(dir: &Path, error: &io::Error) -> CliError {
    CliError::failed(
        format!("cannot write to {}: {error}", dir.display()),
        "check free disk space and permissions, then run the same command again to resume",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::backup::manifest::ChangeMarker;

    fn file(range: u32) -> RangeFile {
        RangeFile {
            range,
            span: None,
            file: format!("{range}-1.rdb"),
            term: 1,
            index: 1,
            time_ms: 1,
            last_change: ChangeMarker::default(),
            keys: 0,
            bytes: 0,
            crc64: String::new(),
        }
    }

    fn complete_manifest() -> Manifest {
        Manifest::new(1, 2, (0..256).map(file).collect())
    }

    #[test]
    fn an_interrupted_backup_resumes_with_its_completed_files() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("backup");
        let target = BackupDir::open(&dir).unwrap();
        target.record_file(&file(3)).unwrap();
        target.record_file(&file(4)).unwrap();
        let error = BackupDir::open(&dir).err().unwrap();
        assert!(error.failure.message.contains("another backup"), "{error}");
        drop(target);
        // Simulate a crash in the middle of a journal line.
        let path = dir.join(JOURNAL_FILE);
        let journal = fs::read(&path).unwrap();
        fs::write(&path, &journal[..journal.len() - 5]).unwrap();
        let target = BackupDir::open(&dir).unwrap();
        assert_eq!(target.completed_file(3), Some(file(3)));
        assert_eq!(target.completed_file(4), None);
        target.record_file(&file(4)).unwrap();
        drop(target);
        let target = BackupDir::open(&dir).unwrap();
        assert_eq!(target.completed_file(4), Some(file(4)));

        assert!(!dir.join(MANIFEST_FILE).exists());
        let stray = dir.join(RANGES_DIR).join("9-9.rdb.draft");
        fs::write(&stray, b"REDIS").unwrap();
        target.finish(&complete_manifest()).unwrap();
        assert!(!stray.exists() && !path.exists());
        assert_eq!(Manifest::read(&dir).unwrap(), complete_manifest());
        let error = BackupDir::open(&dir).err().unwrap();
        assert!(error.failure.message.contains("complete"), "{error}");
    }

    #[test]
    fn a_directory_with_unrelated_files_is_rejected_and_left_unchanged() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("letter.txt"), b"dear").unwrap();
        assert!(BackupDir::open(root.path()).is_err());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }
}
