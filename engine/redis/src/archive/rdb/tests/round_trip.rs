//! The encoder's output follows the format and round-trips through the reader.

use proptest::prelude::*;

use super::*;

#[test]
fn output_matches_the_documented_format_byte_for_byte() {
    let mut encoder = Encoder::new(EncodeOptions::default()).unwrap();
    let mut out = Vec::new();
    let counts = KeyCounts {
        keys: 2,
        keys_with_deadline: 1,
    };
    encoder.header(&mut out, &[("ctime", b"1700000000")], counts);
    encoder.entry(&mut out, b"key", b"value", 0);
    encoder.entry(&mut out, b"12", &[b'a'; 30], 0x0123_4567_89ab);
    encoder.end(&mut out);

    let mut expected = b"REDIS0009".to_vec();
    expected.extend(b"\xfa\x05ctime\xc2");
    expected.extend(1_700_000_000u32.to_le_bytes());
    expected.extend(b"\xfe\x00\xfb\x02\x01");
    expected.extend(b"\x00\x03key\x05value");
    expected.extend(b"\xfc\xab\x89\x67\x45\x23\x01\x00\x00");
    // 30 identical bytes: one literal, then a back-reference of length 29 at distance 1.
    expected.extend(b"\x00\xc0\x0c\xc3\x05\x1e\x00a\xe0\x14\x00");
    expected.push(0xff);
    let crc = crate::archive::crc64::update(0, &expected);
    expected.extend(crc.to_le_bytes());
    assert_eq!(out, expected);
}

#[test]
fn versions_9_to_11_have_the_same_content() {
    let entries = vec![entry("key", "value", 5)];
    let files = [9, 10, 11].map(|version| encoded(options(version, false), &entries));
    for (file, version) in files.iter().zip([9, 10, 11]) {
        assert_eq!(file[..9], *format!("REDIS{version:04}").as_bytes());
        assert_eq!(file[9..file.len() - 8], files[0][9..files[0].len() - 8]);
        assert_eq!(read(file).unwrap().entries, entries);
    }
}

#[test]
fn only_canonical_integers_use_the_integer_encoding() {
    for (text, stored) in [
        ("0", 2),
        ("-1", 2),
        ("127", 2),
        ("-128", 2),
        ("128", 3),
        ("-129", 3),
        ("32767", 3),
        ("-32768", 3),
        ("32768", 5),
        ("2147483647", 5),
        ("-2147483648", 5),
        // Too large, not canonical, or not a number.
        ("2147483648", 11),
        ("-2147483649", 12),
        ("99999999999", 12),
        ("00", 3),
        ("-0", 3),
        ("01", 3),
        ("+1", 3),
        ("-", 2),
        ("1a", 3),
        (" 1", 3),
        ("", 1),
    ] {
        let entries = vec![entry("key", text, 0)];
        let file = encoded(options(9, false), &entries);
        let empty_file = encoded(options(9, false), &[]);
        assert_eq!(file.len() - empty_file.len(), 5 + stored, "{text:?}");
        assert_eq!(read(&file).unwrap().entries, entries, "{text:?}");
    }
}

#[test]
fn every_length_encoding_round_trips() {
    let boundaries = [0, 1, 63, 64, 16_383, 16_384, 70_000];
    for len in boundaries.into_iter().chain([READ_BYTES, READ_BYTES + 1]) {
        let value: Vec<u8> = (0..len as u64).map(|i| ((i * i) >> 3) as u8).collect();
        let entries = vec![
            entry("before", "b", 0),
            (vec![b'k'; len.min(65_000)], value, 7),
            entry("after", "a", 0),
        ];
        for compress in [false, true] {
            let file = encoded(options(9, compress), &entries);
            assert_eq!(read_with_size(&file, READ_BYTES).unwrap().entries, entries);
            assert_eq!(read_with_size(&file, 1000).unwrap().entries, entries);
        }
    }
}

#[test]
fn a_deadline_above_i64_max_is_clamped() {
    let content = read(&encoded(options(9, false), &[entry("k", "v", u64::MAX)])).unwrap();
    assert_eq!(content.entries[0].2, i64::MAX as u64);
}

#[test]
fn items_are_returned_in_file_order_with_offsets() {
    let mut encoder = Encoder::new(options(10, false)).unwrap();
    let mut file = Vec::new();
    let counts = KeyCounts {
        keys: 70,
        keys_with_deadline: 1 << 40,
    };
    encoder.header(&mut file, &[("redis-ver", b"7.0.15"), ("n", b"5")], counts);
    let first = file.len() as u64;
    encoder.entry(&mut file, b"a", b"1", 9);
    let second = file.len() as u64;
    encoder.entry(&mut file, b"b", b"2", 0);
    encoder.end(&mut file);
    let content = read(&file).unwrap();
    let aux = |name, value| Item::Aux { name, value };
    let string = |offset, key, value, deadline_ms| Item::Entry {
        offset,
        database: 0,
        key,
        value,
        deadline_ms,
    };
    let expected = [
        aux(b"redis-ver", b"7.0.15"),
        aux(b"n", b"5"),
        Item::Select(0),
        Item::KeyCounts(counts),
        string(first, b"a", b"1", 9),
        string(second, b"b", b"2", 0),
    ];
    assert_eq!(content.items, expected.map(|item| format!("{item:?}")));
    assert_eq!(content.file_end.offset, file.len() as u64);
    assert!(content.file_end.has_checksum);
}

#[test]
fn trailing_data_is_ignored() {
    let mut file = encoded(options(9, false), &[entry("k", "v", 0)]);
    let offset = file.len() as u64;
    file.extend(b"*1\r\n$4\r\nPING\r\n");
    assert_eq!(read(&file).unwrap().file_end.offset, offset);
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        prop::collection::vec(any::<u8>(), 0..200),
        any::<i64>().prop_map(|number| number.to_string().into_bytes()),
        any::<i16>().prop_map(|number| number.to_string().into_bytes()),
        (prop::collection::vec(0u8..3, 1..20), 0usize..400)
            .prop_map(|(piece, times)| piece.repeat(times)),
    ]
}

proptest! {
    #[test]
    fn arbitrary_entries_round_trip(
        entries in prop::collection::vec(
            (bytes(), bytes(), prop_oneof![Just(0), 0..=i64::MAX as u64]),
            0..20,
        ),
        version in 9u16..=11,
        compress in any::<bool>(),
        read_bytes in 1usize..2000,
    ) {
        let file = encoded(EncodeOptions { version, compress }, &entries);
        let content = read_with_size(&file, read_bytes).unwrap();
        prop_assert_eq!(content.entries, entries);
        let offset = file.len() as u64;
        prop_assert_eq!(content.file_end, FileEnd { offset, has_checksum: true });
    }
}
