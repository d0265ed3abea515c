//! Non-string values are reported by type, and skipped regardless of their content unless their pieces are requested.

use super::*;
use trilith_store::ErrorKind;

/// Encodes a short RDB string.
fn string(bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![bytes.len() as u8];
    out.extend_from_slice(bytes);
    out
}

/// One value of every type: the type byte, the name that TYPE returns, and the encoded value. Built from the format
/// specification, with strings in every encoding.
fn values() -> Vec<(u8, &'static str, Vec<u8>)> {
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
    let packed = string(b"some listpack");
    vec![
        (1, "list", [vec![6], strings.clone()].concat()),
        (2, "set", [vec![6], strings.clone()].concat()),
        (3, "zset", with_scores_as_text),
        (4, "hash", [vec![3], strings.clone()].concat()),
        (5, "zset", with_scores),
        (7, "ReJSON-RL", module()),
        (9, "hash", packed.clone()),
        (10, "list", packed.clone()),
        (11, "set", packed.clone()),
        (12, "zset", packed.clone()),
        (13, "hash", packed.clone()),
        (14, "list", [vec![6], strings].concat()),
        (15, "stream", stream(1)),
        (16, "hash", packed.clone()),
        (17, "zset", packed.clone()),
        (18, "list", b"\x02\x01\x03big\x02\x04pack".to_vec()),
        (19, "stream", stream(2)),
        (20, "set", packed.clone()),
        (21, "stream", stream(3)),
        (22, "hash", fields.clone()),
        (23, "hash", packed.clone()),
        (24, "hash", [raw(8), fields].concat()),
        (25, "hash", [raw(8), packed.clone()].concat()),
        (26, "stream", stream(4)),
        (27, "stream", stream(5)),
        (28, "array", array()),
        (30, "hash", packed.clone()),
        (
            33,
            "bitmap",
            [b"\x40\xff".to_vec(), packed.clone()].concat(),
        ),
        (34, "set", [raw(8), packed].concat()),
        (
            35,
            "set",
            [raw(8), b"\x02\x00\x01a\x07\x01b".to_vec()].concat(),
        ),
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
    let mut out = vec![0x81];
    out.extend((id << 10 | 3).to_be_bytes());
    out.extend(module_data());
    out
}

fn module_data() -> Vec<u8> {
    b"\x01\x05\x02\x40\x80\x03\xff\xff\xff\xff\x04\xff\xff\xff\xff\xff\xff\xff\xff\x05\x03abc\x00"
        .to_vec()
}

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
    for (type_byte, name, value) in values() {
        let mut items = b"\x00\x01a\x011\xfc\x05\x00\x00\x00\x00\x00\x00\x00\xf9\x07".to_vec();
        items.push(type_byte);
        items.extend(string(b"other"));
        items.extend(&value);
        items.extend(b"\xf8\x40\xff\x00\x01z\x011");
        let content =
            read(&raw_file(17, &items)).unwrap_or_else(|error| panic!("{type_byte}: {error}"));
        let entry = |key: &[u8]| (key.to_vec(), b"1".to_vec(), 0);
        assert_eq!(content.entries, [entry(b"a"), entry(b"z")], "{type_byte}");
        assert_eq!(content.items.len(), 3);
        let kind = super::super::ValueKind::Module(*b"ReJSON-RL");
        let expected = if type_byte == 7 {
            format!("{kind:?}")
        } else {
            let kinds = [
                ("list", "List"),
                ("set", "Set"),
                ("zset", "SortedSet"),
                ("hash", "Hash"),
                ("stream", "Stream"),
                ("array", "Array"),
                ("bitmap", "Bitmap"),
            ];
            kinds.iter().find(|kind| kind.0 == name).unwrap().1.into()
        };
        let item = &content.items[1];
        assert!(item.ends_with(&format!("kind: {expected} }}")), "{item}");
        // The item starts at its expiry opcode.
        assert!(item.contains("offset: 14,"), "{item}");
    }
}

#[test]
fn a_truncated_value_of_any_type_is_corrupt() {
    for (type_byte, _, value) in values() {
        let mut file = b"REDIS0017".to_vec();
        file.push(type_byte);
        file.extend(string(b"other"));
        file.extend(&value);
        for len in 10..file.len() {
            assert_eq!(
                expect_rejected(&file[..len]).kind(),
                ErrorKind::Corrupt,
                "{type_byte} cut at {len}"
            );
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
        assert_eq!(
            expect_rejected(&raw_file(12, &items)).kind(),
            ErrorKind::Corrupt
        );
    }
}

#[test]
fn libraries_are_read_and_module_data_and_slot_info_are_skipped() {
    let mut items = b"\xf5".to_vec();
    items.extend(string(b"#!lua name=mylib"));
    items.push(247);
    items.extend(&module()[..9]);
    items.extend(b"\x02\x02");
    items.extend(module_data());
    items.extend(b"\xfe\x03\xf4\x01\x02\x03\x00\x01k\x01v");
    let content = read(&raw_file(12, &items)).unwrap();
    assert_eq!(
        content.items[..3],
        [
            format!("Library {{ code: {:?} }}", b"#!lua name=mylib"),
            format!("Module {{ offset: 27, name: {:?} }}", b"ReJSON-RL"),
            "Select(3)".to_owned()
        ]
    );
    assert!(content.items[3].contains("database: 3"), "{content:?}");
    assert_eq!(content.items.len(), 4);
}

#[test]
fn unskippable_items_are_rejected() {
    let error = expect_rejected(&raw_file(8, b"\x06\x01k"));
    assert_eq!(error.kind(), ErrorKind::Invalid, "{error}");
    for type_byte in [8, 36, 100, 240] {
        let error = expect_rejected(&raw_file(12, &[type_byte, 1, b'k', 1, b'v']));
        assert_eq!(error.kind(), ErrorKind::Corrupt, "{error}");
    }
    // Module data with an unknown opcode.
    let mut items = b"\x07\x01k".to_vec();
    items.extend(&module()[..9]);
    items.push(6);
    assert_eq!(
        expect_rejected(&raw_file(12, &items)).kind(),
        ErrorKind::Corrupt
    );
}
