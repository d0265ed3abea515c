//! What the writer of the AOF takes from the feed at a time.

use crate::archive::aof::Missing;

/// A buffer that has grown beyond this is freed.
const KEPT_BYTES: usize = 4 << 20;

/// A part of the feed, taken to be written.
#[derive(Default)]
pub(crate) struct Batch {
    /// Commands and annotations.
    pub bytes: Vec<u8>,
    /// The entry of each changed range up to which a file has everything once it has these bytes.
    pub at: Vec<(u32, u64)>,
    /// All of the first so many entries are in the files then.
    pub entries: u64,
    /// The second of the oldest change, or an earlier one.
    pub from_s: Option<u64>,
    /// The second of the newest entry.
    pub time_s: u64,
    /// Changes that are missing from the commands.
    pub gap: Option<Missing>,
    /// The next batch goes to another file, as a base is being written that has everything up to here.
    pub ends_file: bool,
    /// The bytes end within a unit, so neither positions nor a checksum may follow them.
    pub is_partial: bool,
}

impl Batch {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        if self.bytes.capacity() > KEPT_BYTES {
            self.bytes = Vec::new();
        }
        self.at.clear();
        self.from_s = None;
        self.gap = None;
        self.ends_file = false;
        self.is_partial = false;
    }
}
