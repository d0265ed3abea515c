//! XCLAIM and XAUTOCLAIM. Both drop the pending entries that they find deleted from the stream.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::number::parse_integer;
use super::super::state::{Open, Stop};
use super::super::{Reply, State};
use super::pending::idle_ms;
use super::{CONSUMER_CREATED, entry_reply, first, id_reply, ids, open_group, shown};
use crate::collection::Stream;
use crate::collection::stream::{Activity, Delivery, Entry, Group, Id, Pending, Position};

/// XAUTOCLAIM looks at this many pending entries for each that it may claim.
const ATTEMPTS_PER_CLAIM: u64 = 10;
const DEFAULT_COUNT: u64 = 100;
/// Redis's bound for COUNT.
const COUNT_MAX: u64 = i64::MAX as u64 / 16;

/// The first arguments of both commands.
pub(in crate::command) struct Claimant<'a> {
    key: &'a Bytes,
    group: &'a Bytes,
    consumer: &'a Bytes,
}

#[derive(Default)]
struct Options {
    min_idle_ms: i64,
    /// The time of the new delivery, if it is not the present.
    time_ms: Option<u64>,
    retry_count: Option<i64>,
    /// How often FORCE was given.
    forces: usize,
    ids_only: bool,
    last_id: Id,
}

impl Options {
    /// Reads XCLAIM's words after the consumer: the IDs, and the options around them.
    fn read(words: &[Bytes], now_ms: u64) -> Result<(Vec<Id>, Self), Reply> {
        let args = &mut Args::shared("xclaim", words);
        let mut options = Self {
            min_idle_ms: integer(args, "min-idle-time")?,
            ..Self::default()
        };
        let ids: Vec<Id> = words
            .iter()
            .skip(1)
            .map_while(|word| ids::exact(word).ok())
            .collect();
        args.next_words(ids.len());
        while let Some(word) = args.next_word() {
            match (&word.to_ascii_lowercase()[..], args.len()) {
                (b"force", _) => options.forces += 1,
                (b"justid", _) => options.ids_only = true,
                (b"idle", 1..) => {
                    options.time_ms = now_ms.checked_sub_signed(integer(args, "IDLE option")?)
                }
                (b"time", 1..) => options.time_ms = integer(args, "TIME option")?.try_into().ok(),
                (b"retrycount", 1..) => {
                    options.retry_count =
                        Some(integer(args, "RETRYCOUNT option")?).filter(|&count| count >= 0);
                }
                (b"lastid", 1..) => options.last_id = ids::exact(args.word())?,
                _ => {
                    let text = format!("ERR Unrecognized XCLAIM option '{}'", shown(word));
                    return Err(Reply::Error(text.into()));
                }
            }
        }
        Ok((ids, options))
    }

    /// Whether this is the form that an AOF or an import uses, which also makes deleted entries pending: see
    /// `archive::rdb::stream::commands::claims`.
    fn restores(&self) -> bool {
        self.forces == 2 && self.ids_only && self.time_ms.is_some() && self.retry_count.is_some()
    }
}

fn integer(args: &mut Args<'_>, what: &str) -> Result<i64, Reply> {
    parse_integer(args.word()).ok_or_else(|| {
        let command = args.command().to_ascii_uppercase();
        Reply::Error(format!("ERR Invalid {what} argument for {command}").into())
    })
}

/// What a command has decided so far.
#[derive(Default)]
struct Outcome {
    claimed: Vec<Delivery>,
    replies: Vec<Reply>,
    deleted: Vec<Id>,
}

impl Outcome {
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
        mut stream: Open<'_, Stream>,
        mut group: Group,
        consumer: &Bytes,
        state: &mut State<'_>,
    ) -> Result<(), Stop> {
        stream.acknowledge(state, &mut group, &self.deleted)?;
        let activity = Activity::at(state.now_ms(), !self.claimed.is_empty());
        let is_seen = !self.claimed.is_empty() || !stream.is_legacy();
        let is_new =
            is_seen && stream.deliver(state, &mut group, consumer, activity, &self.claimed)?;
        state.save_as(stream, if is_new { &[CONSUMER_CREATED] } else { &[] })
    }
}

fn read_claimant<'a>(args: &mut Args<'a>) -> Claimant<'a> {
    Claimant {
        key: args.word(),
        group: args.word(),
        consumer: args.word(),
    }
}

pub(in crate::command) fn read_xclaim<'a>(
    args: &mut Args<'a>,
) -> Result<(Claimant<'a>, &'a [Bytes]), Reply> {
    Ok((read_claimant(args), args.words()))
}

pub(in crate::command) fn xclaim(
    (claimant, words): (Claimant<'_>, &[Bytes]),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (mut stream, mut group) = open_group(claimant.key, claimant.group, "", state)?;
    let (ids, options) = Options::read(words, state.now_ms())?;
    if options.last_id > group.position.last_id {
        let position = Position {
            last_id: options.last_id,
            ..group.position
        };
        stream.set_position(state, &mut group, position)?;
    }
    if !options.restores() {
        stream.prefetch(state, &ids)?;
    }
    let found = stream.pending_among(state, &group, &ids)?.into_iter();
    let mut pending = BTreeMap::new();
    pending.extend(found.map(|one| (one.delivery.id, one.delivery)));
    let mut outcome = Outcome::default();
    for id in ids {
        let entry = match options.restores() {
            true => Some(Entry {
                id,
                fields: Vec::new(),
            }),
            false => stream.get(state, id)?,
        };
        let Some(entry) = entry else {
            outcome.deleted.push(id);
            continue;
        };
        let count = match pending.get(&id) {
            Some(last) if idle_ms(last, state) >= options.min_idle_ms => last.count,
            None if options.forces > 0 => 1,
            _ => continue,
        };
        // An ID that is named twice is claimed twice.
        pending.insert(id, outcome.claim(entry, count, &options, state.now_ms()));
    }
    outcome.save(stream, group, claimant.consumer, state)?;
    Ok(Reply::Array(outcome.replies))
}

pub(in crate::command) struct AutoClaim<'a> {
    claimant: Claimant<'a>,
    options: Options,
    start: Id,
    count: u64,
}

pub(in crate::command) fn read_xautoclaim<'a>(args: &mut Args<'a>) -> Result<AutoClaim<'a>, Reply> {
    const BAD_COUNT: &str = "ERR COUNT must be > 0";
    let mut auto = AutoClaim {
        claimant: read_claimant(args),
        options: Options {
            min_idle_ms: integer(args, "min-idle-time")?,
            ..Options::default()
        },
        start: ids::start(args.word())?,
        count: DEFAULT_COUNT,
    };
    while let Some(word) = args.next_word() {
        if is(word, "count") && args.len() > 0 {
            auto.count = args.at_least(1, BAD_COUNT)?;
            if auto.count > COUNT_MAX {
                return Err(Reply::error(BAD_COUNT));
            }
        } else if is(word, "justid") {
            auto.options.ids_only = true;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    Ok(auto)
}

pub(in crate::command) fn xautoclaim(
    auto: AutoClaim<'_>,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let (stream, group) = open_group(auto.claimant.key, auto.claimant.group, "", state)?;
    let ranks = stream.pending_ranks(state, &group, None, auto.start..=Id::MAX)?;
    let attempts = auto.count * ATTEMPTS_PER_CLAIM;
    // The one after the last attempt is the cursor.
    let candidates = stream.pending_range(state, &group, None, first(ranks, attempts + 1))?;
    let ids: Vec<Id> = candidates
        .iter()
        .map(|pending| pending.delivery.id)
        .collect();
    stream.prefetch(state, &ids)?;
    let (mut outcome, mut cursor) = (Outcome::default(), Id::MIN);
    for (attempt, Pending { delivery, .. }) in (0..).zip(candidates) {
        let handled = outcome.claimed.len() + outcome.deleted.len();
        if attempts == attempt || handled as u64 == auto.count {
            cursor = delivery.id;
            break;
        }
        match stream.get(state, delivery.id)? {
            None => outcome.deleted.push(delivery.id),
            Some(entry) if idle_ms(&delivery, state) >= auto.options.min_idle_ms => {
                outcome.claim(entry, delivery.count, &auto.options, state.now_ms());
            }
            Some(_) => {}
        }
    }
    outcome.save(stream, group, auto.claimant.consumer, state)?;
    let deleted = outcome.deleted.into_iter().map(id_reply).collect();
    Ok(Reply::Array(vec![
        id_reply(cursor),
        Reply::Array(outcome.replies),
        Reply::Array(deleted),
    ]))
}
