//! XREAD and XREADGROUP. Each makes one attempt; the driver implements the blocking. An XREADGROUP that finds nothing still
//! updates its consumer's seen time, so blocked clients must probe with reads, or they would wake each other forever.

use bytes::Bytes;

use super::deliver::GroupReader;
use super::{check_upgraded, first_ranks, ids, open_group};
use crate::collection::stream::Id;
use crate::collection::{Collection, End, Stream};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::{Reply, State, Stop, parse_integer};

const UNDELIVERED_WITHOUT_GROUP: Reply = Reply::error(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);

/// Represents `>`. Redis also treats this ID as `>` when it is given numerically.
const UNDELIVERED: Id = Id::MAX;

pub(crate) struct ReadArgs<'a> {
    keys: &'a [Bytes],
    ids: &'a [Bytes],
    /// The maximum number of entries per stream.
    count: u64,
}

pub(crate) fn parse_xread<'a>(args: &mut Args<'a>) -> Result<ReadArgs<'a>, Reply> {
    Ok(parse_options(args)?.0)
}

pub(crate) fn parse_xreadgroup<'a>(
    args: &mut Args<'a>,
) -> Result<(ReadArgs<'a>, GroupReader<'a>), Reply> {
    let (request, reader) = parse_options(args)?;
    let reader = reader.ok_or(Reply::error("ERR Missing GROUP option for XREADGROUP"))?;
    Ok((request, reader))
}

fn parse_options<'a>(
    args: &mut Args<'a>,
) -> Result<(ReadArgs<'a>, Option<GroupReader<'a>>), Reply> {
    let (mut count, mut group_and_consumer, mut requires_ack) = (u64::MAX, None, true);
    let mut min_idle_ms = None;
    loop {
        let arg = args.next_ref().ok_or(Reply::SYNTAX)?;
        if is_keyword(arg, "streams") && args.len() > 0 {
            break;
        } else if is_keyword(arg, "block") && args.len() > 0 {
            check_timeout(args.take_ref())?;
        } else if is_keyword(arg, "count") {
            count = match args.option_integer()? {
                ..=0 => u64::MAX,
                count => count.unsigned_abs(),
            };
        } else if is_keyword(arg, "group") && args.len() >= 2 {
            check_group_option("GROUP", args)?;
            group_and_consumer = Some((args.take_ref(), args.take_ref()));
        } else if is_keyword(arg, "claim") && args.len() > 0 {
            check_group_option("CLAIM", args)?;
            min_idle_ms = Some(parse_min_idle(args.take_ref())?);
        } else if is_keyword(arg, "noack") {
            check_group_option("NOACK", args)?;
            requires_ack = false;
        } else {
            return Err(Reply::SYNTAX);
        }
    }
    let rest = args.rest_ref();
    let (keys, ids) = rest.split_at(rest.len() / 2);
    if keys.len() != ids.len() {
        return Err(unbalanced_error(args.command()));
    }
    let reader = group_and_consumer.map(|(group, consumer)| GroupReader {
        group,
        consumer,
        requires_ack,
        min_idle_ms,
    });
    Ok((ReadArgs { keys, ids, count }, reader))
}

fn unbalanced_error(command: &str) -> Reply {
    let expected = match command {
        "xread" => "ID, '+', or '$'",
        _ => "ID or '>'",
    };
    let text = format!(
        "ERR Unbalanced '{command}' list of streams: for each stream key an {expected} must be specified."
    );
    Reply::Error(text.into())
}

fn meaningless_id_error(id: char) -> Reply {
    let text = format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
         specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return an empty result set."
    );
    Reply::Error(text.into())
}

fn parse_min_idle(arg: &[u8]) -> Result<u64, Reply> {
    let ms = parse_integer(arg).ok_or(Reply::error(
        "ERR min-idle-time is not an integer or out of range",
    ))?;
    u64::try_from(ms).map_err(|_| Reply::error("ERR min-idle-time must be a positive integer"))
}

fn check_timeout(arg: &[u8]) -> Result<(), Reply> {
    match parse_integer(arg) {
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

pub(crate) fn xread(request: ReadArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let mut served = Vec::new();
    for (key, id) in request.keys.iter().zip(request.ids) {
        let stream = state.open::<Stream>(key)?.into_inner();
        let ranks = match &id[..] {
            b"$" => continue,
            b"+" => stream.len().saturating_sub(1)..stream.len(),
            b">" => return Err(UNDELIVERED_WITHOUT_GROUP.into()),
            id => ranks_after(&stream, ids::parse_exact(id)?, request.count, state)?,
        };
        if !ranks.is_empty() {
            let entries = super::range::entries_reply(stream, ranks, End::Front, state)?;
            served.push((Reply::Bulk(key.clone()), entries));
        }
    }
    Ok(streams_reply(served))
}

/// An error at a later key undoes the deliveries from earlier ones.
pub(crate) fn xreadgroup(
    (request, mut reader): (ReadArgs<'_>, GroupReader<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut served = Vec::new();
    for (key, id) in request.keys.iter().zip(request.ids) {
        let (stream, group) =
            open_group(key, reader.group, " in XREADGROUP with GROUP option", state)?;
        if reader.min_idle_ms.is_some() {
            check_upgraded(&stream, "CLAIM")?;
        }
        let after = match &id[..] {
            &[id @ (b'$' | b'+')] => return Err(meaningless_id_error(id.into()).into()),
            b">" => UNDELIVERED,
            id => ids::parse_exact(id)?,
        };
        let entries = match after.successor() {
            Some(start) => {
                // Redis ignores CLAIM for the remaining streams too.
                reader.min_idle_ms = None;
                reader.redeliver(stream, group, start, request.count, state)?
            }
            None => reader.deliver_new(stream, group, request.count, state)?,
        };
        if after != UNDELIVERED || !entries.is_empty() {
            served.push((Reply::Bulk(key.clone()), Reply::Array(entries)));
        }
    }
    Ok(streams_reply(served))
}

/// The ranks of the first `count` entries after an ID.
pub(super) fn ranks_after(
    stream: &Stream,
    id: Id,
    count: u64,
    state: &State<'_>,
) -> Result<std::ops::Range<u64>, Stop> {
    match id.successor() {
        Some(start) => Ok(first_ranks(stream.ranks(state, start..=Id::MAX)?, count)),
        None => Ok(0..0),
    }
}

fn streams_reply(served: Vec<(Reply, Reply)>) -> Reply {
    match served.is_empty() {
        true => Reply::NullArray,
        false => Reply::Keyed(served),
    }
}
