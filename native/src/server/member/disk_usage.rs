//! Measures the disk space that a directory uses.

use std::fs::Metadata;
use std::io;
use std::path::Path;
use std::time::Duration;

/// INFO and the metrics wait no longer for a disk that does not respond.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Bytes that the files of a directory take on the disk.
pub async fn taken_bytes(data: &Path) -> Option<u64> {
    let data = data.to_owned();
    let counted = tokio::task::spawn_blocking(move || taken(&data));
    tokio::time::timeout(TIMEOUT, counted)
        .await
        .ok()?
        .ok()?
        .ok()
}

/// A file that goes while it is counted counts as none.
fn taken(folder: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(folder)?.flatten() {
        // Links are not followed.
        let Ok(metadata) = entry.metadata() else {
            continue;
        };
        bytes += match metadata.is_dir() {
            true => taken(&entry.path()).unwrap_or(0),
            false => size_of(&metadata),
        };
    }
    Ok(bytes)
}

/// What a file takes, including room that was set aside for it.
#[cfg(unix)]
fn size_of(metadata: &Metadata) -> u64 {
    /// The unit of `blocks`, whatever the file system's is.
    const BLOCK_BYTES: u64 = 512;
    std::os::unix::fs::MetadataExt::blocks(metadata) * BLOCK_BYTES
}

#[cfg(not(unix))]
fn size_of(metadata: &Metadata) -> u64 {
    metadata.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_in_folders_count_as_taken() {
        let directory = tempfile::tempdir().unwrap();
        let folder = directory.path().join("archive");
        std::fs::create_dir(&folder).unwrap();
        for path in [directory.path().join("1.log"), folder.join("1.aof")] {
            let mut file = std::fs::File::create(path).unwrap();
            io::Write::write_all(&mut file, &[1; 1 << 20]).unwrap();
            file.sync_all().unwrap();
        }
        let bytes = taken(directory.path()).unwrap();
        assert!((2 << 20..3 << 20).contains(&bytes), "{bytes}");
        assert!(taken(&directory.path().join("missing")).is_err());
    }
}
