//! The client's operation history, and a linearizability check against a single register.

/// The number of operations: the writes of the values 1 and 2, then two reads.
pub const OPERATIONS: usize = 4;
const WRITES: usize = 2;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Outcome {
    #[default]
    NotStarted,
    /// Started, but without a reply, which may never arrive.
    Pending,
    /// Completed, with the value written or read.
    Done(u8),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Operation {
    outcome: Outcome,
    /// A bit set of the operations that completed before this one started.
    predecessors: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct History {
    operations: [Operation; OPERATIONS],
}

/// The index of the operation that writes `value`.
fn write_index(value: u8) -> usize {
    usize::from(value) - 1
}

/// The position of read `number` in the history.
fn read_index(number: u8) -> usize {
    WRITES + usize::from(number)
}

impl History {
    pub fn begin_write(&mut self, value: u8) {
        self.begin(write_index(value));
    }

    pub fn begin_read(&mut self, number: u8) {
        self.begin(read_index(number));
    }

    pub fn acknowledge(&mut self, value: u8) {
        self.operations[write_index(value)].outcome = Outcome::Done(value);
    }

    pub fn complete_read(&mut self, number: u8, value: u8) {
        self.operations[read_index(number)].outcome = Outcome::Done(value);
    }

    pub fn has_begun_write(&self, value: u8) -> bool {
        self.operations[write_index(value)].outcome != Outcome::NotStarted
    }

    pub fn is_write_pending(&self, value: u8) -> bool {
        self.operations[write_index(value)].outcome == Outcome::Pending
    }

    pub fn acknowledged(&self) -> impl Iterator<Item = u8> {
        (1..=2).filter(|value| self.is_done(write_index(*value)))
    }

    pub fn read_values(&self) -> impl Iterator<Item = u8> {
        self.operations[WRITES..]
            .iter()
            .filter_map(|read| match read.outcome {
                Outcome::Done(value) => Some(value),
                Outcome::NotStarted | Outcome::Pending => None,
            })
    }

    fn is_done(&self, operation: usize) -> bool {
        matches!(self.operations[operation].outcome, Outcome::Done(_))
    }

    fn begin(&mut self, operation: usize) {
        let done = (0..OPERATIONS).filter(|at| self.is_done(*at));
        let predecessors = done.fold(0, |set, at| set | 1 << at);
        self.operations[operation] = Operation {
            outcome: Outcome::Pending,
            predecessors,
        };
    }

    /// Whether a sequential order of the operations, consistent with their real-time order, explains every read. Pending
    /// writes may or may not have taken effect.
    pub fn is_linearizable(&self) -> bool {
        self.can_linearize(0, 0)
    }

    fn can_linearize(&self, linearized: u8, register: u8) -> bool {
        let is_remaining = |at: &usize| linearized & 1 << at == 0;
        let mut remaining = (0..OPERATIONS).filter(is_remaining);
        if !remaining.clone().any(|at| self.is_done(at)) {
            return true;
        }
        remaining.any(|at| {
            let operation = self.operations[at];
            let next = linearized | 1 << at;
            operation.predecessors & !linearized == 0
                && match operation.outcome {
                    Outcome::NotStarted => false,
                    _ if at < WRITES => self.can_linearize(next, at as u8 + 1),
                    Outcome::Pending => false,
                    Outcome::Done(value) => value == register && self.can_linearize(next, register),
                }
        })
    }
}

#[test]
fn a_stale_read_after_an_acknowledged_write_is_not_linearizable() {
    let mut history = History::default();
    history.begin_write(1);
    history.acknowledge(1);
    history.begin_read(0);
    history.complete_read(0, 0);
    assert!(!history.is_linearizable());
}

#[test]
fn a_pending_write_stays_visible_once_it_has_been_read() {
    let mut history = History::default();
    history.begin_write(1);
    history.begin_read(0);
    history.complete_read(0, 1);
    assert!(history.is_linearizable());
    history.begin_read(1);
    let mut monotonic = history;
    history.complete_read(1, 0);
    assert!(!history.is_linearizable());
    monotonic.complete_read(1, 1);
    assert!(monotonic.is_linearizable());
}

#[test]
fn a_read_concurrent_with_a_write_may_return_either_value() {
    let mut history = History::default();
    history.begin_write(1);
    history.begin_read(0);
    history.acknowledge(1);
    for value in [0, 1] {
        let mut completed = history;
        completed.complete_read(0, value);
        assert!(completed.is_linearizable());
    }
}
