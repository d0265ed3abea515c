//! The values in a stream's trees, and their bytes. Numbers are varints; an ID as a key has 16 bytes.

use bytes::Bytes;

use super::super::Damaged;
use super::super::tree::Tree;
use super::idle::IdleIndex;
use super::{Activity, Counters, Delivery, Entry, Id, Position};
use crate::collection::Nodes;
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes, put_varint};

/// What a decoded entry, group, consumer or pending entry takes in memory, with the nested reply that it becomes.
const ITEM_BYTES: u64 = 160;
/// What a field or a value of an entry takes besides its bytes.
const FIELD_BYTES: u64 = 48;

/// A consumer group. A method that changes the group updates the value that it is given; other copies become stale.
#[derive(Clone, Default)]
pub struct Group {
    /// Its name.
    pub name: Bytes,
    /// How far it has read.
    pub position: Position,
    pub(super) pending: Tree,
    pub(super) consumers: Tree,
    pub(super) idle: IdleIndex,
}

/// A consumer of a group. It becomes stale when the group changes.
#[derive(Clone, Default)]
pub struct Consumer {
    /// Its name.
    pub name: Bytes,
    /// When it was last seen and active.
    pub activity: Activity,
    pub(super) owned: Tree,
}

/// A pending entry with its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// Which entry was delivered, when and how often.
    pub delivery: Delivery,
    /// The name of the consumer that owns it.
    pub consumer: Bytes,
}

impl Group {
    /// The number of its pending entries.
    pub fn pending_len(&self) -> u64 {
        self.pending.len()
    }

    /// The number of its consumers.
    pub fn consumers_len(&self) -> u64 {
        self.consumers.len()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(48);
        put_id(&mut out, self.position.last_id);
        put_varint(&mut out, self.position.entries_read.unwrap_or(-1) as u64);
        self.pending.encode(&mut out);
        self.consumers.encode(&mut out);
        if self.idle.is_used() {
            put_id(&mut out, self.idle.through);
            self.idle.tree.encode(&mut out);
        }
        out
    }

    pub(super) fn decode(name: &Bytes, value: &Bytes) -> Result<Self, Damaged> {
        let decoder = &mut Decoder::new(value);
        Ok(Self {
            name: name.clone(),
            position: Position {
                last_id: take_id(decoder)?,
                entries_read: i64::try_from(take_number(decoder)?).ok(),
            },
            pending: Tree::decode(decoder)?,
            consumers: Tree::decode(decoder)?,
            idle: match decoder.is_empty() {
                true => IdleIndex::default(),
                false => IdleIndex {
                    through: take_id(decoder)?,
                    tree: Tree::decode(decoder)?,
                },
            },
        })
    }
}

impl Consumer {
    /// The number of pending entries that it owns.
    pub fn pending_len(&self) -> u64 {
        self.owned.len()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(24);
        let Activity { seen_ms, active_ms } = self.activity;
        put_varint(&mut out, seen_ms);
        self.owned.encode(&mut out);
        if active_ms != Some(seen_ms) {
            put_varint(&mut out, active_ms.map_or(0, |ms| ms.saturating_add(1)));
        }
        out
    }

    pub(super) fn decode(name: &Bytes, value: &Bytes) -> Result<Self, Damaged> {
        let decoder = &mut Decoder::new(value);
        let (seen_ms, owned) = (take_number(decoder)?, Tree::decode(decoder)?);
        let active_ms = match decoder.is_empty() {
            true => Some(seen_ms),
            false => take_number(decoder)?.checked_sub(1),
        };
        Ok(Self {
            name: name.clone(),
            activity: Activity { seen_ms, active_ms },
            owned,
        })
    }
}

impl Pending {
    pub(super) fn encode(delivery: &Delivery, consumer: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + consumer.len());
        put_varint(&mut out, delivery.time_ms);
        put_varint(&mut out, delivery.count as u64);
        out.extend_from_slice(consumer);
        out
    }

    pub(super) fn decode(id: Id, value: &Bytes) -> Result<Self, Damaged> {
        let decoder = &mut Decoder::new(value);
        let (time_ms, count) = (take_number(decoder)?, take_count(decoder)?);
        Ok(Self {
            delivery: Delivery { id, time_ms, count },
            consumer: value.slice_ref(decoder.rest()),
        })
    }
}

pub(super) fn encode_fields(fields: &[Bytes]) -> Vec<u8> {
    let mut out = Vec::with_capacity(fields.iter().map(|word| word.len() + 2).sum());
    for word in fields {
        put_bytes(&mut out, word);
    }
    out
}

pub(super) fn decode_entry(nodes: &dyn Nodes, key: &Bytes, value: &Bytes) -> Result<Entry, Abort> {
    let mut decoder = Decoder::new(value);
    let mut fields = Vec::new();
    while !decoder.is_empty() {
        fields.push(value.slice_ref(decoder.bytes().ok_or(Damaged)?));
    }
    nodes.charge(fields.len() as u64 * FIELD_BYTES)?;
    Ok(Entry {
        id: decode_key(key)?,
        fields,
    })
}

pub(super) fn decode_key(key: &[u8]) -> Result<Id, Damaged> {
    key.try_into().map(Id::from_bytes).map_err(|_| Damaged)
}

/// Decodes the keys and values that a tree has returned.
pub(super) fn decode_all<T, E>(
    nodes: &dyn Nodes,
    items: Vec<(Bytes, Bytes)>,
    decode: impl Fn(&Bytes, &Bytes) -> Result<T, E>,
) -> Result<Vec<T>, Abort>
where
    Abort: From<E>,
{
    nodes.charge(items.len() as u64 * ITEM_BYTES)?;
    items
        .iter()
        .map(|(key, value)| Ok(decode(key, value)?))
        .collect()
}

pub(super) fn put_counters(out: &mut Vec<u8>, counters: Counters) {
    put_id(out, counters.last_id);
    put_id(out, counters.max_deleted_id);
    put_varint(out, counters.entries_added as u64);
}

pub(super) fn take_counters(decoder: &mut Decoder<'_>) -> Result<Counters, Damaged> {
    Ok(Counters {
        last_id: take_id(decoder)?,
        max_deleted_id: take_id(decoder)?,
        entries_added: take_count(decoder)?,
    })
}

pub(super) fn put_id(out: &mut Vec<u8>, id: Id) {
    put_varint(out, id.ms);
    put_varint(out, id.sequence);
}

pub(super) fn take_id(decoder: &mut Decoder<'_>) -> Result<Id, Damaged> {
    Ok(Id::new(take_number(decoder)?, take_number(decoder)?))
}

fn take_count(decoder: &mut Decoder<'_>) -> Result<i64, Damaged> {
    i64::try_from(take_number(decoder)?).map_err(|_| Damaged)
}

fn take_number(decoder: &mut Decoder<'_>) -> Result<u64, Damaged> {
    decoder.varint().ok_or(Damaged)
}
