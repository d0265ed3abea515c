mod examples;
mod random;

use super::super::testing::{Row, brute_force, history};
use super::*;

const BUDGET: u64 = 100_000;

/// Checks a history with both the search and brute force, which must agree.
fn cross_check(history: &History) -> Option<Box<Violation>> {
    let expected = brute_force(history);
    let found = match check(history, BUDGET) {
        Verdict::Linearizable => None,
        Verdict::Violation(violation) => Some(violation),
        Verdict::Undecided => panic!("undecided"),
    };
    assert_eq!(found.is_none(), expected, "{found:?}\n{history:#?}");
    found
}
