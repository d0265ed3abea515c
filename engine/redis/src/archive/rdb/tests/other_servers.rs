//! Files of newer versions of Redis, of Redis Enterprise and of Valkey: strings are read, the rest is named.

use super::*;
use crate::archive::crc64;
use trilith_store::ErrorKind;

/// A file that begins so, without a checksum.
fn file(head: &str, items: &[u8]) -> Vec<u8> {
    [head.as_bytes(), items, b"\xff", &[0; 8]].concat()
}

fn entry(key: &str, value: &str, deadline_ms: u64) -> Entry {
    (key.into(), value.into(), deadline_ms)
}

#[test]
fn strings_of_newer_versions_of_redis_and_of_valkey_are_read() {
    for head in [
        "REDIS0013",
        "REDIS0014",
        "REDIS0017",
        "VALKEY080",
        "VALKEY081",
    ] {
        let content = read(&file(head, b"\xfe\0\0\x04city\x04Bern")).unwrap();
        assert_eq!(content.entries, [entry("city", "Bern", 0)], "{head}");
    }
}

#[test]
fn the_same_number_is_another_type_in_valkeys_files() {
    // A hash whose fields expire; one by paths.
    let hash = [b"\x16\x01h\x01\x01f\x01v".as_slice(), &[0xff; 8]].concat();
    let paths = b"\x17\x01p\x01\x02/a\x01\x01f\x01v";
    let items = [&hash, paths.as_slice(), b"\0\x01k\x01v"].concat();
    let content = read(&file("VALKEY081", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("kind: Hash"), "{content:?}");
    assert!(content.items[1].contains("kind: PathHash"), "{content:?}");
}

#[test]
fn what_says_something_of_a_key_leaves_the_key_and_its_deadline() {
    let deadline = b"\xfc\x07\0\0\0\0\0\0\0";
    // One class of a module's with a number and a string; never evicted.
    let redis = b"\xf3\x01kmet\x02\x05\x05\x02xy\0\xf1";
    // When it was used, and its slot.
    let enterprise = b"\x6b\x43\xff\x79\x52\x0e";
    for (said, named) in [(redis.as_slice(), 1), (enterprise, 0)] {
        let items = [deadline, said, b"\0\x01k\x01v\0\x01l\x01w"].concat();
        let content = read(&file("REDIS0017", &items)).unwrap();
        assert_eq!(content.entries, [entry("k", "v", 7), entry("l", "w", 0)]);
        assert_eq!(content.items.len(), 2 + named);
        assert!(content.items[named].contains("offset: 9,"), "{content:?}");
    }
}

#[test]
fn hashes_whose_fields_are_named_once_are_passed_over() {
    let template = b"\xf2\x03\x02\x03age\x04name";
    let hash = b"\x20\x01h\x03\xc0\x07\x03Max";
    let items = [template.as_slice(), hash, b"\0\x01k\x01v"].concat();
    let content = read(&file("REDIS0015", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("kind: Hash"), "{content:?}");
    let without = [hash.as_slice(), b"\0\x01k\x01v"].concat();
    let error = refused(&file("REDIS0015", &without));
    assert_eq!(error.kind(), ErrorKind::Corrupt);
}

#[test]
fn functions_of_release_candidates_and_slots_being_imported_are_passed_over() {
    let code = b"\x04code";
    let plain = [b"\xf6\x05mylib\x03LUA\x00".as_slice(), code].concat();
    let described = [b"\xf6\x05other\x03LUA\x01\x04text".as_slice(), code].concat();
    let items = [&plain, &described, b"\0\x01k\x01v".as_slice()].concat();
    let content = read(&file("REDIS0010", &items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert_eq!(content.items[0], "Functions { offset: 9 }");

    let items = b"\xf3\x03job\x02\x00\x07\x40\x63\x7f\xff\0\x01k\x01v";
    let content = read(&file("VALKEY080", items)).unwrap();
    assert_eq!(content.entries, [entry("k", "v", 0)]);
    assert!(content.items[0].contains("imported"), "{content:?}");
}

#[test]
fn an_item_that_nobody_here_knows_is_damage_only_where_the_checksum_is_wrong() {
    let mut file = b"REDIS0012\0\x01k\x01v\x64\x01anything\xff".to_vec();
    let checksum = crc64::update(0, &file);
    file.extend(checksum.to_le_bytes());
    let error = refused(&file);
    assert_eq!(error.kind(), ErrorKind::Newer, "{error}");
    assert_eq!(error.offset(), Some(14));
    assert!(error.to_string().contains("type 100"), "{error}");
    let end = file.len();
    file[end - 1] ^= 1;
    assert_eq!(refused(&file).kind(), ErrorKind::Corrupt);
    file[end - 8..].fill(0);
    assert_eq!(refused(&file).kind(), ErrorKind::Corrupt);
}
