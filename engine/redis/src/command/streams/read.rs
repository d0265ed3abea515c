//! XREAD and XREADGROUP. Each tries once; the driver does the waiting. A try that finds nothing must write nothing, or
//! waiting clients would wake each other for ever.

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::number::parse_integer;
use super::super::state::{Open, Stop};
use super::super::{Reply, State};
use super::{CONSUMER_CREATED, entry_reply, first, id_reply, ids, open_group};
use crate::collection::stream::{Delivery, Entry, Group, Id};
use crate::collection::{End, Stream};

const UNBALANCED: Reply = Reply::error(
    "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
);
const LAST_ID_IN_GROUP: Reply = Reply::error(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
     specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
);
const UNDELIVERED_WITHOUT_GROUP: Reply = Reply::error(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);

/// Stands for `>`. Redis also reads this ID as `>` when it is spelled out.
const UNDELIVERED: Id = Id::MAX;

pub(in crate::command) struct Read<'a> {
    keys: &'a [Bytes],
    ids: &'a [Bytes],
    /// The most entries of each stream.
    count: u64,
}

/// The options that only XREADGROUP has.
pub(in crate::command) struct Reader<'a> {
    group: &'a Bytes,
    consumer: &'a Bytes,
    acknowledges: bool,
}

pub(in crate::command) fn read_xread<'a>(args: &mut Args<'a>) -> Result<Read<'a>, Reply> {
    Ok(read_options(args)?.0)
}

pub(in crate::command) fn read_xreadgroup<'a>(
    args: &mut Args<'a>,
) -> Result<(Read<'a>, Reader<'a>), Reply> {
    let (read, reader) = read_options(args)?;
    let reader = reader.ok_or(Reply::error("ERR Missing GROUP option for XREADGROUP"))?;
    Ok((read, reader))
}

fn read_options<'a>(args: &mut Args<'a>) -> Result<(Read<'a>, Option<Reader<'a>>), Reply> {
    let (mut count, mut names, mut acknowledges) = (u64::MAX, None, true);
    loop {
        let word = args.next_word().ok_or(Reply::SYNTAX)?;
        if is(word, "streams") && args.len() > 0 {
            break;
        } else if is(word, "block") && args.len() > 0 {
            check_timeout(args.word())?;
        } else if is(word, "count") {
            count = match args.option_integer()? {
                ..=0 => u64::MAX,
                count => count.unsigned_abs(),
            };
        } else if is(word, "group") && args.len() >= 2 {
            check_group_option("GROUP", args)?;
            names = Some((args.word(), args.word()));
        } else if is(word, "noack") {
            check_group_option("NOACK", args)?;
            acknowledges = false;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    let words = args.words();
    let (keys, ids) = words.split_at(words.len() / 2);
    if keys.len() != ids.len() {
        return Err(UNBALANCED);
    }
    let reader = names.map(|(group, consumer)| Reader {
        group,
        consumer,
        acknowledges,
    });
    Ok((Read { keys, ids, count }, reader))
}

fn check_timeout(word: &[u8]) -> Result<(), Reply> {
    match parse_integer(word) {
        Some(0..) => Ok(()),
        Some(_) => Err(Reply::error("ERR timeout is negative")),
        None => Err(Reply::error(
            "ERR timeout is not an integer or out of range",
        )),
    }
}

fn check_group_option(name: &str, args: &Args<'_>) -> Result<(), Reply> {
    if args.command() == "xreadgroup" {
        return Ok(());
    }
    let text =
        format!("ERR The {name} option is only supported by XREADGROUP. You called XREAD instead.");
    Err(Reply::Error(text.into()))
}

pub(in crate::command) fn xread(read: Read<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut served = Vec::new();
    for (key, id) in read.keys.iter().zip(read.ids) {
        let stream = state.open::<Stream>(key)?.into_inner();
        let ranks = match &id[..] {
            b"$" => continue,
            b">" => return Err(UNDELIVERED_WITHOUT_GROUP.into()),
            id => ranks_after(&stream, ids::exact(id)?, read.count, state)?,
        };
        if !ranks.is_empty() {
            served.push((
                Reply::Bulk(key.clone()),
                super::range::entries_reply(stream, ranks, End::Front, state)?,
            ));
        }
    }
    Ok(served_reply(served))
}

/// An error at a later key undoes the deliveries from earlier ones.
pub(in crate::command) fn xreadgroup(
    (read, reader): (Read<'_>, Reader<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut served = Vec::new();
    for (key, id) in read.keys.iter().zip(read.ids) {
        let (stream, group) =
            open_group(key, reader.group, " in XREADGROUP with GROUP option", state)?;
        let after = match &id[..] {
            b"$" => return Err(LAST_ID_IN_GROUP.into()),
            b">" => UNDELIVERED,
            id => ids::exact(id)?,
        };
        let entries = match after.successor() {
            Some(start) => reader.deliver_again(stream, group, start, read.count, state)?,
            None => reader.deliver_new(stream, group, read.count, state)?,
        };
        if after != UNDELIVERED || !entries.is_empty() {
            served.push((Reply::Bulk(key.clone()), Reply::Array(entries)));
        }
    }
    Ok(served_reply(served))
}

impl Reader<'_> {
    /// Delivers entries after the group's position.
    fn deliver_new(
        &self,
        mut stream: Open<Stream>,
        mut group: Group,
        count: u64,
        state: &mut State<'_>,
    ) -> Result<Vec<Reply>, Stop> {
        let entries = stream.range(
            state,
            ranks_after(&stream, group.position.last_id, count, state)?,
        )?;
        if entries.is_empty() {
            return Ok(Vec::new());
        }
        let (mut position, mut deliveries) = (group.position, Vec::new());
        for &Entry { id, .. } in &entries {
            position = stream.advance(position, id);
            if self.acknowledges {
                deliveries.push(Delivery {
                    id,
                    time_ms: state.now_ms(),
                    count: 1,
                });
            }
        }
        stream.set_position(state, &mut group, position)?;
        self.save(stream, group, &deliveries, state)?;
        Ok(entries.into_iter().map(entry_reply).collect())
    }

    /// Delivers the consumer's pending entries from `start` on. A deleted one is answered without fields.
    fn deliver_again(
        &self,
        stream: Open<Stream>,
        group: Group,
        start: Id,
        count: u64,
        state: &mut State<'_>,
    ) -> Result<Vec<Reply>, Stop> {
        let owner = stream
            .consumer(state, &group, self.consumer)?
            .unwrap_or_default();
        let ranks = stream.pending_ranks(state, &group, Some(&owner), start..=Id::MAX)?;
        let owned = stream.pending_range(state, &group, Some(&owner), first(ranks, count))?;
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
        self.save(stream, group, &deliveries, state)?;
        Ok(replies)
    }

    fn save(
        &self,
        mut stream: Open<Stream>,
        mut group: Group,
        deliveries: &[Delivery],
        state: &mut State<'_>,
    ) -> Result<(), Stop> {
        let is_new =
            stream.deliver(state, &mut group, self.consumer, state.now_ms(), deliveries)?;
        state.save_as(stream, if is_new { &[CONSUMER_CREATED] } else { &[] })
    }
}

/// The ranks of the first `count` entries after an ID.
fn ranks_after(
    stream: &Stream,
    id: Id,
    count: u64,
    state: &State<'_>,
) -> Result<std::ops::Range<u64>, Stop> {
    match id.successor() {
        Some(start) => Ok(first(stream.ranks(state, start..=Id::MAX)?, count)),
        None => Ok(0..0),
    }
}

fn served_reply(served: Vec<(Reply, Reply)>) -> Reply {
    if served.is_empty() {
        Reply::NullArray
    } else {
        Reply::Keyed(served)
    }
}
