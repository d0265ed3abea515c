//! Checks that a write with an unknown outcome does not take effect after a later one (ring rule 17).
//!
//! Such a write is *void* from some time on: it is in the log by then, or never will be. It may still commit later, so reads
//! cannot tell, but it must precede every write that is sent after that time, by its own client or any other.
//!
//! - A write that was answered `UNKNOWN` is void at once.
//! - Any other is void when the bound has passed and its client has hung up. A client that gives up sooner than the bound
//!   can therefore be overtaken, but only in what it writes until the bound.

#[cfg(test)]
mod tests;

use super::history::{History, Key, Op, OpId, Outcome, Reply, Value};
use trilith_store::sorted::SortedMap;

/// Why a client does not know the outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The node has replied `UNKNOWN`.
    Answered,
    /// The client has hung up, or its connection broke.
    Unanswered {
        /// When the request was sent. Earlier attempts of the operation certainly had no effect.
        sent_at: u64,
        /// For how long the node was suspended, and then ran again, while the client waited. This extends the bound.
        suspended_us: u64,
    },
}

/// What the checker may assume.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// A write is appended within this time of its arrival, or never.
    pub bound_us: u64,
    /// Whether reads are linearizable and acknowledged writes are kept. If not, only lists show the order of writes.
    pub trusts_reads: bool,
}

/// A write that took effect after one that was sent when it was void.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overtaking {
    /// The write with the unknown outcome.
    pub late: OpId,
    /// The later write.
    pub overtaken: OpId,
    /// The read that shows their order.
    pub read: OpId,
}

/// Returns one finding for each late write. Writes that are not in `doubts` are not judged.
pub fn check(history: &History, doubts: &SortedMap<OpId, Doubt>, rules: Rules) -> Vec<Overtaking> {
    let writes = Writes::new(history, doubts, rules.bound_us);
    let mut found = SortedMap::new();
    let mut judge = |read: OpId, key: Key, value: &Value| {
        let pairs = match value {
            Value::List(elements) => writes.late_elements(key, elements),
            Value::Register(value) if rules.trusts_reads => {
                Vec::from_iter(writes.late_value(key, *value, read))
            }
            Value::Register(_) | Value::Counter(_) => Vec::new(),
        };
        for (late, overtaken) in pairs {
            found.entry(late).or_insert(Overtaking {
                late,
                overtaken,
                read,
            });
        }
    };
    for leaf in history.leaves() {
        match (leaf.op, leaf.reply) {
            (Op::Get(key), Some(Reply::Value(Some(value)))) => judge(leaf.id, *key, value),
            (Op::Scan, Some(Reply::Scan(values))) => {
                (values.iter()).for_each(|(&key, value)| judge(leaf.id, key, value));
            }
            _ => {}
        }
    }
    found.into_values().collect()
}

/// The writes of a history.
struct Writes<'a> {
    history: &'a History,
    /// For each key, the writer of each value or element.
    writers: SortedMap<Key, SortedMap<u64, OpId>>,
    void_at: SortedMap<OpId, u64>,
}

impl<'a> Writes<'a> {
    fn new(history: &'a History, doubts: &SortedMap<OpId, Doubt>, bound_us: u64) -> Self {
        let mut writers: SortedMap<Key, SortedMap<u64, OpId>> = SortedMap::new();
        for leaf in history.leaves() {
            if let Op::Set(key, value) | Op::Append(key, value) | Op::Cas { key, value, .. } =
                *leaf.op
                && leaf.reply != Some(&Reply::Swapped(false))
            {
                writers.entry(key).or_default().insert(value, leaf.id);
            }
        }
        let void_at = doubts.iter().filter_map(|(&id, doubt)| {
            let returned_at = history.operations().get(id)?.returned_at?;
            let bound_at = match *doubt {
                Doubt::Answered => 0,
                Doubt::Unanswered {
                    sent_at,
                    suspended_us,
                } => sent_at + bound_us + suspended_us,
            };
            Some((id, returned_at.max(bound_at)))
        });
        Self {
            history,
            writers,
            void_at: void_at.collect(),
        }
    }

    /// Whether `other` was sent when `write` was void.
    fn is_void_before(&self, write: OpId, other: OpId) -> bool {
        let [first, second] = [write, other].map(|id| &self.history.operations()[id]);
        let void_at = self.void_at.get(&write);
        void_at.is_some_and(|&at| at <= second.invoked_at && first.returned < second.invoked)
    }

    /// The late writes in a list, each with a write that it has overtaken.
    fn late_elements(&self, key: Key, elements: &[u64]) -> Vec<(OpId, OpId)> {
        let writers = self.writers.get(&key);
        let in_order = elements.iter().filter_map(|it| writers?.get(it).copied());
        // Operations are numbered in the order of their calls.
        let (mut newest, mut late) = (0, Vec::new());
        for write in in_order {
            if self.is_void_before(write, newest) {
                late.push((write, newest));
            }
            newest = newest.max(write);
        }
        late
    }

    /// The write of a value that was read, if a later write had been acknowledged before the read began.
    fn late_value(&self, key: Key, value: u64, read: OpId) -> Option<(OpId, OpId)> {
        let (writers, ops) = (self.writers.get(&key)?, self.history.operations());
        let write = *writers.get(&value)?;
        let is_overtaken = |&&other: &&OpId| {
            self.is_void_before(write, other)
                && matches!(ops[other].outcome, Outcome::Ok(_))
                && ops[other].returned < ops[read].invoked
        };
        Some((write, *writers.values().find(is_overtaken)?))
    }
}
