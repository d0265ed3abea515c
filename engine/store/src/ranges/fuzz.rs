//! Fuzzing entry points for the range layer's decoders.

use super::ingest::IngestProgress;
use super::table::Settings;

/// Decodes a staged snapshot's progress, and checks that it round-trips. Returns whether `bytes` was valid.
pub fn progress(bytes: &[u8]) -> bool {
    let Some(progress) = IngestProgress::decode(bytes) else {
        return false;
    };
    assert_eq!(IngestProgress::decode(&progress.encode()), Some(progress));
    true
}

/// Decodes the settings in a node's manifest, and checks that they round-trip. Returns whether `bytes` was valid.
pub fn settings(bytes: &[u8]) -> bool {
    let Ok(settings) = Settings::decode(bytes) else {
        return false;
    };
    assert_eq!(Settings::decode(&settings.encode()).ok(), Some(settings));
    true
}
