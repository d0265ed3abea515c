//! Test histories: helpers to list them explicitly, one operation per row, and a random generator.

use super::history::{History, Key, NEVER, Op, OpId, Operation, Outcome, Reply, Value};
use super::model::Model;
use trilith_store::random::Random;

pub(super) const SLOT: u16 = 7;

/// An operation as `(from, to, op, outcome)`. `to` is `None` if the operation never returns.
pub(super) type Row = (u64, Option<u64>, Op, Outcome);

/// Builds a history. At equal times, invocations precede returns.
pub(super) fn history(ops: Vec<Row>) -> History {
    let mut events = Vec::new();
    for (index, (from, to, ..)) in ops.iter().enumerate() {
        events.push((*from, 0, index));
        events.extend(to.map(|to| (to, 1, index)));
    }
    events.sort_unstable();
    let mut history = History::new();
    let mut ids = vec![None; ops.len()];
    for (at, kind, index) in events {
        let (_, _, op, outcome) = &ops[index];
        if kind == 0 {
            ids[index] = Some(history.invoke(index as u32, SLOT, op.clone(), at));
        } else {
            history.finish(ids[index].unwrap(), outcome.clone(), at);
        }
    }
    history
}

pub(super) fn ok(from: u64, to: u64, op: Op, reply: Reply) -> Row {
    (from, Some(to), op, Outcome::Ok(reply))
}

pub(super) fn unknown(from: u64, op: Op) -> Row {
    (from, None, op, Outcome::Unknown)
}

pub(super) fn set(from: u64, to: u64, key: Key, value: u64) -> Row {
    ok(from, to, Op::Set(key, value), Reply::Done)
}

pub(super) fn get(from: u64, to: u64, key: Key, value: Option<u64>) -> Row {
    let reply = Reply::Value(value.map(Value::Register));
    ok(from, to, Op::Get(key), reply)
}

pub(super) fn deleted(from: u64, to: u64, key: Key) -> Row {
    ok(from, to, Op::Delete(key), Reply::Existed(true))
}

pub(super) fn append(from: u64, to: u64, key: Key, element: u64, len: u64) -> Row {
    ok(from, to, Op::Append(key, element), Reply::Length(len))
}

pub(super) fn list(from: u64, to: u64, key: Key, list: &[u64]) -> Row {
    let value = (!list.is_empty()).then(|| Value::List(list.to_vec()));
    ok(from, to, Op::Get(key), Reply::Value(value))
}

pub(super) fn incr(from: u64, to: u64, key: Key, count: i64) -> Row {
    ok(from, to, Op::Incr(key), Reply::Count(count))
}

pub(super) fn scan(from: u64, to: u64, values: &[(Key, u64)]) -> Row {
    let register = |&(key, value): &(Key, u64)| (key, Value::Register(value));
    let values = values.iter().map(register).collect();
    ok(from, to, Op::Scan, Reply::Scan(values))
}

pub(super) fn cas(key: Key, expected: Option<u64>, value: u64) -> Op {
    Op::Cas {
        key,
        expected,
        value,
    }
}

/// Whether one slot's history is linearizable, by trying every order.
pub(super) fn brute_force(history: &History) -> bool {
    let ops = history.operations().iter();
    let ops: Vec<&Operation> = ops.filter(|op| op.may_have_effect()).collect();
    has_linearization(&ops, &mut vec![false; ops.len()], &Model::default())
}

fn has_linearization(ops: &[&Operation], is_linearized: &mut [bool], model: &Model) -> bool {
    let remaining = (0..ops.len()).filter(|&index| !is_linearized[index]);
    let returns = remaining.map(|index| ops[index].effective_by());
    let first_return = returns.min().unwrap_or(NEVER);
    if first_return == NEVER {
        return true;
    }
    for index in 0..ops.len() {
        if is_linearized[index] || ops[index].invoked > first_return {
            continue;
        }
        let mut next = model.clone();
        let reply = next.apply(&ops[index].op);
        let reply_matches = match ops[index].reply() {
            None => true,
            // A transaction may always abort, provided that it then has no effect.
            Some(Reply::Aborted) => {
                next = model.clone();
                true
            }
            Some(seen) => *seen == reply,
        };
        is_linearized[index] = true;
        if reply_matches && has_linearization(ops, is_linearized, &next) {
            return true;
        }
        is_linearized[index] = false;
    }
    false
}

/// The parameters of a generated history.
#[derive(Clone, Copy, Debug)]
pub(super) struct HistoryShape {
    pub(super) ops: usize,
    pub(super) clients: usize,
    /// The number of keys of each type. Registers are numbered from 0, counters from 100, and lists from 200.
    pub(super) keys: u32,
    /// One in this many operations has an unknown outcome.
    pub(super) unknown_one_in: u64,
    /// Whether to generate transactions, scans and compare-and-swap.
    pub(super) with_transactions: bool,
    /// Whether to delete registers.
    pub(super) with_deletes: bool,
    /// Whether to delete keys of all types, and to write some values more than once.
    pub(super) with_recurring_values: bool,
}

/// Generates a linearizable history and its final state. Each client runs its operations sequentially, and each takes
/// effect atomically between its invocation and its return. An operation with an unknown outcome may take effect much
/// later, or never.
pub(super) fn random_history(shape: HistoryShape, seed: u64) -> (History, Model) {
    let mut random = Random::new(seed);
    let mut history = History::new();
    let mut model = Model::default();
    // Each client's operation in flight, and its reply once it has been applied.
    let mut in_flight: Vec<Option<(OpId, Option<Reply>)>> = vec![None; shape.clients];
    let mut unresolved: Vec<OpId> = Vec::new();
    let mut now = 0;
    let mut invoked = 0;
    while invoked < shape.ops || in_flight.iter().any(Option::is_some) {
        now += random.below(3);
        let client = random.index(shape.clients);
        match in_flight[client].take() {
            None if invoked < shape.ops => {
                invoked += 1;
                let op = random_op(shape, &mut random, invoked as u64, &model);
                in_flight[client] = Some((history.invoke(client as u32, SLOT, op, now), None));
            }
            None => {}
            Some((id, None)) if random.below(shape.unknown_one_in) == 0 => {
                history.finish(id, Outcome::Unknown, now);
                unresolved.push(id);
            }
            Some((id, None)) => {
                let reply = model.apply(&history.operations()[id].op);
                in_flight[client] = Some((id, Some(reply)));
            }
            Some((id, Some(reply))) => history.finish(id, Outcome::Ok(reply), now),
        }
        if !unresolved.is_empty() && random.below(4) == 0 {
            let id = unresolved.swap_remove(random.index(unresolved.len()));
            if random.coin_flip() {
                model.apply(&history.operations()[id].op);
            }
        }
    }
    (history, model)
}

/// `serial` is the operation's number, from which its unique values are derived.
fn random_op(shape: HistoryShape, random: &mut Random, serial: u64, model: &Model) -> Op {
    let kinds = if shape.with_transactions { 10 } else { 7 };
    let parts = |count: u64, random: &mut Random| {
        let part = |part| random_simple_op(shape, random, serial * 4 + part, model);
        (0..count).map(part).collect()
    };
    match random.below(kinds) {
        7 => Op::Scan,
        8 => Op::Multi(parts(3, random)),
        9 => {
            let key = random.below(u64::from(shape.keys)) as u32;
            Op::Exec {
                watched: vec![(key, model.values.get(&key).cloned())],
                watch_op: 0,
                ops: parts(2, random),
            }
        }
        _ => random_simple_op(shape, random, serial * 4, model),
    }
}

fn random_simple_op(shape: HistoryShape, random: &mut Random, value: u64, model: &Model) -> Op {
    let register = random.below(u64::from(shape.keys)) as u32;
    let mut kinds: Vec<u32> = (0..7).collect();
    kinds.extend(shape.with_transactions.then_some(7));
    kinds.extend(shape.with_deletes.then_some(8));
    if shape.with_recurring_values {
        kinds.extend([9, 10]);
    }
    match kinds[random.index(kinds.len())] {
        0 => Op::Get(register),
        1 => Op::Set(register, value),
        2 => Op::Incr(100 + register),
        3 => Op::Get(100 + register),
        4 | 5 => Op::Append(200 + register, value),
        6 => Op::Get(200 + register),
        7 => Op::Cas {
            key: register,
            expected: match model.values.get(&register) {
                Some(Value::Register(current)) if random.coin_flip() => Some(*current),
                _ => None,
            },
            value,
        },
        8 => Op::Delete(register),
        9 => Op::Delete(register + 100 * random.below(3) as u32),
        _ => Op::Set(register, value % 3),
    }
}

/// Replaces a random reply with another plausible one. Returns false if the history has no replies.
pub(super) fn tamper(history: &mut History, random: &mut Random) -> bool {
    let ops = history.operations();
    let ids = Vec::from_iter((0..ops.len()).filter(|&id| ops[id].reply().is_some()));
    if ids.is_empty() {
        return false;
    }
    let id = ids[random.index(ids.len())];
    let mut reply = ops[id].reply().unwrap().clone();
    mutate_reply(&mut reply, random);
    history.set_reply(id, reply);
    true
}

fn mutate_reply(reply: &mut Reply, random: &mut Random) {
    match reply {
        Reply::Value(None) => *reply = Reply::Value(Some(Value::Register(4 * random.below(8)))),
        Reply::Value(value) if random.below(3) == 0 => *value = None,
        Reply::Value(Some(value)) => mutate_value(value, random),
        Reply::Existed(flag) | Reply::Swapped(flag) => *flag = !*flag,
        Reply::Count(count) => *count += if random.coin_flip() { 1 } else { -1 },
        Reply::Length(len) if random.coin_flip() => *len += 1,
        Reply::Length(len) => *len = len.saturating_sub(1),
        Reply::Scan(values) => {
            let index = random.index(values.len());
            if let Some(value) = values.values_mut().nth(index) {
                mutate_value(value, random);
            }
        }
        Reply::Many(replies) => {
            let index = random.index(replies.len());
            if let Some(reply) = replies.get_mut(index) {
                mutate_reply(reply, random);
            }
        }
        Reply::Done | Reply::Ttl(_) | Reply::Aborted => {}
    }
}

fn mutate_value(value: &mut Value, random: &mut Random) {
    match value {
        Value::Register(value) => *value = 4 * random.below(8),
        Value::Counter(count) => *count += if random.coin_flip() { 1 } else { -1 },
        Value::List(list) if random.coin_flip() => {
            list.pop();
            if list.is_empty() {
                list.push(4);
            }
        }
        Value::List(list) => {
            let (i, j) = (random.index(list.len()), random.index(list.len()));
            list.swap(i, j);
        }
    }
}
