//! The mode of the cluster that wrote an archive, as the beginning of its files records it.

use super::load::begins_with_rdb;
use super::log::Log;
use trilith_redis::Mode;
use trilith_redis::archive::aof::{self, encode};
use trilith_redis::archive::{MODE_FIELD, rdb};
use trilith_store::storage::{self, Object};
use trilith_store::{Result, Storage};

/// The mode that any of these files records. Files that cannot be read are reported when they are loaded.
pub async fn mode_in<S: Storage>(storage: &S, files: Vec<Object>) -> Option<Mode> {
    for object in files {
        if let Ok(reader) = storage.open(object.clone()).await
            && let Ok(Some(mode)) = mode_of(reader, object).await
        {
            return Some(mode);
        }
    }
    None
}

/// The mode that a snapshot or a file of commands records. Those of Redis and of cluster mode record none.
async fn mode_of<R: storage::Reader>(reader: R, object: Object) -> Result<Option<Mode>> {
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

impl<S: Storage> Log<S> {
    /// The mode that any of its files records.
    pub async fn mode(&self) -> Option<Mode> {
        let files = self.manifest().files().map(|file| self.object(file));
        mode_in(&self.storage, files.collect()).await
    }
}
