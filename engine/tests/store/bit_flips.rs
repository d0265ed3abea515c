//! Bit flips in stored data must either be harmless or be reported with the affected object's name. Corrupt data is never
//! served.

use std::collections::BTreeMap;
use std::time::Duration;

use trilith::storage::faulty::CrashMode;
use trilith::{Error, ErrorKind, FaultyStorage, Object, Range, Sync};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

use crate::support::store::{Kind, test_both_kinds};
use crate::support::workload::{
    Action, CaseLabel, Change, Progress, State, contents, expected_states, generate_actions,
    is_long_run, key, open, run_workload,
};

/// The part of the storage in which a bit is flipped.
#[derive(Clone, Debug, PartialEq)]
enum Target {
    Meta,
    Object(Object),
}

/// A stopped store's storage, and its expected state after each number of writes.
struct Fixture {
    kind: Kind,
    storage: FaultyStorage,
    states: Vec<State>,
}

impl Fixture {
    fn new(kind: Kind, seed: u64, rounds: usize) -> Self {
        let mut actions = generate_actions(seed, rounds);
        actions.retain(|action| !matches!(action, Action::Checkpoint));
        Self::from_actions(kind, actions)
    }

    /// Builds the smallest store that has every kind of file.
    fn small(kind: Kind) -> Self {
        let put = |key_id, seed: u8, len: usize| {
            let value = (0..len).map(|i| seed.wrapping_mul(i as u8 | 1));
            Change::Put(key(key_id), value.collect())
        };
        let deletes = vec![Change::DeleteRange(key(3), key(5)), Change::Delete(key(9))];
        let mut actions = vec![
            Action::Write(vec![put(1, 1, 40), put(2, 2, 600)]),
            Action::Write(vec![put(3, 3, 30), put(9, 9, 20)]),
            Action::Flush,
            Action::Write(vec![put(3, 4, 25), put(6, 6, 30)]),
            Action::Flush,
            // The first two tables are compacted; this one stays in level 0.
            Action::Write(deletes),
            Action::Write(vec![put(7, 7, 700)]),
            Action::Flush,
        ];
        actions.extend((0..6).map(|n| Action::Write(vec![put(10 + n, n as u8, 24)])));
        Self::from_actions(kind, actions)
    }

    fn from_actions(kind: Kind, actions: Vec<Action>) -> Self {
        let storage = FaultyStorage::new();
        let runtime = TestRuntime::new(5);
        let (sync, interval, progress) = (Sync::Always, Duration::ZERO, Progress::default());
        let run = run_workload(
            kind, &storage, &runtime, sync, &actions, interval, &progress,
        );
        // Drop the store after its last action: closing it would leave no WAL tail.
        runtime.block_on(async { drop(run.await.unwrap()) });
        runtime.kill_all();
        Self {
            kind,
            storage: storage.restart(CrashMode::ProcessKilled),
            states: expected_states(&actions),
        }
    }

    fn targets(&self) -> Vec<(Target, u64)> {
        let meta = self.storage.meta().unwrap().len() as u64;
        let objects = self.storage.objects().into_iter();
        let objects = objects.map(|(object, len)| (Target::Object(object), len));
        [(Target::Meta, meta)].into_iter().chain(objects).collect()
    }

    /// Opens a copy of the store with the given bits flipped, and reads all of its data.
    fn read_with_flips(&self, flips: &[(Target, u64, u8)], compact: bool) -> Outcome {
        let storage = self.storage.restart(CrashMode::ProcessKilled);
        for (target, offset, bit) in flips {
            assert!(match target {
                Target::Meta => storage.flip_meta(*offset, *bit),
                Target::Object(object) => storage.flip(object, *offset, *bit),
            });
        }
        let runtime = TestRuntime::new(3);
        let outcome = runtime.block_on(self.read_all(&storage, &runtime, flips.len(), compact));
        runtime.kill_all();
        outcome
    }

    async fn read_all(
        &self,
        storage: &FaultyStorage,
        runtime: &TestRuntime,
        flips: usize,
        compact: bool,
    ) -> Outcome {
        let db = match open(self.kind, storage, runtime, Sync::Always).await {
            Ok(db) => db,
            Err(error) => return Outcome::Reported(vec![error]),
        };
        let mut errors = db.verify().await.unwrap().problems;
        if compact {
            errors.extend(db.compact().await.err());
        }
        let is_truncated = !db.stats().cuts.is_empty();
        // WAL truncation drops the last writes, which no later record proves durable: at most one record per flip.
        let max_lost = if is_truncated { flips } else { 0 };
        let states = &self.states[self.states.len().saturating_sub(1 + max_lost)..];
        let is_valid = |key: &[u8], value: Option<&[u8]>| {
            (states.iter()).any(|state| state.get(key).map(Vec::as_slice) == value)
        };
        for key_id in 0..70 {
            let key = key(key_id);
            match db.get(&key).await {
                Ok(value) => assert!(
                    is_valid(&key, value.as_deref()),
                    "get of {key_id} is wrong: {value:?}"
                ),
                Err(error) => errors.push(error),
            }
        }
        for range in [Range::all(), Range::all().reversed()] {
            let mut found = Vec::new();
            errors.extend(db.scan(range, &mut found).await.err());
            for (key, value) in found {
                assert!(
                    is_valid(&key, Some(&value)),
                    "the scan of key {key:?} returned an incorrect value"
                );
            }
        }
        if !errors.is_empty() {
            return Outcome::Reported(errors);
        }
        let found = contents(&db).await.unwrap();
        assert!(
            states.contains(&found),
            "the full scan matches no valid state"
        );
        match is_truncated {
            true => Outcome::Truncated,
            false => Outcome::Harmless,
        }
    }

    /// Checks that all errors indicate corruption, and that at least one names a corrupted target.
    fn check_errors(&self, errors: &[Error], flips: &[(Target, u64, u8)]) {
        // A flipped version number appears as a newer format.
        let kinds = [ErrorKind::Corrupt, ErrorKind::Missing, ErrorKind::Newer];
        for error in errors {
            assert!(kinds.contains(&error.kind()), "{error} for {flips:?}");
        }
        let names_target = errors.iter().any(|error| {
            flips.iter().any(|(target, ..)| match target {
                Target::Meta => error.object().is_none() && error.to_string().contains("manifest"),
                Target::Object(object) => error.object() == Some(object),
            })
        });
        assert!(
            names_target,
            "no error names the corrupted target: {errors:?} for {flips:?}"
        );
    }
}

#[derive(Debug)]
enum Outcome {
    Harmless,
    Truncated,
    Reported(Vec<Error>),
}

fn every_bit_flip_is_reported_or_harmless(kind: Kind) {
    let fixture = Fixture::small(kind);
    let mut tally: BTreeMap<String, [u32; 3]> = BTreeMap::new();
    for (target, len) in fixture.targets() {
        let name = match &target {
            Target::Meta => "meta".to_owned(),
            Target::Object(object) => object.to_string(),
        };
        for bit in 0..len * 8 {
            let (offset, bit) = (bit / 8, (bit % 8) as u8);
            let flips = [(target.clone(), offset, bit)];
            let _case = CaseLabel(format!("{flips:?} of {len}"));
            let compact = (offset + u64::from(bit)).is_multiple_of(5);
            let outcome = fixture.read_with_flips(&flips, compact);
            let tally = tally.entry(format!("{name} ({len} bytes)")).or_default();
            match outcome {
                Outcome::Harmless => tally[0] += 1,
                Outcome::Truncated => {
                    let is_segment = matches!(target, Target::Object(Object::Segment(_)));
                    assert!(is_segment, "{flips:?}");
                    tally[1] += 1;
                }
                Outcome::Reported(errors) => {
                    fixture.check_errors(&errors, &flips);
                    tally[2] += 1;
                }
            }
        }
    }
    println!("harmless, truncated, reported: {tally:#?}");
    let total = |outcome: usize| tally.values().map(|tally| tally[outcome]).sum::<u32>();
    let [harmless, truncated, reported] = [0, 1, 2].map(total);
    assert!(harmless * 20 < reported, "{tally:?}");
    assert!(
        tally.len() >= 6,
        "expected the manifest, a segment, tables and value files: {tally:?}"
    );
    assert!(truncated > 0, "{tally:?}");
}

fn random_flips_in_a_larger_store_are_reported_or_harmless(kind: Kind) {
    let fixture = Fixture::new(kind, 23, 12);
    let targets = fixture.targets();
    let total: u64 = targets.iter().map(|(_, len)| len).sum();
    let cases = if is_long_run() { 100_000 } else { 10_000 };
    let mut random = Random::new(99);
    let mut reported = 0;
    for case in 0..cases {
        let flips: Vec<_> = (0..1 + case % 3)
            .map(|_| {
                let mut at = random.below(total);
                let hit = targets.iter().find(|(_, len)| {
                    let hit = at < *len;
                    at -= if hit { 0 } else { *len };
                    hit
                });
                (hit.unwrap().0.clone(), at, random.below(8) as u8)
            })
            .collect();
        let _case = CaseLabel(format!("{case}: {flips:?}"));
        if let Outcome::Reported(errors) = fixture.read_with_flips(&flips, case % 5 == 0) {
            fixture.check_errors(&errors, &flips);
            reported += 1;
        }
    }
    assert!(reported * 10 > cases * 8, "{reported} of {cases}");
}

test_both_kinds!(
    every_bit_flip_is_reported_or_harmless,
    random_flips_in_a_larger_store_are_reported_or_harmless,
);
