//! What clients ask for: generated from their own random numbers, as a command for the ring and as an
//! operation for the checkers.

use bytes::Bytes;

use super::checkers::{Key, Op, Reply as Seen, Value};
use super::keys::{KINDS, Keys, Kind, Named};
use super::requests::{Decoder, ELEMENT_BYTES};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Deadline, Expiry, Parsed, Reply, parse};
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;

/// A request to a node.
#[derive(Clone, Debug)]
pub(super) enum Ask {
    Command(Command),
    /// Every key of the range, with its value.
    Scan,
}

/// A client's next request.
#[derive(Clone, Debug)]
pub(super) struct Intent {
    pub(super) range: RangeId,
    pub(super) slot: u16,
    pub(super) op: Op,
    pub(super) ask: Ask,
    pub(super) is_write: bool,
    pub(super) how: Consistency,
}

/// Generates requests.
pub(super) struct Workload {
    keys: Keys,
    /// The next value: each is written only once.
    next_value: u64,
    replicas: u8,
    /// Reads may be weak or stronger than configured.
    vary: bool,
    field_ttls: bool,
}

impl Workload {
    pub(super) fn new(keys: Keys, replicas: u8, vary: bool, field_ttls: bool) -> Self {
        Self {
            keys,
            next_value: 1,
            replicas,
            vary,
            field_ttls,
        }
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    fn value(&mut self) -> u64 {
        self.next_value += 1;
        self.next_value
    }

    pub(super) fn draw(&mut self, random: &mut Random) -> Intent {
        let slot = random.index(self.keys.slots.len());
        let place = random.index(KINDS.len());
        let key = self.keys.take(slot, place);
        let (op, command) = match KINDS[place] {
            Kind::Register => self.draw_register(slot, key, random),
            Kind::Counter if random.below(10) < 6 => (Op::Incr(key.key), key.command("INCR", [])),
            Kind::List if random.below(10) < 6 => self.draw_append(&key),
            Kind::Fleeting if self.is_field(key.key) => self.draw_field(slot, key.key, random),
            Kind::Fleeting => self.draw_fleeting(key, random),
            _ => (Op::Get(key.key), Command::Get(key.name)),
        };
        let is_read = !command.is_write();
        // Some reads of several registers read everything.
        let (op, ask) = match op {
            Op::Multi(_) if is_read && self.next_value.is_multiple_of(4) => (Op::Scan, Ask::Scan),
            op => (op, Ask::Command(command)),
        };
        let how = match is_read {
            true => self.draw_level(random),
            false if self.vary && random.below(20) == 0 => Consistency {
                w: self.replicas,
                ..Consistency::default()
            },
            false => Consistency::default(),
        };
        let slot = &self.keys.slots[slot];
        Intent {
            range: slot.range,
            slot: slot.slot,
            op,
            ask,
            is_write: !is_read,
            how,
        }
    }

    /// Another write to the key of a write, if a read can tell in which order the two took effect.
    pub(super) fn draw_sequel(&mut self, first: &Intent, random: &mut Random) -> Option<Intent> {
        let last = match &first.op {
            Op::Multi(ops) => ops.last()?,
            op => op,
        };
        let (op, command) = match *last {
            Op::Append(key, _) => self.draw_append(&self.keys.name(key)),
            Op::Set(key, _) | Op::Cas { key, .. } => {
                let value = self.value();
                let command = self.keys.name(key).command("SET", [padded(value, random)]);
                (Op::Set(key, value), command)
            }
            _ => return None,
        };
        let ask = Ask::Command(command);
        Some(Intent { op, ask, ..*first })
    }

    fn draw_append(&mut self, list: &Named) -> (Op, Command) {
        let element = self.value();
        let text = format!("{element:0ELEMENT_BYTES$}").into();
        (
            Op::Append(list.key, element),
            list.command("APPEND", [text]),
        )
    }

    fn draw_level(&self, random: &mut Random) -> Consistency {
        let (r, weak) = match random.below(20) {
            0 if self.vary => (self.replicas, false),
            1 if self.vary => (2.min(self.replicas), false),
            2 if self.vary => (0, true),
            _ => (0, false),
        };
        Consistency {
            r,
            weak,
            ..Consistency::default()
        }
    }

    fn draw_register(&mut self, slot: usize, named: Named, random: &mut Random) -> (Op, Command) {
        let (key, value) = (named.key, self.value());
        let text = padded(value, random);
        match random.below(20) {
            0..=6 => (Op::Set(key, value), named.command("SET", [text])),
            7..=12 => (Op::Get(key), Command::Get(named.name)),
            13 => {
                let expected = None;
                (
                    Op::Cas {
                        key,
                        expected,
                        value,
                    },
                    named.command("SETNX", [text]),
                )
            }
            14 => {
                let op = Op::Multi(vec![Op::Get(key), Op::Set(key, value)]);
                (op, named.command("GETSET", [text]))
            }
            15 => (Op::Delete(key), named.command("DEL", [])),
            16..=17 => self.draw_many(slot, true, random),
            _ => self.draw_many(slot, false, random),
        }
    }

    /// A read or write of several registers of a slot at once.
    fn draw_many(&mut self, slot: usize, write: bool, random: &mut Random) -> (Op, Command) {
        let registers = (0..KINDS.len()).filter(|&place| KINDS[place] == Kind::Register);
        let keys: Vec<Named> = registers.map(|place| self.keys.take(slot, place)).collect();
        if !write {
            let ops = keys.iter().map(|key| Op::Get(key.key)).collect();
            let names = keys.into_iter().map(|key| key.name).collect();
            return (Op::Multi(ops), Command::MGet(names));
        }
        let (mut ops, mut words) = (Vec::new(), Vec::new());
        for key in keys {
            let value = self.value();
            ops.push(Op::Set(key.key, value));
            words.extend([key.name, padded(value, random)]);
        }
        (Op::Multi(ops), Command::MSet(words))
    }

    fn draw_fleeting(&mut self, named: Named, random: &mut Random) -> (Op, Command) {
        let key = named.key;
        match random.below(10) {
            0..=2 => {
                let (value, ttl_ms) = (self.value(), 20 + random.below(1_500));
                let expiry = Expiry::Set(Deadline::In(ttl_ms as i64));
                let command = Command::set(named.name, padded(value, random), expiry);
                (Op::SetWithTtl { key, value, ttl_ms }, command)
            }
            3..=5 => (Op::Ttl(key), named.command("PTTL", [])),
            _ => (Op::Get(key), Command::Get(named.name)),
        }
    }

    /// Whether a key that expires is stored as a field of its slot's hash.
    pub(super) fn is_field(&self, key: Key) -> bool {
        self.field_ttls && key % 5 >= 2
    }

    fn draw_field(&mut self, slot: usize, key: Key, random: &mut Random) -> (Op, Command) {
        let hash = format!("{{{}}}fields", self.keys.slots[slot].tag);
        let (op, line) = match random.below(10) {
            0..=2 => {
                let (value, ttl_ms) = (self.value(), 20 + random.below(1_500));
                // The second field is never renewed, so that the hash has many deadlines.
                (
                    Op::SetWithTtl { key, value, ttl_ms },
                    format!("HSETEX {hash} PX {ttl_ms} FIELDS 2 {key} {value} other-{value} 0"),
                )
            }
            3..=5 => (Op::Ttl(key), format!("HPTTL {hash} FIELDS 1 {key}")),
            _ => (Op::Get(key), format!("HGET {hash} {key}")),
        };
        (op, parse_line(&line))
    }

    /// Decodes the reply to any operation of this workload. Returns `None` if it does not fit the operation.
    pub(super) fn decode_reply(&mut self, op: &Op, reply: &Reply) -> Option<Seen> {
        Some(match (op, reply) {
            (Op::SetWithTtl { .. }, Reply::Int(1)) => Seen::Done,
            (Op::Ttl(_), Reply::Array(fields)) => self.decode(op, fields.first()?)?,
            (Op::Scan, Reply::Array(words)) => Seen::Scan(self.values_of(words)?),
            (Op::Multi(ops), Reply::Simple(_)) => {
                Seen::Many(ops.iter().map(|_| Seen::Done).collect())
            }
            (Op::Multi(ops), Reply::Array(replies)) if ops.len() == replies.len() => {
                let parts = ops.iter().zip(replies);
                Seen::Many(
                    parts
                        .map(|(op, reply)| self.decode(op, reply))
                        .collect::<Option<_>>()?,
                )
            }
            (Op::Multi(ops), reply) => match ops.as_slice() {
                [get @ Op::Get(_), Op::Set(..)] => {
                    Seen::Many(vec![self.decode(get, reply)?, Seen::Done])
                }
                _ => return None,
            },
            _ => self.decode(op, reply)?,
        })
    }

    /// The keys and values in a reply, except for those that expire, which are judged separately.
    fn values_of(&mut self, words: &[Reply]) -> Option<SortedMap<Key, Value>> {
        let mut values = SortedMap::new();
        for pair in words.chunks_exact(2) {
            let Reply::Bulk(name) = &pair[0] else {
                return None;
            };
            let Some(key) = self.keys.number_of(name) else {
                continue;
            };
            if self.keys.all[key as usize].1 != Kind::Fleeting {
                values.insert(key, self.decode_get(key, &pair[1])??);
            }
        }
        Some(values)
    }
}

impl Decoder for Workload {
    fn decode_value(&mut self, key: Key, bytes: &Bytes) -> Option<Value> {
        let text = std::str::from_utf8(bytes).ok()?;
        let value = match self.keys.all[key as usize].1 {
            Kind::Register | Kind::Fleeting => Value::Register(text.trim_end().parse().ok()?),
            Kind::Counter => Value::Counter(text.parse().ok()?),
            Kind::List => {
                let elements = text.as_bytes().chunks(ELEMENT_BYTES);
                let parsed =
                    elements.map(|element| std::str::from_utf8(element).ok()?.parse().ok());
                Value::List(parsed.collect::<Option<_>>()?)
            }
        };
        Some(value)
    }
}

impl Named {
    /// Builds a command whose first argument is this key.
    fn command<const N: usize>(&self, name: &'static str, arguments: [Bytes; N]) -> Command {
        let words = [name.into(), self.name.clone()]
            .into_iter()
            .chain(arguments);
        parse_command(words.collect())
    }
}

/// Parses a command that the simulator itself has generated.
pub(super) fn parse_command(mut words: Vec<Bytes>) -> Command {
    match parse(&mut words) {
        Ok(Parsed::Store(command)) => command,
        other => unreachable!("the generated command {words:?} is invalid: {other:?}"),
    }
}

/// The words of a request whose arguments contain no spaces.
pub(super) fn split_line(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| word.to_owned().into()).collect()
}

pub(super) fn parse_line(line: &str) -> Command {
    parse_command(split_line(line))
}

/// A value as it is stored: some are long, so that tables and segments fill.
fn padded(value: u64, random: &mut Random) -> Bytes {
    let width = if random.below(4) == 0 {
        random.index(800)
    } else {
        0
    };
    format!("{value:<width$}").into()
}
