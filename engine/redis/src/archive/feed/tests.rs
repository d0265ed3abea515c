//! What the feed adds, in which order, and what it does not add again.

use super::*;

fn set(key: &str) -> Vec<u8> {
    let mut out = Vec::new();
    encode::set(&mut out, key.as_bytes(), b"v", 0);
    out
}

fn begun() -> Feed {
    let feed = Feed::default();
    feed.begin([(1, 5), (2, 0)], 1_000);
    feed
}

fn taken(feed: &Feed) -> (String, Vec<(u32, u64)>, u64) {
    let mut batch = Batch::default();
    feed.take(&mut batch);
    let text = String::from_utf8(batch.bytes).unwrap();
    let text = text.replace("#BEGIN\r\n", "");
    (text.replace("\r\n", " "), batch.at, batch.entries)
}

#[test]
fn what_a_file_has_is_not_added_again() {
    let feed = begun();
    for (index, key) in [(4, "a"), (5, "b"), (6, "c"), (6, "d")] {
        feed.add_one(1, index, 1_500, &set(key), 1);
    }
    let (text, at, entries) = taken(&feed);
    assert_eq!(text, "*3 $3 SET $1 c $1 v ");
    assert_eq!((at, entries), (vec![(1, 6)], 1));
    assert_eq!(taken(&feed), (String::new(), vec![], 1));
}

#[test]
fn a_time_is_told_once_and_never_goes_back() {
    let feed = begun();
    for (index, time_ms) in [(1, 1_999), (2, 2_000), (3, 1_000), (4, 2_999), (5, 4_000)] {
        feed.add_one(2, index, time_ms, &set("k"), 1);
    }
    let (text, ..) = taken(&feed);
    let times: Vec<&str> = text
        .split(' ')
        .filter(|word| word.starts_with("#TS"))
        .collect();
    assert_eq!(times, ["#TS:2", "#TS:4"]);
}

#[test]
fn a_second_ends_with_how_far_each_range_has_come() {
    let feed = begun();
    for (range, index, time_ms) in [(2, 1, 1_500), (1, 6, 1_999), (1, 7, 2_000), (2, 2, 2_001)] {
        feed.add_one(range, index, time_ms, &set("k"), 1);
    }
    feed.gap(3_000, Some([2].into()));
    let (text, ..) = taken(&feed);
    let marks: Vec<&str> = text
        .split(' ')
        .filter(|word| word.starts_with('#'))
        .collect();
    // The entry that brings the new second does not belong to the old one.
    let marked = ["#AT:2=1,1=6", "#TS:2", "#AT:2=2,1=7", "#GAP:3", "#GAPOF:2"];
    assert_eq!(marks, marked);
}

#[test]
fn an_entry_without_effects_moves_the_position_and_nothing_else() {
    let feed = begun();
    assert_eq!(feed.add_one(2, 1, 9_000, &[], 0), 0);
    assert_eq!(taken(&feed), (String::new(), vec![(2, 1)], 1));
}

#[test]
fn what_is_held_counts_as_added_only_when_it_is_told() {
    let feed = begun();
    assert!(!feed.hold(1, 5, 1_000, &[]), "the files have it");
    feed.add_one(2, 1, 1_000, &set("before"), 1);
    assert!(feed.hold(1, 6, 1_000, &set("k")));
    feed.add_one(2, 2, 1_000, &set("after"), 1);
    feed.add_one(1, 7, 1_000, &[], 0);
    let (_, at, entries) = taken(&feed);
    assert_eq!((at, entries), (vec![(2, 2)], 1));
    assert!(!feed.delete(1, 5, b"of an earlier clear", 1));
    feed.release(1, 5);
    assert!(feed.delete(1, 6, b"*2 $3 DEL $1 k ", 1));
    feed.release(1, 6);
    assert!(!feed.any_held() && !feed.delete(1, 6, &[], 0));
    let (text, at, entries) = taken(&feed);
    assert_eq!(text, "*2 $3 DEL $1 k *3 $3 SET $1 k $1 v ");
    assert_eq!((at, entries), (vec![(1, 7)], 3));
}

#[test]
fn a_store_without_keys_releases_all_by_one_command() {
    let feed = begun();
    feed.hold(1, 6, 1_000, &[]);
    feed.hold(2, 1, 1_000, &[]);
    feed.clear();
    let (text, mut at, entries) = taken(&feed);
    at.sort();
    assert_eq!(text, "*1 $8 FLUSHALL ");
    assert_eq!((at, entries), (vec![(1, 6), (2, 1)], 2));
}

#[test]
fn what_comes_behind_a_cut_is_another_batch() {
    let feed = begun();
    feed.add_one(1, 6, 1_000, &set("before"), 1);
    feed.cut();
    feed.add_one(1, 7, 1_000, &set("behind"), 1);
    let mut batch = Batch::default();
    assert!(feed.take(&mut batch) && batch.ends_file);
    assert_eq!(batch.at, [(1, 6)]);
    assert!(feed.take(&mut batch) && !batch.ends_file);
    assert_eq!(batch.at, [(1, 7)]);
    // A cut is reported even where nothing is before it.
    feed.cut();
    assert!(feed.take(&mut batch) && batch.ends_file);
    assert!(!feed.take(&mut batch));
}

#[test]
fn nothing_is_taken_while_it_is_off() {
    let feed = Feed::default();
    assert_eq!(feed.add_one(1, 1, 1_000, &set("k"), 1), 0);
    let feed = begun();
    feed.add_one(1, 6, 1_000, &set("k"), 1);
    feed.stop();
    feed.add_one(1, 7, 1_000, &set("k"), 1);
    assert_eq!(taken(&feed).0, "");
    assert_eq!((feed.entries(), feed.waiting()), (1, 0));
}

#[test]
fn an_atomic_batch_is_taken_only_when_it_is_complete() {
    let feed = begun();
    feed.add_one(1, 6, 1_000, &set("before"), 1);
    feed.begin_batch(1_999);
    feed.add_one(1, 7, 1_999, &set("a"), 1);
    let before = ("*3 $3 SET $6 before $1 v ".to_owned(), vec![(1, 6)], 1);
    assert_eq!(taken(&feed), before);
    // Neither a new second, nor a snapshot's mark, a gap or other commands come between its entries.
    feed.mark();
    feed.gap(2_000, None);
    feed.add_absolute(2_000, set("absolute"));
    feed.add_one(2, 1, 2_000, &set("b"), 1);
    assert_eq!(taken(&feed), (String::new(), vec![], 1));
    assert_eq!((feed.entries(), feed.waiting()), (1, 0));
    feed.end_batch();
    let (text, at, entries) = taken(&feed);
    let batch = "*3 $3 SET $1 a $1 v *3 $3 SET $1 b $1 v #AT:1=7,2=1 #TS:2 ";
    assert!(text.starts_with(batch), "{text}");
    assert!(text.contains("absolute") && text.ends_with("#GAP:2 "));
    assert_eq!((at, entries), (vec![(1, 7), (2, 1)], 4));
}

#[test]
fn a_large_unit_is_taken_in_parts_without_positions() {
    let feed = begun();
    feed.begin_batch(1_000);
    assert!(feed.add_one(1, 6, 1_000, &set(&"k".repeat(1 << 20)), 1) > 1 << 20);
    let mut batch = Batch::default();
    assert!(feed.take(&mut batch) && batch.is_partial && batch.at.is_empty());
    assert_eq!((batch.entries, feed.waiting()), (0, 0));
    feed.add_one(2, 1, 1_000, &set("k"), 1);
    feed.end_batch();
    assert!(feed.take(&mut batch) && !batch.is_partial);
    assert_eq!((batch.bytes, batch.at), (set("k"), vec![(1, 6), (2, 1)]));
}

#[test]
fn the_deletes_of_a_cleared_range_are_taken_with_the_rest_of_its_entry() {
    let feed = begun();
    feed.hold(1, 6, 1_000, &set("k"));
    assert!(feed.blocks(1) && !feed.blocks(2));
    feed.delete(1, 6, b"*2 $3 DEL $1 k ", 1);
    assert!(feed.blocks(2));
    assert_eq!(taken(&feed), (String::new(), vec![], 0));
    feed.release(1, 6);
    assert_eq!(taken(&feed).0, "*2 $3 DEL $1 k *3 $3 SET $1 k $1 v ");
}

impl Feed {
    fn add_one(&self, range: u32, index: u64, time_ms: u64, journal: &[u8], keys: u64) -> usize {
        let entry = AppliedEntry {
            range,
            index,
            time_ms,
            commands: Some(0..journal.len()),
            keys,
            has_range_deletes: false,
        };
        self.add(&[entry], journal)
    }
}
