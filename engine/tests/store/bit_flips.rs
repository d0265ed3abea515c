//! Bit flips in stored data must either be harmless or be reported with the affected object's name. Corrupt data is never
//! served.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::support::store::{Kind, test_both_kinds};
use crate::support::workload::{
    Action, CaseLabel, Progress, State, contents, expected_states, generate_actions, is_long_run,
    open, run_workload,
};
use trilith::storage::faulty::CrashMode;
use trilith::{Error, ErrorKind, FaultyStorage, Object, Range, Sync};
use trilith_store::random::Random;
use trilith_store::sim::TestRuntime;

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
        let value = |n: u8, len: usize| -> Vec<u8> {
            (0..len).map(|i| n.wrapping_mul(i as u8 | 1)).collect()
        };
        use crate::support::workload::{Change, key};
        let mut actions = vec![
            Action::Write(vec![
                Change::Put(key(1), value(1, 40)),
                Change::Put(key(2), value(2, 600)),
            ]),
            Action::Write(vec![
                Change::Put(key(3), value(3, 30)),
                Change::Put(key(9), value(9, 20)),
            ]),
            Action::Flush,
            Action::Write(vec![
                Change::Put(key(3), value(4, 25)),
                Change::Put(key(6), value(6, 30)),
            ]),
            Action::Flush,
            // The first two tables are compacted; this one stays in level 0.
            Action::Write(vec![
                Change::DeleteRange(key(3), key(5)),
                Change::Delete(key(9)),
            ]),
            Action::Write(vec![Change::Put(key(7), value(7, 700))]),
            Action::Flush,
        ];
        actions.extend(
            (0..6).map(|n| Action::Write(vec![Change::Put(key(10 + n), value(n as u8, 24))])),
        );
        Self::from_actions(kind, actions)
    }

    fn from_actions(kind: Kind, actions: Vec<Action>) -> Self {
        let storage = FaultyStorage::new();
        let runtime = TestRuntime::new(5);
        let progress = Progress::default();
        runtime.block_on(async {
            // Drop the store after its last action: closing it would leave no WAL tail.
            let db = run_workload(
                kind,
                &storage,
                &runtime,
                Sync::Always,
                &actions,
                Duration::ZERO,
                &progress,
            )
            .await
            .unwrap();
            drop(db);
        });
        runtime.kill_all();
        Self {
            kind,
            storage: storage.restart(CrashMode::ProcessKilled),
            states: expected_states(&actions),
        }
    }

    fn targets(&self) -> Vec<(Target, u64)> {
        let meta = self.storage.meta().unwrap().len() as u64;
        let objects = self
            .storage
            .objects()
            .into_iter()
            .map(|(object, len)| (Target::Object(object), len));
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
        let truncations = db.stats().cuts.len();
        let total_writes = self.states.len() - 1;
        // WAL truncation drops the last writes, which no later record proves durable: at most one record per flip.
        let candidates = if truncations > 0 {
            total_writes.saturating_sub(flips)..=total_writes
        } else {
            total_writes..=total_writes
        };
        let is_valid = |key: &[u8], value: Option<&[u8]>| {
            candidates
                .clone()
                .any(|writes| self.states[writes].get(key).map(Vec::as_slice) == value)
        };
        for key_id in 0..70 {
            let key = crate::support::workload::key(key_id);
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
            candidates
                .clone()
                .any(|writes| self.states[writes] == found),
            "the full scan matches no valid state"
        );
        if truncations > 0 {
            Outcome::Truncated
        } else {
            Outcome::Harmless
        }
    }

    /// Checks that all errors indicate corruption, and that at least one names a corrupted target.
    fn check_errors(&self, errors: &[Error], flips: &[(Target, u64, u8)]) {
        for error in errors {
            // A flipped version number appears as a newer format.
            assert!(
                matches!(
                    error.kind(),
                    ErrorKind::Corrupt | ErrorKind::Missing | ErrorKind::Newer
                ),
                "{error} for {flips:?}"
            );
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
            let outcome =
                fixture.read_with_flips(&flips, (offset + u64::from(bit)).is_multiple_of(5));
            let tally = tally.entry(format!("{name} ({len} bytes)")).or_default();
            match outcome {
                Outcome::Harmless => tally[0] += 1,
                Outcome::Truncated => {
                    assert!(
                        matches!(target, Target::Object(Object::Segment(_))),
                        "{flips:?}"
                    );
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
    let harmless: u32 = tally.values().map(|tally| tally[0]).sum();
    let reported: u32 = tally.values().map(|tally| tally[2]).sum();
    assert!(harmless * 20 < reported, "{tally:?}");
    assert!(
        tally.len() >= 6,
        "expected the manifest, a segment, tables and value files: {tally:?}"
    );
    assert!(
        tally.values().map(|tally| tally[1]).sum::<u32>() > 0,
        "{tally:?}"
    );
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
