//! Puts a server's files into a known state before its turn.
//!
//! Some kernels drop pages that have been idle for a minute. The server that was loaded first would then read from the
//! disk, and the other one from memory.

use std::fs::{self, File};
use std::io;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PageCache {
    /// All data files in the page cache
    Warm,
    /// No data files in the page cache (Linux only)
    Cold,
}

impl PageCache {
    /// Warms or evicts a file, or all files below a directory.
    pub fn prepare(self, path: &Path) -> io::Result<()> {
        if path.is_dir() {
            return fs::read_dir(path)?.try_for_each(|entry| self.prepare(&entry?.path()));
        }
        match (File::open(path), self) {
            // The server has deleted the file in the meantime.
            (Err(error), _) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            (file, Self::Warm) => io::copy(&mut file?, &mut io::sink()).map(drop),
            (file, Self::Cold) => evict(&file?),
        }
    }
}

#[cfg(target_os = "linux")]
fn evict(file: &File) -> io::Result<()> {
    use rustix::fs::{Advice, fadvise};
    // Dirty pages cannot be evicted.
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
fn evict(_file: &File) -> io::Result<()> {
    Err(io::Error::other("--page-cache cold needs Linux"))
}
