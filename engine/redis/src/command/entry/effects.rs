//! Encodes the effects of commands that ran on an overlay as one log entry per range.
//!
//! The commands themselves cannot be logged, because an entry must depend only on the state of its own range. Effects
//! within one range are also logged as records: there is a single mechanism, nothing is executed twice, and a key that a
//! batch writes repeatedly is logged once.
//!
//! ```text
//! effects   item*
//! item      0 · key bytes                                            a delete
//!           1 · key bytes · type u8 · deadline varint · value bytes  a put
//!           2 · key bytes · end bytes                                a range delete
//!           3 · keys zigzag · with deadline zigzag · commands bytes  key count deltas, and the AOF's commands
//!           4 · due varint · events bytes                            in a batch's last entry, for the whole batch
//!           5 · count varint                                         the number of messages among those events
//!           6                                                        the commands have placeholders for built values
//!           7 · keys varint · fields varint                          expired keys and fields, from semantics 5 on
//! ```

use std::ops::Range;

use bytes::Bytes;

use super::payload::EFFECTS;
use crate::command::keyspace::events;
use crate::command::{Author, CommandMachine, EntrySummary, SEMANTICS_0_3, State};
use trilith_store::codec::{Decoder, put_bytes, put_signed, put_varint};
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Counts, Machine as _, WriteOp};
use trilith_store::record::ValueType;
use trilith_store::sorted::SortedMap;

const DELETE: u8 = 0;
const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;
const COUNTS_AND_JOURNAL: u8 = 3;
const END: u8 = 4;
const MESSAGES: u8 = 5;
const PLACEHOLDERS: u8 = 6;
const EXPIRED: u8 = 7;

impl State<'_> {
    /// Returns the offset at which the next event will be recorded.
    pub fn event_offset(&self) -> usize {
        self.changes().events.len()
    }
}

/// Returns the payload for each range that `state` has written to or published in. `authors` maps spans of [event
/// offsets](State::event_offset), in order, to their authors.
pub fn effect_payloads(
    state: &State<'_>,
    authors: &[(Author, Range<usize>)],
) -> SortedMap<u32, Bytes> {
    let changes = state.changes();
    let mut payloads: SortedMap<u32, Vec<u8>> = SortedMap::new();
    for (key, op) in changes.last_writes() {
        let payload = payloads.entry(CommandMachine::range_of(key));
        put_write(payload.or_insert_with(new_payload), key, op);
    }
    for (part, commands) in changes.groups() {
        if let Some(out) = payloads.get_mut(&u32::from(part.range)) {
            put_counts_and_journal(out, part.counts, commands);
        }
    }
    for &range in state.builds.iter().flat_map(|builds| &builds.linked_ranges) {
        if let Some(out) = payloads.get_mut(&u32::from(range)) {
            out.push(PLACEHOLDERS);
        }
    }
    if state.summary.message_count > 0 {
        let payload = payloads.entry(state.scope.ranges.start.into());
        let out = payload.or_insert_with(new_payload);
        out.push(MESSAGES);
        put_varint(out, state.summary.message_count as u64);
    }
    if payloads.is_empty() && events::has_flush(&changes.events) {
        // The flush removed no keys, but tracking clients must still be notified.
        payloads.insert(state.scope.ranges.start.into(), new_payload());
    }
    if let Some(out) = payloads.values_mut().next_back() {
        let expired = [state.summary.expired_keys, state.summary.expired_fields];
        if expired != [0, 0] && state.scope.params.semantics >= SEMANTICS_0_3 {
            out.push(EXPIRED);
            expired.iter().for_each(|&count| put_varint(out, count));
        }
        out.push(END);
        put_varint(out, state.summary.due_ms);
        put_bytes(out, &events::with_authors(&changes.events, authors));
    }
    let payloads = payloads.into_iter();
    payloads.map(|(range, out)| (range, out.into())).collect()
}

/// Returns an empty payload with capacity for the effects of a small command.
fn new_payload() -> Vec<u8> {
    let mut payload = Vec::with_capacity(256);
    payload.push(EFFECTS);
    payload
}

/// Returns the payload of an entry without effects, which only advances the log's time.
pub fn no_effects_payload() -> Bytes {
    Bytes::from_static(&[EFFECTS])
}

/// Returns the payload that completes a [bulk load](crate::command::keyspace::bulk) of a range. Any loaded key may already
/// have expired.
pub(crate) fn load_payload(
    writes: impl Iterator<Item = (Vec<u8>, WriteOp)>,
    counts: Counts,
) -> Bytes {
    let mut out = vec![EFFECTS];
    writes.for_each(|(key, op)| put_write(&mut out, &key, &op));
    put_counts_and_journal(&mut out, counts, &[]);
    out.extend([END, 0, 0]);
    out.into()
}

fn put_counts_and_journal(out: &mut Vec<u8>, counts: Counts, commands: &[u8]) {
    out.push(COUNTS_AND_JOURNAL);
    put_signed(out, counts.keys);
    put_signed(out, counts.with_deadline);
    put_bytes(out, commands);
}

fn put_write(out: &mut Vec<u8>, key: &[u8], op: &WriteOp) {
    out.push(match op {
        WriteOp::Delete => DELETE,
        WriteOp::Put(..) => PUT,
        WriteOp::DeleteRange(_) => DELETE_RANGE,
    });
    put_bytes(out, key);
    match op {
        WriteOp::Delete => {}
        WriteOp::Put(value, meta) => {
            out.push(meta.value_type.number());
            put_varint(out, meta.deadline_ms);
            put_bytes(out, value);
        }
        WriteOp::DeleteRange(end) => put_bytes(out, end),
    }
}

/// Decodes a range's `effects`, a subslice of `payload`, into `changes`. Returns `None` if they are malformed.
pub(crate) fn decode(
    range: u16,
    payload: &Bytes,
    effects: &[u8],
    changes: &mut Changes,
) -> Option<EntrySummary> {
    let (mut decoder, mut tally) = (Decoder::new(effects), EntrySummary::default());
    while let Some(kind) = decoder.u8() {
        match kind {
            DELETE => changes.push(decoder.bytes()?, WriteOp::Delete),
            PUT => {
                let key = decoder.bytes()?;
                let meta = Meta {
                    value_type: ValueType::new(decoder.u8()?)?,
                    deadline_ms: decoder.varint()?,
                };
                changes.push(key, WriteOp::Put(payload.slice_ref(decoder.bytes()?), meta));
            }
            DELETE_RANGE => changes.push(
                decoder.bytes()?,
                WriteOp::DeleteRange(payload.slice_ref(decoder.bytes()?)),
            ),
            COUNTS_AND_JOURNAL => {
                let counts = &mut changes.group(range, 0).counts;
                *counts = Counts {
                    keys: counts.keys.checked_add(decoder.signed()?)?,
                    with_deadline: counts.with_deadline.checked_add(decoder.signed()?)?,
                };
                changes.journal.extend_from_slice(decoder.bytes()?);
            }
            END => {
                tally.record_due(decoder.varint()?);
                changes.events.extend_from_slice(decoder.bytes()?);
            }
            EXPIRED => {
                (tally.expired_keys, tally.expired_fields) = (decoder.varint()?, decoder.varint()?)
            }
            PLACEHOLDERS => changes.has_placeholders = true,
            MESSAGES => tally.message_count = decoder.varint()?.try_into().ok()?,
            _ => return None,
        }
    }
    Some(tally)
}
