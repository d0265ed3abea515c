//! A batch of feed data, as taken by the AOF writer.

use crate::archive::aof::MissingChanges;

/// A buffer with a larger capacity is freed instead of reused.
const MAX_RETAINED_BYTES: usize = 4 << 20;

/// Feed data that the writer appends to the AOF in one write.
#[derive(Default)]
pub(crate) struct FeedBatch {
    /// Encoded commands and annotations.
    pub bytes: Vec<u8>,
    /// For each changed range, the log index up to which the AOF is complete once this batch is written.
    pub positions: Vec<(u32, u64)>,
    /// The number of feed entries that are completely in the AOF once this batch is written.
    pub entry_count: u64,
    /// A lower bound on the Unix second of the batch's oldest change.
    pub from_s: Option<u64>,
    /// Unix second of the batch's latest entry.
    pub time_s: u64,
    /// The gap recorded in this batch, if any.
    pub gap: Option<MissingChanges>,
    /// Whether the next batch goes to a new file, because a base is being written that covers everything up to here.
    pub ends_file: bool,
    /// Whether the bytes end inside an atomic group, in which case neither positions nor a checksum may follow them.
    pub is_partial: bool,
}

impl FeedBatch {
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        if self.bytes.capacity() > MAX_RETAINED_BYTES {
            self.bytes = Vec::new();
        }
        self.positions.clear();
        self.from_s = None;
        self.gap = None;
        self.ends_file = false;
        self.is_partial = false;
    }
}
