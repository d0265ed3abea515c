//! XACK and XPENDING.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::{first_ranks, id_reply, ids, open_group, removals};
use crate::collection::Stream;
use crate::collection::stream::{Delivery, Group, Id, PendingEntry};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::{Reply, State, Stop, parse_integer};

pub(crate) fn parse_xack<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, &'a Bytes, &'a [Bytes]), Reply> {
    Ok((args.take_ref(), args.take_ref(), args.rest_ref()))
}

pub(crate) fn xack(
    (key, group, ids): (&Bytes, &Bytes, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let stream = state.open::<Stream>(key)?;
    let Some(group) = stream.group(state, group)? else {
        return Ok(Reply::Int(0));
    };
    removals::pending((key, stream), group, ids::parse_all(ids)?, state).map(elements::count)
}

/// The forms of XPENDING.
pub(crate) enum Query<'a> {
    Summary,
    List(Filter<'a>),
    /// `CLAIMABLE min-idle-time`, the internal probe of a blocked XREADGROUP with CLAIM. Replies 1 if the read should be
    /// retried, otherwise 0.
    Claimable(u64),
}

/// Selects the entries that the extended form of XPENDING lists.
pub(crate) struct Filter<'a> {
    min_idle_ms: i64,
    ids: RangeInclusive<Id>,
    count: u64,
    consumer: Option<&'a Bytes>,
}

pub(crate) fn parse_xpending<'a>(
    args: &mut Args<'a>,
) -> Result<(&'a Bytes, &'a Bytes, Query<'a>), Reply> {
    let (key, group) = (args.take_ref(), args.take_ref());
    let integer = |arg: &[u8]| parse_integer(arg).ok_or(Reply::NOT_AN_INTEGER);
    let (min_idle_ms, range_args) = match args.rest_ref() {
        [] => return Ok((key, group, Query::Summary)),
        [option, idle] if is_keyword(option, "claimable") => {
            let min_idle_ms = u64::try_from(integer(idle)?).unwrap_or(0);
            return Ok((key, group, Query::Claimable(min_idle_ms)));
        }
        rest if !(3..=6).contains(&rest.len()) => return Err(Reply::SYNTAX),
        [option, idle, rest @ ..] if is_keyword(option, "idle") => (integer(idle)?, rest),
        rest => (0, rest),
    };
    let [low, high, count, rest @ ..] = range_args else {
        return Err(Reply::SYNTAX);
    };
    let filter = Filter {
        min_idle_ms,
        count: u64::try_from(integer(count)?).unwrap_or(0),
        ids: ids::parse_interval(low, high)?,
        consumer: rest.first(),
    };
    Ok((key, group, Query::List(filter)))
}

pub(crate) fn xpending(
    (key, group, query): (&Bytes, &Bytes, Query<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (stream, group) = open_group(key, group, "", state)?;
    Ok(match query {
        Query::Summary => Reply::Array(summary(&stream, &group, state)?),
        Query::List(filter) => Reply::Array(list(&stream, &group, filter, state)?),
        Query::Claimable(min_idle_ms) => {
            let before_ms = idle_before_ms(min_idle_ms, state);
            Reply::Int(stream.may_have_idle(state, &group, before_ms)?.into())
        }
    })
}

fn summary(stream: &Stream, group: &Group, state: &State<'_>) -> Result<Vec<Reply>, Stop> {
    let len = group.pending_len();
    if len == 0 {
        return Ok(vec![
            Reply::Int(0),
            Reply::Null,
            Reply::Null,
            Reply::NullArray,
        ]);
    }
    let mut reply = vec![elements::count(len)];
    for ranks in [0..1, len - 1..len] {
        let edge = stream.pending_range(state, group, None, ranks)?;
        reply.extend(edge.iter().map(|pending| id_reply(pending.delivery.id)));
    }
    let mut owners = stream.consumers(state, group, 0..group.consumers_len())?;
    owners.retain(|consumer| consumer.pending_len() > 0);
    let owners = owners.into_iter().map(|owner| {
        let count = Reply::text(owner.pending_len().to_string());
        Reply::Array(vec![Reply::Bulk(owner.name), count])
    });
    reply.push(Reply::Array(owners.collect()));
    Ok(reply)
}

fn list(
    stream: &Stream,
    group: &Group,
    filter: Filter<'_>,
    state: &State<'_>,
) -> Result<Vec<Reply>, Stop> {
    let owner = match filter.consumer {
        Some(name) => Some(stream.consumer(state, group, name)?.unwrap_or_default()),
        None => None,
    };
    let mut remaining = stream.pending_ranks(state, group, owner.as_ref(), filter.ids)?;
    let (mut rows, mut page_len) = (Vec::new(), filter.count);
    let is_full = |rows: &[Reply]| rows.len() as u64 >= filter.count;
    while !remaining.is_empty() && !is_full(&rows) {
        let page = first_ranks(remaining.clone(), page_len);
        remaining.start = page.end;
        // A cache miss restarts the command, so the page size doubles to keep the total work linear.
        page_len = page_len.saturating_mul(2);
        let entries = stream.pending_range(state, group, owner.as_ref(), page)?;
        for PendingEntry { delivery, consumer } in entries {
            let idle_ms = idle_ms(&delivery, state);
            if idle_ms >= filter.min_idle_ms && !is_full(&rows) {
                rows.push(Reply::Array(vec![
                    id_reply(delivery.id),
                    Reply::Bulk(consumer),
                    Reply::Int(idle_ms),
                    Reply::Int(delivery.count),
                ]));
            }
        }
    }
    Ok(rows)
}

/// The time since a delivery.
pub(super) fn idle_ms(delivery: &Delivery, state: &State<'_>) -> i64 {
    i64::try_from(state.now_ms().saturating_sub(delivery.time_ms)).unwrap_or(i64::MAX)
}

/// Entries that were delivered before this time have been idle for at least `min_idle_ms`.
pub(super) fn idle_before_ms(min_idle_ms: u64, state: &State<'_>) -> u64 {
    match min_idle_ms {
        // An imported delivery time may be ahead of this clock.
        0 => u64::MAX,
        _ => state.now_ms().saturating_sub(min_idle_ms - 1),
    }
}
