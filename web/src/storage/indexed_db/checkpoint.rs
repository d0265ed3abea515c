//! Checkpoints: copies the store to a second database, and writes its manifest last.

use bytes::Bytes;
use js_sys::Uint8Array;
use trilith_store::{Error, ErrorKind, Object, Reader as _, Result};
use wasm_bindgen::JsValue;

use super::queue::Request;
use super::read::RowReader;
use super::rows::MAX_ROW_BYTES;
use super::transaction::Mode;
use super::{IndexedDb, name_of};

const OPERATION: &str = "creating a checkpoint";
const ROWS_PER_TRANSACTION: usize = 16;

impl IndexedDb {
    pub(in crate::storage) async fn checkpoint(
        &self,
        to: String,
        objects: Vec<(Object, u64)>,
        meta: Bytes,
    ) -> Result<()> {
        let releases = self.0.releases.clone();
        let copy = Self::new(to, 0, self.0.open_timeout, releases, JsValue::UNDEFINED);
        let existing = copy.load().await?;
        if existing.meta.is_some() {
            let detail = format!("{:?} already contains a store", copy.0.name);
            return Err(Error::new(ErrorKind::Invalid, OPERATION, detail));
        }
        // Objects without a manifest are left over from an incomplete checkpoint.
        let leftovers = existing.objects.into_iter().map(|(object, _)| object);
        copy.remove(leftovers.collect()).await?;
        for (object, len) in objects {
            let copied = self.copy_object(&copy, &object, len).await;
            copied.map_err(|error| error.on(object))?;
        }
        copy.commit(meta).await
    }

    async fn copy_object(&self, copy: &Self, object: &Object, len: u64) -> Result<()> {
        let file = self.find(object, OPERATION)?;
        if file.len.get() < len {
            let detail = format!("file has {} bytes, expected {len}", file.len.get());
            return Err(Error::corrupt(OPERATION, detail).at(file.len.get()));
        }
        let reader = RowReader::new(file, self.0.connection.clone());
        let id = copy.0.next_file.replace(copy.0.next_file.get() + 1);
        let mut at = 0;
        let mut requests = Vec::new();
        loop {
            let row_len = (len - at).min(MAX_ROW_BYTES as u64);
            if row_len > 0 {
                let bytes = reader.read_at(at, row_len as u32).await?;
                requests.push(Request::PutRow {
                    file: id,
                    start: at,
                    bytes: Uint8Array::from(&bytes[..]),
                });
                at += row_len;
            }
            if at == len {
                requests.push(Request::PutObject {
                    name: name_of(object),
                    file: id,
                    len,
                });
            }
            if requests.len() >= ROWS_PER_TRANSACTION || at == len {
                let batch = std::mem::take(&mut requests);
                let written = copy.submit(batch, Mode::Relaxed).await;
                written.map_err(|failure| failure.into_error(OPERATION))?;
            }
            if at == len {
                return Ok(());
            }
        }
    }
}
