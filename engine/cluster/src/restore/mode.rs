//! Reads the mode of the cluster that wrote an archive from its file headers.

use super::aof_dir::AofDir;
use super::load::begins_with_rdb;
use trilith_redis::Mode;
use trilith_redis::archive::aof::{self, encode};
use trilith_redis::archive::{MODE_FIELD, rdb};
use trilith_store::storage::{self, Object};
use trilith_store::{Result, Storage};

/// Returns the first mode that `files` record. Unreadable files are skipped here, and reported when they are loaded.
pub async fn detect_mode<S: Storage>(storage: &S, files: Vec<Object>) -> Option<Mode> {
    for object in files {
        if let Ok(reader) = storage.open(object.clone()).await
            && let Ok(Some(mode)) = read_mode(reader, object).await
        {
            return Some(mode);
        }
    }
    None
}

/// Reads the mode from an RDB or AOF header. Files written by Redis or in cluster mode record none.
async fn read_mode<R: storage::Reader>(reader: R, object: Object) -> Result<Option<Mode>> {
    if begins_with_rdb(&reader).await? {
        let mut snapshot = rdb::Reader::open(reader, object).await?;
        while let Some(rdb::Item::Aux { name, value }) = snapshot.next().await? {
            if name == MODE_FIELD.as_bytes() {
                return Ok(Mode::from_name(value));
            }
        }
        return Ok(None);
    }
    let mut commands = aof::Reader::new(reader, object);
    while let Some(aof::Item::Annotation { text, .. }) = commands.next().await? {
        if text == encode::STANDALONE {
            return Ok(Some(Mode::Standalone));
        }
    }
    Ok(None)
}

impl<S: Storage> AofDir<S> {
    /// Returns the first mode that the directory's files record.
    pub async fn mode(&self) -> Option<Mode> {
        let files = self.manifest().files().map(|file| self.object(file));
        detect_mode(&self.storage, files.collect()).await
    }
}
