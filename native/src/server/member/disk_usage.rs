//! Measures the disk space that a directory uses.

use std::fs::Metadata;
use std::io;
use std::path::Path;
use std::time::Duration;

/// The maximum time that INFO and the metrics wait for an unresponsive disk.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the bytes allocated on disk for the files under a directory.
pub async fn used_bytes(directory: &Path) -> Option<u64> {
    let directory = directory.to_owned();
    let task = tokio::task::spawn_blocking(move || directory_size(&directory));
    tokio::time::timeout(TIMEOUT, task).await.ok()?.ok()?.ok()
}

/// Sums file sizes recursively. A file that is deleted during the scan counts as zero.
fn directory_size(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)?.flatten() {
        // Links are not followed.
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        bytes += match metadata.is_dir() {
            true => directory_size(&entry.path()).unwrap_or(0),
            false => allocated_bytes(&metadata),
        };
    }
    Ok(bytes)
}

/// Returns a file's size on disk, including preallocated space.
#[cfg(unix)]
fn allocated_bytes(metadata: &Metadata) -> u64 {
    /// The unit of `blocks`, regardless of the file system's block size.
    const BLOCK_BYTES: u64 = 512;
    std::os::unix::fs::MetadataExt::blocks(metadata) * BLOCK_BYTES
}

#[cfg(not(unix))]
fn allocated_bytes(metadata: &Metadata) -> u64 {
    metadata.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_in_subdirectories_are_counted() {
        let directory = tempfile::tempdir().unwrap();
        let subdirectory = directory.path().join("archive");
        std::fs::create_dir(&subdirectory).unwrap();
        for path in [directory.path().join("1.log"), subdirectory.join("1.aof")] {
            let mut file = std::fs::File::create(path).unwrap();
            io::Write::write_all(&mut file, &[1; 1 << 20]).unwrap();
            file.sync_all().unwrap();
        }
        let bytes = directory_size(directory.path()).unwrap();
        assert!((2 << 20..3 << 20).contains(&bytes), "{bytes}");
        assert!(directory_size(&directory.path().join("missing")).is_err());
    }
}
