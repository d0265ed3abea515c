//! Replaces the store in a directory with a recovered one, and keeps the old files in a backup subdirectory.
//!
//! The new store is built in a subdirectory whose name records the current phase:
//!
//! ```text
//! recovery.unfinished/   being built; the next attempt starts by removing it
//! recovery.complete/     complete; the old files are moving to the directory named in its file ASIDE
//! recovery.placing/      the old files have moved; the new files are moving into place, META last
//! ```
//!
//! A crash therefore either leaves the old files untouched, or the next process that opens the directory rolls the swap
//! forward ([`resume_swap`]).

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use trilith::{Error, ErrorKind, Result};

use super::directory::write_synced;
use super::durable::create_dir_durably;
use super::failure::failure;
use super::kill_point::{self, KillPoint};
use super::{lock, names};
use crate::embedded::sys;

const UNFINISHED_DIR: &str = "recovery.unfinished";
const COMPLETE_DIR: &str = "recovery.complete";
const INSTALLING_DIR: &str = "recovery.placing";
/// The file that contains the name of the backup directory for the old files.
const BACKUP_NAME_FILE: &str = "ASIDE";
/// The recovery report, which ends up in the backup directory too.
const REPORT_FILE: &str = "recovery.txt";
/// Further entries that are moved with a store, apart from the [`names::NODE_FILES`].
const EXTRA_ENTRIES: [&str; 2] = ["archive", names::META_NEW];

/// How long locking is retried, because another holder of the lock in this process may be about to release it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

const CONTEXT: &str = "installing the recovered store";

/// A store replacement in progress. It keeps the directory locked, and removes an unfinished new store when dropped.
#[derive(Debug)]
pub struct StoreSwap {
    root: PathBuf,
    lock: lock::Lock,
}

impl StoreSwap {
    /// Starts to replace the store in `root`, which need not contain one.
    ///
    /// # Errors
    /// Fails with `Locked` while the store is in use, or with an I/O error.
    pub fn begin(root: &Path) -> Result<Self> {
        let this = Self {
            root: root.to_owned(),
            lock: lock_with_retry(root)?,
        };
        this.roll_forward()?;
        this.remove_unfinished().map_err(install_error)?;
        Ok(this)
    }

    /// Returns the directory in which to build the new store.
    pub fn staging_dir(&self) -> PathBuf {
        self.root.join(UNFINISHED_DIR)
    }

    /// The name of [`Self::staging_dir`] in 0.2.0 and earlier.
    #[doc(hidden)]
    pub fn draft(&self) -> PathBuf {
        self.staging_dir()
    }

    /// Installs the new store, which must be complete, closed and synced. The old files move to the subdirectory
    /// `backup_name`, with `report` in `recovery.txt`.
    ///
    /// # Errors
    /// Fails on an I/O error. If the old files have started to move, the next open of the directory completes the swap.
    pub fn finish(self, backup_name: &str, report: &str) -> Result<()> {
        self.commit(backup_name, report).map_err(install_error)?;
        self.roll_forward().map(drop)
    }

    /// Marks the new store as complete. From then on, the swap survives a crash.
    fn commit(&self, backup_name: &str, report: &str) -> io::Result<()> {
        // Check that the directory is still the locked one, because building the new store may have taken a long time.
        self.lock.dir().check()?;
        let staging = self.staging_dir();
        write_synced(&staging.join(REPORT_FILE), report.as_bytes())?;
        write_synced(&staging.join(BACKUP_NAME_FILE), backup_name.as_bytes())?;
        sys::sync_dir(&staging)?;
        self.rename(UNFINISHED_DIR, COMPLETE_DIR)
    }

    /// Rolls a committed swap forward, including one that a crash interrupted. Returns whether there was one.
    fn roll_forward(&self) -> Result<bool> {
        let mut is_pending = false;
        let complete = self.root.join(COMPLETE_DIR);
        if complete.is_dir() {
            self.back_up_old_files(&complete).map_err(install_error)?;
            self.rename(COMPLETE_DIR, INSTALLING_DIR)
                .map_err(install_error)?;
            is_pending = true;
        }
        let installing = self.root.join(INSTALLING_DIR);
        if installing.is_dir() {
            self.install_new_files(&installing).map_err(install_error)?;
            is_pending = true;
        }
        Ok(is_pending)
    }

    fn back_up_old_files(&self, complete: &Path) -> io::Result<()> {
        let backup_dir = self.backup_dir(complete)?;
        create_dir_durably(&backup_dir)?;
        for name in names::store_files(&self.root)? {
            move_into(&self.root, &name, &backup_dir)?;
        }
        for name in EXTRA_ENTRIES {
            move_into(&self.root, name, &backup_dir)?;
        }
        for name in names::NODE_FILES {
            move_into(&self.root, &format!("{name}.json"), &backup_dir)?;
        }
        sys::sync_dir(&backup_dir)?;
        sys::sync_dir(&self.root)
    }

    fn install_new_files(&self, installing: &Path) -> io::Result<()> {
        for name in names::store_files(installing)? {
            if name != names::META {
                move_into(installing, &name, &self.root)?;
            }
        }
        sys::sync_dir(&self.root)?;
        move_into(installing, names::META, &self.root)?;
        sys::sync_dir(&self.root)?;
        if installing.join(BACKUP_NAME_FILE).exists() {
            let backup_dir = self.backup_dir(installing)?;
            move_into(installing, REPORT_FILE, &backup_dir)?;
            sys::sync_dir(&backup_dir)?;
        }
        fs::remove_dir_all(installing)?;
        sys::sync_dir(&self.root)
    }

    fn backup_dir(&self, phase_dir: &Path) -> io::Result<PathBuf> {
        let name = fs::read_to_string(phase_dir.join(BACKUP_NAME_FILE))?;
        Ok(self.root.join(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.root.join(from), self.root.join(to))?;
        kill_point::hit(KillPoint::Swap);
        sys::sync_dir(&self.root)
    }

    fn remove_unfinished(&self) -> io::Result<()> {
        let dir = self.lock.dir();
        names::ignore_missing(dir.run(|_| fs::remove_dir_all(self.staging_dir())))
    }
}

impl Drop for StoreSwap {
    fn drop(&mut self) {
        // If this fails, the next attempt repeats it.
        let _ = self.remove_unfinished();
    }
}

/// Completes a store replacement that a crash interrupted after the new store was complete. Returns whether there was one.
///
/// # Errors
/// As for [`StoreSwap::begin`].
pub fn resume_swap(root: &Path) -> Result<bool> {
    if !root.join(COMPLETE_DIR).is_dir() && !root.join(INSTALLING_DIR).is_dir() {
        return Ok(false);
    }
    let swap = StoreSwap {
        root: root.to_owned(),
        lock: lock_with_retry(root)?,
    };
    swap.roll_forward()
}

fn lock_with_retry(root: &Path) -> Result<lock::Lock> {
    let start = Instant::now();
    loop {
        match lock::acquire(root) {
            Err(error) if error.kind() == ErrorKind::Locked && start.elapsed() < LOCK_TIMEOUT => {
                std::thread::sleep(Duration::from_millis(20));
            }
            result => return result,
        }
    }
}

/// Moves the entry `name` from one directory to another, if it exists.
fn move_into(from: &Path, name: &str, to: &Path) -> io::Result<()> {
    names::ignore_missing(fs::rename(from.join(name), to.join(name)))?;
    kill_point::hit(KillPoint::Swap);
    Ok(())
}

fn install_error(error: io::Error) -> Error {
    failure(CONTEXT, &error)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(path: &Path, text: &str) {
        create_dir_durably(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(path: &Path) -> String {
        fs::read_to_string(path).unwrap_or_else(|_| "nothing".into())
    }

    fn write_old_store(root: &Path) {
        for name in [
            "META",
            "000001.table",
            "archive/dump.rdb",
            "cluster.json",
            "lineage.json",
            "sightings.json",
            "sentinels.json",
            "notes",
        ] {
            write(&root.join(name), "old");
        }
    }

    fn write_new_store(dir: &Path) {
        for name in ["META", "000001.table", "000002.segment", "LOCK"] {
            write(&dir.join(name), "new");
        }
    }

    fn assert_swapped(root: &Path) {
        for name in ["META", "000001.table", "000002.segment"] {
            assert_eq!(read(&root.join(name)), "new", "{name}");
        }
        for name in ["META", "000001.table", "archive/dump.rdb", "cluster.json"] {
            assert_eq!(read(&root.join("aside").join(name)), "old", "{name}");
        }
        for name in ["lineage.json", "sightings.json", "sentinels.json"] {
            assert_eq!(read(&root.join("aside").join(name)), "old", "{name}");
            assert!(!root.join(name).exists(), "{name}");
        }
        assert_eq!(read(&root.join("aside").join(REPORT_FILE)), "report");
        let notes = read(&root.join("notes"));
        assert_eq!(notes, "old", "unrelated files stay in place");
        let phases = [UNFINISHED_DIR, COMPLETE_DIR, INSTALLING_DIR];
        for name in phases.into_iter().chain(["archive", "cluster.json"]) {
            assert!(!root.join(name).exists(), "{name}");
        }
    }

    #[test]
    fn the_new_store_is_installed_and_the_old_one_is_backed_up() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        write_old_store(root);
        let swap = StoreSwap::begin(root).unwrap();
        write_new_store(&swap.staging_dir());
        swap.finish("aside", "report").unwrap();
        assert_swapped(root);
        assert!(!resume_swap(root).unwrap());
    }

    #[test]
    fn an_unfinished_swap_changes_nothing() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        write_old_store(root);
        let swap = StoreSwap::begin(root).unwrap();
        write_new_store(&swap.staging_dir());
        // Simulate a crash.
        std::mem::forget(swap);
        assert!(!resume_swap(root).unwrap());
        assert_eq!(read(&root.join("META")), "old");
    }

    #[test]
    fn a_swap_interrupted_at_any_point_is_resumed() {
        // Interrupt the backup before and after moving the manifest, the archive and a node file.
        for moved in 0..4 {
            let directory = tempfile::tempdir().unwrap();
            let root = directory.path();
            write_old_store(root);
            let complete = root.join(COMPLETE_DIR);
            write_new_store(&complete);
            write(&complete.join(BACKUP_NAME_FILE), "aside");
            write(&complete.join(REPORT_FILE), "report");
            create_dir_durably(&root.join("aside")).unwrap();
            for name in &["META", "archive", "cluster.json"][..moved] {
                move_into(root, name, &root.join("aside")).unwrap();
            }
            assert!(resume_swap(root).unwrap());
            assert_swapped(root);
        }
        for moved in 0..4 {
            let directory = tempfile::tempdir().unwrap();
            let root = directory.path();
            write_old_store(&root.join("aside"));
            fs::rename(root.join("aside/notes"), root.join("notes")).unwrap();
            let installing = root.join(INSTALLING_DIR);
            write_new_store(&installing);
            write(&installing.join(BACKUP_NAME_FILE), "aside");
            write(&installing.join(REPORT_FILE), "report");
            for name in &["000001.table", "000002.segment", "META"][..moved] {
                move_into(&installing, name, root).unwrap();
            }
            assert!(resume_swap(root).unwrap());
            assert_swapped(root);
        }
    }
}
