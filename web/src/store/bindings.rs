//! The classes of the JavaScript interface.

use std::cell::RefCell;

use trilith_store::db::BatchesOnly;
use trilith_store::{Db, Range, Result, Runtime as _};
use wasm_bindgen::prelude::*;

use super::call::{CallResult, bytes, value_or_promise};
use super::change_feed::ChangeFeed;
use super::cursor::Cursor;
use super::encoding::{
    DELETE, PUT, PUT_WITH_TTL, deadline_of, decode_batch, decode_keys, put_pair, put_value,
};
use super::transfer::{Exporter, Importer};
use super::{WebDb, reports};
use crate::host::KeepAlive;
use crate::options::{StoreOptions, create_storage, parse_options};
use crate::panic::is_poisoned;
use crate::{WebRuntime, WebStorage, error};

thread_local! {
    /// A reusable buffer for values that are returned to JavaScript.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The capacity to which the scratch buffer shrinks after a larger value.
const MAX_SCRATCH_BYTES: usize = 64 << 10;
/// The number of keys that `count` scans between yields to the event loop.
const KEYS_PER_YIELD: u64 = 10_000;

fn to_js_error(error: trilith_store::Error) -> JsValue {
    error::to_js(&error)
}

fn check_not_poisoned() -> Result<(), JsValue> {
    match is_poisoned() {
        true => Err(error::poisoned()),
        false => Ok(()),
    }
}

fn range_of(start: Option<Vec<u8>>, end: Option<Vec<u8>>, reverse: bool) -> Range {
    Range {
        start: start.map(Into::into),
        end: end.map(Into::into),
        reverse,
    }
}

fn prefix_range(prefix: &[u8], reverse: bool) -> Range {
    let range = Range::prefix(prefix);
    if reverse { range.reversed() } else { range }
}

/// An open store.
#[wasm_bindgen]
pub struct Store {
    db: WebDb,
    storage: WebStorage,
    feed: ChangeFeed,
}

#[wasm_bindgen]
impl Store {
    /// Opens a store, or creates one.
    pub async fn open(options: StoreOptions) -> Result<Store, JsValue> {
        check_not_poisoned()?;
        let _keep_alive = KeepAlive::new();
        let js_options = JsValue::from(options);
        let engine_options = parse_options(&js_options).map_err(to_js_error)?;
        let storage = create_storage(&js_options).map_err(to_js_error)?;
        let opened = Db::open(storage.clone(), WebRuntime, engine_options).await;
        Ok(Self {
            db: opened.map_err(to_js_error)?,
            storage,
            feed: ChangeFeed::default(),
        })
    }

    /// Returns the value of a key, synchronously if it is in memory.
    #[wasm_bindgen(
        unchecked_return_type = "Uint8Array | undefined | Promise<Uint8Array | undefined>"
    )]
    pub fn get(&self, key: &[u8]) -> CallResult {
        check_not_poisoned()?;
        let cached = SCRATCH.with(|scratch| -> Result<Option<JsValue>> {
            let value = &mut *scratch.borrow_mut();
            value.clear();
            let found = self.db.try_get(key, value)?;
            let found = found.map(|exists| match exists {
                true => bytes(value),
                false => JsValue::UNDEFINED,
            });
            value.shrink_to(MAX_SCRATCH_BYTES);
            Ok(found)
        });
        if let Some(cached) = cached.map_err(to_js_error)? {
            return Ok(cached);
        }
        let (db, key) = (self.db.clone(), key.to_vec());
        value_or_promise(async move {
            let value = db.get(&key).await?;
            Ok(value.map_or(JsValue::UNDEFINED, |value| bytes(&value)))
        })
    }

    /// Returns whether a key exists.
    #[wasm_bindgen(unchecked_return_type = "boolean | Promise<boolean>")]
    pub fn has(&self, key: Vec<u8>) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { Ok(db.deadline(&key).await?.is_some().into()) })
    }

    /// Returns a key's expiry time in Unix milliseconds, 0 if it has no TTL, or `undefined` if it does not exist.
    #[wasm_bindgen(unchecked_return_type = "number | undefined | Promise<number | undefined>")]
    pub fn deadline(&self, key: Vec<u8>) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move {
            let deadline = db.deadline(&key).await?;
            Ok(deadline.map_or(JsValue::UNDEFINED, |ms| (ms as f64).into()))
        })
    }

    /// Returns the values of several keys. See INTERFACE.md for the encoding.
    #[wasm_bindgen(js_name = getMany, unchecked_return_type = "Uint8Array | Promise<Uint8Array>")]
    pub fn get_many(&self, keys: Vec<u8>) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move {
            let keys = decode_keys(&keys)?;
            let values = db.get_many(&keys).await?;
            let len: usize = values.iter().flatten().map(|value| value.len()).sum();
            let mut flat = Vec::with_capacity(len + 4 * values.len());
            for value in &values {
                put_value(&mut flat, value.as_deref());
            }
            Ok(bytes(&flat))
        })
    }

    /// Sets a key, with an optional TTL in milliseconds.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn put(
        &self,
        key: Vec<u8>,
        value: Vec<u8>,
        #[wasm_bindgen(js_name = ttlMs)] ttl_ms: Option<f64>,
    ) -> CallResult {
        let deadline_ms = deadline_of(ttl_ms, WebRuntime.wall_ms());
        if deadline_ms != 0 || self.feed.is_enabled() {
            let mut operations = vec![if deadline_ms == 0 { PUT } else { PUT_WITH_TTL }];
            if deadline_ms != 0 {
                operations.extend_from_slice(&ttl_ms.unwrap_or_default().to_le_bytes());
            }
            put_pair(&mut operations, &key, &value);
            return self.write(operations);
        }
        let db = self.db.clone();
        value_or_promise(async move {
            db.put(&key, &value).await?;
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Removes a key.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn delete(&self, key: Vec<u8>) -> CallResult {
        let mut operations = vec![DELETE];
        put_value(&mut operations, Some(&key));
        self.write(operations)
    }

    /// Applies operations atomically. See INTERFACE.md for the encoding.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn write(&self, operations: Vec<u8>) -> CallResult {
        let (db, feed) = (self.db.clone(), self.feed.clone());
        value_or_promise(async move {
            let batch = decode_batch(&operations, WebRuntime.wall_ms())?;
            db.write(batch).await?;
            feed.notify(&operations);
            Ok(JsValue::UNDEFINED)
        })
    }

    /// Sets a key to `value` if its current value equals `expected`, and returns whether it did. For both,
    /// `undefined` means that the key is absent.
    #[wasm_bindgen(js_name = compareAndSet, unchecked_return_type = "boolean | Promise<boolean>")]
    pub fn compare_and_set(
        &self,
        key: Vec<u8>,
        expected: Option<Vec<u8>>,
        value: Option<Vec<u8>>,
        #[wasm_bindgen(js_name = ttlMs)] ttl_ms: Option<f64>,
    ) -> CallResult {
        let (db, feed) = (self.db.clone(), self.feed.clone());
        value_or_promise(async move {
            let deadline_ms = deadline_of(ttl_ms, WebRuntime.wall_ms());
            let (expected, value) = (expected.as_deref(), value.as_deref());
            let swap = db.compare_and_set(&key, expected, value, deadline_ms);
            let swapped = swap.await?;
            if swapped && feed.is_enabled() {
                let mut operations = vec![if value.is_some() { PUT } else { DELETE }];
                match value {
                    Some(value) => put_pair(&mut operations, &key, value),
                    None => put_value(&mut operations, Some(&key)),
                }
                feed.notify(&operations);
            }
            Ok(swapped.into())
        })
    }

    /// Opens a cursor from `start` (inclusive) to `end` (exclusive). `fields` is 1 for keys, 2 for values, 3 for both.
    pub fn scan(
        &self,
        start: Option<Vec<u8>>,
        end: Option<Vec<u8>>,
        reverse: bool,
        fields: u8,
    ) -> Result<Cursor, JsValue> {
        check_not_poisoned()?;
        let scan = self.db.scan(range_of(start, end, reverse));
        Ok(Cursor::new(scan.map_err(to_js_error)?, fields))
    }

    /// Opens a cursor over the keys that start with `prefix`.
    #[wasm_bindgen(js_name = scanPrefix)]
    pub fn scan_prefix(&self, prefix: &[u8], reverse: bool, fields: u8) -> Result<Cursor, JsValue> {
        check_not_poisoned()?;
        let scan = self.db.scan(prefix_range(prefix, reverse));
        Ok(Cursor::new(scan.map_err(to_js_error)?, fields))
    }

    /// Creates a point-in-time view of the store.
    pub fn snapshot(&self) -> Result<Snapshot, JsValue> {
        check_not_poisoned()?;
        Ok(Snapshot(self.db.snapshot()))
    }

    /// Counts the keys from `start` (inclusive) to `end` (exclusive) by scanning them.
    #[wasm_bindgen(unchecked_return_type = "number | Promise<number>")]
    pub fn count(&self, start: Option<Vec<u8>>, end: Option<Vec<u8>>) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move {
            let mut scan = db.scan(range_of(start, end, false))?;
            let mut count = 0;
            while scan.next().await?.is_some() {
                count += 1;
                if count % KEYS_PER_YIELD == 0 {
                    WebRuntime.breathe().await;
                }
            }
            Ok((count as f64).into())
        })
    }

    /// Returns storage engine statistics.
    #[wasm_bindgen(unchecked_return_type = "StoreStats")]
    pub fn stats(&self) -> CallResult {
        check_not_poisoned()?;
        let transactions = match &self.storage {
            WebStorage::IndexedDb(database) => Some(database.commit_count()),
            _ => None,
        };
        let stats = self.db.stats();
        Ok(reports::stats(&stats, self.db.access(), transactions))
    }

    /// Reads a key and returns the path of the read.
    #[wasm_bindgen(unchecked_return_type = "Explanation | Promise<Explanation>")]
    pub fn explain(&self, key: Vec<u8>) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { Ok(reports::explanation(&db.explain(&key).await?)) })
    }

    /// Reads everything and checks every checksum and invariant.
    #[wasm_bindgen(unchecked_return_type = "Verified | Promise<Verified>")]
    pub fn verify(&self) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { Ok(reports::verified(&db.verify().await?)) })
    }

    /// Fsyncs all acknowledged writes.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn sync(&self) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { db.sync().await.map(|()| JsValue::UNDEFINED) })
    }

    /// Flushes all memtables to SSTables.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn flush(&self) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { db.flush().await.map(|()| JsValue::UNDEFINED) })
    }

    /// Compacts all SSTables into one level.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn compact(&self) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { db.compact().await.map(|()| JsValue::UNDEFINED) })
    }

    /// Copies the store to another database or directory, without stopping writers.
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn checkpoint(&self, to: String) -> CallResult {
        let db = self.db.clone();
        value_or_promise(async move { db.checkpoint(to).await.map(|()| JsValue::UNDEFINED) })
    }

    /// Starts exporting the store's current state as an RDB snapshot.
    #[wasm_bindgen(js_name = exportRdb)]
    pub fn export_rdb(&self) -> Result<Exporter, JsValue> {
        check_not_poisoned()?;
        Exporter::begin(&self.db).map_err(to_js_error)
    }

    /// Starts importing an RDB snapshot.
    #[wasm_bindgen(js_name = importRdb)]
    pub async fn import_rdb(&self) -> Result<Importer, JsValue> {
        check_not_poisoned()?;
        let db = self.db.clone();
        Importer::begin(db).await.map_err(to_js_error)
    }

    /// `callback(operations)` is called after each write that has taken effect, in order, with the operations in the
    /// format of INTERFACE.md. Keys of an import are not reported.
    #[wasm_bindgen(js_name = onChange)]
    pub fn on_change(
        &self,
        #[wasm_bindgen(unchecked_param_type = "((operations: Uint8Array) => void) | undefined")]
        callback: Option<js_sys::Function>,
    ) {
        self.feed.set(callback);
    }

    /// Closes the store. Later calls fail with "closed".
    #[wasm_bindgen(unchecked_return_type = "undefined | Promise<undefined>")]
    pub fn close(&self) -> CallResult {
        let (db, storage) = (self.db.clone(), self.storage.clone());
        value_or_promise(async move {
            let closed = db.close().await;
            storage.abandon();
            closed.map(|()| JsValue::UNDEFINED)
        })
    }

    /// Releases the storage immediately, as in a crash. Pending calls fail or never settle.
    pub fn abandon(&self) {
        self.storage.abandon();
    }
}

/// A point-in-time view of a store. Pins memory and files until it is freed.
#[wasm_bindgen]
pub struct Snapshot(trilith_store::Snapshot<WebStorage, WebRuntime, BatchesOnly>);

#[wasm_bindgen]
impl Snapshot {
    /// Returns the value of a key in the snapshot.
    #[wasm_bindgen(
        unchecked_return_type = "Uint8Array | undefined | Promise<Uint8Array | undefined>"
    )]
    pub fn get(&self, key: Vec<u8>) -> CallResult {
        let snapshot = self.0.clone();
        value_or_promise(async move {
            let value = snapshot.get(&key).await?;
            Ok(value.map_or(JsValue::UNDEFINED, |value| bytes(&value)))
        })
    }

    /// As [`Store::scan`].
    pub fn scan(
        &self,
        start: Option<Vec<u8>>,
        end: Option<Vec<u8>>,
        reverse: bool,
        fields: u8,
    ) -> Result<Cursor, JsValue> {
        check_not_poisoned()?;
        let scan = self.0.scan(range_of(start, end, reverse));
        Ok(Cursor::new(scan.map_err(to_js_error)?, fields))
    }

    /// As [`Store::scan_prefix`].
    #[wasm_bindgen(js_name = scanPrefix)]
    pub fn scan_prefix(&self, prefix: &[u8], reverse: bool, fields: u8) -> Result<Cursor, JsValue> {
        check_not_poisoned()?;
        let scan = self.0.scan(prefix_range(prefix, reverse));
        Ok(Cursor::new(scan.map_err(to_js_error)?, fields))
    }

    /// Returns the sequence number of the snapshot.
    pub fn sequence(&self) -> f64 {
        self.0.seq() as f64
    }
}
