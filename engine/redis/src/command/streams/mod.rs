//! Commands on streams.
//!
//! Redis checks some arguments before it looks up the key and others afterwards, which determines the error that a client
//! receives. The latter are parsed when the command runs.

pub(super) mod add;
pub(super) mod claim;
pub(super) mod delete;
mod deliver;
pub(super) mod groups;
mod ids;
pub(super) mod info;
pub(super) mod pending;
pub(super) mod range;
pub(super) mod read;
mod removals;
#[cfg(test)]
mod tests;
pub(super) mod trim;

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;

use super::parse::args::Args;
use super::state::{OpenCollection, Stop};
use super::{Reply, State, subcommand};
use crate::collection::Stream;
use crate::collection::stream::{Entry, Group, Id};

const CONSUMER_CREATED: (char, &str) = ('t', "xgroup-createconsumer");

/// Rejects an option from semantics 4 in an older log entry, as members on older versions do.
fn check_upgraded(stream: &Stream, option: &str) -> Result<(), Reply> {
    if !stream.is_legacy() {
        return Ok(());
    }
    let text = format!(
        "ERR cannot use {option} until every node of the cluster is upgraded; nothing was written"
    );
    Err(Reply::Error(text.into()))
}

/// An invocation of an XGROUP or XINFO subcommand.
pub(super) struct SubcommandArgs<'a> {
    command: &'static str,
    /// The subcommand's name in lower case; `raw_name` has the client's spelling.
    name: &'static str,
    raw_name: &'a Bytes,
    key: &'a Bytes,
    /// The arguments after the key.
    arguments: &'a [Bytes],
}

pub(super) fn parse_subcommand<'a>(args: &mut Args<'a>) -> Result<SubcommandArgs<'a>, Reply> {
    let (command, rest) = (args.command(), args.rest_ref());
    let row = subcommand(&[&[Bytes::from(command)], rest].concat())?;
    let [raw_name, key, arguments @ ..] = rest else {
        return Err(row.help());
    };
    Ok(SubcommandArgs {
        command,
        name: row.name,
        raw_name,
        key,
        arguments,
    })
}

impl SubcommandArgs<'_> {
    fn syntax_error(&self) -> Reply {
        let (name, command) = (c_string(self.raw_name), self.command.to_ascii_uppercase());
        let text = format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP."
        );
        Reply::Error(text.into())
    }

    /// Looks up a consumer group, and fails with NOGROUP if it does not exist.
    fn group(&self, stream: &Stream, name: &Bytes, state: &State<'_>) -> Result<Group, Stop> {
        stream.group(state, name)?.ok_or_else(|| {
            let (name, key) = (c_string(name), c_string(self.key));
            let text = format!("NOGROUP No such consumer group '{name}' for key name '{key}'");
            Reply::Error(text.into()).into()
        })
    }
}

fn open_existing<'k>(
    key: &'k Bytes,
    state: &mut State<'_>,
) -> Result<OpenCollection<'k, Stream>, Stop> {
    let stream = state.open::<Stream>(key)?;
    if !stream.exists() {
        return Err(Reply::error("ERR no such key").into());
    }
    Ok(stream)
}

/// Opens a stream and one of its groups. `suffix` is appended to the error if either is missing.
fn open_group<'k>(
    key: &'k Bytes,
    name: &Bytes,
    suffix: &str,
    state: &mut State<'_>,
) -> Result<(OpenCollection<'k, Stream>, Group), Stop> {
    let stream = state.open::<Stream>(key)?;
    let Some(group) = stream.group(state, name)? else {
        let (key, name) = (c_string(key), c_string(name));
        let text = format!("NOGROUP No such key '{key}' or consumer group '{name}'{suffix}");
        return Err(Reply::Error(text.into()).into());
    };
    Ok((stream, group))
}

/// The first `count` of `ranks`.
fn first_ranks(ranks: Range<u64>, count: u64) -> Range<u64> {
    ranks.start..ranks.end.min(ranks.start.saturating_add(count))
}

fn id_reply(id: Id) -> Reply {
    Reply::Bulk(id.text())
}

fn entry_reply(entry: Entry) -> Reply {
    let fields = entry.fields.into_iter().map(Reply::Bulk).collect();
    Reply::Array(vec![id_reply(entry.id), Reply::Array(fields)])
}

/// Converts an argument to text up to its first zero byte, as Redis does when it parses IDs and quotes names.
fn c_string(arg: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(arg.split(|&byte| byte == 0).next().unwrap_or_default())
}
