//! Values of ten times the memory budget and more, in encodings that expand, and what a server has to say about them.

use trilith::archive::rdb::{dump_string, with_footer};
use trilith::random::Random;
use trilith_tests::Reply;

use super::{MIB, VALUE_BYTES};

/// Most collections have so many elements of so many bytes.
const ELEMENT_BYTES: usize = 16 << 10;
const ELEMENTS: usize = VALUE_BYTES / ELEMENT_BYTES;
/// The number of the tiny elements of other collections.
const TINY_ELEMENTS: usize = 50_000;
const BITMAP_BYTES: usize = 128 * MIB;

pub struct Value {
    pub key: &'static str,
    /// Its type and its content, as in an RDB file.
    encoded: Vec<u8>,
    /// Commands, in which `KEY` stands for its key, and their replies.
    pub checks: Vec<(String, Reply)>,
}

impl Value {
    fn new(key: &'static str, of: u8, content: Vec<u8>) -> Self {
        Self {
            key,
            encoded: [vec![of], content].concat(),
            checks: Vec::new(),
        }
    }

    fn with_number(mut self, command: &str, number: usize) -> Self {
        self.checks
            .push((command.to_owned(), Reply::Integer(number as i64)));
        self
    }

    fn with_reply(mut self, command: &str, reply: Reply) -> Self {
        self.checks.push((command.to_owned(), reply));
        self
    }

    pub fn payload(&self) -> Vec<u8> {
        with_footer(self.encoded.clone(), 12)
    }
}

/// An RDB file without a checksum.
pub fn rdb_file(values: &[Value]) -> Vec<u8> {
    let mut file = b"REDIS0012".to_vec();
    for Value { key, encoded, .. } in values {
        file.extend([&encoded[..1], &string(key.as_bytes()), &encoded[1..]].concat());
    }
    [&file[..], b"\xff", &[0; 8]].concat()
}

/// A string of an RDB file, compressed where possible.
fn string(bytes: &[u8]) -> Vec<u8> {
    let dumped = dump_string(bytes);
    dumped[1..dumped.len() - 10].to_vec()
}

fn number(number: usize) -> Vec<u8> {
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
            |place: u32| (encoded.len() >> (7 * place)) as u8 & 0x7f | u8::from(place < width) << 7;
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
        list.extend_from_slice(
            &[
                &[254][..],
                &previous.to_le_bytes(),
                &[0x80],
                &len.to_be_bytes(),
                &element,
            ]
            .concat(),
        );
        previous = 10 + len;
    }
    list.push(0xff);
    let len = list.len() as u32;
    list[..4].copy_from_slice(&len.to_le_bytes());
    string(&list)
}

/// A long element that compresses well.
fn long(n: usize) -> String {
    let digits = n.to_string();
    digits.clone() + &"x".repeat(ELEMENT_BYTES - digits.len())
}

fn text(text: impl ToString) -> Element {
    Element::String(text.to_string().into())
}

fn strings() -> [Value; 3] {
    let mut random = Random::new(1);
    let block = Vec::from_iter((0..MIB / 8).flat_map(|_| random.next().to_le_bytes()));
    let noise = block.repeat(VALUE_BYTES / MIB);
    let repeated = String::from_iter((0..ELEMENTS).map(long));
    let mut bitmap = vec![0; BITMAP_BYTES];
    (0..BITMAP_BYTES)
        .step_by(MIB)
        .for_each(|at| bitmap[at + 7] = 1);
    let plain = [number(noise.len()), noise].concat();
    [
        Value::new("noise", 0, plain)
            .with_number("STRLEN KEY", VALUE_BYTES)
            .with_reply(&format!("GETRANGE KEY -{MIB} -1"), Reply::Bulk(block)),
        Value::new("text", 0, string(repeated.as_bytes()))
            .with_number("STRLEN KEY", VALUE_BYTES)
            .with_reply(
                &format!("GETRANGE KEY -{ELEMENT_BYTES} -1"),
                Reply::bulk(long(ELEMENTS - 1)),
            ),
        Value::new("bitmap", 0, string(&bitmap))
            .with_number("STRLEN KEY", BITMAP_BYTES)
            .with_number("BITPOS KEY 1 8", 8 * (MIB + 7) + 7)
            .with_number(&format!("BITCOUNT KEY -{} -1", 3 * MIB), 3),
    ]
}

/// A hash of a few values, all of which one bucket refers to.
fn large_elements() -> Value {
    let value = string(&vec![b'x'; MIB]);
    let fields = (0..VALUE_BYTES / MIB)
        .flat_map(|n| [string(n.to_string().as_bytes()), value.clone()].concat());
    Value::new(
        "blobs",
        4,
        [number(VALUE_BYTES / MIB), fields.collect()].concat(),
    )
    .with_number("HLEN KEY", VALUE_BYTES / MIB)
    .with_number("HSTRLEN KEY 39", MIB)
}

fn collections() -> [Value; 5] {
    const DEADLINE_MS: i64 = 4_000_000_000_000;
    let (all, last) = (|| 0..ELEMENTS, ELEMENTS - 1);
    let scored = all().flat_map(|n| [text(long(n)), Element::Integer(n as i64)]);
    let fields = all().flat_map(|n| {
        [
            text(n),
            text(long(n)),
            Element::Integer(DEADLINE_MS + n as i64),
        ]
    });
    let integers = [4, TINY_ELEMENTS].into_iter().chain(0..TINY_ELEMENTS);
    let intset = Vec::from_iter(integers.flat_map(|n| (n as u32).to_le_bytes()));
    [
        Value::new("list", 10, ziplist(all().map(|n| long(n).into())))
            .with_number("LLEN KEY", ELEMENTS)
            .with_reply("LINDEX KEY -1", Reply::bulk(long(last))),
        Value::new("set", 20, listpack(all().map(|n| text(long(n)))))
            .with_number("SCARD KEY", ELEMENTS)
            .with_number(&format!("SISMEMBER KEY {}", long(last)), 1),
        Value::new("intset", 11, string(&intset))
            .with_number("SCARD KEY", TINY_ELEMENTS)
            .with_number("SISMEMBER KEY 49999", 1),
        Value::new("zset", 17, listpack(scored))
            .with_number("ZCARD KEY", ELEMENTS)
            .with_number(&format!("ZRANK KEY {}", long(last)), last),
        Value::new("hash", 23, listpack(fields))
            .with_number("HLEN KEY", ELEMENTS)
            .with_reply(&format!("HGET KEY {last}"), Reply::bulk(long(last)))
            .with_reply(
                "HPEXPIRETIME KEY FIELDS 1 7",
                Reply::Array(vec![Reply::Integer(DEADLINE_MS + 7)]),
            ),
    ]
}

/// One listpack whose entries share a long field name, and a consumer that owns them and many deleted ones.
fn stream() -> Value {
    use Element::Integer;
    let id = |ms: usize| [(ms as u64).to_be_bytes(), [0; 8]].concat();
    let header = [
        Integer(ELEMENTS as i64),
        Integer(0),
        Integer(1),
        text(long(0)),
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
    let mut value = [number(1), string(&id(0)), entries].concat();
    // The length, the last ID, and one group with its name, position and pending entries.
    value.extend([ELEMENTS, TINY_ELEMENTS, 0, 1].map(number).concat());
    value.extend(
        [
            string(b"g"),
            number(TINY_ELEMENTS),
            number(0),
            number(TINY_ELEMENTS),
        ]
        .concat(),
    );
    value.extend((1..=TINY_ELEMENTS).flat_map(|ms| [id(ms), vec![0; 8], vec![1]].concat()));
    value.extend([number(1), string(b"c"), vec![0; 8], number(TINY_ELEMENTS)].concat());
    value.extend((1..=TINY_ELEMENTS).flat_map(id));
    let fields = Reply::Array(vec![Reply::bulk(long(0)), Reply::bulk("7")]);
    let owners = Reply::Array(vec![Reply::Array(vec![
        Reply::bulk("c"),
        Reply::bulk("50000"),
    ])]);
    Value::new("stream", 15, value)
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
                owners,
            ]),
        )
}

pub fn all() -> Vec<Value> {
    strings()
        .into_iter()
        .chain(collections())
        .chain([large_elements(), stream()])
        .collect()
}

/// The payload of a list with one element of this length.
pub fn one_element(len: usize) -> Vec<u8> {
    Value::new("", 1, [number(1), string(&vec![0; len])].concat()).payload()
}
