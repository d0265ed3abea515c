//! Disk space and page cache management for growing files: preallocation for the WAL, and early write-back for all others.

use std::fs::File;

use trilith::Object;

use crate::embedded::sys;

const MIB: u64 = 1 << 20;
/// WAL segments are preallocated in increments that double between these bounds. A sync within preallocated space commits
/// no file size to the journal, which makes it take a third less time.
const MIN_PREALLOCATION_BYTES: u64 = MIB;
const MAX_PREALLOCATION_BYTES: u64 = 64 * MIB;
/// Files other than the WAL start write-back after this many bytes, so that the final sync is not a burst that delays WAL
/// syncs.
const WRITEBACK_BYTES: u64 = 8 * MIB;
/// If the WAL was synced this often within its last window, the next window is zero-filled. The first sync of a
/// preallocated block must update the block's metadata; zero-filling lets one sync do that for the whole window.
const ZERO_FILL_MIN_SYNCS: u32 = 16;
const ZERO_FILL_WINDOW_BYTES: u64 = 256 << 10;
static ZEROES: [u8; 16 << 10] = [0; _];

/// The preallocation and write-back state of one growing file.
pub(super) struct SpaceAllocator {
    is_wal: bool,
    /// Whether pages are evicted from the page cache once they are on disk. AOF and RDB files are rarely read, and would
    /// displace SSTables. Writing to recently freed pages is also faster, especially in a virtual machine.
    evicts_pages: bool,
    can_preallocate: bool,
    /// The end of the preallocated space, which is also the file's length. Without preallocation, the initial length.
    allocated: u64,
    increment: u64,
    /// The offset up to which write-back has been started.
    writeback_end: u64,
    window_end: u64,
    /// The number of syncs observed in this window, and the offset that the last one reached.
    syncs: u32,
    synced: u64,
}

impl SpaceAllocator {
    pub(super) fn new(file: &File, len: u64, object: &Object) -> Self {
        let is_wal = matches!(object, Object::Segment(_));
        let mut allocator = Self {
            is_wal,
            evicts_pages: matches!(object, Object::Archive(_)),
            can_preallocate: is_wal,
            allocated: len,
            increment: MIN_PREALLOCATION_BYTES,
            writeback_end: len,
            window_end: len + ZERO_FILL_WINDOW_BYTES,
            syncs: 0,
            synced: len,
        };
        allocator.preallocate(file, len + 1);
        allocator
    }

    /// Returns the end of the preallocated space. Meaningful only if it exceeds the written length.
    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    /// Preallocates space so that the file can be written up to `end`.
    pub(super) fn preallocate(&mut self, file: &File, end: u64) {
        if !self.can_preallocate || end <= self.allocated {
            return;
        }
        let len = self.increment.max(end - self.allocated);
        match sys::preallocate(file, self.allocated, len) {
            Ok(()) => {
                self.allocated += len;
                self.increment = (self.increment * 2).min(MAX_PREALLOCATION_BYTES);
            }
            // Without preallocation, writes are slower but equally safe. If the disk is full, the writes report it.
            Err(error) => {
                tracing::debug!(%error, "cannot preallocate file space");
                self.can_preallocate = false;
            }
        }
    }

    /// Called after each write. The file now has `end` bytes, of which the first `synced` are synced.
    pub(super) fn on_write(&mut self, file: &File, end: u64, synced: u64) {
        if self.can_preallocate {
            self.zero_ahead(file, end, synced);
        }
        if !self.is_wal && end - self.writeback_end >= WRITEBACK_BYTES {
            if self.evicts_pages {
                // Pages that are still under write-back are not evicted, so cover several earlier intervals.
                let len = self.writeback_end.min(4 * WRITEBACK_BYTES);
                sys::evict_pages(file, self.writeback_end - len, len);
            }
            sys::start_writeback(file, self.writeback_end, end - self.writeback_end);
            self.writeback_end = end;
        }
    }

    /// Called when the file gets no more writes. A small file stays in the page cache.
    pub(super) fn finish(&self, file: &File, synced: u64) {
        if self.evicts_pages && synced >= WRITEBACK_BYTES {
            sys::evict_pages(file, 0, synced);
        }
    }

    /// Zero-fills the next window if syncs are frequent: see [`ZERO_FILL_MIN_SYNCS`]. Writes only where the file already
    /// reads as zeroes.
    fn zero_ahead(&mut self, file: &File, end: u64, synced: u64) {
        self.syncs += u32::from(std::mem::replace(&mut self.synced, synced) != synced);
        if end < self.window_end {
            return;
        }
        self.window_end = self.allocated.min(end + ZERO_FILL_WINDOW_BYTES);
        if std::mem::take(&mut self.syncs) < ZERO_FILL_MIN_SYNCS {
            return;
        }
        for at in (end..self.window_end).step_by(ZEROES.len()) {
            let len = ZEROES.len().min((self.window_end - at) as usize);
            if let Err(error) = sys::write_all_at(file, &ZEROES[..len], at) {
                return tracing::debug!(%error, "cannot zero-fill the WAL");
            }
        }
    }

    /// Called after the file was truncated. Disables further preallocation.
    pub(super) fn on_truncate(&mut self, len: u64) {
        self.allocated = len;
        self.can_preallocate = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_filling_a_frequently_synced_wal_preserves_its_records() {
        let temp_file = tempfile::NamedTempFile::new().unwrap();
        let file = temp_file.as_file();
        let mut allocator = SpaceAllocator::new(file, 0, &Object::Segment(1));
        let (record, mut end) = ([7; 3_001], 0);
        while end < 2 * MIN_PREALLOCATION_BYTES {
            let from = end;
            end += record.len() as u64;
            allocator.preallocate(file, end);
            sys::write_all_at(file, &record, from).unwrap();
            allocator.on_write(file, end, from);
            assert!(file.metadata().unwrap().len() <= allocator.allocated().max(end));
        }
        let bytes = std::fs::read(temp_file.path()).unwrap();
        let (records, rest) = bytes.split_at(end as usize);
        assert!(records.iter().all(|&byte| byte == 7) && rest.iter().all(|&byte| byte == 0));
    }
}
