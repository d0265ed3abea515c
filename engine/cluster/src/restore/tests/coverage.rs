//! Tests of archive selection for a range that was moving between nodes at the restore point.

use futures_lite::future::block_on;

use crate::restore::testing::aof_directory;
use crate::restore::{AofDir, Inventory, RangeSources, ScanDepth};
use trilith_redis::Mode;
use trilith_redis::archive::aof::{File, Kind, Manifest, MissingChanges, Positions, encode, names};
use trilith_redis::slot::RANGE_COUNT;
use trilith_store::sorted::{SortedMap, SortedSet};

const MOVING_RANGE: u32 = 7;

/// Scans an archive that has all ranges at index 5 at time 10, and the moving range at `moving_index` at time `last`.
fn scanned_archive(moving_index: u64, is_complete: bool, last: u64) -> Inventory {
    let all = (0..u32::from(RANGE_COUNT)).map(|range| (range, 5));
    let mut text = Vec::new();
    Positions::from_iter(all).encode_all(&mut text);
    encode::timestamp(&mut text, 10);
    if !is_complete {
        let missing = MissingChanges {
            since_s: 10,
            ranges: Some([MOVING_RANGE].into()),
        };
        missing.encode(&mut text);
    }
    encode::set(&mut text, b"key", b"value", 0);
    encode::timestamp(&mut text, last);
    Positions::encode(&mut text, [(MOVING_RANGE, moving_index)]);
    let file = File::new(names::incremental(1), 1, Kind::Incremental);
    let mut manifest = Manifest::default();
    manifest.incrementals.push(file.clone());
    let storage = aof_directory(&manifest, &[(file.name.as_str(), text.as_slice())]);
    block_on(async {
        let aof_dir = AofDir::open(storage, names::manifest()).await.unwrap();
        aof_dir
            .scan(ScanDepth::Headers, None, |_| {})
            .await
            .unwrap()
    })
}

fn select_sources(inventories: &[Inventory]) -> RangeSources {
    let times = inventories.iter().filter_map(Inventory::last_timestamp);
    let newest = times.max();
    let coverages = inventories.iter().map(|inventory| {
        let chain = inventory.chain_at(None).unwrap();
        inventory.range_coverage(chain, newest).unwrap()
    });
    RangeSources::select(&Vec::from_iter(coverages), Mode::Cluster)
}

#[test]
fn a_moving_range_is_restored_from_the_source_node() {
    let sources = select_sources(&[scanned_archive(8, true, 12), scanned_archive(9, false, 12)]);
    assert_eq!(sources.missing, SortedSet::new());
    assert_eq!(sources.entries_behind, SortedMap::from([(MOVING_RANGE, 1)]));
    assert!(sources.by_archive[0].contains(&MOVING_RANGE));
}

#[test]
fn a_moving_range_is_not_restored_from_a_stale_archive() {
    let sources = select_sources(&[scanned_archive(8, true, 12), scanned_archive(9, false, 13)]);
    assert_eq!(sources.missing, SortedSet::from([MOVING_RANGE]));
}
