//! The cost of operations in bytes and records written, and in cache misses. `--nocapture` prints the measurements.

use super::*;

const LEN: u64 = 20_000;

fn name(number: u64) -> Vec<u8> {
    format!("element:{number:012}").into()
}

fn score(number: u64) -> f64 {
    Random::new(number).below(1 << 30) as f64
}

fn zadd(set: &mut SortedSet, disk: &dyn Chunks, number: u64) -> Result<Option<f64>, Abort> {
    set.insert(disk, &name(number), score(number))
}

/// Asserts upper bounds on the mean bytes and records that a command writes.
fn assert_writes<C: Collection, T>(
    label: &str,
    key: &mut TestKey<C>,
    (max_bytes, max_records): (usize, f64),
    command: impl Fn(&mut C, &dyn Chunks, u64) -> Result<T, Abort>,
) {
    (key.written_bytes, key.written_records) = (0, 0);
    for number in LEN..LEN + 2000 {
        key.run(|handle, chunks| command(handle, chunks, number));
    }
    let bytes = key.written_bytes / 2000;
    let records = key.written_records as f64 / 2000.0;
    println!("{label}: {bytes} bytes in {records:.2} records");
    assert!(bytes <= max_bytes && records <= max_records, "{label}");
}

#[test]
fn a_write_changes_few_bytes() {
    let hset = |hash: &mut Hash, disk: &dyn Chunks, at| hash.insert(disk, &name(at), b"value");
    let limits = Limits::default();
    assert_writes(
        "HSET",
        &mut build_collection(limits, LEN, hset),
        (450, 2.3),
        hset,
    );
    assert_writes(
        "ZADD",
        &mut build_collection(limits, LEN, zadd),
        (1700, 6.5),
        zadd,
    );
}

#[test]
fn a_score_update_rewrites_no_chunk_above_the_common_ancestor() {
    let mut key = build_collection(Limits::default(), LEN, zadd);
    // The header, a bucket and a leaf.
    assert_writes("ZINCRBY", &mut key, (1000, 3.05), |set, disk, number| {
        set.insert(disk, &name(number - LEN), score(number - LEN) + 1.0)
    });
}

#[test]
fn queue_write_cost_stays_bounded_over_time() {
    for (is_legacy, len, job_bytes, max_cost) in [
        (true, 40, 100, (750, 2.0)),
        (true, 3000, 20, (500, 1.3)),
        (true, 3000, 1000, (950, 2.2)),
        // The larger head and tail are overwritten in place, so the record count matters more than the bytes.
        (false, 40, 100, (1600, 1.2)),
        (false, 3000, 20, (1200, 1.1)),
        (false, 3000, 1000, (950, 2.2)),
    ] {
        let job = vec![b'j'; job_bytes];
        let mut key = TestKey::<List>::new(Limits::default());
        key.context.is_legacy = is_legacy;
        key.run_each(0..len, |list, disk, _| list.push(disk, End::Front, &job));
        let chunks = key.disk.chunks.len();
        let label = format!("{len} jobs of {job_bytes}");
        for _ in 0..8 {
            assert_writes(&label, &mut key, max_cost, |list, disk, at| match at % 2 {
                0 => list.push(disk, End::Front, &job),
                _ => list.pop(disk, End::Back, 1).map(drop),
            });
        }
        assert!(key.disk.chunks.len() <= chunks + 4);
    }
}

#[test]
fn a_hash_that_has_shrunk_has_few_buckets() {
    let mut key = build_collection(Limits::default(), 5000, add_field);
    key.run_each(1..5000, |hash, disk, at| hash.remove(disk, &element(at)));
    assert_eq!(key.disk.chunks.len(), 1);
}

#[test]
fn large_commands_on_uncached_chunks_have_few_cache_misses() {
    let mut key = build_collection(Limits::default(), LEN, add_scored);
    key.evict();
    key.run(|set, disk| {
        let mut writes = (0..300).map(|number| (name(number), number as f64 * 3000.5));
        let updates = writes.clone().map(|(member, score)| (member, Some(score)));
        set.prefetch_writes(disk, updates)?;
        writes.try_for_each(|(member, score)| set.insert(disk, &member, score).map(drop))
    });
    assert!(key.cache_misses < 15, "{}", key.cache_misses);
    key.evict();
    key.run(|set, disk| set.remove_range(disk, 100..2000));
    assert!(key.cache_misses < 15, "{}", key.cache_misses);
    key.evict();
    key.written_records = 0;
    key.run(|set, disk| set.remove_range(disk, 5..u64::MAX));
    assert!(key.cache_misses < 8 && key.written_records == 1);
}

fn long_element(number: u64) -> Vec<u8> {
    [name(number), vec![b'v'; 600_000]].concat()
}

/// Runs a command without the pruning that [`TestKey::run`] does afterwards.
fn run_unpruned<T>(
    key: &mut TestKey<SortedSet>,
    command: impl FnOnce(&mut SortedSet, &dyn Chunks) -> Result<T, Abort>,
) {
    let mut set = key.open().unwrap();
    command(&mut set, &key.disk).unwrap();
    key.save(set);
}

#[test]
fn long_members_are_pruned_incrementally_and_small_pops_add_no_backlog() {
    let mut key = build_collection(Limits::default(), 11, |set: &mut SortedSet, disk, at| {
        set.insert(disk, &long_element(at), at as f64)
    });
    run_unpruned(&mut key, |set, disk| set.remove_range(disk, 0..10));
    let bytes = |key: &TestKey<SortedSet>| key.open().unwrap().bytes();
    let before = bytes(&key);
    for number in 0..100 {
        run_unpruned(&mut key, |set, disk| {
            set.insert(disk, &name(2 * number), 0.0)?;
            set.insert(disk, &name(2 * number + 1), 0.0)?;
            set.pop(disk, End::Front, 2)
        });
    }
    assert!(bytes(&key) < before + 500);
    assert!(key.prune());
    assert!((before / 2..before).contains(&bytes(&key)));
    key.assert_no_leak(|set, disk| drop(set.pop(disk, End::Front, 1)));
}

#[test]
fn a_trim_does_not_rewrite_the_long_elements_that_it_keeps() {
    let element = |at| if at < 2 { long_element(at) } else { name(at) };
    let mut set = build_collection(Limits::default(), 2000, |set: &mut SortedSet, disk, at| {
        set.insert(disk, &element(at), at as f64)
    });
    let mut list = build_collection(Limits::default(), 2000, |list: &mut List, disk, number| {
        list.push(disk, End::Back, &element(number))
    });
    (set.written_bytes, list.written_bytes) = (0, 0);
    set.run(|set, disk| set.remove_range(disk, 2..2000));
    list.run(|list, disk| list.trim(disk, 0..2));
    assert!(set.written_bytes + list.written_bytes < 600_000);
}
