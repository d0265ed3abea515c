//! What the fuzz target needs of backups.

use super::manifest::{Manifest, RangeFile};
use super::target::read_list;
use super::transfer::Head;

/// Whether these bytes are a manifest, once the ranges that it lacks are added as copies of its first one. A complete
/// manifest is too long for a fuzzer to arrive at.
pub fn manifest(bytes: &[u8]) -> bool {
    let _ = Manifest::decode(bytes);
    let Ok(mut manifest) = serde_json::from_slice::<Manifest>(bytes) else {
        return false;
    };
    if let Some(first) = manifest.ranges.first().cloned() {
        let missing = manifest.ranges.len() as u32..manifest.mode.range_count().into();
        let copies = missing.map(|range| RangeFile {
            range,
            ..first.clone()
        });
        manifest.ranges.extend(copies);
    }
    let Ok(decoded) = Manifest::decode(&manifest.encode()) else {
        return false;
    };
    assert_eq!(decoded, manifest);
    assert!(decoded.keys() >= decoded.ranges[0].keys && decoded.bytes() >= decoded.ranges[0].bytes);
    true
}

/// Whether these bytes list a file of an unfinished backup.
pub fn list(bytes: &[u8]) -> bool {
    !read_list(bytes).is_empty()
}

/// Whether these bytes are a node's reply to `RING BACKUP OPEN`.
pub fn head(bytes: &[u8]) -> bool {
    serde_json::from_slice::<Head>(bytes).is_ok()
}
