//! Model tests: random operations compared with the standard library's collections, with cache misses and changing limits.

use super::*;
use crate::collection::deque::Deque;
use crate::collection::tree::Tree;

const OPERATIONS: u64 = 3000;

/// Calls `operation` repeatedly, passing whether the collection should grow, and calls `check` periodically.
fn run_model<C: Collection, M: Default>(
    operation: fn(&mut TestKey<C>, &mut M, &mut Random, bool),
    check: fn(&mut TestKey<C>, &M),
) {
    let custom = |packed_bytes, chunk_bytes| Limits {
        packed_bytes,
        chunk_bytes,
    };
    let limits = [TINY, Limits::default(), custom(500, 200), custom(0, 0)];
    for seed in 0..6 {
        let (mut key, mut model) = (TestKey::new(TINY), M::default());
        let mut random = Random::new(seed as u64);
        for number in 0..OPERATIONS {
            key.context.limits = *limits.get(seed).unwrap_or(&limits[random.index(4)]);
            key.context.seed = random.next();
            if random.below(20) == 0 {
                key.evict();
            }
            operation(&mut key, &mut model, &mut random, number < OPERATIONS / 2);
            if number % 250 == 20 {
                check(&mut key, &model);
            }
        }
    }
}

fn random_end(random: &mut Random) -> End {
    [End::Front, End::Back][random.index(2)]
}

fn random_ranks(random: &mut Random, len: usize, max_len: u64) -> (Range<u64>, Range<usize>) {
    let start = random.below(len as u64 + 2);
    let end = start + random.below(max_len);
    (start..end, len.min(start as usize)..len.min(end as usize))
}

fn pop<T>(model: &mut Vec<T>, end: End, count: usize) -> Vec<T> {
    let count = count.min(model.len());
    match end {
        End::Front => model.drain(..count).collect(),
        End::Back => model.drain(model.len() - count..).rev().collect(),
    }
}

#[test]
fn a_hash_matches_a_map_model() {
    run_model::<Hash, BTreeMap<Bytes, Bytes>>(
        |key, model, random, grows| {
            let (field, value) = (element(random.below(400)), element(random.below(20)));
            let found = key.run(|hash, disk| hash.get(disk, &field));
            assert_eq!(found.as_ref(), model.get(&field));
            if grows == (random.below(10) > 0) {
                let is_new = key.run(|hash, disk| hash.insert(disk, &field, &value));
                assert_eq!(is_new, model.insert(field, value).is_none());
            } else {
                let existed = key.run(|hash, disk| hash.remove(disk, &field));
                assert_eq!(existed, model.remove(&field).is_some());
            }
            assert_eq!(key.open().unwrap().len(), model.len() as u64);
        },
        |key, model| {
            let mut all = key.run(|hash, disk| hash.all(disk));
            all.sort();
            assert_eq!(all, Vec::from_iter(model.clone()));
            key.assert_no_leak(|hash, disk| {
                for field in model.keys() {
                    assert!(hash.remove(disk, field).unwrap());
                }
            });
        },
    );
}

#[test]
fn a_set_matches_a_set_model() {
    run_model::<Set, BTreeSet<Bytes>>(
        |key, model, random, grows| {
            let member = element(random.below(150));
            let exists = key.run(|set, disk| set.contains(disk, &member));
            assert_eq!(exists, model.contains(&member));
            if grows == (random.below(10) > 0) {
                let is_new = key.run(|set, disk| set.insert(disk, &member));
                assert_eq!(is_new, model.insert(member));
            } else {
                let existed = key.run(|set, disk| set.remove(disk, &member));
                assert_eq!(existed, model.remove(&member));
            }
        },
        |key, model| {
            let all = key.run(|set, disk| set.all(disk));
            assert_eq!(BTreeSet::from_iter(all), *model);
        },
    );
}

fn list_operation(
    key: &mut TestKey<List>,
    model: &mut Vec<Bytes>,
    random: &mut Random,
    grows: bool,
) {
    let (new, old) = (element(random.below(60)), element(random.below(60)));
    let (end, count, len) = (random_end(random), random.index(4), model.len());
    let (requested, clamped) = random_ranks(random, len, 30);
    let found = key.run(|list, disk| list.range(disk, requested.clone()));
    assert_eq!(found, model[clamped.clone()]);
    match random.below(if grows { 16 } else { 8 }) {
        0 => assert_eq!(
            key.run(|list, disk| list.pop(disk, end, count as u64)),
            pop(model, end, count)
        ),
        1 => {
            let is_set = key.run(|list, disk| list.set(disk, requested.start, &new));
            let replaced = model.get_mut(clamped.start).map(|old| *old = new);
            assert_eq!(is_set, replaced.is_some());
        }
        2 => {
            let pivot = model.iter().position(|element| *element == old);
            let is_inserted = key.run(|list, disk| list.insert(disk, &old, end, &new));
            assert_eq!(is_inserted, pivot.is_some());
            if let Some(pivot) = pivot {
                model.insert(pivot + usize::from(end == End::Back), new);
            }
        }
        3 => {
            let mut matches = (0..len).filter(|&at| model[at] == old).collect();
            let mut found = pop(&mut matches, end, count);
            let removed = key.run(|list, disk| list.remove(disk, &old, end, count as u64));
            assert_eq!(removed, found.len() as u64);
            found.sort_unstable();
            found.iter().rev().for_each(|&at| drop(model.remove(at)));
        }
        4 => {
            let keep = if !grows && random.below(40) == 0 {
                clamped
            } else {
                count.min(len / 2)..len - len / 200
            };
            key.run(|list, disk| list.trim(disk, keep.start as u64..keep.end as u64));
            *model = model[keep].to_vec();
        }
        _ => {
            key.run(|list, disk| list.push(disk, end, &new));
            model.insert(if end == End::Front { 0 } else { len }, new);
        }
    }
}

#[test]
fn a_list_matches_a_vector_model() {
    run_model(list_operation, |key, model| {
        assert_eq!(key.run(|list, disk| list.range(disk, 0..u64::MAX)), *model);
        key.assert_no_leak(|list, disk| drop(list.pop(disk, End::Back, 7).unwrap()));
    });
}

fn sorted_set_operation(
    key: &mut TestKey<SortedSet>,
    model: &mut Vec<(Bytes, f64)>,
    random: &mut Random,
    grows: bool,
) {
    let member = element(random.below(700));
    let fraction = random.below(99) as f64 / 3.0 - 16.0;
    let scores = [-f64::INFINITY, -0.0, 0.0, 5e-324, f64::INFINITY, fraction];
    let score = scores[random.index(12).min(5)];
    let (end, count, or_equal) = (random_end(random), random.index(3), random.coin_flip());
    let rank = model.iter().position(|(other, _)| *other == member);
    let found = key.run(|set, disk| set.rank(disk, &member));
    assert_eq!(found, rank.map(|rank| rank as u64));
    let below = model.partition_point(|&(_, other)| other < score || (or_equal && other == score));
    let counted = key.run(|set, disk| set.count_below_score(disk, score, or_equal));
    assert_eq!(counted, below as u64);
    match random.below(if grows { 16 } else { 6 }) {
        0 => assert_eq!(
            key.run(|set, disk| set.pop(disk, end, count as u64)),
            pop(model, end, count)
        ),
        1 => assert_eq!(
            key.run(|set, disk| set.remove(disk, &member)),
            rank.map(|rank| model.remove(rank)).is_some()
        ),
        2 => {
            let is_long = !grows && random.below(20) == 0;
            let max_len = if is_long { 500 } else { 5 };
            let (requested, clamped) = random_ranks(random, model.len(), max_len);
            let removed = key.run(|set, disk| set.remove_range(disk, requested.clone()));
            assert_eq!(removed, model.drain(clamped).len() as u64);
        }
        _ => {
            let old = key.run(|set, disk| set.insert(disk, &member, score));
            assert_eq!(old, rank.map(|rank| model.remove(rank).1));
            let rank = model.partition_point(|other| (other.1, &other.0) < (score, &member));
            model.insert(rank, (member, score));
        }
    }
}

#[test]
fn a_sorted_set_matches_a_sorted_vector_model() {
    run_model(sorted_set_operation, |key, model| {
        assert_eq!(key.run(|set, disk| set.range(disk, 0..u64::MAX)), *model);
        key.assert_no_leak(|set, disk| {
            for (member, _) in model {
                assert!(set.remove(disk, member).unwrap());
            }
        });
    });
}

#[test]
fn ranks_stay_correct_as_scores_change_and_counts_cross_multiples_of_128() {
    const LEN: u64 = 3_000;
    for limits in [TINY, Limits::default()] {
        let (mut key, mut random) = (TestKey::<SortedSet>::new(limits), Random::new(1));
        let mut scores = BTreeMap::new();
        for iteration in 0..10 * LEN {
            let member = element(random.below(LEN));
            // Scores drift upwards, so that subtrees fill and empty.
            let score = match scores.get(&member) {
                Some(old) if random.coin_flip() => old + random.below(9),
                _ => iteration + random.below(4 * LEN),
            };
            key.run(|set, disk| set.insert(disk, &member, score as f64));
            scores.insert(member, score);
        }
        let sorted = BTreeSet::from_iter(scores.iter().map(|(member, score)| (score, member)));
        for (rank, (_, member)) in (0..).zip(sorted) {
            assert_eq!(key.run(|set, disk| set.rank(disk, member)), Some(rank));
        }
        key.assert_no_leak(|set, disk| {
            (scores.keys()).for_each(|member| assert!(set.remove(disk, member).unwrap()));
        });
    }
}

#[test]
fn a_deep_tree_and_a_deque_share_a_buffer() {
    let chunks = &NoChunks;
    let buffer = &mut Buffer::new(TestKey::<List>::new(TINY).context);
    let (mut tree, mut deque, mut model) = (Tree::default(), Deque::default(), Vec::new());
    let mut random = Random::new(1);
    for number in 0..OPERATIONS {
        let (key, value) = (Bytes::from(format!("{number:08}")), element(number));
        let first_value = element(number + 1);
        assert!(tree.insert(chunks, buffer, &key, &first_value).unwrap());
        assert!(!tree.insert(chunks, buffer, &key, &value).unwrap());
        deque.push(chunks, buffer, End::Back, &key, &value).unwrap();
        model.push((key, value));
        if random.below(8) == 0 {
            let (ranks, clamped) = random_ranks(&mut random, model.len(), 8);
            tree.remove_range(chunks, buffer, ranks.clone()).unwrap();
            deque.remove_range(chunks, buffer, ranks).unwrap();
            model.drain(clamped);
        }
        let key = Bytes::from(format!("{:08}", random.below(number + 2)));
        let found = model.binary_search_by_key(&&key, |(key, _)| key);
        let rank = (found.unwrap_or_else(|rank| rank) as u64, found.is_ok());
        assert_eq!(tree.rank(chunks, buffer, &key).unwrap(), rank);
        assert_eq!(deque.rank(chunks, buffer, &key).unwrap(), rank);
        let value = found.ok().map(|rank| &model[rank].1);
        assert_eq!(tree.get(chunks, buffer, &key).unwrap().as_ref(), value);
    }
    let mut descriptor = Vec::new();
    tree.encode(&mut descriptor);
    assert!(descriptor.pop().unwrap() >= 5, "the tree is too shallow");
    let contents = deque.contents(chunks, buffer, 0..OPERATIONS).unwrap();
    assert_eq!(contents.finish(chunks, buffer).unwrap(), model);
    tree.remove_range(chunks, buffer, 0..OPERATIONS).unwrap();
    deque.remove_range(chunks, buffer, 0..OPERATIONS).unwrap();
    while buffer.detached_head != 0 {
        Tree::prune(chunks, buffer).unwrap();
    }
    assert_eq!((buffer.chunk_bytes(), buffer.changed_chunk_count()), (0, 0));
}
