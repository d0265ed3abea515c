//! Verifies a whole backup, and then loads it file by file.

use std::path::Path;

use trilith::{Object, Reader as _, Runtime, Storage};
use trilith_cluster::restore::{Options, Progress, Report, Sink, inspect, load_rdb};

use super::manifest::{Manifest, RANGES_DIR, RangeFile};
use super::target::read_checksum;
use crate::NativeRuntime;
use crate::embedded::files::archive_dir::ArchiveDir;
use crate::server::process::timestamp;
use crate::tools::error::CliError;
use crate::tools::load::source::Source;
use crate::tools::output::progress::Bar;
use crate::tools::restore::{LoadRequest, load_error};

/// The result of verifying a range file.
pub struct FileCheck<'a> {
    /// The file's entry in the manifest.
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
    if summary.keys != file.keys || !summary.unsupported.is_empty() {
        return Err(format!(
            "contains {} keys, but the manifest lists {}",
            summary.keys, file.keys
        ));
    }
    Ok(())
}

/// Verifies all files of a backup, and then loads them into `sink`.
pub async fn load<K: Sink>(
    dir: &Path,
    request: LoadRequest,
    sink: &mut K,
) -> Result<Report, CliError> {
    if let Some(to) = request.to {
        return Err(CliError::failed(
            format!(
                "cannot restore {} to {}: a backup has no history",
                dir.display(),
                timestamp::format_time(to)
            ),
            "omit --to; point-in-time restore requires the archives in the nodes' data directories",
        ));
    }
    let manifest = Manifest::read(dir)?;
    let results = check_files(dir, &manifest).await;
    if let Some((file, reason)) = results
        .into_iter()
        .find_map(|result| Some((result.file, result.error?)))
    {
        return Err(corrupt_file_error(dir, file, &reason));
    }
    let source = Source::Backup(dir.to_owned());
    let storage = ArchiveDir::new(dir.join(RANGES_DIR));
    let options = Options {
        skip_unsupported: request.skip_unsupported,
        until: None,
        now_ms: NativeRuntime::new().wall_ms(),
    };
    let bar = Bar::new("Loading");
    let (mut total, total_bytes) = (Report::default(), manifest.bytes());
    total.libraries = super::libraries::read(dir, &manifest)?;
    for file in &manifest.ranges {
        let bytes_loaded: u64 = total.files.iter().map(|file| file.bytes).sum();
        let items = total.items();
        let on_progress = |progress: Progress| {
            bar.update(Progress {
                bytes: bytes_loaded + progress.bytes,
                total_bytes,
                items: items + progress.items,
            });
        };
        let object = Object::Archive(file.file.as_str().into());
        let loaded = async {
            let reader = storage.open(object.clone()).await?;
            load_rdb(reader, object, options, sink, on_progress).await
        };
        let report = loaded.await.map_err(|error| load_error(&source, &error))?;
        total.files.extend(report.files);
        total.expired += report.expired;
        total.lost += report.lost;
        total.last_timestamp = total.last_timestamp.max(report.last_timestamp);
    }
    Ok(total)
}

fn corrupt_file_error(dir: &Path, file: &RangeFile, reason: &str) -> CliError {
    CliError::failed(
        format!(
            "{} is corrupt ({reason}); nothing was loaded",
            file.path(dir).display()
        ),
        format!(
            "restore this file from another copy of the backup, or use another backup; trilith check-archive {} \
             lists all corrupt files, and intact files can be loaded one by one with trilith import",
            dir.display()
        ),
    )
}
