//! What the fuzz targets need of ranges.

use super::ingest::Progress;
use super::table::Settings;

/// Whether these bytes are the progress of a staged snapshot.
pub fn progress(bytes: &[u8]) -> bool {
    let Some(progress) = Progress::decode(bytes) else {
        return false;
    };
    assert_eq!(Progress::decode(&progress.encode()), Some(progress));
    true
}

/// Whether these bytes are the settings in a node's manifest.
pub fn settings(bytes: &[u8]) -> bool {
    let Ok(settings) = Settings::decode(bytes) else {
        return false;
    };
    assert_eq!(Settings::decode(&settings.encode()).ok(), Some(settings));
    true
}
