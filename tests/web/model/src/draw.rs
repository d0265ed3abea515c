//! Steps of the model test, drawn from a seed.

use std::collections::BTreeMap;

use trilith::Range;
use trilith::random::Random;

use crate::model::{KEY_COUNT, Operation, Write, key};

/// So many steps.
pub(crate) fn steps(seed: u32, count: u32) -> Vec<Operation> {
    let mut random = Random::new(u64::from(seed));
    (0..count).map(|_| step(&mut random)).collect()
}

fn at(random: &mut Random) -> u16 {
    random.index(usize::from(KEY_COUNT)) as u16
}

fn between(random: &mut Random, low: u64, high: u64) -> u64 {
    low + random.below(high - low)
}

fn len(random: &mut Random) -> u16 {
    let (low, high) = match random.below(11) {
        0..8 => (0, 120),
        8..10 => (120, 690),
        _ => (700, 2500),
    };
    between(random, low, high) as u16
}

fn plain_write(random: &mut Random) -> Write {
    match random.below(17) {
        0..10 => Write::Put {
            key_id: at(random),
            len: len(random),
            seed: random.next(),
        },
        10..12 => Write::PutFor {
            key_id: at(random),
            len: len(random),
            seed: random.next(),
            ttl_ms: match random.below(3) {
                0 => 1,
                1 => between(random, 1, 2000),
                _ => 3_600_000,
            },
        },
        12..16 => Write::Delete { key_id: at(random) },
        _ => Write::DeleteRange {
            start: at(random),
            end: (random.below(10) > 0).then(|| at(random)),
        },
    }
}

fn write(random: &mut Random) -> Write {
    if random.below(9) > 0 {
        return plain_write(random);
    }
    let count = between(random, 1, 12);
    Write::Batch((0..count).map(|_| plain_write(random)).collect())
}

fn range(random: &mut Random) -> Range {
    let range = match random.below(5) {
        0 => Range::all(),
        1 => Range::from(&key(at(random))),
        2 => Range::between(&key(at(random)), &key(at(random))),
        3 => Range::prefix(format!("k/{:02}", random.below(20)).as_bytes()),
        _ => Range::prefix(b"\xff"),
    };
    if random.coin_flip() {
        range.reversed()
    } else {
        range
    }
}

fn step(random: &mut Random) -> Operation {
    match random.below(128) {
        0..60 => Operation::Write(write(random)),
        60..70 => {
            let (low, high) = if random.coin_flip() {
                (20, 150)
            } else {
                (300, 600)
            };
            Operation::Fill {
                first: at(random),
                count: between(random, 20, 120) as u16,
                len: between(random, low, high) as u16,
            }
        }
        70..74 => {
            let count = between(random, 1, 20);
            let puts: BTreeMap<_, _> = (0..count).map(|_| (at(random), len(random))).collect();
            Operation::ConcurrentPuts(puts)
        }
        74..76 => Operation::CancelledPut((at(random), len(random))),
        76..96 => Operation::Get(at(random)),
        96..98 => Operation::GetAll,
        98..106 => {
            let count = random.below(12);
            let range = range(random);
            let writes = (0..count).map(|_| write(random)).collect();
            Operation::Scan { range, writes }
        }
        106..110 => Operation::Snapshot,
        110..114 => Operation::ReadSnapshot {
            index: random.index(3),
            range: range(random),
        },
        114..116 => Operation::DropSnapshot(random.index(3)),
        116..119 => Operation::AdvanceTime(random.below(1500)),
        119..122 => Operation::Flush,
        122 => Operation::Compact,
        123 => Operation::Sync,
        124 => Operation::Checkpoint,
        125..127 => Operation::Reopen {
            close: random.coin_flip(),
        },
        _ => Operation::Verify,
    }
}
