//! Creates a checkpoint of a store: SSTables are hard-linked where possible, and all other files are copied.
//!
//! The checkpoint is built under a temporary name, synced, and then renamed, so the destination is either complete or
//! absent.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use trilith::{Error, ErrorKind, Object, Result};

use super::data_dir::DataDir;
use super::directory::{Directory, write_synced};
use super::durable::{create_dir_durably, parent_dir, rename_durably};
use super::failure::failure;
use super::names;
use super::tables::open_file;
use crate::embedded::sys::{self, OpenMode};

const CONTEXT: &str = "creating a checkpoint";

fn checkpoint_error(error: io::Error) -> Error {
    failure(CONTEXT, &error)
}

fn invalid_error(detail: String) -> Error {
    Error::new(ErrorKind::Invalid, CONTEXT, detail)
}

pub(super) fn create(
    source: &Directory,
    to: &Path,
    objects: &[(Object, u64)],
    meta: &[u8],
) -> Result<()> {
    // The destination may be inside the source directory, which must not be recreated if it was removed.
    source
        .readable_dir()
        .map_err(checkpoint_error)?
        .check()
        .map_err(checkpoint_error)?;
    let staging = staging_path(to)?;
    check_empty(to)?;
    if staging.symlink_metadata().is_ok() {
        names::remove_unfinished_store(&staging).map_err(|error| {
            let path = staging.display();
            invalid_error(format!(
                "cannot remove the temporary directory {path}: {error}"
            ))
        })?;
    }
    let result = build(source, &staging, objects, meta);
    if result.is_err() {
        // If this cleanup fails, the next attempt repeats it.
        let _ = names::remove_unfinished_store(&staging);
    }
    result?;
    // Fails if files have appeared in the destination in the meantime.
    names::ignore_missing(fs::remove_dir(to)).map_err(checkpoint_error)?;
    rename_durably(&staging, to).map_err(checkpoint_error)
}

fn staging_path(to: &Path) -> Result<PathBuf> {
    let Some(name) = to.file_name() else {
        let detail = format!("{} is not a valid directory name", to.display());
        return Err(invalid_error(detail));
    };
    let mut name = name.to_owned();
    name.push(".new");
    Ok(to.with_file_name(name))
}

/// Checks that the destination is absent or an empty directory.
fn check_empty(to: &Path) -> Result<()> {
    let is_vacant = match to.symlink_metadata() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => true,
        Err(error) => return Err(checkpoint_error(error)),
        Ok(metadata) => {
            metadata.is_dir() && fs::read_dir(to).map_err(checkpoint_error)?.next().is_none()
        }
    };
    if is_vacant {
        return Ok(());
    }
    let detail = format!(
        "{} already exists and is not an empty directory",
        to.display()
    );
    Err(invalid_error(detail))
}

fn build(source: &Directory, staging: &Path, objects: &[(Object, u64)], meta: &[u8]) -> Result<()> {
    let dir = source.readable_dir().map_err(checkpoint_error)?;
    create_dir_durably(staging).map_err(checkpoint_error)?;
    let mut dirs_to_sync = vec![staging.to_owned()];
    for (object, len) in objects {
        let from = source.source_path(object)?;
        let to = names::path_of(staging, object)?;
        let parent = parent_dir(&to);
        create_dir_durably(parent).map_err(checkpoint_error)?;
        if !dirs_to_sync.iter().any(|known| known == parent) {
            dirs_to_sync.push(parent.to_owned());
        }
        link_or_copy(&dir, object, &from, &to, *len).map_err(|error| error.on(object.clone()))?;
    }
    write_synced(&staging.join(names::META), meta).map_err(checkpoint_error)?;
    for parent in dirs_to_sync {
        sys::sync_dir(&parent).map_err(checkpoint_error)?;
    }
    Ok(())
}

fn link_or_copy(dir: &DataDir, object: &Object, from: &Path, to: &Path, len: u64) -> Result<()> {
    // Windows can sync only files that are open for writing.
    let mode = match cfg!(windows) {
        true => OpenMode::ReadWrite,
        false => OpenMode::Read,
    };
    let source = open_file(dir, from, mode).map_err(checkpoint_error)?;
    let actual_len = source.metadata().map_err(checkpoint_error)?.len();
    if actual_len < len {
        let detail = format!("file is truncated: expected {len} bytes, found {actual_len}");
        return Err(Error::corrupt(CONTEXT, detail).at(actual_len));
    }
    // Only SSTables are immutable and safe to link. Fall back to a copy if the file system does not support hard links.
    let is_immutable = matches!(object, Object::Table(_)) && actual_len == len;
    if is_immutable && dir.run(|dir| dir.hard_link_to(from, to)).is_ok() {
        return source.sync_all().map_err(checkpoint_error);
    }
    copy(source, to, len).map_err(checkpoint_error)
}

fn copy(source: File, to: &Path, len: u64) -> io::Result<()> {
    let mut target = File::options().write(true).create_new(true).open(to)?;
    let copied = io::copy(&mut source.take(len), &mut target)?;
    if copied != len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    target.sync_all()
}
