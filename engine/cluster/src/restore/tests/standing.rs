//! The archive that a range comes from if it was being moved to another node at that moment.

use futures_lite::future::block_on;

use crate::restore::testing::folder;
use crate::restore::{Depth, Gathered, Log, Standing, Survey};
use trilith_redis::archive::aof::{File, Kind, Manifest, MissingChanges, Positions, encode, names};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::{SortedMap, SortedSet};

/// The range that is being moved.
const MOVED: u32 = 7;

/// An archive that has reached entry 5 of all ranges in second 10, and entry `moved` of the moved one. It was written
/// until `last`.
fn archive(moved: u64, is_whole: bool, last: u64) -> Survey {
    let all = (0..u32::from(RANGE_COUNT)).map(|range| (range, 5));
    let mut text = Vec::new();
    Positions::from_iter(all).encode_all(&mut text);
    encode::timestamp(&mut text, 10);
    if !is_whole {
        let missing = MissingChanges {
            since_s: 10,
            ranges: Some([MOVED].into()),
        };
        missing.encode(&mut text);
    }
    encode::set(&mut text, b"key", b"value", 0);
    encode::timestamp(&mut text, last);
    Positions::encode(&mut text, [(MOVED, moved)]);
    let file = File::new(names::incremental(1), 1, Kind::Incremental);
    let mut manifest = Manifest::default();
    manifest.incrementals.push(file.clone());
    let storage = folder(&manifest, &[(file.name.as_str(), text.as_slice())]);
    block_on(async {
        let log = Log::open(storage, names::manifest()).await.unwrap();
        log.survey(Depth::Times, None, |_| {}).await.unwrap()
    })
}

fn gathered(surveys: &[Survey]) -> Gathered {
    let newest = surveys.iter().filter_map(Survey::last).max();
    let standings = surveys.iter().map(|survey| {
        let chain = survey.chain_at(None).unwrap();
        survey.standing(chain, newest).unwrap()
    });
    Gathered::of(
        &standings.collect::<Vec<Standing>>(),
        trilith_redis::Mode::Cluster,
    )
}

#[test]
fn a_range_comes_from_the_node_that_it_was_leaving_until_the_end() {
    let gathered = gathered(&[archive(8, true, 12), archive(9, false, 12)]);
    assert_eq!(gathered.missing, SortedSet::new());
    assert_eq!(gathered.behind, SortedMap::from([(MOVED, 1)]));
    assert!(gathered.from[0].contains(&MOVED));
}

#[test]
fn a_range_does_not_come_from_a_node_that_had_ended_before_others_went_on() {
    let gathered = gathered(&[archive(8, true, 12), archive(9, false, 13)]);
    assert_eq!(gathered.missing, SortedSet::from([MOVED]));
}
