//! Compact storage for a group's pending entries during decoding, at about six bytes each. The format lists their owners
//! only after the last entry, so all must be held in memory.

use std::collections::BTreeMap;

use trilith_store::codec::{Decoder, put_signed, put_varint};

use super::{Delivery, Id};

/// A lookup decodes up to this many entries.
const BLOCK_LEN: usize = u32::BITS as usize;

/// Pending entries whose owners have not been read yet.
#[derive(Debug, Default)]
pub(super) struct UnownedEntries {
    /// Blocks of the entries that arrived in ascending ID order, as every server writes them.
    blocks: Vec<Block>,
    /// Per ordered entry: the ID's milliseconds and the delivery time as deltas from the previous entry, the sequence, and
    /// the count.
    encoded: Vec<u8>,
    encoded_len: usize,
    last: Option<Delivery>,
    /// Entries that arrived out of order; `None` once removed.
    unordered: BTreeMap<Id, Option<Delivery>>,
    len: usize,
}

#[derive(Debug)]
struct Block {
    first: Id,
    first_time_ms: u64,
    offset: usize,
    /// A bit for each entry that has not been removed.
    present: u32,
}

impl UnownedEntries {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an entry. Returns false if its ID is already present.
    pub(super) fn insert(&mut self, delivery: Delivery) -> bool {
        self.len += 1;
        if self.last.is_some_and(|last| delivery.id <= last.id) {
            return self.find(delivery.id).is_none()
                && self.unordered.insert(delivery.id, Some(delivery)).is_none();
        }
        let position = self.encoded_len % BLOCK_LEN;
        let previous = self.last.filter(|_| position > 0).unwrap_or(delivery);
        match self.blocks.last_mut() {
            Some(block) if position > 0 => block.present |= 1 << position,
            _ => self.blocks.push(Block {
                first: delivery.id,
                first_time_ms: delivery.time_ms,
                offset: self.encoded.len(),
                present: 1,
            }),
        }
        let out = &mut self.encoded;
        put_varint(out, delivery.id.ms - previous.id.ms);
        put_signed(out, delivery.time_ms.wrapping_sub(previous.time_ms) as i64);
        put_varint(out, delivery.id.sequence);
        put_varint(out, delivery.count as u64);
        self.encoded_len += 1;
        self.last = Some(delivery);
        true
    }

    pub(super) fn remove(&mut self, id: Id) -> Option<Delivery> {
        let delivery = match self.find(id) {
            Some((block, position, delivery)) => {
                self.blocks[block].present &= !(1 << position);
                delivery
            }
            None => self.unordered.get_mut(&id)?.take()?,
        };
        self.len -= 1;
        Some(delivery)
    }

    /// Looks up an encoded entry. Returns its block's index, its position in the block, and the entry.
    fn find(&self, id: Id) -> Option<(usize, usize, Delivery)> {
        let end = self.blocks.partition_point(|block| block.first <= id);
        let index = end.checked_sub(1)?;
        let block = &self.blocks[index];
        let mut decoder = Decoder::new(&self.encoded[block.offset..]);
        let (mut ms, mut time_ms) = (block.first.ms, block.first_time_ms);
        for position in 0..BLOCK_LEN {
            ms += decoder.varint()?;
            time_ms = time_ms.wrapping_add_signed(decoder.signed()?);
            let (sequence, count) = (decoder.varint()?, decoder.varint()? as i64);
            if Id::new(ms, sequence) == id {
                let is_present = block.present & (1 << position) != 0;
                return is_present.then_some((index, position, Delivery { id, time_ms, count }));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_is_removed_once_whatever_its_order() {
        let delivery = |n: u64| Delivery {
            id: Id::new(n / 3 * 1000, n % 3),
            time_ms: n * 7919 % 101,
            count: n as i64,
        };
        let mut entries = UnownedEntries::default();
        for n in (0..200).filter(|n| n % 10 != 0).chain((0..200).step_by(10)) {
            assert!(entries.insert(delivery(n)), "{n}");
        }
        assert!(entries.encoded.len() < 7 * 200);
        assert_eq!(entries.remove(Id::MAX), None);
        for n in (0..200).rev() {
            assert_eq!(entries.remove(delivery(n).id), Some(delivery(n)));
            assert_eq!(entries.remove(delivery(n).id), None);
        }
        assert!(entries.is_empty());
    }

    #[test]
    fn a_duplicate_is_rejected() {
        let delivery = |ms| Delivery {
            id: Id::new(ms, 0),
            time_ms: 0,
            count: 1,
        };
        let mut entries = UnownedEntries::default();
        let inserted = [5, 5, 3, 3].map(|ms| entries.insert(delivery(ms)));
        assert_eq!(inserted, [true, false, true, false]);
    }
}
