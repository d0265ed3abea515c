//! A forward or backward cursor over one block, which reconstructs the full keys.
//!
//! Moving forward, it rewrites the suffix of a single key buffer. Moving backward, it decodes one restart interval at a
//! time and iterates over it in reverse. It stops allocating once its buffers have grown.

use std::cmp::{Ordering, Reverse};

use bytes::Bytes;

use super::FormatError;
use super::block::{Block, Entry};
use crate::lsm::cursor::Direction;
use crate::record::Record;

/// The maximum number of entries between restart points, which bounds the cost of decoding an interval.
pub(crate) const MAX_RESTART_INTERVAL: u32 = 64;

/// A reusable cursor over a block's entries. Call [`BlockCursor::reset`] to give it a block.
pub(crate) struct BlockCursor {
    direction: Direction,
    block: Option<Block>,
    /// Forward: the key of `entry`. Backward: the concatenated keys of `interval`.
    keys: Vec<u8>,
    /// The offset of the current entry's key in `keys`.
    key_start: usize,
    entry: Option<Entry>,
    /// Backward only: the index of the current restart interval, and its entries before the current one, with their key
    /// offsets.
    restart: usize,
    interval: Vec<(usize, Entry)>,
}

impl BlockCursor {
    pub(crate) fn new(direction: Direction) -> Self {
        Self {
            direction,
            block: None,
            keys: Vec::new(),
            key_start: 0,
            entry: None,
            restart: 0,
            interval: Vec::new(),
        }
    }

    /// Switches to `block`, leaving the cursor unpositioned.
    pub(crate) fn reset(&mut self, block: Block) {
        self.block = Some(block);
        self.entry = None;
    }

    /// Returns the current record, if the cursor is positioned.
    #[inline]
    pub(crate) fn record(&self) -> Option<Record<'_>> {
        let (entry, block) = (self.entry.as_ref()?, self.block.as_ref()?);
        Some(Record {
            key: &self.keys[self.key_start..self.key_start + entry.key_len()],
            seq: entry.seq,
            kind: entry.kind,
            deadline_ms: entry.deadline_ms,
            value: &block.bytes()[entry.value()],
        })
    }

    /// Returns the current value as a slice of the block, or an empty value if the cursor is unpositioned.
    pub(crate) fn value(&self) -> Bytes {
        match (&self.entry, &self.block) {
            (Some(entry), Some(block)) => block.bytes().slice(entry.value()),
            _ => Bytes::new(),
        }
    }

    /// Moves to the first entry in the cursor's direction. Returns whether there is one.
    pub(crate) fn first(&mut self) -> Result<bool, FormatError> {
        self.entry = None;
        let Some(last) = self.restart_count().checked_sub(1) else {
            return Ok(false);
        };
        match self.direction {
            Direction::Forward => self.seek_to_restart(0),
            Direction::Backward => {
                self.load_interval(last)?;
                Ok(self.pop())
            }
        }
    }

    /// Moves to the first entry at or after (`key`, `seq`) if forward, or to the last entry before it if backward. Returns
    /// whether there is one.
    pub(crate) fn seek(&mut self, key: &[u8], seq: u64) -> Result<bool, FormatError> {
        let Some(restart) = self.restart_before(key, seq)? else {
            return Ok(false);
        };
        match self.direction {
            Direction::Forward => {
                let mut found = self.seek_to_restart(restart)?;
                while found && self.compare(key, seq) == Ordering::Less {
                    found = self.advance()?;
                }
                Ok(found)
            }
            Direction::Backward => {
                self.load_interval(restart)?;
                let mut found = self.pop();
                while found && self.compare(key, seq) != Ordering::Less {
                    found = self.pop();
                }
                Ok(found)
            }
        }
    }

    /// Seeks in an index block: moves to the first entry at or after (`key`, `seq`) in either direction, since that entry's
    /// block contains the target. A backward cursor moves to the last entry if there is none.
    pub(crate) fn seek_index(&mut self, key: &[u8], seq: u64) -> Result<bool, FormatError> {
        if self.direction == Direction::Forward {
            return self.seek(key, seq);
        }
        let Some(restart) = self.restart_before(key, seq)? else {
            return Ok(false);
        };
        self.load_interval(restart)?;
        let wanted = (key, Reverse(seq));
        let first_after = self.interval.iter().position(|(start, entry)| {
            let key = &self.keys[*start..*start + entry.key_len()];
            (key, Reverse(entry.seq)) >= wanted
        });
        match first_after {
            Some(index) => self.interval.truncate(index + 1),
            None if restart + 1 < self.restart_count() => {
                self.load_interval(restart + 1)?;
                self.interval.truncate(1);
            }
            None => {}
        }
        Ok(self.pop())
    }

    /// Moves to the next entry in the cursor's direction. Returns whether there is one.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, FormatError> {
        if self.direction == Direction::Backward {
            if self.pop() {
                return Ok(true);
            }
            if self.restart == 0 {
                return Ok(false);
            }
            self.load_interval(self.restart - 1)?;
            return Ok(self.pop());
        }
        match self.entry {
            Some(entry) => self.decode(entry.next_offset()),
            None => Ok(false),
        }
    }

    fn restart_count(&self) -> usize {
        self.block.as_ref().map_or(0, Block::restart_count)
    }

    fn restart_before(&mut self, key: &[u8], seq: u64) -> Result<Option<usize>, FormatError> {
        self.entry = None;
        match &self.block {
            Some(block) if block.restart_count() > 0 => block.restart_before(key, seq).map(Some),
            _ => Ok(None),
        }
    }

    /// Compares the current entry with (key, seq).
    fn compare(&self, key: &[u8], seq: u64) -> Ordering {
        self.record().map_or(Ordering::Less, |record| {
            record.sort_key().cmp(&(key, Reverse(seq)))
        })
    }

    /// Forward only: moves to the entry at a restart point.
    fn seek_to_restart(&mut self, restart: usize) -> Result<bool, FormatError> {
        self.keys.clear();
        self.key_start = 0;
        match &self.block {
            Some(block) => self.decode(block.restart(restart)?),
            None => Ok(false),
        }
    }

    /// Forward only: decodes the entry at offset `at`. The previous entry's key must be in `keys`.
    #[inline]
    fn decode(&mut self, at: usize) -> Result<bool, FormatError> {
        self.entry = None;
        let Some(block) = &self.block else {
            return Ok(false);
        };
        if at >= block.entries_end() {
            return Ok(false);
        }
        let entry = block.entry(at)?;
        if entry.shared > self.keys.len() {
            return Err(FormatError("invalid shared key length"));
        }
        self.keys.truncate(entry.shared);
        self.keys.extend_from_slice(&block.bytes()[entry.suffix()]);
        self.entry = Some(entry);
        Ok(true)
    }

    /// Backward only: decodes one restart interval.
    fn load_interval(&mut self, restart: usize) -> Result<(), FormatError> {
        self.entry = None;
        self.restart = restart;
        self.interval.clear();
        self.keys.clear();
        let Some(block) = &self.block else {
            return Ok(());
        };
        let mut at = block.restart(restart)?;
        let end = if restart + 1 < block.restart_count() {
            block.restart(restart + 1)?
        } else {
            block.entries_end()
        };
        let (mut start, mut len) = (0, 0);
        while at < end {
            let entry = block.entry(at)?;
            if entry.shared > len || self.interval.len() == MAX_RESTART_INTERVAL as usize {
                return Err(FormatError("invalid shared key length or restart interval"));
            }
            let shared = start..start + entry.shared;
            start = self.keys.len();
            len = entry.key_len();
            self.keys.extend_from_within(shared);
            self.keys.extend_from_slice(&block.bytes()[entry.suffix()]);
            self.interval.push((start, entry));
            at = entry.next_offset();
        }
        if at != end || self.interval.is_empty() {
            return Err(FormatError("misaligned restart point"));
        }
        Ok(())
    }

    /// Backward only: moves to the last remaining entry of the decoded interval.
    #[inline]
    fn pop(&mut self) -> bool {
        self.entry = None;
        if let Some((start, entry)) = self.interval.pop() {
            self.key_start = start;
            self.entry = Some(entry);
        }
        self.entry.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lsm::sstable::block::{BlockBuilder, common_prefix};
    use proptest::prelude::*;

    type Position = (Vec<u8>, Reverse<u64>);

    fn block(positions: &[Position], interval: u32) -> Block {
        let mut builder = BlockBuilder::new(interval);
        for (key, seq) in positions {
            let common = common_prefix(builder.last_key(), key);
            builder.push(&Record::put(key, seq.0, key), common);
        }
        Block::new(std::mem::take(builder.finish()).into()).unwrap()
    }

    fn collect_rest(cursor: &mut BlockCursor, mut found: bool) -> Vec<Position> {
        let mut positions = Vec::new();
        while found {
            let record = cursor.record().unwrap();
            assert_eq!(record.key, record.value);
            positions.push((record.key.to_vec(), Reverse(record.seq)));
            found = cursor.advance().unwrap();
        }
        assert!(!cursor.advance().unwrap());
        positions
    }

    proptest! {
        #[test]
        fn both_directions_agree_with_a_sorted_list(
            set in prop::collection::btree_set(
                (prop::collection::vec(0u8..3, 0..6), (0u64..20).prop_map(Reverse)), 0..80),
            interval in 1u32..20,
            target in (prop::collection::vec(0u8..4, 0..6), (0u64..22).prop_map(Reverse)),
        ) {
            let sorted: Vec<Position> = set.into_iter().collect();
            let block = block(&sorted, interval);
            let split = sorted.partition_point(|position| *position < target);

            let mut cursor = BlockCursor::new(Direction::Forward);
            cursor.reset(block.clone());
            let found = cursor.first().unwrap();
            prop_assert_eq!(&collect_rest(&mut cursor, found), &sorted);
            let found = cursor.seek(&target.0, target.1.0).unwrap();
            prop_assert_eq!(&collect_rest(&mut cursor, found), &sorted[split..]);

            let mut cursor = BlockCursor::new(Direction::Backward);
            cursor.reset(block);
            let reversed = |slice: &[Position]| slice.iter().rev().cloned().collect::<Vec<_>>();
            let found = cursor.first().unwrap();
            prop_assert_eq!(collect_rest(&mut cursor, found), reversed(&sorted));
            let found = cursor.seek(&target.0, target.1.0).unwrap();
            prop_assert_eq!(collect_rest(&mut cursor, found), reversed(&sorted[..split]));
            let found = cursor.seek_index(&target.0, target.1.0).unwrap();
            let through_target = &sorted[..(split + 1).min(sorted.len())];
            prop_assert_eq!(collect_rest(&mut cursor, found), reversed(through_target));
        }
    }
}
