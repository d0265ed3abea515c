//! Tests of the HyperLogLog commands. The expected replies and events are from Redis 7.0.

use super::{REGISTERS, Reply, Sketch, estimate};
use crate::Mode;
use crate::collection::ChunkKey;
use crate::command::testing::{Store, assert_replies_and_events, parse};
use crate::command::{ApplyParams, METERED_SINCE, SEMANTICS_0_3, Scope, State, apply};
use trilith_store::crc32;
use trilith_store::random::Random;
use trilith_store::ranges::Changes;

#[test]
fn sketches_are_counted_and_merged() {
    assert_replies_and_events(&[
        "PFADD a => :1 | $ pfadd a",
        "PFCOUNT a => :0",
        "PFADD a x y z => :1 | $ pfadd a",
        "PFADD a x => :0",
        "PFADD b z w => :1 | $ pfadd b",
        "PFCOUNT a b none => :4",
        "EXPIRE b 100 => :1 | g expire b",
        "PFMERGE b a => +OK | $ pfadd b",
        "PFCOUNT b => :4",
        "TTL b => :100",
        "APPEND a x => :27 | $ append a",
        "PFCOUNT a => -INVALIDOBJ Corrupted HLL object detected",
        "SET s HYLL => +OK | $ set s",
        "PFADD s x => -WRONGTYPE Key is not a valid HyperLogLog string value.",
    ]);
}

#[test]
fn sparse_and_dense_encodings_match_redis() {
    let mut store = Store::at(1);
    for (elements, len, checksum, count) in [
        (100, 285, 0x2f47_039a, ":100"),
        (1600, 2918, 0x8399_d976, ":1620"),
        (3000, 12304, 0x3402_d992, ":3035"),
    ] {
        let elements: Vec<_> = (0..elements)
            .map(|number| format!("element{number}"))
            .collect();
        store.run(&format!("PFADD k {}", elements.join(" ")));
        let Reply::Bulk(bytes) = store.apply(&parse("GET k").unwrap()) else {
            panic!("not a string");
        };
        assert_eq!((bytes.len(), crc32::hash(&bytes)), (len, checksum));
        assert_eq!(store.run("PFCOUNT k"), count);
    }
}

#[test]
fn a_corrupt_sketch_does_not_panic() {
    let mut rng = Random::new(1);
    for _ in 0..500 {
        let mut bytes = Sketch::EMPTY.finish();
        bytes.truncate(bytes.len() - rng.index(3));
        bytes.extend((0..rng.index(20)).map(|_| rng.next() as u8));
        let mut sketch = Sketch::open(&bytes).unwrap();
        let was_valid = sketch.merge_into(&mut [0; REGISTERS]).is_ok();
        assert_eq!(sketch.histogram().is_ok(), was_valid);
        let raised = sketch.raise(rng.index(REGISTERS), 1 + rng.below(51) as u8);
        assert!(raised.is_ok() || !was_valid);
        assert_eq!(sketch.merge_into(&mut [0; REGISTERS]).is_ok(), was_valid);
    }
    for rank in [51, 63] {
        let histogram = estimate::histogram([[rank; 4]; REGISTERS / 4].into_iter());
        assert_eq!(estimate::count(&histogram), i64::MAX);
    }
}

/// Compares PFCOUNT of one key, which may use the stored histogram, with a union, which reads the registers.
#[track_caller]
fn assert_count_matches_registers(store: &mut Store, key: &str) {
    let counted = store.run(&format!("PFCOUNT {key} none"));
    assert_eq!(store.run(&format!("PFCOUNT {key}")), counted);
}

#[test]
fn the_stored_histogram_follows_every_change_to_a_dense_sketch() {
    let (mut store, mut random) = (Store::at(1), Random::new(1));
    for round in 0..300 {
        let count = [1, 2, 20, 2000][round % 4];
        let elements = Vec::from_iter((0..count).map(|_| random.next().to_string()));
        store.run(&format!("PFADD k {}", elements.join(" ")));
        assert_count_matches_registers(&mut store, "k");
        let (offset, element) = (16 + random.below(12_000), random.next());
        let other = match random.below(12) {
            0 if round > 8 => format!("SETRANGE k {offset} zzzzzzzz"),
            1 if round > 8 => format!("BITFIELD k SET u32 {} 0", 8 * offset),
            2 => format!("PFADD other {element}"),
            3 => "PFMERGE k other".into(),
            4 => "EXPIRE k 100".into(),
            _ => "COPY k copy REPLACE".into(),
        };
        store.run(&other);
        assert_count_matches_registers(&mut store, "k");
        assert_count_matches_registers(&mut store, "copy");
    }
    store.run("SETRANGE k 0 x");
    for line in ["PFCOUNT k", "PFADD k x"] {
        assert!(store.run(line).starts_with("-WRONGTYPE"), "{line}");
    }
}

/// Replicas of an older release apply the same entry, and must write the same header.
#[test]
fn pfcount_needs_no_register_unless_pfadd_ran_under_older_semantics() {
    let elements = Vec::from_iter((0..4000).map(|number| number.to_string()));
    let pfadd = |elements: &[String]| format!("PFADD k {}", elements.join(" "));
    for (semantics, has_histogram) in [(METERED_SINCE, false), (SEMANTICS_0_3, true)] {
        let mut store = Store::at(1);
        store.run(&pfadd(&elements[100..]));
        let (mut scope, mut changes) = (Scope::at(Mode::Cluster, 1, 0), Changes::default());
        scope.params = ApplyParams {
            semantics,
            ..ApplyParams::with_quota(store.quota)
        };
        let mut state = State::new(&store.keyspace, &mut changes, scope);
        apply(&parse(&pfadd(&elements[..100])).unwrap(), &mut state).unwrap();
        store.keyspace.commit(&changes);
        let count = store.run("PFCOUNT k");
        (store.keyspace.records).retain(|key, _| ChunkKey::parse(key).is_none());
        assert_eq!(store.run("PFCOUNT k") == count, has_histogram);
    }
}
