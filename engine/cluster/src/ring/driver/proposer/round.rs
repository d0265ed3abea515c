//! Selects the operations of a round: those that can be submitted together without changing the order on any range.

use super::Proposer;
use crate::ring::driver::consistency::Consistency;
use crate::ring::driver::log::{Kind, Op};
use crate::ring::ids::RangeId;
use trilith_store::sorted::SortedMap;
use trilith_store::{Runtime, Storage};

/// Limits the replies buffered for one round: at most this many reads are piggybacked (served when an adjacent write is
/// applied), and at most this many reads precede any write of the round.
const MAX_BUFFERED_READS: usize = 32;

/// What a round submits for one range.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RangeRequest {
    Reads,
    Writes,
    /// The range's remaining operations wait for the next round.
    Closed,
}

impl<S: Storage, R: Runtime> Proposer<S, R> {
    /// Takes the operations that can run now: for each range, the leading sequence of reads or of writes, and the reads
    /// that can be piggybacked on those writes. If all the ranges are owned ranges, operations run in their global order,
    /// as in an embedded store, so that a crash leaves a prefix of them.
    pub(super) fn next_round<'a>(
        &self,
        ops: &mut Vec<Op<'a>>,
        consistency: Consistency,
    ) -> Vec<Op<'a>> {
        ops.iter_mut().for_each(|op| op.is_piggybacked = false);
        let starts_with_write = ops.first().is_some_and(Op::is_write);
        let Some(prefix_len) = ops.iter().position(|op| op.is_write() != starts_with_write) else {
            return std::mem::take(ops);
        };
        // If the storage keeps a space reserve, writes wait until their ranges are owned, so operations keep their global
        // order in that case too.
        if self.env.keeps_reserve() || ops.iter().all(|op| self.logs.solo.owns(op.range)) {
            return ops.drain(..prefix_len).collect();
        }
        let mut piggyback_range = None;
        let mut can_piggyback = |range| {
            let is_allowed = piggyback_range == Some(range)
                || self.logs.replicated.can_piggyback(range, consistency);
            piggyback_range = is_allowed.then_some(range);
            is_allowed
        };
        let end = submittable_len(ops);
        let writes_end = ops[..end]
            .iter()
            .rposition(Op::is_write)
            .map_or(0, |last| last + 1);
        let mut requests: SortedMap<RangeId, RangeRequest> = SortedMap::new();
        let (mut is_selected, mut piggybacked) = (Vec::with_capacity(end), 0);
        for position in 0..end {
            let (op, later) = (&ops[position], &ops[position.min(writes_end)..writes_end]);
            let request = requests.entry(op.range).or_insert_with(|| {
                match op.is_write() || leads_to_write(op.range, later) && can_piggyback(op.range) {
                    true => RangeRequest::Writes,
                    false => RangeRequest::Reads,
                }
            });
            let is_piggybacked = *request == RangeRequest::Writes
                && op.kind == Kind::Read
                && piggybacked < MAX_BUFFERED_READS
                && can_piggyback(op.range);
            if (op.is_write() || is_piggybacked) != (*request == RangeRequest::Writes) {
                *request = RangeRequest::Closed;
            }
            is_selected.push(*request != RangeRequest::Closed);
            ops[position].is_piggybacked = is_piggybacked;
            piggybacked += usize::from(is_piggybacked);
        }
        let mut is_selected = is_selected.into_iter();
        (ops.extract_if(..end, |_| is_selected.next() == Some(true))).collect()
    }
}

/// The number of operations before the first write that follows too many reads. A batch cannot be cut off before a
/// submitted write, so the replies of all reads that precede it stay buffered.
fn submittable_len(ops: &[Op<'_>]) -> usize {
    let mut reads = 0;
    let follows_many_reads = |op: &Op<'_>| {
        reads += usize::from(!op.is_write());
        op.is_write() && reads > MAX_BUFFERED_READS
    };
    ops.iter().position(follows_many_reads).unwrap_or(ops.len())
}

/// Whether a range's operations are plain reads up to its first write. After a failed attempt the reads take their own
/// round, so that they do not depend on a write that may keep failing.
fn leads_to_write(range: RangeId, ops: &[Op<'_>]) -> bool {
    let is_plain_read =
        |op: &&Op<'_>| op.kind == Kind::Read && op.failed_attempts == 0 && op.next_node.is_none();
    let mut on_range = ops.iter().filter(|op| op.range == range);
    (on_range.find(|op| !is_plain_read(op)))
        .is_some_and(|op| op.is_write() && op.failed_attempts == 0)
}
