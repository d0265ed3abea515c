//! Keeps a server's files in or out of the page cache during its turn.
//!
//! Some kernels drop pages that have been idle for a minute. Left alone, the server that was loaded first would read from
//! the disk, and the other one from memory.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

/// Short enough that a server reads only a small part of its files in between.
const EVICTION_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PageCache {
    /// All data files are read into the page cache first
    Warm,
    /// Data files are evicted continuously, as if they far exceeded the machine's memory (Linux only)
    Cold,
}

impl PageCache {
    /// Runs `turn` with the files below `directory` in this state.
    pub fn during<T>(
        self,
        directory: &Path,
        turn: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        if self == Self::Warm {
            for_each_file(directory, |mut file| {
                io::copy(&mut file, &mut io::sink()).map(drop)
            })?;
            return turn();
        }
        // Dirty pages cannot be evicted.
        for_each_file(directory, |file| {
            file.sync_data().and_then(|()| evict(file))
        })?;
        let (is_running, ended) = mpsc::channel::<()>();
        thread::scope(|scope| {
            let evictor = scope.spawn(move || -> io::Result<()> {
                while ended.recv_timeout(EVICTION_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    for_each_file(directory, evict)?;
                }
                Ok(())
            });
            let result = turn();
            drop(is_running);
            evictor.join().expect("eviction does not panic").and(result)
        })
    }
}

fn for_each_file(path: &Path, visit: fn(File) -> io::Result<()>) -> io::Result<()> {
    let result = match path.is_dir() {
        true => fs::read_dir(path).and_then(|mut entries| {
            entries.try_for_each(|entry| for_each_file(&entry?.path(), visit))
        }),
        false => File::open(path).and_then(visit),
    };
    match result {
        // The server has deleted the file in the meantime.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(target_os = "linux")]
fn evict(file: File) -> io::Result<()> {
    use rustix::fs::{Advice, fadvise};
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

#[cfg(not(target_os = "linux"))]
fn evict(_file: File) -> io::Result<()> {
    Err(io::Error::other("--page-cache cold needs Linux"))
}
