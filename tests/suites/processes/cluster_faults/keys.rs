//! The keys that clients share: their data types, the operations on them, and the parsing of replies.
//!
//! Register values and list elements are unique, which makes the checkers exact.

use trilith_sim::checkers::{Key, Op, Reply as OpReply, Value};
use trilith_tests::Reply;

/// The number of keys, a third of each kind.
pub const KEYS: u32 = 36;

/// The length of one encoded list element.
const ELEMENT_BYTES: usize = 9;

/// The data type that a key models.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A number, written whole by SET and removed by DEL.
    Register,
    /// A number that INCR adds to.
    Counter,
    /// A string of fixed-width elements, extended by APPEND.
    List,
}

pub fn kind(key: Key) -> Kind {
    match key % 3 {
        0 => Kind::Register,
        1 => Kind::Counter,
        _ => Kind::List,
    }
}

pub fn name(key: Key) -> String {
    let kind = match kind(key) {
        Kind::Register => "register",
        Kind::Counter => "counter",
        Kind::List => "list",
    };
    format!("{kind}:{key}")
}

/// Returns a key's Redis Cluster hash slot (CRC16).
pub fn slot(key: Key) -> u16 {
    let mut crc = 0_u16;
    for byte in name(key).bytes() {
        crc ^= u16::from(byte) << 8;
        for _ in 0..8 {
            let carry = crc & 0x8000 != 0;
            crc <<= 1;
            if carry {
                crc ^= 0x1021;
            }
        }
    }
    crc % 16_384
}

/// Chooses an operation on `key` from the random number `choice`. `unique` must not have been used before.
pub fn choose_op(key: Key, choice: u64, unique: u64) -> Op {
    match (kind(key), choice % 10) {
        (_, 0..=3) => Op::Get(key),
        (Kind::Register, 4) => Op::Delete(key),
        (Kind::Register, _) => Op::Set(key, unique),
        (Kind::Counter, _) => Op::Incr(key),
        (Kind::List, _) => Op::Append(key, unique),
    }
}

pub fn key_of(op: &Op) -> Key {
    match op {
        Op::Get(key) | Op::Set(key, _) | Op::Delete(key) | Op::Incr(key) | Op::Append(key, _) => {
            *key
        }
        other => unreachable!("the workload does not generate {other:?}"),
    }
}

pub fn is_write(op: &Op) -> bool {
    !matches!(op, Op::Get(_))
}

/// Returns the Redis command for an operation.
pub fn command(op: &Op) -> Vec<String> {
    let name = name(key_of(op));
    match op {
        Op::Set(_, value) => vec!["SET".into(), name, value.to_string()],
        Op::Delete(_) => vec!["DEL".into(), name],
        Op::Incr(_) => vec!["INCR".into(), name],
        Op::Append(_, element) => vec!["APPEND".into(), name, format!("{element:08};")],
        _ => vec!["GET".into(), name],
    }
}

/// Converts a reply for the checkers. Returns `None` if it is not a valid reply to `op`.
pub fn parse_reply(op: &Op, reply: &Reply) -> Option<OpReply> {
    match (op, reply) {
        (Op::Get(_), Reply::Nil) => Some(OpReply::Value(None)),
        (Op::Get(key), Reply::Bulk(bytes)) => Some(OpReply::Value(Some(parse_value(*key, bytes)?))),
        (Op::Set(..), Reply::Simple(text)) if text == "OK" => Some(OpReply::Done),
        (Op::Delete(_), Reply::Integer(count @ 0..=1)) => Some(OpReply::Existed(*count == 1)),
        (Op::Incr(_), Reply::Integer(count)) => Some(OpReply::Count(*count)),
        (Op::Append(..), Reply::Integer(bytes)) => {
            let bytes = usize::try_from(*bytes).ok()?;
            let whole = bytes.is_multiple_of(ELEMENT_BYTES);
            whole.then_some(OpReply::Length((bytes / ELEMENT_BYTES) as u64))
        }
        _ => None,
    }
}

fn parse_value(key: Key, bytes: &[u8]) -> Option<Value> {
    let text = std::str::from_utf8(bytes).ok()?;
    match kind(key) {
        Kind::Register => Some(Value::Register(text.parse().ok()?)),
        Kind::Counter => Some(Value::Counter(text.parse().ok()?)),
        Kind::List => {
            let elements = bytes.chunks(ELEMENT_BYTES).map(|element| {
                let (digits, end) = element.split_at_checked(ELEMENT_BYTES - 1)?;
                let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
                (end == b";").then_some(number)
            });
            elements.collect::<Option<_>>().map(Value::List)
        }
    }
}

#[test]
fn slots_are_those_that_redis_cluster_computes() {
    // Expected values from redis-cli: CLUSTER KEYSLOT register:0, counter:1, list:2.
    assert_eq!([0, 1, 2].map(slot), [3226, 10_293, 1141]);
}

#[test]
fn a_list_is_parsed_into_elements_and_a_torn_list_is_rejected() {
    let list = |elements: &[u64]| Some(OpReply::Value(Some(Value::List(elements.to_vec()))));
    let read = |text: &str| parse_reply(&Op::Get(2), &Reply::bulk(text));
    assert_eq!(read("00000007;00000012;"), list(&[7, 12]));
    assert_eq!(read("00000007;0000001"), None);
    assert_eq!(read("00000007,00000012;"), None);
    let append = Op::Append(2, 7);
    assert_eq!(command(&append), ["APPEND", "list:2", "00000007;"]);
    let parse_length = |bytes| parse_reply(&append, &Reply::Integer(bytes));
    assert_eq!(parse_length(18), Some(OpReply::Length(2)));
    assert_eq!(parse_length(17), None);
}
