//! XGROUP.

use bytes::Bytes;

use super::{CONSUMER_CREATED, SubcommandArgs, ids, removals};
use crate::collection::Stream;
use crate::collection::stream::{ConsumerTimes, Group, Position};
use crate::command::parse::args::{Args, is_keyword};
use crate::command::parse::elements;
use crate::command::state::{OpenCollection, Stop};
use crate::command::{Reply, State};

const NO_KEY: Reply = Reply::error(
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM \
     option to create an empty stream automatically.",
);

/// The group, ID, MKSTREAM, ENTRIESREAD and its count. Only repeated options can exceed this.
const MAX_ARGS: usize = 5;

/// The options of CREATE and SETID.
#[derive(Default)]
struct Options {
    creates_stream: bool,
    entries_read: Option<i64>,
}

impl Options {
    fn parse(subcommand: &SubcommandArgs<'_>) -> Result<Self, Reply> {
        let after_id = subcommand.arguments.get(2..).unwrap_or_default();
        let mut args = Args::shared(subcommand.command, after_id);
        let mut options = Self::default();
        while let Some(arg) = args.next_ref() {
            if subcommand.name == "create" && is_keyword(arg, "mkstream") {
                options.creates_stream = true;
            } else if is_keyword(arg, "entriesread") && args.len() > 0 {
                options.entries_read = match args.integer()? {
                    ..-1 => {
                        return Err(Reply::error(
                            "ERR value for ENTRIESREAD must be positive or -1",
                        ));
                    }
                    -1 => None,
                    count => Some(count),
                };
            } else {
                return Err(subcommand.syntax_error());
            }
        }
        Ok(options)
    }

    fn position(
        &self,
        args: &SubcommandArgs<'_>,
        stream: &Stream,
        id: &[u8],
    ) -> Result<Position, Reply> {
        if args.arguments.len() > MAX_ARGS {
            return Err(args.syntax_error());
        }
        let last_id = match (id, args.name) {
            (b"$", _) => stream.counters().last_id,
            (_, "setid") => ids::parse_bound(id, 0)?,
            _ => ids::parse_exact(id)?,
        };
        let max_read = match stream.is_legacy() {
            true => i64::MAX,
            false => stream.counters().entries_added,
        };
        Ok(Position {
            last_id,
            entries_read: self.entries_read.map(|read| read.min(max_read)),
        })
    }
}

pub(crate) fn xgroup(args: SubcommandArgs<'_>, state: &mut State<'_>) -> Result<Reply, Stop> {
    let options = Options::parse(&args)?;
    let mut stream = state.open::<Stream>(args.key)?;
    if !stream.exists() && !options.creates_stream {
        return Ok(NO_KEY);
    }
    let (reply, event) = match (args.name, args.arguments) {
        ("create", [name, id, ..]) => {
            let position = options.position(&args, &stream, id)?;
            if !stream.create_group(state, name, position)? {
                return Ok(Reply::error("BUSYGROUP Consumer Group name already exists"));
            }
            (Reply::OK, ('t', "xgroup-create"))
        }
        ("setid", [name, id, ..]) => {
            let mut group = args.group(&stream, name, state)?;
            let position = options.position(&args, &stream, id)?;
            stream.set_position(state, &mut group, position)?;
            (Reply::OK, ('t', "xgroup-setid"))
        }
        ("destroy", [name]) => return destroy((args.key, stream), name, state),
        ("createconsumer", [group, name]) => {
            let group = args.group(&stream, group, state)?;
            let reply = create_consumer(&mut stream, group, name, state)?;
            (reply, CONSUMER_CREATED)
        }
        ("delconsumer", [group, name]) => {
            let group = args.group(&stream, group, state)?;
            return delete_consumer((args.key, stream), group, name, state);
        }
        _ => return Ok(args.syntax_error()),
    };
    state.save_as(stream, &[event])?;
    Ok(reply)
}

fn destroy(
    (key, stream): (&Bytes, OpenCollection<'_, Stream>),
    name: &Bytes,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(group) = stream.group(state, name)? else {
        return Ok(Reply::Int(0));
    };
    removals::group((key, stream), group, state)?;
    Ok(Reply::Int(1))
}

fn create_consumer(
    stream: &mut Stream,
    mut group: Group,
    name: &Bytes,
    state: &State<'_>,
) -> Result<Reply, Stop> {
    if stream.consumer(state, &group, name)?.is_some() {
        return Ok(Reply::Int(0));
    }
    let activity = ConsumerTimes::at(state.now_ms(), false);
    stream.deliver(state, &mut group, name, activity, &[])?;
    Ok(Reply::Int(1))
}

fn delete_consumer(
    (key, stream): (&Bytes, OpenCollection<'_, Stream>),
    group: Group,
    name: &Bytes,
    state: &mut State<'_>,
) -> Result<Reply, Stop> {
    let Some(consumer) = stream.consumer(state, &group, name)? else {
        return Ok(Reply::Int(0));
    };
    let pending = consumer.pending_len();
    removals::consumer((key, stream), group, consumer, state)?;
    Ok(elements::count(pending))
}
