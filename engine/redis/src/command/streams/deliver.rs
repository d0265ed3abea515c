//! XREADGROUP's delivery of entries from one stream.

use bytes::Bytes;

use super::pending::{idle_before_ms, idle_ms};
use super::read::ranks_after;
use super::{CONSUMER_CREATED, entry_reply, first_ranks, id_reply};
use crate::collection::Stream;
use crate::collection::stream::{ConsumerTimes, Delivery, Entry, Group, Id};
use crate::command::state::{OpenCollection, Stop};
use crate::command::{Reply, State};

/// The options that only XREADGROUP has.
pub(crate) struct GroupReader<'a> {
    pub(super) group: &'a Bytes,
    pub(super) consumer: &'a Bytes,
    pub(super) requires_ack: bool,
    /// The argument of CLAIM.
    pub(super) min_idle_ms: Option<u64>,
}

impl GroupReader<'_> {
    /// Delivers the idle entries that CLAIM selects, and then entries after the group's position.
    pub(super) fn deliver_new(
        &self,
        mut stream: OpenCollection<'_, Stream>,
        mut group: Group,
        count: u64,
        state: &mut State<'_>,
    ) -> Result<Vec<Reply>, Stop> {
        let (mut replies, mut deliveries) = self.claim(&mut stream, &mut group, count, state)?;
        let (mut position, time_ms) = (group.position, state.now_ms());
        let remaining = count - replies.len() as u64;
        let ranks = ranks_after(&stream, position.last_id, remaining, state)?;
        let entries = stream.range(state, ranks)?;
        if entries.is_empty() && stream.is_legacy() {
            return Ok(replies);
        }
        replies.reserve(entries.len());
        for entry in entries {
            position = stream.advance(position, entry.id);
            if self.requires_ack {
                deliveries.push(Delivery {
                    id: entry.id,
                    time_ms,
                    count: 1,
                });
            }
            replies.push(match self.min_idle_ms {
                Some(_) => claim_reply(entry, 0, 0),
                None => entry_reply(entry),
            });
        }
        if position != group.position {
            stream.set_position(state, &mut group, position)?;
        }
        let activity = ConsumerTimes::at(time_ms, !deliveries.is_empty());
        self.save(stream, group, activity, &deliveries, state)?;
        Ok(replies)
    }

    /// Claims up to `count` idle entries, and returns their replies and new deliveries. They stay pending even with NOACK.
    fn claim(
        &self,
        stream: &mut Stream,
        group: &mut Group,
        count: u64,
        state: &State<'_>,
    ) -> Result<(Vec<Reply>, Vec<Delivery>), Stop> {
        let Some(min_idle_ms) = self.min_idle_ms else {
            return Ok((Vec::new(), Vec::new()));
        };
        let before_ms = idle_before_ms(min_idle_ms, state);
        let mut deliveries = stream.find_idle(state, group, before_ms, count)?;
        let mut replies = Vec::new();
        for delivery in &mut deliveries {
            if let Some(entry) = stream.get(state, delivery.id)? {
                replies.push(claim_reply(entry, idle_ms(delivery, state), delivery.count));
            }
            delivery.time_ms = state.now_ms();
            delivery.count = delivery.count.saturating_add(1);
        }
        Ok((replies, deliveries))
    }

    /// Redelivers the consumer's pending entries from `start` on. A deleted entry is returned without fields.
    pub(super) fn redeliver(
        &self,
        stream: OpenCollection<'_, Stream>,
        group: Group,
        start: Id,
        count: u64,
        state: &mut State<'_>,
    ) -> Result<Vec<Reply>, Stop> {
        let owner = stream.consumer(state, &group, self.consumer)?;
        let owner = owner.unwrap_or_default();
        let ranks = stream.pending_ranks(state, &group, Some(&owner), start..=Id::MAX)?;
        let owned = stream.pending_range(state, &group, Some(&owner), first_ranks(ranks, count))?;
        let ids: Vec<Id> = owned.iter().map(|pending| pending.delivery.id).collect();
        stream.prefetch(state, &ids)?;
        let (mut replies, mut deliveries) = (Vec::new(), Vec::new());
        for Delivery { id, count, .. } in owned.into_iter().map(|pending| pending.delivery) {
            let Some(entry) = stream.get(state, id)? else {
                replies.push(Reply::Array(vec![id_reply(id), Reply::NullArray]));
                continue;
            };
            let (time_ms, count) = (state.now_ms(), count.saturating_add(1));
            deliveries.push(Delivery { id, time_ms, count });
            replies.push(entry_reply(entry));
        }
        let activity = ConsumerTimes::at(state.now_ms(), false);
        self.save(stream, group, activity, &deliveries, state)?;
        Ok(replies)
    }

    fn save(
        &self,
        mut stream: OpenCollection<'_, Stream>,
        mut group: Group,
        activity: ConsumerTimes,
        deliveries: &[Delivery],
        state: &mut State<'_>,
    ) -> Result<(), Stop> {
        let is_new = stream.deliver(state, &mut group, self.consumer, activity, deliveries)?;
        if !is_new && deliveries.is_empty() && self.min_idle_ms.is_none() && !stream.is_legacy() {
            // Consumers that poll must not abort every transaction that watches their stream.
            return state.save_bookkeeping(stream);
        }
        state.save_as(stream, if is_new { &[CONSUMER_CREATED] } else { &[] })
    }
}

/// An entry with its idle time and the number of its earlier deliveries.
fn claim_reply(entry: Entry, idle_ms: i64, count: i64) -> Reply {
    let fields = Reply::Array(entry.fields.into_iter().map(Reply::Bulk).collect());
    let (idle, count) = (Reply::Int(idle_ms), Reply::Int(count));
    Reply::Array(vec![id_reply(entry.id), fields, idle, count])
}
