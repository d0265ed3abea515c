//! Encodes the parts of an RDB value of type 19, the stream of Redis 7.0. The caller writes the count before each list.

use super::super::{put_length, put_string};
use super::{BackLength, Counters, Delivery, Entry, Id, Position, entries};

/// Appends one listpack of entries, preceded by its base ID.
pub(crate) fn listpack(out: &mut Vec<u8>, entries: &[Entry], form: BackLength) {
    if let Some(first) = entries.first() {
        put_string(out, &first.id.to_bytes());
        put_string(out, &entries::encode(first, entries, form));
    }
}

/// Appends the length and counters, which lie between the listpacks and the groups.
pub(crate) fn counters(out: &mut Vec<u8>, counters: Counters, first_id: Id, len: u64) {
    put_length(out, len);
    for id in [counters.last_id, first_id, counters.max_deleted_id] {
        put_id(out, id);
    }
    put_length(out, counters.entries_added as u64);
}

/// Appends a group's header, which precedes its pending entries.
pub(crate) fn group(out: &mut Vec<u8>, name: &[u8], position: Position) {
    put_string(out, name);
    put_id(out, position.last_id);
    put_length(out, position.entries_read.unwrap_or(-1) as u64);
}

/// Appends one pending entry of a group.
pub(crate) fn delivery(out: &mut Vec<u8>, delivery: Delivery) {
    out.extend_from_slice(&delivery.id.to_bytes());
    out.extend_from_slice(&delivery.time_ms.to_le_bytes());
    put_length(out, delivery.count as u64);
}

/// Appends a consumer's header, which precedes the IDs that it owns.
pub(crate) fn consumer(out: &mut Vec<u8>, name: &[u8], seen_ms: u64) {
    put_string(out, name);
    out.extend_from_slice(&seen_ms.to_le_bytes());
}

fn put_id(out: &mut Vec<u8>, id: Id) {
    put_length(out, id.ms);
    put_length(out, id.sequence);
}
