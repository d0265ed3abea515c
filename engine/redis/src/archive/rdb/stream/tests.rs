//! Tests the stream decoder with a value from Redis 7.0, the other encoding versions, and corrupt input.

use super::super::piece::PieceSize;
use super::super::scan::{ParseError, Scanner};
use super::*;

/// The DUMP value from redis-server 7.0 for the stream that [`COMMANDS`] rebuild. Its listpack contains the deleted entry
/// 2-0.
const VALUE: &[u8] = b"\
    \x01\x10\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x05\x40\x40\x40\x00\x00\x00\x18\x00\x02\x01\
    \x01\x01\x01\x01\x81\x66\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81\x61\x02\x04\x01\x03\x01\x01\x01\xdf\xfb\x02\x81\
    \x62\x02\x04\x01\x00\x01\x02\x01\xdf\xfb\x02\x02\x01\x81\x67\x02\xdf\xf9\x02\x81\x68\x02\x81\x63\x02\x08\x01\xff\
    \x02\x03\x00\x01\x05\x02\x00\x03\x01\x01\x67\x03\x00\x03\x02\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\
    \x00\x00\x05\x09\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00\
    \x09\x00\x00\x00\x00\x00\x00\x00\x04\x01\x01\x63\xf6\x14\xb4\xaa\xa2\x01\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\
    \x01\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00";

const COMMANDS: [&str; 6] = [
    "XADD s 1-5 f a",
    "XADD s 3-0 g -7 h c",
    "XSETID s 3-0 ENTRIESADDED 3 MAXDELETEDID 2-0",
    "XGROUP CREATE s g 3-0 ENTRIESREAD 3 MKSTREAM",
    "XGROUP CREATECONSUMER s g c",
    "XCLAIM s g c 0 1-5 2-0 TIME 9 RETRYCOUNT 4 JUSTID FORCE FORCE",
];

/// Decodes a value that is fed one byte at a time, and returns the commands that rebuild it.
fn decode(version: u8, value: &[u8]) -> Result<Vec<String>, ParseError> {
    let mut decoder = Decoder::new(version, PieceSize::Bounded);
    let (mut start, mut end, mut pieces) = (0, 0, Vec::new());
    while !decoder.is_done() {
        let mut scan = Scanner::new(&value[start..end], (value.len() - start) as u64);
        match decoder.step(&mut scan) {
            Err(ParseError::Incomplete(_)) if end < value.len() => end += 1,
            piece => {
                pieces.extend(piece?);
                start += scan.offset();
            }
        }
    }
    if start < value.len() {
        return Err(ParseError::Corrupt("bytes are left"));
    }
    let commands = pieces.iter().flat_map(|piece| piece.commands(&"s".into()));
    let text = |args: Vec<Bytes>| args.join(&b' ').escape_ascii().to_string();
    Ok(commands.map(text).collect())
}

/// [`VALUE`] with the only occurrence of `old` replaced.
fn replaced(old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut windows = VALUE.windows(old.len());
    let at = windows.position(|bytes| bytes == old).unwrap();
    [&VALUE[..at], new, &VALUE[at + old.len()..]].concat()
}

#[test]
fn a_redis_value_decodes_to_commands_that_rebuild_it() {
    assert_eq!(decode(2, VALUE).unwrap(), COMMANDS);
}

#[test]
fn counters_missing_from_version_1_are_derived() {
    let version_2 = b"\x01\x05\x02\x00\x03\x01\x01g\x03\x00\x03";
    let commands = decode(1, &replaced(version_2, b"\x01\x01g\x03\x00")).unwrap();
    assert_eq!(commands[2], "XSETID s 3-0 ENTRIESADDED 2 MAXDELETEDID 0-0");
    assert_eq!(commands[3], "XGROUP CREATE s g 3-0 ENTRIESREAD 2 MKSTREAM");
}

#[test]
fn fields_added_in_later_versions_are_decoded() {
    let version_3 = replaced(b"\x01\x01c", b"\x01\x01c\0\0\0\0\0\0\0\0");
    assert_eq!(decode(3, &version_3).unwrap(), COMMANDS);
    let producers = b"\x09\x09\x01\x01p\x01\x01m\x03\x00\x01\x00";
    let version_4 = [&version_3[..], producers].concat();
    assert_eq!(decode(4, &version_4).unwrap(), COMMANDS);
    let (front, owned) = version_3.split_at(version_3.len() - 33);
    let unowned = decode(5, &[front, b"\0", owned, producers].concat()).unwrap();
    assert_eq!(unowned[6], COMMANDS[5].replace(" c ", "  "));
}

#[test]
fn inconsistent_values_are_rejected() {
    let (front, owned) = VALUE.split_at(VALUE.len() - 33);
    for (value, reason) in [
        (replaced(b"\xff\x02\x03", b"\xff\x01\x03"), "counters"),
        (replaced(b"\xff\x02\x03", b"\xff\x02\x02"), "counters"),
        ([front, b"\0"].concat(), "no consumer"),
        ([front, &owned[..17], &owned[1..17]].concat(), "not pending"),
    ] {
        let result = decode(2, &value);
        let has_reason = matches!(result, Err(ParseError::Corrupt(text)) if text.contains(reason));
        assert!(has_reason, "{result:?}");
    }
}

#[test]
fn corrupt_input_never_panics() {
    for at in 0..VALUE.len() {
        assert!(decode(2, &VALUE[..at]).is_err());
        for byte in [0, 1, 0x3f, 0x7f, 0x81, 0xc3, 0xf4, 0xff] {
            let mut value = VALUE.to_vec();
            value[at] = byte;
            drop(decode(2, &value));
        }
    }
}

#[test]
fn entries_with_distant_ids_round_trip_through_a_listpack() {
    let entry = |id, fields: &'static str| Entry {
        id,
        fields: fields.split(' ').map(Bytes::from).collect(),
    };
    let all = [
        entry(Id::new(0, u64::MAX), "f 1 f "),
        entry(Id::new(1, 0), "f 007"),
        entry(Id::MAX, "f a f b"),
    ];
    let mut encoded = Vec::new();
    encode::listpack(&mut encoded, &all, BackLength::Padded);
    let mut scan = Scanner::new(&encoded, encoded.len() as u64);
    let mut block = entries::Block::open(&mut scan).unwrap();
    let entries = std::iter::from_fn(|| block.next(&mut scan).unwrap());
    assert_eq!(Vec::from_iter(entries), all);
}
