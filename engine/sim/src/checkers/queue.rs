//! Checks a list that is used as a queue: each element is popped once, in its order, and none is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use trilith_store::sorted::sort_cold;

/// What clients have seen of one queue. Elements are unique.
#[derive(Clone, Debug, Default)]
pub struct QueueHistory {
    /// Elements that were or may have been pushed: when, in microseconds. The end is `u64::MAX` unless the push was
    /// acknowledged.
    pub pushed: BTreeMap<u64, Range<u64>>,
    /// Elements that clients have received, and when.
    pub popped: Vec<(u64, Range<u64>)>,
    /// The most elements that pops with an unknown outcome may have taken.
    pub unknown_pops: usize,
    /// The elements in the queue in the end.
    pub remaining: Vec<u64>,
    /// The final elements of the list that all pops move theirs to, if they do.
    pub moved: Option<Vec<u64>>,
}

/// A broken promise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The element was never pushed, or its push was refused.
    Invented(u64),
    /// The element was popped twice, or is still there after its pop.
    Duplicated(u64),
    /// These elements are gone, and unknown outcomes do not account for all of them.
    Lost(Vec<u64>),
    /// The element was still there when a later one was popped.
    Overtaken(u64),
}

/// All faults in a history.
pub fn check(history: &QueueHistory) -> Vec<Fault> {
    let popped: Vec<u64> = history.popped.iter().map(|(element, _)| *element).collect();
    let mut faults = account(history, &popped, history.unknown_pops);
    if let Some(moved) = &history.moved {
        // An element of a move is in one of the two lists, whatever its client has heard.
        faults.extend(account(history, moved, 0));
    }
    faults.extend(overtaken(history));
    faults
}

/// Compares what went into the queue with what was taken or remains. `unknown` elements may be missing.
fn account(history: &QueueHistory, taken: &[u64], unknown: usize) -> Vec<Fault> {
    let (mut faults, mut seen) = (Vec::new(), BTreeSet::new());
    for &element in taken.iter().chain(&history.remaining) {
        if !history.pushed.contains_key(&element) {
            faults.push(Fault::Invented(element));
        }
        if !seen.insert(element) {
            faults.push(Fault::Duplicated(element));
        }
    }
    let acknowledged = history
        .pushed
        .iter()
        .filter(|(_, push)| push.end != u64::MAX);
    let missing: Vec<u64> = acknowledged
        .map(|(element, _)| *element)
        .filter(|element| !seen.contains(element))
        .collect();
    if missing.len() > unknown {
        faults.push(Fault::Lost(missing));
    }
    faults
}

fn overtaken(history: &QueueHistory) -> Vec<Fault> {
    // By the start of a push: when the first element of it, or of a later push, was received.
    let pops = history.popped.iter();
    let mut received: Vec<(u64, u64)> = pops
        .clone()
        .filter_map(|(element, pop)| Some((history.pushed.get(element)?.start, pop.end)))
        .collect();
    sort_cold(&mut received, Ord::cmp);
    for later in (1..received.len()).rev() {
        received[later - 1].1 = received[later - 1].1.min(received[later].1);
    }
    let remaining = history.remaining.iter().map(|element| (element, u64::MAX));
    let stays = pops
        .map(|(element, pop)| (element, pop.start))
        .chain(remaining);
    let faults = stays.filter_map(|(element, until_us)| {
        let pushed_us = history.pushed.get(element)?.end;
        let (_, received_us) =
            received.get(received.partition_point(|&(start, _)| start <= pushed_us))?;
        (*received_us < until_us).then_some(Fault::Overtaken(*element))
    });
    faults.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Elements 1 and 2 were pushed one after the other, and 3 perhaps; pops follow one after the other.
    fn history(popped: &[u64], remaining: &[u64]) -> QueueHistory {
        let times = (1..).map(|turn| turn * 10..turn * 10 + 5);
        QueueHistory {
            pushed: [(1, 0..1), (2, 2..3), (3, 0..u64::MAX)].into(),
            popped: popped.iter().copied().zip(times).collect(),
            remaining: remaining.to_vec(),
            ..QueueHistory::default()
        }
    }

    #[test]
    fn an_unknown_push_may_take_effect_at_any_time_or_never() {
        for popped in [&[1, 2][..], &[3, 1, 2], &[1, 2, 3]] {
            assert_eq!(check(&history(popped, &[])), []);
        }
    }

    #[test]
    fn each_kind_of_fault_is_found() {
        assert_eq!(check(&history(&[1, 2, 4], &[])), [Fault::Invented(4)]);
        assert_eq!(check(&history(&[1, 2], &[2])), [Fault::Duplicated(2)]);
        assert_eq!(check(&history(&[2], &[])), [Fault::Lost(vec![1])]);
        assert_eq!(check(&history(&[2, 1], &[])), [Fault::Overtaken(1)]);
        assert_eq!(check(&history(&[2], &[1])), [Fault::Overtaken(1)]);
    }

    #[test]
    fn an_unknown_pop_accounts_for_an_element_unless_it_was_a_move() {
        let mut history = history(&[2], &[]);
        history.unknown_pops = 1;
        assert_eq!(check(&history), []);
        history.moved = Some(vec![2]);
        assert_eq!(check(&history), [Fault::Lost(vec![1])]);
    }
}
