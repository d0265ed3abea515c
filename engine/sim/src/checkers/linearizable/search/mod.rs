//! Wing and Gong's linearizability search with Lowe's improvements: repeatedly linearize an operation that was invoked
//! before the earliest remaining return, memoise visited states, and backtrack at dead ends.
//!
//! The pruning rules are in [`rules`].

mod order;
mod rules;

use super::accesses::{FastMap, FastSet, KeyAccess};
use super::cell::{Cell, Observation};
use super::links::Links;
use super::problem::Problem;
use trilith_store::sorted::sort_cold_by_key;

pub(super) enum SearchResult {
    Linearizable,
    /// No linearization exists. Holds the deepest dead end that the search reached.
    NotLinearizable(DeadEnd),
    BudgetExhausted,
}

/// A state in which no candidate operation can be linearized next.
pub(super) struct DeadEnd {
    /// The number of linearized operations.
    pub(super) linearized: usize,
    /// The last few linearized operations.
    pub(super) last: Vec<u32>,
    /// The candidates, earliest deadline first, each with the reason why it cannot be next.
    pub(super) blocked: Vec<(u32, Blocker)>,
    deadline: u64,
}

pub(super) enum Blocker {
    /// The key's value does not satisfy the access's precondition.
    Precondition(KeyAccess, Cell),
    /// The key's value would be overwritten before a pending reader observes it. The last field is that reader, if known.
    OverwritesUnread(u32, Cell, Option<u32>),
}

/// A summary of one operation's accesses to one key.
struct KeyUse {
    key: u32,
    /// The ID of the observation that the operation requires of the key.
    observation: Option<u32>,
    /// The operation's item in the key's list of writers.
    writer: Option<u32>,
}

struct Frame {
    order_len: usize,
    choices_start: usize,
}

pub(super) struct Search<'a> {
    problem: &'a Problem,
    key_uses: Vec<Vec<KeyUse>>,
    /// Each operation's class. Operations of one class have identical accesses.
    classes: Vec<u32>,
    observation_ids: FastMap<Observation, u32>,
    /// For each observation, the number of required operations that need it and are not yet linearized.
    pending_readers: Vec<u32>,
    state: Vec<Cell>,
    is_linearized: Vec<bool>,
    state_hash: u128,
    /// The key and previous value of each write.
    undo: Vec<(u32, Cell)>,
    /// The linearized operations, each with the length of `undo` before it.
    order: Vec<(u32, usize)>,
    /// Invocations and returns in event order. Item 0 is the list's head, and each operation has two items.
    events: Links,
    /// For each key, a list of its writers that are not yet linearized, in invocation order. The key's index is the head.
    writers: Links,
    writer_ops: Vec<u32>,
    candidates: Vec<u32>,
    frames: Vec<Frame>,
    choices: Vec<u32>,
    visited: FastSet<u128>,
    deepest: Option<DeadEnd>,
}

const fn invoke_item(op: u32) -> u32 {
    1 + 2 * op
}

const fn return_item(op: u32) -> u32 {
    2 + 2 * op
}

impl Search<'_> {
    /// Runs the search, making at most `budget` choices.
    pub(super) fn run(mut self, budget: u64) -> SearchResult {
        for _ in 0..budget {
            let Some(urgent) = self.linearize_forced() else {
                return SearchResult::Linearizable;
            };
            if !self.choose(urgent)
                && !self.backtrack()
                && let Some(dead_end) = self.deepest
            {
                return SearchResult::NotLinearizable(dead_end);
            }
        }
        SearchResult::BudgetExhausted
    }

    /// Linearizes all operations that need no choice, and collects the candidates for the next position. Returns the
    /// candidate with the earliest deadline, or `None` if all required operations are linearized.
    fn linearize_forced(&mut self) -> Option<u32> {
        'again: loop {
            self.candidates.clear();
            let mut previous = 0;
            loop {
                let item = self.events.next(previous);
                if item == 0 {
                    return None;
                }
                let op = (item - 1) / 2;
                if item == return_item(op) {
                    return Some(op);
                }
                if self.problem.ops[op as usize].is_required()
                    && let Ok(start) = self.apply(op)
                {
                    let is_unchanged = self.undo.len() == start;
                    if is_unchanged && self.is_read_only(op) {
                        self.linearize(op, start);
                        continue;
                    }
                    if self.is_forced(op, start) {
                        self.linearize(op, start);
                        continue 'again;
                    }
                    self.roll_back(start);
                }
                self.candidates.push(op);
                previous = item;
            }
        }
    }

    /// Pushes a choice point and linearizes its first choice. Returns false if there is none, or the state was visited
    /// before.
    fn choose(&mut self, urgent: u32) -> bool {
        if !self.visited.insert(self.state_hash) {
            return false;
        }
        let first = self.choices.len();
        let related = self.related_candidates(urgent);
        for &op in &related {
            if self.is_worth_trying(op, &related) && self.find_blocker(op).is_none() {
                self.choices.push(op);
            }
        }
        // Choices are popped from the end, so the earliest deadline is tried first.
        let ops = &self.problem.ops;
        sort_cold_by_key(&mut self.choices[first..], |&op| {
            let op = &ops[op as usize];
            std::cmp::Reverse((op.deadline, op.invoked))
        });
        if self.choices.len() == first {
            self.record_dead_end(urgent);
            return false;
        }
        self.frames.push(Frame {
            order_len: self.order.len(),
            choices_start: first,
        });
        self.take_choice()
    }

    fn take_choice(&mut self) -> bool {
        let Some(op) = self.choices.pop() else {
            return false;
        };
        match self.apply(op) {
            Ok(start) => self.linearize(op, start),
            Err(_) => return false,
        }
        true
    }

    /// Backtracks to the latest choice point with an untried alternative, and tries that alternative.
    fn backtrack(&mut self) -> bool {
        while let Some(frame) = self.frames.last() {
            let (order_len, choices_start) = (frame.order_len, frame.choices_start);
            while self.order.len() > order_len {
                self.undo_last();
            }
            if self.choices.len() > choices_start && self.take_choice() {
                return true;
            }
            self.frames.pop();
        }
        false
    }

    /// Returns the reason why `op` cannot be linearized next, if any.
    fn find_blocker(&mut self, op: u32) -> Option<Blocker> {
        let start = match self.apply(op) {
            Ok(start) => start,
            Err(access) => {
                let cell = self.state[access.key as usize];
                return Some(Blocker::Precondition(access, cell));
            }
        };
        let overwritten = self.overwritten_unread(op, start);
        self.roll_back(start);
        overwritten.map(|(key, cell)| Blocker::OverwritesUnread(key, cell, None))
    }

    fn record_dead_end(&mut self, urgent: u32) {
        let deadline = self.problem.ops[urgent as usize].deadline;
        if matches!(&self.deepest, Some(deepest) if deepest.deadline >= deadline) {
            return;
        }
        let mut blocked = Vec::new();
        for op in self.related_candidates(urgent).into_iter().take(5) {
            if let Some(blocker) = self.find_blocker(op) {
                blocked.push((op, self.with_pending_reader(op, blocker)));
            }
        }
        let last = self.order.iter().rev().take(5).rev();
        self.deepest = Some(DeadEnd {
            linearized: self.order.len(),
            last: last.map(|&(op, _)| op).collect(),
            blocked,
            deadline,
        });
    }

    fn with_pending_reader(&self, writer: u32, blocker: Blocker) -> Blocker {
        let Blocker::OverwritesUnread(key, cell, None) = blocker else {
            return blocker;
        };
        let observation = self.observation_ids.get(&cell.observation(key)).copied();
        let is_pending_reader = |&op: &u32| {
            op != writer && !self.is_linearized[op as usize] && self.must_observe(op, observation)
        };
        let reader = (0..self.is_linearized.len() as u32).find(is_pending_reader);
        Blocker::OverwritesUnread(key, cell, reader)
    }

    /// Whether `op` is a required operation that needs the observation with this ID.
    fn must_observe(&self, op: u32, observation: Option<u32>) -> bool {
        let mut uses = self.key_uses[op as usize].iter();
        self.problem.ops[op as usize].is_required()
            && uses.any(|key_use| key_use.observation == observation)
    }
}
