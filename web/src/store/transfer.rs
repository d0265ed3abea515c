//! Exports and imports a store in Redis's RDB format.

use std::cell::RefCell;
use std::rc::Rc;

use trilith_redis::archive::rdb::{EncodeOptions, Encoder, Item, KeyCounts, Reader};
use trilith_store::db::BatchesOnly;
use trilith_store::{
    Batch, Error, ErrorKind, MemoryStorage, Object, Range, Result, Runtime as _, Scan,
    Storage as _, Writer as _,
};
use wasm_bindgen::prelude::*;

use super::WebDb;
use super::call::{CallResult, bytes, value_or_promise};
use crate::storage::WebWriter;
use crate::{WebRuntime, WebStorage};

/// The target size of each exported part of the file.
const EXPORT_PART_BYTES: usize = 256 << 10;
/// The size at which an import commits its write batch.
const IMPORT_BATCH_BYTES: usize = 256 << 10;

/// An export in progress. It reads from a snapshot taken when it started.
#[wasm_bindgen]
pub struct Exporter(Rc<RefCell<Option<Export>>>);

struct Export {
    scan: Scan<WebStorage, WebRuntime, BatchesOnly>,
    encoder: Encoder,
    header: Vec<u8>,
    is_done: bool,
}

impl Exporter {
    pub(super) fn begin(db: &WebDb) -> Result<Self> {
        let mut encoder = Encoder::new(EncodeOptions::default())?;
        let seconds = (WebRuntime.wall_ms() / 1000).to_string();
        let mut header = Vec::new();
        let sizes = KeyCounts {
            keys: db.stats().records_estimate,
            keys_with_deadline: 0,
        };
        encoder.header(&mut header, &[("ctime", seconds.as_bytes())], sizes);
        Ok(Self(Rc::new(RefCell::new(Some(Export {
            scan: db.scan(Range::all())?,
            encoder,
            header,
            is_done: false,
        })))))
    }
}

impl Export {
    async fn next_part(&mut self) -> Result<Option<Vec<u8>>> {
        if self.is_done {
            return Ok(None);
        }
        let mut part = std::mem::take(&mut self.header);
        while part.len() < EXPORT_PART_BYTES {
            let Some((key, value, deadline_ms)) = self.scan.next_with_deadline().await? else {
                self.is_done = true;
                self.encoder.end(&mut part);
                break;
            };
            self.encoder.entry(&mut part, key, value, deadline_ms);
        }
        Ok(Some(part))
    }
}

#[wasm_bindgen]
impl Exporter {
    /// Returns the next chunk of the file, or `undefined` at the end.
    #[wasm_bindgen(
        unchecked_return_type = "Uint8Array | undefined | Promise<Uint8Array | undefined>"
    )]
    pub fn next(&self) -> CallResult {
        let slot = self.0.clone();
        value_or_promise(async move {
            let export = slot.borrow_mut().take();
            let mut export = export.ok_or_else(|| {
                let detail = "the previous call to next() failed or is still pending";
                Error::new(ErrorKind::Invalid, "exporting", detail)
            })?;
            let part = export.next_part().await?;
            *slot.borrow_mut() = Some(export);
            Ok(part.map_or(JsValue::UNDEFINED, |part| bytes(&part)))
        })
    }
}

/// An import in progress. The file is buffered in memory, and nothing is written until `finish()`.
#[wasm_bindgen]
pub struct Importer {
    db: WebDb,
    /// The buffered file; `None` after `finish`.
    file: Rc<RefCell<Option<(WebStorage, WebWriter)>>>,
}

fn import_object() -> Object {
    Object::Archive("import.rdb".into())
}

impl Importer {
    pub(super) async fn begin(db: WebDb) -> Result<Self> {
        let storage = WebStorage::Memory(MemoryStorage::new());
        let writer = storage.create(import_object()).await?;
        Ok(Self {
            db,
            file: Rc::new(RefCell::new(Some((storage, writer)))),
        })
    }
}

#[wasm_bindgen]
impl Importer {
    /// Appends a chunk of the file, of any size.
    pub fn push(&self, piece: &[u8]) -> Result<(), JsValue> {
        if let Some((_, writer)) = &mut *self.file.borrow_mut() {
            let pushed = writer.append(piece);
            pushed.map_err(|error| crate::error::to_js(&error))?;
        }
        Ok(())
    }

    /// Verifies the file and writes its string keys, overwriting existing ones. Returns the number of keys imported
    /// and the number skipped because of their type. Expired keys are ignored.
    #[wasm_bindgen(unchecked_return_type = "Promise<{ keys: number; skipped: number }>")]
    pub fn finish(&self) -> CallResult {
        let (db, file) = (self.db.clone(), self.file.clone());
        value_or_promise(async move {
            let file = file.borrow_mut().take();
            let (storage, writer) = file.ok_or_else(|| {
                let detail = "finish() has already been called";
                Error::new(ErrorKind::Invalid, "importing", detail)
            })?;
            drop(writer);
            // The checksum is at the end, so a first pass only verifies the file.
            load(&storage, None).await?;
            let (keys, skipped) = load(&storage, Some(&db)).await?;
            let counts = js_sys::Object::new();
            for (name, count) in [("keys", keys), ("skipped", skipped)] {
                let _ = js_sys::Reflect::set(&counts, &name.into(), &(count as f64).into());
            }
            Ok(counts.into())
        })
    }
}

/// Reads the file and, given a `db`, writes its keys. Returns the numbers of imported and skipped keys.
async fn load(storage: &WebStorage, db: Option<&WebDb>) -> Result<(u64, u64)> {
    let reader = Reader::open(storage.open(import_object()).await?, import_object()).await?;
    let mut reader = reader.with_whole_strings();
    let (mut keys, mut skipped) = (0, 0);
    let mut batch = Batch::new();
    while let Some(item) = reader.next().await? {
        match item {
            Item::Entry {
                key,
                value,
                deadline_ms,
                ..
            } => {
                if deadline_ms != 0 && deadline_ms <= WebRuntime.wall_ms() {
                    continue;
                }
                keys += 1;
                if let Some(db) = db {
                    batch.put_until(key, value, deadline_ms);
                    if batch.bytes() >= IMPORT_BATCH_BYTES {
                        db.write(std::mem::take(&mut batch)).await?;
                    }
                }
            }
            Item::Collection { .. } | Item::Unsupported { .. } => skipped += 1,
            _ => {}
        }
    }
    if let Some(db) = db {
        db.write(batch).await?;
    }
    Ok((keys, skipped))
}
