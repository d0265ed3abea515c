//! The ways of sending commands as one transaction, and the meaning of the replies.

use std::fmt;

use bytes::Bytes;

use crate::requests::is_unknown;
use crate::scripts::{Course, KILLED, Program, to_words};
use crate::workload::split_line;
use trilith_redis::command::Reply;

/// How commands are made atomic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// There is only one command.
    Plain,
    Multi,
    Script(Course),
    /// MULTI, with all commands but the first in a script.
    ScriptInMulti(Course),
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("command"),
            Self::Multi => f.write_str("MULTI"),
            Self::Script(course) => write!(f, "{} script", course.name()),
            Self::ScriptInMulti(course) => write!(f, "{} script in MULTI", course.name()),
        }
    }
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    /// With a reply for each command.
    Committed(Vec<Reply>),
    /// A watched key had changed, or the script was killed. Nothing was written.
    Aborted,
    /// The node could not serve it. Nothing was written.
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

    /// What the client sends. The reply to the last one decides the outcome.
    pub(super) fn encode(&self) -> Vec<Vec<Bytes>> {
        let lines = |lines: &[String]| lines.iter().map(|line| split_line(line)).collect();
        let script = |course, lines| vec![to_words(Program::Commands, &self.keys, course, lines)];
        let queued: Vec<Vec<Bytes>> = match self.method {
            Method::Plain => return lines(&self.commands),
            Method::Script(course) => return script(course, &self.commands),
            Method::Multi => lines(&self.commands),
            Method::ScriptInMulti(course) => {
                let (first, rest) = self.commands.split_at(self.commands.len().min(1));
                [lines(first), script(course, rest)].concat()
            }
        };
        [vec![split_line("MULTI")], queued, vec![split_line("EXEC")]].concat()
    }

    /// Interprets the last reply. `None` if it does not fit the request.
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
        let fits = replies.len() == self.commands.len() && !replies.iter().any(Reply::is_error);
        fits.then_some(Outcome::Committed(replies))
    }
}
