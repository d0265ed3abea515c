//! Tests of the hash table and arena, including a comparison with a model.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::*;
use crate::record::{MAX_SEQ, hash_key};

mod garbage;
mod hot;
mod overwrite;
#[cfg(not(target_family = "wasm"))]
mod threads;

const TABLE_BYTES: usize = 160 << 10;
const ARENA_BYTES: usize = 1 << 20;

fn small_memory() -> Arc<Memory> {
    Memory::new(TABLE_BYTES, ARENA_BYTES, |_, _| ()).unwrap()
}

fn put<'a>(key: &'a [u8], seq: u64, value: &'a [u8]) -> Record<'a> {
    Record::put(key, seq, value)
}

fn delete(key: &[u8], seq: u64) -> Record<'_> {
    Record {
        kind: Kind::Delete,
        ..put(key, seq, &[])
    }
}

/// Writes and publishes a record, as a memtable does.
fn apply(set: &mut ChunkSet, record: &Record<'_>) -> PreviousVersion {
    let addr = set.write(record).unwrap();
    assert_eq!(set.chunks().record(addr, MAX_SEQ), *record);
    let memory = set.chunks().memory();
    memory.publish(hash_key(record.key), addr).unwrap()
}

fn overwrite(set: &mut ChunkSet, record: &Record<'_>, floor: u64) -> OverwriteResult {
    // SAFETY: the tests that call this have one thread, and borrow no record across the call.
    unsafe { set.overwrite(hash_key(record.key), record, floor) }
}

fn get(memory: &Memory, key: &[u8]) -> Option<(u64, Kind, Vec<u8>)> {
    let mut value = Vec::new();
    match memory.probe(hash_key(key), key, MAX_SEQ, &mut value) {
        Probe::Hit { seq, kind, .. } => Some((seq, kind, value)),
        Probe::Newer => panic!("no record is newer than the maximum sequence number"),
        Probe::Missing => None,
    }
}

fn count_cached(memory: &Memory, keys: Range<u64>) -> usize {
    let found = keys.filter_map(|key| get(memory, &key.to_be_bytes()));
    found.count()
}

struct Rng(u64);

impl Rng {
    fn below(&mut self, n: u64) -> u64 {
        let product = self.0.wrapping_mul(6_364_136_223_846_793_005);
        self.0 = product.wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % n
    }
}

#[test]
fn published_records_of_any_key_and_value_length_are_found() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let bytes: Vec<u8> = (0..60_000u32).map(|i| i as u8).collect();
    let lengths = [0, 1, 7, 8, 9, 15, 16, 17, 100, 255, 4_000, 60_000];
    for (i, &key_len) in lengths.iter().enumerate() {
        for &value_len in &lengths[..if key_len > 300 { 4 } else { 11 }] {
            let record = Record {
                key: &bytes[..key_len],
                seq: (i as u64) << 40 | value_len as u64,
                kind: Kind::PUT,
                deadline_ms: value_len as u64 % 3,
                value: &bytes[..value_len],
            };
            apply(&mut set, &record);
            let mut value = b"before".to_vec();
            let probe = memory.probe(hash_key(record.key), record.key, MAX_SEQ, &mut value);
            let Probe::Hit {
                seq,
                kind: Kind::PUT,
                deadline_ms,
                addr,
            } = probe
            else {
                panic!("{probe:?}");
            };
            assert_eq!((seq, deadline_ms), (record.seq, record.deadline_ms));
            assert_eq!(&value[6..], record.value);
            assert_eq!(set.chunks().record(addr, MAX_SEQ), record);
        }
    }
}

#[test]
fn publish_returns_the_previous_version() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let before = apply(&mut set, &put(b"k", 1, b"one"));
    assert_eq!(before, PreviousVersion::Unknown);
    let expiring = Record {
        deadline_ms: 77,
        ..put(b"k", 2, b"two")
    };
    let known = |seq, deadline_ms| PreviousVersion::Known {
        seq,
        kind: Kind::PUT,
        deadline_ms,
    };
    assert_eq!(apply(&mut set, &expiring), known(1, 0));
    assert_eq!(apply(&mut set, &delete(b"k", 3)), known(2, 77));
    assert_eq!(get(&memory, b"k"), Some((3, Kind::Delete, Vec::new())));
    assert_eq!(memory.stats().slots_used, 1);
    assert_eq!(memory.dirty_slots(), 1);
}

#[test]
fn a_probe_at_an_older_snapshot_returns_newer() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    apply(&mut set, &put(b"k", 5, b"v"));
    let mut value = Vec::new();
    let probe = memory.probe(hash_key(b"k"), b"k", 4, &mut value);
    assert_eq!(probe, Probe::Newer);
    assert!(value.is_empty());
    let probe = memory.probe(hash_key(b"k"), b"k", 5, &mut value);
    assert!(matches!(probe, Probe::Hit { seq: 5, .. }));
}

#[test]
fn clean_records_are_evicted_on_demand_unless_recently_read() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let key = |i: u64| i.to_be_bytes();
    for i in 0..1000 {
        apply(&mut set, &put(&key(i), i + 1, &[7; 100]));
    }
    drop(set);
    assert_eq!(memory.dirty_slots(), 0);
    assert_eq!(count_cached(&memory, 0..100), 100);
    let mut set = memory.chunk_set();
    for i in 10_000..16_500 {
        apply(&mut set, &put(&key(i), i, &[8; 100]));
    }
    assert_eq!(count_cached(&memory, 0..100), 100);
    assert_eq!(count_cached(&memory, 100..1000), 0);
    assert_eq!(memory.stats().kept, 100);
    assert_eq!(memory.stats().evicted, 900);
    assert_eq!(count_cached(&memory, 10_000..16_500), 6_500);
}

#[test]
fn a_record_gets_only_one_second_chance_per_read() {
    let memory = small_memory();
    let mut seq = 0;
    // Cycles through the whole arena repeatedly, in sets of about one chunk.
    let mut write_keys = |keys: Range<u64>| {
        let mut set = memory.chunk_set();
        for (i, key) in keys.enumerate() {
            if i % 1000 == 999 {
                set = memory.chunk_set();
            }
            seq += 1;
            apply(&mut set, &put(&key.to_be_bytes(), seq, &[7; 100]));
        }
    };
    write_keys(0..3_000);
    assert_eq!(count_cached(&memory, 0..3_000), 3_000);
    write_keys(10_000..60_000);
    // Half of each chunk gets a second chance, but not a third.
    let kept = memory.stats().kept;
    assert!((1_000..=1_600).contains(&kept), "{kept}");
}

#[test]
fn a_fill_that_evicts_a_newer_version_of_its_own_key_is_rejected() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    apply(&mut set, &put(b"k", 10, b"new"));
    let mut i = 0u64;
    while memory.stats().free_chunks > 1 {
        i += 1;
        apply(&mut set, &put(&i.to_be_bytes(), 1, &[7; 100]));
    }
    drop(set);
    let hash = hash_key(b"k");
    for _ in 0..2 {
        assert!(!memory.fill(hash, &put(b"k", 5, b"old"), 9));
    }
    assert_eq!(get(&memory, b"k"), None, "the key was in the oldest chunk");
}

#[test]
fn dirty_records_are_never_evicted_and_writes_fail_when_memory_is_full() {
    let memory = small_memory();
    for value_len in [0usize, 30, 1000] {
        let mut set = memory.chunk_set();
        let value = vec![1; value_len];
        let mut written = 0u64;
        while let Some(addr) = set.write(&put(&written.to_be_bytes(), written, &value)) {
            let key = written.to_be_bytes();
            assert!(memory.publish(hash_key(&key), addr).is_some());
            written += 1;
        }
        assert!(written > 500);
        for i in 0..written {
            let found = get(&memory, &i.to_be_bytes());
            assert_eq!(found, Some((i, Kind::PUT, value.clone())));
        }
        assert_eq!(memory.dirty_slots() as u64, written);
        let shared = Arc::clone(set.chunks());
        assert_eq!(shared.records().count() as u64, written);
        drop(set);
        let dirty = memory.dirty_slots() as u64;
        assert_eq!(dirty, written, "a reader still holds the chunks");
        drop(shared);
        assert_eq!(memory.dirty_slots(), 0);
    }
    memory.evict_all_clean();
    let stats = memory.stats();
    assert_eq!((stats.slots_used, stats.free_chunks), (0, stats.chunks));
}

#[test]
fn a_record_too_large_for_a_chunk_is_rejected() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let value = vec![0; memory.stats().chunk_bytes];
    assert!(!memory.fits(&put(b"k", 1, &value)));
    assert_eq!(set.write(&put(b"k", 1, &value)), None);
    let longest_key = vec![0; 65_535];
    assert!(set.write(&put(&longest_key, 1, b"v")).is_some());
    let oversized_key = vec![0; 65_536];
    assert_eq!(set.write(&put(&oversized_key, 1, b"v")), None);
}

#[test]
fn a_stale_fill_is_rejected_even_after_the_newer_version_is_evicted() {
    let memory = small_memory();
    let hash = hash_key(b"k");
    let (old, new) = (put(b"k", 5, b"old"), put(b"k", 10, b"new"));
    let mut set = memory.chunk_set();
    apply(&mut set, &new);
    assert!(!memory.fill(hash, &old, 9), "the entry is newer");
    drop(set);
    memory.evict_all_clean();
    assert_eq!(get(&memory, b"k"), None);
    assert!(!memory.fill(hash, &old, 9), "a newer entry was evicted");
    assert!(memory.fill(hash, &new, 10));
    assert!(!memory.fill(hash, &new, 10), "the key is already cached");
    assert_eq!(get(&memory, b"k"), Some((10, Kind::PUT, b"new".to_vec())));
    assert!(!memory.fill(hash_key(b"j"), &delete(b"j", 11), 11));
}

#[test]
fn fills_use_free_memory_immediately_but_evict_only_for_repeated_keys() {
    let memory = small_memory();
    let fill = |i: u64| {
        let key = i.to_be_bytes();
        memory.fill(hash_key(&key), &put(&key, 1, &[3; 200]), 1)
    };
    let admitted = (0..4_000).take_while(|&i| fill(i)).count();
    assert!(admitted > 3_000, "{admitted}");
    let chunk_records = memory.stats().chunk_bytes as u64 / 224;
    let admitted_when_full = (10_000..20_000).filter(|&i| fill(i)).count() as u64;
    assert!(
        admitted_when_full < 2 * chunk_records,
        "{admitted_when_full} keys seen once were admitted to a full memory"
    );
    let admitted_on_retry = (30_000..31_000).filter(|&i| !fill(i) && fill(i)).count();
    assert!(admitted_on_retry > 990, "{admitted_on_retry}");
    assert!(memory.stats().evicted > 0);
}

#[test]
fn a_sweep_removes_covered_keys_and_rejects_stale_fills() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    for i in 0..2000u64 {
        apply(&mut set, &put(&i.to_be_bytes(), i + 1, b"v"));
    }
    let end = 1000u64.to_be_bytes();
    let covered = |key: &[u8], seq| key < &end[..] && seq < 3000;
    memory.sweep(3000, covered).for_each(drop);
    for i in 0..2000u64 {
        assert_eq!(get(&memory, &i.to_be_bytes()).is_some(), i >= 1000, "{i}");
    }
    assert_eq!(memory.dirty_slots(), 1000);
    let key = 5u64.to_be_bytes();
    assert!(!memory.fill(hash_key(&key), &put(&key, 6, b"v"), 2999));
    assert!(memory.fill(hash_key(&key), &put(&key, 3001, b"v"), 3001));
}

#[test]
fn conditional_removal_requires_the_current_address() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    let hash = hash_key(b"k");
    let first = set.write(&put(b"k", 1, b"v")).unwrap();
    memory.publish(hash, first);
    let second = set.write(&put(b"k", 2, b"v")).unwrap();
    memory.publish(hash, second);
    memory.remove_if(hash, first);
    assert!(get(&memory, b"k").is_some());
    memory.remove_if(hash, second);
    assert_eq!(get(&memory, b"k"), None);
    assert!(!memory.fill(hash, &put(b"k", 1, b"v"), 1));
}

#[test]
fn batched_probes_match_single_probes() {
    let memory = small_memory();
    let mut set = memory.chunk_set();
    for i in (0..100u64).step_by(2) {
        apply(&mut set, &put(&i.to_be_bytes(), i + 1, &i.to_be_bytes()));
    }
    let keys: Vec<_> = (0..100u64).map(u64::to_be_bytes).collect();
    let hashed: Vec<_> = keys.iter().map(|key| (hash_key(key), &key[..])).collect();
    let mut next = 0;
    memory.probe_batch(&hashed, 90, |i, probe, value| {
        assert_eq!(i, next);
        next += 1;
        let mut single = Vec::new();
        let (hash, key) = hashed[i];
        assert_eq!(probe, memory.probe(hash, key, 90, &mut single));
        assert_eq!(*value, single);
        let _ = std::mem::take(value);
    });
    assert_eq!(next, 100);
}

#[test]
fn an_arena_releases_and_reacquires_chunks() {
    let memory = Memory::new(TABLE_BYTES * 8, ARENA_BYTES * 8, |_, _| ()).unwrap();
    let total = memory.stats().chunks;
    assert_eq!(total, 32);
    let write = |set: &mut ChunkSet, keys: Range<u64>| {
        for key in keys {
            apply(set, &put(&key.to_be_bytes(), key + 1, &[7; 1000]));
        }
    };
    let cached = |keys| count_cached(&memory, keys);
    let mut flushed = memory.chunk_set();
    write(&mut flushed, 0..6_000);
    drop(flushed);
    let mut active = memory.chunk_set();
    write(&mut active, 10_000..11_000);
    assert_eq!(cached(5_900..6_000), 100);

    let released = std::cell::Cell::new(0);
    let release_excess =
        || while memory.release_chunks(|_, bytes| released.set(released.get() + bytes)) {};
    assert_eq!(memory.limit_arena(0), 16 * memory.chunk_bytes());
    release_excess();
    assert_eq!(memory.stats().chunks, 16);
    assert_eq!(released.get(), 16 * memory.chunk_bytes());
    assert_eq!(cached(10_000..11_000), 1_000, "dirty records are kept");
    assert_eq!(cached(5_900..6_000), 100, "recently read records are kept");
    assert!(cached(0..5_900) < 3_000);

    // Writes that cannot wait reacquire the released chunks.
    write(&mut active, 20_000..25_000);
    assert!(memory.stats().chunks > 16);
    drop(active);
    release_excess();
    assert_eq!(memory.stats().chunks, 16);
    assert_eq!(memory.limit_arena(usize::MAX), ARENA_BYTES * 8);
    assert_eq!(memory.stats().chunks, total);
}

/// Drives a `Memory` as a store does, with a map in place of the LSM tree.
struct Model {
    memory: Arc<Memory>,
    active: ChunkSet,
    /// Newest version of each key, and whether it was flushed.
    newest: BTreeMap<Vec<u8>, (u64, Kind, Vec<u8>, bool)>,
    seq: u64,
    hits: u64,
}

impl Model {
    fn new() -> Self {
        let memory = small_memory();
        Self {
            active: memory.chunk_set(),
            memory,
            newest: BTreeMap::new(),
            seq: 0,
            hits: 0,
        }
    }

    fn write(&mut self, key: Vec<u8>, kind: Kind, value: Vec<u8>) {
        self.seq += 1;
        let record = Record {
            kind,
            ..put(&key, self.seq, &value)
        };
        let addr = loop {
            match self.active.write(&record) {
                Some(addr) => break addr,
                None => self.flush(),
            }
        };
        let before = self.memory.publish(hash_key(&key), addr).unwrap();
        match (self.newest.get(&key), before) {
            (Some(newest), PreviousVersion::Known { seq, kind, .. }) => {
                assert_eq!((newest.0, newest.1), (seq, kind));
            }
            (Some(&(.., flushed)), PreviousVersion::Unknown) => assert!(flushed),
            (None, before) => assert_eq!(before, PreviousVersion::Unknown),
        }
        self.newest.insert(key, (self.seq, kind, value, false));
    }

    fn flush(&mut self) {
        self.active = self.memory.chunk_set();
        for newest in self.newest.values_mut() {
            newest.3 = true;
        }
    }

    fn read(&mut self, key: &[u8]) {
        match (get(&self.memory, key), self.newest.get(key)) {
            (Some(found), Some((seq, kind, value, _))) => {
                assert_eq!(found, (*seq, *kind, value.clone()));
                self.hits += 1;
            }
            (None, Some((seq, kind, value, flushed))) => {
                assert!(flushed, "a dirty record was lost");
                let record = Record {
                    kind: *kind,
                    ..put(key, *seq, value)
                };
                self.memory.fill(hash_key(key), &record, self.seq);
            }
            (None, None) => (),
            (Some(found), None) => panic!("{found:?} was never written"),
        }
    }

    fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        self.seq += 1;
        let covered = |key: &[u8]| start <= key && key < end;
        let sweep = self.memory.sweep(self.seq, |key, _| covered(key));
        sweep.for_each(drop);
        self.newest.retain(|key, _| !covered(key));
    }
}

#[test]
fn the_hash_table_matches_a_model_under_eviction_and_overflow() {
    // Few long values fill the arena; many short ones fill the table and its buckets.
    for (seed, keys, max_value_len) in [(1, 3_000, 900), (2, 40_000, 9), (3, 400, 9_000)] {
        let mut rng = Rng(seed);
        let mut model = Model::new();
        for round in 0..150_000u64 {
            let skewed = rng.below(keys).min(rng.below(keys));
            let key = format!("key{skewed}").into_bytes();
            match rng.below(100) {
                0..40 => {
                    let value = vec![round as u8; rng.below(max_value_len) as usize];
                    model.write(key, Kind::PUT, value);
                }
                40..45 => model.write(key, Kind::Delete, Vec::new()),
                99 if round % 50 == 0 => model.delete_range(&key, &[key.as_slice(), b"9"].concat()),
                98 if round % 200 == 0 => model.flush(),
                97 if round % 2000 == 0 => model.memory.evict_all_clean(),
                _ => model.read(&key),
            }
        }
        let keys: Vec<_> = model.newest.keys().cloned().collect();
        for key in keys {
            model.read(&key);
        }
        let stats = model.memory.stats();
        assert!(
            stats.evicted > 1000 && stats.kept > 100 && stats.filled > 100,
            "{stats:?}"
        );
        assert!(model.hits > 20_000, "{}", model.hits);
        model.flush();
        model.memory.evict_all_clean();
        assert_eq!(model.memory.stats().slots_used, 0);
    }
}
