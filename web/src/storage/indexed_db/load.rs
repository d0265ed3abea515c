//! Loads a database's index: its objects, their row offsets, and orphaned rows.

use bytes::Bytes;
use js_sys::{Array, Uint8Array};
use trilith_store::sorted::SortedMap;
use trilith_store::{Contents, Object, Result};
use wasm_bindgen::prelude::*;

use super::failure::Failure;
use super::queue::{META, Request};
use super::rows::File;
use super::transaction::{Mode, OBJECTS, ROWS, list_of, number_pair, result_of};
use super::{IndexedDb, object_of};

const OPERATION: &str = "loading the store";

/// The database's contents except the row data, read in one transaction.
struct Catalog {
    meta: JsValue,
    names: Array,
    values: Array,
    /// The start offsets of each file's rows.
    starts: SortedMap<u64, Vec<u64>>,
}

impl IndexedDb {
    pub(super) async fn read_contents(&self) -> Result<Contents> {
        let fail = |failure: Failure| failure.into_error(OPERATION);
        let mut catalog = self.read_catalog().await.map_err(fail)?;
        let mut files = Vec::new();
        let mut last_file = catalog.starts.keys().last().copied().unwrap_or(0);
        for (name, value) in catalog.names.iter().zip(catalog.values.iter()) {
            let (Some(object), Some((file, len))) = (parse_object_name(&name), pair(&value)) else {
                continue;
            };
            let starts = catalog.starts.remove(&file).unwrap_or_default();
            last_file = last_file.max(file);
            files.push(self.new_file(object, file, starts, len));
        }
        self.0.next_file.set(last_file + 1);
        self.load_segment_lengths(&files).await.map_err(fail)?;
        // The remaining rows belong to no object.
        let orphans = catalog.starts.keys();
        let requests: Vec<_> = orphans
            .map(|&file| Request::DeleteRows { file, from: 0 })
            .collect();
        if !requests.is_empty() {
            // If this fails, the next load retries.
            drop(self.submit(requests, Mode::Relaxed));
        }
        let mut objects = self.0.objects.borrow_mut();
        for file in files {
            let object = file.object.borrow().clone();
            objects.insert(object, file);
        }
        let meta = catalog.meta.dyn_ref::<Uint8Array>();
        Ok(Contents {
            meta: meta.map(|meta| Bytes::from(meta.to_vec())),
            objects: objects
                .iter()
                .map(|(object, file)| (object.clone(), file.len.get()))
                .collect(),
            // A page cannot detect a machine restart.
            host_epoch: None,
        })
    }

    async fn read_catalog(&self) -> Result<Catalog, Failure> {
        let transaction = self.0.connection.begin(Mode::Read)?;
        let objects = transaction.store(OBJECTS)?;
        let meta = transaction.get(META)?;
        let names = objects.get_all_keys()?;
        let values = objects.get_all()?;
        let rows = transaction.store(ROWS)?.get_all_keys()?;
        transaction.await_results(&rows).await?;
        let mut starts = SortedMap::default();
        let mut current = (0, Vec::new());
        // Keys are sorted by file ID.
        for key in list_of(&rows)?.iter() {
            let Some((file, start)) = pair(&key) else {
                continue;
            };
            if file != current.0 {
                let (file, offsets) = std::mem::replace(&mut current, (file, Vec::new()));
                starts.insert(file, offsets);
            }
            current.1.push(start);
        }
        starts.insert(current.0, current.1);
        // Remove the placeholder from the initial `current`: no file has ID 0.
        starts.remove(&0);
        Ok(Catalog {
            meta: result_of(&meta)?,
            names: list_of(&names)?,
            values: list_of(&values)?,
            starts,
        })
    }

    /// Derives each segment's length from its last row. Other objects store their length explicitly.
    async fn load_segment_lengths(&self, files: &[std::rc::Rc<File>]) -> Result<(), Failure> {
        let transaction = self.0.connection.begin(Mode::Read)?;
        let rows = transaction.store(ROWS)?;
        let mut requests = Vec::new();
        for file in files {
            let is_segment = matches!(*file.object.borrow(), Object::Segment(_));
            let last = file.starts.borrow().last().copied();
            if let Some(last) = last.filter(|_| is_segment) {
                requests.push((file, last, rows.get(&number_pair(file.id, last))?));
            }
        }
        let Some((_, _, last)) = requests.last() else {
            return Ok(());
        };
        transaction.await_results(last).await?;
        for (file, last, request) in requests {
            let row = result_of(&request)?;
            let len = row.dyn_ref::<Uint8Array>().map_or(0, Uint8Array::length);
            file.len.set(last + u64::from(len));
        }
        Ok(())
    }
}

fn parse_object_name(name: &JsValue) -> Option<Object> {
    object_of(&name.as_string()?)
}

/// Parses a JavaScript array of two numbers.
fn pair(value: &JsValue) -> Option<(u64, u64)> {
    let array = value.dyn_ref::<Array>()?;
    let number = |at| array.get(at).as_f64().map(|number| number as u64);
    Some((number(0)?, number(1)?))
}
