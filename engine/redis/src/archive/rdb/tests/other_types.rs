//! Non-string values are reported by type, and skipped regardless of their content unless their pieces are requested.

use super::super::ValueKind::{self, Array, Bitmap, Hash, List, Module, Set, SortedSet, Stream};
use super::*;

/// One value of every type: the type byte, the kind, and the encoded value. Built from the format specification, with
/// strings in every encoding.
fn values() -> Vec<(u8, ValueKind, Vec<u8>)> {
    // Plain; integers of one, two and four bytes; compressed.
    let strings = [
        &b"\x02ab"[..],
        b"\xc0\x07",
        b"\xc1\x07\x07",
        b"\xc2\x07\x07\x07\x07",
        b"\xc3\x05\x1e\x00a\xe0\x14\x00",
        b"\x40\x03xyz",
    ]
    .concat();
    let raw = |len: usize| vec![0xff; len];
    let mut with_scores = vec![3];
    let mut with_scores_as_text = vec![4];
    for member in [b"a", b"b", b"c"] {
        with_scores.extend([string(member), raw(8)].concat());
        with_scores_as_text.extend([string(member), string(b"1.5")].concat());
    }
    with_scores_as_text.extend(b"\x01d\xfe");
    let fields = b"\x02\x00\x01f\x01v\x81\x00\x00\x01\x00\x00\x00\x00\x00\x01g\xc0\x01".to_vec();
    let members = b"\x02\x00\x01a\x07\x01b".to_vec();
    let packed = string(b"some listpack");
    vec![
        (1, List, [vec![6], strings.clone()].concat()),
        (2, Set, [vec![6], strings.clone()].concat()),
        (3, SortedSet, with_scores_as_text),
        (4, Hash, [vec![3], strings.clone()].concat()),
        (5, SortedSet, with_scores),
        (7, Module(*b"ReJSON-RL"), module()),
        (9, Hash, packed.clone()),
        (10, List, packed.clone()),
        (11, Set, packed.clone()),
        (12, SortedSet, packed.clone()),
        (13, Hash, packed.clone()),
        (14, List, [vec![6], strings].concat()),
        (15, Stream, stream(1)),
        (16, Hash, packed.clone()),
        (17, SortedSet, packed.clone()),
        (18, List, b"\x02\x01\x03big\x02\x04pack".to_vec()),
        (19, Stream, stream(2)),
        (20, Set, packed.clone()),
        (21, Stream, stream(3)),
        (22, Hash, fields.clone()),
        (23, Hash, packed.clone()),
        (24, Hash, [raw(8), fields].concat()),
        (25, Hash, [raw(8), packed.clone()].concat()),
        (26, Stream, stream(4)),
        (27, Stream, stream(5)),
        (28, Array, array()),
        (30, Hash, packed.clone()),
        (33, Bitmap, [b"\x40\xff".to_vec(), packed.clone()].concat()),
        (34, Set, [raw(8), packed].concat()),
        (35, Set, [raw(8), members].concat()),
    ]
}

/// A sparse array with an insert position and one element of every type.
fn array() -> Vec<u8> {
    let mut out = b"\x04\x01\x08".to_vec();
    out.extend(b"\x00\x00\x01a");
    out.extend([b"\x01\x01".as_slice(), &[0xff; 8], b"\x02\x02", &[0xff; 8]].concat());
    out.extend(b"\x81\x00\x00\x00\x00\x00\x00\x00\x07\x03\x01b");
    out
}

/// A ReJSON-RL (version 3) module value, with data of every type.
fn module() -> Vec<u8> {
    let mut id = 0u64;
    for letter in [17, 30, 9, 18, 14, 13, 62, 17, 11] {
        id = id << 6 | letter;
    }
    [&[0x81], &(id << 10 | 3).to_be_bytes()[..], MODULE_DATA].concat()
}

const MODULE_DATA: &[u8] =
    b"\x01\x05\x02\x40\x80\x03\xff\xff\xff\xff\x04\xff\xff\xff\xff\xff\xff\xff\xff\x05\x03abc\x00";

fn stream(version: u8) -> Vec<u8> {
    let mut out = vec![2];
    for _ in 0..2 {
        out.extend([string(&[0xff; 16]), string(b"entries")].concat());
    }
    out.extend(b"\x05\x81\x00\x00\x01\x8b\xcf\xe5\x68\x00\x03");
    if version >= 2 {
        out.extend([1, 2, 3, 4, 5]);
    }
    out.push(2);
    for group in [b"one", b"two"] {
        out.extend(string(group));
        out.extend([7, 8]);
        if version >= 2 {
            out.extend(b"\x81\xff\xff\xff\xff\xff\xff\xff\xff");
        }
        // Two pending entries, and one consumer that owns them.
        out.push(2);
        out.extend([[0xff; 24].as_slice(), b"\x01", &[0xff; 24], b"\x02"].concat());
        out.push(1);
        out.extend(string(b"consumer"));
        out.extend(vec![0xff; if version >= 3 { 16 } else { 8 }]);
        out.push(2);
        out.extend([0xff; 32]);
        if version >= 5 {
            out.push(1);
            out.extend([0xff; 16]);
        }
    }
    if version >= 4 {
        // One producer with two messages.
        out.extend(b"\x24\x32\x01\x02p1\x02\x02i1\x07\x08\x02i2\x07\x09\x05\x00");
    }
    out
}

#[test]
fn a_value_of_every_type_is_reported_and_skipped() {
    for (type_byte, kind, value) in values() {
        let mut items = b"\x00\x01a\x011\xfc\x05\x00\x00\x00\x00\x00\x00\x00\xf9\x07".to_vec();
        items.push(type_byte);
        items.extend(string(b"other"));
        items.extend(&value);
        items.extend(b"\xf8\x40\xff\x00\x01z\x011");
        let content =
            read(&raw_file(17, &items)).unwrap_or_else(|error| panic!("{type_byte}: {error}"));
        let expected = [entry("a", "1", 0), entry("z", "1", 0)];
        assert_eq!(content.entries, expected, "{type_byte}");
        assert_eq!(content.items.len(), 3);
        let item = &content.items[1];
        assert!(item.ends_with(&format!("kind: {kind:?} }}")), "{item}");
        // The item starts at its expiry opcode.
        assert!(item.contains("offset: 14,"), "{item}");
    }
}

#[test]
fn a_truncated_value_of_any_type_is_corrupt() {
    for (type_byte, _, value) in values() {
        let file = [
            b"REDIS0017".into(),
            vec![type_byte],
            string(b"other"),
            value,
        ]
        .concat();
        for len in 10..file.len() {
            let kind = expect_rejected(&file[..len]).kind();
            assert_eq!(kind, ErrorKind::Corrupt, "{type_byte} cut at {len}");
        }
    }
}

#[test]
fn a_huge_element_count_fails_at_the_end_of_the_file() {
    for type_byte in [1, 2, 3, 4, 5, 14, 15, 18, 19, 21, 22, 24, 26, 28] {
        let mut items = vec![type_byte];
        items.extend(string(b"k"));
        if type_byte == 24 {
            items.extend([0; 8]);
        }
        items.extend(b"\x81\xff\xff\xff\xff\xff\xff\xff\xff");
        items.extend([1; 100]);
        assert_rejected(&raw_file(12, &items), ErrorKind::Corrupt);
    }
}

#[test]
fn libraries_are_read_and_module_data_and_slot_info_are_skipped() {
    let mut items = b"\xf5".to_vec();
    items.extend(string(b"#!lua name=mylib"));
    items.push(247);
    items.extend(&module()[..9]);
    items.extend(b"\x02\x02");
    items.extend(MODULE_DATA);
    items.extend(b"\xfe\x03\xf4\x01\x02\x03\x00\x01k\x01v");
    let content = read(&raw_file(12, &items)).unwrap();
    let library = format!("Library {{ code: {:?} }}", b"#!lua name=mylib");
    let module = format!("Module {{ offset: 27, name: {:?} }}", b"ReJSON-RL");
    assert_eq!(content.items[..3], [library, module, "Select(3)".into()]);
    assert!(content.items[3].contains("database: 3"), "{content:?}");
    assert_eq!(content.items.len(), 4);
}

#[test]
fn unskippable_items_are_rejected() {
    assert_rejected(&raw_file(8, b"\x06\x01k"), ErrorKind::Invalid);
    for type_byte in [8, 36, 100, 240] {
        let file = raw_file(12, &[type_byte, 1, b'k', 1, b'v']);
        assert_rejected(&file, ErrorKind::Corrupt);
    }
    // Module data with an unknown opcode.
    let items = [b"\x07\x01k", &module()[..9], &[6]].concat();
    assert_rejected(&raw_file(12, &items), ErrorKind::Corrupt);
}
