mod examples;
mod random;

use super::super::history::{Op, Outcome};
use super::super::testing::{brute_force, history};
use super::*;

type Row = (u64, Option<u64>, Op, Outcome);

const BUDGET: u64 = 100_000;

/// Checks a history with both the search and brute force, which must agree.
fn is_linearizable(rows: Vec<Row>) -> bool {
    cross_check(&history(rows)).is_none()
}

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
