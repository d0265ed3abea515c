//! Generates the model test's operations from a seed.

use trilith_store::Range;
use trilith_store::random::Random;

use crate::model::{KEY_COUNT, Operation, Write, key};

pub(crate) fn operations(seed: u32, count: u32) -> Vec<Operation> {
    let mut rng = Random::new(u64::from(seed));
    (0..count).map(|_| operation(&mut rng)).collect()
}

fn key_index(rng: &mut Random) -> u16 {
    rng.index(usize::from(KEY_COUNT)) as u16
}

fn between(rng: &mut Random, low: u64, high: u64) -> u64 {
    low + rng.below(high - low)
}

fn value_len(rng: &mut Random) -> u16 {
    let (low, high) = match rng.below(11) {
        0..8 => (0, 120),
        8..10 => (120, 690),
        _ => (700, 2500),
    };
    between(rng, low, high) as u16
}

fn single_write(rng: &mut Random) -> Write {
    match rng.below(17) {
        0..10 => Write::Put {
            key_id: key_index(rng),
            len: value_len(rng),
            seed: rng.next(),
        },
        10..12 => Write::PutWithTtl {
            key_id: key_index(rng),
            len: value_len(rng),
            seed: rng.next(),
            ttl_ms: match rng.below(3) {
                0 => 1,
                1 => between(rng, 1, 2000),
                _ => 3_600_000,
            },
        },
        12..16 => Write::Delete {
            key_id: key_index(rng),
        },
        _ => Write::DeleteRange {
            start: key_index(rng),
            end: (rng.below(10) > 0).then(|| key_index(rng)),
        },
    }
}

fn write(rng: &mut Random) -> Write {
    if rng.below(9) > 0 {
        return single_write(rng);
    }
    let count = between(rng, 1, 12);
    Write::Batch((0..count).map(|_| single_write(rng)).collect())
}

fn range(rng: &mut Random) -> Range {
    let range = match rng.below(5) {
        0 => Range::all(),
        1 => Range::from(&key(key_index(rng))),
        2 => Range::between(&key(key_index(rng)), &key(key_index(rng))),
        3 => Range::prefix(format!("k/{:02}", rng.below(20)).as_bytes()),
        _ => Range::prefix(b"\xff"),
    };
    if rng.coin_flip() {
        range.reversed()
    } else {
        range
    }
}

fn operation(rng: &mut Random) -> Operation {
    match rng.below(128) {
        0..60 => Operation::Write(write(rng)),
        60..70 => {
            let (low, high) = match rng.coin_flip() {
                true => (20, 150),
                false => (300, 600),
            };
            Operation::Fill {
                first: key_index(rng),
                count: between(rng, 20, 120) as u16,
                len: between(rng, low, high) as u16,
            }
        }
        70..74 => {
            let count = between(rng, 1, 20);
            let puts = (0..count).map(|_| (key_index(rng), value_len(rng)));
            Operation::ConcurrentPuts(puts.collect())
        }
        74..76 => Operation::CancelledPut((key_index(rng), value_len(rng))),
        76..96 => Operation::Get(key_index(rng)),
        96..98 => Operation::GetAll,
        98..106 => {
            let count = rng.below(12);
            let range = range(rng);
            let writes = (0..count).map(|_| write(rng)).collect();
            Operation::Scan { range, writes }
        }
        106..110 => Operation::Snapshot,
        110..114 => Operation::ReadSnapshot {
            index: rng.index(3),
            range: range(rng),
        },
        114..116 => Operation::DropSnapshot(rng.index(3)),
        116..119 => Operation::AdvanceTime(rng.below(1500)),
        119..122 => Operation::Flush,
        122 => Operation::Compact,
        123 => Operation::Sync,
        124 => Operation::Checkpoint,
        125..127 => Operation::Reopen {
            close: rng.coin_flip(),
        },
        _ => Operation::Verify,
    }
}
