//! Differential tests against the standard library's `BTreeMap` and `BTreeSet`.

use std::collections::{BTreeMap, BTreeSet};

use super::{Queue, SortedMap, SortedSet, sort_short};
use crate::random::Random;

/// Applies one random operation to the map and the model, and compares the results.
fn apply_random_map_op(
    rng: &mut Random,
    map: &mut SortedMap<u64, u64>,
    model: &mut BTreeMap<u64, u64>,
) {
    let (key, value) = (rng.below(40), rng.next());
    let upto = key + rng.below(20);
    match rng.below(12) {
        0..=3 => assert_eq!(map.insert(key, value), model.insert(key, value)),
        4 => assert_eq!(map.remove(&key), model.remove(&key)),
        5 => {
            *map.entry(key).or_insert(value) += 1;
            *model.entry(key).or_insert(value) += 1;
        }
        6 => {
            let keep = |key: &u64, value: &mut u64| {
                *value ^= 1;
                !key.is_multiple_of(7)
            };
            map.retain(keep);
            model.retain(keep);
        }
        7 => {
            let predicate = |key: u64| key.is_multiple_of(11);
            let extracted: Vec<_> = model.extract_if(.., |key, _| predicate(*key)).collect();
            assert_eq!(map.extract_if(|key, _| predicate(*key)), extracted);
        }
        8 => {
            let (rest, expected) = (map.split_off(&key), model.split_off(&key));
            assert!(rest.iter().eq(&expected));
            map.extend(rest);
            model.extend(expected);
        }
        9 => {
            assert!(map.range(key..upto).eq(model.range(key..upto)));
            assert!(map.range(key..=upto).eq(model.range(key..=upto)));
            assert!(map.range(..upto).eq(model.range(..upto)));
        }
        10 => {
            map.iter_mut().for_each(|(key, value)| *value ^= key);
            model.iter_mut().for_each(|(key, value)| *value ^= key);
        }
        _ => {
            assert_eq!(map.get(&key), model.get(&key));
            assert_eq!(map.contains_key(&key), model.contains_key(&key));
            assert_eq!(map.first_key_value(), model.first_key_value());
            assert_eq!(map.last_key_value(), model.last_key_value());
        }
    }
}

#[test]
fn sorted_map_matches_btree_map() {
    for seed in 0..50 {
        let mut rng = Random::new(seed);
        let (mut map, mut model) = (SortedMap::new(), BTreeMap::new());
        for _ in 0..500 {
            apply_random_map_op(&mut rng, &mut map, &mut model);
            assert!(map.iter().eq(&model), "seed {seed}: {map:?}, not {model:?}");
            assert_eq!(map.len(), model.len());
        }
        assert!(map.into_iter().eq(model));
    }
}

#[test]
fn sorted_set_matches_btree_set() {
    for seed in 0..50 {
        let mut rng = Random::new(seed);
        let (mut set, mut model) = (SortedSet::new(), BTreeSet::new());
        for _ in 0..200 {
            let value = rng.below(40);
            match rng.below(3) {
                0 => assert_eq!(set.remove(&value), model.remove(&value)),
                1 => assert_eq!(set.contains(&value), model.contains(&value)),
                _ => assert_eq!(set.insert(value), model.insert(value)),
            }
            assert!(set.iter().eq(&model), "seed {seed}: {set:?}, not {model:?}");
        }
    }
    let set = SortedSet::from_vec(vec![9, 3, 9, 1]);
    assert_eq!(set, SortedSet::from([9, 3, 9, 1]));
}

/// Applies one random operation to the queue and the model: usually an append, or a removal near the front.
fn apply_random_queue_op(rng: &mut Random, queue: &mut Queue<u64>, model: &mut BTreeMap<u64, u64>) {
    let first = model.keys().next().copied().unwrap_or(0);
    let (target, value) = (first + rng.below(30), rng.next());
    match rng.below(20) {
        0..=8 => {
            let last = model.keys().next_back();
            let next = last.map_or(0, |last| last + 1 + rng.below(2));
            queue.insert(next, value);
            model.insert(next, value);
        }
        9 => {
            queue.insert(target, value);
            model.insert(target, value);
        }
        10 => {
            queue.retain(|number, value| number < target || value % 2 == 0);
            model.retain(|&number, value| number < target || *value % 2 == 0);
        }
        11 => {
            let extracted = model.extract_if(.., |_, value| *value % 8 == 0);
            let extracted: Vec<u64> = extracted.map(|(_, value)| value).collect();
            assert_eq!(queue.extract_if(|value| value % 8 == 0), extracted);
        }
        12 => {
            queue.iter_mut().for_each(|(key, value)| *value ^= key);
            model.iter_mut().for_each(|(key, value)| *value ^= key);
        }
        13 => {
            assert_eq!(queue.get(target), model.get(&target));
            assert_eq!(queue.get_mut(target), model.get_mut(&target));
        }
        _ => assert_eq!(queue.remove(target), model.remove(&target)),
    }
}

#[test]
fn queue_matches_btree_map() {
    for seed in 0..50 {
        let mut rng = Random::new(seed);
        let (mut queue, mut model) = (Queue::new(), BTreeMap::new());
        for _ in 0..500 {
            apply_random_queue_op(&mut rng, &mut queue, &mut model);
            let expected = || model.iter().map(|(&number, value)| (number, value));
            let matches = queue.iter().eq(expected());
            assert!(matches, "seed {seed}: {queue:?}, not {model:?}");
            assert!(queue.iter().rev().eq(expected().rev()));
            assert_eq!(queue.is_empty(), model.is_empty());
        }
    }
}

#[test]
fn short_sort_matches_the_standard_stable_sort() {
    for seed in 0..50 {
        let mut rng = Random::new(seed);
        let mut list: Vec<(u64, usize)> = (0..20).map(|at| (rng.below(8), at)).collect();
        let mut expected = list.clone();
        expected.sort_by_key(|&(key, _)| key);
        sort_short(&mut list, |&(key, _)| key);
        assert_eq!(list, expected);
    }
}

#[test]
fn serialised_form_matches_btree_map_and_set() {
    let pairs = [("b", 2u64), ("a", 1), ("c", 300)].map(|(key, value)| (key.to_owned(), value));
    let (map, model) = (SortedMap::from(pairs.clone()), BTreeMap::from(pairs));
    let bytes = postcard::to_allocvec(&model).unwrap();
    assert_eq!(postcard::to_allocvec(&map).unwrap(), bytes);
    let decoded: SortedMap<String, u64> = postcard::from_bytes(&bytes).unwrap();
    assert_eq!(decoded, map);
    let (set, model) = (SortedSet::from([700u32, 5]), BTreeSet::from([700u32, 5]));
    let bytes = postcard::to_allocvec(&model).unwrap();
    assert_eq!(postcard::to_allocvec(&set).unwrap(), bytes);
    assert_eq!(postcard::from_bytes::<SortedSet<u32>>(&bytes).unwrap(), set);
}

#[test]
fn deserialisation_rejects_unordered_keys() {
    for keys in [[2, 1], [1, 1]] {
        let pairs = keys.map(|key: u32| (key, 0u8)).to_vec();
        let bytes = postcard::to_allocvec(&pairs).unwrap();
        assert!(postcard::from_bytes::<SortedMap<u32, u8>>(&bytes).is_err());
    }
}
