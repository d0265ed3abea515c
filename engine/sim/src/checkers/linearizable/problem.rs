//! The input of one search: the operations on a group of linked keys, with their time windows.
//!
//! If an operation has an unknown outcome and a read observed its effect, it took effect before that read returned. If no
//! operation can have observed its effect, it is dropped. The remaining operations with unknown outcomes are optional.

use super::super::history::{Key, NEVER, OpId};
use super::accesses::{Action, FastMap, FastSet, KeyAccess, KeyProperties};
use super::cell::{Cell, Observation};

/// An operation with the window in which it must take effect.
pub(super) struct TimedOp {
    pub(super) id: OpId,
    pub(super) accesses: Vec<KeyAccess>,
    pub(super) invoked: u64,
    /// The event number by which the operation had taken effect; [`NEVER`] if it may have had no effect.
    pub(super) deadline: u64,
}

impl TimedOp {
    pub(super) fn is_required(&self) -> bool {
        self.deadline != NEVER
    }

    /// The exact states that the operation requires of its keys before it runs. States that can recur are omitted.
    pub(super) fn observations(&self, keys: &[KeyInfo]) -> impl Iterator<Item = Observation> {
        let accesses = self.accesses.iter().enumerate();
        accesses.filter_map(move |(index, access)| {
            let observation = match access.action {
                Action::Expect(cell) => cell.observation(access.key),
                Action::Length(len) => Observation::of_length(access.key, len),
                _ => return None,
            };
            let mut earlier = self.accesses[..index].iter();
            let may_recur = keys[access.key as usize].may_recur(observation);
            (!may_recur && earlier.all(|other| other.key != access.key)).then_some(observation)
        })
    }
}

/// A key, and the properties of its history that the search relies on.
#[derive(Clone, Copy)]
pub(super) struct KeyInfo {
    pub(super) key: Key,
    has_unique_values: bool,
    may_be_deleted: bool,
}

impl KeyInfo {
    /// Whether the key can return to this state after it has changed.
    pub(super) fn may_recur(&self, observation: Observation) -> bool {
        !self.has_unique_values || (self.may_be_deleted && observation.is_absence())
    }
}

/// A group of keys and all operations on them, in invocation order.
pub(super) struct Problem {
    pub(super) keys: Vec<KeyInfo>,
    pub(super) ops: Vec<TimedOp>,
}

impl Problem {
    /// Builds the problem for `keys`, which are indexes into `slot`. `ops` must access no other keys.
    pub(super) fn new(slot: &[KeyProperties<'_>], keys: &[u32], ops: Vec<TimedOp>) -> Self {
        let key_info = |&key: &u32| {
            let properties = &slot[key as usize];
            KeyInfo {
                key: properties.key,
                has_unique_values: properties.has_unique_values,
                may_be_deleted: properties.may_be_deleted,
            }
        };
        let indexes = (0..).zip(keys).map(|(index, &key)| (key, index));
        let indexes: FastMap<u32, u32> = indexes.collect();
        let mut problem = Self {
            ops,
            keys: keys.iter().map(key_info).collect(),
        };
        for access in problem.ops.iter_mut().flat_map(|op| &mut op.accesses) {
            access.key = indexes[&access.key];
        }
        problem.narrow_windows();
        problem.merge_unobserved_values();
        problem.drop_unobserved_writes();
        problem
    }

    /// Tightens deadlines: a value was written before any operation that read it returned.
    fn narrow_windows(&mut self) {
        let mut read_deadlines: FastMap<Observation, u64> = FastMap::default();
        let record_reads = |op: &TimedOp, deadlines: &mut FastMap<Observation, u64>| {
            for observation in op.observations(&self.keys) {
                let earliest = deadlines.entry(observation).or_insert(NEVER);
                *earliest = op.deadline.min(*earliest);
            }
        };
        for op in self.ops.iter().filter(|op| op.is_required()) {
            record_reads(op, &mut read_deadlines);
        }
        // Each round propagates deadlines along chains of dependent writes. Stopping early is safe: they just stay looser.
        for _ in 0..8 {
            let mut narrowed = false;
            for op in self.ops.iter_mut().rev() {
                let reads = op.accesses.iter().filter_map(|access| match access.action {
                    Action::Put(cell) => read_deadlines.get(&cell.observation(access.key)).copied(),
                    _ => None,
                });
                let deadline = reads.min().unwrap_or(NEVER);
                if op.invoked < deadline && deadline < op.deadline {
                    op.deadline = deadline;
                    narrowed = true;
                    record_reads(op, &mut read_deadlines);
                }
            }
            if !narrowed {
                break;
            }
        }
    }

    /// Replaces all register values that no operation refers to with `Cell::Unobserved`, because they are interchangeable.
    fn merge_unobserved_values(&mut self) {
        let mut referenced = FastSet::default();
        for access in self.ops.iter().flat_map(|op| &op.accesses) {
            if let Action::Expect(cell) | Action::ExpectNot(cell) | Action::PutIf(cell, _) =
                access.action
            {
                referenced.insert((access.key, cell));
            }
        }
        for access in self.ops.iter_mut().flat_map(|op| &mut op.accesses) {
            if let Action::Put(cell @ Cell::Register(_)) = &mut access.action
                && !referenced.contains(&(access.key, *cell))
            {
                *cell = Cell::Unobserved;
            }
        }
    }

    /// Drops optional writes that no operation read, unless an operation requires their key to exist or to differ from some
    /// value.
    fn drop_unobserved_writes(&mut self) {
        let mut sensitive_keys = FastSet::default();
        for access in self.ops.iter().flat_map(|op| &op.accesses) {
            if let Action::ExpectNot(_) | Action::Present | Action::PutIf(..) = access.action {
                sensitive_keys.insert(access.key);
            }
        }
        let is_irrelevant = |access: &KeyAccess| match access.action {
            Action::Put(Cell::Unobserved) => !sensitive_keys.contains(&access.key),
            action => !action.writes(),
        };
        self.ops
            .retain(|op| op.is_required() || !op.accesses.iter().all(is_irrelevant));
    }

    /// Assigns each operation a class number. Operations with identical accesses share a class.
    pub(super) fn classes(&self) -> Vec<u32> {
        let mut classes: FastMap<&[KeyAccess], u32> = FastMap::default();
        let ops = self.ops.iter();
        ops.map(|op| {
            let next = classes.len() as u32;
            *classes.entry(&op.accesses).or_insert(next)
        })
        .collect()
    }
}
