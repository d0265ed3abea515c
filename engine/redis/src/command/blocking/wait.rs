//! Blocking commands, parsed for the driver.

use std::ops::Range;

use bytes::Bytes;

use super::parse_timeout;
use super::source::{WaitSource, field, read_command};
use crate::command::{Call, Command, Flag, Reply, parse_integer};

/// A command that blocks its client until one of its keys has data.
#[derive(Debug)]
pub struct BlockingCommand {
    pub database: u8,
    pub source: WaitSource,
    /// 0 means no timeout.
    pub timeout_ms: u64,
    call: Call,
    layout: ArgLayout,
    /// The argument positions of the keys to block on.
    key_positions: Range<usize>,
}

/// The order of a command's arguments.
#[derive(Clone, Copy, Debug)]
enum ArgLayout {
    /// `key... timeout`
    Pop,
    /// `timeout numkeys key... options`
    MultiPop,
    /// `source destination [ends] timeout`
    Move,
    /// `options STREAMS key... id...`
    Streams,
}

impl Command {
    /// Whether the command blocks its client when there is no data. See `Driver::execute_blocking`.
    #[inline]
    pub fn may_block(&self) -> bool {
        blocking_call(self).is_some() && BlockingCommand::from_command(self).is_some()
    }
}

#[inline]
fn blocking_call(command: &Command) -> Option<(u8, &Call)> {
    let (database, Command::Call(call)) = command.split_database() else {
        return None;
    };
    let is_blocking = call.spec().has_flag(Flag::Blocking);
    is_blocking.then_some((database, call))
}

impl BlockingCommand {
    /// Returns `None` if the command never blocks.
    pub fn from_command(command: &Command) -> Option<Self> {
        let (database, call) = blocking_call(command)?;
        let (layout, source) = match call.name() {
            "blpop" | "brpop" => (ArgLayout::Pop, WaitSource::List),
            "bzpopmin" | "bzpopmax" => (ArgLayout::Pop, WaitSource::SortedSet),
            "blmpop" => (ArgLayout::MultiPop, WaitSource::List),
            "bzmpop" => (ArgLayout::MultiPop, WaitSource::SortedSet),
            "blmove" | "brpoplpush" => (ArgLayout::Move, WaitSource::List),
            "xread" | "xreadgroup" => (ArgLayout::Streams, WaitSource::Stream),
            _ => return None,
        };
        let arguments = call.arguments();
        let (timeout, key_positions) = match layout {
            ArgLayout::Pop => (arguments.last()?, 0..arguments.len() - 1),
            ArgLayout::MultiPop => (arguments.first()?, 2..2 + command.keys().count()),
            ArgLayout::Move => (arguments.last()?, 0..1),
            ArgLayout::Streams => return Self::from_stream_read(database, call),
        };
        Some(Self {
            database,
            source,
            timeout_ms: parse_timeout(timeout).ok()?,
            call: call.clone(),
            layout,
            key_positions,
        })
    }

    fn from_stream_read(database: u8, call: &Call) -> Option<Self> {
        let arguments = call.arguments();
        let (mut source, mut timeout_ms) = (WaitSource::Stream, None);
        let (mut at, mut min_idle_ms) = (0, None);
        loop {
            let (option, value) = (arguments.get(at)?, arguments.get(at + 1)?);
            at += match option.to_ascii_lowercase().as_slice() {
                b"streams" => break,
                b"group" => {
                    source = WaitSource::Group(value.clone());
                    3
                }
                b"block" => {
                    timeout_ms = u64::try_from(parse_integer(value)?).ok();
                    2
                }
                b"claim" => {
                    min_idle_ms = u64::try_from(parse_integer(value)?).ok();
                    2
                }
                b"count" => 2,
                _ => 1,
            };
        }
        if let (WaitSource::Group(group), Some(min_idle_ms)) = (&source, min_idle_ms) {
            source = WaitSource::Claim(group.clone(), min_idle_ms);
        }
        let first = at + 1;
        Some(Self {
            database,
            source,
            timeout_ms: timeout_ms?,
            call: call.clone(),
            layout: ArgLayout::Streams,
            key_positions: first..first + (arguments.len() - first) / 2,
        })
    }

    /// The keys to block on, in priority order.
    pub fn keys(&self) -> &[Bytes] {
        &self.call.arguments()[self.key_positions.clone()]
    }

    /// The original command, with all keys.
    pub fn command(&self) -> Command {
        Command::Call(self.call.clone()).in_database(self.database)
    }

    /// The command restricted to `key`. The other keys may have changed type meanwhile, which must not unblock the client.
    pub fn command_for(&self, key: &Bytes) -> Command {
        let arguments = self.call.arguments();
        let (before, mut after) = (
            &arguments[..self.key_positions.start],
            &arguments[self.key_positions.end..],
        );
        if let ArgLayout::Streams = self.layout {
            let position = self.keys().iter().position(|other| other == key);
            after = position.map_or(after, |position| &after[position..=position]);
        }
        let mut arguments = [before, std::slice::from_ref(key), after].concat();
        if let ArgLayout::MultiPop = self.layout {
            arguments[1] = Bytes::from_static(b"1");
        }
        Command::Call(self.with_arguments(arguments)).in_database(self.database)
    }

    fn with_arguments(&self, arguments: Vec<Bytes>) -> Call {
        Call::from_log(self.call.spec(), arguments).unwrap_or_else(|| self.call.clone())
    }

    /// The keys of an XREAD whose ID is `$`, each with the position of that ID.
    fn unresolved_ids(&self) -> impl Iterator<Item = (&Bytes, usize)> {
        let ids = self.keys().iter().zip(self.key_positions.end..);
        ids.filter(|&(_, at)| self.source == WaitSource::Stream && self.call.arguments()[at] == "$")
    }

    /// The XINFO commands whose replies must be passed to [`Self::resolve_ids`].
    pub fn last_id_queries(&self) -> Vec<Command> {
        let info = |(key, _)| read_command(self.database, &["XINFO", "STREAM"], key, &[]);
        self.unresolved_ids().filter_map(info).collect()
    }

    /// Replaces each `$` with the current last ID of its stream.
    pub fn resolve_ids(&mut self, replies: Vec<Reply>) -> Result<(), Reply> {
        let mut arguments = self.call.arguments().to_vec();
        for ((_, at), reply) in self.unresolved_ids().zip(replies) {
            arguments[at] = match field(&reply, "last-generated-id") {
                Some(Reply::Bulk(id)) => id.clone(),
                _ if reply == Reply::error("ERR no such key") => Bytes::from_static(b"0-0"),
                _ => return Err(reply),
            };
        }
        self.call = self.with_arguments(arguments);
        Ok(())
    }

    /// Returns a TYPE command if [`Self::unblocking_reply`] needs one to determine which key caused a WRONGTYPE error from
    /// [`Self::command_for`].
    pub fn type_query(&self, reply: &Reply) -> Option<Command> {
        let key = match self.layout {
            ArgLayout::Move if *reply == Reply::WRONG_TYPE => self.call.arguments().get(1)?,
            _ => return None,
        };
        read_command(self.database, &["TYPE"], key, &[])
    }

    /// Converts the reply to [`Self::command_for`] into the client's reply; `None` if the client stays blocked.
    pub fn unblocking_reply(&self, reply: Reply, type_reply: Option<&Reply>) -> Option<Reply> {
        let type_name = match type_reply {
            Some(Reply::Simple(name)) => Some(name.as_ref()),
            _ => None,
        };
        match (&self.source, type_name) {
            (WaitSource::Group(_) | WaitSource::Claim(..), _) => Self::non_null(reply),
            // For a move, WRONGTYPE unblocks the client only if the destination has the wrong type.
            (_, None | Some("list" | "none")) if reply == Reply::WRONG_TYPE => None,
            _ => Self::non_null(reply),
        }
    }

    /// Returns the reply to an attempt, unless it is null (no data).
    pub fn non_null(reply: Reply) -> Option<Reply> {
        (!matches!(reply, Reply::Null | Reply::NullArray)).then_some(reply)
    }
}
