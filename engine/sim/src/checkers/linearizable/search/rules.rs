//! Pruning rules: the operations that the search linearizes without branching, and those that it need not try.
//!
//! No rule can miss a linearization. Each rule's comment shows that, if the current prefix can be extended to all required
//! operations, it still can with the operation that the rule picks, or with one that the rule does not prune.

use super::super::accesses::{Action, KeyAccess};
use super::super::cell::Cell;
use super::{KeyUse, Search};

impl Search<'_> {
    /// Whether `op` writes nothing. Then it affects no other operation, and is linearized as soon as the state allows.
    pub(super) fn is_read_only(&self, op: u32) -> bool {
        let key_uses = &self.key_uses[op as usize];
        key_uses.iter().all(|key_use| key_use.writer.is_none())
    }

    /// Whether `op`, which has just been applied, can safely be linearized next.
    ///
    /// That holds if no other operation can write its keys first: either none was invoked in time, or `op` must observe the
    /// key's current value, which cannot recur. In addition, no possible predecessor may depend on a value that `op`
    /// overwrites. Then `op` can be moved to the front of any linearization.
    pub(super) fn is_forced(&self, op: u32, start: usize) -> bool {
        let deadline = self.problem.ops[op as usize].deadline;
        let is_next = |key_use: &KeyUse| {
            let Some(item) = key_use.writer else {
                return true;
            };
            let next = self.writers.next(item);
            let is_only_writer = self.writers.next(key_use.key) == item
                && (next == key_use.key || {
                    let other = self.writer_ops[next as usize];
                    self.problem.ops[other as usize].invoked > deadline
                });
            key_use.observation.is_some() || is_only_writer
        };
        self.key_uses[op as usize].iter().all(is_next)
            && self.overwritten_unread(op, start).is_none()
            && !self.conflicts_with_concurrent(op, start)
    }

    /// Whether an operation invoked before `op` returned depends on a value that the just applied `op` has overwritten.
    fn conflicts_with_concurrent(&self, op: u32, start: usize) -> bool {
        let ops = &self.problem.ops;
        let overwritten = &self.undo[start..];
        let depends = |access: &KeyAccess| {
            overwritten.iter().any(|&(key, before)| {
                let after = self.state[key as usize];
                access.key == key
                    && (matches!(access.action, Action::PutIf(..))
                        || access.action.allows(before) && !access.action.allows(after))
            })
        };
        let mut item = self.events.next(0);
        while item != 0 {
            let other = (item - 1) / 2;
            if ops[other as usize].invoked > ops[op as usize].deadline {
                return false;
            }
            if other != op && ops[other as usize].accesses.iter().any(depends) {
                return true;
            }
            item = self.events.next(item);
        }
        false
    }

    /// Returns a non-recurring value that the just applied `op` has overwritten although a required operation has yet to
    /// observe it. If there is one, `op` cannot be next in any linearization.
    pub(super) fn overwritten_unread(&self, op: u32, start: usize) -> Option<(u32, Cell)> {
        let is_unread = |&(key, cell): &(u32, Cell)| {
            let Some(&observation) = self.observation_ids.get(&cell.observation(key)) else {
                return false;
            };
            let is_own_read = self.must_observe(op, Some(observation));
            self.pending_readers[observation as usize] > u32::from(is_own_read)
        };
        self.undo[start..].iter().copied().find(is_unread)
    }

    /// Returns the candidates that share keys with the operation `urgent`, directly or transitively. They are independent of
    /// all other candidates, so the first of them in any linearization can be moved to the front.
    pub(super) fn related_candidates(&self, urgent: u32) -> Vec<u32> {
        let mut keys = vec![false; self.state.len()];
        let mut related = vec![urgent];
        let mut rest: Vec<u32> = self.candidates.clone();
        rest.retain(|&op| op != urgent);
        let mut done = 0;
        while let Some(&op) = related.get(done) {
            done += 1;
            for key_use in &self.key_uses[op as usize] {
                keys[key_use.key as usize] = true;
            }
            let shares_key = |op: &mut u32| {
                let mut uses = self.key_uses[*op as usize].iter();
                uses.any(|key_use| keys[key_use.key as usize])
            };
            related.extend(rest.extract_if(.., shares_key));
        }
        related
    }

    /// Whether the search must try `op`, one of the `related` candidates, as the next operation.
    pub(super) fn is_worth_trying(&self, op: u32, related: &[u32]) -> bool {
        !self.is_read_only(op)
            && self.is_first_in_class(op, related)
            && (self.problem.ops[op as usize].is_required() || self.is_needed(op, related))
    }

    /// Whether `op` has the earliest deadline among the candidates of its class. A linearization that puts a later one
    /// first stays valid if the two are swapped.
    fn is_first_in_class(&self, op: u32, related: &[u32]) -> bool {
        let rank = |op: u32| (self.problem.ops[op as usize].deadline, op);
        let class = |op: u32| self.classes[op as usize];
        let goes_first = |&other: &u32| class(other) == class(op) && rank(other) < rank(op);
        !related.iter().any(goes_first)
    }

    /// Whether another candidate may depend on the optional operation `op`. If not, `op` is postponed or omitted.
    ///
    /// Proof: take a linearization with the fewest optional operations, each as late as possible, and suppose that `op` is
    /// next. All operations up to the one with the earliest deadline are candidates. If the current state allows those that
    /// access the keys of `op`, then either they can precede `op`, which would then be later, or they overwrite its only
    /// key unobserved, and `op` would be omitted.
    fn is_needed(&self, op: u32, related: &[u32]) -> bool {
        let ops = &self.problem.ops;
        let accesses = &ops[op as usize].accesses;
        let reads_old_value = |access: &KeyAccess| access.action.is_read_modify_write();
        if accesses.iter().any(reads_old_value) {
            return true;
        }
        let has_one_key = self.key_uses[op as usize].len() == 1;
        let depends = |other: &KeyAccess| {
            let cell = self.state[other.key as usize];
            let is_independent = other.action.allows(cell)
                && !other.action.is_read_modify_write()
                && (has_one_key || !other.action.writes());
            !is_independent && accesses.iter().any(|access| access.key == other.key)
        };
        let others = related.iter().filter(|&&other| other != op);
        let mut accesses = others.flat_map(|&other| &ops[other as usize].accesses);
        accesses.any(depends)
    }
}
