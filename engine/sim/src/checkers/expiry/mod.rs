//! Checks keys with a TTL: an expired key never reappears, and keys expire close to their deadline.
//!
//! Only keys that are ever written with a TTL are checked, and only against reads outside transactions. That an expired key
//! stays absent follows from the order of operations alone. The expiry time depends on the cluster's clocks, which may be
//! skewed and stepped, so the caller supplies the tolerance and the clock steps.

mod clock;
#[cfg(test)]
mod tests;

pub use clock::{Clock, ClockStep};

use super::history::{History, Key, NEVER, Op, OpId, Reply, Ttl, Value, prefix_max};
use trilith_store::sorted::{SortedMap, sort_cold};

/// A violation of TTL semantics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiryViolation {
    /// A read found the key absent and a later read found it present, although no write can have happened in between.
    Resurrected {
        /// The key that reappeared.
        key: Key,
        /// The read that found the key absent.
        absent_read: OpId,
        /// The later read that found the key present.
        present_read: OpId,
    },
    /// A read returned a value long past its deadline.
    ExpiredLate {
        /// The key that should have expired.
        key: Key,
        /// The write that set the value and its TTL.
        write: OpId,
        /// The read that returned the expired value.
        present_read: OpId,
    },
    /// A read found the key absent long before its deadline.
    ExpiredEarly {
        /// The key that expired early.
        key: Key,
        /// The write whose value should have been returned.
        write: OpId,
        /// The read that found the key absent.
        absent_read: OpId,
    },
}

struct Write {
    op: OpId,
    /// `None` for a deletion.
    value: Option<u64>,
    invoked: u64,
    /// The event number by which the write had taken effect; [`NEVER`] if its outcome is unknown and no read observed it.
    effective_by: u64,
    /// `None` if the value does not expire.
    ttl_us: Option<u64>,
}

#[derive(Clone, Copy)]
enum Observation {
    Absent,
    Present(Option<u64>),
}

#[derive(Default)]
struct KeyHistory {
    has_ttl: bool,
    writes: Vec<Write>,
    reads: Vec<(OpId, Observation)>,
}

/// Returns the TTL violations. With a tolerance of `u64::MAX`, only [`ExpiryViolation::Resurrected`] is checked.
pub fn check(history: &History, clock: Clock<'_>) -> Vec<ExpiryViolation> {
    let mut violations = Vec::new();
    for (key, mut key_history) in group_by_key(history) {
        if key_history.has_ttl {
            key_history.bound_writes_by_reads(history);
            key_history.find_resurrections(history, key, &mut violations);
            key_history.find_mistimed(history, key, clock, &mut violations);
        }
    }
    violations
}

fn group_by_key(history: &History) -> SortedMap<Key, KeyHistory> {
    let mut histories: SortedMap<Key, KeyHistory> = SortedMap::new();
    for leaf in history.leaves() {
        let op = &history.operations()[leaf.id];
        let mut write = |key: &Key, value, ttl_us| {
            histories.entry(*key).or_default().writes.push(Write {
                op: leaf.id,
                value,
                invoked: op.invoked,
                effective_by: op.effective_by(),
                ttl_us,
            });
        };
        let (key, observation) = match (leaf.op, leaf.reply) {
            (Op::SetWithTtl { key, value, ttl_ms }, _) => {
                write(key, Some(*value), Some(ttl_ms.saturating_mul(1000)));
                histories.entry(*key).or_default().has_ttl = true;
                continue;
            }
            (Op::Cas { .. }, Some(Reply::Swapped(false))) => continue,
            (Op::Set(key, value) | Op::Cas { key, value, .. }, _) => {
                write(key, Some(*value), None);
                continue;
            }
            (Op::Delete(key), Some(Reply::Existed(false))) => (key, Observation::Absent),
            (Op::Delete(key), _) => {
                write(key, None, None);
                continue;
            }
            (Op::Get(key), Some(Reply::Value(None))) => (key, Observation::Absent),
            (Op::Get(key), Some(Reply::Value(Some(Value::Register(value))))) => {
                (key, Observation::Present(Some(*value)))
            }
            (Op::Ttl(key), Some(Reply::Ttl(Ttl::Missing))) => (key, Observation::Absent),
            (Op::Ttl(key), Some(Reply::Ttl(_))) => (key, Observation::Present(None)),
            _ => continue,
        };
        // Reads inside a transaction are not checked, because they also see its own earlier writes.
        if !matches!(op.op, Op::Multi(_) | Op::Exec { .. }) {
            let reads = &mut histories.entry(*key).or_default().reads;
            reads.push((leaf.id, observation));
        }
    }
    histories
}

impl KeyHistory {
    /// Tightens `effective_by`: a write that a read observed took effect before that read returned, even if its outcome is
    /// unknown.
    fn bound_writes_by_reads(&mut self, history: &History) {
        let mut writers: SortedMap<u64, usize> = SortedMap::new();
        for value in self.writes.iter().filter_map(|write| write.value) {
            *writers.entry(value).or_default() += 1;
        }
        let mut first_read: SortedMap<u64, u64> = SortedMap::new();
        for &(id, observation) in &self.reads {
            if let Observation::Present(Some(value)) = observation
                && writers.get(&value) == Some(&1)
            {
                let earliest = first_read.entry(value).or_insert(NEVER);
                *earliest = history.operations()[id].returned.min(*earliest);
            }
        }
        for write in &mut self.writes {
            if let Some(&read) = write.value.and_then(|value| first_read.get(&value)) {
                write.effective_by = write.effective_by.min(read);
            }
        }
    }

    fn find_resurrections(&self, history: &History, key: Key, found: &mut Vec<ExpiryViolation>) {
        let ops = history.operations();
        // The reads that found the key absent, sorted by return event, each with the latest invocation among them so far.
        let mut absent_reads: Vec<(u64, u64, OpId)> = Vec::new();
        for &(id, observation) in &self.reads {
            if matches!(observation, Observation::Absent) {
                absent_reads.push((ops[id].returned, ops[id].invoked, id));
            }
        }
        sort_cold(&mut absent_reads, Ord::cmp);
        prefix_max(&mut absent_reads);
        for &(present_read, observation) in &self.reads {
            let Observation::Present(value) = observation else {
                continue;
            };
            let read = &ops[present_read];
            let before = absent_reads.partition_point(|&(returned, ..)| returned < read.invoked);
            let Some(&(_, absent_invoked, absent_read)) = absent_reads[..before].last() else {
                continue;
            };
            let may_be_source = |write: &&Write| {
                let same = value.is_none_or(|value| write.value == Some(value));
                same && write.value.is_some() && write.invoked < read.returned
            };
            let writers = self.writes.iter().filter(may_be_source);
            let written_by = writers.map(|write| write.effective_by).max();
            if written_by.is_some_and(|written_by| written_by < absent_invoked) {
                found.push(ExpiryViolation::Resurrected {
                    key,
                    absent_read,
                    present_read,
                });
            }
        }
    }

    fn find_mistimed(
        &self,
        history: &History,
        key: Key,
        clock: Clock<'_>,
        found: &mut Vec<ExpiryViolation>,
    ) {
        let ops = history.operations();
        for &(id, observation) in &self.reads {
            let read = &ops[id];
            match observation {
                Observation::Present(None) => {}
                Observation::Present(Some(value)) => {
                    // Every write of the value must have returned, and its TTL must have elapsed.
                    let has_value = |write: &&Write| write.value == Some(value);
                    let mut writers = self.writes.iter().filter(has_value);
                    let has_expired = |write: &Write| {
                        let end = ops[write.op].reply().and(ops[write.op].returned_at);
                        end.zip(write.ttl_us).is_some_and(|(end, ttl_us)| {
                            let (_, written) = clock.reading_range(ops[write.op].invoked_at, end);
                            let until = read.returned_at.unwrap_or(u64::MAX);
                            let (now, _) = clock.reading_range(read.invoked_at, until);
                            clock.is_later(now, written + i128::from(ttl_us))
                        })
                    };
                    if let Some(first) = writers.next()
                        && has_expired(first)
                        && writers.all(has_expired)
                    {
                        let (write, present_read) = (first.op, id);
                        found.push(ExpiryViolation::ExpiredLate {
                            key,
                            write,
                            present_read,
                        });
                    }
                }
                Observation::Absent => {
                    let absent_read = id;
                    if let Some(write) = self.unexpired_write(history, absent_read, clock) {
                        found.push(ExpiryViolation::ExpiredEarly {
                            key,
                            write,
                            absent_read,
                        });
                    }
                }
            }
        }
    }

    /// Returns an unexpired write whose value `read` should have returned, although it found the key absent.
    fn unexpired_write(&self, history: &History, read: OpId, clock: Clock<'_>) -> Option<OpId> {
        let ops = history.operations();
        let read = &ops[read];
        let is_complete = |write: &&Write| write.effective_by < read.invoked;
        let completed = self.writes.iter().filter(is_complete);
        // Only the last write that completed before the read is checked, and only if no other write can have replaced it.
        let last = completed.max_by_key(|write| write.invoked)?;
        let replaced = self.writes.iter().any(|write| {
            write.op != last.op
                && write.effective_by > last.invoked
                && write.invoked < read.returned
        });
        // Consider the whole interval from the write to the read, because a key that expired at any moment stays absent.
        let began = ops[last.op].invoked_at;
        let (written, _) = clock.reading_range(began, ops[last.op].returned_at.unwrap_or(u64::MAX));
        let (_, latest) = clock.reading_range(began, read.returned_at?);
        let ttl_us = last.ttl_us.unwrap_or(u64::MAX);
        let is_unexpired =
            clock.tolerance_us != u64::MAX && clock.is_later(written + i128::from(ttl_us), latest);
        (last.value.is_some() && !replaced && is_unexpired).then_some(last.op)
    }
}
