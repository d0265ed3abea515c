//! Runs the model checker, and prints the extent of the search.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use stateright::{Checker, HasDiscoveries, Model};

use crate::model::RingModel;

pub struct Report {
    /// The violated `always` properties; `reached` has the satisfied `sometimes` properties.
    pub violated: BTreeSet<&'static str>,
    pub reached: BTreeSet<&'static str>,
    /// The length of the trace for each violated or reached property.
    pub trace_lengths: BTreeMap<&'static str, usize>,
    pub counterexamples: String,
}

/// Explores every execution of at most `depth` steps.
pub fn explore(name: &str, model: RingModel, depth: usize, until: HasDiscoveries) -> Report {
    let start = Instant::now();
    // One thread keeps the search breadth first and the depth exact. The checker does not evaluate states at the target
    // depth, and counts the initial state as depth 1.
    let checker = model
        .checker()
        .threads(1)
        .finish_when(until)
        .target_max_depth(depth + 2)
        .spawn_bfs()
        .join();
    let (mut violated, mut reached) = (BTreeSet::new(), BTreeSet::new());
    let (mut trace_lengths, mut counterexamples) = (BTreeMap::new(), String::new());
    for (property, path) in checker.discoveries() {
        let actions = path.into_actions();
        trace_lengths.insert(property, actions.len());
        if property.starts_with("reached") {
            reached.insert(property);
            continue;
        }
        violated.insert(property);
        counterexamples += &format!("\n{name}: violated: {property}\n");
        for (number, action) in actions.iter().enumerate() {
            counterexamples += &format!("  {}. {action:?}\n", number + 1);
        }
    }
    let reached_depth = checker.max_depth() - 1;
    let extent = match violated.is_empty() {
        false => format!("found after {trace_lengths:?}"),
        true if reached_depth <= depth => format!("exhaustive, {reached_depth} steps deep"),
        true => format!("all within {depth} steps"),
    };
    println!(
        "{name}: {} states, {extent}, {:.1} s",
        checker.unique_state_count(),
        start.elapsed().as_secs_f64(),
    );
    Report {
        violated,
        reached,
        trace_lengths,
        counterexamples,
    }
}

/// A depth that no model here reaches, for an exhaustive search.
pub const EXHAUSTIVE: usize = 1000;

/// Asserts that every property holds and that the `to_reach` states are reached, so that the check is not vacuous.
pub fn assert_holds(name: &str, model: RingModel, depth: usize, to_reach: &[&str]) {
    let report = explore(name, model, depth, HasDiscoveries::AnyFailures);
    assert!(report.violated.is_empty(), "{}", report.counterexamples);
    for property in to_reach {
        assert!(report.reached.contains(property), "{name}: not {property}");
    }
}
