//! Proptest strategies for the model test's operations, so that failing cases shrink.

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use trilith::Range;

use super::operations::{KEY_COUNT, Operation, Write, key};

fn value_len() -> impl Strategy<Value = u16> {
    prop_oneof![8 => 0u16..120, 2 => 120u16..690, 1 => 700u16..2500]
}

fn plain_write() -> impl Strategy<Value = Write> {
    let key_id = 0..KEY_COUNT;
    // Some keys expire during the run, and some do not.
    let ttl = prop_oneof![Just(1u64), 1u64..2000, Just(3_600_000)];
    prop_oneof![
        10 => (key_id.clone(), value_len(), any::<u64>()).prop_map(|(key_id, len, seed)| Write::Put { key_id, len, seed }),
        2 => (key_id.clone(), value_len(), any::<u64>(), ttl)
            .prop_map(|(key_id, len, seed, ttl_ms)| Write::PutWithTtl { key_id, len, seed, ttl_ms }),
        4 => key_id.clone().prop_map(|key_id| Write::Delete { key_id }),
        1 => (key_id.clone(), option::weighted(0.9, key_id))
            .prop_map(|(start, end)| Write::DeleteRange { start, end }),
    ]
}

fn write() -> impl Strategy<Value = Write> {
    prop_oneof![8 => plain_write(), 1 => vec(plain_write(), 1..12).prop_map(Write::Batch)]
}

fn range() -> impl Strategy<Value = Range> {
    let key_id = 0..KEY_COUNT;
    let range = prop_oneof![
        Just(Range::all()),
        key_id.clone().prop_map(|key_id| Range::from(&key(key_id))),
        (key_id.clone(), key_id).prop_map(|(a, b)| Range::between(&key(a), &key(b))),
        (0u16..20).prop_map(|group| Range::prefix(format!("k/{group:02}").as_bytes())),
        Just(Range::prefix(b"\xff")),
    ];
    (range, any::<bool>())
        .prop_map(|(range, reverse)| if reverse { range.reversed() } else { range })
}

fn operation() -> impl Strategy<Value = Operation> {
    let fill_len = prop_oneof![20u16..150, 300u16..600];
    prop_oneof![
        60 => write().prop_map(Operation::Write),
        10 => (0..KEY_COUNT, 20u16..120, fill_len)
            .prop_map(|(first, count, len)| Operation::Fill { first, count, len }),
        4 => btree_map(0..KEY_COUNT, value_len(), 1..20).prop_map(Operation::ConcurrentPuts),
        2 => (0..KEY_COUNT, value_len()).prop_map(Operation::CancelledPut),
        20 => (0..KEY_COUNT).prop_map(Operation::Get),
        2 => Just(Operation::GetAll),
        8 => (range(), vec(write(), 0..12)).prop_map(|(range, writes)| Operation::Scan { range, writes }),
        4 => Just(Operation::Snapshot),
        4 => (0usize..3, range()).prop_map(|(index, range)| Operation::ReadSnapshot { index, range }),
        2 => (0usize..3).prop_map(Operation::DropSnapshot),
        4 => (0u64..1500).prop_map(Operation::AdvanceTime),
        4 => Just(Operation::Flush),
        2 => Just(Operation::Compact),
        1 => Just(Operation::Sync),
        1 => Just(Operation::Checkpoint),
        3 => any::<bool>().prop_map(|close| Operation::Reopen { close }),
        1 => Just(Operation::Verify),
    ]
}

/// Generates the operations of one run.
pub fn operations(max_len: usize) -> impl Strategy<Value = Vec<Operation>> {
    vec(operation(), 1..max_len)
}
