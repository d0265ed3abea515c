//! Byte-level tests of the RDB codec, including the files that it rejects.

mod collections;
mod invalid_files;
mod long_values;
mod other_servers;
mod other_types;
mod round_trip;
mod writer;

use futures_lite::future::block_on;

use super::window::{READ_BYTES, Window};
use super::{EncodeOptions, Encoder, FileEnd, Item, KeyCounts, Reader, put_string};
use trilith_store::storage::{MemoryReader, MemoryStorage, Object, Storage, Writer as _};
use trilith_store::{Durability, Error, ErrorKind, Result};

/// A key, value and deadline.
type Entry = (Vec<u8>, Vec<u8>, u64);

fn entry(key: &str, value: &str, deadline_ms: u64) -> Entry {
    (key.into(), value.into(), deadline_ms)
}

fn options(version: u16, compress: bool) -> EncodeOptions {
    EncodeOptions { version, compress }
}

/// Encodes a plain RDB string.
fn string(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_string(&mut out, bytes);
    out
}

fn dump_object() -> Object {
    Object::Archive("dump.rdb".into())
}

/// Encodes an RDB file with these entries.
fn encoded(options: EncodeOptions, entries: &[Entry]) -> Vec<u8> {
    let mut encoder = Encoder::new(options).unwrap();
    let mut out = Vec::new();
    encoder.header(&mut out, &[], KeyCounts::default());
    for (key, value, deadline_ms) in entries {
        encoder.entry(&mut out, key, value, *deadline_ms);
    }
    encoder.end(&mut out);
    out
}

/// Builds an RDB file of the given version around raw `items`, without a checksum.
fn raw_file(version: u16, items: &[u8]) -> Vec<u8> {
    let checksum: &[u8] = if version >= 5 { &[0; 8] } else { &[] };
    let header = format!("REDIS{version:04}");
    [header.as_bytes(), items, b"\xff", checksum].concat()
}

/// A decoded file: the debug form of each item, the string entries, and the end of the file.
#[derive(Debug, PartialEq, Eq)]
struct Content {
    items: Vec<String>,
    entries: Vec<Entry>,
    file_end: FileEnd,
}

async fn open(bytes: &[u8], read_bytes: usize) -> Result<Reader<MemoryReader>> {
    let storage = MemoryStorage::new();
    let mut writer = storage.create(dump_object()).await?;
    let len = writer.append(bytes)?;
    writer.settle(len, Durability::Written).await?;
    let reader = storage.open(dump_object()).await?;
    Reader::from_window(Window::new(reader, dump_object(), read_bytes)).await
}

/// Decodes a file, reading `read_bytes` at a time.
fn read_with_size(bytes: &[u8], read_bytes: usize) -> Result<Content> {
    block_on(async {
        let mut file = open(bytes, read_bytes).await?.with_whole_strings();
        let (mut items, mut entries) = (Vec::new(), Vec::new());
        loop {
            match file.next().await {
                Ok(Some(item)) => {
                    items.push(format!("{item:?}"));
                    if let Item::Entry {
                        key,
                        value,
                        deadline_ms,
                        ..
                    } = item
                    {
                        entries.push((key.to_vec(), value.to_vec(), deadline_ms));
                    }
                }
                Ok(None) => break,
                Err(error) => {
                    let repeated = file.next().await.unwrap_err();
                    assert_eq!(error.to_string(), repeated.to_string());
                    return Err(error);
                }
            }
        }
        assert_eq!(file.next().await?, None);
        Ok(Content {
            items,
            entries,
            file_end: file.file_end().unwrap(),
        })
    })
}

/// Decodes a file with several read sizes, and asserts that the results match.
fn read(bytes: &[u8]) -> Result<Content> {
    let content = read_with_size(bytes, READ_BYTES);
    for read_bytes in [1, 7] {
        match (&content, read_with_size(bytes, read_bytes)) {
            (Ok(content), Ok(other)) => assert_eq!(*content, other),
            (Err(error), Err(other)) => assert_eq!(error.to_string(), other.to_string()),
            (content, other) => panic!("{content:?}, but {other:?}"),
        }
    }
    content
}

/// Asserts that a file is rejected with its object and an offset, and returns the error.
#[track_caller]
fn expect_rejected(bytes: &[u8]) -> Error {
    let error = read(bytes).unwrap_err();
    assert_eq!(error.object(), Some(&dump_object()));
    assert!(error.offset().is_some(), "{error}");
    error
}

#[track_caller]
fn assert_rejected(bytes: &[u8], kind: ErrorKind) {
    let error = expect_rejected(bytes);
    assert_eq!(error.kind(), kind, "{error}");
}
