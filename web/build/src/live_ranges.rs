//! Splits a function's locals into live ranges: sets of writes and reads connected by data flow. A range may move to any
//! local of its type that no interfering range occupies.

use wasmparser::{Operator, ValType};

use crate::functions::{Code, local_of};
use crate::{Result, flow};

pub struct LiveRange {
    pub ty: ValType,
    pub initial_value: InitialValue,
    /// The positions of the range's reads and writes, ascending. Never empty.
    pub accesses: Vec<usize>,
    /// The indexes of the ranges that are live at the same time. May have duplicates.
    pub interfering: Vec<usize>,
}

/// The source of a range's first value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum InitialValue {
    Parameter(u32),
    /// The default value of a declared local.
    Zero,
    Write,
}

impl LiveRange {
    /// Rewrites the range's accesses to use the local `index`.
    pub fn assign_local(&self, code: &mut Code<'_>, index: u32) {
        for &at in &self.accesses {
            if let Some(local) = local_of(&mut code.operators[at]) {
                *local = index;
            }
        }
    }
}

/// The live ranges of a function, in the order of their first accesses.
pub fn live_ranges(code: &Code<'_>) -> Result<Vec<LiveRange>> {
    let mut analysis = Analysis::new(code)?;
    let mut reads = Vec::new();
    for (at, operator) in code.operators.iter().enumerate() {
        if let Operator::LocalGet { local_index } = *operator {
            reads.push((local_index, at));
        }
    }
    reads.sort_unstable();
    for (local, read) in reads {
        analysis.trace(local, read);
    }
    Ok(analysis.finish())
}

/// A backward search from each read to the writes that reach it. Accesses are identified by their positions.
struct Analysis<'a> {
    code: &'a Code<'a>,
    predecessors: Vec<Vec<usize>>,
    /// A union-find forest whose trees are the ranges. The root is the first access.
    parents: Vec<usize>,
    /// For each operator: the last local that was found to be live after it, and a read of that local.
    live_after: Vec<Option<(u32, usize)>>,
    /// The locals that are live when the function starts, each with a read.
    live_at_start: Vec<(u32, usize)>,
    /// Pairs of a write and a read of another local that is live at that write.
    conflicts: Vec<(usize, usize)>,
}

impl<'a> Analysis<'a> {
    fn new(code: &'a Code<'a>) -> Result<Self> {
        Ok(Self {
            code,
            predecessors: flow::predecessors(&code.operators)?,
            parents: (0..code.operators.len()).collect(),
            live_after: vec![None; code.operators.len()],
            live_at_start: Vec::new(),
            conflicts: Vec::new(),
        })
    }

    /// Joins a read with its writes. All reads of one local must be traced before those of the next.
    fn trace(&mut self, local: u32, read: usize) {
        let mut pending = vec![read];
        while let Some(next) = pending.pop() {
            match self.live_at_start.last() {
                _ if next != 0 => {}
                Some(&(last, other)) if last == local => self.join(read, other),
                _ => self.live_at_start.push((local, read)),
            }
            for at in self.predecessors[next].clone() {
                if let Some((last, other)) = self.live_after[at].replace((local, read))
                    && last == local
                {
                    self.join(read, other);
                    continue;
                }
                if let Operator::LocalSet { local_index } | Operator::LocalTee { local_index } =
                    self.code.operators[at]
                {
                    if local_index == local {
                        self.join(read, at);
                        continue;
                    }
                    self.conflicts.push((at, read));
                }
                pending.push(at);
            }
        }
    }

    fn root(&mut self, mut access: usize) -> usize {
        while self.parents[access] != access {
            self.parents[access] = self.parents[self.parents[access]];
            access = self.parents[access];
        }
        access
    }

    fn join(&mut self, a: usize, b: usize) {
        let (a, b) = (self.root(a), self.root(b));
        self.parents[a.max(b)] = a.min(b);
    }

    fn finish(mut self) -> Vec<LiveRange> {
        let (mut ranges, mut range_at) = (Vec::new(), vec![0; self.parents.len()]);
        for (at, mut operator) in self.code.operators.iter().cloned().enumerate() {
            let Some(&mut local) = local_of(&mut operator) else {
                continue;
            };
            let first = self.root(at);
            if first == at {
                range_at[at] = ranges.len();
                ranges.push(LiveRange {
                    ty: self.code.locals[local as usize],
                    initial_value: InitialValue::Write,
                    accesses: Vec::new(),
                    interfering: Vec::new(),
                });
            }
            range_at[at] = range_at[first];
            ranges[range_at[at]].accesses.push(at);
        }
        for (position, &(local, read)) in self.live_at_start.iter().enumerate() {
            ranges[range_at[read]].initial_value =
                match (local as usize) < self.code.parameter_count {
                    true => InitialValue::Parameter(local),
                    false => InitialValue::Zero,
                };
            let earlier = self.live_at_start[..position].iter();
            let conflicts = earlier.map(|&(_, other)| (read, other));
            self.conflicts.extend(conflicts);
        }
        for (a, b) in self.conflicts {
            ranges[range_at[a]].interfering.push(range_at[b]);
            ranges[range_at[b]].interfering.push(range_at[a]);
        }
        ranges
    }
}
