//! Fuzzing entry points. No input may cause a panic or a disproportionate allocation.

use super::encode;
use super::manifest::Manifest;
use super::reader::{Item, Reader};
use super::scan::Scanner;
use trilith_store::storage::{self, Object};
use trilith_store::{Error, Result};

/// Scans a file, then reads its valid prefix again and re-encodes each command. Returns the number of items.
///
/// # Errors
/// Fails if the file is corrupt, or if the two passes disagree.
pub async fn file<R: storage::Reader>(reader: R) -> Result<u64> {
    let object = || Object::Archive("fuzzed".into());
    let scan = Scanner::new(Reader::new(reader.clone(), object()))
        .run(|_| {})
        .await?;
    let mut valid_prefix = Reader::new(reader, object()).end_at(scan.valid_len);
    let (mut items, mut reencoded) = (0, Vec::new());
    while let Some(item) = valid_prefix.next().await? {
        items += 1;
        if let Item::Command(command) = item {
            reencoded.clear();
            encode::command(&mut reencoded, &command.args);
            if reencoded.len() as u64 > valid_prefix.offset() - command.offset {
                return Err(Error::corrupt(
                    "re-encoding a command",
                    "longer than the original",
                ));
            }
        }
    }
    if valid_prefix.end_state().torn_tail.is_some() {
        return Err(Error::corrupt(
            "rereading the valid prefix",
            "it has a torn tail",
        ));
    }
    Ok(items)
}

/// Checks that a manifest survives a round trip. Returns `false` if `text` is not a valid manifest.
pub fn manifest(text: &[u8]) -> bool {
    let Ok(manifest) = Manifest::decode(text) else {
        return false;
    };
    let _ = manifest.chains();
    assert_eq!(Manifest::decode(&manifest.encode()).ok(), Some(manifest));
    true
}
