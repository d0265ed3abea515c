use proptest::prelude::*;

use super::super::super::history::Reply;
use super::super::super::testing::{Shape, draw, tamper};
use super::*;
use trilith_store::random::Random;

fn shapes(most_ops: usize) -> impl Strategy<Value = Shape> {
    let sizes = (1..=most_ops, 1..6usize, 1..3u32, 2..12u64);
    (sizes, any::<[bool; 3]>()).prop_map(
        |((ops, clients, keys, unknown_in), [rich, removing, recurring])| Shape {
            ops,
            clients,
            keys,
            unknown_in,
            rich,
            removing,
            recurring,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn what_was_done_one_at_a_time_is_accepted(shape in shapes(120), seed: u64) {
        let verdict = check(&draw(shape, seed).0, BUDGET);
        // The search may run out of steps only where values recur.
        let is_right = verdict == Verdict::Linearizable || (shape.recurring && verdict == Verdict::Undecided);
        prop_assert!(is_right, "{verdict:?}");
    }

    /// About half of the histories that were tampered with are violations.
    #[test]
    fn a_history_is_judged_as_by_trying_every_order(shape in shapes(9), seed: u64, tampered in 0..3) {
        let (mut history, _) = draw(shape, seed);
        for change in 0..tampered {
            tamper(&mut history, &mut Random::new(seed ^ change as u64));
        }
        judge(&history);
    }
}

#[test]
fn tampering_is_mostly_a_violation() {
    let shape = Shape {
        ops: 9,
        clients: 3,
        keys: 1,
        unknown_in: 9,
        rich: true,
        removing: false,
        recurring: false,
    };
    let violations = (0..300).filter(|&seed| {
        let (mut history, _) = draw(shape, seed);
        tamper(&mut history, &mut Random::new(seed)) && judge(&history).is_some()
    });
    let count = violations.count();
    assert!((100..290).contains(&count), "{count}");
}

/// Not a measurement, but the figures are printed: `--nocapture`.
#[test]
fn twenty_thousand_operations_are_decided() {
    for (name, keys, clients, rich, unknown_in) in [
        ("plain keys", 20, 20, false, 500),
        ("tied keys", 20, 20, true, 500),
        ("hot keys", 2, 40, false, 200),
        ("hot tied keys", 2, 20, true, 500),
    ] {
        let shape = Shape {
            ops: 20_000,
            clients,
            keys,
            unknown_in,
            rich,
            removing: false,
            recurring: false,
        };
        let (mut history, _) = draw(shape, 7);
        let start = std::time::Instant::now();
        let verdict = check(&history, BUDGET);
        let accepted = start.elapsed();
        assert_eq!(verdict, Verdict::Linearizable, "{name}");
        // A read late in the run that returned the first value of its key again.
        let stale = history
            .operations()
            .iter()
            .rposition(|op| matches!(op.op, Op::Get(key) if key < 100) && op.reply().is_some());
        history.set_reply(stale.unwrap(), Reply::Value(None));
        let start = std::time::Instant::now();
        let found = check(&history, BUDGET);
        let refused = start.elapsed();
        println!("{name}: accepted in {accepted:?}, a stale read found in {refused:?}");
        assert!(matches!(found, Verdict::Violation(_)), "{name}: {found:?}");
    }
}

#[test]
fn many_unknown_outcomes_on_tied_keys_that_are_removed_are_decided() {
    for seed in 0..10 {
        let shape = Shape {
            ops: 1_000,
            clients: 12,
            keys: 3,
            unknown_in: 20,
            rich: true,
            removing: true,
            recurring: false,
        };
        let verdict = check(&draw(shape, seed).0, BUDGET);
        assert_eq!(verdict, Verdict::Linearizable, "seed {seed}");
    }
}
