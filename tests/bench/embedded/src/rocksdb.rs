//! RocksDB as a benchmark target: db_bench's defaults, with the same memory budget, Bloom filters and LZ4 as Trilith.

use std::ffi::{CStr, CString, c_char};
use std::path::Path;
use std::ptr;
use std::thread;
use std::time::Duration;

use trilith_server::tools::bench::{Sync, Target, TargetOptions, WriteStats};

use crate::rocksdb_ffi as ffi;

const WRITE_BUFFER_BYTES: u64 = 64 << 20;
const WRITE_BUFFER_COUNT: u64 = 3;
const BLOOM_BITS_PER_KEY: f64 = 10.0;

/// An open RocksDB and the options it was opened with.
pub struct RocksDb {
    db: *mut ffi::Db,
    options: *mut ffi::Options,
    read_options: *mut ffi::ReadOptions,
    write_options: *mut ffi::WriteOptions,
    has_statistics: bool,
}

// SAFETY: RocksDB documents a DB as thread-safe without external locking, and the option objects are read-only after `open`
// has created them.
unsafe impl Send for RocksDb {}
// SAFETY: the DB is thread-safe, and the option objects are read-only.
unsafe impl std::marker::Sync for RocksDb {}

impl RocksDb {
    pub fn open(path: &Path, options: &TargetOptions) -> Result<Self, String> {
        let name =
            CString::new(path.as_os_str().as_encoded_bytes()).map_err(|error| error.to_string())?;
        // SAFETY: every pointer is created here, passed only to functions that expect its type, and destroyed once. `name`
        // outlives the call.
        unsafe {
            let db_options = make_options(options);
            let mut error = ptr::null_mut();
            let db = ffi::rocksdb_open(db_options, name.as_ptr(), &mut error);
            if let Err(error) = check(error) {
                ffi::rocksdb_options_destroy(db_options);
                return Err(error);
            }
            let write_options = ffi::rocksdb_writeoptions_create();
            ffi::rocksdb_writeoptions_set_sync(
                write_options,
                u8::from(options.sync == Sync::Always),
            );
            Ok(Self {
                db,
                options: db_options,
                read_options: ffi::rocksdb_readoptions_create(),
                write_options,
                has_statistics: options.detailed_statistics,
            })
        }
    }

    fn property(&self, name: &CStr) -> u64 {
        let mut value = 0;
        // SAFETY: `name` is NUL-terminated, and only this call writes `value`.
        let code = unsafe { ffi::rocksdb_property_int(self.db, name.as_ptr(), &mut value) };
        if code == 0 { value } else { 0 }
    }

    fn is_busy(&self) -> bool {
        [
            c"rocksdb.num-running-flushes",
            c"rocksdb.num-running-compactions",
            c"rocksdb.mem-table-flush-pending",
            c"rocksdb.compaction-pending",
        ]
        .iter()
        .any(|name| self.property(name) > 0)
    }
}

unsafe fn make_options(options: &TargetOptions) -> *mut ffi::Options {
    let write_buffer = WRITE_BUFFER_BYTES
        .min(options.memory_bytes / 8)
        .max(1 << 20);
    let cache = options
        .memory_bytes
        .saturating_sub(write_buffer * WRITE_BUFFER_COUNT)
        .max(8 << 20);
    // SAFETY: see `open`. The table options take ownership of the filter policy and share the cache. The DB options share
    // the rate limiter and copy the table options. Everything whose ownership is not transferred is destroyed here.
    unsafe {
        let table = ffi::rocksdb_block_based_options_create();
        let lru = ffi::rocksdb_cache_create_lru(cache as usize);
        let bloom = ffi::rocksdb_filterpolicy_create_bloom_full(BLOOM_BITS_PER_KEY);
        ffi::rocksdb_block_based_options_set_filter_policy(table, bloom);
        ffi::rocksdb_block_based_options_set_block_cache(table, lru);
        ffi::rocksdb_block_based_options_set_cache_index_and_filter_blocks(table, 1);

        let db_options = ffi::rocksdb_options_create();
        ffi::rocksdb_options_set_create_if_missing(db_options, 1);
        ffi::rocksdb_options_set_write_buffer_size(db_options, write_buffer as usize);
        ffi::rocksdb_options_set_max_write_buffer_number(db_options, WRITE_BUFFER_COUNT as i32);
        ffi::rocksdb_options_set_max_background_jobs(db_options, 2);
        ffi::rocksdb_options_set_compression(db_options, ffi::LZ4);
        ffi::rocksdb_options_set_block_based_table_factory(db_options, table);
        if options.detailed_statistics {
            ffi::rocksdb_options_enable_statistics(db_options);
        }
        if let Some(rate) = options.compaction_bytes_per_second {
            let limiter = ffi::rocksdb_ratelimiter_create(rate as i64, 100_000, 10);
            ffi::rocksdb_options_set_ratelimiter(db_options, limiter);
            ffi::rocksdb_ratelimiter_destroy(limiter);
        }
        ffi::rocksdb_block_based_options_destroy(table);
        ffi::rocksdb_cache_destroy(lru);
        db_options
    }
}

/// Converts a RocksDB error pointer to a `Result`, and frees the message.
unsafe fn check(error: *mut c_char) -> Result<(), String> {
    if error.is_null() {
        return Ok(());
    }
    // SAFETY: a non-null error is a NUL-terminated string that the caller must free.
    unsafe {
        let text = CStr::from_ptr(error).to_string_lossy().into_owned();
        ffi::rocksdb_free(error.cast());
        Err(text)
    }
}

impl Target for RocksDb {
    fn name(&self) -> &str {
        "rocksdb"
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let mut error = ptr::null_mut();
        // SAFETY: the slices outlive the call, which copies them.
        unsafe {
            ffi::rocksdb_put(
                self.db,
                self.write_options,
                key.as_ptr().cast(),
                key.len(),
                value.as_ptr().cast(),
                value.len(),
                &mut error,
            );
            check(error)
        }
    }

    fn get(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, String> {
        let mut error = ptr::null_mut();
        // SAFETY: the value stays pinned until the slice is destroyed, after `visit` has returned. A missing key yields a
        // null pointer, which is never passed to the slice functions.
        unsafe {
            let slice = ffi::rocksdb_get_pinned(
                self.db,
                self.read_options,
                key.as_ptr().cast(),
                key.len(),
                &mut error,
            );
            check(error)?;
            if slice.is_null() {
                return Ok(false);
            }
            let mut len = 0;
            let value = ffi::rocksdb_pinnableslice_value(slice, &mut len);
            visit(std::slice::from_raw_parts(value.cast(), len));
            ffi::rocksdb_pinnableslice_destroy(slice);
            Ok(true)
        }
    }

    fn delete(&self, key: &[u8]) -> Result<(), String> {
        let mut error = ptr::null_mut();
        // SAFETY: the slice outlives the call, which copies it.
        unsafe {
            ffi::rocksdb_delete(
                self.db,
                self.write_options,
                key.as_ptr().cast(),
                key.len(),
                &mut error,
            );
            check(error)
        }
    }

    fn scan(
        &self,
        from: Option<&[u8]>,
        limit: u64,
        visit: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64, String> {
        // SAFETY: the key and value remain valid until the iterator moves, after `visit` has returned. They are read only
        // while the iterator is valid, and the iterator is destroyed once.
        unsafe {
            let iterator = ffi::rocksdb_create_iterator(self.db, self.read_options);
            match from {
                Some(key) => ffi::rocksdb_iter_seek(iterator, key.as_ptr().cast(), key.len()),
                None => ffi::rocksdb_iter_seek_to_first(iterator),
            }
            let mut count = 0;
            while count < limit && ffi::rocksdb_iter_valid(iterator) != 0 {
                let (mut key_len, mut value_len) = (0, 0);
                let key = ffi::rocksdb_iter_key(iterator, &mut key_len);
                let value = ffi::rocksdb_iter_value(iterator, &mut value_len);
                visit(
                    std::slice::from_raw_parts(key.cast(), key_len),
                    std::slice::from_raw_parts(value.cast(), value_len),
                );
                count += 1;
                if count < limit {
                    ffi::rocksdb_iter_next(iterator);
                }
            }
            let mut error = ptr::null_mut();
            ffi::rocksdb_iter_get_error(iterator, &mut error);
            ffi::rocksdb_iter_destroy(iterator);
            check(error)?;
            Ok(count)
        }
    }

    fn quiesce(&self) -> Result<(), String> {
        let mut error = ptr::null_mut();
        // SAFETY: the flush options are created and destroyed here.
        unsafe {
            let flush = ffi::rocksdb_flushoptions_create();
            ffi::rocksdb_flushoptions_set_wait(flush, 1);
            ffi::rocksdb_flush(self.db, flush, &mut error);
            ffi::rocksdb_flushoptions_destroy(flush);
            check(error)?;
        }
        let mut idle_polls = 0;
        while idle_polls < 3 {
            idle_polls = if self.is_busy() { 0 } else { idle_polls + 1 };
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn write_stats(&self) -> Option<WriteStats> {
        if !self.has_statistics {
            return None;
        }
        // SAFETY: the string is NUL-terminated, and the caller must free it.
        let text = unsafe {
            let string = ffi::rocksdb_options_statistics_get_string(self.options);
            if string.is_null() {
                return None;
            }
            let text = CStr::from_ptr(string).to_string_lossy().into_owned();
            ffi::rocksdb_free(string.cast());
            text
        };
        let ticker = |name: &str| {
            let prefix = format!("{name} COUNT : ");
            let count = text.lines().find_map(|line| line.strip_prefix(&prefix))?;
            count.trim().parse::<u64>().ok()
        };
        Some(WriteStats {
            log_bytes: ticker("rocksdb.wal.bytes")?,
            table_bytes: ticker("rocksdb.flush.write.bytes")?
                + ticker("rocksdb.compact.write.bytes")?,
        })
    }
}

impl Drop for RocksDb {
    fn drop(&mut self) {
        // SAFETY: no other references to these objects remain, and the database is closed before its options are destroyed.
        unsafe {
            ffi::rocksdb_close(self.db);
            ffi::rocksdb_readoptions_destroy(self.read_options);
            ffi::rocksdb_writeoptions_destroy(self.write_options);
            ffi::rocksdb_options_destroy(self.options);
        }
    }
}
