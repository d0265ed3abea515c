//! Checks that a write with an unknown outcome does not take effect after a later one (ring rule 17).
//!
//! Such a write has a *cutoff*: by that time it is in the log, or never will be. It may still commit later, so reads prove
//! nothing, but it must precede every write that any client sends after the cutoff.
//!
//! - If the node replied `UNKNOWN`, the cutoff is the time of the reply.
//! - Otherwise the cutoff is when the write's deadline has passed and the client has disconnected. If a client times out
//!   before that deadline, the writes that it sends until the deadline can therefore be overtaken.

#[cfg(test)]
mod tests;

use super::history::{History, Key, Op, OpId, Outcome, Reply, Value};
use trilith_store::sorted::SortedMap;

/// The reason why a write's outcome is unknown to its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnknownCause {
    /// The node has replied `UNKNOWN`.
    RepliedUnknown,
    /// The client disconnected, or its connection broke.
    Disconnected {
        /// The time at which the request was sent. Earlier attempts of the operation certainly had no effect.
        sent_at: u64,
        /// The total duration of the node's suspensions that ended while the client waited. It extends the deadline.
        suspended_us: u64,
    },
}

/// The guarantees that the checker may assume.
#[derive(Clone, Copy, Debug)]
pub struct Assumptions {
    /// A write is appended within this time of its arrival, or never.
    pub max_delay_us: u64,
    /// Whether reads are linearizable and acknowledged writes are durable. If not, only lists reveal the order of writes.
    pub has_strong_reads: bool,
}

/// A write that took effect after another write that was sent after its cutoff.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overtaking {
    /// The write with the unknown outcome.
    pub late: OpId,
    /// The later write.
    pub overtaken: OpId,
    /// The read that reveals the order of the two writes.
    pub read: OpId,
}

/// Returns one finding for each late write. Only the writes in `causes` are checked.
pub fn check(
    history: &History,
    causes: &SortedMap<OpId, UnknownCause>,
    assumptions: Assumptions,
) -> Vec<Overtaking> {
    let writes = WriteIndex::new(history, causes, assumptions.max_delay_us);
    let mut found = SortedMap::new();
    let mut check_read = |read: OpId, key: Key, value: &Value| {
        let pairs = match value {
            Value::List(elements) => writes.late_list_writes(key, elements),
            Value::Register(value) if assumptions.has_strong_reads => {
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
            (Op::Get(key), Some(Reply::Value(Some(value)))) => check_read(leaf.id, *key, value),
            (Op::Scan, Some(Reply::Scan(values))) => {
                (values.iter()).for_each(|(&key, value)| check_read(leaf.id, key, value));
            }
            _ => {}
        }
    }
    found.into_values().collect()
}

struct WriteIndex<'a> {
    history: &'a History,
    /// For each key, the writer of each value or element.
    writers: SortedMap<Key, SortedMap<u64, OpId>>,
    cutoffs: SortedMap<OpId, u64>,
}

impl<'a> WriteIndex<'a> {
    fn new(history: &'a History, causes: &SortedMap<OpId, UnknownCause>, bound_us: u64) -> Self {
        let mut writers: SortedMap<Key, SortedMap<u64, OpId>> = SortedMap::new();
        for leaf in history.leaves() {
            if let Op::Set(key, value) | Op::Append(key, value) | Op::Cas { key, value, .. } =
                *leaf.op
                && leaf.reply != Some(&Reply::Swapped(false))
            {
                writers.entry(key).or_default().insert(value, leaf.id);
            }
        }
        let cutoffs = causes.iter().filter_map(|(&id, cause)| {
            let returned_at = history.operations().get(id)?.returned_at?;
            let bound_at = match *cause {
                UnknownCause::RepliedUnknown => 0,
                UnknownCause::Disconnected {
                    sent_at,
                    suspended_us,
                } => sent_at + bound_us + suspended_us,
            };
            Some((id, returned_at.max(bound_at)))
        });
        Self {
            history,
            writers,
            cutoffs: cutoffs.collect(),
        }
    }

    /// Whether `other` was sent after the cutoff of `write`.
    fn cutoff_precedes(&self, write: OpId, other: OpId) -> bool {
        let [first, second] = [write, other].map(|id| &self.history.operations()[id]);
        let cutoff = self.cutoffs.get(&write);
        cutoff.is_some_and(|&at| at <= second.invoked_at && first.returned < second.invoked)
    }

    /// Returns the late writes in a list, each paired with a write that it has overtaken.
    fn late_list_writes(&self, key: Key, elements: &[u64]) -> Vec<(OpId, OpId)> {
        let writers = self.writers.get(&key);
        let writer_of = |element| writers?.get(element).copied();
        // Operation IDs are in invocation order.
        let (mut newest, mut late) = (0, Vec::new());
        for write in elements.iter().filter_map(writer_of) {
            if self.cutoff_precedes(write, newest) {
                late.push((write, newest));
            }
            newest = newest.max(write);
        }
        late
    }

    /// Returns the write of `value` and a write that it has overtaken, if the latter was acknowledged before `read` began.
    fn late_value(&self, key: Key, value: u64, read: OpId) -> Option<(OpId, OpId)> {
        let (writers, ops) = (self.writers.get(&key)?, self.history.operations());
        let write = *writers.get(&value)?;
        let is_overtaken = |&&other: &&OpId| {
            self.cutoff_precedes(write, other)
                && matches!(ops[other].outcome, Outcome::Ok(_))
                && ops[other].returned < ops[read].invoked
        };
        Some((write, *writers.values().find(is_overtaken)?))
    }
}
