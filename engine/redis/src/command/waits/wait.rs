//! A blocking command, taken apart for the driver.

use std::ops::Range;

use bytes::Bytes;

use super::read_timeout;
use super::source::{Source, field, read};
use crate::command::{Call, Command, Flag, Reply, parse_integer};

/// A command whose client waits until one of its keys has something for it.
#[derive(Debug)]
pub struct Wait {
    pub database: u8,
    pub source: Source,
    /// 0 for ever.
    pub timeout_ms: u64,
    call: Call,
    form: Form,
    /// The positions among the arguments of the keys that it waits on.
    keys: Range<usize>,
}

/// The order of a command's arguments.
#[derive(Clone, Copy, Debug)]
enum Form {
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
    /// Whether its client has to wait if there is nothing to answer: see
    /// `Driver::execute_blocking`.
    #[inline]
    pub fn may_block(&self) -> bool {
        blocking_call(self).is_some() && Wait::of(self).is_some()
    }
}

#[inline]
fn blocking_call(command: &Command) -> Option<(u8, &Call)> {
    match command.unwrapped() {
        (database, Command::Call(call)) if call.spec().is(Flag::Blocking) => Some((database, call)),
        _ => None,
    }
}

impl Wait {
    /// `None` if the command never waits.
    pub fn of(command: &Command) -> Option<Self> {
        let (database, call) = blocking_call(command)?;
        let (form, source) = match call.name() {
            "blpop" | "brpop" => (Form::Pop, Source::List),
            "bzpopmin" | "bzpopmax" => (Form::Pop, Source::SortedSet),
            "blmpop" => (Form::MultiPop, Source::List),
            "bzmpop" => (Form::MultiPop, Source::SortedSet),
            "blmove" | "brpoplpush" => (Form::Move, Source::List),
            "xread" | "xreadgroup" => (Form::Streams, Source::Stream),
            _ => return None,
        };
        let arguments = call.arguments();
        let (timeout, keys) = match form {
            Form::Pop => (arguments.last()?, 0..arguments.len() - 1),
            Form::MultiPop => (arguments.first()?, 2..2 + command.keys().count()),
            Form::Move => (arguments.last()?, 0..1),
            Form::Streams => return Self::of_streams(database, call),
        };
        Some(Self {
            database,
            source,
            timeout_ms: read_timeout(timeout).ok()?,
            call: call.clone(),
            form,
            keys,
        })
    }

    fn of_streams(database: u8, call: &Call) -> Option<Self> {
        let arguments = call.arguments();
        let (mut source, mut timeout_ms) = (Source::Stream, None);
        let (mut at, mut min_idle_ms) = (0, None);
        loop {
            let (option, value) = (arguments.get(at)?, arguments.get(at + 1)?);
            at += match option.to_ascii_lowercase().as_slice() {
                b"streams" => break,
                b"group" => {
                    source = Source::Group(value.clone());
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
        if let (Source::Group(group), Some(min_idle_ms)) = (&source, min_idle_ms) {
            source = Source::Claim(group.clone(), min_idle_ms);
        }
        let first = at + 1;
        Some(Self {
            database,
            source,
            timeout_ms: timeout_ms?,
            call: call.clone(),
            form: Form::Streams,
            keys: first..first + (arguments.len() - first) / 2,
        })
    }

    /// The keys that it waits on, the most urgent first.
    pub fn keys(&self) -> &[Bytes] {
        &self.call.arguments()[self.keys.clone()]
    }

    /// The command with all its keys.
    pub fn command(&self) -> Command {
        Command::Call(self.call.clone()).in_database(self.database)
    }

    /// The command with one of its keys. The others may have values of other types by now, which must not end the wait.
    pub fn command_for(&self, key: &Bytes) -> Command {
        let arguments = self.call.arguments();
        let (before, mut after) = (&arguments[..self.keys.start], &arguments[self.keys.end..]);
        if let Form::Streams = self.form {
            let position = self.keys().iter().position(|other| other == key);
            after = position.map_or(after, |position| &after[position..=position]);
        }
        let mut arguments = [before, std::slice::from_ref(key), after].concat();
        if let Form::MultiPop = self.form {
            arguments[1] = Bytes::from_static(b"1");
        }
        Command::Call(self.with_arguments(arguments)).in_database(self.database)
    }

    fn with_arguments(&self, arguments: Vec<Bytes>) -> Call {
        Call::logged(self.call.spec(), arguments).unwrap_or_else(|| self.call.clone())
    }

    /// The keys of an XREAD whose ID is `$`, each with the position of that ID.
    fn unresolved(&self) -> impl Iterator<Item = (&Bytes, usize)> {
        let ids = self.keys().iter().zip(self.keys.end..);
        ids.filter(|&(_, at)| self.source == Source::Stream && self.call.arguments()[at] == "$")
    }

    /// The reads whose replies [`Self::resolve_ids`] takes.
    pub fn id_reads(&self) -> Vec<Command> {
        let info = |(key, _)| read(self.database, &["XINFO", "STREAM"], key, &[]);
        self.unresolved().filter_map(info).collect()
    }

    /// Replaces each `$` by the last ID that its stream has now.
    pub fn resolve_ids(&mut self, replies: Vec<Reply>) -> Result<(), Reply> {
        let mut arguments = self.call.arguments().to_vec();
        for ((_, at), reply) in self.unresolved().zip(replies) {
            arguments[at] = match field(&reply, "last-generated-id") {
                Some(Reply::Bulk(id)) => id.clone(),
                _ if reply == Reply::error("ERR no such key") => Bytes::from_static(b"0-0"),
                _ => return Err(reply),
            };
        }
        self.call = self.with_arguments(arguments);
        Ok(())
    }

    /// A TYPE command, if [`Self::answer`] needs its reply to tell what an error of [`Self::command_for`] is about.
    pub fn type_read(&self, reply: &Reply) -> Option<Command> {
        let key = match (self.form, reply) {
            (Form::Move, reply) if *reply == Reply::WRONG_TYPE => self.call.arguments().get(1)?,
            _ => return None,
        };
        read(self.database, &["TYPE"], key, &[])
    }

    /// What the waiting client is told of a reply of [`Self::command_for`]; `None` if it goes on waiting.
    pub fn answer(&self, reply: Reply, type_reply: Option<&Reply>) -> Option<Reply> {
        let type_name = match type_reply {
            Some(Reply::Simple(name)) => Some(name.as_ref()),
            _ => None,
        };
        match (&self.source, type_name) {
            (Source::Group(_) | Source::Claim(..), _) => Self::found(reply),
            // Of a move, only a destination of another type ends the wait.
            (_, None | Some("list" | "none")) if reply == Reply::WRONG_TYPE => None,
            _ => Self::found(reply),
        }
    }

    /// The reply of a try, unless it says that there was nothing.
    pub fn found(reply: Reply) -> Option<Reply> {
        (!matches!(reply, Reply::Null | Reply::NullArray)).then_some(reply)
    }
}
