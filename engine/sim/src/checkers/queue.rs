//! Checks a list that is used as a queue: each element is popped once, in FIFO order, and none is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use trilith_store::sorted::sort_cold;

/// The client history of one queue. Elements are unique.
#[derive(Clone, Debug, Default)]
pub struct QueueHistory {
    /// Elements that were or may have been pushed, with the time interval of the push in microseconds. The interval ends at
    /// `u64::MAX` unless the push was acknowledged.
    pub pushed: BTreeMap<u64, Range<u64>>,
    /// Elements that clients received, with the time interval of the pop.
    pub popped: Vec<(u64, Range<u64>)>,
    /// The maximum number of elements that pops with an unknown outcome may have removed.
    pub unknown_pops: usize,
    /// The final contents of the queue.
    pub remaining: Vec<u64>,
    /// The final contents of the destination list, if all pops are moves.
    pub moved: Option<Vec<u64>>,
}

/// A violation of queue semantics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QueueViolation {
    /// The element was never pushed, or its push was rejected.
    NeverPushed(u64),
    /// The element was popped twice, or is still queued after its pop.
    Duplicated(u64),
    /// These elements are missing, and pops with an unknown outcome cannot account for all of them.
    Lost(Vec<u64>),
    /// The element was still queued when a later one was popped.
    Overtaken(u64),
}

/// Returns all violations in a history.
pub fn check(history: &QueueHistory) -> Vec<QueueViolation> {
    let popped: Vec<u64> = history.popped.iter().map(|(element, _)| *element).collect();
    let mut violations = check_conservation(history, &popped, history.unknown_pops);
    if let Some(moved) = &history.moved {
        // A moved element is in one of the two lists, whatever reply its client received.
        violations.extend(check_conservation(history, moved, 0));
    }
    violations.extend(check_order(history));
    violations
}

/// Compares the pushed elements with those that were taken or remain. Up to `max_missing` elements may be missing.
fn check_conservation(
    history: &QueueHistory,
    taken: &[u64],
    max_missing: usize,
) -> Vec<QueueViolation> {
    let (mut violations, mut seen) = (Vec::new(), BTreeSet::new());
    for &element in taken.iter().chain(&history.remaining) {
        if !history.pushed.contains_key(&element) {
            violations.push(QueueViolation::NeverPushed(element));
        }
        if !seen.insert(element) {
            violations.push(QueueViolation::Duplicated(element));
        }
    }
    let is_acknowledged = |(_, push): &(&u64, &Range<u64>)| push.end != u64::MAX;
    let acknowledged = history.pushed.iter().filter(is_acknowledged);
    let elements = acknowledged.map(|(element, _)| *element);
    let missing: Vec<u64> = elements.filter(|element| !seen.contains(element)).collect();
    if missing.len() > max_missing {
        violations.push(QueueViolation::Lost(missing));
    }
    violations
}

fn check_order(history: &QueueHistory) -> Vec<QueueViolation> {
    // Pairs of a push's start time and the earliest end of a pop of that push or any later one, sorted by start time.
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
    let popped = pops.map(|(element, pop)| (element, pop.start));
    // FIFO order is violated if a later element was received before this element's pop began.
    let violations = popped.chain(remaining).filter_map(|(element, until_us)| {
        let pushed_us = history.pushed.get(element)?.end;
        let (_, received_us) =
            received.get(received.partition_point(|&(start, _)| start <= pushed_us))?;
        (*received_us < until_us).then_some(QueueViolation::Overtaken(*element))
    });
    violations.collect()
}

#[cfg(test)]
mod tests {
    use super::QueueViolation::{Duplicated, Lost, NeverPushed, Overtaken};
    use super::*;

    /// A history in which elements 1 and 2 were pushed in order, the push of 3 has an unknown outcome, and pops are
    /// sequential.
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
    fn each_kind_of_violation_is_detected() {
        assert_eq!(check(&history(&[1, 2, 4], &[])), [NeverPushed(4)]);
        assert_eq!(check(&history(&[1, 2], &[2])), [Duplicated(2)]);
        assert_eq!(check(&history(&[2], &[])), [Lost(vec![1])]);
        assert_eq!(check(&history(&[2, 1], &[])), [Overtaken(1)]);
        assert_eq!(check(&history(&[2], &[1])), [Overtaken(1)]);
    }

    #[test]
    fn an_unknown_pop_accounts_for_an_element_unless_it_was_a_move() {
        let mut history = history(&[2], &[]);
        history.unknown_pops = 1;
        assert_eq!(check(&history), []);
        history.moved = Some(vec![2]);
        assert_eq!(check(&history), [Lost(vec![1])]);
    }
}
