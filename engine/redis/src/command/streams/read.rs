//! XREAD and XREADGROUP. Each tries once; the driver does the waiting. An XREADGROUP that finds nothing still records
//! that its consumer was seen, so waiting clients must probe with reads, or they would wake each other for ever.

use bytes::Bytes;

use super::super::args::{Args, is};
use super::super::number::parse_integer;
use super::super::state::Stop;
use super::super::{Reply, State};
use super::deliver::Reader;
use super::{check_upgraded, first, ids, open_group};
use crate::collection::stream::Id;
use crate::collection::{Collection, End, Stream};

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
    let mut min_idle_ms = None;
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
        } else if is(word, "claim") && args.len() > 0 {
            check_group_option("CLAIM", args)?;
            min_idle_ms = Some(read_min_idle(args.word())?);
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
        return Err(unbalanced(args.command()));
    }
    let reader = names.map(|(group, consumer)| Reader {
        group,
        consumer,
        acknowledges,
        min_idle_ms,
    });
    Ok((Read { keys, ids, count }, reader))
}

fn unbalanced(command: &str) -> Reply {
    let expected = match command {
        "xread" => "ID, '+', or '$'",
        _ => "ID or '>'",
    };
    let text = format!(
        "ERR Unbalanced '{command}' list of streams: for each stream key an {expected} must be specified."
    );
    Reply::Error(text.into())
}

fn meaningless_in_group(id: char) -> Reply {
    let text = format!(
        "ERR The {id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by \
         specifying a proper ID, or use the > ID to get new messages. The {id} ID would just return an empty result set."
    );
    Reply::Error(text.into())
}

fn read_min_idle(word: &[u8]) -> Result<u64, Reply> {
    let ms = parse_integer(word).ok_or(Reply::error(
        "ERR min-idle-time is not an integer or out of range",
    ))?;
    u64::try_from(ms).map_err(|_| Reply::error("ERR min-idle-time must be a positive integer"))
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
            b"+" => stream.len().saturating_sub(1)..stream.len(),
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
    (read, mut reader): (Read<'_>, Reader<'_>),
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let mut served = Vec::new();
    for (key, id) in read.keys.iter().zip(read.ids) {
        let (stream, group) =
            open_group(key, reader.group, " in XREADGROUP with GROUP option", state)?;
        if reader.min_idle_ms.is_some() {
            check_upgraded(&stream, "CLAIM")?;
        }
        let after = match &id[..] {
            &[id @ (b'$' | b'+')] => return Err(meaningless_in_group(id.into()).into()),
            b">" => UNDELIVERED,
            id => ids::exact(id)?,
        };
        let entries = match after.successor() {
            Some(start) => {
                // Redis ignores CLAIM for the remaining streams too.
                reader.min_idle_ms = None;
                reader.deliver_again(stream, group, start, read.count, state)?
            }
            None => reader.deliver_new(stream, group, read.count, state)?,
        };
        if after != UNDELIVERED || !entries.is_empty() {
            served.push((Reply::Bulk(key.clone()), Reply::Array(entries)));
        }
    }
    Ok(served_reply(served))
}

/// The ranks of the first `count` entries after an ID.
pub(super) fn ranks_after(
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
