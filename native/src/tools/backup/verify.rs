//! Verifies the range files of a backup against its manifest.

use std::path::Path;

use trilith::{Object, Reader as _, Storage};
use trilith_cluster::restore::{Progress, inspect};

use super::manifest::{Manifest, RANGES_DIR, RangeFile};
use super::target::read_checksum;
use crate::embedded::files::archive_dir::ArchiveDir;
use crate::tools::output::progress::Bar;

/// The result of verifying a range file.
pub struct FileCheck<'a> {
    pub file: &'a RangeFile,
    /// The reason why the file is invalid, if it is.
    pub error: Option<String>,
}

/// Reads all files, and compares them with the manifest.
pub async fn check_files<'a>(dir: &Path, manifest: &'a Manifest) -> Vec<FileCheck<'a>> {
    let bar = Bar::new("Checking");
    let (mut bytes, total_bytes) = (0, manifest.bytes());
    let mut results = Vec::with_capacity(manifest.ranges.len());
    for file in &manifest.ranges {
        let error = check_file(dir, file).await.err();
        results.push(FileCheck { file, error });
        bytes += file.bytes;
        bar.update(Progress {
            bytes,
            total_bytes,
            items: 0,
        });
    }
    results
}

async fn check_file(dir: &Path, file: &RangeFile) -> Result<(), String> {
    let storage = ArchiveDir::new(dir.join(RANGES_DIR));
    let object = Object::Archive(file.file.as_str().into());
    let reader = storage.open(object.clone()).await;
    let reader = reader.map_err(|error| error.to_string())?;
    if reader.len() != file.bytes {
        return Err(format!(
            "size is {} bytes, but the manifest lists {}",
            reader.len(),
            file.bytes
        ));
    }
    let checksum = read_checksum(&file.path(dir)).map_err(|error| error.to_string())?;
    if checksum != file.crc64 {
        return Err("checksum does not match the manifest".to_owned());
    }
    let inspection = inspect(reader, object, true, |_| {}).await;
    let inspection = inspection.map_err(|error| error.to_string())?;
    let summary = inspection.snapshot.and_then(|snapshot| snapshot.counts);
    let summary = summary.filter(|summary| summary.has_checksum && summary.end == file.bytes);
    let summary = summary.ok_or("checksum is missing or not at the end of the file")?;
    if !summary.unsupported.is_empty() {
        return Err("contains values that this version cannot load".to_owned());
    }
    if summary.keys != file.keys {
        return Err(format!(
            "contains {} keys, but the manifest lists {}",
            summary.keys, file.keys
        ));
    }
    Ok(())
}
