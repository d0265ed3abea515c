//! Tests of the hot-key list and the preload limits.

use std::collections::BTreeSet;

use super::*;

fn hot_keys(memory: &Memory) -> BTreeSet<Vec<u8>> {
    let mut keys = BTreeSet::new();
    let mut from = Some(0);
    while let Some(bucket) = from {
        from = memory.hot_keys(bucket, |hot| {
            assert!(hot.record_bytes >= 16 + hot.key.len());
            keys.insert(hot.key.to_vec());
        });
    }
    keys
}

#[test]
fn hot_keys_are_recently_read_keys_with_inline_values() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let separated = Kind::PutSeparated(Default::default());
    for i in 0..3000_u64 {
        let key = i.to_be_bytes();
        let kind = [Kind::PUT, Kind::Delete, separated][(i % 3) as usize];
        let record = Record {
            kind,
            ..put(&key, i, &[7; 9])
        };
        apply(&mut set, &record);
    }
    assert!(hot_keys(&memory).is_empty());
    let read: Vec<u64> = (0..3000).filter(|i| i % 7 == 0).collect();
    for i in &read {
        assert!(get(&memory, &i.to_be_bytes()).is_some());
    }
    let expected = read.iter().filter(|i| *i % 3 == 0);
    let expected: BTreeSet<_> = expected.map(|i| i.to_be_bytes().to_vec()).collect();
    assert_eq!(hot_keys(&memory), expected);
    // A key stays hot when it is overwritten.
    for i in 0..3000_u64 {
        apply(&mut set, &put(&i.to_be_bytes(), 5000 + i, b"new"));
    }
    assert_eq!(hot_keys(&memory).len(), read.len());
    drop(set);
    memory.evict_all_clean();
    assert!(hot_keys(&memory).is_empty());
}

#[test]
fn preloading_never_evicts() {
    let memory = small_memory();
    let mut filled = 0_u64;
    while memory.can_preload() {
        let key = filled.to_be_bytes();
        assert!(memory.fill(hash_key(&key), &put(&key, 1, &[1; 100]), 1));
        filled += 1;
    }
    let stats = memory.stats();
    assert_eq!((stats.evicted, stats.slots_used as u64), (0, filled));
    assert!(stats.free_chunks >= stats.chunks / 4);
    let (keys, bytes) = memory.preload_limits();
    // Each record takes 136 bytes.
    let max_records = keys.min(bytes / 136) as u64;
    let expected = max_records * 8 / 10..=max_records;
    assert!(expected.contains(&filled), "{filled} of {max_records}");
}
