//! Checks that the operations on each slot are linearizable: each appears to take effect atomically between its invocation
//! and its return.
//!
//! Each slot is partitioned into groups of keys that transactions or scans link. Each key is first checked by itself, which
//! is fast and gives the clearest explanation, and then each group as a whole. Keys that are ever written with a TTL are
//! left to [`expiry`](super::expiry).

mod accesses;
mod cell;
mod links;
mod problem;
mod search;
#[cfg(test)]
mod tests;
mod union_find;

use std::fmt::{self, Write as _};

use super::history::{History, Key, OpId, Operation};
use accesses::{Action, KeyAccess, Slot, by_slot};
use problem::{Problem, TimedOp};
use search::{Blocker, DeadEnd, Search, SearchResult};
use trilith_store::sorted::SortedMap;
use union_find::UnionFind;

/// The result of a linearizability check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operations of every slot have a linearization.
    Linearizable,
    /// The first violation found.
    Violation(Box<Violation>),
    /// A search exceeded its budget, and the other searches found no violation.
    Undecided,
}

/// A set of operations that has no linearization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The hash slot of the keys.
    pub slot: u16,
    /// The keys that were checked together.
    pub keys: Vec<Key>,
    /// The length of the longest prefix that could be linearized.
    pub linearized: usize,
    /// The last operations of that prefix.
    pub prefix_tail: Vec<OpId>,
    /// The candidates for the next position, none of which can be linearized there. The first has the earliest deadline:
    /// its own return, or that of an operation that observed it.
    pub blocked: Vec<OpId>,
    text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Checks every slot. Each search may make `budget` choices; a million take a few seconds.
pub fn check(history: &History, budget: u64) -> Verdict {
    let mut verdict = Verdict::Linearizable;
    for (slot, ops) in by_slot(history) {
        match check_slot(history, slot, &ops, budget) {
            Verdict::Linearizable => {}
            Verdict::Undecided => verdict = Verdict::Undecided,
            violation @ Verdict::Violation(_) => return violation,
        }
    }
    verdict
}

fn check_slot(history: &History, number: u16, ops: &[(OpId, &Operation)], budget: u64) -> Verdict {
    let slot = Slot::from_ops(ops);
    let mut timed = Vec::with_capacity(ops.len());
    let mut linked = UnionFind::new(slot.keys.len());
    for &(id, op) in ops {
        let accesses = slot.compile(&op.op, op.reply());
        for pair in accesses.windows(2) {
            linked.join(pair[0].key as usize, pair[1].key as usize);
        }
        timed.push(TimedOp {
            id,
            accesses,
            invoked: op.invoked,
            deadline: op.effective_by(),
        });
    }
    let mut groups: SortedMap<usize, (Vec<u32>, Vec<TimedOp>)> = SortedMap::new();
    for key in 0..slot.keys.len() {
        let group = groups.entry(linked.root(key)).or_default();
        group.0.push(key as u32);
    }
    for op in timed {
        if let Some(access) = op.accesses.first()
            && let Some(group) = groups.get_mut(&linked.root(access.key as usize))
        {
            group.1.push(op);
        }
    }
    let mut verdict = Verdict::Linearizable;
    for (keys, ops) in groups.into_values() {
        let mut parts = Vec::new();
        if keys.len() > 1 {
            parts = split_by_key(slot.keys.len(), &keys, &ops);
        }
        parts.push((keys, ops));
        for (keys, ops) in parts {
            let problem = Problem::new(&slot.keys, &keys, ops);
            match Search::new(&problem).run(budget) {
                SearchResult::Linearizable => {}
                SearchResult::BudgetExhausted => verdict = Verdict::Undecided,
                SearchResult::NotLinearizable(dead_end) => {
                    let violation = explain(history, number, &problem, &dead_end);
                    return Verdict::Violation(Box::new(violation));
                }
            }
        }
    }
    verdict
}

/// Projects the operations onto each individual key.
fn split_by_key(key_count: usize, keys: &[u32], ops: &[TimedOp]) -> Vec<(Vec<u32>, Vec<TimedOp>)> {
    let mut per_key: Vec<Vec<TimedOp>> = (0..key_count).map(|_| Vec::new()).collect();
    for op in ops {
        for (index, access) in op.accesses.iter().enumerate() {
            let has_same_key = |other: &KeyAccess| other.key == access.key;
            let (earlier, rest) = op.accesses.split_at(index);
            if !earlier.iter().any(has_same_key) {
                let accesses = rest.iter().copied().filter(has_same_key).collect();
                per_key[access.key as usize].push(TimedOp { accesses, ..*op });
            }
        }
    }
    let take_part = |&key: &u32| (vec![key], std::mem::take(&mut per_key[key as usize]));
    keys.iter().map(take_part).collect()
}

fn explain(history: &History, slot: u16, problem: &Problem, dead_end: &DeadEnd) -> Violation {
    let id = |op: u32| problem.ops[op as usize].id;
    let mut violation = Violation {
        slot,
        keys: problem.keys.iter().map(|info| info.key).collect(),
        linearized: dead_end.linearized,
        prefix_tail: dead_end.last.iter().map(|&op| id(op)).collect(),
        blocked: dead_end.blocked.iter().map(|&(op, _)| id(op)).collect(),
        text: String::new(),
    };
    // Writing to a string cannot fail.
    let _ = write_text(&mut violation, history, problem, dead_end);
    violation
}

fn write_text(
    violation: &mut Violation,
    history: &History,
    problem: &Problem,
    dead_end: &DeadEnd,
) -> fmt::Result {
    let id = |op: u32| problem.ops[op as usize].id;
    let key = |key: u32| problem.keys[key as usize].key;
    let text = &mut violation.text;
    writeln!(
        text,
        "slot {}, keys {:?}: not linearizable; {} operations can be ordered, ending with:",
        violation.slot, violation.keys, violation.linearized
    )?;
    for &op in &violation.prefix_tail {
        write_op(text, history, op)?;
    }
    writeln!(text, "none of these operations can come next:")?;
    for (op, blocker) in &dead_end.blocked {
        write_op(text, history, id(*op))?;
        match blocker {
            Blocker::Precondition(access, found) => {
                write!(text, "    key {} holds {found}; ", key(access.key))?;
                match access.action {
                    Action::Expect(cell) => writeln!(text, "the client observed {cell}")?,
                    Action::ExpectNot(_) => {
                        writeln!(text, "the client observed a different value")?
                    }
                    Action::Present => writeln!(text, "the client observed that it exists")?,
                    Action::Length(len) => {
                        writeln!(text, "the operation appended to a list of length {len}")?
                    }
                    Action::AtLeast(len) => {
                        writeln!(text, "the operation needs a list of length {len} or more")?
                    }
                    _ => writeln!(text, "no value can explain the reply")?,
                }
            }
            Blocker::OverwritesUnread(overwritten, cell, reader) => {
                let key = key(*overwritten);
                writeln!(
                    text,
                    "    key {key} holds {cell}, which must still be observed by:"
                )?;
                if let Some(reader) = reader {
                    write_op(text, history, id(*reader))?;
                }
            }
        }
    }
    Ok(())
}

fn write_op(text: &mut String, history: &History, id: OpId) -> fmt::Result {
    let Some(op) = history.operations().get(id) else {
        return Ok(());
    };
    let (client, from) = (op.client, op.invoked_at);
    write!(text, "  #{id} client {client} {from}..")?;
    if let Some(to) = op.returned_at {
        write!(text, "{to}")?;
    }
    writeln!(text, " us: {:?} -> {:?}", op.op, op.outcome)
}
