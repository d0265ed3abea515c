//! Maintains the partial linearization and its resulting state as operations are added and removed.

use super::super::accesses::{FastMap, FastSet, KeyAccess};
use super::super::cell::{Cell, fingerprint};
use super::super::links::Links;
use super::super::problem::Problem;
use super::{KeyUse, Search, invoke_item, return_item};
use trilith_store::sorted::sort_cold;

impl<'a> Search<'a> {
    pub(in super::super) fn new(problem: &'a Problem) -> Self {
        let count = problem.ops.len();
        let mut search = Self {
            problem,
            key_uses: Vec::with_capacity(count),
            classes: problem.classes(),
            observation_ids: FastMap::default(),
            pending_readers: Vec::new(),
            state: vec![Cell::Absent; problem.keys.len()],
            is_linearized: vec![false; count],
            state_hash: 0,
            undo: Vec::new(),
            order: Vec::with_capacity(count),
            events: Links::new(1 + 2 * count),
            writers: Links::new(0),
            writer_ops: vec![0; problem.keys.len()],
            candidates: Vec::new(),
            frames: Vec::new(),
            choices: Vec::new(),
            visited: FastSet::default(),
            deepest: None,
        };
        search.build_event_list();
        search.build_key_uses();
        search
    }

    fn build_event_list(&mut self) {
        let mut items = Vec::with_capacity(2 * self.problem.ops.len());
        for (index, op) in self.problem.ops.iter().enumerate() {
            items.push((op.invoked, invoke_item(index as u32)));
            if op.is_required() {
                items.push((op.deadline, return_item(index as u32)));
            }
        }
        sort_cold(&mut items, Ord::cmp);
        for (_, item) in items {
            self.events.push(0, item);
        }
    }

    fn build_key_uses(&mut self) {
        for (index, op) in self.problem.ops.iter().enumerate() {
            let mut uses: Vec<KeyUse> = Vec::new();
            for access in &op.accesses {
                let existing = uses.iter().position(|key_use| key_use.key == access.key);
                let position = existing.unwrap_or(uses.len());
                if existing.is_none() {
                    uses.push(KeyUse {
                        key: access.key,
                        observation: None,
                        writer: None,
                    });
                }
                if access.action.writes() && uses[position].writer.is_none() {
                    uses[position].writer = Some(self.writer_ops.len() as u32);
                    self.writer_ops.push(index as u32);
                }
            }
            for observation in op.observations(&self.problem.keys) {
                let next = self.pending_readers.len() as u32;
                let id = *self.observation_ids.entry(observation).or_insert(next);
                if id == next {
                    self.pending_readers.push(0);
                }
                self.pending_readers[id as usize] += u32::from(op.is_required());
                for key_use in &mut uses {
                    if key_use.key == observation.key {
                        key_use.observation = Some(id);
                    }
                }
            }
            self.key_uses.push(uses);
        }
        self.writers = Links::new(self.writer_ops.len());
        for key_use in self.key_uses.iter().flatten() {
            if let Some(item) = key_use.writer {
                self.writers.push(key_use.key, item);
            }
        }
    }

    /// Applies the accesses of `op` to the state. Returns the start of its entries in `undo`, or the access that failed.
    pub(super) fn apply(&mut self, op: u32) -> Result<usize, KeyAccess> {
        let start = self.undo.len();
        for access in &self.problem.ops[op as usize].accesses {
            let cell = self.state[access.key as usize];
            if !access.action.allows(cell) {
                self.roll_back(start);
                return Err(*access);
            }
            let after = access.action.apply(cell);
            if after != cell {
                self.undo.push((access.key, cell));
                self.state[access.key as usize] = after;
            }
        }
        Ok(start)
    }

    pub(super) fn roll_back(&mut self, start: usize) {
        for (key, cell) in self.undo.drain(start..).rev() {
            self.state[key as usize] = cell;
        }
    }

    /// Appends `op`, which has just been applied, to the linearization.
    pub(super) fn linearize(&mut self, op: u32, start: usize) {
        for index in start..self.undo.len() {
            let (key, before) = self.undo[index];
            // The value after this write is the one that the key's next write replaced, or else the current value.
            let later = self.undo[index + 1..].iter().find(|write| write.0 == key);
            let after = later.map_or(self.state[key as usize], |&(_, cell)| cell);
            self.state_hash ^= before.fingerprint(key) ^ after.fingerprint(key);
        }
        self.set_linearized(op, true);
        if self.problem.ops[op as usize].is_required() {
            self.events.remove(return_item(op));
        }
        self.events.remove(invoke_item(op));
        for key_use in &self.key_uses[op as usize] {
            if let Some(item) = key_use.writer {
                self.writers.remove(item);
            }
        }
        self.order.push((op, start));
    }

    /// Removes the last operation from the linearization, and undoes its writes.
    pub(super) fn undo_last(&mut self) {
        let Some((op, start)) = self.order.pop() else {
            return;
        };
        for key_use in self.key_uses[op as usize].iter().rev() {
            if let Some(item) = key_use.writer {
                self.writers.restore(item);
            }
        }
        self.events.restore(invoke_item(op));
        if self.problem.ops[op as usize].is_required() {
            self.events.restore(return_item(op));
        }
        self.set_linearized(op, false);
        for (key, before) in self.undo.drain(start..).rev() {
            let after = std::mem::replace(&mut self.state[key as usize], before);
            self.state_hash ^= before.fingerprint(key) ^ after.fingerprint(key);
        }
    }

    fn set_linearized(&mut self, op: u32, is_linearized: bool) {
        self.is_linearized[op as usize] = is_linearized;
        self.state_hash ^= fingerprint(u64::from(op), u64::MAX, u64::MAX);
        if !self.problem.ops[op as usize].is_required() {
            return;
        }
        let uses = self.key_uses[op as usize].iter();
        for observation in uses.filter_map(|key_use| key_use.observation) {
            match is_linearized {
                true => self.pending_readers[observation as usize] -= 1,
                false => self.pending_readers[observation as usize] += 1,
            }
        }
    }
}
