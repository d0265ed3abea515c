//! Compares the checker with an exhaustive search for a serial order, on small random histories.

use std::collections::BTreeSet;

use super::super::*;
use trilith_store::random::Random;

const KEYS: usize = 3;

type State = [Vec<Element>; KEYS];

/// Returns the state after a transaction, or `None` if its reads do not match `state`.
fn execute(transaction: &Transaction, state: &State) -> Option<State> {
    let mut state = state.clone();
    for access in &transaction.accesses {
        match access {
            Access::Append(key, element) => state[*key as usize].push(*element),
            Access::Read(key, list) if state[*key as usize] == *list => {}
            Access::Read(..) => return None,
        }
    }
    Some(state)
}

/// Whether the acknowledged transactions in `remaining`, plus any subset of the others, can run from `state` in some order.
fn has_serial_order(history: &[Transaction], remaining: &[TransactionId], state: &State) -> bool {
    let is_acknowledged = |&id: &TransactionId| history[id].status == Status::Committed;
    let can_be_next = |&next: &TransactionId| {
        let transaction = &history[next];
        let must_precede = |id: &TransactionId| {
            is_acknowledged(id)
                && (history[*id].end_us < transaction.start_us
                    || transaction.predecessor == Some(*id))
        };
        let others = Vec::from_iter(remaining.iter().copied().filter(|&id| id != next));
        transaction.status != Status::Aborted
            && !others.iter().any(must_precede)
            && execute(transaction, state)
                .is_some_and(|state| has_serial_order(history, &others, &state))
    };
    !remaining.iter().any(is_acknowledged) || remaining.iter().any(can_be_next)
}

/// A model store that makes a wrong decision with a probability of one in `bug_one_in`.
struct BuggyStore {
    random: Random,
    bug_one_in: u64,
    /// The initial state, and the state after each transaction.
    states: Vec<State>,
    last_element: Element,
}

impl BuggyStore {
    fn misbehaves(&mut self) -> bool {
        self.random.below(self.bug_one_in) == 0
    }

    /// Returns `correct`, or a random number below `bound` if the store misbehaves.
    fn maybe_wrong(&mut self, correct: usize, bound: usize) -> usize {
        match self.misbehaves() {
            true => self.random.index(bound),
            false => correct,
        }
    }

    fn random_access(&mut self, state: &mut State) -> Access {
        let key = self.random.index(KEYS);
        if self.random.coin_flip() {
            self.last_element += 1;
            let copies = self.maybe_wrong(1, 3);
            state[key].extend(std::iter::repeat_n(self.last_element, copies));
            return Access::Append(key as Key, self.last_element);
        }
        let mut list = state[key].clone();
        if self.misbehaves() {
            match self.random.below(4) {
                0 => list.reverse(),
                1 => list.push(self.random.below(12)),
                _ => list.clone_from(&self.states[self.random.index(self.states.len())][key]),
            }
        }
        Access::Read(key as Key, list)
    }

    fn random_transaction(&mut self, earlier: &[Transaction]) -> Transaction {
        let id = earlier.len();
        let base = self.maybe_wrong(id, id + 1);
        let mut state = self.states[base].clone();
        let len = 1 + self.random.below(3);
        let accesses = (0..len).map(|_| self.random_access(&mut state)).collect();
        let (status, applies) = match self.random.below(8) {
            0 => (Status::Aborted, false),
            1 | 2 => (Status::Unknown, self.random.coin_flip()),
            _ => (Status::Committed, true),
        };
        if applies == self.misbehaves() {
            state = self.states[id].clone();
        }
        self.states.push(state);
        let at_us = 10 + 2 * self.maybe_wrong(id, 7) as u64;
        let previous = self.random.index(2 * id + 1);
        let is_acknowledged = |previous: &Transaction| previous.status == Status::Committed;
        Transaction {
            origin: String::new(),
            start_us: at_us - self.random.below(5),
            end_us: at_us + self.random.below(5),
            status,
            accesses,
            predecessor: (earlier.get(previous).is_some_and(is_acknowledged)).then_some(previous),
        }
    }
}

fn random_history(seed: u64, bug_one_in: u64) -> Vec<Transaction> {
    let mut store = BuggyStore {
        random: Random::new(seed),
        bug_one_in,
        states: vec![State::default()],
        last_element: 0,
    };
    let mut history = Vec::new();
    for _ in 0..2 + store.random.below(6) {
        history.push(store.random_transaction(&history));
    }
    history
}

#[test]
fn the_checker_agrees_with_an_exhaustive_search() {
    const HISTORIES: u64 = 50_000;
    let (mut kinds, mut accepted) = (BTreeSet::new(), 0);
    for seed in 0..HISTORIES {
        let history = random_history(seed, 4 << (seed % 3));
        let all: Vec<TransactionId> = (0..history.len()).collect();
        let anomalies = check(&history);
        assert_eq!(
            anomalies.is_empty(),
            has_serial_order(&history, &all, &State::default()),
            "seed {seed}: {anomalies:?} in {history:#?}"
        );
        accepted += u64::from(anomalies.is_empty());
        kinds.extend(anomalies.iter().map(|anomaly| anomaly.kind));
    }
    assert_eq!(kinds.len(), 11, "{kinds:?}");
    let balanced = HISTORIES / 5..HISTORIES * 4 / 5;
    assert!(balanced.contains(&accepted), "{accepted}");
}
