//! The methods of sending commands as one transaction, and the decoding of the replies.

use std::fmt;

use bytes::Bytes;

use crate::requests::is_unknown;
use crate::scripts::{Behaviour, KILLED, Program, to_args};
use crate::workload::split_line;
use trilith_redis::command::Reply;

/// The mechanism that makes a request's commands atomic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// A single command.
    Plain,
    Multi,
    Script(Behaviour),
    /// MULTI, with all commands but the first in a script.
    ScriptInMulti(Behaviour),
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("command"),
            Self::Multi => f.write_str("MULTI"),
            Self::Script(behaviour) => write!(f, "{} script", behaviour.name()),
            Self::ScriptInMulti(behaviour) => write!(f, "{} script in MULTI", behaviour.name()),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    /// The request committed, with one reply per command.
    Committed(Vec<Reply>),
    /// A watched key had changed, or the script was killed. Nothing was written.
    Aborted,
    /// The node could not serve the request. Nothing was written.
    Rejected(Reply),
    Unknown,
}

/// Commands that take effect atomically.
pub(super) struct Request {
    pub(super) method: Method,
    /// The keys that a script declares.
    pub(super) keys: Vec<String>,
    pub(super) commands: Vec<String>,
}

impl Request {
    pub(super) fn plain(command: String) -> Self {
        Self {
            method: Method::Plain,
            keys: Vec::new(),
            commands: vec![command],
        }
    }

    /// Returns the commands to send. The reply to the last one determines the outcome.
    pub(super) fn encode(&self) -> Vec<Vec<Bytes>> {
        let lines = |lines: &[String]| lines.iter().map(|line| split_line(line)).collect();
        let script =
            |behaviour, lines| vec![to_args(Program::Commands, &self.keys, behaviour, lines)];
        let queued: Vec<Vec<Bytes>> = match self.method {
            Method::Plain => return lines(&self.commands),
            Method::Script(behaviour) => return script(behaviour, &self.commands),
            Method::Multi => lines(&self.commands),
            Method::ScriptInMulti(behaviour) => {
                let (first, rest) = self.commands.split_at(self.commands.len().min(1));
                [lines(first), script(behaviour, rest)].concat()
            }
        };
        [vec![split_line("MULTI")], queued, vec![split_line("EXEC")]].concat()
    }

    /// Interprets the last reply. Returns `None` if it is invalid for the request.
    pub(super) fn decode(&self, reply: &Reply) -> Option<Outcome> {
        let replies = match (self.method, reply) {
            _ if is_unknown(reply) => return Some(Outcome::Unknown),
            _ if *reply == Reply::NullArray || *reply == KILLED => return Some(Outcome::Aborted),
            _ if reply.is_error() => return Some(Outcome::Rejected(reply.clone())),
            (Method::Plain, _) => vec![reply.clone()],
            (Method::Multi | Method::Script(_), Reply::Array(replies)) => replies.clone(),
            (Method::ScriptInMulti(_), Reply::Array(replies)) => match &replies[..] {
                [first @ .., Reply::Array(rest)] => [first, rest].concat(),
                _ => return None,
            },
            _ => return None,
        };
        let is_valid = replies.len() == self.commands.len() && !replies.iter().any(Reply::is_error);
        is_valid.then_some(Outcome::Committed(replies))
    }
}
