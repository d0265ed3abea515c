//! Tests of the AOF formats: round trips, truncation at any byte, and corruption.

mod chains;
mod files;
mod manifests;

use futures_lite::future::block_on;

use super::{EndState, Item, Reader};
use trilith_store::storage::{MemoryReader, MemoryStorage, Object, Storage, Writer};
use trilith_store::{ErrorKind, Result};

fn object() -> Object {
    Object::Archive("file.aof".into())
}

fn reader(bytes: &[u8]) -> Reader<MemoryReader> {
    block_on(async {
        let storage = MemoryStorage::new();
        let mut writer = storage.create(object()).await.unwrap();
        writer.append(bytes).unwrap();
        Reader::new(storage.open(object()).await.unwrap(), object())
    })
}

/// Reads all items, and returns them with the file's end state.
fn read(bytes: &[u8]) -> Result<(Vec<Item>, EndState)> {
    read_from(reader(bytes))
}

fn read_from(mut reader: Reader<MemoryReader>) -> Result<(Vec<Item>, EndState)> {
    block_on(async {
        let mut items = Vec::new();
        while let Some(item) = reader.next().await? {
            items.push(item);
        }
        Ok((items, reader.end_state()))
    })
}

/// Formats each command as its space-separated arguments.
fn command_lines(items: &[Item]) -> Vec<String> {
    let line = |item: &Item| match item {
        Item::Command(command) => Some(String::from_utf8_lossy(&command.args.join(&b' ')).into()),
        Item::Annotation { .. } => None,
    };
    items.iter().filter_map(line).collect()
}

fn assert_corrupt_at(bytes: &[u8], offset: u64) {
    let error = read(bytes).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
    assert_eq!(error.offset(), Some(offset), "{error}");
}
