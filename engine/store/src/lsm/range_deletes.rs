//! Range deletes, fragmented so that finding the newest delete covering a key is a binary search.
//!
//! The key space is split wherever a delete starts or ends. Each fragment lists the sequence numbers of the deletes that
//! cover it, newest first. The set is copy-on-write (of pointers, not keys), so a reader's clone is a snapshot. Adding a
//! delete shifts the fragments after its start and updates those that it covers. Thousands of deletes are cheap, but nested
//! ones have quadratic cost.

use std::cmp::Reverse;
use std::sync::Arc;

use super::levels::Span;
use crate::record::RangeDelete;
use crate::sorted::sort_cold;

/// The keys from `start` to the next fragment's start, covered by the deletes in `seqs` (newest first).
#[derive(Clone, Debug)]
struct Fragment {
    start: Arc<[u8]>,
    seqs: Arc<[u64]>,
}

impl Fragment {
    /// Returns the newest sequence number up to `max_seq`, or 0 if there is none.
    #[inline]
    fn newest_seq(&self, max_seq: u64) -> u64 {
        match self.seqs.first() {
            None => 0,
            Some(&newest_seq) if newest_seq <= max_seq => newest_seq,
            Some(_) => {
                let at = self.seqs.partition_point(|&seq| seq > max_seq);
                self.seqs.get(at).copied().unwrap_or(0)
            }
        }
    }
}

/// A set of range deletes.
#[derive(Clone, Debug, Default)]
pub struct RangeDeletes {
    fragments: Arc<Vec<Fragment>>,
    /// The newest sequence number in the set; 0 if the set is empty.
    newest_seq: u64,
}

impl RangeDeletes {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.newest_seq == 0
    }

    /// Returns the newest sequence number in the set, or 0 if the set is empty.
    pub fn newest_seq(&self) -> u64 {
        self.newest_seq
    }

    /// Adds a range delete. An empty range, or sequence number 0, is ignored.
    pub fn add(&mut self, start: &[u8], end: Option<&[u8]>, seq: u64) {
        if seq == 0 || end.is_some_and(|end| end <= start) {
            return;
        }
        self.newest_seq = self.newest_seq.max(seq);
        let fragments = Arc::make_mut(&mut self.fragments);
        let from = split_fragment(fragments, start);
        let to = end.map_or(fragments.len(), |end| split_fragment(fragments, end));
        for fragment in &mut fragments[from..to] {
            let at = fragment.seqs.partition_point(|&other| other > seq);
            if fragment.seqs.get(at) != Some(&seq) {
                let (newer, older) = fragment.seqs.split_at(at);
                fragment.seqs = newer.iter().chain(&[seq]).chain(older).copied().collect();
            }
        }
    }

    /// Returns the sequence number of the newest delete up to `max_seq` that covers `key`, or 0 if there is none. That
    /// delete hides the versions of `key` with lower sequence numbers.
    #[inline]
    pub fn covering_seq(&self, key: &[u8], max_seq: u64) -> u64 {
        if self.newest_seq == 0 {
            return 0;
        }
        self.find(key)
            .map_or(0, |at| self.fragments[at].newest_seq(max_seq))
    }

    /// Like [`RangeDeletes::covering_seq`], for keys queried in order. `hint` caches the previous key's fragment, so that
    /// nearby keys cost two comparisons.
    #[inline]
    pub fn covering_seq_near(&self, hint: &mut usize, key: &[u8], max_seq: u64) -> u64 {
        if self.newest_seq == 0 {
            return 0;
        }
        let start_of = |at: usize| self.fragments.get(at).map(|fragment| &*fragment.start);
        let hint_matches = start_of(*hint).is_some_and(|start| start <= key)
            && start_of(*hint + 1).is_none_or(|next| next > key);
        if !hint_matches {
            match self.find(key) {
                Some(at) => *hint = at,
                None => return 0,
            }
        }
        self.fragments[*hint].newest_seq(max_seq)
    }

    /// Whether every key in `span` is covered by a delete newer than `record_seq` and no newer than `max_seq`. If so,
    /// readers at `max_seq` or later see no record in `span` up to `record_seq`.
    pub fn covers_span(&self, span: Span<'_>, max_seq: u64, record_seq: u64) -> bool {
        match self.skip_forward(span.start, max_seq, record_seq) {
            Skip::Nothing => false,
            Skip::ToEnd => true,
            Skip::To(end) => span.ends_before(end),
        }
    }

    /// Returns how far a forward scan at `key` can skip, given that it reads at `max_seq` and that none of its records is
    /// newer than `record_seq`. `To(end)` means seek to `end`.
    pub fn skip_forward(&self, key: &[u8], max_seq: u64, record_seq: u64) -> Skip<'_> {
        if self.newest_seq <= record_seq {
            return Skip::Nothing;
        }
        let Some(at) = self.find(key) else {
            return Skip::Nothing;
        };
        let is_visible = |fragment: &Fragment| fragment.newest_seq(max_seq) <= record_seq;
        match self.fragments[at..].iter().position(is_visible) {
            Some(0) => Skip::Nothing,
            Some(hidden_count) => Skip::To(&self.fragments[at + hidden_count].start),
            None => Skip::ToEnd,
        }
    }

    /// Like [`Self::skip_forward`], for a backward scan. `To(start)` means seek to the last key strictly before `start`.
    pub fn skip_backward(&self, key: &[u8], max_seq: u64, record_seq: u64) -> Skip<'_> {
        if self.newest_seq <= record_seq {
            return Skip::Nothing;
        }
        let Some(at) = self.find(key) else {
            return Skip::Nothing;
        };
        let hidden = |fragment: &&Fragment| fragment.newest_seq(max_seq) > record_seq;
        let fragments = self.fragments[..=at].iter().rev();
        match fragments.take_while(hidden).count() {
            0 => Skip::Nothing,
            count => Skip::To(&self.fragments[at + 1 - count].start),
        }
    }

    /// Clips the deletes to `start..end`, for a table that contains only those keys. Adjacent fragments of one delete are
    /// coalesced, and the result is sorted by start key, then newest first.
    pub fn clip(&self, start: &[u8], end: Option<&[u8]>) -> Vec<RangeDelete> {
        self.clip_with(start, end, |_, seqs| seqs.to_vec())
    }

    /// Like [`RangeDeletes::clip`], but `choose` selects which of each fragment's deletes (newest first) to keep.
    pub fn clip_with(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        mut choose: impl FnMut(Span<'_>, &[u64]) -> Vec<u64>,
    ) -> Vec<RangeDelete> {
        let mut done = Vec::new();
        // The deletes that extend up to the current fragment.
        let mut open: Vec<RangeDelete> = Vec::new();
        for (from, to, seqs) in self.fragments_in(start, end) {
            let chosen = choose(Span::between(from, to), seqs);
            for piece in std::mem::take(&mut open) {
                if piece.end.as_deref() == Some(from) && chosen.contains(&piece.seq) {
                    open.push(piece);
                } else {
                    done.push(piece);
                }
            }
            for seq in chosen {
                match open.iter_mut().find(|piece| piece.seq == seq) {
                    Some(piece) => piece.end = to.map(Into::into),
                    None => open.push(RangeDelete {
                        start: from.into(),
                        end: to.map(Into::into),
                        seq,
                    }),
                }
            }
        }
        done.append(&mut open);
        sort_cold(&mut done, |a, b| {
            (&a.start, Reverse(a.seq)).cmp(&(&b.start, Reverse(b.seq)))
        });
        done
    }

    /// Iterates over the non-empty fragments clipped to `start..end`, as (start, end, sequence numbers).
    fn fragments_in<'a>(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>, &'a [u64])> {
        let first = self.find(start).unwrap_or(0);
        let last = end.map_or(self.fragments.len(), |end| {
            self.fragments
                .partition_point(|fragment| *fragment.start < *end)
        });
        (first..last).filter_map(move |at| {
            let fragment = &self.fragments[at];
            let from = start.max(&fragment.start);
            let next = self.fragments.get(at + 1).map(|next| &*next.start);
            let to = match (next, end) {
                (Some(next), Some(end)) => Some(next.min(end)),
                (next, end) => next.or(end),
            };
            let is_non_empty = !fragment.seqs.is_empty() && to.is_none_or(|to| from < to);
            is_non_empty.then_some((from, to, &*fragment.seqs))
        })
    }

    /// Returns the index of the fragment that contains `key`.
    #[inline]
    fn find(&self, key: &[u8]) -> Option<usize> {
        self.fragments
            .partition_point(|fragment| *fragment.start <= *key)
            .checked_sub(1)
    }
}

impl Extend<RangeDelete> for RangeDeletes {
    fn extend<T: IntoIterator<Item = RangeDelete>>(&mut self, deletes: T) {
        for delete in deletes {
            self.add(&delete.start, delete.end.as_deref(), delete.seq);
        }
    }
}

impl FromIterator<RangeDelete> for RangeDeletes {
    fn from_iter<T: IntoIterator<Item = RangeDelete>>(deletes: T) -> Self {
        let mut set = Self::default();
        set.extend(deletes);
        set
    }
}

/// The extent of deleted keys that a scan can skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Skip<'a> {
    /// No keys can be skipped.
    Nothing,
    /// Seek to this key.
    To(&'a [u8]),
    /// All remaining keys are deleted.
    ToEnd,
}

/// Splits the fragment containing `key` so that a fragment starts there, and returns its index.
fn split_fragment(fragments: &mut Vec<Fragment>, key: &[u8]) -> usize {
    let at = fragments.partition_point(|fragment| *fragment.start < *key);
    let next = fragments.get(at);
    if next.is_none_or(|fragment| *fragment.start != *key) {
        let previous = at.checked_sub(1).map(|previous| &fragments[previous].seqs);
        let seqs = previous.map_or_else(|| Arc::from([]), Arc::clone);
        let start = key.into();
        fragments.insert(at, Fragment { start, seqs });
    }
    at
}

#[cfg(test)]
mod tests {
    use std::ops::Bound;

    use proptest::prelude::*;

    use super::*;

    fn delete(start: u8, end: Option<u8>, seq: u64) -> RangeDelete {
        RangeDelete {
            start: [start].into(),
            end: end.map(|end| [end].into()),
            seq,
        }
    }

    fn naive(deletes: &[RangeDelete], key: &[u8], max_seq: u64) -> u64 {
        let visible = deletes.iter().filter(|delete| delete.seq <= max_seq);
        let covering = visible.filter(|delete| delete.covers(key));
        covering.map(|delete| delete.seq).max().unwrap_or(0)
    }

    fn deletes() -> impl Strategy<Value = Vec<RangeDelete>> {
        let range = (0u8..30, proptest::option::of(0u8..30));
        proptest::collection::vec(range, 0..12).prop_map(|ranges| {
            let numbered = ranges.into_iter().zip(1..);
            let all = numbered.map(|((start, end), seq)| delete(start, end, seq));
            all.filter(|delete| delete.end.as_ref().is_none_or(|end| delete.start < *end))
                .collect()
        })
    }

    #[test]
    fn an_empty_set_covers_nothing() {
        let set = RangeDeletes::default();
        assert!(set.is_empty());
        assert_eq!(set.covering_seq(b"a", u64::MAX), 0);
        assert!(!set.covers_span(Span::ALL, u64::MAX, 0));
        assert_eq!(set.clip(b"", None), []);
    }

    #[test]
    fn a_clone_is_unaffected_by_later_additions() {
        let mut set = RangeDeletes::from_iter([delete(1, Some(5), 7)]);
        let before = set.clone();
        set.add(&[3], None, 9);
        assert_eq!(before.covering_seq(&[3], u64::MAX), 7);
        assert_eq!(set.covering_seq(&[3], u64::MAX), 9);
        assert_eq!(set.covering_seq(&[3], 8), 7);
        assert_eq!(set.covering_seq(&[200], u64::MAX), 9);
    }

    #[test]
    fn a_scan_skips_adjacent_ranges() {
        let set = RangeDeletes::from_iter([
            delete(1, Some(5), 7),
            delete(5, Some(9), 8),
            delete(9, Some(12), 3),
        ]);
        assert_eq!(set.skip_forward(&[2], u64::MAX, 6), Skip::To(&[9]));
        assert_eq!(set.skip_forward(&[2], u64::MAX, 2), Skip::To(&[12]));
        assert_eq!(set.skip_forward(&[2], 7, 6), Skip::To(&[5]));
        assert_eq!(set.skip_forward(&[0], u64::MAX, 0), Skip::Nothing);
        assert_eq!(set.skip_forward(&[12], u64::MAX, 0), Skip::Nothing);
        assert_eq!(set.skip_backward(&[11], u64::MAX, 2), Skip::To(&[1]));
        assert_eq!(set.skip_backward(&[11], u64::MAX, 3), Skip::Nothing);
        let covers_upto = |end| set.covers_span(Span { start: &[1], end }, u64::MAX, 6);
        assert!(covers_upto(Bound::Excluded(&[9])));
        assert!(!covers_upto(Bound::Included(&[9])));
    }

    #[test]
    fn clipping_coalesces_fragments() {
        let deletes = [delete(1, Some(9), 7), delete(3, Some(5), 8)];
        let set = RangeDeletes::from_iter(deletes.clone());
        assert_eq!(set.clip(&[0], None), deletes);
        let clipped = [delete(2, Some(4), 7), delete(3, Some(4), 8)];
        assert_eq!(set.clip(&[2], Some(&[4])), clipped);
        assert_eq!(set.clip(&[9], None), []);
    }

    #[test]
    fn scales_to_thousands_of_deletes() {
        let key = |i: u32| i.wrapping_mul(2_654_435_761).to_be_bytes();
        let mut set = RangeDeletes::default();
        let mut snapshots = Vec::new();
        for i in 0..5000 {
            let start = key(i);
            let end = u32::from_be_bytes(start).saturating_add(1 << 18);
            set.add(&start, Some(&end.to_be_bytes()), u64::from(i) + 1);
            // The newest snapshot makes the next delete copy all fragments. Keeping every copy would take a gigabyte.
            snapshots.retain(|(taken_at, _)| taken_at % 100 == 0);
            snapshots.push((i, set.clone()));
        }
        assert!((0..5000).all(|i| set.covering_seq(&key(i), u64::MAX) > u64::from(i)));
        for (i, snapshot) in snapshots {
            assert_eq!(snapshot.covering_seq(&key(i), u64::MAX), u64::from(i) + 1);
            assert_eq!(snapshot.covering_seq(&key(i + 1), u64::MAX), 0);
        }
    }

    proptest! {
        #[test]
        fn queries_match_a_naive_list(all in deletes(), max_seq in 0u64..14, record_seq in 0u64..14) {
            let set: RangeDeletes = all.iter().cloned().collect();
            let mut hint = 0;
            for key in 0u8..32 {
                let expected = naive(&all, &[key], max_seq);
                prop_assert_eq!(set.covering_seq(&[key], max_seq), expected);
                prop_assert_eq!(set.covering_seq_near(&mut hint, &[key], max_seq), expected);
                let hidden = |k: &u8| naive(&all, &[*k], max_seq) > record_seq;
                let first_visible = (key..=255).find(|k| !hidden(k));
                match set.skip_forward(&[key], max_seq, record_seq) {
                    Skip::Nothing => prop_assert!(!hidden(&key)),
                    Skip::To(end) => prop_assert_eq!(first_visible.map(|k| [k]), end.try_into().ok()),
                    Skip::ToEnd => prop_assert_eq!(first_visible, None),
                }
                let hidden_start = (0..=key).rev().find(|k| !hidden(k)).map_or(0, |k| k + 1);
                match set.skip_backward(&[key], max_seq, record_seq) {
                    Skip::Nothing => prop_assert!(!hidden(&key)),
                    Skip::To(start) => prop_assert_eq!(&[hidden_start][..], start),
                    Skip::ToEnd => prop_assert!(false),
                }
            }
        }

        #[test]
        fn clipping_preserves_coverage_within_the_bounds(all in deletes(), start in 0u8..30, len in 1u8..30) {
            let set: RangeDeletes = all.iter().cloned().collect();
            let clipped = set.clip(&[start], Some(&[start + len]));
            for key in 0u8..64 {
                let within = (start..start + len).contains(&key);
                for max_seq in 0..14 {
                    let expected = if within { naive(&all, &[key], max_seq) } else { 0 };
                    prop_assert_eq!(naive(&clipped, &[key], max_seq), expected);
                }
            }
        }
    }
}
