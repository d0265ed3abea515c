//! The folder of a backup being made. While it is not complete it has a list of the files that are, so that a backup
//! that was broken off goes on with them; once it is, it has a manifest instead.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use trilith::sorted::SortedMap;

use super::manifest::{Manifest, NAME, RANGES, RangeFile, is_plain};
use crate::files::draft::check_vacant;
use crate::files::durable::{create_folder, rename_durably};
use crate::operate::Problem;
use crate::sys;

/// The list's name: a line of JSON for each file that is complete.
const LIST: &str = "manifest.json.draft";
/// The manifest before it has its name.
const NEW: &str = "manifest.json.new";
/// The checksum at the end of an RDB file.
const CHECKSUM_BYTES: u64 = 8;

/// A folder. See the module.
pub struct Target {
    folder: PathBuf,
    list: Mutex<File>,
    /// Files that are complete, of this attempt or an earlier one.
    earlier: Mutex<SortedMap<(u32, u32), RangeFile>>,
}

impl Target {
    /// Begins a backup in a folder that is empty or not there, or goes on with one that was broken off.
    pub fn open(folder: &Path) -> Result<Self, Problem> {
        let fail = |error: io::Error| cannot_write(folder, &error);
        if folder.join(NAME).exists() {
            return Err(Problem::failed(
                format!("{} already contains a complete backup", folder.display()),
                "choose another directory; a new backup in the same parent directory reuses the unchanged ranges",
            ));
        }
        if !folder.join(LIST).exists() {
            check_vacant(folder, &[]).map_err(Problem::of)?;
        }
        create_folder(folder).map_err(fail)?;
        let path = folder.join(LIST);
        let earlier = match fs::read(&path) {
            Ok(bytes) => read_list(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => SortedMap::new(),
            Err(error) => return Err(fail(error)),
        };
        let list = File::options().create(true).append(true).open(&path);
        let list = list.map_err(fail)?;
        if list.try_lock().is_err() {
            return Err(Problem::failed(
                format!("another backup is being written to {}", folder.display()),
                "wait for it to finish, or choose another directory",
            ));
        }
        // After the list, without which the next attempt would reject the directory.
        create_folder(&folder.join(RANGES)).map_err(fail)?;
        // It may have been torn within a line.
        let mut begun = &list;
        begun.write_all(b"\n").map_err(fail)?;
        Ok(Self {
            folder: folder.to_owned(),
            list: Mutex::new(list),
            earlier: Mutex::new(earlier),
        })
    }

    /// The folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A file that an earlier attempt has completed.
    pub fn earlier(&self, range: u32) -> Option<RangeFile> {
        self.earlier.lock().get(&(range, 0)).cloned()
    }

    /// The spans that an earlier attempt has completed, as far as they are intact and follow each other.
    pub fn earlier_spans(&self) -> Vec<RangeFile> {
        let is_intact =
            |file: &RangeFile| has_ending(&file.path(&self.folder), file).unwrap_or(false);
        let mut spans: Vec<RangeFile> = self
            .earlier
            .lock()
            .values()
            .cloned()
            .take_while(is_intact)
            .collect();
        spans.truncate(RangeFile::consecutive(&spans));
        spans
    }

    /// Records a file that is complete and synced.
    pub fn note(&self, file: &RangeFile) -> Result<(), Problem> {
        // A line of its own, which a reader sees whole or not at all.
        let mut line = serde_json::to_vec(file).unwrap_or_default();
        line.push(b'\n');
        self.earlier.lock().insert(file.key(), file.clone());
        let written = self.list.lock().write_all(&line);
        written.map_err(|error| cannot_write(&self.folder, &error))
    }

    /// Everything is there: removes what is not of it, and gives the folder its manifest.
    pub fn finish(self, manifest: &Manifest) -> Result<(), Problem> {
        self.try_to_finish(manifest)
            .map_err(|error| cannot_write(&self.folder, &error))
    }

    fn try_to_finish(&self, manifest: &Manifest) -> io::Result<()> {
        let ranges = self.folder.join(RANGES);
        for entry in fs::read_dir(&ranges)? {
            let entry = entry?;
            let name = entry.file_name();
            if !manifest.ranges.iter().any(|file| *file.file == *name) {
                fs::remove_file(entry.path())?;
            }
        }
        sys::sync_dir(&ranges)?;
        let new = self.folder.join(NEW);
        let mut file = File::create(&new)?;
        file.write_all(&manifest.encode())?;
        file.sync_all()?;
        drop(file);
        rename_durably(&new, &self.folder.join(NAME))?;
        fs::remove_file(self.folder.join(LIST))
    }
}

/// Whether a folder is a backup's, complete or not.
pub fn is_backup(folder: &Path) -> bool {
    folder.join(NAME).is_file() || folder.join(LIST).is_file()
}

/// The files that a list names, the newest of each range and span.
pub(super) fn read_list(bytes: &[u8]) -> SortedMap<(u32, u32), RangeFile> {
    let lines = bytes.split(|&byte| byte == b'\n');
    let files = lines.filter_map(|line| serde_json::from_slice::<RangeFile>(line).ok());
    let files = files.filter(|file| is_plain(&file.file));
    files.map(|file| (file.key(), file)).collect()
}

/// Whether a file has the length and the checksum at its end that a manifest says. Its content is not read.
pub fn has_ending(path: &Path, file: &RangeFile) -> io::Result<bool> {
    Ok(fs::metadata(path)?.len() == file.bytes && ending(path)? == file.crc64)
}

/// The checksum at the end of an RDB file, in hexadecimal.
pub fn ending(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let len = file.metadata()?.len();
    file.seek(SeekFrom::Start(len.saturating_sub(CHECKSUM_BYTES)))?;
    let mut bytes = [0; CHECKSUM_BYTES as usize];
    file.read_exact(&mut bytes)?;
    Ok(format!("{:016x}", u64::from_le_bytes(bytes)))
}

/// The folder cannot be written to.
pub fn cannot_write(folder: &Path, error: &io::Error) -> Problem {
    Problem::failed(
        format!("cannot write to {}: {error}", folder.display()),
        "check free disk space and permissions, then run the same command again to resume",
    )
}

#[cfg(test)]
mod tests {
    use super::super::manifest::Changed;
    use super::*;

    fn file(range: u32) -> RangeFile {
        RangeFile {
            range,
            span: None,
            file: format!("{range}-1.rdb"),
            term: 1,
            index: 1,
            time_ms: 1,
            changed: Changed::default(),
            keys: 0,
            bytes: 0,
            crc64: String::new(),
        }
    }

    fn all() -> Manifest {
        Manifest::new(1, 2, (0..256).map(file).collect())
    }

    #[test]
    fn what_was_broken_off_goes_on_with_the_files_that_are_complete() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("backup");
        let target = Target::open(&folder).unwrap();
        target.note(&file(3)).unwrap();
        target.note(&file(4)).unwrap();
        let refused = Target::open(&folder).err().unwrap();
        assert!(refused.failure.what.contains("another backup"), "{refused}");
        drop(target);
        // As a crash leaves it, within a line.
        let path = folder.join(LIST);
        let list = fs::read(&path).unwrap();
        fs::write(&path, &list[..list.len() - 5]).unwrap();
        let target = Target::open(&folder).unwrap();
        assert_eq!(target.earlier(3), Some(file(3)));
        assert_eq!(target.earlier(4), None);
        target.note(&file(4)).unwrap();
        drop(target);
        let target = Target::open(&folder).unwrap();
        assert_eq!(target.earlier(4), Some(file(4)));

        assert!(!folder.join(NAME).exists());
        let stray = folder.join(RANGES).join("9-9.rdb.draft");
        fs::write(&stray, b"REDIS").unwrap();
        target.finish(&all()).unwrap();
        assert!(!stray.exists() && !path.exists());
        assert_eq!(Manifest::read(&folder).unwrap(), all());
        let refused = Target::open(&folder).err().unwrap();
        assert!(refused.failure.what.contains("complete"), "{refused}");
    }

    #[test]
    fn what_is_no_backup_is_left_alone() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("letter.txt"), b"dear").unwrap();
        assert!(Target::open(root.path()).is_err());
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
    }
}
