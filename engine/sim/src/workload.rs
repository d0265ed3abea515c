//! Generates each client's requests from its own random generator, both as a command for the cluster and as an operation for
//! the checkers.

use bytes::Bytes;

use super::checkers::{Key, Op, Reply as OpReply, Value};
use super::keys::{KINDS, Keys, Kind, NamedKey};
use super::requests::{Decoder, ELEMENT_BYTES};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Deadline, Expiry, Parsed, Reply, parse};
use trilith_store::random::Random;
use trilith_store::sorted::SortedMap;

#[derive(Clone, Debug)]
pub(super) enum RequestBody {
    Command(Command),
    /// Reads every key of the range, with its value.
    Scan,
}

/// A client's next request.
#[derive(Clone, Debug)]
pub(super) struct PlannedRequest {
    pub(super) range: RangeId,
    pub(super) slot: u16,
    pub(super) op: Op,
    pub(super) body: RequestBody,
    pub(super) is_write: bool,
    pub(super) consistency: Consistency,
}

pub(super) struct Workload {
    keys: Keys,
    /// The last value generated. Each value is written only once.
    last_value: u64,
    replicas: u8,
    /// Whether some requests use a weaker or stronger consistency than the configured one.
    varies_consistency: bool,
    field_ttls: bool,
}

impl Workload {
    pub(super) fn new(
        keys: Keys,
        replicas: u8,
        varies_consistency: bool,
        field_ttls: bool,
    ) -> Self {
        Self {
            keys,
            last_value: 1,
            replicas,
            varies_consistency,
            field_ttls,
        }
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    fn unique_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }

    pub(super) fn random_request(&mut self, random: &mut Random) -> PlannedRequest {
        let slot = random.index(self.keys.slots.len());
        let position = random.index(KINDS.len());
        let key = self.keys.use_key(slot, position);
        let (op, command) = match KINDS[position] {
            Kind::Register => self.register_op(slot, key, random),
            Kind::Counter if random.below(10) < 6 => (Op::Incr(key.key), key.command("INCR", [])),
            Kind::List if random.below(10) < 6 => self.next_append(&key),
            Kind::Expiring if self.is_field(key.key) => self.field_op(slot, key.key, random),
            Kind::Expiring => self.expiring_op(key, random),
            _ => (Op::Get(key.key), Command::Get(key.name)),
        };
        let is_read = !command.is_write();
        // Some multi-key reads become scans.
        let is_scan = matches!(op, Op::Multi(_)) && is_read && self.last_value.is_multiple_of(4);
        let (op, body) = match is_scan {
            true => (Op::Scan, RequestBody::Scan),
            false => (op, RequestBody::Command(command)),
        };
        let consistency = match is_read {
            true => self.random_read_level(random),
            false if self.varies_consistency && random.below(20) == 0 => Consistency {
                w: self.replicas,
                ..Consistency::default()
            },
            false => Consistency::default(),
        };
        let slot = &self.keys.slots[slot];
        PlannedRequest {
            range: slot.range,
            slot: slot.slot,
            op,
            body,
            is_write: !is_read,
            consistency,
        }
    }

    /// Generates a second write to the key that `first` writes, if a read can determine the order in which the two took
    /// effect.
    pub(super) fn follow_up_write(
        &mut self,
        first: &PlannedRequest,
        random: &mut Random,
    ) -> Option<PlannedRequest> {
        let last = match &first.op {
            Op::Multi(ops) => ops.last()?,
            op => op,
        };
        let (op, command) = match *last {
            Op::Append(key, _) => self.next_append(&self.keys.name(key)),
            Op::Set(key, _) | Op::Cas { key, .. } => {
                let value = self.unique_value();
                let command = self
                    .keys
                    .name(key)
                    .command("SET", [pad_value(value, random)]);
                (Op::Set(key, value), command)
            }
            _ => return None,
        };
        let body = RequestBody::Command(command);
        Some(PlannedRequest { op, body, ..*first })
    }

    fn next_append(&mut self, list: &NamedKey) -> (Op, Command) {
        let element = self.unique_value();
        let text = format!("{element:0ELEMENT_BYTES$}").into();
        let command = list.command("APPEND", [text]);
        (Op::Append(list.key, element), command)
    }

    fn random_read_level(&self, random: &mut Random) -> Consistency {
        let (r, weak) = match random.below(20) {
            0 if self.varies_consistency => (self.replicas, false),
            1 if self.varies_consistency => (2.min(self.replicas), false),
            2 if self.varies_consistency => (0, true),
            _ => (0, false),
        };
        Consistency {
            r,
            weak,
            ..Consistency::default()
        }
    }

    fn register_op(&mut self, slot: usize, target: NamedKey, random: &mut Random) -> (Op, Command) {
        let (key, value) = (target.key, self.unique_value());
        let text = pad_value(value, random);
        match random.below(20) {
            0..=6 => (Op::Set(key, value), target.command("SET", [text])),
            7..=12 => (Op::Get(key), Command::Get(target.name)),
            13 => {
                let op = Op::Cas {
                    key,
                    expected: None,
                    value,
                };
                (op, target.command("SETNX", [text]))
            }
            14 => {
                let op = Op::Multi(vec![Op::Get(key), Op::Set(key, value)]);
                (op, target.command("GETSET", [text]))
            }
            15 => (Op::Delete(key), target.command("DEL", [])),
            16..=17 => self.multi_key_op(slot, true, random),
            _ => self.multi_key_op(slot, false, random),
        }
    }

    /// Generates a read or write of several registers of a slot at once.
    fn multi_key_op(&mut self, slot: usize, write: bool, random: &mut Random) -> (Op, Command) {
        let registers = (0..KINDS.len()).filter(|&position| KINDS[position] == Kind::Register);
        let keys = Vec::from_iter(registers.map(|position| self.keys.use_key(slot, position)));
        if !write {
            let ops = keys.iter().map(|key| Op::Get(key.key)).collect();
            let names = keys.into_iter().map(|key| key.name).collect();
            return (Op::Multi(ops), Command::MGet(names));
        }
        let (mut ops, mut args) = (Vec::new(), Vec::new());
        for key in keys {
            let value = self.unique_value();
            ops.push(Op::Set(key.key, value));
            args.extend([key.name, pad_value(value, random)]);
        }
        (Op::Multi(ops), Command::MSet(args))
    }

    fn expiring_op(&mut self, target: NamedKey, random: &mut Random) -> (Op, Command) {
        let key = target.key;
        match random.below(10) {
            0..=2 => {
                let (value, ttl_ms) = (self.unique_value(), 20 + random.below(1_500));
                let expiry = Expiry::Set(Deadline::In(ttl_ms as i64));
                let command = Command::set(target.name, pad_value(value, random), expiry);
                (Op::SetWithTtl { key, value, ttl_ms }, command)
            }
            3..=5 => (Op::Ttl(key), target.command("PTTL", [])),
            _ => (Op::Get(key), Command::Get(target.name)),
        }
    }

    /// Whether an expiring key is stored as a field of its slot's hash.
    pub(super) fn is_field(&self, key: Key) -> bool {
        self.field_ttls && key % 5 >= 2
    }

    fn field_op(&mut self, slot: usize, key: Key, random: &mut Random) -> (Op, Command) {
        let hash = format!("{{{}}}fields", self.keys.slots[slot].tag);
        let (op, line) = match random.below(10) {
            0..=2 => {
                let (value, ttl_ms) = (self.unique_value(), 20 + random.below(1_500));
                // The second field is never overwritten, so that the hash has many deadlines.
                let line =
                    format!("HSETEX {hash} PX {ttl_ms} FIELDS 2 {key} {value} other-{value} 0");
                (Op::SetWithTtl { key, value, ttl_ms }, line)
            }
            3..=5 => (Op::Ttl(key), format!("HPTTL {hash} FIELDS 1 {key}")),
            _ => (Op::Get(key), format!("HGET {hash} {key}")),
        };
        (op, parse_line(&line))
    }

    /// Decodes the reply to any operation of this workload. Returns `None` if it is invalid for the operation.
    pub(super) fn decode_reply(&mut self, op: &Op, reply: &Reply) -> Option<OpReply> {
        Some(match (op, reply) {
            (Op::SetWithTtl { .. }, Reply::Int(1)) => OpReply::Done,
            (Op::Ttl(_), Reply::Array(fields)) => self.decode(op, fields.first()?)?,
            (Op::Scan, Reply::Array(items)) => OpReply::Scan(self.values_of(items)?),
            (Op::Multi(ops), Reply::Simple(_)) => OpReply::Many(vec![OpReply::Done; ops.len()]),
            (Op::Multi(ops), Reply::Array(replies)) if ops.len() == replies.len() => {
                let parts = ops.iter().zip(replies);
                let decoded = parts.map(|(op, reply)| self.decode(op, reply));
                OpReply::Many(decoded.collect::<Option<_>>()?)
            }
            (Op::Multi(ops), reply) => match ops.as_slice() {
                [get @ Op::Get(_), Op::Set(..)] => {
                    OpReply::Many(vec![self.decode(get, reply)?, OpReply::Done])
                }
                _ => return None,
            },
            _ => self.decode(op, reply)?,
        })
    }

    /// Decodes the keys and values in a scan's reply, except for expiring keys, which are checked separately.
    fn values_of(&mut self, items: &[Reply]) -> Option<SortedMap<Key, Value>> {
        let mut values = SortedMap::new();
        for pair in items.chunks_exact(2) {
            let Reply::Bulk(name) = &pair[0] else {
                return None;
            };
            let Some(key) = self.keys.number_of(name) else {
                continue;
            };
            if self.keys.all[key as usize].1 != Kind::Expiring {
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
            Kind::Register | Kind::Expiring => Value::Register(text.trim_end().parse().ok()?),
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

impl NamedKey {
    /// Builds a command whose first argument is this key.
    fn command<const N: usize>(&self, name: &'static str, arguments: [Bytes; N]) -> Command {
        let head = [name.into(), self.name.clone()];
        parse_command(head.into_iter().chain(arguments).collect())
    }
}

/// Parses a command that the simulator itself has generated.
fn parse_command(mut args: Vec<Bytes>) -> Command {
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => command,
        other => unreachable!("the generated command {args:?} is invalid: {other:?}"),
    }
}

/// Splits a command line at each space.
pub(super) fn split_line(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|arg| arg.to_owned().into()).collect()
}

pub(super) fn parse_line(line: &str) -> Command {
    parse_command(split_line(line))
}

/// Formats a value for storage. Some values are padded, so that SSTables and WAL segments fill up.
fn pad_value(value: u64, random: &mut Random) -> Bytes {
    let width = match random.below(4) {
        0 => random.index(800),
        _ => 0,
    };
    format!("{value:<width$}").into()
}
