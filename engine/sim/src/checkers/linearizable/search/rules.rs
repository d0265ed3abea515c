//! The steps that the search takes without a choice, and those that it need not try.
//!
//! No rule can miss an order: each says why, if the operations placed so far begin some order of all required
//! ones, they still do with what the rule takes, or with something that it leaves to be tried.

use super::super::cell::Cell;
use super::super::steps::{Action, Step};
use super::{Search, Touch};

impl Search<'_> {
    /// Whether `op` writes nothing. Where the state allows it, it is taken at once: it changes nothing for others.
    pub(super) fn only_reads(&self, op: u32) -> bool {
        let touches = &self.touches[op as usize];
        touches.iter().all(|touch| touch.writer.is_none())
    }

    /// Whether `op`, just applied, can always go first.
    ///
    /// No other operation writes its keys before it: none was called in time, or `op` has to see what the key
    /// holds now, which never comes back. Nor does one that may go before it depend on what it overwrites. So
    /// in any order `op` can be moved to the front.
    pub(super) fn is_forced(&self, op: u32, start: usize) -> bool {
        let deadline = self.problem.ops[op as usize].deadline;
        let is_next = |touch: &Touch| {
            let Some(node) = touch.writer else {
                return true;
            };
            let next = self.writers.next(node);
            let alone = self.writers.next(touch.key) == node
                && (next == touch.key || {
                    let other = self.writer_ops[next as usize];
                    self.problem.ops[other as usize].invoked > deadline
                });
            touch.sight.is_some() || alone
        };
        self.touches[op as usize].iter().all(is_next)
            && self.hidden_by(op, start).is_none()
            && !self.disturbs(op, start)
    }

    /// Whether an operation called before `op` returned depends on what `op`, just applied, has overwritten.
    fn disturbs(&self, op: u32, start: usize) -> bool {
        let ops = &self.problem.ops;
        let overwritten = &self.undo[start..];
        let depends = |step: &Step| {
            overwritten.iter().any(|&(key, before)| {
                let after = self.state[key as usize];
                step.key == key
                    && (matches!(step.action, Action::PutIf(..))
                        || step.action.allows(before) && !step.action.allows(after))
            })
        };
        let mut node = self.events.next(0);
        while node != 0 {
            let other = (node - 1) / 2;
            if ops[other as usize].invoked > ops[op as usize].deadline {
                return false;
            }
            if other != op && ops[other as usize].steps.iter().any(depends) {
                return true;
            }
            node = self.events.next(node);
        }
        false
    }

    /// What `op`, just applied, has overwritten before a required operation has seen it, if it never comes back:
    /// then no order begins so.
    pub(super) fn hidden_by(&self, op: u32, start: usize) -> Option<(u32, Cell)> {
        let is_hidden = |&(key, cell): &(u32, Cell)| {
            let Some(&sight) = self.sights.get(&cell.sight(key)) else {
                return false;
            };
            let touches = &self.touches[op as usize];
            let own = self.problem.ops[op as usize].required()
                && touches.iter().any(|touch| touch.sight == Some(sight));
            self.waiting[sight as usize] > u32::from(own)
        };
        self.undo[start..].iter().copied().find(is_hidden)
    }

    /// The candidates that share keys with `urgent`, directly or through other candidates. The first of them in
    /// any order can go before all others, with which it has nothing to do.
    pub(super) fn related(&self, urgent: u32) -> Vec<u32> {
        let mut keys = vec![false; self.state.len()];
        let mut related = vec![urgent];
        let mut rest: Vec<u32> = self.candidates.clone();
        rest.retain(|&op| op != urgent);
        let mut done = 0;
        while let Some(&op) = related.get(done) {
            done += 1;
            for touch in &self.touches[op as usize] {
                keys[touch.key as usize] = true;
            }
            let touches = |op: u32| &self.touches[op as usize];
            let joins = |op: &mut u32| touches(*op).iter().any(|touch| keys[touch.key as usize]);
            related.extend(rest.extract_if(.., joins));
        }
        related
    }

    /// Whether `op`, one of the `related` candidates, may have to be the next.
    pub(super) fn is_worth_trying(&self, op: u32, related: &[u32]) -> bool {
        !self.only_reads(op)
            && self.is_first_of_its_kind(op, related)
            && (self.problem.ops[op as usize].required() || self.is_needed(op, related))
    }

    /// Whether no other candidate does the same and has to return earlier. Two such can change places in any
    /// order that has the later one first.
    fn is_first_of_its_kind(&self, op: u32, related: &[u32]) -> bool {
        let rank = |op: u32| (self.problem.ops[op as usize].deadline, op);
        let kind = |op: u32| self.kinds[op as usize];
        let goes_first = |&other: &u32| kind(other) == kind(op) && rank(other) < rank(op);
        !related.iter().any(goes_first)
    }

    /// Whether another candidate may depend on `op`, which need not happen: else it is put off, or left out.
    ///
    /// Of all orders take one with the fewest optional operations, each as late as can be, and let `op` be the next in
    /// it. The others up to the one that has to return first are candidates. If the state allows those on the keys of
    /// `op` as it is, they can go before `op`, so it would have been later; or they overwrite its only key unseen, so
    /// it would have been left out.
    fn is_needed(&self, op: u32, related: &[u32]) -> bool {
        let ops = &self.problem.ops;
        let steps = &ops[op as usize].steps;
        if steps.iter().any(|step| step.action.is_relative()) {
            return true;
        }
        let has_one_key = self.touches[op as usize].len() == 1;
        let depends = |other: &Step| {
            let cell = self.state[other.key as usize];
            let is_free = other.action.allows(cell)
                && !other.action.is_relative()
                && (has_one_key || !other.action.writes());
            !is_free && steps.iter().any(|step| step.key == other.key)
        };
        let others = related.iter().filter(|&&other| other != op);
        others
            .flat_map(|&other| &ops[other as usize].steps)
            .any(depends)
    }
}
