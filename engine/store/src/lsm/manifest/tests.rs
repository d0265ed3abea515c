//! Tests of manifest encoding, decoding and corruption detection.

use std::ops::Bound;

use proptest::prelude::*;

use super::*;
use crate::lsm::levels::tests::{table, tree};
use crate::lsm::levels::{DeadlineStats, Edit, LEVELS, ValuesFileRef};

fn staged(number: u64) -> StagedSnapshot {
    StagedSnapshot {
        range: number as u32,
        progress: Bytes::from_static(b"progress"),
        tables: vec![Arc::new(table(900 + number, "a", "b", 1..=2))],
        values: vec![ValuesFile {
            id: 950 + number,
            bytes: 7,
        }],
    }
}

fn range_record(number: u32) -> impl Strategy<Value = RangeRecord> {
    let numbers = proptest::array::uniform6(any::<u64>());
    let rest = (
        any::<Option<u64>>(),
        proptest::collection::vec(any::<u8>(), 0..20),
        any::<i64>(),
        any::<u32>(),
    );
    (numbers, rest).prop_map(
        move |(n, (vote, configuration, key_count, flags))| RangeRecord {
            range: number,
            term: n[0],
            vote,
            configuration: configuration.into(),
            applied_index: n[1],
            applied_term: n[2],
            applied_time_ms: n[3],
            log_start_index: n[4],
            incarnation: u128::from(n[5]) << 64 | u128::from(n[4]),
            key_count,
            flags,
        },
    )
}

/// Varied levels, generated from a few random numbers.
fn levels(tables: Vec<(u8, u8, u64, u64)>) -> Levels {
    let mut edit = Edit {
        values: vec![ValuesFile {
            id: 1000,
            bytes: 500,
        }],
        ..Edit::default()
    };
    for (i, (level, shape, bytes, deadline)) in tables.into_iter().enumerate() {
        let id = i as u64 + 1;
        // Keys and sequence numbers are disjoint, so the table is valid in any level.
        let (start, end) = (format!("k{i:03}"), format!("k{i:03}x"));
        let mut table = table(id, &start, &end, id * 10..=id * 10 + 9);
        table.bytes = bytes;
        table.range_deletes = u64::from(shape % 3);
        if shape % 3 != 0 {
            table.largest = Bound::Excluded(format!("k{i:03}y").into_bytes().into());
        }
        if shape % 2 == 0 {
            table.deadlines = DeadlineStats {
                count: 3,
                min_ms: deadline,
                max_ms: deadline.saturating_add(77),
            };
        }
        if i == 0 || shape % 5 == 0 {
            table.values = vec![ValuesFileRef { id: 1000, bytes: 7 }];
        }
        edit.add
            .push((usize::from(level) % LEVELS, Arc::new(table)));
    }
    Levels::default().apply(&edit).unwrap().levels
}

fn manifest() -> impl Strategy<Value = Manifest> {
    let table = (any::<u8>(), any::<u8>(), 0..u64::MAX >> 8, any::<u64>());
    let tables = proptest::collection::vec(table, 0..12);
    let ranges = (0u32..6)
        .prop_flat_map(|count| (0..count).map(|n| range_record(n * 7)).collect::<Vec<_>>());
    let ids = any::<(u128, Option<u128>, bool, bool)>();
    let numbers = proptest::array::uniform5(any::<u64>());
    let settings = proptest::collection::vec(any::<u8>(), 0..40);
    (tables, ranges, ids, numbers, settings).prop_map(|(tables, ranges, ids, n, settings)| {
        Manifest {
            store_id: ids.0,
            boot_id: ids.1,
            clean_shutdown: ids.2,
            has_value_types: ids.3,
            next_object: n[0].max(1001),
            applied_seq: n[1],
            log_start: n[2],
            log_synced: LogPosition {
                segment: n[3],
                offset: n[4],
            },
            ranges,
            settings: settings.into(),
            levels: levels(tables),
            staged: (0..n[1] % 3).map(staged).collect(),
        }
    })
}

fn with_checksum(mut blob: Vec<u8>) -> Vec<u8> {
    let crc = crc32::hash(&blob[VERSION_OFFSET..]);
    blob[CRC_OFFSET..VERSION_OFFSET].copy_from_slice(&crc.to_le_bytes());
    blob
}

#[test]
fn a_new_store_round_trips() {
    let manifest = Manifest::default();
    assert_eq!(Manifest::decode(&manifest.encode()).unwrap(), manifest);
}

#[test]
fn only_typed_stores_use_the_newest_format_version() {
    for (has_value_types, version) in [(false, 1), (true, 4)] {
        let manifest = Manifest {
            has_value_types,
            ..Manifest::default()
        };
        let blob = manifest.encode();
        assert_eq!(blob[VERSION_OFFSET..BODY_OFFSET], [version, 0, 0, 0]);
    }
}

#[test]
fn an_unbounded_table_round_trips() {
    let mut unbounded = table(3, "a", "b", 1..=5);
    unbounded.largest = Bound::Unbounded;
    let manifest = Manifest {
        next_object: 4,
        levels: tree(vec![(6, unbounded)]),
        ..Manifest::default()
    };
    assert_eq!(Manifest::decode(&manifest.encode()).unwrap(), manifest);
}

#[test]
fn a_newer_version_is_distinguished_from_corruption_and_reported() {
    let mut blob = Manifest::default().encode().to_vec();
    blob[VERSION_OFFSET] = 9;
    let error = Manifest::decode(&blob).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
    let error = Manifest::decode(&with_checksum(blob)).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Newer);
    assert!(error.to_string().contains("version 9") && error.to_string().contains("version 4"));
}

#[test]
fn unallocated_file_ids_are_rejected() {
    let manifest = Manifest {
        next_object: 3,
        levels: tree(vec![(1, table(3, "a", "b", 1..=5))]),
        ..Manifest::default()
    };
    let error = Manifest::decode(&manifest.encode()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corrupt);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_manifest_round_trips(manifest in manifest()) {
        prop_assert_eq!(Manifest::decode(&manifest.encode()).unwrap(), manifest);
    }

    #[test]
    fn every_bit_flip_and_truncation_is_detected(manifest in manifest(), bit in 0u8..8) {
        let blob = manifest.encode();
        for at in 0..blob.len() {
            let mut flipped = blob.to_vec();
            flipped[at] ^= 1 << bit;
            prop_assert_eq!(Manifest::decode(&flipped).unwrap_err().kind(), ErrorKind::Corrupt);
            prop_assert_eq!(Manifest::decode(&blob[..at]).unwrap_err().kind(), ErrorKind::Corrupt);
        }
    }

    #[test]
    fn bytes_with_a_valid_checksum_never_panic(manifest in manifest(), changes in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8), truncate_at: prop::sample::Index) {
        let mut blob = manifest.encode().to_vec();
        for (at, byte) in changes {
            let at = BODY_OFFSET + at.index(blob.len() - BODY_OFFSET);
            blob[at] = byte;
        }
        let _ = Manifest::decode(&with_checksum(blob.clone()));
        blob.truncate(BODY_OFFSET + truncate_at.index(blob.len() - BODY_OFFSET));
        let _ = Manifest::decode(&with_checksum(blob));
    }

    #[test]
    fn arbitrary_bytes_never_panic(body in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = Manifest::decode(&body);
        let mut blob = MAGIC.to_vec();
        blob.extend_from_slice(&[0; 4]);
        blob.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        blob.extend_from_slice(&body);
        let _ = Manifest::decode(&with_checksum(blob));
    }
}
