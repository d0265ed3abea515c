//! Tests of torn tails and gaps.

use futures_lite::future::block_on;

use crate::restore::testing::{aof_directory, expect_error, load, load_file};
use crate::restore::{TornTail, truncate_tail};
use trilith_redis::archive::aof::{
    File, Kind, Manifest, Positions, TimeSpan, TornTailKind, checksum, encode, names,
};
use trilith_store::storage::{Durability, Object, Reader, Storage, Writer};
use trilith_store::{ErrorKind, FaultyStorage};

const NOW_MS: u64 = 1_700_000_000_000;

fn manifest(seqs: &[u64]) -> Manifest {
    let mut manifest = Manifest::default();
    for &seq in seqs {
        let file = File::new(names::incremental(seq), seq, Kind::Incremental);
        manifest.incrementals.push(file);
    }
    manifest
}

fn incremental_file(pairs: &[(u64, &str)]) -> Vec<u8> {
    let mut out = Vec::new();
    Positions::from_iter([(0, 1)]).encode_all(&mut out);
    for (second, key) in pairs {
        encode::timestamp(&mut out, *second);
        encode::set(&mut out, key.as_bytes(), b"v", 0);
    }
    out
}

#[test]
fn a_tail_torn_at_any_byte_is_skipped_and_reported() {
    let mut bytes = Vec::new();
    let mut ends = vec![0];
    for round in 0..6 {
        match round {
            2 => {
                encode::command(&mut bytes, &["MULTI"]);
                encode::set(&mut bytes, b"in", b"1", 0);
                encode::command(&mut bytes, &["EXEC"]);
            }
            4 => encode::timestamp(&mut bytes, 5),
            _ => encode::set(&mut bytes, format!("k{round}").as_bytes(), b"v", 0),
        }
        ends.push(bytes.len());
    }
    for cut in 0..bytes.len() {
        let valid_len = *ends.iter().rfind(|&&end| end <= cut).unwrap();
        let (found, report) = load_file(&bytes[..cut], false, NOW_MS).unwrap();
        let (expected, _) = load_file(&bytes[..valid_len], false, NOW_MS).unwrap();
        assert_eq!(found, expected, "cut at {cut}");
        let tail = report.files[0].torn.map(|torn| (torn.offset, torn.bytes));
        let expected = (valid_len as u64, (cut - valid_len) as u64);
        assert_eq!(tail, (cut != valid_len).then_some(expected));
    }
}

#[test]
fn only_the_newest_file_may_have_a_torn_tail() {
    let first = incremental_file(&[(10, "a"), (11, "b")]);
    let second = incremental_file(&[(12, "c")]);
    let torn = &first[..first.len() - 3];
    let names = [names::incremental(1), names::incremental(2)];
    let manifest = manifest(&[1, 2]);
    let files =
        |first, second| aof_directory(&manifest, &[(&names[0], first), (&names[1], second)]);
    let error = expect_error(load(&files(torn, &second), None, NOW_MS));
    assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
    // The earlier part can be loaded.
    let (found, _) = load(&files(torn, &second), Some(10), NOW_MS).unwrap();
    assert_eq!(found.len(), 1);
    let error = expect_error(load(&files(torn, &second), Some(12), NOW_MS));
    assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
    let (found, report) = load(&files(&first, &second[..second.len() - 1]), None, NOW_MS).unwrap();
    assert_eq!(found.len(), 2);
    let (object, torn) = report.torn().unwrap();
    assert_eq!(*object, names::in_directory(&names[1]));
    assert_eq!(torn.kind, TornTailKind::Command);
}

#[test]
fn times_between_a_gap_and_the_next_base_are_not_restorable() {
    let mut gap = incremental_file(&[(10, "a"), (12, "b")]);
    encode::gap(&mut gap, 14);
    encode::timestamp(&mut gap, 16);
    encode::set(&mut gap, b"c", b"v", 0);
    let mut base = Vec::new();
    encode::timestamp(&mut base, 20);
    for key in [b"a", b"b", b"c", b"d"] {
        encode::set(&mut base, key, b"v", 0);
    }
    let after = incremental_file(&[(21, "e"), (25, "f")]);
    let first = names::incremental(1);
    let storage = aof_directory(&manifest(&[1]), &[(&first, &gap)]);
    let error = expect_error(load(&storage, None, NOW_MS)).to_string();
    assert!(error.contains("restorable times: 10 to 13"), "{error}");
    assert_eq!(load(&storage, Some(13), NOW_MS).unwrap().0.len(), 2);
    let error = expect_error(load(&storage, Some(14), NOW_MS));
    assert_eq!(error.kind(), ErrorKind::Invalid);

    let mut rewritten = Manifest {
        base: Some(File {
            time: Some(20),
            first_incremental: Some(2),
            ..File::new("x.1.base.aof", 1, Kind::Base)
        }),
        ..manifest(&[2])
    };
    rewritten.history.push(File {
        time: Some(10),
        first_incremental: Some(1),
        ..File::new("x.0.base.aof", 1, Kind::History)
    });
    rewritten.history.push(File::new(&*first, 1, Kind::History));
    let second = names::incremental(2);
    let files: [(&str, &[u8]); 4] = [
        (&first, &gap),
        (&second, &after),
        ("x.1.base.aof", &base),
        ("x.0.base.aof", b""),
    ];
    let storage = aof_directory(&rewritten, &files);
    for (to, keys) in [
        (10, Some(1)),
        (13, Some(2)),
        (14, None),
        (19, None),
        (20, Some(4)),
        (21, Some(5)),
        (25, Some(6)),
        (26, None),
    ] {
        let found = load(&storage, Some(to), NOW_MS).ok();
        let found = found.map(|(found, _)| found.len());
        assert_eq!(found, keys, "second {to}");
    }
    let (found, report) = load(&storage, None, NOW_MS).unwrap();
    assert_eq!(found.len(), 6);
    // The latest state does not need superseded files, so they are not read.
    assert_eq!(report.covered, [TimeSpan { from: 20, to: 25 }]);
    let (_, report) = load(&storage, Some(20), NOW_MS).unwrap();
    let covered = [TimeSpan { from: 10, to: 13 }, TimeSpan { from: 20, to: 25 }];
    assert_eq!(report.covered, covered);
}

#[test]
fn truncation_saves_the_removed_tail() {
    let storage = FaultyStorage::new();
    let object = Object::Archive("appendonlydir/x.aof".into());
    block_on(async {
        storage.load().await.unwrap();
        let mut writer = storage.create(object.clone()).await.unwrap();
        let end = writer.append(b"whole and torn").unwrap();
        writer.settle(end, Durability::Synced).await.unwrap();
        drop(writer);
        let truncation = truncate_tail(&storage, object.clone(), 5).await.unwrap();
        assert_eq!((truncation.bytes, truncation.removed_bytes), (5, 9));
        let read_all = async |object| {
            let reader = storage.open(object).await.unwrap();
            reader.read_at(0, reader.len() as u32).await.unwrap()
        };
        assert_eq!(read_all(object.clone()).await, "whole");
        assert_eq!(read_all(truncation.saved_tail).await, " and torn");
        let again = truncate_tail(&storage, object, 5).await.unwrap_err();
        assert_eq!(again.kind(), ErrorKind::Invalid);
    });
}

#[test]
fn a_bad_checksum_is_corruption_only_if_valid_data_follows() {
    let mut bytes = Vec::new();
    let mut ends = Vec::new();
    for (second, key) in [(10, "a"), (11, "b"), (12, "c")] {
        let mut written = incremental_file(&[(second, key)]);
        let mut trailer = Vec::new();
        checksum::append(&mut trailer, &written);
        bytes.append(&mut written);
        bytes.append(&mut trailer);
        ends.push(bytes.len());
    }
    assert_eq!(load_file(&bytes, false, NOW_MS).unwrap().0.len(), 3);
    for (index, &end) in ends.iter().enumerate() {
        // Locate the value at the end of the batch's last command.
        let at = bytes[..end].windows(3).rposition(|found| found == b"v\r\n");
        let mut corrupted = bytes.clone();
        corrupted[at.unwrap()] ^= 1;
        let loaded = load_file(&corrupted, false, NOW_MS);
        if index < 2 {
            let error = expect_error(loaded);
            assert_eq!(error.kind(), ErrorKind::Corrupt);
            let start = index.checked_sub(1).map_or(0, |before| ends[before]);
            assert_eq!(error.offset(), Some(start as u64));
            continue;
        }
        let (found, report) = loaded.unwrap();
        assert_eq!(found.len(), 2);
        let torn = report.files[0].torn.unwrap();
        assert_eq!(torn.offset, ends[1] as u64);
        assert_eq!(torn.kind, TornTailKind::Checksum);
    }
}

#[test]
fn trailing_zeros_are_a_torn_tail() {
    let mut bytes = incremental_file(&[(10, "a")]);
    let valid_len = bytes.len() as u64;
    bytes.extend_from_slice(&[0; 300_000]);
    let (_, report) = load_file(&bytes, false, NOW_MS).unwrap();
    let torn = TornTail {
        offset: valid_len,
        bytes: 300_000,
        kind: TornTailKind::Zeros,
    };
    assert_eq!(report.files[0].torn, Some(torn));
}
