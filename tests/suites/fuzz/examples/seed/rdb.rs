//! Seeds in Redis's RDB format.

use trilith_redis::archive::rdb::{EncodeOptions, Encoder, KeyCounts};
use trilith_store::random::Random;

use super::SeedResult;

/// Generates an RDB file with a few strings. Half of the files also hold other types (such as lists, sorted sets, streams
/// and module values) and have no checksum, which would reject every mutation.
pub fn rdb(random: &mut Random) -> SeedResult<Vec<u8>> {
    let options = EncodeOptions {
        version: 9 + random.below(3) as u16,
        compress: random.below(2) == 0,
    };
    let mut encoder = Encoder::new(options)?;
    let mut out = Vec::new();
    let sizes = KeyCounts {
        keys: random.next() >> random.below(64),
        keys_with_deadline: random.below(100),
    };
    let fields: [(_, &[u8]); 2] = [("redis-ver", b"7.0.15"), ("ctime", b"17")];
    encoder.header(&mut out, &fields, sizes);
    for number in 0..random.below(8) {
        let deadline_ms = random.below(2) * random.next();
        let key = format!("key:{number}");
        encoder.entry(&mut out, key.as_bytes(), &value(random), deadline_ms);
    }
    let has_checksum = random.below(2) == 0;
    if has_checksum {
        encoder.end(&mut out);
        return Ok(out);
    }
    for _ in 0..random.below(5) {
        put_other_item(random, &mut out);
    }
    out.push(255);
    out.extend_from_slice(&[0; 8]);
    Ok(out)
}

fn value(random: &mut Random) -> Vec<u8> {
    let len = random.below(60) as usize;
    match random.below(4) {
        0 => format!("{}", random.next() as i64 >> random.below(64)).into(),
        1 => vec![b'a'; len],
        2 => b"abcdefg".repeat(len / 4),
        _ => (0..len).map(|_| random.next() as u8).collect(),
    }
}

/// Appends a key with a non-string value, or an opcode that may occur between keys.
fn put_other_item(random: &mut Random, out: &mut Vec<u8>) {
    let items: &[&[u8]] = &[
        b"\x01\x01k\x03\x01a\xc0\x05\xc3\x05\x1e\x00a\xe0\x14\x00",
        b"\x03\x01k\x02\x01a\x031.5\x01b\xfe",
        b"\x04\x01k\x01\x01f\x01v",
        b"\x05\x01k\x01\x01a\0\0\0\0\0\0\xf8\x3f",
        b"\x07\x01k\x81\0\0\0\0\0\0\x04\0\x01\x05\x02\x05\x03\0\0\0\0\x05\x01s\0",
        b"\x09\x01k\x08\x01\x01f\x01\x01v.\xff",
        b"\x0b\x01k\x0c\x02\0\0\0\x02\0\0\0\xff\xff\x07\0",
        b"\x0e\x01k\x01\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf4\xff",
        b"\x10\x01k\x0c\x0c\0\0\0\x02\0\x81f\x02\x07\x01\xff",
        b"\x11\x01k\x0c\x0c\0\0\0\x02\0\x81a\x02\x07\x01\xff",
        b"\x12\x01k\x01\x02\x0c\x0c\0\0\0\x02\0\x81a\x02\x07\x01\xff",
        b"\x0f\x01k\x01\x10iiiiiiiiiiiiiiii\x08listpack\x01\x02\x03\0",
        b"\x15\x01k\0\0\0\0\0\0\0\0\0\x01\x01g\x01\x02\x03\x01iiiiiiiiiiiiiiiittttttttr\
            \x01\x01cttttttttaaaaaaaa\x01iiiiiiiiiiiiiiii",
        b"\x18\x01kmmmmmmmm\x01\x05\x01f\x01v",
        b"\xf4\x01\x02\x03",
        b"\xf5\x0b#!lua name=",
        b"\xf7\x81\0\0\0\0\0\0\x04\0\x02\x01\x05\x01s\0",
        b"\xf8\x05\xf9\x05\xfd\x05\0\0\0",
        b"\xfe\x03",
    ];
    out.extend_from_slice(items[random.index(items.len())]);
}
