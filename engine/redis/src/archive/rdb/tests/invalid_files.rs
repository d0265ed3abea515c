//! Invalid files are rejected without large allocations, and the error gives the offset.

use proptest::prelude::*;

use super::*;
use trilith_store::record::MAX_VALUE_BYTES;

fn sample() -> Vec<u8> {
    let value = |i: u8| vec![b'a' + i; 3 * usize::from(i)];
    let entries =
        Vec::from_iter((0..20u8).map(|i| (i.to_string().into(), value(i), u64::from(i % 3))));
    encoded(EncodeOptions::default(), &entries)
}

#[test]
fn the_encoder_rejects_unsupported_versions() {
    for version in [0, 8, 13, u16::MAX] {
        let error = Encoder::new(options(version, true)).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Invalid);
    }
}

#[test]
fn newer_versions_are_rejected_as_newer_and_bad_headers_as_corrupt() {
    for version in [18, 80, 9999] {
        assert_rejected(&raw_file(version, &[]), ErrorKind::Newer);
    }
    for header in ["VALKEY082", "VALKEY999"] {
        let error = expect_rejected(format!("{header}\u{ff}").as_bytes());
        assert_eq!(error.kind(), ErrorKind::Newer, "{header}");
    }
    for header in [
        "REDIS0000",
        "REDIS+009",
        "REDIS 009",
        "REDIS00x9",
        "VALKEY011",
        "VALKEY0x0",
        "valkey080",
        "redis0009",
        "REDIS000",
        "",
    ] {
        let error = expect_rejected(format!("{header}\u{ff}").as_bytes());
        assert_eq!(error.kind(), ErrorKind::Corrupt, "{header}");
    }
    for version in 1..=17 {
        let file_end = read(&raw_file(version, &[])).unwrap().file_end;
        assert!(!file_end.has_checksum);
        assert_eq!(file_end.offset, if version < 5 { 10 } else { 18 });
    }
}

#[test]
fn a_file_truncated_at_any_offset_is_corrupt() {
    let file = sample();
    for len in 0..file.len() {
        let error = expect_rejected(&file[..len]);
        assert_eq!(error.kind(), ErrorKind::Corrupt, "cut at {len}: {error}");
    }
}

#[test]
fn no_bit_flip_silently_changes_the_content() {
    let file = sample();
    let intact = read(&file).unwrap();
    for bit in 0..file.len() * 8 {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        // A flip may select a version without a checksum, which leaves the content unchanged.
        if let Ok(content) = read_with_size(&flipped, READ_BYTES) {
            assert_eq!(content.items, intact.items, "bit {bit}");
            assert!(content.file_end.offset < file.len() as u64, "bit {bit}");
        }
    }
}

#[test]
fn a_wrong_checksum_is_rejected_and_a_zero_checksum_is_accepted() {
    let mut file = sample();
    let at = file.len() - 8;
    file[at] ^= 1;
    let error = expect_rejected(&file);
    assert!(error.to_string().contains("checksum"), "{error}");
    file[at..].fill(0);
    assert!(!read(&file).unwrap().file_end.has_checksum);
}

#[test]
fn an_error_reports_the_object_and_the_item_offset() {
    let error = expect_rejected(&raw_file(9, b"\x00\x01k\x01v\x00\x01k\xc4"));
    assert_eq!(
        error.to_string(),
        "reading an RDB entry: archive dump.rdb at offset 14: corrupt: unknown length encoding"
    );
}

#[test]
fn lengths_beyond_the_file_are_rejected_without_allocating() {
    for string in [
        &b"\x80\xff\xff\xff\xff"[..],
        b"\x81\xff\xff\xff\xff\xff\xff\xff\xff",
        b"\x7f\xff",
        b"\xc3\x80\xff\xff\xff\xff\x01",
        b"\xc3\x81\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        // Declares an uncompressed length that is impossible for so few bytes.
        b"\xc3\x02\x80\x1f\xff\xff\xff\x00a",
    ] {
        let items = [b"\x00\x01k", string].concat();
        assert_rejected(&raw_file(9, &items), ErrorKind::Corrupt);
        // The same string as the key of various types, and inside non-string values.
        for prefix in [
            &b"\x00"[..],
            b"\x01",
            b"\x02\x01k\x02\x01a",
            b"\x0f\x01k\x01",
        ] {
            let content = read(&raw_file(9, &[prefix, string].concat()));
            if string[0] != 0xc3 || content.is_err() {
                assert_eq!(content.unwrap_err().kind(), ErrorKind::Corrupt);
            }
        }
    }
}

#[test]
fn a_string_over_the_value_size_limit_is_rejected_as_invalid() {
    let mut items = b"\x00\x01k\xc3\x02\x80".to_vec();
    items.extend((MAX_VALUE_BYTES as u32 + 1).to_be_bytes());
    items.extend(b"\x00a");
    assert_rejected(&raw_file(9, &items), ErrorKind::Invalid);
}

#[test]
fn zero_or_negative_expiry_times_are_not_read_as_no_ttl() {
    for (bytes, deadline_ms) in [
        (&b"\xfd\x00\x00\x00\x00"[..], 1),
        (b"\xfd\xff\xff\xff\xff", 1),
        (b"\xfd\x02\x00\x00\x00", 2000),
        (b"\xfc\x00\x00\x00\x00\x00\x00\x00\x00", 1),
        (b"\xfc\xff\xff\xff\xff\xff\xff\xff\xff", 1),
        (b"\xfc\x02\x00\x00\x00\x00\x00\x00\x00", 2),
    ] {
        let items = [bytes, b"\x00\x01k\x01v\x00\x01l\x01v"].concat();
        let content = read(&raw_file(9, &items)).unwrap();
        let deadlines: Vec<u64> = content.entries.iter().map(|entry| entry.2).collect();
        assert_eq!(deadlines, [deadline_ms, 0]);
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(
        version in 1u16..=17,
        items in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        let _ = read(&raw_file(version, &items));
    }

    #[test]
    fn arbitrary_opcode_sequences_never_panic(
        version in 1u16..=17,
        items in prop::collection::vec(
            prop_oneof![
                prop::sample::select(vec![
                    0u8, 1, 2, 3, 4, 5, 7, 14, 15, 18, 19, 21, 22, 24, 25, 27, 28, 32, 35, 107, 241,
                    242, 243, 244, 245, 246, 247, 248, 249, 250, 251, 252, 253, 254, 255, 0x80,
                    0x81, 0xc0, 0xc1, 0xc2, 0xc3,
                ]),
                0u8..8,
            ],
            0..100,
        ),
    ) {
        let _ = read(&raw_file(version, &items));
    }
}
