//! Finds lost acknowledged writes and stale reads. They are reported if the quorum settings allow them, and are violations
//! otherwise.
//!
//! Only definite errors are reported. A write that may have been overwritten does not count as lost, and a list or counter
//! that may have been deleted is not checked.

mod stale;
#[cfg(test)]
mod tests;

use super::history::{History, Key, Op, OpId, Reply, Value};
use trilith_store::sorted::{SortedMap, SortedSet, sort_cold_by_key};

/// An acknowledged write that is missing from the final state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostWrite {
    /// The operation that was acknowledged.
    pub op: OpId,
    /// The key that was written.
    pub key: Key,
    /// The register value, the list element, or the count that an increment returned; `None` for a deletion.
    pub value: Option<Value>,
}

/// A read that misses a write that was acknowledged, or observed by another read, before the read began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaleRead {
    /// The ID of the stale read.
    pub op: OpId,
    /// The key that was read.
    pub key: Key,
    /// The value that the read returned.
    pub observed: Option<Value>,
    /// The missed write, or the earlier read that returned a newer value.
    pub missed: OpId,
}

/// The operations on one key, by kind.
#[derive(Default)]
struct KeyHistory<'a> {
    /// Writes that replace the whole value, including deletions.
    puts: Vec<Put>,
    appends: Vec<(OpId, u64)>,
    increments: Vec<(OpId, i64)>,
    reads: Vec<(OpId, Option<&'a Value>)>,
    /// For each operation that may have deleted the key, the event numbers of its invocation and of its `effective_by`.
    removals: Vec<(u64, u64)>,
}

struct Put {
    op: OpId,
    value: Option<u64>,
    invoked: u64,
    /// The event number by which the write had taken effect; `NEVER` if the outcome is unknown.
    effective_by: u64,
    acknowledged: bool,
}

/// Returns the acknowledged writes that are missing from the final state.
///
/// `final_state` has the value of each key that was read after all faults were healed and all operations had ended. Other
/// keys are not checked. Valid only for histories in which no key expires.
pub fn lost_writes(
    history: &History,
    final_state: &SortedMap<Key, Option<Value>>,
) -> Vec<LostWrite> {
    let mut lost = Vec::new();
    for (key, key_history) in group_by_key(history) {
        let Some(value) = final_state.get(&key) else {
            continue;
        };
        let mut report = |op, wrote| {
            lost.push(LostWrite {
                op,
                key,
                value: wrote,
            })
        };
        for put in key_history.lost_puts(value.as_ref()) {
            report(put.op, put.value.map(Value::Register));
        }
        for (op, element) in key_history.lost_appends(history, value.as_ref()) {
            report(op, Some(Value::List(vec![element])));
        }
        for (op, count) in key_history.lost_increments(value.as_ref()) {
            report(op, Some(Value::Counter(count)));
        }
    }
    sort_cold_by_key(&mut lost, |lost| (lost.op, lost.key));
    lost
}

/// Returns the stale reads. Weak reads are checked like any other, so omit them from the history if they may be stale.
pub fn stale_reads(history: &History) -> Vec<StaleRead> {
    let mut stale = Vec::new();
    for (key, key_history) in group_by_key(history) {
        let mut missed = Vec::new();
        key_history.stale_registers(history, &mut missed);
        if key_history.removals.is_empty() {
            key_history.stale_counters(history, &mut missed);
            key_history.stale_lists(history, &mut missed);
        }
        stale.extend(missed.into_iter().map(|(op, observed, missed)| StaleRead {
            op,
            key,
            observed: observed.cloned(),
            missed,
        }));
    }
    sort_cold_by_key(&mut stale, |stale| (stale.op, stale.key));
    stale
}

fn group_by_key(history: &History) -> SortedMap<Key, KeyHistory<'_>> {
    let mut keys: SortedMap<Key, KeyHistory<'_>> = SortedMap::new();
    let mut scans = Vec::new();
    for leaf in history.leaves() {
        let op = &history.operations()[leaf.id];
        let acknowledged = leaf.reply.is_some();
        let mut put = |key: &Key, value| {
            keys.entry(*key).or_default().puts.push(Put {
                op: leaf.id,
                value,
                invoked: op.invoked,
                effective_by: op.effective_by(),
                acknowledged,
            });
        };
        match (leaf.op, leaf.reply) {
            (Op::Set(key, value) | Op::SetWithTtl { key, value, .. }, _) => put(key, Some(*value)),
            (Op::Cas { .. }, Some(Reply::Swapped(false))) => {}
            (Op::Cas { key, value, .. }, _) => put(key, Some(*value)),
            (Op::Delete(_), Some(Reply::Existed(false))) => {}
            (Op::Delete(key), _) => {
                put(key, None);
                let window = (op.invoked, op.effective_by());
                keys.entry(*key).or_default().removals.push(window);
            }
            (Op::Append(key, element), Some(_)) => {
                let appends = &mut keys.entry(*key).or_default().appends;
                appends.push((leaf.id, *element));
            }
            (Op::Incr(key), Some(Reply::Count(count))) => {
                let increments = &mut keys.entry(*key).or_default().increments;
                increments.push((leaf.id, *count));
            }
            (Op::Get(key), Some(Reply::Value(value))) => {
                let reads = &mut keys.entry(*key).or_default().reads;
                reads.push((leaf.id, value.as_ref()));
            }
            (Op::Scan, Some(Reply::Scan(values))) => scans.push((leaf.id, values)),
            _ => {}
        }
    }
    let slots: Vec<(Key, u16)> = slots_of(history);
    for (id, values) in scans {
        let slot = history.operations()[id].slot;
        for (key, _) in slots.iter().filter(|(_, key_slot)| *key_slot == slot) {
            let key_history = keys.entry(*key).or_default();
            key_history.reads.push((id, values.get(key)));
        }
    }
    keys
}

fn slots_of(history: &History) -> Vec<(Key, u16)> {
    let mut slots = SortedSet::new();
    for leaf in history.leaves() {
        let key = match leaf.op {
            Op::Set(key, _) | Op::Append(key, _) | Op::Incr(key) => key,
            Op::SetWithTtl { key, .. } | Op::Cas { key, .. } => key,
            _ => continue,
        };
        slots.insert((*key, history.operations()[leaf.id].slot));
    }
    slots.into_iter().collect()
}

fn as_register(value: Option<&Value>) -> Option<u64> {
    match value {
        Some(Value::Register(value)) => Some(*value),
        _ => None,
    }
}

impl KeyHistory<'_> {
    /// Returns the latest `effective_by` among the writes of `value`: zero for the initial state, and `None` if no
    /// operation wrote the value.
    fn last_write_event(&self, value: Option<u64>) -> Option<u64> {
        let writers = self.puts.iter().filter(|put| put.value == value);
        let initial = value.is_none().then_some(0);
        writers.map(|put| put.effective_by).max().max(initial)
    }

    fn lost_puts(&self, final_value: Option<&Value>) -> Vec<&Put> {
        // If no operation wrote the final value, every acknowledged write counts as lost.
        let effective_by = self.last_write_event(as_register(final_value)).unwrap_or(0);
        let is_later = |put: &&Put| put.acknowledged && put.invoked > effective_by;
        self.puts.iter().filter(is_later).collect()
    }

    fn lost_appends(&self, history: &History, final_value: Option<&Value>) -> Vec<(OpId, u64)> {
        let present: SortedSet<u64> = match final_value {
            Some(Value::List(list)) => list.iter().copied().collect(),
            _ => SortedSet::new(),
        };
        let is_lost = |&&(op, element): &&(OpId, u64)| {
            !present.contains(&element) && !self.removed_since(history, op)
        };
        self.appends.iter().filter(is_lost).copied().collect()
    }

    /// Whether the key may have been deleted after `op` was invoked.
    fn removed_since(&self, history: &History, op: OpId) -> bool {
        let since = history.operations()[op].invoked;
        self.removals.iter().any(|&(_, until)| until > since)
    }

    /// Returns the increments whose reply exceeds the final count, or was returned again by a later increment.
    fn lost_increments(&self, final_value: Option<&Value>) -> Vec<(OpId, i64)> {
        if !self.removals.is_empty() {
            return Vec::new();
        }
        let final_count = match final_value {
            Some(Value::Counter(count)) => *count,
            _ => 0,
        };
        let mut seen_counts = SortedSet::new();
        let backwards = self.increments.iter().rev();
        let mut lost: Vec<_> = backwards
            .filter(|&&(_, count)| !seen_counts.insert(count) || count > final_count)
            .copied()
            .collect();
        lost.reverse();
        lost
    }
}
