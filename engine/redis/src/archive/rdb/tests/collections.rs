//! Decoding and rejection of collections in every encoding, with inputs built from the format specifications.

use super::super::Piece;
use super::super::listpack::Builder;
use super::*;

/// Returns the commands that rebuild a file's collections, with `!` after a set whose members have TTLs.
fn decode_to_commands(file: &[u8], read_bytes: usize) -> Result<String> {
    block_on(async {
        let mut file = open(file, read_bytes).await?;
        let mut args = Vec::new();
        while file.next().await?.is_some() {
            let mut pieces = file.pieces();
            while let Some(piece) = pieces.next().await? {
                args.extend(piece.commands(&"k".into()).concat());
            }
            args.extend(pieces.has_deadlines().then(|| "!".into()));
        }
        Ok(args.join(&b' ').escape_ascii().to_string())
    })
}

/// Builds a file with one value, preceded by a hash template with the fields `f` and `g`.
fn file_with(type_byte: u8, value: &[u8]) -> Vec<u8> {
    let template = b"\xf2\x03\x02\x01f\x01g";
    raw_file(17, &[template, &[type_byte, 1, b'k'][..], value].concat())
}

/// Builds a Valkey file with one hash that has field TTLs.
fn valkey_file_with(hash: &[u8]) -> Vec<u8> {
    [b"VALKEY080\x16\x01k", hash, b"\xff", &[0; 8]].concat()
}

fn listpack(elements: &str) -> Vec<u8> {
    let mut builder = Builder::default();
    for element in elements.split_whitespace() {
        match element.parse() {
            Ok(integer) => builder.integer(integer),
            Err(_) => builder.string(element.as_bytes()),
        }
    }
    string(&builder.finish())
}

fn ziplist(elements: &[&[u8]]) -> Vec<u8> {
    let mut out = vec![0, 0, 0, 0, 10, 0, 0, 0, elements.len() as u8, 0];
    let mut previous = 0;
    for element in elements {
        out[4] = out.len() as u8;
        out.push(std::mem::replace(&mut previous, 1 + element.len() as u8));
        out.extend_from_slice(element);
    }
    out.push(255);
    out[0] = out.len() as u8;
    string(&out)
}

#[rustfmt::skip]
fn values() -> Vec<(u8, Vec<u8>, &'static str)> {
    let integers: [&[u8]; 7] = [
        b"\xf1", b"\xfd", b"\xfe\xff", b"\xc0\0\x80", b"\xf0\0\0\x80", b"\xd0\0\0\0\x01", b"\xe0\0\0\0\0\x01\0\0\0",
    ];
    let earliest = |value: &[u8]| [&[9; 8], value].concat();
    vec![
        (1, b"\x03\x01a\xc0\xf9\xc3\x04\x05\0b\x40\0".into(), "RPUSH k a -7 bbbbb"),
        (2, b"\x01\x01a".into(), "SADD k a"),
        (2, b"\0".into(), ""),
        (3, b"\x03\x01a\x031.5\x01b\xfe\x01c\xff".into(), "ZADD k 1.5 a inf b -inf c"),
        (4, b"\x01\x01f\x01v".into(), "HSET k f v"),
        (5, b"\x01\x01a\0\0\0\0\0\0\xf8\x3f".into(), "ZADD k 1.5 a"),
        (9, string(b"\x02\x01f\x01\x02v..\xfe\x01\0\0\0g\x01\0w\xff"), "HSET k f v g w"),
        (10, ziplist(&integers), "RPUSH k 0 12 -1 -32768 -8388608 16777216 4294967296"),
        (11, string(b"\x02\0\0\0\x02\0\0\0\xff\xff\x07\0"), "SADD k -1 7"),
        (12, ziplist(&[b"\x01a", b"\x032.5", b"\x01b", b"\xf4"]), "ZADD k 2.5 a 3 b"),
        (13, ziplist(&[b"\x40\x01f", b"\x80\0\0\0\x01v"]), "HSET k f v"),
        (14, [vec![3], ziplist(&[b"\x01a"]), ziplist(&[b"\x01b"]), ziplist(&[])].concat(), "RPUSH k a b"),
        (16, listpack("f 1 g w"), "HSET k f 1 g w"),
        (17, listpack("a -inf b 2"), "ZADD k -inf a 2 b"),
        (18, [b"\x02\x01\x03big\x02".into(), listpack("a 1")].concat(), "RPUSH k big a 1"),
        (20, listpack("a 1"), "SADD k a 1"),
        (22, b"\x01\0\x01f\x01v".into(), "HSET k f v"),
        (23, listpack("f v 0"), "HSET k f v"),
        (24, earliest(b"\x02\x01\x01f\x01v\0\x01g\x01w"), "HSET k f v g w HPEXPIREAT k 70368744177663 FIELDS 1 f"),
        (25, earliest(&listpack("f v 99 g w 0")), "HSET k f v g w HPEXPIREAT k 99 FIELDS 1 f"),
        (30, listpack("3 v w"), "HSET k f v g w"),
        (32, b"\x03\x01v\x01w".into(), "HSET k f v g w"),
        (34, earliest(&listpack("a 99 b 0")), "SADD k a b !"),
        (35, earliest(b"\x01\0\x01a"), "SADD k a"),
    ]
}

#[test]
fn every_encoding_is_decoded_at_any_read_size() {
    for (type_byte, value, expected) in values() {
        for read_bytes in [1, 7, READ_BYTES] {
            let commands = decode_to_commands(&file_with(type_byte, &value), read_bytes).unwrap();
            assert_eq!(commands, expected, "{type_byte}");
        }
    }
    for (deadline, expected) in [
        ([0xff; 8], "HSET k f v"),
        ([1; 8], "HSET k f v HPEXPIREAT k 70368744177663 FIELDS 1 f"),
    ] {
        let file = valkey_file_with(&[b"\x01\x01f\x01v", &deadline[..]].concat());
        assert_eq!(decode_to_commands(&file, 1).unwrap(), expected);
    }
}

#[test]
fn no_changed_byte_causes_a_panic() {
    for (type_byte, value, _) in values() {
        for offset in 0..value.len() {
            for byte in [0, 1, 0x40, 0x80, 0xc0, 0xe0, 0xf0, 0xf4, 0xfe, 0xff] {
                let mut changed = value.clone();
                changed[offset] = byte;
                let _ = decode_to_commands(&file_with(type_byte, &changed), READ_BYTES);
            }
        }
    }
}

#[test]
fn malformed_values_are_corrupt() {
    for (type_byte, value) in [
        (3, b"\x01\x01a\xfd".into()),
        (11, string(b"\x02\0\0\0\xff\xff\xff\xff\x07\0")),
        (16, listpack("f v g")),
        (17, listpack("a high")),
        (18, b"\x01\x03\x01a".into()),
        (20, string(b"\x09\0\0\0\x02\0\x01\x01\xff")),
        (23, listpack("f v")),
        (30, listpack("3 v")),
    ] {
        let error = decode_to_commands(&file_with(type_byte, &value), READ_BYTES).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Corrupt, "{type_byte}");
    }
}

#[test]
fn a_long_collection_is_split_into_pieces_that_must_all_be_read() {
    let file = file_with(1, &[b"\x50\0".into(), b"\x01a".repeat(4096)].concat());
    block_on(async {
        let mut file = open(&file, READ_BYTES).await.unwrap();
        file.next().await.unwrap();
        let first = file.pieces().next().await.unwrap();
        assert_eq!(first, Some(Piece::List(vec!["a".into(); 512])));
        assert_eq!(file.next().await.unwrap_err().kind(), ErrorKind::Invalid);
    });
}

#[test]
fn expired_elements_are_removed_in_every_encoding() {
    let earliest = |value: &[u8]| [&50u64.to_le_bytes(), value].concat();
    let field =
        |name: u8, deadline: i64| [&[1, name, 1, b'v'], &deadline.to_le_bytes()[..]].concat();
    let valkey = [vec![3], field(b'a', 50), field(b'b', 51), field(b'c', -1)].concat();
    let packed = listpack("a v 50 b v 51 c v 0");
    let absolute = b"\x03\x32\x01a\x01v\x33\x01b\x01v\0\x01c\x01v";
    let relative = b"\x03\x01\x01a\x01v\x02\x01b\x01v\0\x01c\x01v";
    let members = b"\x03\x01\x01a\x02\x01b\0\x01c";
    let (hash, set) = ("HSET k b v c v HPEXPIREAT k 51 FIELDS 1 b", "SADD k b c");
    for (file, expected) in [
        (file_with(22, absolute), hash),
        (file_with(23, &packed), hash),
        (file_with(24, &earliest(relative)), hash),
        (file_with(25, &earliest(&packed)), hash),
        (file_with(34, &earliest(&listpack("a 50 b 51 c 0"))), set),
        (file_with(35, &earliest(members)), set),
        (valkey_file_with(&valkey), hash),
    ] {
        block_on(async {
            let mut file = open(&file, 1).await.unwrap();
            file.next().await.unwrap();
            let mut pieces = file.pieces();
            let mut piece = pieces.next().await.unwrap().unwrap();
            let member_ttls = if expected == set { 2 } else { 0 };
            assert_eq!(pieces.deadlines().len(), member_ttls);
            piece.remove_expired(pieces.deadlines(), 50);
            let commands = piece.commands(&"k".into()).concat();
            assert_eq!(commands.join(&b' '), expected.as_bytes());
        });
    }
}
