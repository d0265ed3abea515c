//! fjall as a benchmark target, with default options except for the memory budget. fjall has no working limit on total
//! memtable size, so the cache is sized to leave space for three memtables.

use std::path::Path;
use std::thread;
use std::time::Duration;

use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use trilith_server::tools::bench::{Sync, Target, TargetOptions};

use crate::error_text;

const MEMTABLE_BYTES: u64 = 64 << 20;
const MEMTABLE_COUNT: u64 = 3;

pub struct Fjall {
    database: Database,
    keyspace: Keyspace,
    sync: Sync,
}

impl Fjall {
    pub fn open(path: &Path, options: &TargetOptions) -> Result<Self, String> {
        let memtable = MEMTABLE_BYTES.min(options.memory_bytes / 8);
        let cache = options
            .memory_bytes
            .saturating_sub(memtable * MEMTABLE_COUNT);
        let database = Database::builder(path)
            .cache_size(cache)
            .manual_journal_persist(options.sync == Sync::No)
            .open()
            .map_err(error_text)?;
        let keyspace = database
            .keyspace("bench", || {
                KeyspaceCreateOptions::default().max_memtable_size(memtable)
            })
            .map_err(error_text)?;
        Ok(Self {
            database,
            keyspace,
            sync: options.sync,
        })
    }

    /// Calls fdatasync if configured, like RocksDB's `sync` option. Unless `manual_journal_persist` is set, fjall has
    /// already passed each write to the kernel.
    fn persist(&self) -> Result<(), String> {
        if self.sync == Sync::Always {
            self.database
                .persist(PersistMode::SyncData)
                .map_err(error_text)?;
        }
        Ok(())
    }
}

impl Target for Fjall {
    fn name(&self) -> &str {
        "fjall"
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String> {
        self.keyspace.insert(key, value).map_err(error_text)?;
        self.persist()
    }

    fn get(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, String> {
        let value = self.keyspace.get(key).map_err(error_text)?;
        if let Some(value) = &value {
            visit(value);
        }
        Ok(value.is_some())
    }

    fn delete(&self, key: &[u8]) -> Result<(), String> {
        self.keyspace.remove(key).map_err(error_text)?;
        self.persist()
    }

    fn scan(
        &self,
        from: Option<&[u8]>,
        limit: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64, String> {
        let pairs = match from {
            Some(key) => self.keyspace.range(key..),
            None => self.keyspace.iter(),
        };
        let mut count = 0;
        for pair in pairs.take(usize::try_from(limit).unwrap_or(usize::MAX)) {
            let (key, value) = pair.into_inner().map_err(error_text)?;
            visit(&key, &value);
            count += 1;
        }
        Ok(count)
    }

    fn quiesce(&self) -> Result<(), String> {
        self.keyspace
            .rotate_memtable_and_wait()
            .map_err(error_text)?;
        // fjall does not report pending compactions, so wait until it has been idle for 20 consecutive polls.
        let mut last = (0, 0);
        let mut idle_polls = 0;
        while idle_polls < 20 {
            let compactions = self.database.compactions_completed();
            let current = (compactions, self.keyspace.table_count());
            let busy = self.database.outstanding_flushes() > 0
                || self.keyspace.sealed_memtable_count() > 0
                || self.database.active_compactions() > 0;
            let is_idle = !busy && current == last;
            idle_polls = if is_idle { idle_polls + 1 } else { 0 };
            last = current;
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }
}
