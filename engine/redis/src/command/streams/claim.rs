//! XCLAIM and XAUTOCLAIM. Both drop the pending entries that they find deleted from the stream.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::pending::idle_ms;
use super::{CONSUMER_CREATED, c_string, entry_reply, first_ranks, id_reply, ids, open_group};
use crate::collection::Stream;
use crate::collection::stream::{
    ConsumerTimes, Delivery, Entry, Group, Id, PendingEntry, Position,
};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::state::{OpenCollection, Stop};
use crate::command::{Reply, State, parse_integer};

/// XAUTOCLAIM examines up to this many pending entries for each one that it may claim.
const ATTEMPTS_PER_CLAIM: u64 = 10;
const DEFAULT_COUNT: u64 = 100;
/// Redis's limit for COUNT.
const MAX_COUNT: u64 = i64::MAX as u64 / 16;

/// The leading arguments of XCLAIM and XAUTOCLAIM.
pub(crate) struct ClaimArgs<'a> {
    key: &'a Bytes,
    group: &'a Bytes,
    consumer: &'a Bytes,
}

#[derive(Default)]
struct Options {
    min_idle_ms: i64,
    /// The time of the new delivery; `None` for the current time.
    time_ms: Option<u64>,
    retry_count: Option<i64>,
    /// The number of FORCE options.
    force_count: usize,
    ids_only: bool,
    last_id: Id,
}

impl Options {
    /// Parses XCLAIM's arguments after the consumer: the minimum idle time, the IDs and the options.
    fn parse(raw_args: &[Bytes], now_ms: u64) -> Result<(Vec<Id>, Self), Reply> {
        let args = &mut Args::shared("xclaim", raw_args);
        let mut options = Self {
            min_idle_ms: parse_integer_arg(args, "min-idle-time")?,
            ..Self::default()
        };
        let rest = raw_args.iter().skip(1);
        let ids: Vec<Id> = rest.map_while(|arg| ids::parse_exact(arg).ok()).collect();
        args.next_refs(ids.len());
        while let Some(arg) = args.next_ref() {
            match (&arg.to_ascii_lowercase()[..], args.len()) {
                (b"force", _) => options.force_count += 1,
                (b"justid", _) => options.ids_only = true,
                (b"idle", 1..) => {
                    options.time_ms =
                        now_ms.checked_sub_signed(parse_integer_arg(args, "IDLE option")?)
                }
                (b"time", 1..) => {
                    options.time_ms = parse_integer_arg(args, "TIME option")?.try_into().ok()
                }
                (b"retrycount", 1..) => {
                    options.retry_count = Some(parse_integer_arg(args, "RETRYCOUNT option")?)
                        .filter(|&count| count >= 0);
                }
                (b"lastid", 1..) => options.last_id = ids::parse_exact(args.take_ref())?,
                _ => {
                    let text = format!("ERR Unrecognized XCLAIM option '{}'", c_string(arg));
                    return Err(Reply::Error(text.into()));
                }
            }
        }
        Ok((ids, options))
    }

    /// Whether this is the form that an AOF or an import uses, which also makes deleted entries pending: see
    /// `archive::rdb::stream::commands::claims`.
    fn is_restore(&self) -> bool {
        let has_delivery = self.time_ms.is_some() && self.retry_count.is_some();
        self.force_count == 2 && self.ids_only && has_delivery
    }
}

fn parse_integer_arg(args: &mut Args<'_>, name: &str) -> Result<i64, Reply> {
    parse_integer(args.take_ref()).ok_or_else(|| {
        let command = args.command().to_ascii_uppercase();
        Reply::Error(format!("ERR Invalid {name} argument for {command}").into())
    })
}

/// The entries that a command has claimed or found deleted so far, and their replies.
#[derive(Default)]
struct Claims {
    claimed: Vec<Delivery>,
    replies: Vec<Reply>,
    deleted: Vec<Id>,
}

impl Claims {
    /// Claims an entry that was delivered `count` times before.
    fn claim(&mut self, entry: Entry, count: i64, options: &Options, now_ms: u64) -> Delivery {
        let count = count.saturating_add(i64::from(!options.ids_only));
        let delivery = Delivery {
            id: entry.id,
            time_ms: options.time_ms.unwrap_or(now_ms).min(now_ms),
            count: options.retry_count.unwrap_or(count),
        };
        self.claimed.push(delivery);
        self.replies.push(match options.ids_only {
            true => id_reply(entry.id),
            false => entry_reply(entry),
        });
        delivery
    }

    fn save(
        &self,
        mut stream: OpenCollection<'_, Stream>,
        mut group: Group,
        consumer: &Bytes,
        state: &mut State<'_>,
    ) -> Result<(), Stop> {
        stream.acknowledge(state, &mut group, &self.deleted)?;
        let activity = ConsumerTimes::at(state.now_ms(), !self.claimed.is_empty());
        let is_seen = !self.claimed.is_empty() || !stream.is_legacy();
        let is_new =
            is_seen && stream.deliver(state, &mut group, consumer, activity, &self.claimed)?;
        state.save_as(stream, if is_new { &[CONSUMER_CREATED] } else { &[] })
    }
}

fn parse_claim_args<'a>(args: &mut Args<'a>) -> ClaimArgs<'a> {
    ClaimArgs {
        key: args.take_ref(),
        group: args.take_ref(),
        consumer: args.take_ref(),
    }
}

pub(crate) fn parse_xclaim<'a>(args: &mut Args<'a>) -> Result<(ClaimArgs<'a>, &'a [Bytes]), Reply> {
    Ok((parse_claim_args(args), args.rest_ref()))
}

pub(crate) fn xclaim(
    (claimant, raw_args): (ClaimArgs<'_>, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (mut stream, mut group) = open_group(claimant.key, claimant.group, "", state)?;
    let (ids, options) = Options::parse(raw_args, state.now_ms())?;
    if options.last_id > group.position.last_id {
        let position = Position {
            last_id: options.last_id,
            ..group.position
        };
        stream.set_position(state, &mut group, position)?;
    }
    if !options.is_restore() {
        stream.prefetch(state, &ids)?;
    }
    let found = stream.find_pending(state, &group, &ids)?.into_iter();
    let mut pending = BTreeMap::new();
    pending.extend(found.map(|item| (item.delivery.id, item.delivery)));
    let mut claims = Claims::default();
    for id in ids {
        let entry = match options.is_restore() {
            true => Some(Entry {
                id,
                fields: Vec::new(),
            }),
            false => stream.get(state, id)?,
        };
        let Some(entry) = entry else {
            claims.deleted.push(id);
            continue;
        };
        let count = match pending.get(&id) {
            Some(last) if idle_ms(last, state) >= options.min_idle_ms => last.count,
            None if options.force_count > 0 => 1,
            _ => continue,
        };
        // An ID that is given twice is claimed twice.
        pending.insert(id, claims.claim(entry, count, &options, state.now_ms()));
    }
    claims.save(stream, group, claimant.consumer, state)?;
    Ok(Reply::Array(claims.replies))
}

pub(crate) struct AutoClaimArgs<'a> {
    claimant: ClaimArgs<'a>,
    options: Options,
    start: Id,
    count: u64,
}

pub(crate) fn parse_xautoclaim<'a>(args: &mut Args<'a>) -> Result<AutoClaimArgs<'a>, Reply> {
    const BAD_COUNT: &str = "ERR COUNT must be > 0";
    let mut request = AutoClaimArgs {
        claimant: parse_claim_args(args),
        options: Options {
            min_idle_ms: parse_integer_arg(args, "min-idle-time")?,
            ..Options::default()
        },
        start: ids::parse_start(args.take_ref())?,
        count: DEFAULT_COUNT,
    };
    while let Some(arg) = args.next_ref() {
        if is_keyword(arg, "count") && args.len() > 0 {
            request.count = args.integer_at_least(1, BAD_COUNT)?;
            if request.count > MAX_COUNT {
                return Err(Reply::error(BAD_COUNT));
            }
        } else if is_keyword(arg, "justid") {
            request.options.ids_only = true;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(request)
}

pub(crate) fn xautoclaim(request: AutoClaimArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let (stream, group) = open_group(request.claimant.key, request.claimant.group, "", state)?;
    let ranks = stream.pending_ranks(state, &group, None, request.start..=Id::MAX)?;
    let attempts = request.count * ATTEMPTS_PER_CLAIM;
    // Reads one extra entry, which becomes the cursor.
    let candidates = stream.pending_range(state, &group, None, first_ranks(ranks, attempts + 1))?;
    let ids: Vec<Id> = candidates.iter().map(|entry| entry.delivery.id).collect();
    stream.prefetch(state, &ids)?;
    let (mut claims, mut cursor) = (Claims::default(), Id::MIN);
    for (attempt, PendingEntry { delivery, .. }) in (0..).zip(candidates) {
        let handled = claims.claimed.len() + claims.deleted.len();
        if attempts == attempt || handled as u64 == request.count {
            cursor = delivery.id;
            break;
        }
        match stream.get(state, delivery.id)? {
            None => claims.deleted.push(delivery.id),
            Some(entry) if idle_ms(&delivery, state) >= request.options.min_idle_ms => {
                claims.claim(entry, delivery.count, &request.options, state.now_ms());
            }
            Some(_) => {}
        }
    }
    claims.save(stream, group, request.claimant.consumer, state)?;
    let deleted = claims.deleted.into_iter().map(id_reply).collect();
    Ok(Reply::Array(vec![
        id_reply(cursor),
        Reply::Array(claims.replies),
        Reply::Array(deleted),
    ]))
}
