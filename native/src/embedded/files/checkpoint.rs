//! Creates a checkpoint of a store: SSTables are hard-linked where possible, and all other files are copied.
//!
//! The checkpoint is built under a temporary name, synced, and then renamed, so the destination is either complete or
//! absent.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use trilith::{Error, ErrorKind, Object, Result};

use super::data_dir::DataDir;
use super::directory::{Directory, write_synced};
use super::durable::{create_dir_durably, parent_dir, rename_durably};
use super::failure::failure;
use super::names;
use super::tables::open_file;
use crate::embedded::sys::{self, OpenMode};

const CONTEXT: &str = "creating a checkpoint";

pub(super) fn create(
    source: &Directory,
    to: &Path,
    objects: &[(Object, u64)],
    meta: &Bytes,
) -> Result<()> {
    let fail = |error: io::Error| failure(CONTEXT, &error);
    // The destination may be within the directory, which must not be created again.
    source
        .readable_dir()
        .and_then(|dir| dir.check())
        .map_err(fail)?;
    let staging = staging_path(to)?;
    check_vacant(to)?;
    if staging.symlink_metadata().is_ok() {
        names::remove_unfinished_store(&staging).map_err(|error| {
            let detail = format!(
                "cannot remove the temporary directory {}: {error}",
                staging.display()
            );
            Error::new(ErrorKind::Invalid, CONTEXT, detail)
        })?;
    }
    let result = build(source, &staging, objects, meta);
    if result.is_err() {
        // If this cleanup fails, the next attempt repeats it.
        let _ = names::remove_unfinished_store(&staging);
    }
    result?;
    // Fails if files have appeared in the destination in the meantime.
    names::ignore_missing(fs::remove_dir(to)).map_err(fail)?;
    rename_durably(&staging, to).map_err(fail)
}

fn staging_path(to: &Path) -> Result<PathBuf> {
    let Some(name) = to.file_name() else {
        let detail = format!("{} is not a valid directory name", to.display());
        return Err(Error::new(ErrorKind::Invalid, CONTEXT, detail));
    };
    let mut name = name.to_owned();
    name.push(".new");
    Ok(to.with_file_name(name))
}

/// Checks that the destination is absent or an empty directory.
fn check_vacant(to: &Path) -> Result<()> {
    let is_vacant = match to.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(failure(CONTEXT, &error)),
        Ok(metadata) if !metadata.is_dir() => false,
        Ok(_) => {
            let mut entries = fs::read_dir(to).map_err(|error| failure(CONTEXT, &error))?;
            entries.next().is_none()
        }
    };
    if is_vacant {
        return Ok(());
    }
    let detail = format!(
        "{} already exists and is not an empty directory",
        to.display()
    );
    Err(Error::new(ErrorKind::Invalid, CONTEXT, detail))
}

fn build(
    source: &Directory,
    staging: &Path,
    objects: &[(Object, u64)],
    meta: &Bytes,
) -> Result<()> {
    let fail = |error: io::Error| failure(CONTEXT, &error);
    let dir = source.readable_dir().map_err(fail)?;
    create_dir_durably(staging).map_err(fail)?;
    let mut dirs_to_sync = vec![staging.to_owned()];
    for (object, len) in objects {
        let from = source.source_path(object)?;
        let to = names::path_of(staging, object)?;
        let parent = parent_dir(&to);
        create_dir_durably(parent).map_err(fail)?;
        if !dirs_to_sync.iter().any(|known| known == parent) {
            dirs_to_sync.push(parent.to_owned());
        }
        link_or_copy(&dir, object, &from, &to, *len).map_err(|error| error.on(object.clone()))?;
    }
    write_synced(&staging.join(names::META), meta).map_err(fail)?;
    for parent in dirs_to_sync {
        sys::sync_dir(&parent).map_err(fail)?;
    }
    Ok(())
}

fn link_or_copy(dir: &DataDir, object: &Object, from: &Path, to: &Path, len: u64) -> Result<()> {
    let fail = |error: io::Error| failure(CONTEXT, &error);
    // Windows can sync only files that are open for writing.
    let mode = match cfg!(windows) {
        true => OpenMode::ReadWrite,
        false => OpenMode::Read,
    };
    let source = open_file(dir, from, mode).map_err(fail)?;
    let actual_len = source.metadata().map_err(fail)?.len();
    if actual_len < len {
        let detail = format!("file is truncated: expected {len} bytes, found {actual_len}");
        return Err(Error::corrupt(CONTEXT, detail).at(actual_len));
    }
    // Only SSTables are immutable and safe to link. Fall back to a copy if the file system does not support hard links.
    let is_immutable = matches!(object, Object::Table(_)) && actual_len == len;
    if is_immutable && dir.run(|dir| dir.hard_link_to(from, to)).is_ok() {
        return source.sync_all().map_err(fail);
    }
    copy(source, to, len).map_err(fail)
}

fn copy(source: File, to: &Path, len: u64) -> io::Result<()> {
    let mut target = File::options().write(true).create_new(true).open(to)?;
    let copied = io::copy(&mut source.take(len), &mut target)?;
    if copied != len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    target.sync_all()
}
