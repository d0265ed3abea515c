//! Scans, pages, random picks, orders and journals.

use super::*;

#[test]
fn a_scan_misses_nothing_while_the_table_grows_and_shrinks() {
    let mut key = filled(TINY, 100, add_member);
    let mut random = Random::new(2);
    let (mut seen, mut cursor, mut len) = (BTreeSet::new(), 0, 100);
    loop {
        let (next, members) = key.run(|set, n| set.scan(n, cursor, 5));
        seen.extend(members);
        cursor = next;
        if cursor == 0 {
            break;
        }
        let new_len = 100 + random.below(2) * random.below(900);
        key.run(|set, n| {
            (len..new_len).try_for_each(|number| add_member(set, n, number).map(drop))
        });
        key.run(|set, n| {
            (new_len..len).try_for_each(|number| set.remove(n, &element(number)).map(drop))
        });
        len = new_len;
    }
    assert!((0..100).all(|number| seen.contains(&element(number))));
}

#[test]
fn pages_have_each_element_once_however_often_they_halt() {
    let mut key = filled(TINY, 2500, add_member);
    key.evict();
    let mut pager = Pager::default();
    let pages: Vec<_> = (0..4)
        .map(|_| key.run(|set, n| set.page(n, &mut pager)))
        .collect();
    assert!(pages[0].len() < 1200 && pages[3].is_empty());
    assert_eq!(pages.concat().len(), 2500);
    assert_eq!(BTreeSet::from_iter(pages.concat()).len(), 2500);

    let mut key = filled(TINY, 2500, add_last);
    key.evict();
    let mut left = 7..u64::MAX;
    let pages = (0..4).flat_map(|_| key.run(|list, n| list.page(n, &mut left, End::Back)));
    assert!(pages.eq((7..2500).rev().map(element)));
}

#[test]
fn random_picks_are_uniform() {
    for (limits, count, picks) in [
        (TINY, 1, Picks::Repeating),
        (TINY, 10, Picks::Distinct),
        (TINY, 40, Picks::Distinct),
        (Limits::default(), 1, Picks::Distinct),
        (Limits::default(), 100, Picks::Repeating),
    ] {
        let (mut key, mut random) = (filled(limits, 50, add_member), Random::new(3));
        let mut times = BTreeMap::<Bytes, f64>::new();
        for _ in 0..10_000 / count {
            let picked = key.run(|set, n| set.random(n, &mut random, count, picks));
            assert_eq!(picked.len(), count);
            assert!(picks == Picks::Repeating || BTreeSet::from_iter(&picked).len() == count);
            picked
                .into_iter()
                .for_each(|member| *times.entry(member).or_default() += 1.0);
        }
        let chi_squared: f64 = times
            .values()
            .map(|times| (times - 200.0).powi(2) / 200.0)
            .sum();
        assert!(
            times.len() == 50 && chi_squared < 86.0,
            "{count}: {chi_squared}"
        );
    }
}

#[test]
fn small_collections_have_the_order_of_redis() {
    let words = ["10", "-3", "9", "0", "-20", "-3"];
    for limits in [TINY, Limits::default()] {
        let mut key = filled(limits, 6, |set: &mut Set, n, at| {
            set.insert(n, words[at as usize].as_bytes())
        });
        assert_eq!(key.run(|set, n| set.all(n)), ["-20", "-3", "0", "9", "10"]);
        let mut key = filled(limits, 6, |set: &mut SortedSet, n, at| {
            set.insert(n, words[at as usize].as_bytes(), 1.0)
        });
        for (bound, or_equal, below) in [
            ("", true, 0),
            ("1", true, 3),
            ("10", false, 3),
            ("10", true, 4),
        ] {
            assert_eq!(
                key.run(|set, n| set.count_below_member(n, bound.as_bytes(), or_equal)),
                below
            );
        }
    }
    let mut key = filled(Limits::default(), 6, |hash: &mut Hash, n, at| {
        hash.insert(n, words[at as usize].as_bytes(), b"")
    });
    assert!(
        key.run(|hash, n| hash.all(n))
            .iter()
            .map(|(field, _)| field)
            .eq(&words[..5])
    );
}

#[test]
fn members_that_ascend_with_their_scores_have_lexical_bounds() {
    for limits in [TINY, Limits::default()] {
        let mut key = filled(limits, 50, |set: &mut SortedSet, n, at| {
            set.insert(n, &[at as u8], (at / 3) as f64)
        });
        for (bound, or_equal) in (0..52).flat_map(|bound| [(bound, false), (bound, true)]) {
            let below = key.run(|set, n| set.count_below_member(n, &[bound], or_equal));
            assert_eq!(below, 50.min(u64::from(bound) + u64::from(or_equal)));
        }
    }
}

#[test]
fn the_journal_joins_changes_of_one_kind_and_keeps_their_order() {
    let mut key = Key::<List>::new(TINY);
    key.context.journals = true;
    key.run(|list, n| {
        (6..10).try_for_each(|number| add_last(list, n, number))?;
        list.push(n, End::Front, b"7")?;
        list.remove(n, b"7", End::Back, 5)?;
        list.pop(n, End::Back, 2)?;
        list.trim(n, 0..9)?;
        list.trim(n, 5..9)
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
