//! Multi-threaded tests of the hash table.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::*;

/// Returns a value that repeats its key and sequence number, so that readers can verify it.
fn expected_value(key: u64, seq: u64) -> Vec<u8> {
    let word = (key << 40 | seq).to_le_bytes();
    let len = 40 + (seq % 300) as usize;
    word.into_iter().cycle().take(len).collect()
}

#[test]
fn readers_never_see_a_torn_or_an_older_record() {
    const KEYS: u64 = 2_000;
    const WRITES: u64 = 150_000;
    let memory = small_memory();
    // For each key, the newest sequence number that is known to be published.
    let published: Vec<AtomicU64> = (0..KEYS).map(|_| AtomicU64::new(0)).collect();
    let done = AtomicBool::new(false);
    let reads = AtomicU64::new(0);
    let writer = |thread: u64| {
        let mut set = memory.chunk_set();
        let mut rng = Rng(thread);
        for seq in 1..=WRITES {
            let key = rng.below(KEYS / 2) * 2 + thread;
            // Released chunks are not flushed anywhere: only the hash table is under test.
            let value = expected_value(key, seq);
            let bytes = key.to_le_bytes();
            let record = put(&bytes, seq, &value);
            let mut retries = 0;
            let addr = loop {
                match set.write(&record) {
                    Some(addr) => break addr,
                    None => set = memory.chunk_set(),
                }
                retries += 1;
                assert!(retries < 1_000_000, "{:?}", memory.stats());
                std::thread::yield_now();
            };
            memory.publish(hash_key(&bytes), addr).unwrap();
            published[key as usize].store(seq, Ordering::Release);
            if set.chunks().bytes() > ARENA_BYTES / 4 {
                set = memory.chunk_set();
            }
        }
    };
    let reader = |thread: u64| {
        let mut rng = Rng(thread + 100);
        let mut value = Vec::new();
        let mut count = 0;
        while !done.load(Ordering::Relaxed) {
            let key = rng.below(KEYS);
            let min_seq = published[key as usize].load(Ordering::Acquire);
            value.clear();
            let bytes = key.to_le_bytes();
            let hash = hash_key(&bytes);
            if let Probe::Hit { seq, .. } = memory.probe(hash, &bytes, MAX_SEQ, &mut value) {
                assert!(seq >= min_seq, "key {key}: {seq} after {min_seq}");
                assert_eq!(value, expected_value(key, seq));
                count += 1;
            } else if min_seq != 0 && thread == 0 {
                // Simulates a disk read that began before newer versions were published.
                let stale = expected_value(key, min_seq);
                memory.fill(hash, &put(&bytes, min_seq, &stale), min_seq);
            }
        }
        reads.fetch_add(count, Ordering::Relaxed);
    };
    std::thread::scope(|scope| {
        let writers = [0, 1].map(|thread| scope.spawn(move || writer(thread)));
        for thread in 0..3 {
            scope.spawn(move || reader(thread));
        }
        let sweeper = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                memory.sweep(0, |key, _| key[0] == 7).for_each(drop);
                std::thread::yield_now();
            }
        });
        let results = writers.map(|writer| writer.join());
        done.store(true, Ordering::Relaxed);
        sweeper.join().unwrap();
        assert!(results.iter().all(Result::is_ok));
    });
    let stats = memory.stats();
    assert!(stats.evicted > 1000, "{stats:?}");
    assert!(reads.load(Ordering::Relaxed) > 1000);
    memory.evict_all_clean();
    assert_eq!((memory.stats().slots_used, memory.dirty_slots()), (0, 0));
}
