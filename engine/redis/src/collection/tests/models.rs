//! Random operations against the standard library's collections, with cold nodes and changing limits.

use std::ops::Range;

use super::*;
use crate::collection::deque::Deque;
use crate::collection::tree::Tree;

const STEPS: u64 = 3000;

/// Calls `step` with whether the collection is to grow, and now and then `check`.
fn walk<C: Collection, M: Default>(
    step: fn(&mut Key<C>, &mut M, &mut Random, bool),
    check: fn(&mut Key<C>, &M),
) {
    let limits = [
        TINY,
        Limits::default(),
        Limits {
            packed_bytes: 500,
            node_bytes: 200,
        },
        Limits {
            packed_bytes: 0,
            node_bytes: 0,
        },
    ];
    for seed in 0..6 {
        let (mut key, mut model, mut random) =
            (Key::new(TINY), M::default(), Random::new(seed as u64));
        for number in 0..STEPS {
            key.context.limits = *limits.get(seed).unwrap_or(&limits[random.index(4)]);
            key.context.seed = random.next();
            if random.below(20) == 0 {
                key.evict();
            }
            step(&mut key, &mut model, &mut random, number < STEPS / 2);
            if number % 250 == 20 {
                check(&mut key, &model);
            }
        }
    }
}

fn any_end(random: &mut Random) -> End {
    [End::Front, End::Back][random.index(2)]
}

fn ranks(random: &mut Random, len: usize, most: u64) -> (Range<u64>, Range<usize>) {
    let start = random.below(len as u64 + 2);
    let end = start + random.below(most);
    (start..end, len.min(start as usize)..len.min(end as usize))
}

fn pop<T>(model: &mut Vec<T>, end: End, count: usize) -> Vec<T> {
    match end {
        End::Front => model.drain(..count.min(model.len())).collect(),
        End::Back => model
            .drain(model.len().saturating_sub(count)..)
            .rev()
            .collect(),
    }
}

#[test]
fn a_hash_is_a_map() {
    walk::<Hash, BTreeMap<Bytes, Bytes>>(
        |key, model, random, grows| {
            let (field, value) = (element(random.below(400)), element(random.below(20)));
            assert_eq!(
                key.run(|hash, n| hash.get(n, &field)).as_ref(),
                model.get(&field)
            );
            if grows == (random.below(10) > 0) {
                assert_eq!(
                    key.run(|hash, n| hash.insert(n, &field, &value)),
                    model.insert(field, value).is_none()
                );
            } else {
                assert_eq!(
                    key.run(|hash, n| hash.remove(n, &field)),
                    model.remove(&field).is_some()
                );
            }
            assert_eq!(key.open().unwrap().len(), model.len() as u64);
        },
        |key, model| {
            let mut all = key.run(|hash, n| hash.all(n));
            all.sort();
            assert_eq!(all, Vec::from_iter(model.clone()));
            key.assert_no_leak(|hash, n| {
                model
                    .keys()
                    .for_each(|field| assert!(hash.remove(n, field).unwrap()))
            });
        },
    );
}

#[test]
fn a_set_is_a_set() {
    walk::<Set, BTreeSet<Bytes>>(
        |key, model, random, grows| {
            let member = element(random.below(150));
            assert_eq!(
                key.run(|set, n| set.contains(n, &member)),
                model.contains(&member)
            );
            match grows == (random.below(10) > 0) {
                true => assert_eq!(
                    key.run(|set, n| set.insert(n, &member)),
                    model.insert(member)
                ),
                false => assert_eq!(
                    key.run(|set, n| set.remove(n, &member)),
                    model.remove(&member)
                ),
            }
        },
        |key, model| assert_eq!(BTreeSet::from_iter(key.run(|set, n| set.all(n))), *model),
    );
}

fn list_step(key: &mut Key<List>, model: &mut Vec<Bytes>, random: &mut Random, grows: bool) {
    let (new, old) = (element(random.below(60)), element(random.below(60)));
    let (end, count, len) = (any_end(random), random.index(4), model.len());
    let (asked, there) = ranks(random, len, 30);
    assert_eq!(
        key.run(|list, n| list.range(n, asked.clone())),
        model[there.clone()]
    );
    match random.below(if grows { 16 } else { 8 }) {
        0 => assert_eq!(
            key.run(|list, n| list.pop(n, end, count as u64)),
            pop(model, end, count)
        ),
        1 => {
            let is_set = key.run(|list, n| list.set(n, asked.start, &new));
            assert_eq!(
                is_set,
                model.get_mut(there.start).map(|old| *old = new).is_some()
            );
        }
        2 => {
            let pivot = model.iter().position(|element| *element == old);
            assert_eq!(
                key.run(|list, n| list.insert(n, &old, end, &new)),
                pivot.is_some()
            );
            if let Some(pivot) = pivot {
                model.insert(pivot + usize::from(end == End::Back), new);
            }
        }
        3 => {
            let mut found = pop(
                &mut (0..len).filter(|&at| model[at] == old).collect(),
                end,
                count,
            );
            assert_eq!(
                key.run(|list, n| list.remove(n, &old, end, count as u64)),
                found.len() as u64
            );
            found.sort_unstable();
            found.iter().rev().for_each(|&at| drop(model.remove(at)));
        }
        4 => {
            let keep = if !grows && random.below(40) == 0 {
                there
            } else {
                count.min(len / 2)..len - len / 200
            };
            key.run(|list, n| list.trim(n, keep.start as u64..keep.end as u64));
            *model = model[keep].to_vec();
        }
        _ => {
            key.run(|list, n| list.push(n, end, &new));
            model.insert(if end == End::Front { 0 } else { len }, new);
        }
    }
}

#[test]
fn a_list_is_a_vector() {
    walk(list_step, |key, model| {
        assert_eq!(key.run(|list, n| list.range(n, 0..u64::MAX)), *model);
        key.assert_no_leak(|list, n| drop(list.pop(n, End::Back, 7).unwrap()));
    });
}

fn sorted_set_step(
    key: &mut Key<SortedSet>,
    model: &mut Vec<(Bytes, f64)>,
    random: &mut Random,
    grows: bool,
) {
    let member = element(random.below(700));
    let scores = [
        f64::NEG_INFINITY,
        -0.0,
        0.0,
        5e-324,
        f64::INFINITY,
        random.below(99) as f64 / 3.0 - 16.0,
    ];
    let score = scores[random.index(12).min(5)];
    let (end, count, or_equal) = (any_end(random), random.index(3), random.coin_flip());
    let rank = model.iter().position(|(other, _)| *other == member);
    assert_eq!(
        key.run(|set, n| set.rank(n, &member)),
        rank.map(|rank| rank as u64)
    );
    let below = model.partition_point(|&(_, other)| other < score || (or_equal && other == score));
    assert_eq!(
        key.run(|set, n| set.count_below_score(n, score, or_equal)),
        below as u64
    );
    match random.below(if grows { 16 } else { 6 }) {
        0 => assert_eq!(
            key.run(|set, n| set.pop(n, end, count as u64)),
            pop(model, end, count)
        ),
        1 => assert_eq!(
            key.run(|set, n| set.remove(n, &member)),
            rank.map(|rank| model.remove(rank)).is_some()
        ),
        2 => {
            let most = if !grows && random.below(20) == 0 {
                500
            } else {
                5
            };
            let (asked, there) = ranks(random, model.len(), most);
            assert_eq!(
                key.run(|set, n| set.remove_range(n, asked.clone())),
                model.drain(there).len() as u64
            );
        }
        _ => {
            assert_eq!(
                key.run(|set, n| set.insert(n, &member, score)),
                rank.map(|rank| model.remove(rank).1)
            );
            let rank = model.partition_point(|other| (other.1, &other.0) < (score, &member));
            model.insert(rank, (member, score));
        }
    }
}

#[test]
fn a_sorted_set_is_a_sorted_vector() {
    walk(sorted_set_step, |key, model| {
        assert_eq!(key.run(|set, n| set.range(n, 0..u64::MAX)), *model);
        key.assert_no_leak(|set, n| {
            model
                .iter()
                .for_each(|(member, _)| assert!(set.remove(n, member).unwrap()))
        });
    });
}

#[test]
fn ranks_stay_right_while_scores_change_and_counts_pass_multiples_of_128() {
    const LEN: u64 = 3_000;
    for limits in [TINY, Limits::default()] {
        let (mut key, mut random) = (Key::<SortedSet>::new(limits), Random::new(1));
        let mut scores = BTreeMap::new();
        for step in 0..10 * LEN {
            let member = element(random.below(LEN));
            // Scores drift upwards, so that subtrees fill and empty.
            let score = match scores.get(&member) {
                Some(old) if random.coin_flip() => old + random.below(9),
                _ => step + random.below(4 * LEN),
            };
            key.run(|set, n| set.insert(n, &member, score as f64));
            scores.insert(member, score);
        }
        let sorted = BTreeSet::from_iter(scores.iter().map(|(member, score)| (score, member)));
        for (rank, (_, member)) in (0..).zip(sorted) {
            assert_eq!(key.run(|set, n| set.rank(n, member)), Some(rank));
        }
        key.assert_no_leak(|set, n| {
            (scores.keys()).for_each(|member| assert!(set.remove(n, member).unwrap()));
        });
    }
}

#[test]
fn a_deep_tree_and_a_deque_share_a_buffer() {
    let (n, b) = (&NoNodes, &mut Buffer::new(Key::<List>::new(TINY).context));
    let (mut tree, mut deque, mut model) = (Tree::default(), Deque::default(), Vec::new());
    let mut random = Random::new(1);
    for number in 0..STEPS {
        let (key, value) = (Bytes::from(format!("{number:08}")), element(number));
        assert!(tree.insert(n, b, &key, &element(number + 1)).unwrap());
        assert!(!tree.insert(n, b, &key, &value).unwrap());
        deque.push(n, b, End::Back, &key, &value).unwrap();
        model.push((key, value));
        if random.below(8) == 0 {
            let (asked, there) = ranks(&mut random, model.len(), 8);
            tree.remove_range(n, b, asked.clone()).unwrap();
            deque.remove_range(n, b, asked).unwrap();
            model.drain(there);
        }
        let key = Bytes::from(format!("{:08}", random.below(number + 2)));
        let found = model.binary_search_by_key(&&key, |(key, _)| key);
        let rank = (found.unwrap_or_else(|rank| rank) as u64, found.is_ok());
        assert_eq!(
            [
                tree.rank(n, b, &key).unwrap(),
                deque.rank(n, b, &key).unwrap()
            ],
            [rank; 2]
        );
        assert_eq!(
            tree.get(n, b, &key).unwrap().as_ref(),
            found.ok().map(|rank| &model[rank].1)
        );
    }
    let mut descriptor = Vec::new();
    tree.encode(&mut descriptor);
    assert!(descriptor.pop().unwrap() >= 5, "the height");
    let contents = deque.contents(n, b, 0..STEPS).unwrap();
    assert_eq!(contents.finish(n, b).unwrap(), model);
    tree.remove_range(n, b, 0..STEPS).unwrap();
    deque.remove_range(n, b, 0..STEPS).unwrap();
    while b.detached != 0 {
        Tree::prune(n, b).unwrap();
    }
    assert_eq!((b.node_bytes(), b.changed_nodes()), (0, 0));
}
