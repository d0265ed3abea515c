//! Values of at least ten times the memory budget, in encodings that expand when loaded, with the replies expected for
//! them.

use trilith_redis::archive::rdb::{dump_string, with_footer};
use trilith_store::random::Random;
use trilith_tests::Reply;

use super::{MIB, VALUE_BYTES};

/// The element size of most test collections.
const ELEMENT_BYTES: usize = 16 << 10;
const ELEMENTS: usize = VALUE_BYTES / ELEMENT_BYTES;
/// The element count of the collections with tiny elements.
const TINY_ELEMENTS: usize = 50_000;
const BITMAP_BYTES: usize = 128 * MIB;

pub struct TestValue {
    pub key: &'static str,
    /// The type byte and the content, in RDB encoding.
    encoded: Vec<u8>,
    /// Commands and their expected replies. `KEY` is a placeholder for the key.
    pub checks: Vec<(String, Reply)>,
}

impl TestValue {
    fn new(key: &'static str, rdb_type: u8, content: Vec<u8>) -> Self {
        Self {
            key,
            encoded: [vec![rdb_type], content].concat(),
            checks: Vec::new(),
        }
    }

    fn with_number(self, command: &str, number: usize) -> Self {
        self.with_reply(command, Reply::Integer(number as i64))
    }

    fn with_reply(mut self, command: &str, reply: Reply) -> Self {
        self.checks.push((command.to_owned(), reply));
        self
    }

    pub fn payload(&self) -> Vec<u8> {
        with_footer(self.encoded.clone(), 12)
    }
}

/// Encodes an RDB file without a checksum.
pub fn rdb_file(values: &[TestValue]) -> Vec<u8> {
    let mut file = b"REDIS0012".to_vec();
    for TestValue { key, encoded, .. } in values {
        file.extend([&encoded[..1], &string(key.as_bytes()), &encoded[1..]].concat());
    }
    [&file[..], b"\xff", &[0; 8]].concat()
}

/// Encodes an RDB string, compressed where possible.
fn string(bytes: &[u8]) -> Vec<u8> {
    let dumped = dump_string(bytes);
    dumped[1..dumped.len() - 10].to_vec()
}

fn length(number: usize) -> Vec<u8> {
    [&[0x80][..], &(number as u32).to_be_bytes()].concat()
}

enum Element {
    Integer(i64),
    String(Vec<u8>),
}

fn listpack(elements: impl IntoIterator<Item = Element>) -> Vec<u8> {
    let mut pack = b"\0\0\0\0\xff\xff".to_vec();
    for element in elements {
        let encoded = match element {
            Element::Integer(integer) => [&[0xf4][..], &integer.to_le_bytes()].concat(),
            Element::String(bytes) => {
                [&[0xf0][..], &(bytes.len() as u32).to_le_bytes(), &bytes].concat()
            }
        };
        pack.extend_from_slice(&encoded);
        let width = encoded.len().ilog2() / 7;
        let group =
            |index: u32| (encoded.len() >> (7 * index)) as u8 & 0x7f | u8::from(index < width) << 7;
        pack.extend((0..=width).rev().map(group));
    }
    pack.push(0xff);
    let len = pack.len() as u32;
    pack[..4].copy_from_slice(&len.to_le_bytes());
    string(&pack)
}

fn ziplist(elements: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    let (mut list, mut previous) = (b"\0\0\0\0\0\0\0\0\xff\xff".to_vec(), 0u32);
    for element in elements {
        let len = element.len() as u32;
        list.push(254);
        list.extend(previous.to_le_bytes());
        list.push(0x80);
        list.extend(len.to_be_bytes());
        list.extend(element);
        previous = 10 + len;
    }
    list.push(0xff);
    let len = list.len() as u32;
    list[..4].copy_from_slice(&len.to_le_bytes());
    string(&list)
}

/// Returns a long, highly compressible element that starts with `n`.
fn padded(n: usize) -> String {
    let digits = n.to_string();
    digits.clone() + &"x".repeat(ELEMENT_BYTES - digits.len())
}

fn text(text: impl ToString) -> Element {
    Element::String(text.to_string().into())
}

fn strings() -> [TestValue; 3] {
    let mut random = Random::new(1);
    let block = Vec::from_iter((0..MIB / 8).flat_map(|_| random.next().to_le_bytes()));
    let noise = block.repeat(VALUE_BYTES / MIB);
    let repeated = String::from_iter((0..ELEMENTS).map(padded));
    let mut bitmap = vec![0; BITMAP_BYTES];
    (0..BITMAP_BYTES)
        .step_by(MIB)
        .for_each(|at| bitmap[at + 7] = 1);
    let plain = [length(noise.len()), noise].concat();
    [
        TestValue::new("noise", 0, plain)
            .with_number("STRLEN KEY", VALUE_BYTES)
            .with_reply(&format!("GETRANGE KEY -{MIB} -1"), Reply::Bulk(block)),
        TestValue::new("text", 0, string(repeated.as_bytes()))
            .with_number("STRLEN KEY", VALUE_BYTES)
            .with_reply(
                &format!("GETRANGE KEY -{ELEMENT_BYTES} -1"),
                Reply::bulk(padded(ELEMENTS - 1)),
            ),
        TestValue::new("bitmap", 0, string(&bitmap))
            .with_number("STRLEN KEY", BITMAP_BYTES)
            .with_number("BITPOS KEY 1 8", 8 * (MIB + 7) + 7)
            .with_number(&format!("BITCOUNT KEY -{} -1", 3 * MIB), 3),
    ]
}

/// Builds a hash of a few large values, all referenced by one bucket.
fn large_elements() -> TestValue {
    let value = string(&vec![b'x'; MIB]);
    let fields = (0..VALUE_BYTES / MIB)
        .flat_map(|n| [string(n.to_string().as_bytes()), value.clone()].concat());
    let content = [length(VALUE_BYTES / MIB), fields.collect()].concat();
    TestValue::new("blobs", 4, content)
        .with_number("HLEN KEY", VALUE_BYTES / MIB)
        .with_number("HSTRLEN KEY 39", MIB)
}

fn collections() -> [TestValue; 5] {
    const DEADLINE_MS: i64 = 4_000_000_000_000;
    let (all, last) = (|| 0..ELEMENTS, ELEMENTS - 1);
    let scored = all().flat_map(|n| [text(padded(n)), Element::Integer(n as i64)]);
    let fields = all().flat_map(|n| {
        let deadline = Element::Integer(DEADLINE_MS + n as i64);
        [text(n), text(padded(n)), deadline]
    });
    let integers = [4, TINY_ELEMENTS].into_iter().chain(0..TINY_ELEMENTS);
    let intset = Vec::from_iter(integers.flat_map(|n| (n as u32).to_le_bytes()));
    [
        TestValue::new("list", 10, ziplist(all().map(|n| padded(n).into())))
            .with_number("LLEN KEY", ELEMENTS)
            .with_reply("LINDEX KEY -1", Reply::bulk(padded(last))),
        TestValue::new("set", 20, listpack(all().map(|n| text(padded(n)))))
            .with_number("SCARD KEY", ELEMENTS)
            .with_number(&format!("SISMEMBER KEY {}", padded(last)), 1),
        TestValue::new("intset", 11, string(&intset))
            .with_number("SCARD KEY", TINY_ELEMENTS)
            .with_number("SISMEMBER KEY 49999", 1),
        TestValue::new("zset", 17, listpack(scored))
            .with_number("ZCARD KEY", ELEMENTS)
            .with_number(&format!("ZRANK KEY {}", padded(last)), last),
        TestValue::new("hash", 23, listpack(fields))
            .with_number("HLEN KEY", ELEMENTS)
            .with_reply(&format!("HGET KEY {last}"), Reply::bulk(padded(last)))
            .with_reply(
                "HPEXPIRETIME KEY FIELDS 1 7",
                Reply::Array(vec![Reply::Integer(DEADLINE_MS + 7)]),
            ),
    ]
}

/// Builds a stream of one listpack whose entries share a long field name. One consumer has them pending, along with many
/// deleted entries.
fn stream() -> TestValue {
    use Element::Integer;
    let id = |ms: usize| [(ms as u64).to_be_bytes(), [0; 8]].concat();
    let header = [
        Integer(ELEMENTS as i64),
        Integer(0),
        Integer(1),
        text(padded(0)),
        Integer(0),
    ];
    let entry = |n| {
        [
            Integer(2),
            Integer(n as i64),
            Integer(0),
            text(n),
            Integer(4),
        ]
    };
    let entries = listpack(header.into_iter().chain((1..=ELEMENTS).flat_map(entry)));
    let mut value = [length(1), string(&id(0)), entries].concat();
    // The length, the last ID, and one group with its name, position and pending entries.
    value.extend([ELEMENTS, TINY_ELEMENTS, 0, 1].map(length).concat());
    value.extend(string(b"g"));
    value.extend([TINY_ELEMENTS, 0, TINY_ELEMENTS].map(length).concat());
    value.extend((1..=TINY_ELEMENTS).flat_map(|ms| [id(ms), vec![0; 8], vec![1]].concat()));
    value.extend([length(1), string(b"c"), vec![0; 8], length(TINY_ELEMENTS)].concat());
    value.extend((1..=TINY_ELEMENTS).flat_map(id));
    let fields = Reply::Array(vec![Reply::bulk(padded(0)), Reply::bulk("7")]);
    let owner = Reply::Array(vec![Reply::bulk("c"), Reply::bulk("50000")]);
    TestValue::new("stream", 15, value)
        .with_number("XLEN KEY", ELEMENTS)
        .with_reply(
            "XRANGE KEY 7 7",
            Reply::Array(vec![Reply::Array(vec![Reply::bulk("7-0"), fields])]),
        )
        .with_reply(
            "XPENDING KEY g",
            Reply::Array(vec![
                Reply::Integer(50_000),
                Reply::bulk("1-0"),
                Reply::bulk("50000-0"),
                Reply::Array(vec![owner]),
            ]),
        )
}

pub fn all() -> Vec<TestValue> {
    strings()
        .into_iter()
        .chain(collections())
        .chain([large_elements(), stream()])
        .collect()
}

/// Returns the DUMP payload of a list with one element of `len` bytes.
pub fn one_element_list(len: usize) -> Vec<u8> {
    TestValue::new("", 1, [length(1), string(&vec![0; len])].concat()).payload()
}
