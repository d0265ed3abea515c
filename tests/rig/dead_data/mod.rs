//! Read commands over data of which 99 % has expired or was deleted. A test checks that none fails, and
//! `benchmarks dead-data` measures how long they delay a writer.

mod cases;
mod load;

use std::io;

pub use cases::cases;
pub use load::{DataSize, load};

use crate::{Client, Reply};

const WRITE: &str = "INCR {d}counter";
const SCRIPT: &str = "redis.call('incr', KEYS[1]) return redis.call(unpack(ARGV))";

/// The context in which a request is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// A request by itself.
    Alone,
    /// Between two writes in a pipeline.
    Pipeline,
    /// In a transaction that also writes.
    Transaction,
    /// In a script that also writes.
    Script,
}

impl Context {
    /// All contexts.
    pub const ALL: [Self; 4] = [Self::Alone, Self::Pipeline, Self::Transaction, Self::Script];

    /// Whether the server accepts the request `case` in this context.
    pub fn allows(self, case: &str) -> bool {
        let is_any = |names: &[&str]| names.iter().any(|name| case.starts_with(name));
        match self {
            Self::Alone | Self::Pipeline => true,
            Self::Transaction => !is_any(&["EXPLAIN"]),
            Self::Script => !is_any(&["EXPLAIN", "CLUSTER", "INFO", "MEMORY"]),
        }
    }

    /// Sends a request in this context, and returns the request's reply. Fails if any reply is an error.
    pub fn run(self, client: &mut Client, case: &str) -> io::Result<Reply> {
        let (commands, index) = match self {
            Self::Alone => (vec![split_args(case)], 0),
            Self::Pipeline => ([WRITE, case, WRITE].map(split_args).to_vec(), 1),
            Self::Transaction => (["MULTI", WRITE, case, "EXEC"].map(split_args).to_vec(), 3),
            Self::Script => {
                let head = ["EVAL", SCRIPT, "1", "{d}counter"].map(String::from);
                (vec![[&head[..], &split_args(case)].concat()], 0)
            }
        };
        let mut replies = client.pipeline(&commands)?;
        if let Some(error) = first_error(&replies) {
            return Err(io::Error::other(format!("{case} ({self:?}): {error}")));
        }
        Ok(match (self, replies.swap_remove(index)) {
            (Self::Transaction, Reply::Array(mut replies)) => replies.swap_remove(1),
            (_, reply) => reply,
        })
    }
}

fn split_args(line: &str) -> Vec<String> {
    line.split_ascii_whitespace().map(String::from).collect()
}

fn first_error(replies: &[Reply]) -> Option<&str> {
    replies.iter().find_map(|reply| match reply {
        Reply::Error(text) => Some(&text[..]),
        Reply::Array(items) => first_error(items),
        _ => None,
    })
}
