//! Compiles operations and their replies into accesses: preconditions and effects on single keys.
//!
//! Properties of a key's whole history (the longest list read, whether its values are unique) make the preconditions as
//! exact as possible.

use hashbrown::{HashMap, HashSet};

use super::super::history::{History, Key, Op, OpId, Operation, Reply, Value, push_leaves};
use super::cell::Cell;
use trilith_store::sorted::{SortedMap, SortedSet};

pub(super) type FastMap<K, V> = HashMap<K, V, foldhash::fast::FixedState>;
pub(super) type FastSet<K> = HashSet<K, foldhash::fast::FixedState>;

/// One precondition or effect on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct KeyAccess {
    pub(super) key: u32,
    pub(super) action: Action,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Action {
    /// The key must have exactly this value.
    Expect(Cell),
    /// The key must not have this value.
    ExpectNot(Cell),
    /// The key must exist.
    Present,
    /// The list must have exactly this length.
    Length(u32),
    /// The list must have at least this length.
    AtLeast(u32),
    Put(Cell),
    /// Writes the second value if the key has the first.
    PutIf(Cell, Cell),
    Remove,
    Incr,
    Append(u64),
    /// No state can produce the reply.
    Impossible,
}

impl Action {
    pub(super) fn writes(self) -> bool {
        match self {
            Self::Put(_) | Self::PutIf(..) | Self::Remove | Self::Incr | Self::Append(_) => true,
            Self::Expect(_) | Self::ExpectNot(_) | Self::Present => false,
            Self::Length(_) | Self::AtLeast(_) | Self::Impossible => false,
        }
    }

    /// Whether the value written depends on the key's previous value.
    pub(super) fn is_read_modify_write(self) -> bool {
        matches!(self, Self::PutIf(..) | Self::Incr | Self::Append(_))
    }

    /// Whether the value `cell` satisfies the precondition. Writes have none.
    pub(super) fn allows(self, cell: Cell) -> bool {
        match self {
            Self::Expect(expected) => cell == expected,
            Self::ExpectNot(other) => cell != other,
            Self::Present => cell != Cell::Absent,
            Self::Length(len) => cell.len() == Some(len),
            Self::AtLeast(len) => cell.len().is_some_and(|present| present >= len),
            Self::Impossible => false,
            Self::Put(_) | Self::PutIf(..) | Self::Remove | Self::Incr | Self::Append(_) => true,
        }
    }

    pub(super) fn apply(self, cell: Cell) -> Cell {
        match self {
            Self::Put(written) => written,
            Self::PutIf(expected, written) if cell == expected => written,
            Self::Remove => Cell::Absent,
            Self::Incr => cell.increment().unwrap_or(cell),
            Self::Append(element) => cell.append(element).unwrap_or(cell),
            _ => cell,
        }
    }
}

/// Properties of a key, derived from the whole history.
pub(super) struct KeyProperties<'a> {
    pub(super) key: Key,
    /// Whether no value recurs after it is replaced. Absence may still recur if the key is deleted.
    pub(super) has_unique_values: bool,
    pub(super) may_be_deleted: bool,
    /// Whether the key is a counter or a list.
    is_cumulative: bool,
    /// Whether the key is ever written with a TTL, which excludes it from this check.
    has_ttl: bool,
    /// The longest list that was read, the position of each of its elements, and all its prefixes.
    longest_list: &'a [u64],
    positions: FastMap<u64, u32>,
    prefixes: Vec<Cell>,
}

/// The keys of one slot, and the index of each in `keys`.
pub(super) struct Slot<'a> {
    pub(super) keys: Vec<KeyProperties<'a>>,
    indexes: SortedMap<Key, u32>,
}

/// Groups the operations that may have had an effect by slot.
pub(super) fn by_slot(history: &History) -> SortedMap<u16, Vec<(OpId, &Operation)>> {
    let mut slots: SortedMap<u16, Vec<_>> = SortedMap::new();
    for (id, op) in history.operations().iter().enumerate() {
        if op.may_have_effect() {
            slots.entry(op.slot).or_default().push((id, op));
        }
    }
    slots
}

impl<'a> Slot<'a> {
    pub(super) fn from_ops(ops: &[(OpId, &'a Operation)]) -> Self {
        let mut slot = Self {
            keys: Vec::new(),
            indexes: SortedMap::new(),
        };
        let mut written = FastSet::default();
        for (_, op) in ops {
            if let Op::Exec { watched, .. } = &op.op {
                for (key, _) in watched {
                    slot.intern(*key);
                }
            }
            push_leaves(&op.op, op.reply(), &mut |leaf, reply| {
                slot.record_leaf(leaf, reply, &mut written);
            });
        }
        for properties in &mut slot.keys {
            // A key that is deleted and recreated repeats its counts and lengths.
            properties.has_unique_values &=
                !(properties.is_cumulative && properties.may_be_deleted);
            if properties.has_unique_values {
                properties.index_longest_list();
            }
        }
        slot
    }

    fn intern(&mut self, key: Key) -> &mut KeyProperties<'a> {
        let next = self.keys.len() as u32;
        let index = *self.indexes.entry(key).or_insert(next);
        if index == next {
            self.keys.push(KeyProperties {
                key,
                has_unique_values: true,
                may_be_deleted: false,
                is_cumulative: false,
                has_ttl: false,
                longest_list: &[],
                positions: FastMap::default(),
                prefixes: Vec::new(),
            });
        }
        &mut self.keys[index as usize]
    }

    fn record_leaf(
        &mut self,
        op: &'a Op,
        reply: Option<&'a Reply>,
        written: &mut FastSet<(Key, u64)>,
    ) {
        match op {
            Op::Set(key, value) | Op::Append(key, value) => {
                let properties = self.intern(*key);
                properties.has_unique_values &= written.insert((*key, *value));
                properties.is_cumulative |= matches!(op, Op::Append(..));
            }
            Op::Cas { key, value, .. } => {
                let properties = self.intern(*key);
                if reply != Some(&Reply::Swapped(false)) {
                    properties.has_unique_values &= written.insert((*key, *value));
                }
            }
            Op::SetWithTtl { key, .. } => self.intern(*key).has_ttl = true,
            Op::Delete(key) => {
                self.intern(*key).may_be_deleted |= reply != Some(&Reply::Existed(false));
            }
            Op::Incr(key) => self.intern(*key).is_cumulative = true,
            Op::Get(key) => {
                let properties = self.intern(*key);
                if let Some(Reply::Value(Some(value))) = reply {
                    properties.record_value(value);
                }
            }
            Op::Scan => {
                if let Some(Reply::Scan(values)) = reply {
                    for (key, value) in values {
                        self.intern(*key).record_value(value);
                    }
                }
            }
            Op::Ttl(_) | Op::Watch(_) | Op::Multi(_) | Op::Exec { .. } => {}
        }
    }

    /// Compiles `op` into accesses. `reply` is `None` if the outcome is unknown.
    pub(super) fn compile(&self, op: &Op, reply: Option<&Reply>) -> Vec<KeyAccess> {
        let mut accesses = Vec::new();
        if let Op::Cas {
            key,
            expected,
            value,
        } = op
            && reply.is_none()
        {
            // Assume that the compare-and-swap succeeded: outside a transaction, a failed one equals one that never ran.
            let expected = Cell::from_value(expected.map(Value::Register).as_ref());
            self.push(*key, Action::Expect(expected), &mut accesses);
            self.push(*key, Action::Put(Cell::Register(*value)), &mut accesses);
        } else {
            self.compile_into(op, reply, &mut accesses);
        }
        accesses
    }

    fn push(&self, key: Key, action: Action, accesses: &mut Vec<KeyAccess>) {
        if let Some(&index) = self.indexes.get(&key)
            && !self.keys[index as usize].has_ttl
        {
            accesses.push(KeyAccess { key: index, action });
        }
    }

    fn compile_into(&self, op: &Op, reply: Option<&Reply>, accesses: &mut Vec<KeyAccess>) {
        use Action::{Expect, ExpectNot, Impossible, Incr, Present, Put, PutIf, Remove};
        let mut push = |key: &Key, action| self.push(*key, action, accesses);
        match (op, reply) {
            (Op::Get(key), Some(Reply::Value(value))) => {
                push(key, Expect(self.value_to_cell(*key, value.as_ref())))
            }
            (Op::Set(key, value), None | Some(Reply::Done)) => {
                push(key, Put(Cell::Register(*value)));
            }
            (Op::Delete(key), Some(Reply::Existed(true))) => {
                push(key, Present);
                push(key, Remove);
            }
            (Op::Delete(key), Some(Reply::Existed(false))) => push(key, Expect(Cell::Absent)),
            (Op::Delete(key), None) => push(key, Remove),
            (Op::Incr(key), Some(Reply::Count(count))) => {
                push(key, Expect(Cell::from_count(count.wrapping_sub(1))));
                push(key, Put(Cell::Counter(*count)));
            }
            (Op::Incr(key), None) => push(key, Incr),
            (Op::Append(key, element), Some(Reply::Length(len))) => {
                self.compile_append(*key, *element, Some(*len), accesses);
            }
            (Op::Append(key, element), None) => self.compile_append(*key, *element, None, accesses),
            (
                Op::Cas {
                    key,
                    expected,
                    value,
                },
                swapped,
            ) => {
                let expected = Cell::from_value(expected.map(Value::Register).as_ref());
                let value = Cell::Register(*value);
                match swapped {
                    Some(Reply::Swapped(true)) => {
                        push(key, Expect(expected));
                        push(key, Put(value));
                    }
                    Some(Reply::Swapped(false)) => push(key, ExpectNot(expected)),
                    None => push(key, PutIf(expected, value)),
                    Some(_) => push(key, Impossible),
                }
            }
            (Op::Scan, Some(Reply::Scan(values))) => {
                for key in self.indexes.keys() {
                    push(key, Expect(self.value_to_cell(*key, values.get(key))));
                }
            }
            (Op::Exec { .. }, Some(Reply::Aborted)) => {}
            (Op::Multi(ops) | Op::Exec { ops, .. }, None) => {
                self.compile_watches(op, accesses);
                for op in ops {
                    self.compile_into(op, None, accesses);
                }
            }
            (Op::Multi(ops) | Op::Exec { ops, .. }, Some(Reply::Many(replies)))
                if ops.len() == replies.len() =>
            {
                self.compile_watches(op, accesses);
                for (op, reply) in ops.iter().zip(replies) {
                    self.compile_into(op, Some(reply), accesses);
                }
            }
            (Op::Get(_) | Op::Scan, None) => {}
            (Op::Ttl(_) | Op::SetWithTtl { .. } | Op::Watch(_), _) => {}
            // No state can produce a reply of the wrong type.
            (_, Some(_)) => {
                let key = keys_of(op).into_iter().next();
                if let Some(key) = key.or_else(|| self.indexes.keys().next().copied()) {
                    push(&key, Impossible);
                }
            }
        }
    }

    /// Requires the keys that `op` watches, if any, to have the values that the client read.
    fn compile_watches(&self, op: &Op, accesses: &mut Vec<KeyAccess>) {
        if let Op::Exec { watched, .. } = op {
            for (key, seen) in watched {
                let cell = Cell::from_value(seen.as_ref());
                self.push(*key, Action::Expect(cell), accesses);
            }
        }
    }

    /// Converts an observed value to a cell. Most lists are prefixes of the longest list, whose digests are precomputed.
    fn value_to_cell(&self, key: Key, value: Option<&Value>) -> Cell {
        if let Some(Value::List(list)) = value
            && let Some(&index) = self.indexes.get(&key)
            && let properties = &self.keys[index as usize]
            && let Some(&prefix) = properties.prefixes.get(list.len())
            && properties.longest_list.starts_with(list)
        {
            return prefix;
        }
        Cell::from_value(value)
    }

    fn compile_append(&self, key: Key, element: u64, len: Option<u64>, out: &mut Vec<KeyAccess>) {
        let Some(&index) = self.indexes.get(&key) else {
            return;
        };
        let mut push = |action| self.push(key, action, out);
        let properties = &self.keys[index as usize];
        let previous_len = len.map(|len| u32::try_from(len.wrapping_sub(1)).unwrap_or(u32::MAX));
        if let Some(&at) = properties.positions.get(&element) {
            if previous_len.is_some_and(|previous_len| previous_len != at) {
                push(Action::Impossible);
            }
            push(Action::Expect(properties.prefixes[at as usize]));
            push(Action::Put(properties.prefixes[at as usize + 1]));
            return;
        }
        if let Some(previous_len) = previous_len {
            push(Action::Length(previous_len));
        }
        if !properties.positions.is_empty() {
            push(Action::AtLeast(properties.longest_list.len() as u32));
        }
        // Appends with an unknown outcome whose elements no operation read are interchangeable.
        let is_unread = previous_len.is_none() && properties.has_unique_values;
        let element = if is_unread { u64::MAX } else { element };
        push(Action::Append(element));
    }
}

impl<'a> KeyProperties<'a> {
    fn record_value(&mut self, value: &'a Value) {
        if let Value::List(list) = value
            && list.len() > self.longest_list.len()
        {
            self.longest_list = list;
        }
    }

    fn index_longest_list(&mut self) {
        let mut cell = Cell::Absent;
        self.prefixes.push(cell);
        for (index, &element) in self.longest_list.iter().enumerate() {
            cell = cell.append(element).unwrap_or(cell);
            self.prefixes.push(cell);
            self.positions.insert(element, index as u32);
        }
    }
}

/// Returns the keys that an operation names explicitly.
fn keys_of(op: &Op) -> SortedSet<Key> {
    let mut keys = SortedSet::new();
    if let Op::Exec { watched, .. } = op {
        keys.extend(watched.iter().map(|(key, _)| *key));
    }
    push_leaves(op, None, &mut |leaf, _| match leaf {
        Op::Get(key) | Op::Set(key, _) | Op::Delete(key) | Op::Incr(key) | Op::Ttl(key) => {
            keys.insert(*key);
        }
        Op::Append(key, _) | Op::Cas { key, .. } | Op::SetWithTtl { key, .. } => {
            keys.insert(*key);
        }
        Op::Watch(watched) => keys.extend(watched.iter().copied()),
        Op::Scan | Op::Multi(_) | Op::Exec { .. } => {}
    });
    keys
}
