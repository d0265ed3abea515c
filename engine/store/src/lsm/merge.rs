//! Merges several cursors into one, in order.
//!
//! The children form a binary heap, with one optimisation: the top child is compared only with the runner-up, so a long run
//! from one child costs one comparison per record, and a single child costs none. A record that occurs in two children
//! (with the same key and sequence number) is returned once.

use std::cmp::Ordering;

use super::cursor::{Cursor, Direction, Position};
use crate::Result;
use crate::record::Record;

/// A k-way merge of cursors that have the same direction.
pub struct MergeCursor<C> {
    children: Vec<C>,
    positions: Vec<Position>,
    direction: Direction,
    /// A heap of the children that are positioned on a record, with the next in merge order on top.
    heap: Vec<usize>,
    /// The heap slot of the runner-up, 1 or 2; 0 if the heap has no second child.
    runner_up: usize,
    /// Whether a comparison has found a duplicate record since the last seek.
    has_duplicates: bool,
}

impl<C: Cursor> MergeCursor<C> {
    /// Creates a merge of `children`, which must all have `direction`. Call `seek` before use.
    pub fn new(children: Vec<C>, direction: Direction) -> Self {
        Self {
            positions: vec![Position::End; children.len()],
            heap: Vec::with_capacity(children.len()),
            children,
            direction,
            runner_up: 0,
            has_duplicates: false,
        }
    }

    fn compare(&self, a: usize, b: usize) -> Ordering {
        let (a, b) = (self.children[a].record(), self.children[b].record());
        let order = a.key.cmp(b.key).then(b.seq.cmp(&a.seq));
        match self.direction {
            Direction::Forward => order,
            Direction::Backward => order.reverse(),
        }
    }

    /// Whether the child in heap slot `a` comes before the one in `b`.
    #[inline]
    fn precedes(&mut self, a: usize, b: usize) -> bool {
        let (a, b) = (self.heap[a], self.heap[b]);
        match self.compare(a, b) {
            Ordering::Less => true,
            Ordering::Greater => false,
            Ordering::Equal => {
                // Duplicates are always compared with each other before they reach the top, so the duplicate check can be
                // skipped until this flag is set.
                self.has_duplicates = true;
                a < b
            }
        }
    }

    /// Rebuilds the heap from the children's positions.
    fn rebuild(&mut self) -> Result<Position> {
        self.heap.clear();
        for (child, position) in self.positions.iter().enumerate() {
            if *position == Position::Record {
                self.heap.push(child);
            }
        }
        for slot in (0..self.heap.len() / 2).rev() {
            self.sift_down(slot);
        }
        self.find_runner_up();
        self.skip_duplicates()
    }

    fn sift_down(&mut self, mut slot: usize) {
        loop {
            let mut child = 2 * slot + 1;
            if child >= self.heap.len() {
                return;
            }
            if child + 1 < self.heap.len() && self.precedes(child + 1, child) {
                child += 1;
            }
            if self.precedes(slot, child) {
                return;
            }
            self.heap.swap(slot, child);
            slot = child;
        }
    }

    fn find_runner_up(&mut self) {
        self.runner_up = match self.heap.len() {
            0 | 1 => 0,
            2 => 1,
            _ if self.precedes(2, 1) => 2,
            _ => 1,
        };
    }

    /// Restores the heap order after the top child has advanced.
    fn fix_top(&mut self) {
        if self.runner_up == 0 || self.precedes(0, self.runner_up) {
            return;
        }
        self.heap.swap(0, self.runner_up);
        self.sift_down(self.runner_up);
        self.find_runner_up();
    }

    /// Removes the exhausted child in `slot` from the heap.
    fn drop_slot(&mut self, slot: usize) {
        self.heap.swap_remove(slot);
        if slot < self.heap.len() {
            self.sift_down(slot);
        }
        self.find_runner_up();
    }

    /// Advances the other children past duplicates of the top record.
    fn skip_duplicates(&mut self) -> Result<Position> {
        while self.has_duplicates && self.runner_up != 0 {
            let (top, other) = (self.heap[0], self.heap[self.runner_up]);
            if self.compare(top, other) != Ordering::Equal {
                break;
            }
            match self.step_child(other)? {
                Position::Record => self.sift_down(self.runner_up),
                Position::End => {
                    self.drop_slot(self.runner_up);
                    continue;
                }
                Position::Refill => return Ok(Position::Refill),
            }
            self.find_runner_up();
        }
        Ok(self.position())
    }

    #[inline]
    fn position(&self) -> Position {
        if self.heap.is_empty() {
            Position::End
        } else {
            Position::Record
        }
    }

    fn step_child(&mut self, child: usize) -> Result<Position> {
        let result = self.children[child].step();
        // After an error, the child has no valid position until the next seek.
        self.positions[child] = *result.as_ref().unwrap_or(&Position::End);
        if result.is_err() {
            self.heap.clear();
        }
        result
    }
}

impl<C: Cursor> Cursor for MergeCursor<C> {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        self.heap.clear();
        self.has_duplicates = false;
        self.positions.fill(Position::End);
        let mut needs_refill = false;
        for (child, position) in self.children.iter_mut().zip(&mut self.positions) {
            *position = child.seek(key)?;
            needs_refill |= *position == Position::Refill;
        }
        if needs_refill {
            return Ok(Position::Refill);
        }
        self.rebuild()
    }

    #[inline]
    fn step(&mut self) -> Result<Position> {
        let top = self.heap[0];
        match self.step_child(top)? {
            Position::Record => self.fix_top(),
            Position::End => self.drop_slot(0),
            Position::Refill => return Ok(Position::Refill),
        }
        if self.has_duplicates {
            return self.skip_duplicates();
        }
        Ok(self.position())
    }

    async fn refill(&mut self) -> Result<Position> {
        // Skipping a duplicate can reach another block that is not in memory, so loop.
        loop {
            for (child, position) in self.children.iter_mut().zip(&mut self.positions) {
                if *position == Position::Refill {
                    *position = child.refill().await?;
                }
            }
            match self.rebuild()? {
                Position::Refill => continue,
                position => return Ok(position),
            }
        }
    }

    #[inline]
    fn record(&self) -> Record<'_> {
        self.children[self.heap[0]].record()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::vec_cursor::{OwnedRecord, VecCursor, scan_all};
    use super::Direction::{Backward, Forward};
    use super::*;
    use crate::record::Kind;

    fn put(key: &str, seq: u64) -> OwnedRecord {
        OwnedRecord::new(key.as_bytes(), seq, Kind::PUT)
    }

    fn merge(
        parts: Vec<Vec<OwnedRecord>>,
        direction: Direction,
        refill_every: usize,
    ) -> MergeCursor<VecCursor> {
        let child = |part| VecCursor::new(part, direction, refill_every);
        MergeCursor::new(parts.into_iter().map(child).collect(), direction)
    }

    #[test]
    fn merging_empty_inputs_yields_nothing() {
        assert!(scan_all(&mut merge(vec![], Forward, 0), None).is_empty());
        let mut cursor = merge(vec![vec![], vec![]], Backward, 1);
        assert!(scan_all(&mut cursor, None).is_empty());
    }

    #[test]
    fn the_newest_version_is_first_forward_and_last_backward() {
        let parts = vec![
            vec![put("a", 1), put("b", 2)],
            vec![put("a", 9), put("b", 1)],
        ];
        let expected = [put("a", 9), put("a", 1), put("b", 2), put("b", 1)];
        let merged = scan_all(&mut merge(parts.clone(), Forward, 0), None);
        assert_eq!(merged, expected);
        let mut reversed = scan_all(&mut merge(parts, Backward, 0), None);
        reversed.reverse();
        assert_eq!(reversed, expected);
    }

    #[test]
    fn duplicate_records_are_returned_once() {
        let part = || vec![put("a", 1), put("b", 2), put("c", 3)];
        for refill_every in 0..4 {
            let parts = vec![part(), vec![put("b", 9)], part(), part()];
            let merged = scan_all(&mut merge(parts, Forward, refill_every), None);
            assert_eq!(merged, [put("a", 1), put("b", 9), put("b", 2), put("c", 3)]);
        }
    }

    #[test]
    fn an_error_is_propagated_and_a_seek_recovers() {
        let good = VecCursor::new(vec![put("a", 1), put("c", 1)], Forward, 0);
        let bad = VecCursor::new(vec![put("b", 1), put("d", 1)], Forward, 0).failing_at(2);
        let mut merge = MergeCursor::new(vec![good, bad], Forward);
        assert_eq!(merge.seek(None).unwrap(), Position::Record);
        assert_eq!(merge.step().unwrap(), Position::Record);
        assert!(merge.step().is_err());
        assert_eq!(scan_all(&mut merge, None).len(), 4);
    }

    proptest! {
        #[test]
        fn a_merge_is_the_sorted_union(
            parts in proptest::collection::vec(proptest::collection::vec((0u8..20, 1u64..40), 0..30), 0..7),
            refill_every in 0usize..4,
            from in proptest::option::of(0u8..22),
            backward: bool,
        ) {
            let direction = if backward { Backward } else { Forward };
            let to_records = |part: &Vec<(u8, u64)>| {
                let mut part: Vec<_> = part.iter().map(|(k, seq)| OwnedRecord::new(&[*k], *seq, Kind::PUT)).collect();
                part.sort_by_key(|r| (r.key.clone(), std::cmp::Reverse(r.seq)));
                part.dedup();
                part
            };
            let parts: Vec<_> = parts.iter().map(to_records).collect();
            let mut expected: Vec<_> = parts.concat();
            expected.sort_by_key(|r| (r.key.clone(), std::cmp::Reverse(r.seq)));
            expected.dedup();
            if backward {
                expected.reverse();
            }
            if let Some(from) = from {
                expected.retain(|r| if backward { r.key[0] < from } else { r.key[0] >= from });
            }
            let mut merge = merge(parts, direction, refill_every);
            let from = from.map(|from| [from]);
            // Run twice, to check that a seek restarts the merge from any position.
            for _ in 0..2 {
                prop_assert_eq!(&scan_all(&mut merge, from.as_ref().map(|key| &key[..])), &expected);
            }
        }
    }
}
