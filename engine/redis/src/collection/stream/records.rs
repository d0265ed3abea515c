//! The values stored in a stream's trees, and their encodings. Numbers are varints; an ID used as a key has 16 bytes.

use bytes::Bytes;

use super::idle::IdleIndex;
use super::{ConsumerTimes, Counters, Delivery, Entry, Id, Position};
use crate::collection::tree::Tree;
use crate::collection::{Chunks, Corrupt, Pairs};
use trilith_store::abort::Abort;
use trilith_store::codec::{Decoder, put_bytes, put_varint};

/// The memory overhead of a decoded entry, group, consumer or pending entry, including its nested reply.
const ITEM_OVERHEAD_BYTES: u64 = 160;
/// The memory overhead of each field or value of an entry.
const FIELD_OVERHEAD_BYTES: u64 = 48;

/// A consumer group. Methods that modify a group update the instance passed to them; other instances become stale.
#[derive(Clone, Default)]
pub struct Group {
    /// The group's name.
    pub name: Bytes,
    /// The group's read position.
    pub position: Position,
    pub(super) pending: Tree,
    pub(super) consumers: Tree,
    pub(super) idle: IdleIndex,
}

/// A consumer in a group. An instance becomes stale when the group changes.
#[derive(Clone, Default)]
pub struct Consumer {
    /// The consumer's name.
    pub name: Bytes,
    /// The consumer's last-seen and last-active times.
    pub activity: ConsumerTimes,
    pub(super) owned: Tree,
}

/// A delivered but unacknowledged entry, with its owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingEntry {
    /// The entry's ID, last delivery time and delivery count.
    pub delivery: Delivery,
    /// The name of the owning consumer.
    pub consumer: Bytes,
}

impl Group {
    /// The number of pending entries in the group.
    pub fn pending_len(&self) -> u64 {
        self.pending.len()
    }

    /// The number of consumers in the group.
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
            put_id(&mut out, self.idle.max_indexed_id);
            self.idle.tree.encode(&mut out);
        }
        out
    }

    pub(super) fn decode(name: &Bytes, value: &Bytes) -> Result<Self, Corrupt> {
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
                    max_indexed_id: take_id(decoder)?,
                    tree: Tree::decode(decoder)?,
                },
            },
        })
    }
}

impl Consumer {
    /// The number of pending entries that the consumer owns.
    pub fn pending_len(&self) -> u64 {
        self.owned.len()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(24);
        let ConsumerTimes { seen_ms, active_ms } = self.activity;
        put_varint(&mut out, seen_ms);
        self.owned.encode(&mut out);
        if active_ms != Some(seen_ms) {
            put_varint(&mut out, active_ms.map_or(0, |ms| ms.saturating_add(1)));
        }
        out
    }

    pub(super) fn decode(name: &Bytes, value: &Bytes) -> Result<Self, Corrupt> {
        let decoder = &mut Decoder::new(value);
        let (seen_ms, owned) = (take_number(decoder)?, Tree::decode(decoder)?);
        let active_ms = match decoder.is_empty() {
            true => Some(seen_ms),
            false => take_number(decoder)?.checked_sub(1),
        };
        Ok(Self {
            name: name.clone(),
            activity: ConsumerTimes { seen_ms, active_ms },
            owned,
        })
    }
}

impl PendingEntry {
    pub(super) fn encode(delivery: &Delivery, consumer: &[u8]) -> Vec<u8> {
        let mut out = Vec::with_capacity(8 + consumer.len());
        put_varint(&mut out, delivery.time_ms);
        put_varint(&mut out, delivery.count as u64);
        out.extend_from_slice(consumer);
        out
    }

    pub(super) fn decode(id: Id, value: &Bytes) -> Result<Self, Corrupt> {
        let decoder = &mut Decoder::new(value);
        let (time_ms, count) = (take_number(decoder)?, take_count(decoder)?);
        Ok(Self {
            delivery: Delivery { id, time_ms, count },
            consumer: value.slice_ref(decoder.rest()),
        })
    }
}

pub(super) fn encode_fields(fields: &[Bytes]) -> Vec<u8> {
    let mut out = Vec::with_capacity(fields.iter().map(|field| field.len() + 2).sum());
    for field in fields {
        put_bytes(&mut out, field);
    }
    out
}

pub(super) fn decode_entry(
    chunks: &dyn Chunks,
    key: &Bytes,
    value: &Bytes,
) -> Result<Entry, Abort> {
    let mut decoder = Decoder::new(value);
    let mut fields = Vec::new();
    while !decoder.is_empty() {
        fields.push(value.slice_ref(decoder.bytes().ok_or(Corrupt)?));
    }
    chunks.charge(fields.len() as u64 * FIELD_OVERHEAD_BYTES)?;
    let id = decode_key(key)?;
    Ok(Entry { id, fields })
}

pub(super) fn decode_key(key: &[u8]) -> Result<Id, Corrupt> {
    key.try_into().map(Id::from_bytes).map_err(|_| Corrupt)
}

/// Decodes the keys and values that a tree has returned.
pub(super) fn decode_all<T, E>(
    chunks: &dyn Chunks,
    items: Pairs,
    decode: impl Fn(&Bytes, &Bytes) -> Result<T, E>,
) -> Result<Vec<T>, Abort>
where
    Abort: From<E>,
{
    chunks.charge(items.len() as u64 * ITEM_OVERHEAD_BYTES)?;
    let decoded = items.iter().map(|(key, value)| Ok(decode(key, value)?));
    decoded.collect()
}

pub(super) fn put_counters(out: &mut Vec<u8>, counters: Counters) {
    put_id(out, counters.last_id);
    put_id(out, counters.max_deleted_id);
    put_varint(out, counters.entries_added as u64);
}

pub(super) fn take_counters(decoder: &mut Decoder<'_>) -> Result<Counters, Corrupt> {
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

pub(super) fn take_id(decoder: &mut Decoder<'_>) -> Result<Id, Corrupt> {
    Ok(Id::new(take_number(decoder)?, take_number(decoder)?))
}

fn take_count(decoder: &mut Decoder<'_>) -> Result<i64, Corrupt> {
    i64::try_from(take_number(decoder)?).map_err(|_| Corrupt)
}

fn take_number(decoder: &mut Decoder<'_>) -> Result<u64, Corrupt> {
    decoder.varint().ok_or(Corrupt)
}
