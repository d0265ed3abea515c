//! redb as a benchmark target: a copy-on-write B-tree, with one transaction per operation.
//!
//! redb has no durability level between none and a synced commit. An unsynced commit reaches the file only with a later
//! synced one, which is a weaker guarantee than the other engines give for an unsynced write.

use std::path::Path;

use redb::{Database, Durability, ReadableDatabase, TableDefinition};
use trilith_server::tools::bench::{Sync, Target, TargetOptions};

use crate::error_text;

const TABLE: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("bench");

pub struct Redb {
    database: Database,
    durability: Durability,
}

impl Redb {
    pub fn open(path: &Path, options: &TargetOptions) -> Result<Self, String> {
        let database = Database::builder()
            .set_cache_size(usize::try_from(options.memory_bytes).unwrap_or(usize::MAX))
            .create(path.join("bench.redb"))
            .map_err(error_text)?;
        let target = Self {
            database,
            durability: if options.sync == Sync::Always {
                Durability::Immediate
            } else {
                Durability::None
            },
        };
        target.write(Durability::Immediate, |_| Ok(()))?;
        Ok(target)
    }

    fn write(
        &self,
        durability: Durability,
        change: impl FnOnce(&mut redb::Table<'_, &[u8], &[u8]>) -> Result<(), redb::StorageError>,
    ) -> Result<(), String> {
        let mut transaction = self.database.begin_write().map_err(error_text)?;
        transaction.set_durability(durability).map_err(error_text)?;
        change(&mut transaction.open_table(TABLE).map_err(error_text)?).map_err(error_text)?;
        transaction.commit().map_err(error_text)
    }

    fn table(&self) -> Result<redb::ReadOnlyTable<&'static [u8], &'static [u8]>, String> {
        let transaction = self.database.begin_read().map_err(error_text)?;
        transaction.open_table(TABLE).map_err(error_text)
    }
}

impl Target for Redb {
    fn name(&self) -> &str {
        "redb"
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String> {
        self.write(self.durability, |table| table.insert(key, value).map(drop))
    }

    fn get(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, String> {
        let value = self.table()?.get(key).map_err(error_text)?;
        if let Some(value) = &value {
            visit(value.value());
        }
        Ok(value.is_some())
    }

    fn delete(&self, key: &[u8]) -> Result<(), String> {
        self.write(self.durability, |table| table.remove(key).map(drop))
    }

    fn scan(
        &self,
        from: Option<&[u8]>,
        limit: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64, String> {
        let table = self.table()?;
        let pairs = table
            .range(from.unwrap_or_default()..)
            .map_err(error_text)?;
        let mut count = 0;
        for pair in pairs.take(usize::try_from(limit).unwrap_or(usize::MAX)) {
            let (key, value) = pair.map_err(error_text)?;
            visit(key.value(), value.value());
            count += 1;
        }
        Ok(count)
    }

    fn quiesce(&self) -> Result<(), String> {
        self.write(Durability::Immediate, |_| Ok(()))
    }
}
