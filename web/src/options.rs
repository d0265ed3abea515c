//! Parses the JavaScript options of `open`.

use std::time::Duration;

use trilith_store::{Error, ErrorKind, MemoryStorage, Options, Result, Sync};
use wasm_bindgen::prelude::*;

use crate::host::property;
use crate::storage::{FileHost, HostFiles, IndexedDb, WebStorage};

#[wasm_bindgen(typescript_custom_section)]
const TYPES: &str = r#"
/** Options for `Store.open`. */
export interface StoreOptions {
  /** The storage backend. Defaults to "memory". */
  storage?: "memory" | { indexedDB: string; observer?: DatabaseObserver } | { files: FileHost };
  /** When to fsync: before each acknowledgement, once per second, or never explicitly. Defaults to "everysec". */
  sync?: "always" | "everysec" | "no";
  /** Memory budget in bytes. Defaults to 32 MiB. Values below 1 MiB are raised to 1 MiB. */
  memoryBytes?: number;
  /** The size in bytes at which a memtable is flushed to an SSTable. */
  memtableBytes?: number;
  /** Values of at least this many bytes are stored in separate files. Defaults to 4096. */
  largeValueBytes?: number;
  /** WAL segment size in bytes. Defaults to an eighth of `memoryBytes`. */
  segmentBytes?: number;
  /** Timeout for opening an IndexedDB database, in milliseconds. Defaults to 10,000. */
  openTimeoutMs?: number;
  /**
   * The store appends functions to this array that release its locks, connections and file handles. After a panic,
   * call them before opening the store in a new instance.
   */
  releases?: (() => void)[];
}
"#;

#[wasm_bindgen]
extern "C" {
    /// See the TypeScript interface of the same name.
    #[wasm_bindgen(typescript_type = "StoreOptions")]
    pub type StoreOptions;
}

const DEFAULT_MEMORY_BYTES: usize = 32 << 20;
const DEFAULT_OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// The IndexedDB row cache gets 1/16 of the memory budget.
const ROW_CACHE_DIVISOR: usize = 16;

fn invalid(detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::Invalid, "opening the store", detail)
}

fn number(object: &JsValue, name: &str) -> Result<Option<f64>> {
    let value = property(object, name);
    if value.is_undefined() {
        return Ok(None);
    }
    match value.as_f64() {
        Some(number) if number >= 0.0 => Ok(Some(number)),
        _ => Err(invalid(format!("{name} must be a non-negative number"))),
    }
}

/// Converts JavaScript's `StoreOptions` to the engine's options.
pub(crate) fn parse_options(options: &JsValue) -> Result<Options> {
    let bytes = |name| number(options, name).map(|number| number.map(|number| number as usize));
    let memory_bytes = bytes("memoryBytes")?.unwrap_or(DEFAULT_MEMORY_BYTES);
    let memory_bytes = memory_bytes.max(1 << 20);
    let defaults = Options::default();
    let sync = match property(options, "sync") {
        sync if sync.is_undefined() => defaults.sync,
        sync => match sync.as_string().as_deref() {
            Some("always") => Sync::Always,
            Some("everysec") => Sync::EverySecond,
            Some("no") => Sync::No,
            _ => return Err(invalid(r#"sync must be "always", "everysec" or "no""#)),
        },
    };
    Ok(Options {
        sync,
        memory_bytes: memory_bytes - memory_bytes / ROW_CACHE_DIVISOR,
        memtable_bytes: bytes("memtableBytes")?,
        large_value_bytes: bytes("largeValueBytes")?.unwrap_or(defaults.large_value_bytes),
        segment_bytes: bytes("segmentBytes")?.unwrap_or(memory_bytes / 8) as u64,
        ..defaults
    })
}

/// Creates the storage backend that the options select.
pub(crate) fn create_storage(options: &JsValue) -> Result<WebStorage> {
    let storage = property(options, "storage");
    if storage.is_undefined() || storage.as_string().is_some_and(|name| name == "memory") {
        return Ok(WebStorage::Memory(MemoryStorage::new()));
    }
    let releases = property(options, "releases").dyn_into::<js_sys::Array>();
    let releases = releases.unwrap_or_default();
    if let Some(name) = property(&storage, "indexedDB").as_string() {
        let memory_bytes = number(options, "memoryBytes")?.unwrap_or(DEFAULT_MEMORY_BYTES as f64);
        let timeout = match number(options, "openTimeoutMs")? {
            Some(ms) => Duration::from_millis(ms as u64),
            None => DEFAULT_OPEN_TIMEOUT,
        };
        let cache_bytes = memory_bytes as usize / ROW_CACHE_DIVISOR;
        let observer = property(&storage, "observer");
        let database = IndexedDb::new(name, cache_bytes, timeout, releases, observer);
        return Ok(WebStorage::IndexedDb(database));
    }
    let files = property(&storage, "files");
    if files.is_object() {
        let host = files.unchecked_into::<FileHost>();
        return Ok(WebStorage::Files(HostFiles::new(host, &releases)));
    }
    let detail = r#"storage must be "memory", { indexedDB: name } or { files: host }"#;
    Err(invalid(detail))
}
