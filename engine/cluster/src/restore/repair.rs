//! Truncates the torn or corrupt tail of a file, and saves the tail in a separate file.

use super::inventory::first_command_offset;
use trilith_redis::archive::aof::{self, Scanner, names};
use trilith_redis::archive::temp_file_for;
use trilith_store::storage::{Durability, Object, Reader, Writer};
use trilith_store::{Error, ErrorKind, Result, Storage};

const COPY_BUFFER_BYTES: u64 = 1 << 20;

/// The result of [`truncate_tail`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The truncated file.
    pub object: Object,
    /// The file's new length.
    pub bytes: u64,
    /// The length of the removed tail.
    pub removed_bytes: u64,
    /// The file in which the tail was saved.
    pub saved_tail: Object,
}

/// Returns the length of an AOF up to the first corruption, which is where redis-check-aof truncates it.
///
/// # Errors
/// `Corrupt` if the RDB preamble is corrupt; storage errors.
pub async fn valid_len<R: Reader>(reader: R, object: Object) -> Result<u64> {
    let start = first_command_offset(&reader, &object).await?;
    let mut scanner = Scanner::new(aof::Reader::new(reader, object).start_at(start));
    loop {
        match scanner.step().await {
            Ok(Some(_)) => {}
            Err(error) if error.kind() != ErrorKind::Corrupt => return Err(error),
            Ok(None) | Err(_) => return Ok(scanner.finish().valid_len),
        }
    }
}

/// Truncates an archive file at `offset`. The tail is first copied to a separate file and synced.
///
/// # Errors
/// `Invalid` if there is no data after `offset`; storage errors.
pub async fn truncate_tail<S: Storage>(
    storage: &S,
    object: Object,
    offset: u64,
) -> Result<Truncation> {
    let reader = storage.open(object.clone()).await?;
    let removed_bytes = reader.len().saturating_sub(offset);
    if removed_bytes == 0 {
        let detail = "no data after this offset";
        let error = Error::new(ErrorKind::Invalid, "truncating the tail", detail);
        return Err(error.on(object).at(offset));
    }
    let saved_tail = names::truncated_tail(&object, offset);
    let draft = match &saved_tail {
        Object::Archive(name) => temp_file_for(name),
        other => other.clone(),
    };
    let mut writer = storage.create(draft.clone()).await?;
    let (mut position, mut end) = (offset, 0);
    while position < reader.len() {
        let bytes = (reader.len() - position).min(COPY_BUFFER_BYTES);
        end = writer.append(&reader.read_at(position, bytes as u32).await?)?;
        writer.settle(end, Durability::Written).await?;
        position += bytes;
    }
    writer.settle(end, Durability::Synced).await?;
    drop(writer);
    storage.replace(draft, saved_tail.clone()).await?;
    let resumed = storage.resume(object.clone(), offset).await?;
    resumed.settle(offset, Durability::Synced).await?;
    Ok(Truncation {
        object,
        bytes: offset,
        removed_bytes,
        saved_tail,
    })
}
