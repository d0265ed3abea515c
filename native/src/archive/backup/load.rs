//! A backup on its way back: checked as a whole, then loaded file by file.

use std::path::Path;

use trilith::restore::{Options, Progress, Report, Sink, inspect, load_rdb};
use trilith::{Object, Reader as _, Runtime, Storage};

use super::manifest::{Manifest, RANGES, RangeFile};
use super::target::ending;
use crate::NativeRuntime;
use crate::archive::progress::Bar;
use crate::archive::restore::{Wanted, failed};
use crate::archive::source::Source;
use crate::files::folder::Folder;
use crate::operate::Problem;
use crate::timestamp;

/// What was found in a range's file.
pub struct Checked<'a> {
    /// What the manifest says.
    pub file: &'a RangeFile,
    /// What is wrong with it.
    pub error: Option<String>,
}

/// Reads all files, and compares them with the manifest.
pub async fn check_files<'a>(folder: &Path, manifest: &'a Manifest) -> Vec<Checked<'a>> {
    let bar = Bar::new("Checking");
    let (mut bytes, of_bytes) = (0, manifest.bytes());
    let mut checked = Vec::with_capacity(manifest.ranges.len());
    for file in &manifest.ranges {
        let error = check_file(folder, file).await.err();
        checked.push(Checked { file, error });
        bytes += file.bytes;
        bar.show(Progress {
            bytes,
            total_bytes: of_bytes,
            items: 0,
        });
    }
    checked
}

async fn check_file(folder: &Path, file: &RangeFile) -> Result<(), String> {
    let storage = Folder::new(folder.join(RANGES));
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
    let sum = ending(&file.path(folder)).map_err(|error| error.to_string())?;
    if sum != file.crc64 {
        return Err("checksum does not match the manifest".to_owned());
    }
    let found = inspect(reader, object, true, |_| {}).await;
    let found = found.map_err(|error| error.to_string())?;
    let whole = found.snapshot.and_then(|snapshot| snapshot.counts);
    let whole = whole.filter(|whole| whole.has_checksum && whole.end == file.bytes);
    let whole = whole.ok_or("checksum is missing or not at the end of the file")?;
    if whole.keys != file.keys || !whole.unsupported.is_empty() {
        return Err(format!(
            "contains {} keys, but the manifest lists {}",
            whole.keys, file.keys
        ));
    }
    Ok(())
}

/// Loads a backup into a sink, once all of it is known to be sound.
pub async fn load<K: Sink>(folder: &Path, wanted: Wanted, sink: &mut K) -> Result<Report, Problem> {
    if let Some(to) = wanted.to {
        return Err(Problem::failed(
            format!(
                "cannot restore {} to {}: a backup has no history",
                folder.display(),
                timestamp::show(to)
            ),
            "omit --to; point-in-time restore requires the archives in the nodes' data directories",
        ));
    }
    let manifest = Manifest::read(folder)?;
    let checked = check_files(folder, &manifest).await;
    if let Some((file, why)) = checked
        .into_iter()
        .find_map(|checked| Some((checked.file, checked.error?)))
    {
        return Err(damaged(folder, file, &why));
    }
    let source = Source::Backup(folder.to_owned());
    let storage = Folder::new(folder.join(RANGES));
    let options = Options {
        skip_unsupported: wanted.skip_unsupported,
        until: None,
        now_ms: NativeRuntime::new().wall_ms(),
    };
    let bar = Bar::new("Loading");
    let (mut all, of_bytes) = (Report::default(), manifest.bytes());
    all.libraries = super::libraries::read(folder, &manifest)?;
    for file in &manifest.ranges {
        let before: u64 = all.files.iter().map(|file| file.bytes).sum();
        let items = all.items();
        let tell = |progress: Progress| {
            bar.show(Progress {
                bytes: before + progress.bytes,
                total_bytes: of_bytes,
                items: items + progress.items,
            });
        };
        let object = Object::Archive(file.file.as_str().into());
        let loaded = async {
            let reader = storage.open(object.clone()).await?;
            load_rdb(reader, object, options, sink, tell).await
        };
        let report = loaded.await.map_err(|error| failed(&source, &error))?;
        all.files.extend(report.files);
        all.expired += report.expired;
        all.lost += report.lost;
        all.last_timestamp = all.last_timestamp.max(report.last_timestamp);
    }
    Ok(all)
}

fn damaged(folder: &Path, file: &RangeFile, why: &str) -> Problem {
    Problem::failed(
        format!(
            "{} is corrupt ({why}); nothing was loaded",
            file.path(folder).display()
        ),
        format!(
            "restore this file from another copy of the backup, or use another backup; trilith check-archive {} \
             lists all corrupt files, and intact files can be loaded one by one with trilith import",
            folder.display()
        ),
    )
}
