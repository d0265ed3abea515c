//! How a file grows on the disk: the log ahead of its writes, everything else behind them.

use std::fs::File;

use trilith::Object;

use crate::sys;

const MIB: u64 = 1 << 20;
/// Segments grow ahead in steps that double between these. In space set aside a sync has no file size
/// to commit to the journal, which takes a third off it.
const STEP_MIN: u64 = MIB;
const STEP_MAX: u64 = 64 * MIB;
/// Elsewhere write-back starts each time so much has been written: the final sync is then no burst that
/// the log's syncs have to wait behind.
const WRITEBACK_EVERY: u64 = 8 * MIB;
/// A log that was synced so often in its last window of bytes has the next window filled with zeroes. The first sync
/// of a block that was only set aside has to record that the block is written: one sync then does so for all of them.
const FREQUENT_SYNCS: u32 = 16;
const WINDOW: u64 = 256 << 10;
static ZEROES: [u8; 16 << 10] = [0; _];

pub(super) struct Growth {
    is_log: bool,
    /// Whether its pages leave the page cache once they are on disk. AOF and RDB files are rarely read, and would displace
    /// SSTables. Writing to pages that were just freed is also faster, above all in a virtual machine.
    evicts: bool,
    can_reserve: bool,
    /// Space was set aside up to here, and the file is as long; where none was, its first length.
    allocated: u64,
    step: u64,
    /// Write-back was started up to here.
    kicked: u64,
    window_end: u64,
    /// Syncs seen in this window, and how far the last one reached.
    syncs: u32,
    synced: u64,
}

impl Growth {
    pub(super) fn new(file: &File, len: u64, object: &Object) -> Self {
        let is_log = matches!(object, Object::Segment(_));
        let mut growth = Self {
            is_log,
            evicts: matches!(object, Object::Archive(_)),
            can_reserve: is_log,
            allocated: len,
            step: STEP_MIN,
            kicked: len,
            window_end: len + WINDOW,
            syncs: 0,
            synced: len,
        };
        growth.reserve(file, len + 1);
        growth
    }

    /// How far the file reaches, if that is further than what was written.
    pub(super) fn allocated(&self) -> u64 {
        self.allocated
    }

    /// Sets space aside so that the file can be written up to `end`.
    pub(super) fn reserve(&mut self, file: &File, end: u64) {
        if !self.can_reserve || end <= self.allocated {
            return;
        }
        let len = self.step.max(end - self.allocated);
        match sys::preallocate(file, self.allocated, len) {
            Ok(()) => {
                self.allocated += len;
                self.step = (self.step * 2).min(STEP_MAX);
            }
            // Without it writes are slower and no less safe. If the disk is full, they will say so.
            Err(error) => {
                tracing::debug!(%error, "cannot preallocate file space");
                self.can_reserve = false;
            }
        }
    }

    /// Told of each write: the file holds `end` bytes, the first `synced` of them synced.
    pub(super) fn written(&mut self, file: &File, end: u64, synced: u64) {
        if self.can_reserve {
            self.zero_ahead(file, end, synced);
        }
        if !self.is_log && end - self.kicked >= WRITEBACK_EVERY {
            if self.evicts {
                // Pages that are still being written stay, and get more chances.
                let len = self.kicked.min(4 * WRITEBACK_EVERY);
                sys::evict_pages(file, self.kicked - len, len);
            }
            sys::start_writeback(file, self.kicked, end - self.kicked);
            self.kicked = end;
        }
    }

    /// Called when the file gets no more writes. A small file stays in the page cache.
    pub(super) fn finish(&self, file: &File, synced: u64) {
        if self.evicts && synced >= WRITEBACK_EVERY {
            sys::evict_pages(file, 0, synced);
        }
    }

    /// See [`FREQUENT_SYNCS`]. Writes only where the file reads as zeroes already.
    fn zero_ahead(&mut self, file: &File, end: u64, synced: u64) {
        self.syncs += u32::from(std::mem::replace(&mut self.synced, synced) != synced);
        if end < self.window_end {
            return;
        }
        self.window_end = self.allocated.min(end + WINDOW);
        if std::mem::take(&mut self.syncs) < FREQUENT_SYNCS {
            return;
        }
        for at in (end..self.window_end).step_by(ZEROES.len()) {
            let len = ZEROES.len().min((self.window_end - at) as usize);
            if let Err(error) = sys::write_all_at(file, &ZEROES[..len], at) {
                return tracing::debug!(%error, "cannot zero-fill the WAL");
            }
        }
    }

    /// Told that the file was cut back.
    pub(super) fn cut(&mut self, to: u64) {
        self.allocated = to;
        self.can_reserve = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_synced_often_keeps_its_bytes_and_ends_in_zeroes() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let file = named.as_file();
        let mut growth = Growth::new(file, 0, &Object::Segment(1));
        let (record, mut end) = ([7; 3_001], 0);
        while end < 2 * STEP_MIN {
            let from = end;
            end += record.len() as u64;
            growth.reserve(file, end);
            sys::write_all_at(file, &record, from).unwrap();
            growth.written(file, end, from);
            assert!(file.metadata().unwrap().len() <= growth.allocated().max(end));
        }
        let bytes = std::fs::read(named.path()).unwrap();
        let (records, rest) = bytes.split_at(end as usize);
        assert!(records.iter().all(|&byte| byte == 7) && rest.iter().all(|&byte| byte == 0));
    }
}
