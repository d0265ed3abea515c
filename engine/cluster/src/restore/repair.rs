//! Cuts off a torn or damaged end of a file. The part that is cut off is kept in another file.

use super::load::begins_with_rdb;
use super::survey::look_at_rdb;
use trilith_redis::archive::aof::{self, Scanner, names};
use trilith_redis::archive::draft_of;
use trilith_store::storage::{Durability, Object, Reader, Writer};
use trilith_store::{Error, ErrorKind, Result, Storage};

/// Bytes that are copied at once.
const PIECE_BYTES: u64 = 1 << 20;

/// A file that has been repaired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mended {
    /// The file.
    pub object: Object,
    /// Its length now.
    pub bytes: u64,
    /// The length of the part that was cut off.
    pub cut: u64,
    /// The file that keeps that part.
    pub kept: Object,
}

/// The length of a file of commands up to the first damage: redis-check-aof cuts it there.
///
/// # Errors
/// `Corrupt` if it begins with a snapshot that is damaged; those of storage.
pub async fn sound_bytes<R: Reader>(reader: R, object: Object) -> Result<u64> {
    let mut start = 0;
    if begins_with_rdb(&reader).await? {
        let snapshot = look_at_rdb(reader.clone(), object.clone(), true).await?;
        start = snapshot.whole.map_or(0, |whole| whole.end);
    }
    let mut scanner = Scanner::new(aof::Reader::new(reader, object).start_at(start));
    loop {
        match scanner.step().await {
            Ok(Some(_)) => {}
            Err(error) if error.kind() != ErrorKind::Corrupt => return Err(error),
            Ok(None) | Err(_) => return Ok(scanner.finish().valid_len),
        }
    }
}

/// Cuts a file of the archive at `offset`, and keeps the rest in a file of its own, which is complete and synced before
/// anything is cut.
///
/// # Errors
/// `Invalid` if there is nothing to cut; those of storage.
pub async fn mend<S: Storage>(storage: &S, object: Object, offset: u64) -> Result<Mended> {
    let reader = storage.open(object.clone()).await?;
    let cut = reader.len().saturating_sub(offset);
    if cut == 0 {
        let detail = "no data after this offset";
        let error = Error::new(ErrorKind::Invalid, "truncating the tail", detail);
        return Err(error.on(object).at(offset));
    }
    let kept = names::truncated_tail(&object, offset);
    let draft = match &kept {
        Object::Archive(name) => draft_of(name),
        other => other.clone(),
    };
    let mut writer = storage.create(draft.clone()).await?;
    let (mut at, mut end) = (offset, 0);
    while at < reader.len() {
        let bytes = (reader.len() - at).min(PIECE_BYTES);
        end = writer.append(&reader.read_at(at, bytes as u32).await?)?;
        writer.settle(end, Durability::Written).await?;
        at += bytes;
    }
    writer.settle(end, Durability::Synced).await?;
    drop(writer);
    storage.replace(draft, kept.clone()).await?;
    let resumed = storage.resume(object.clone(), offset).await?;
    resumed.settle(offset, Durability::Synced).await?;
    Ok(Mended {
        object,
        bytes: offset,
        cut,
        kept,
    })
}
