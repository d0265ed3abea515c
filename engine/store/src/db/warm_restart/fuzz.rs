//! Fuzzing entry points. No input may cause a panic or disproportionate memory use.

use super::format::{self, FilePart, KeysReader, KeysWriter};
use crate::Result;
use crate::storage::{Durability, MemoryStorage, Reader, Storage, Writer};

/// Reads a hot-key file to its end.
///
/// # Errors
/// The file is invalid.
pub async fn keys<R: Reader>(reader: R) -> Result<()> {
    let mut file = KeysReader::open(reader).await?;
    while let FilePart::Keys(mut section) = file.next().await? {
        let (mut last, mut is_first) = (Vec::new(), true);
        while let Some(key) = section.next() {
            assert!(is_first || key > &last[..], "keys must be sorted");
            key.clone_into(&mut last);
            is_first = false;
        }
    }
    Ok(())
}

/// Like [`keys`], for a file of one arbitrary section with a valid checksum.
///
/// # Errors
/// The file is invalid.
pub async fn section(kind: u8, body: &[u8]) -> Result<()> {
    let mut file = Vec::new();
    let mut writer = KeysWriter::begin(&mut file);
    writer.push_section(kind, body, &mut file);
    let storage = MemoryStorage::new();
    storage.load().await?;
    let mut object = storage.create(format::object()).await?;
    let end = object.append(&file)?;
    object.settle(end, Durability::Written).await?;
    keys(storage.open(format::object()).await?).await
}

/// Encodes sorted `keys` as a hot-key file, to seed a corpus.
pub fn write<'a>(keys: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    let mut file = KeysWriter::begin(&mut out);
    for key in keys {
        file.add(key, &mut out);
    }
    file.finish(&mut out);
    out
}
