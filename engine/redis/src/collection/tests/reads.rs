//! Tests of scans, paging, random sampling, element order and the journal.

use super::*;

#[test]
fn a_scan_misses_nothing_while_the_table_grows_and_shrinks() {
    let mut key = build_collection(TINY, 100, add_member);
    let mut random = Random::new(2);
    let (mut seen, mut cursor, mut len) = (BTreeSet::new(), 0, 100);
    loop {
        let (next, members) = key.run(|set, disk| set.scan(disk, cursor, 5));
        seen.extend(members);
        cursor = next;
        if cursor == 0 {
            break;
        }
        let new_len = 100 + random.below(2) * random.below(900);
        key.run_each(len..new_len, add_member);
        key.run_each(new_len..len, |set, disk, at| set.remove(disk, &element(at)));
        len = new_len;
    }
    assert!((0..100).all(|number| seen.contains(&element(number))));
}

#[test]
fn paging_returns_each_element_once_despite_cache_misses() {
    let mut key = build_collection(TINY, 2500, add_member);
    key.evict();
    let mut pager = Pager::default();
    let pages = [(); 4].map(|()| key.run(|set, disk| set.page(disk, &mut pager)));
    assert!(pages[0].len() < 1200 && pages[3].is_empty());
    assert_eq!(pages.concat().len(), 2500);
    assert_eq!(BTreeSet::from_iter(pages.concat()).len(), 2500);

    let mut key = build_collection(TINY, 2500, push_back);
    key.evict();
    let mut ranks = 7..u64::MAX;
    let pages = (0..4).flat_map(|_| key.run(|list, disk| list.page(disk, &mut ranks, End::Back)));
    assert!(pages.eq((7..2500).rev().map(element)));
}

#[test]
fn random_sampling_is_uniform() {
    for (limits, count, sampling) in [
        (TINY, 1, Sampling::Repeating),
        (TINY, 10, Sampling::Distinct),
        (TINY, 40, Sampling::Distinct),
        (Limits::default(), 1, Sampling::Distinct),
        (Limits::default(), 100, Sampling::Repeating),
    ] {
        let (mut key, mut random) = (build_collection(limits, 50, add_member), Random::new(3));
        let mut counts = BTreeMap::<Bytes, f64>::new();
        for _ in 0..10_000 / count {
            let picked = key.run(|set, disk| set.random(disk, &mut random, count, sampling));
            assert_eq!(picked.len(), count);
            assert!(sampling == Sampling::Repeating || BTreeSet::from_iter(&picked).len() == count);
            for member in picked {
                *counts.entry(member).or_default() += 1.0;
            }
        }
        let term = |observed: &f64| (observed - 200.0).powi(2) / 200.0;
        let chi_squared: f64 = counts.values().map(term).sum();
        assert_eq!(counts.len(), 50, "{count}");
        assert!(chi_squared < 86.0, "{count}: {chi_squared}");
    }
}

#[test]
fn small_collections_are_ordered_as_in_redis() {
    let numbers = ["10", "-3", "9", "0", "-20", "-3"];
    for limits in [TINY, Limits::default()] {
        let mut key = build_collection(limits, 6, |set: &mut Set, disk, at| {
            set.insert(disk, numbers[at as usize].as_bytes())
        });
        let members = key.run(|set, disk| set.all(disk));
        assert_eq!(members, ["-20", "-3", "0", "9", "10"]);
        let mut key = build_collection(limits, 6, |set: &mut SortedSet, disk, at| {
            set.insert(disk, numbers[at as usize].as_bytes(), 1.0)
        });
        for (bound, or_equal, below) in [
            ("", true, 0),
            ("1", true, 3),
            ("10", false, 3),
            ("10", true, 4),
        ] {
            let count =
                key.run(|set, disk| set.count_below_member(disk, bound.as_bytes(), or_equal));
            assert_eq!(count, below);
        }
    }
    let mut key = build_collection(Limits::default(), 6, |hash: &mut Hash, disk, at| {
        hash.insert(disk, numbers[at as usize].as_bytes(), b"")
    });
    let pairs = key.run(|hash, disk| hash.all(disk));
    assert!(pairs.iter().map(|(field, _)| field).eq(&numbers[..5]));
}

#[test]
fn lexical_bounds_work_when_members_ascend_with_their_scores() {
    for limits in [TINY, Limits::default()] {
        let mut key = build_collection(limits, 50, |set: &mut SortedSet, disk, at| {
            set.insert(disk, &[at as u8], (at / 3) as f64)
        });
        for (bound, or_equal) in (0..52).flat_map(|bound| [(bound, false), (bound, true)]) {
            let below = key.run(|set, disk| set.count_below_member(disk, &[bound], or_equal));
            assert_eq!(below, 50.min(u64::from(bound) + u64::from(or_equal)));
        }
    }
}

#[test]
fn the_journal_merges_changes_of_one_kind_and_keeps_their_order() {
    let mut key = TestKey::<List>::new(TINY);
    key.context.has_journal = true;
    key.run(|list, disk| {
        (6..10).try_for_each(|number| push_back(list, disk, number))?;
        list.push(disk, End::Front, b"7")?;
        list.remove(disk, b"7", End::Back, 5)?;
        list.pop(disk, End::Back, 2)?;
        list.trim(disk, 0..9)?;
        list.trim(disk, 5..9)
    });
    let mut expected = Vec::new();
    for line in [
        "RPUSH k 6 7 8 9",
        "LPUSH k 7",
        "LREM k -2 7",
        "RPOP k 2",
        "LTRIM k 1 0",
    ] {
        crate::archive::aof::encode::command(&mut expected, &Vec::from_iter(line.split(' ')));
    }
    assert_eq!((key.journal, key.record), (expected, None));
}
