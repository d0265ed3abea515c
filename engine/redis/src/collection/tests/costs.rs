//! What operations cost: bytes and records written, and halts. `--nocapture` shows the figures.

use super::*;

const LEN: u64 = 20_000;

fn name(number: u64) -> Vec<u8> {
    format!("element:{number:012}").into()
}

/// Checks the mean bytes and records that a command writes.
fn assert_writes<C: Collection, T>(
    what: &str,
    key: &mut Key<C>,
    (bytes_max, records_max): (usize, f64),
    command: impl Fn(&mut C, &dyn Nodes, u64) -> Result<T, Abort>,
) {
    (key.written_bytes, key.written_records) = (0, 0);
    for number in LEN..LEN + 2000 {
        key.run(|handle, nodes| command(handle, nodes, number));
    }
    let (bytes, records) = (
        key.written_bytes / 2000,
        key.written_records as f64 / 2000.0,
    );
    println!("{what}: {bytes} bytes in {records:.2} records");
    assert!(bytes <= bytes_max && records <= records_max, "{what}");
}

#[test]
fn a_write_changes_few_bytes() {
    let set = |hash: &mut Hash, n: &dyn Nodes, number| hash.insert(n, &name(number), b"value");
    assert_writes(
        "HSET",
        &mut filled(Limits::default(), LEN, set),
        (450, 2.3),
        set,
    );
    let add = |set: &mut SortedSet, n: &dyn Nodes, number| {
        set.insert(n, &name(number), Random::new(number).below(1 << 30) as f64)
    };
    assert_writes(
        "ZADD",
        &mut filled(Limits::default(), LEN, add),
        (1700, 6.5),
        add,
    );
}

#[test]
fn a_new_score_rewrites_no_node_above_the_fork_of_its_two_paths() {
    let score = |number| Random::new(number).below(1 << 30) as f64;
    let mut key = filled(Limits::default(), LEN, |set: &mut SortedSet, n, number| {
        set.insert(n, &name(number), score(number))
    });
    // The header, a bucket and a leaf.
    assert_writes("ZINCRBY", &mut key, (1000, 3.05), |set, n, number| {
        set.insert(n, &name(number - LEN), score(number - LEN) + 1.0)
    });
}

#[test]
fn a_queue_stays_cheap_however_long_it_is_used() {
    for (is_legacy, len, job_bytes, most) in [
        (true, 40, 100, (750, 2.0)),
        (true, 3000, 20, (500, 1.3)),
        (true, 3000, 1000, (950, 2.2)),
        // Longer ends are overwritten in place, so records cost more than bytes.
        (false, 40, 100, (1600, 1.2)),
        (false, 3000, 20, (1200, 1.1)),
        (false, 3000, 1000, (950, 2.2)),
    ] {
        let job = vec![b'j'; job_bytes];
        let mut key = Key::<List>::new(Limits::default());
        key.context.is_legacy = is_legacy;
        key.run(|list, n| (0..len).try_for_each(|_| list.push(n, End::Front, &job).map(drop)));
        let nodes = key.disk.nodes.len();
        for _ in 0..8 {
            assert_writes(
                &format!("{len} jobs of {job_bytes}"),
                &mut key,
                most,
                |list, n, number| match number % 2 {
                    0 => list.push(n, End::Front, &job),
                    _ => list.pop(n, End::Back, 1).map(drop),
                },
            );
        }
        assert!(key.disk.nodes.len() <= nodes + 4);
    }
}

#[test]
fn a_hash_that_has_shrunk_has_few_buckets() {
    let mut key = filled(Limits::default(), 5000, add_field);
    key.run(|hash, n| (1..5000).try_for_each(|number| hash.remove(n, &element(number)).map(drop)));
    assert_eq!(key.disk.nodes.len(), 1);
}

#[test]
fn long_commands_on_cold_nodes_halt_a_few_times() {
    let mut key = filled(Limits::default(), LEN, add_scored);
    key.evict();
    key.run(|set, n| {
        let writes = (0..300).map(|number| (name(number), number as f64 * 3000.5));
        set.prefetch_writes(
            n,
            writes.clone().map(|(member, score)| (member, Some(score))),
        )?;
        writes
            .into_iter()
            .try_for_each(|(member, score)| set.insert(n, &member, score).map(drop))
    });
    assert!(key.halts < 15, "{}", key.halts);
    key.evict();
    key.run(|set, n| set.remove_range(n, 100..2000));
    assert!(key.halts < 15, "{}", key.halts);
    key.evict();
    key.written_records = 0;
    key.run(|set, n| set.remove_range(n, 5..u64::MAX));
    assert!(key.halts < 8 && key.written_records == 1);
}

fn long_element(number: u64) -> Vec<u8> {
    [name(number), vec![b'v'; 600_000]].concat()
}

/// Runs a command without the step of pruning that [`Key::run`] adds.
fn run_unpruned<T>(
    key: &mut Key<SortedSet>,
    command: impl FnOnce(&mut SortedSet, &dyn Nodes) -> Result<T, Abort>,
) {
    let mut set = key.open().unwrap();
    command(&mut set, &key.disk).unwrap();
    key.save(set);
}

#[test]
fn long_members_are_pruned_a_few_at_a_time_and_small_pops_add_no_backlog() {
    let mut key = filled(Limits::default(), 11, |set: &mut SortedSet, n, number| {
        set.insert(n, &long_element(number), number as f64)
    });
    run_unpruned(&mut key, |set, n| set.remove_range(n, 0..10));
    let bytes = |key: &Key<SortedSet>| key.open().unwrap().bytes();
    let before = bytes(&key);
    for number in 0..100 {
        run_unpruned(&mut key, |set, n| {
            set.insert(n, &name(2 * number), 0.0)?;
            set.insert(n, &name(2 * number + 1), 0.0)?;
            set.pop(n, End::Front, 2)
        });
    }
    assert!(bytes(&key) < before + 500);
    assert!(key.prune());
    assert!((before / 2..before).contains(&bytes(&key)));
    key.assert_no_leak(|set, n| drop(set.pop(n, End::Front, 1)));
}

#[test]
fn a_trim_does_not_rewrite_the_long_elements_that_it_keeps() {
    let element = |number| {
        if number < 2 {
            long_element(number)
        } else {
            name(number)
        }
    };
    let mut set = filled(Limits::default(), 2000, |set: &mut SortedSet, n, number| {
        set.insert(n, &element(number), number as f64)
    });
    let mut list = filled(Limits::default(), 2000, |list: &mut List, n, number| {
        list.push(n, End::Back, &element(number))
    });
    (set.written_bytes, list.written_bytes) = (0, 0);
    set.run(|set, n| set.remove_range(n, 2..2000));
    list.run(|list, n| list.trim(n, 0..2));
    assert!(set.written_bytes + list.written_bytes < 600_000);
}
