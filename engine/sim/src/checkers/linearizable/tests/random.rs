use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::super::super::history::{Op, Reply};
use super::super::super::testing::{HistoryShape, random_history, tamper};
use super::*;
use trilith_store::random::Random;

fn shapes(max_ops: usize) -> impl Strategy<Value = HistoryShape> {
    let sizes = (1..=max_ops, 1..6usize, 1..3u32, 2..12u64);
    let shape = |((ops, clients, keys, unknown_one_in), features): (_, [bool; 3])| HistoryShape {
        ops,
        clients,
        keys,
        unknown_one_in,
        with_transactions: features[0],
        with_deletes: features[1],
        with_recurring_values: features[2],
    };
    (sizes, any::<[bool; 3]>()).prop_map(shape)
}

fn config() -> ProptestConfig {
    ProptestConfig {
        failure_persistence: None,
        cases: 2000,
        ..ProptestConfig::default()
    }
}

proptest! {
    // The search is exponential in the worst case, so random seeds would eventually exceed any budget.
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..config() })]

    #[test]
    fn linearizable_histories_are_accepted(shape in shapes(120), seed: u64) {
        let verdict = check(&random_history(shape, seed).0, BUDGET);
        // The search may exhaust its budget only if values recur.
        let is_expected = verdict == Verdict::Linearizable || (shape.with_recurring_values && verdict == Verdict::Undecided);
        prop_assert!(is_expected, "{verdict:?}");
    }
}

proptest! {
    #![proptest_config(config())]

    /// About half of the histories that were tampered with are violations.
    #[test]
    fn search_agrees_with_brute_force(shape in shapes(9), seed: u64, tampered in 0..3) {
        let (mut history, _) = random_history(shape, seed);
        for change in 0..tampered {
            tamper(&mut history, &mut Random::new(seed ^ change as u64));
        }
        cross_check(&history);
    }
}

/// An unusually hard history: it needs more than `BUDGET` choices.
#[test]
fn a_history_of_one_key_with_half_of_its_outcomes_unknown_is_accepted() {
    let shape = HistoryShape {
        ops: 82,
        clients: 4,
        keys: 1,
        unknown_one_in: 2,
        with_transactions: true,
        with_deletes: true,
        with_recurring_values: false,
    };
    let (history, _) = random_history(shape, 16_469_829_517_779_455_384);
    assert_eq!(check(&history, 2 * BUDGET), Verdict::Linearizable);
}

#[test]
fn tampering_often_causes_a_violation() {
    let shape = HistoryShape {
        ops: 9,
        clients: 3,
        keys: 1,
        unknown_one_in: 9,
        with_transactions: true,
        with_deletes: false,
        with_recurring_values: false,
    };
    let violations = (0..300).filter(|&seed| {
        let (mut history, _) = random_history(shape, seed);
        tamper(&mut history, &mut Random::new(seed)) && cross_check(&history).is_some()
    });
    let count = violations.count();
    assert!((100..290).contains(&count), "{count}");
}

/// Not a benchmark, but prints its timings with `--nocapture`.
#[test]
fn twenty_thousand_operations_are_decided() {
    for (name, keys, clients, with_transactions, unknown_one_in) in [
        ("plain keys", 20, 20, false, 500),
        ("linked keys", 20, 20, true, 500),
        ("hot keys", 2, 40, false, 200),
        ("hot linked keys", 2, 20, true, 500),
    ] {
        let shape = HistoryShape {
            ops: 20_000,
            clients,
            keys,
            unknown_one_in,
            with_transactions,
            with_deletes: false,
            with_recurring_values: false,
        };
        let (mut history, _) = random_history(shape, 7);
        let start = std::time::Instant::now();
        let verdict = check(&history, BUDGET);
        let accept_time = start.elapsed();
        assert_eq!(verdict, Verdict::Linearizable, "{name}");
        // Make a late read stale: it returns its key's initial, absent state.
        let is_read = |op: &Operation| matches!(op.op, Op::Get(..100)) && op.reply().is_some();
        let stale = history.operations().iter().rposition(is_read);
        history.set_reply(stale.unwrap(), Reply::Value(None));
        let start = std::time::Instant::now();
        let found = check(&history, BUDGET);
        let reject_time = start.elapsed();
        println!("{name}: accepted in {accept_time:?}, a stale read found in {reject_time:?}");
        assert!(matches!(found, Verdict::Violation(_)), "{name}: {found:?}");
    }
}

#[test]
fn many_unknown_outcomes_on_linked_keys_with_deletes_are_decided() {
    for seed in 0..10 {
        let shape = HistoryShape {
            ops: 1_000,
            clients: 12,
            keys: 3,
            unknown_one_in: 20,
            with_transactions: true,
            with_deletes: true,
            with_recurring_values: false,
        };
        let verdict = check(&random_history(shape, seed).0, BUDGET);
        assert_eq!(verdict, Verdict::Linearizable, "seed {seed}");
    }
}
