//! The history of a ring's requests, in the form that the checkers take. Each slot has its own history, so that a check
//! can skip the slots that have not changed.
//!
//! GET, SET, DEL, MGET and MSET are checked. A slot that any other command writes to is excluded from then on. Weak reads
//! are never recorded.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::verdict::Findings;
use crate::checkers::{History, Key, Op, OpId, Outcome, Value};
use crate::requests::Decoder;
use trilith_redis::command::{Command, Condition, Expiry, Reply};
use trilith_redis::slot::slot_of;
use trilith_store::sorted::SortedMap;

/// Assigns consecutive numbers to byte strings, because the checkers represent keys and values as numbers.
#[derive(Default)]
pub(super) struct Interner {
    pub(super) strings: Vec<Bytes>,
    numbers: BTreeMap<Bytes, u64>,
}

impl Interner {
    fn intern(&mut self, string: &Bytes) -> u64 {
        *self.numbers.entry(string.clone()).or_insert_with(|| {
            self.strings.push(string.clone());
            self.strings.len() as u64 - 1
        })
    }

    /// Returns the string with the given number, for display.
    pub(super) fn text(&self, number: u64) -> String {
        let string = self.strings.get(number as usize);
        String::from_utf8_lossy(string.map_or(&[], |string| string)).into_owned()
    }
}

impl Decoder for Interner {
    fn decode_value(&mut self, _: Key, bytes: &Bytes) -> Option<Value> {
        Some(Value::Register(self.intern(bytes)))
    }
}

#[derive(Default)]
pub(super) struct SlotHistory {
    pub(super) history: History,
    pub(super) keys: Interner,
    pub(super) values: Interner,
    pub(super) findings: Findings,
    /// Whether a command that the checkers do not model has written to the slot.
    pub(super) is_excluded: bool,
    /// Whether the history has changed since the last check.
    pub(super) is_dirty: bool,
}

impl SlotHistory {
    fn exclude(&mut self) {
        *self = Self {
            findings: std::mem::take(&mut self.findings),
            is_excluded: true,
            is_dirty: true,
            ..Self::default()
        };
    }
}

/// The operation for one key of a request. It has no id if its slot is excluded.
pub(super) struct KeyOp {
    slot: u16,
    op: Option<OpId>,
}

/// Records requests and their outcomes in one history per slot.
#[derive(Default)]
pub(super) struct Recorder {
    pub(super) slots: SortedMap<u16, SlotHistory>,
}

impl Recorder {
    /// Records a client's request to a node.
    pub(super) fn invoke(&mut self, node: u32, command: &Command, now_us: u64) -> Vec<KeyOp> {
        let mut add = |key: &Bytes, value: Option<&Bytes>| {
            let number = slot_of(key);
            let slot = self.slots.entry(number).or_default();
            let op = (!slot.is_excluded).then(|| {
                slot.is_dirty = true;
                let key = slot.keys.intern(key) as Key;
                let op = match value {
                    Some(value) => Op::Set(key, slot.values.intern(value)),
                    None if command.is_write() => Op::Delete(key),
                    None => Op::Get(key),
                };
                slot.history.invoke(node, number, op, now_us)
            });
            KeyOp { slot: number, op }
        };
        match command {
            Command::Get(key) => vec![add(key, None)],
            Command::MGet(keys) => keys.iter().map(|key| add(key, None)).collect(),
            Command::Del(keys) if keys.len() == 1 => vec![add(&keys[0], None)],
            Command::Set(set)
                if set.expiry == Expiry::Clear
                    && set.condition == Condition::Always
                    && !set.get =>
            {
                vec![add(&set.key, Some(&set.value))]
            }
            Command::MSet(args) => {
                let pairs = args.chunks_exact(2);
                pairs.map(|pair| add(&pair[0], Some(&pair[1]))).collect()
            }
            _ => {
                self.exclude_written_slots(command);
                Vec::new()
            }
        }
    }

    fn exclude_written_slots(&mut self, command: &Command) {
        if let (_, Command::FlushAll) | (0, Command::FlushDb) = command.split_database() {
            self.slots.values_mut().for_each(SlotHistory::exclude);
        } else if command.is_write() {
            for key in command.keys() {
                self.slots.entry(slot_of(key)).or_default().exclude();
            }
        }
    }

    /// Records the result of a request, as [`classify`](crate::requests::classify) returns it.
    pub(super) fn finish(&mut self, ops: &[KeyOp], result: Result<&Reply, Outcome>, now_us: u64) {
        for (position, key_op) in ops.iter().enumerate() {
            let slot = self.slots.get_mut(&key_op.slot);
            let (Some(slot), Some(id)) = (slot.filter(|slot| !slot.is_excluded), key_op.op) else {
                continue;
            };
            let op = &slot.history.operations()[id].op;
            let outcome = match &result {
                Ok(reply) => {
                    let reply = match reply {
                        Reply::Array(replies) if replies.len() == ops.len() => &replies[position],
                        reply => reply,
                    };
                    let decoded = slot.values.decode(op, reply);
                    decoded.map_or(Outcome::Unknown, Outcome::Ok)
                }
                // An MSET is not atomic across slots, so it may have written some keys before it failed.
                Err(_) if ops.len() > 1 && matches!(op, Op::Set(..)) => Outcome::Unknown,
                Err(outcome) => outcome.clone(),
            };
            slot.history.finish(id, outcome, now_us);
            slot.is_dirty = true;
        }
    }
}
