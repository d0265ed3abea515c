//! A client that tracks the expected values of its keys, because identical replicas could all have lost the same write.
//!
//! It keeps one count in several kinds of value, and increments all of them atomically.

use std::io;

use trilith_store::random::Random;
use trilith_tests::{Client, Reply};

use super::writes::{Command, as_script, as_transaction, is_clean_rejection, parse_command};
use crate::support::ClientExt;

/// No other client uses this database, and nothing in it can be evicted.
const SELECT: &str = "SELECT 9";

/// Enough that a copy of the sorted set is built incrementally, at the smaller collection limits.
const MEMBERS: usize = 400;

/// Commands that increment the count and return it. The count is stored in a record that is overwritten in place, across
/// two pages of a chunked string, next to expiring hash fields, and in a B+ tree.
const INCREMENTS: [&str; 4] = [
    "INCR @:string",
    "BITFIELD @:bitmap INCRBY i64 1048516 1",
    "HINCRBY @:hash count 1",
    "ZINCRBY @:zset 1 count",
];

/// Commands that follow the increments, one per transaction. They must preserve the counts.
const FOLLOW_UP_COMMANDS: [&str; 6] = [
    "HSETEX @:hash PX 20 FIELDS 1 brief 1",
    "HSETEX @:hash PX 2000 FIELDS 1 longer 1",
    "COPY @:hash @:copy;RENAME @:copy @:hash",
    "COPY @:bitmap @:copy;RENAME @:copy @:bitmap",
    "ZUNIONSTORE @:zset 1 @:zset",
    "PUBLISH @ message",
];

pub struct CounterClient {
    prefix: String,
    /// The last count that was acknowledged.
    count: u64,
    /// The number of increments with an unknown outcome that the count does not reflect yet. They may still take effect.
    unknown_outcomes: u64,
}

impl CounterClient {
    pub fn create(client: &mut Client, number: usize) -> io::Result<Self> {
        let prefix = format!("ledger{number}");
        let members = String::from_iter((0..MEMBERS).map(|n| format!(" {n} member:{n}")));
        let lines = format!("{SELECT}; ZADD {prefix}:zset{members}; HSET {prefix}:hash{members}");
        client.run_all(&lines)?;
        Ok(Self {
            prefix,
            count: 0,
            unknown_outcomes: 0,
        })
    }

    /// Pipelines some increments, and returns how many were acknowledged.
    pub fn increment(&mut self, client: &mut Client, rng: &mut Random) -> io::Result<u64> {
        let increments = Vec::from_iter((0..=rng.below(3)).map(|_| self.random_increment(rng)));
        assert_eq!(client.call(&parse_command(SELECT))?, Reply::ok());
        let replies = client
            .pipeline(&increments.concat())
            .inspect_err(|_| self.unknown_outcomes += increments.len() as u64)?;
        let mut replies = replies.iter();
        let mut commits = 0;
        for commands in &increments {
            match replies.nth(commands.len() - 1).unwrap() {
                Reply::Array(replies) => {
                    self.check(replies);
                    commits += 1;
                }
                // A change of leader aborts a transaction with watches.
                Reply::Nil => {}
                Reply::Error(error) if is_clean_rejection(error) => {}
                Reply::Error(error) if error.starts_with("UNKNOWN") => self.unknown_outcomes += 1,
                other => panic!("{}: {other:?}", self.prefix),
            }
        }
        Ok(commits)
    }

    fn random_increment(&self, rng: &mut Random) -> Vec<Command> {
        let command = |line: &str| parse_command(&line.replace('@', &self.prefix));
        let disturbance = FOLLOW_UP_COMMANDS[rng.index(FOLLOW_UP_COMMANDS.len())];
        let lines = INCREMENTS.into_iter().chain(disturbance.split(';'));
        let commands = lines.map(command).collect();
        match rng.below(3) {
            0 => as_script(commands),
            1 => as_transaction(commands),
            _ => [vec![command("WATCH @:string")], as_transaction(commands)].concat(),
        }
    }

    fn check(&mut self, replies: &[Reply]) {
        let Self {
            prefix,
            count: last,
            unknown_outcomes,
        } = self;
        let context =
            format!("{prefix}: {replies:?} after {last}, with {unknown_outcomes} unknown");
        let (counts, rest) = replies.split_at(INCREMENTS.len());
        let count = number(&counts[0]).expect(&context);
        let is_intact = counts.iter().all(|reply| number(reply) == Some(count))
            && !rest.iter().any(|reply| matches!(reply, Reply::Error(_)));
        assert!(is_intact, "torn write in {context}");
        assert!(count > *last, "lost write in {context}");
        let extra = count - *last - 1;
        assert!(extra <= *unknown_outcomes, "duplicate write in {context}");
        *unknown_outcomes -= extra;
        *last = count;
    }
}

fn number(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Integer(number) => u64::try_from(*number).ok(),
        Reply::Bulk(text) => str::from_utf8(text).ok()?.parse().ok(),
        Reply::Array(items) => number(items.first()?),
        _ => None,
    }
}
