//! Adaptive read-ahead: a scan starts with one block per read, and doubles the read size while its accesses stay
//! sequential.
//!
//! Blocks in the read-ahead buffer are verified only when used. They never enter the block cache as slices of that buffer,
//! which would keep all of it in memory.

use std::ops::Range;

use bytes::Bytes;

use super::index::BlockHandle;
use crate::lsm::cursor::Direction;

const MIN_WINDOW_BYTES: u64 = 16 << 10;
const MAX_WINDOW_BYTES: u64 = 256 << 10;
/// The number of sequential blocks, after the first, that triggers read-ahead.
const SEQUENTIAL_THRESHOLD: u32 = 2;

/// The read-ahead buffer and window size of one scan.
pub(crate) struct ReadAhead {
    direction: Direction,
    /// The window size at the start and after a non-sequential access. Non-zero for a scan that is known to read
    /// everything.
    initial_bytes: u64,
    window_bytes: u64,
    sequential_blocks: u32,
    last: BlockHandle,
    start: u64,
    bytes: Bytes,
}

impl ReadAhead {
    pub(crate) fn new(direction: Direction, initial_bytes: u64) -> Self {
        Self {
            direction,
            initial_bytes: initial_bytes.min(MAX_WINDOW_BYTES),
            window_bytes: initial_bytes.min(MAX_WINDOW_BYTES),
            sequential_blocks: 0,
            last: BlockHandle::default(),
            start: 0,
            bytes: Bytes::new(),
        }
    }

    /// Records that the scan has reached a block.
    pub(crate) fn visit(&mut self, handle: BlockHandle) {
        let is_sequential = match self.direction {
            Direction::Forward => handle.offset == self.last.end(),
            Direction::Backward => handle.end() == self.last.offset,
        };
        self.last = handle;
        if is_sequential {
            self.sequential_blocks += 1;
            if self.sequential_blocks == SEQUENTIAL_THRESHOLD {
                self.window_bytes = self.window_bytes.max(MIN_WINDOW_BYTES);
            }
        } else {
            self.sequential_blocks = 0;
            self.window_bytes = self.initial_bytes;
        }
    }

    /// Returns the stored block, if it is in the read-ahead buffer.
    pub(crate) fn get(&self, handle: BlockHandle) -> Option<Bytes> {
        let from = usize::try_from(handle.offset.checked_sub(self.start)?).ok()?;
        let to = from.checked_add(handle.len as usize)?;
        (to <= self.bytes.len()).then(|| self.bytes.slice(from..to))
    }

    /// Returns the byte range to read: the block and the read-ahead window, clamped to `within`.
    pub(crate) fn plan(&self, handle: BlockHandle, within: &Range<u64>) -> BlockHandle {
        let extra = self.window_bytes.saturating_sub(u64::from(handle.len));
        let (start, end) = match self.direction {
            Direction::Forward => (handle.offset, handle.end().saturating_add(extra)),
            Direction::Backward => (handle.offset.saturating_sub(extra), handle.end()),
        };
        let (start, end) = (start.max(within.start), end.min(within.end));
        BlockHandle::new(start, (end - start) as u32)
    }

    /// Buffers the result of a planned read, and doubles the window for the next one.
    pub(crate) fn fill(&mut self, plan: BlockHandle, bytes: Bytes) {
        if self.window_bytes > 0 {
            self.window_bytes = (2 * self.window_bytes).min(MAX_WINDOW_BYTES);
        }
        self.start = plan.offset;
        self.bytes = bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handle(block: u64) -> BlockHandle {
        BlockHandle::new(block * 4000, 4000)
    }

    #[test]
    fn only_sequential_access_triggers_read_ahead() {
        let within = 0..10_000_000;
        let mut read_ahead = ReadAhead::new(Direction::Forward, 0);
        for block in [3, 9, 10] {
            read_ahead.visit(handle(block));
            assert_eq!(read_ahead.plan(handle(block), &within), handle(block));
        }
        read_ahead.visit(handle(11));
        let plan = read_ahead.plan(handle(11), &within);
        assert_eq!((plan.offset, plan.len), (44_000, 16 << 10));
        read_ahead.fill(plan, vec![0; 16 << 10].into());
        assert!(read_ahead.get(handle(14)).is_some());
        let partial = read_ahead.get(handle(15));
        assert!(partial.is_none(), "the block is only partly buffered");
        read_ahead.visit(handle(12));
        assert_eq!(read_ahead.plan(handle(12), &within).len, 32 << 10);
        read_ahead.visit(handle(100));
        assert_eq!(read_ahead.plan(handle(100), &within), handle(100));
    }

    #[test]
    fn read_ahead_stays_within_the_file_section() {
        let plan = |direction| ReadAhead::new(direction, 1 << 20).plan(handle(1), &(0..9000));
        assert_eq!(plan(Direction::Forward), BlockHandle::new(4000, 5000));
        assert_eq!(plan(Direction::Backward), BlockHandle::new(0, 8000));
    }
}
