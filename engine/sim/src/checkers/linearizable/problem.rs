//! One search problem: operations on linked keys, with their windows in time.
//!
//! An operation of unknown outcome whose effect was read did take effect, before that read returned;
//! one whose effect no operation can have read is left out. The remaining ones may have happened or
//! not.

use super::super::history::{Key, NEVER, OpId};
use super::cell::{Cell, Sight};
use super::steps::{Action, KeyFacts, Map, Set, Step};

/// An operation with the window in which it must take effect.
pub(super) struct Timed {
    pub(super) id: OpId,
    pub(super) steps: Vec<Step>,
    pub(super) invoked: u64,
    /// The event by which it took effect; [`NEVER`] if it need not.
    pub(super) deadline: u64,
}

impl Timed {
    pub(super) fn required(&self) -> bool {
        self.deadline != NEVER
    }

    /// What each key must hold before the operation, where that is known exactly.
    pub(super) fn sights<'a>(&'a self, keys: &'a [KeyTraits]) -> impl Iterator<Item = Sight> + 'a {
        let first = |place: usize, step: &Step| {
            !self.steps[..place]
                .iter()
                .any(|earlier| earlier.key == step.key)
        };
        self.steps
            .iter()
            .enumerate()
            .filter_map(move |(place, step)| {
                let sight = match step.action {
                    Action::Expect(cell) => cell.sight(step.key),
                    Action::Length(len) => Sight::of_length(step.key, len),
                    _ => return None,
                };
                (!keys[step.key as usize].recurs(sight) && first(place, step)).then_some(sight)
            })
    }
}

/// A key, and what the search may assume of it.
#[derive(Clone, Copy)]
pub(super) struct KeyTraits {
    pub(super) key: Key,
    unique: bool,
    removed: bool,
}

impl KeyTraits {
    /// Whether the key may come to hold this again after it has held something else.
    pub(super) fn recurs(&self, sight: Sight) -> bool {
        !self.unique || (self.removed && sight.is_absence())
    }
}

/// Keys and all operations on them, in the order of their calls.
pub(super) struct Problem {
    pub(super) keys: Vec<KeyTraits>,
    pub(super) ops: Vec<Timed>,
}

impl Problem {
    /// The operations `ops` on `keys`, given by their places in the slot, and on no others.
    pub(super) fn new(slot: &[KeyFacts<'_>], keys: &[u32], ops: Vec<Timed>) -> Self {
        let traits = |&key: &u32| {
            let facts = &slot[key as usize];
            KeyTraits {
                key: facts.key,
                unique: facts.unique,
                removed: facts.removed,
            }
        };
        let places = (0..).zip(keys).map(|(place, &key)| (key, place));
        let places: Map<u32, u32> = places.collect();
        let mut problem = Self {
            ops,
            keys: keys.iter().map(traits).collect(),
        };
        for step in problem.ops.iter_mut().flat_map(|op| &mut op.steps) {
            step.key = places[&step.key];
        }
        problem.narrow_windows();
        problem.blur_the_unseen();
        problem.drop_the_unseen();
        problem
    }

    /// Moves deadlines forward: a value was written before any operation that read it returned.
    fn narrow_windows(&mut self) {
        let mut seen_by: Map<Sight, u64> = Map::default();
        let note = |op: &Timed, keys: &[KeyTraits], seen_by: &mut Map<Sight, u64>| {
            for sight in op.sights(keys) {
                let by = seen_by.entry(sight).or_insert(NEVER);
                *by = op.deadline.min(*by);
            }
        };
        for op in self.ops.iter().filter(|op| op.required()) {
            note(op, &self.keys, &mut seen_by);
        }
        // Each round follows chains of writes that saw each other; more rounds only narrow more.
        for _ in 0..8 {
            let mut narrowed = false;
            for op in self.ops.iter_mut().rev() {
                let by = op.steps.iter().filter_map(|step| match step.action {
                    Action::Put(cell) => seen_by.get(&cell.sight(step.key)).copied(),
                    _ => None,
                });
                let Some(by) = by.min().filter(|&by| by < op.deadline && by > op.invoked) else {
                    continue;
                };
                op.deadline = by;
                narrowed = true;
                note(op, &self.keys, &mut seen_by);
            }
            if !narrowed {
                break;
            }
        }
    }

    /// Merges values that no operation names: which operation wrote them makes no difference.
    fn blur_the_unseen(&mut self) {
        let mut named = Set::default();
        for step in self.ops.iter().flat_map(|op| &op.steps) {
            if let Action::Expect(cell) | Action::Differ(cell) | Action::PutIf(cell, _) =
                step.action
            {
                named.insert((step.key, cell));
            }
        }
        for step in self.ops.iter_mut().flat_map(|op| &mut op.steps) {
            if let Action::Put(cell @ Cell::Register(_)) = &mut step.action
                && !named.contains(&(step.key, *cell))
            {
                *cell = Cell::Unseen;
            }
        }
    }

    /// Drops optional writes that no operation read, unless an operation depends on the absence of a
    /// value.
    fn drop_the_unseen(&mut self) {
        let mut doubted = Set::default();
        for step in self.ops.iter().flat_map(|op| &op.steps) {
            if let Action::Differ(_) | Action::Present | Action::PutIf(..) = step.action {
                doubted.insert(step.key);
            }
        }
        let is_idle = |step: &Step| match step.action {
            Action::Put(Cell::Unseen) => !doubted.contains(&step.key),
            action => !action.writes(),
        };
        self.ops
            .retain(|op| op.required() || !op.steps.iter().all(is_idle));
    }

    /// A number for each operation, equal for operations with equal steps.
    pub(super) fn kinds(&self) -> Vec<u32> {
        let mut kinds: Map<&[Step], u32> = Map::default();
        let ops = self.ops.iter();
        ops.map(|op| {
            let next = kinds.len() as u32;
            *kinds.entry(&op.steps).or_insert(next)
        })
        .collect()
    }
}
