//! Tests of the HyperLogLog commands. The expected replies and events are from Redis 7.0.

use super::{REGISTERS, Reply, Sketch, estimate};
use crate::command::testing::{Store, assert_replies_and_events, parse};
use trilith_store::crc32;
use trilith_store::random::Random;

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
