//! Files from newer Redis versions, Redis Enterprise and Valkey: strings are read, and other items are reported.

use super::*;
use crate::archive::crc64;

/// Builds a file with the given header and items, without a checksum.
fn file(header: &str, items: &[u8]) -> Vec<u8> {
    [header.as_bytes(), items, b"\xff", &[0; 8]].concat()
}

#[test]
fn strings_of_newer_versions_of_redis_and_of_valkey_are_read() {
    for header in [
        "REDIS0013",
        "REDIS0014",
        "REDIS0017",
        "VALKEY080",
        "VALKEY081",
    ] {
        let content = read(&file(header, b"\xfe\0\0\x04city\x04Bern")).unwrap();
        assert_eq!(content.entries, [entry("city", "Bern", 0)], "{header}");
    }
}

#[test]
fn type_bytes_have_different_meanings_in_valkey_files() {
    // A hash with field TTLs, and a path hash.
    let hash = [b"\x16\x01h\x01\x01f\x01v".as_slice(), &[0xff; 8]].concat();
    let paths = b"\x17\x01p\x01\x02/a\x01\x01f\x01v";
    let items = [&hash, paths.as_slice(), b"\0\x01k\x01v"].concat();
    let content = read(&file("VALKEY081", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("kind: Hash"), "{content:?}");
    assert!(content.items[1].contains("kind: PathHash"), "{content:?}");
}

#[test]
fn key_metadata_does_not_affect_the_key_or_its_deadline() {
    let deadline = b"\xfc\x07\0\0\0\0\0\0\0";
    // One class of module metadata with a number and a string, then the no-evict flag.
    let redis = b"\xf3\x01kmet\x02\x05\x05\x02xy\0\xf1";
    // The last access time and the slot.
    let enterprise = b"\x6b\x43\xff\x79\x52\x0e";
    for (metadata, extra_items) in [(redis.as_slice(), 1), (enterprise, 0)] {
        let items = [deadline, metadata, b"\0\x01k\x01v\0\x01l\x01w"].concat();
        let content = read(&file("REDIS0017", &items)).unwrap();
        assert_eq!(content.entries, [entry("k", "v", 7), entry("l", "w", 0)]);
        assert_eq!(content.items.len(), 2 + extra_items);
        let item = &content.items[extra_items];
        assert!(item.contains("offset: 9,"), "{content:?}");
    }
}

#[test]
fn template_encoded_hashes_are_skipped() {
    let template = b"\xf2\x03\x02\x03age\x04name";
    let hash = b"\x20\x01h\x03\xc0\x07\x03Max";
    let items = [template.as_slice(), hash, b"\0\x01k\x01v"].concat();
    let content = read(&file("REDIS0015", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("kind: Hash"), "{content:?}");
    let without_template = [hash.as_slice(), b"\0\x01k\x01v"].concat();
    assert_rejected(&file("REDIS0015", &without_template), ErrorKind::Corrupt);
}

#[test]
fn legacy_functions_and_slot_imports_are_skipped() {
    let code = b"\x04code";
    let plain = [b"\xf6\x05mylib\x03LUA\x00".as_slice(), code].concat();
    let described = [b"\xf6\x05other\x03LUA\x01\x04text".as_slice(), code].concat();
    let items = [&plain, &described, b"\0\x01k\x01v".as_slice()].concat();
    let content = read(&file("REDIS0010", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert_eq!(content.items[0], "LegacyFunctions { offset: 9 }");

    let items = b"\xf3\x03job\x02\x00\x07\x40\x63\x7f\xff\0\x01k\x01v";
    let content = read(&file("VALKEY080", items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("imported"), "{content:?}");
}

#[test]
fn an_unknown_item_type_is_corruption_unless_the_checksum_is_valid() {
    let mut file = b"REDIS0012\0\x01k\x01v\x64\x01anything\xff".to_vec();
    let checksum = crc64::update(0, &file);
    file.extend(checksum.to_le_bytes());
    let error = expect_rejected(&file);
    assert_eq!(error.kind(), ErrorKind::Newer, "{error}");
    assert_eq!(error.offset(), Some(14));
    assert!(error.to_string().contains("type 100"), "{error}");
    let end = file.len();
    file[end - 1] ^= 1;
    assert_rejected(&file, ErrorKind::Corrupt);
    file[end - 8..].fill(0);
    assert_rejected(&file, ErrorKind::Corrupt);
}
