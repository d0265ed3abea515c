//! The compaction filter, which decides which records survive a merge.
//!
//! Snapshots divide the sequence numbers into stripes. Readers can see only the newest version of a key in each stripe, so
//! the others are dropped. A tombstone is dropped once it hides nothing: it is in the oldest stripe, and no table below the
//! merge may contain its key. An expired record is treated as a tombstone. Together with the tables above and below, the
//! output must give every reader the same results as before.

use crate::lsm::levels::Span;
use crate::lsm::range_deletes::RangeDeletes;
use crate::record::{Kind, RangeDelete, Record};
use crate::sorted::sort_cold;

/// The filter's decision for one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Keep the record unchanged.
    Keep,
    /// Keep the record with sequence number 0, which is more compact. No reader depends on its sequence number any more.
    KeepZeroed,
    /// Replace the record with a tombstone that has the same sequence number, and no deadline or value.
    Tombstone,
    /// Drop the record.
    Drop,
}

/// Decides which records of one merge are kept.
#[derive(Clone, Debug)]
pub struct RecordFilter {
    snapshots: Vec<u64>,
    expire_at_ms: u64,
    zero_seqs: bool,
    deletes: RangeDeletes,
    key: Vec<u8>,
    /// The snapshot stripe of the previous version of `key`.
    stripe: Option<usize>,
    fragment_hint: usize,
}

/// The parameters of a [`RecordFilter`].
#[derive(Clone, Debug, Default)]
pub struct FilterRules {
    /// The sequence numbers of the live snapshots, in any order. Later readers see at least everything that was in a table
    /// when the merge began.
    pub snapshots: Vec<u64>,
    /// Records that expire at or before this time are dropped; 0 keeps them all. Must not be later than any reader's clock.
    pub expire_at_ms: u64,
    /// Whether sequence numbers may be zeroed. Allowed only for merges into the last level.
    pub zero_seqs: bool,
    /// The range deletes of the inputs. Range deletes of other tables may be included, and then take effect early.
    pub deletes: RangeDeletes,
}

impl RecordFilter {
    /// Creates a filter for one merge, or for a part of a merge that starts at a new key.
    pub fn new(rules: FilterRules) -> Self {
        let mut snapshots = rules.snapshots;
        sort_cold(&mut snapshots, Ord::cmp);
        snapshots.dedup();
        Self {
            snapshots,
            expire_at_ms: rules.expire_at_ms,
            zero_seqs: rules.zero_seqs,
            deletes: rules.deletes,
            key: Vec::new(),
            stripe: None,
            fragment_hint: 0,
        }
    }

    /// Decides whether to keep `record`. Must be called for every record of the merge, in order. `exists_below` returns
    /// whether a table below the merge may contain the key.
    pub fn decide(
        &mut self,
        record: Record<'_>,
        mut exists_below: impl FnMut(&[u8]) -> bool,
    ) -> Decision {
        let stripe = self.stripe_of(record.seq);
        if self.key != record.key {
            self.key.clear();
            self.key.extend_from_slice(record.key);
            self.stripe = None;
        }
        if self.stripe.replace(stripe) == Some(stripe) {
            return Decision::Drop;
        }
        let snapshot_seq = self.snapshots.get(stripe).copied().unwrap_or(u64::MAX);
        let covering_seq =
            self.deletes
                .covering_seq_near(&mut self.fragment_hint, record.key, snapshot_seq);
        if covering_seq > record.seq {
            return Decision::Drop;
        }
        let expired = record.deadline_ms != 0 && record.deadline_ms <= self.expire_at_ms;
        let in_oldest_stripe = stripe == 0;
        let is_dead = record.kind == Kind::Delete || expired;
        // A record with a zeroed sequence number would be hidden by an older range delete that covers its key.
        let can_zero = self.zero_seqs && in_oldest_stripe && covering_seq == 0 && record.seq != 0;
        match record.kind {
            // Tombstones in newer stripes must stay: a snapshot may still need an older version that follows.
            _ if is_dead && in_oldest_stripe && !exists_below(record.key) => Decision::Drop,
            Kind::Delete => Decision::Keep,
            _ if expired => Decision::Tombstone,
            _ if can_zero && !exists_below(record.key) => Decision::KeepZeroed,
            _ => Decision::Keep,
        }
    }

    /// Returns the range deletes of the inputs to keep in the output for `start..end`: the newest in each stripe, except in
    /// the oldest stripe if nothing exists below. Together, the outputs' key ranges must cover the merge's whole span.
    pub fn range_deletes(
        &self,
        input_deletes: &RangeDeletes,
        start: &[u8],
        end: Option<&[u8]>,
        mut exists_below: impl FnMut(Span<'_>) -> bool,
    ) -> Vec<RangeDelete> {
        input_deletes.clip_with(start, end, |span, seqs| {
            let mut kept: Vec<u64> = Vec::new();
            let mut last = None;
            for &seq in seqs {
                let stripe = self.stripe_of(seq);
                let newest = last.replace(stripe) != Some(stripe);
                if newest && (stripe > 0 || exists_below(span)) {
                    kept.push(seq);
                }
            }
            kept
        })
    }

    /// Returns the snapshot stripe of `seq`: the number of snapshots older than it.
    #[inline]
    fn stripe_of(&self, seq: u64) -> usize {
        self.snapshots.partition_point(|&snapshot| snapshot < seq)
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use proptest::prelude::*;

    use super::Decision::{Drop, Keep, KeepZeroed, Tombstone};
    use super::*;
    use crate::lsm::vec_cursor::OwnedRecord;

    const NOW_MS: u64 = 1000;

    /// Records and range deletes of one part of a tree.
    #[derive(Clone, Debug, Default)]
    struct Part {
        records: Vec<OwnedRecord>,
        deletes: RangeDeletes,
    }

    /// Returns the value of `key` that a reader at `seq` and `now_ms` sees across `parts`.
    fn read(parts: &[&Part], key: &[u8], seq: u64, now_ms: u64) -> Option<Vec<u8>> {
        let records = parts.iter().flat_map(|part| &part.records);
        let versions = records.filter(|r| r.key == key && r.seq <= seq);
        let newest = versions.max_by_key(|r| r.seq)?;
        let covering = parts.iter().map(|part| part.deletes.covering_seq(key, seq));
        let is_deleted = covering.max().unwrap_or(0) > newest.seq;
        (!is_deleted && newest.record().is_alive(now_ms)).then(|| newest.value.clone())
    }

    fn compact(part: &Part, rules: FilterRules, below: impl Fn(&[u8]) -> bool, split: u8) -> Part {
        let mut records = part.records.clone();
        records.sort_by_key(|r| (r.key.clone(), Reverse(r.seq)));
        let mut filter = RecordFilter::new(rules);
        let mut out = Part::default();
        for mut record in records {
            match filter.decide(record.record(), &below) {
                Drop => continue,
                Keep => {}
                KeepZeroed => record.seq = 0,
                Tombstone => record = OwnedRecord::new(&record.key, record.seq, Kind::Delete),
            }
            out.records.push(record);
        }
        // A fragment never covers part of a one-byte key here, so checking the one-byte keys is enough.
        let any_below =
            |span: Span<'_>| (0..=u8::MAX).any(|key| span.contains(&[key]) && below(&[key]));
        let split: &[u8] = &[split];
        for (start, end) in [(&b""[..], Some(split)), (split, None)] {
            let kept = filter.range_deletes(&part.deletes, start, end, any_below);
            out.deletes.extend(kept);
        }
        out
    }

    fn put(key: &[u8], seq: u64) -> OwnedRecord {
        OwnedRecord::new(key, seq, Kind::PUT)
    }

    fn rules(snapshots: &[u64]) -> FilterRules {
        FilterRules {
            snapshots: snapshots.to_vec(),
            expire_at_ms: NOW_MS,
            zero_seqs: true,
            deletes: RangeDeletes::default(),
        }
    }

    fn decide(records: &[OwnedRecord], rules: FilterRules, exists_below: bool) -> Vec<Decision> {
        let mut filter = RecordFilter::new(rules);
        let decide = |record: &OwnedRecord| filter.decide(record.record(), |_| exists_below);
        records.iter().map(decide).collect()
    }

    #[test]
    fn without_snapshots_only_the_newest_version_is_kept() {
        let records = [put(b"a", 9), put(b"a", 5), put(b"b", 7)];
        assert_eq!(decide(&records, rules(&[]), true), [Keep, Drop, Keep]);
        let at_bottom = decide(&records, rules(&[]), false);
        assert_eq!(at_bottom, [KeepZeroed, Drop, KeepZeroed]);
    }

    #[test]
    fn versions_visible_to_a_snapshot_are_kept() {
        let records = [put(b"a", 9), put(b"a", 5), put(b"a", 3)];
        let decisions = |snapshots: &[u64], below| decide(&records, rules(snapshots), below);
        assert_eq!(decisions(&[6], false), [Keep, KeepZeroed, Drop]);
        assert_eq!(decisions(&[4], false), [Keep, Drop, KeepZeroed]);
        assert_eq!(decisions(&[9, 5, 3], true), [Keep, Keep, Keep]);
    }

    #[test]
    fn a_tombstone_is_dropped_when_it_hides_nothing() {
        let tombstone = [OwnedRecord::new(b"a", 5, Kind::Delete)];
        assert_eq!(decide(&tombstone, rules(&[]), false), [Drop]);
        assert_eq!(decide(&tombstone, rules(&[]), true), [Keep]);
        assert_eq!(decide(&tombstone, rules(&[4]), false), [Keep]);
        assert_eq!(decide(&tombstone, rules(&[5]), false), [Drop]);
    }

    #[test]
    fn an_expired_record_becomes_a_tombstone_or_is_dropped() {
        let mut expired = put(b"a", 5);
        expired.deadline_ms = NOW_MS;
        let mut alive = put(b"b", 5);
        alive.deadline_ms = NOW_MS + 1;
        let records = [expired, alive];
        assert_eq!(decide(&records, rules(&[]), true), [Tombstone, Keep]);
        assert_eq!(decide(&records, rules(&[]), false), [Drop, KeepZeroed]);
        let mut no_expiry = rules(&[]);
        no_expiry.expire_at_ms = 0;
        assert_eq!(decide(&records, no_expiry, true), [Keep, Keep]);
    }

    #[test]
    fn a_record_above_an_older_range_delete_keeps_its_seq() {
        let mut rules = rules(&[]);
        rules.deletes.add(b"a", Some(b"b"), 3);
        let records = [put(b"a", 5), put(b"c", 5)];
        assert_eq!(decide(&records, rules, false), [Keep, KeepZeroed]);
    }

    fn part(versions: &[(u8, u8, u64)], ranges: &[(u8, Option<u8>)], first_seq: u64) -> Part {
        let mut part = Part::default();
        let mut seq = first_seq;
        for i in 0..versions.len().max(3 * ranges.len()) {
            if let Some(&(key, kind, deadline)) = versions.get(i) {
                let is_put = kind != 0;
                let kind = if is_put { Kind::PUT } else { Kind::Delete };
                let mut record = OwnedRecord::new(&[key], seq, kind);
                record.deadline_ms = if is_put { deadline * 900 } else { 0 };
                part.records.push(record);
                seq += 1;
            }
            // Interleave the range deletes with the writes.
            if let Some(&(start, end)) = ranges.get(i / 3).filter(|_| i % 3 == 2) {
                let end = end.as_ref().map(std::slice::from_ref);
                part.deletes.add(&[start], end, seq);
                seq += 1;
            }
        }
        part
    }

    fn versions() -> impl Strategy<Value = Vec<(u8, u8, u64)>> {
        proptest::collection::vec((0u8..6, 0u8..4, 0u64..3), 0..25)
    }

    fn ranges() -> impl Strategy<Value = Vec<(u8, Option<u8>)>> {
        proptest::collection::vec((0u8..6, proptest::option::of(0u8..7)), 0..4)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1500))]

        #[test]
        fn filtering_preserves_every_snapshots_view(
            lower in proptest::option::weighted(0.9, (versions(), ranges())),
            merged in (versions(), ranges()),
            above in ranges(),
            snapshots in proptest::collection::vec(0u64..120, 0..4),
            always_below: bool,
            upper_deletes_early: bool,
            zero_seqs: bool,
            split_key in 0u8..7,
        ) {
            let is_bottom = lower.is_none() && !always_below;
            let lower = lower.map_or_else(Part::default, |lower| part(&lower.0, &lower.1, 1));
            let merged = part(&merged.0, &merged.1, 50);
            let mut upper = Part::default();
            for (i, (start, end)) in above.into_iter().enumerate() {
                upper.deletes.add(&[start], end.as_ref().map(std::slice::from_ref), 100 + i as u64);
            }
            let below = |key: &[u8]| {
                always_below
                    || lower.records.iter().any(|r| r.key == key)
                    || lower.deletes.covering_seq(key, u64::MAX) > 0
            };
            let mut deletes = merged.deletes.clone();
            if upper_deletes_early {
                deletes.extend(upper.deletes.clip(b"", None));
            }
            let rules = FilterRules { snapshots: snapshots.clone(), expire_at_ms: NOW_MS, zero_seqs, deletes };
            let out = compact(&merged, rules, below, split_key);

            for &seq in snapshots.iter().chain(&[u64::MAX]) {
                for key in 0..7 {
                    for now_ms in [NOW_MS, NOW_MS + 500, NOW_MS + 900] {
                        let before = read(&[&upper, &merged, &lower], &[key], seq, now_ms);
                        let after = read(&[&upper, &out, &lower], &[key], seq, now_ms);
                        prop_assert_eq!(after, before, "key {} at {}", key, seq);
                    }
                }
            }
            if snapshots.is_empty() && is_bottom {
                let dead = |r: &&OwnedRecord| r.kind == Kind::Delete || !r.record().is_alive(NOW_MS);
                prop_assert_eq!(out.records.iter().find(dead), None);
                prop_assert!(out.deletes.is_empty());
                let keys: std::collections::BTreeSet<_> = out.records.iter().map(|r| &r.key).collect();
                prop_assert_eq!(keys.len(), out.records.len());
            }
        }
    }
}
