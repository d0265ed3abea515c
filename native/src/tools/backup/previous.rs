//! Reuses unchanged files from the previous backup.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::manifest::{ChangeMarker, MANIFEST_FILE, Manifest, RANGES_DIR, RangeFile};
use super::target::matches_entry;
use crate::embedded::files::durable::{parent_dir, rename_durably};
use crate::tools::error::CliError;

/// A complete earlier backup, the base of an incremental one.
pub struct PreviousBackup {
    pub dir: PathBuf,
    manifest: Manifest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReuseMethod {
    HardLinked,
    Copied,
}

impl PreviousBackup {
    pub fn open(dir: &Path) -> Result<Self, CliError> {
        Ok(Self {
            dir: dir.to_owned(),
            manifest: Manifest::read(dir)?,
        })
    }

    /// Returns the newest backup among the sibling directories of `dir`.
    pub fn newest_sibling(dir: &Path) -> Option<Self> {
        let siblings = fs::read_dir(parent_dir(dir)).ok()?.flatten();
        let dirs = siblings.map(|entry| entry.path());
        let backups = dirs
            .filter(|path| path.join(MANIFEST_FILE).is_file())
            .filter_map(|path| Self::open(&path).ok());
        backups.max_by_key(|backup| backup.manifest.begun_ms)
    }

    /// Returns the file of `range`, if the range is unchanged and the file's size and checksum match the manifest.
    pub fn unchanged_file(&self, range: u32, marker: ChangeMarker) -> Option<&RangeFile> {
        let file = self.manifest.file(range)?;
        let is_same = file.last_change == marker && file.span.is_none();
        (is_same && matches_entry(&self.dir, file)).then_some(file)
    }

    /// Returns the span files of a standalone backup, if the data is unchanged and all files match the manifest.
    pub fn unchanged_spans(&self, marker: ChangeMarker) -> Option<&[RangeFile]> {
        let is_unchanged = |file: &RangeFile| {
            file.span.is_some() && file.last_change == marker && matches_entry(&self.dir, file)
        };
        let files = &self.manifest.ranges;
        files.iter().all(is_unchanged).then_some(files)
    }

    /// Hard-links `file` into the backup in `dir`, or copies it if linking fails.
    pub fn reuse(&self, file: &RangeFile, dir: &Path) -> io::Result<ReuseMethod> {
        let (from, to) = (file.path(&self.dir), file.path(dir));
        match fs::remove_file(&to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        if fs::hard_link(&from, &to).is_ok() {
            return Ok(ReuseMethod::HardLinked);
        }
        let temp_path = dir.join(RANGES_DIR).join(format!("{}.draft", file.file));
        fs::copy(&from, &temp_path)?;
        fs::File::open(&temp_path)?.sync_all()?;
        rename_durably(&temp_path, &to)?;
        Ok(ReuseMethod::Copied)
    }
}
