//! Commands on streams.
//!
//! Redis checks some arguments before it looks at the key and others afterwards, which decides the error that a client
//! gets. The latter are parsed when the command runs.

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

use super::args::Args;
use super::state::{Open, Stop};
use super::{Reply, State, subcommand};
use crate::collection::Stream;
use crate::collection::stream::{Entry, Group, Id};

const CONSUMER_CREATED: (char, &str) = ('t', "xgroup-createconsumer");

/// Rejects an option that came with semantics 4 in an older log entry. Members that do not know it reject it too.
fn check_upgraded(stream: &Stream, option: &str) -> Result<(), Reply> {
    if !stream.is_legacy() {
        return Ok(());
    }
    let text = format!(
        "ERR cannot use {option} until every node of the cluster is upgraded; nothing was written"
    );
    Err(Reply::Error(text.into()))
}

/// A subcommand of XGROUP or XINFO.
pub(super) struct Subcall<'a> {
    command: &'static str,
    /// The subcommand's name in lower case, and as the client spelled it.
    name: &'static str,
    spelled: &'a Bytes,
    key: &'a Bytes,
    /// The words after the key.
    arguments: &'a [Bytes],
}

pub(super) fn read_subcall<'a>(args: &mut Args<'a>) -> Result<Subcall<'a>, Reply> {
    let (command, words) = (args.command(), args.words());
    let row = subcommand(&[&[Bytes::from(command)], words].concat())?;
    let [spelled, key, arguments @ ..] = words else {
        return Err(row.help());
    };
    Ok(Subcall {
        command,
        name: row.name,
        spelled,
        key,
        arguments,
    })
}

impl Subcall<'_> {
    fn syntax_error(&self) -> Reply {
        let (name, command) = (shown(self.spelled), self.command.to_ascii_uppercase());
        let text = format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try {command} HELP."
        );
        Reply::Error(text.into())
    }

    /// A group of the stream, which must exist.
    fn group(&self, stream: &Stream, name: &Bytes, state: &State<'_>) -> Result<Group, Stop> {
        stream.group(state, name)?.ok_or_else(|| {
            let (name, key) = (shown(name), shown(self.key));
            let text = format!("NOGROUP No such consumer group '{name}' for key name '{key}'");
            Reply::Error(text.into()).into()
        })
    }
}

fn open_existing<'k>(key: &'k Bytes, state: &mut State<'_>) -> Result<Open<'k, Stream>, Stop> {
    let stream = state.open::<Stream>(key)?;
    if !stream.exists() {
        return Err(Reply::error("ERR no such key").into());
    }
    Ok(stream)
}

/// A stream and one of its groups. `suffix` ends the error if either is missing.
fn open_group<'k>(
    key: &'k Bytes,
    name: &Bytes,
    suffix: &str,
    state: &mut State<'_>,
) -> Result<(Open<'k, Stream>, Group), Stop> {
    let stream = state.open::<Stream>(key)?;
    let Some(group) = stream.group(state, name)? else {
        let (key, name) = (shown(key), shown(name));
        let text = format!("NOGROUP No such key '{key}' or consumer group '{name}'{suffix}");
        return Err(Reply::Error(text.into()).into());
    };
    Ok((stream, group))
}

/// The first `count` of some ranks.
fn first(ranks: Range<u64>, count: u64) -> Range<u64> {
    ranks.start..ranks.end.min(ranks.start.saturating_add(count))
}

fn id_reply(id: Id) -> Reply {
    Reply::Bulk(id.text())
}

fn entry_reply(entry: Entry) -> Reply {
    let fields = entry.fields.into_iter().map(Reply::Bulk).collect();
    Reply::Array(vec![id_reply(entry.id), Reply::Array(fields)])
}

/// A word as Redis reads IDs and quotes names: up to its first zero byte.
fn shown(word: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(word.split(|&byte| byte == 0).next().unwrap_or_default())
}
