//! The effects of commands that have run on an overlay, as one log entry for each range.
//!
//! The commands themselves cannot be logged: an entry must depend on the state of its own range only.
//! Effects within one range are logged as records too: there is one mechanism, nothing is executed twice, and a key
//! that a batch writes repeatedly is logged once.
//!
//! ```text
//! effects   item*
//! item      0 · key bytes                                            a delete
//!           1 · key bytes · type u8 · deadline varint · value bytes  a put
//!           2 · key bytes · end bytes                                a range delete
//!           3 · keys zigzag · with a deadline zigzag · commands bytes   the change of the counts, and the AOF's commands
//!           4 · due varint · events bytes                            in the batch's last entry, for all of them
//!           5 · count varint                                         the number of messages among those events
//!           6                                                        the commands include placeholders for built values
//!           7 · keys varint · fields varint                          the numbers of expired ones, from semantics 5 on
//! ```

use std::ops::Range;

use bytes::Bytes;

use super::payload::EFFECTS;
use super::{Author, Commands, SEMANTICS_0_3, State, Tally, events};
use trilith_store::codec::{Decoder, put_bytes, put_signed, put_varint};
use trilith_store::db::Meta;
use trilith_store::ranges::{Changes, Counts, Machine as _, WriteOp};
use trilith_store::record::ValueType;
use trilith_store::sorted::SortedMap;

const DELETE: u8 = 0;
const PUT: u8 = 1;
const DELETE_UPTO: u8 = 2;
const PART: u8 = 3;
const END: u8 = 4;
const MESSAGES: u8 = 5;
const PLACEHOLDERS: u8 = 6;
const EXPIRED: u8 = 7;

impl State<'_> {
    /// The offset of the next event among those that are recorded.
    pub fn event_offset(&self) -> usize {
        self.changes().events.len()
    }
}

/// The payload for each range that a state has written to, or published in. `authors` has spans of
/// [event offsets](State::event_offset), in order.
pub fn effect_payloads(
    state: &State<'_>,
    authors: &[(Author, Range<usize>)],
) -> SortedMap<u32, Bytes> {
    let changes = state.changes();
    let mut payloads: SortedMap<u32, Vec<u8>> = SortedMap::new();
    for (key, action) in changes.last_writes() {
        let payload = payloads.entry(Commands::range_of(key));
        put_write(payload.or_insert_with(new_payload), key, action);
    }
    for (part, commands) in changes.parts() {
        if let Some(out) = payloads.get_mut(&u32::from(part.range)) {
            put_part(out, part.counts, commands);
        }
    }
    for &range in state.builds.iter().flat_map(|builds| &builds.linked) {
        if let Some(out) = payloads.get_mut(&u32::from(range)) {
            out.push(PLACEHOLDERS);
        }
    }
    if state.tally.messages > 0 {
        let payload = payloads.entry(state.scope.ranges.start.into());
        let out = payload.or_insert_with(new_payload);
        out.push(MESSAGES);
        put_varint(out, state.tally.messages as u64);
    }
    if payloads.is_empty() && events::has_flush(&changes.events) {
        // There were no keys, but tracking clients are still notified.
        payloads.insert(state.scope.ranges.start.into(), new_payload());
    }
    if let Some(out) = payloads.values_mut().next_back() {
        let expired = [state.tally.expired, state.tally.expired_fields];
        if expired != [0, 0] && state.scope.bounds.semantics >= SEMANTICS_0_3 {
            out.push(EXPIRED);
            expired.iter().for_each(|&count| put_varint(out, count));
        }
        out.push(END);
        put_varint(out, state.tally.due_ms);
        put_bytes(out, &events::with_authors(&changes.events, authors));
    }
    let payloads = payloads.into_iter();
    payloads
        .map(|(range, payload)| (range, payload.into()))
        .collect()
}

/// An empty payload, with room for the effects of a small command.
fn new_payload() -> Vec<u8> {
    let mut payload = Vec::with_capacity(256);
    payload.push(EFFECTS);
    payload
}

/// The payload of an entry without effects. It moves the log's time forward.
pub fn no_effects_payload() -> Bytes {
    Bytes::from_static(&[EFFECTS])
}

/// The payload that completes a [bulk load](super::bulk) of a range. Any of its keys may be due.
pub(super) fn load_payload(
    writes: impl Iterator<Item = (Vec<u8>, WriteOp)>,
    counts: Counts,
) -> Bytes {
    let mut out = vec![EFFECTS];
    writes.for_each(|(key, action)| put_write(&mut out, &key, &action));
    put_part(&mut out, counts, &[]);
    out.extend([END, 0, 0]);
    out.into()
}

fn put_part(out: &mut Vec<u8>, counts: Counts, commands: &[u8]) {
    out.push(PART);
    put_signed(out, counts.keys);
    put_signed(out, counts.with_deadline);
    put_bytes(out, commands);
}

fn put_write(out: &mut Vec<u8>, key: &[u8], action: &WriteOp) {
    out.push(match action {
        WriteOp::Delete => DELETE,
        WriteOp::Put(..) => PUT,
        WriteOp::DeleteRange(_) => DELETE_UPTO,
    });
    put_bytes(out, key);
    match action {
        WriteOp::Delete => {}
        WriteOp::Put(value, meta) => {
            out.push(meta.value_type.number());
            put_varint(out, meta.deadline_ms);
            put_bytes(out, value);
        }
        WriteOp::DeleteRange(end) => put_bytes(out, end),
    }
}

/// Reads a range's `effects`, which lie in `payload`. `None` if they are malformed.
pub(super) fn read(
    range: u16,
    payload: &Bytes,
    effects: &[u8],
    changes: &mut Changes,
) -> Option<Tally> {
    let (mut from, mut tally) = (Decoder::new(effects), Tally::default());
    while let Some(kind) = from.u8() {
        match kind {
            DELETE => changes.push(from.bytes()?, WriteOp::Delete),
            PUT => {
                let key = from.bytes()?;
                let meta = Meta {
                    value_type: ValueType::new(from.u8()?)?,
                    deadline_ms: from.varint()?,
                };
                changes.push(key, WriteOp::Put(payload.slice_ref(from.bytes()?), meta));
            }
            DELETE_UPTO => changes.push(
                from.bytes()?,
                WriteOp::DeleteRange(payload.slice_ref(from.bytes()?)),
            ),
            PART => {
                let counts = &mut changes.part(range, 0).counts;
                *counts = Counts {
                    keys: counts.keys.checked_add(from.signed()?)?,
                    with_deadline: counts.with_deadline.checked_add(from.signed()?)?,
                };
                changes.journal.extend_from_slice(from.bytes()?);
            }
            END => {
                tally.note_due(from.varint()?);
                changes.events.extend_from_slice(from.bytes()?);
            }
            EXPIRED => (tally.expired, tally.expired_fields) = (from.varint()?, from.varint()?),
            PLACEHOLDERS => changes.has_placeholders = true,
            MESSAGES => tally.messages = from.varint()?.try_into().ok()?,
            _ => return None,
        }
    }
    Some(tally)
}
