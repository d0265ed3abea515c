//! Checks that transactions after a `WATCH` are not aborted spuriously.
//!
//! A watched key must have been modified between the `WATCH` and the abort. This check only requires an operation that may
//! have modified it. [`linearizable`](super::linearizable) checks that aborted transactions have no effect, and that
//! committed ones ran on the values that were read.

use super::history::{History, Key, NEVER, Op, OpId, Reply};
use trilith_store::sorted::SortedMap;

/// Returns the transactions that were aborted although no operation can have modified their watched keys.
pub fn spurious_aborts(history: &History) -> Vec<OpId> {
    let mut writes: SortedMap<Key, Vec<(u64, u64)>> = SortedMap::new();
    let ops = history.operations();
    for leaf in history.leaves() {
        if let Some(key) = modified_key(leaf.op, leaf.reply) {
            let op = &ops[leaf.id];
            let window = (op.invoked, op.effective_by());
            writes.entry(key).or_default().push(window);
        }
    }
    let spurious = ops.iter().enumerate().filter(|(_, op)| {
        let Op::Exec {
            watched, watch_op, ..
        } = &op.op
        else {
            return false;
        };
        let since = ops.get(*watch_op).map_or(0, |watch| watch.invoked);
        let until = op.returned;
        let overlaps = |&(from, to): &(u64, u64)| from < until && (to > since || to == NEVER);
        let modified = |key: &Key| writes.get(key).is_some_and(|w| w.iter().any(overlaps));
        op.reply() == Some(&Reply::Aborted) && !watched.iter().any(|(key, _)| modified(key))
    });
    spurious.map(|(id, _)| id).collect()
}

/// The key that an operation may have modified. A key with a TTL can also be modified by expiry.
fn modified_key(op: &Op, reply: Option<&Reply>) -> Option<Key> {
    match (op, reply) {
        (Op::Cas { .. }, Some(Reply::Swapped(false))) => None,
        (Op::Delete(_), Some(Reply::Existed(false))) => None,
        (Op::Set(key, _) | Op::Delete(key) | Op::Incr(key) | Op::Append(key, _), _) => Some(*key),
        (Op::SetWithTtl { key, .. } | Op::Cas { key, .. }, _) => Some(*key),
        (Op::Get(_) | Op::Ttl(_) | Op::Scan | Op::Watch(_), _) => None,
        (Op::Multi(_) | Op::Exec { .. }, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::Outcome;
    use super::super::testing::{Row, history, ok, set, unknown};
    use super::*;

    fn count_spurious(other: Row) -> usize {
        let watch = ok(10, 11, Op::Watch(vec![0]), Reply::Done);
        let exec = Op::Exec {
            watched: vec![(0, None)],
            // Operation IDs are in invocation order, and `other` may be invoked first.
            watch_op: usize::from(other.0 < 10),
            ops: vec![Op::Set(0, 9)],
        };
        let rows = vec![watch, other, ok(20, 21, exec, Reply::Aborted)];
        spurious_aborts(&history(rows)).len()
    }

    #[test]
    fn a_write_after_the_watch_justifies_an_abort() {
        assert_eq!(count_spurious(set(12, 13, 0, 1)), 0);
        assert_eq!(count_spurious(set(5, 12, 0, 1)), 0);
        assert_eq!(count_spurious(unknown(5, Op::Set(0, 1))), 0);
        let transaction = Op::Multi(vec![Op::Incr(0)]);
        let reply = Reply::Many(vec![Reply::Count(1)]);
        assert_eq!(count_spurious(ok(12, 13, transaction, reply)), 0);
    }

    #[test]
    fn an_unrelated_write_does_not_justify_an_abort() {
        assert_eq!(count_spurious(set(5, 6, 0, 1)), 1);
        assert_eq!(count_spurious(set(22, 23, 0, 1)), 1);
        assert_eq!(count_spurious(set(12, 13, 1, 1)), 1);
        let rejected = (12, Some(13), Op::Set(0, 1), Outcome::Failed);
        assert_eq!(count_spurious(rejected), 1);
        let noop_delete = ok(12, 13, Op::Delete(0), Reply::Existed(false));
        assert_eq!(count_spurious(noop_delete), 1);
    }
}
