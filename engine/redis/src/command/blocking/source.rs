//! The kinds of elements that blocked clients wait for, and the probes that check whether any are available.
//!
//! Probes are ordinary commands, so they can be forwarded to another node, and they add nothing to a log.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::{Command, Parsed, Reply, parse};

/// The kind of elements that a blocked client waits for in a key. Clients with the same source compete for them.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum WaitSource {
    /// The elements of a list. This is the default, and sorts first.
    #[default]
    List,
    /// The members of a sorted set.
    SortedSet,
    /// The entries of a stream, which every client receives.
    Stream,
    /// The entries of a stream that this consumer group has not delivered yet.
    Group(Bytes),
    /// Like `Group`, plus the group's pending entries that have been idle for this many milliseconds.
    Claim(Bytes, u64),
}

impl WaitSource {
    /// Whether elements can become available over time, without a write to the key.
    pub fn depends_on_time(&self) -> bool {
        matches!(self, Self::Claim(..))
    }

    /// The read commands whose replies are passed to [`Self::clients_to_wake`].
    pub fn probe(&self, database: u8, key: &Bytes) -> Vec<Command> {
        let reads = match self {
            Self::List => [read_command(database, &["LLEN"], key, &[]), None],
            Self::SortedSet => [read_command(database, &["ZCARD"], key, &[]), None],
            // XREAD is itself a read, so it needs no probe.
            Self::Stream => [None, None],
            Self::Group(_) | Self::Claim(..) => [
                read_command(database, &["XINFO", "GROUPS"], key, &[]),
                read_command(database, &["XREVRANGE"], key, &["+", "-", "COUNT", "1"]),
            ],
        };
        let claimable = match self {
            Self::Claim(group, min_idle_ms) => {
                let idle = min_idle_ms.to_string().into();
                command(
                    database,
                    vec![
                        "XPENDING".into(),
                        key.clone(),
                        group.clone(),
                        "CLAIMABLE".into(),
                        idle,
                    ],
                )
            }
            _ => None,
        };
        reads.into_iter().flatten().chain(claimable).collect()
    }

    /// The number of clients that should retry their commands. After an error all of them do, so that each gets its own
    /// error.
    pub fn clients_to_wake(&self, replies: &[Reply]) -> usize {
        let elements = match (self, replies) {
            (Self::List | Self::SortedSet, [Reply::Int(len)]) => Some(*len),
            (Self::List | Self::SortedSet, [reply]) if *reply == Reply::WRONG_TYPE => Some(0),
            (Self::Group(name), [Reply::Array(groups), Reply::Array(last)]) => {
                undelivered_count(name, groups, last.first())
            }
            (
                Self::Claim(name, _),
                [Reply::Array(groups), Reply::Array(last), Reply::Int(idle)],
            ) => undelivered_count(name, groups, last.first()).map(|new| new.saturating_add(*idle)),
            _ => None,
        };
        let elements = elements.and_then(|elements| usize::try_from(elements).ok());
        elements.unwrap_or(usize::MAX)
    }
}

/// An estimate of the entries that a group has yet to deliver; 0 only if there are none. `None` if the group does not
/// exist.
fn undelivered_count(name: &Bytes, groups: &[Reply], last_entry: Option<&Reply>) -> Option<i64> {
    let name = Reply::Bulk(name.clone());
    let group = groups
        .iter()
        .find(|group| field(group, "name") == Some(&name))?;
    let Some(Reply::Array(last_entry)) = last_entry else {
        return Some(0);
    };
    if entry_id(last_entry.first()?)? <= entry_id(field(group, "last-delivered-id")?)? {
        return Some(0);
    }
    // The lag is unknown or inaccurate after XDEL and XGROUP SETID.
    match field(group, "lag") {
        Some(&Reply::Int(lag @ 1..)) => Some(lag),
        _ => Some(1),
    }
}

fn entry_id(reply: &Reply) -> Option<(u64, u64)> {
    let Reply::Bulk(text) = reply else {
        return None;
    };
    let (ms, sequence) = str::from_utf8(text).ok()?.split_once('-')?;
    Some((ms.parse().ok()?, sequence.parse().ok()?))
}

/// Looks up a field in an XINFO reply.
pub(super) fn field<'a>(reply: &'a Reply, name: &'static str) -> Option<&'a Reply> {
    let Reply::Map(fields) = reply else {
        return None;
    };
    let name = Reply::fixed(name);
    let (_, value) = fields.iter().find(|(other, _)| *other == name)?;
    Some(value)
}

/// Builds a command from `key` and the arguments `before` and `after` it.
pub(super) fn read_command(
    database: u8,
    before: &[&'static str],
    key: &Bytes,
    after: &[&'static str],
) -> Option<Command> {
    let mut args: Vec<Bytes> = before.iter().copied().map(Bytes::from).collect();
    args.push(key.clone());
    args.extend(after.iter().copied().map(Bytes::from));
    command(database, args)
}

fn command(database: u8, mut args: Vec<Bytes>) -> Option<Command> {
    match parse(&mut args) {
        Ok(Parsed::Store(command)) => Some(command.in_database(database)),
        _ => None,
    }
}
