//! What clients wait for in a key, and the reads that tell whether it is there.
//!
//! Probes are ordinary commands, so they can be forwarded to another node, and they add nothing to a log.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::{Command, Parsed, Reply, parse};

/// What a client takes from a key. Clients with the same source compete for its elements.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Source {
    /// The elements of a list. The default is the least.
    #[default]
    List,
    /// The members of a sorted set.
    SortedSet,
    /// The entries of a stream, which every client gets.
    Stream,
    /// The entries of a stream that this consumer group has not delivered yet.
    Group(Bytes),
    /// The same, and its pending entries that have been idle for this many milliseconds.
    Claim(Bytes, u64),
}

impl Source {
    /// Whether elements can appear by the passing of time, without a change of the key.
    pub fn depends_on_time(&self) -> bool {
        matches!(self, Self::Claim(..))
    }

    /// The reads whose replies [`Self::supply`] takes.
    pub fn probe(&self, database: u8, key: &Bytes) -> Vec<Command> {
        let reads = match self {
            Self::List => [read(database, &["LLEN"], key, &[]), None],
            Self::SortedSet => [read(database, &["ZCARD"], key, &[]), None],
            // XREAD is a read itself.
            Self::Stream => [None, None],
            Self::Group(_) | Self::Claim(..) => [
                read(database, &["XINFO", "GROUPS"], key, &[]),
                read(database, &["XREVRANGE"], key, &["+", "-", "COUNT", "1"]),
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

    /// How many clients should try their commands. After an error all do, and each gets an error of its own.
    pub fn supply(&self, probed: &[Reply]) -> usize {
        let elements = match (self, probed) {
            (Self::List | Self::SortedSet, [Reply::Int(len)]) => Some(*len),
            (Self::List | Self::SortedSet, [reply]) if *reply == Reply::WRONG_TYPE => Some(0),
            (Self::Group(name), [Reply::Array(groups), Reply::Array(last)]) => {
                undelivered(name, groups, last.first())
            }
            (
                Self::Claim(name, _),
                [Reply::Array(groups), Reply::Array(last), Reply::Int(idle)],
            ) => undelivered(name, groups, last.first()).map(|new| new.saturating_add(*idle)),
            _ => None,
        };
        let elements = elements.and_then(|elements| usize::try_from(elements).ok());
        elements.unwrap_or(usize::MAX)
    }
}

/// About how many entries a group has yet to deliver, and 0 only if there are none. `None` if the group is gone.
fn undelivered(name: &Bytes, groups: &[Reply], last_entry: Option<&Reply>) -> Option<i64> {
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
    // The lag is unknown or wrong after XDEL and XGROUP SETID.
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

/// A field of a reply of XINFO.
pub(super) fn field<'a>(reply: &'a Reply, name: &'static str) -> Option<&'a Reply> {
    let Reply::Map(fields) = reply else {
        return None;
    };
    let name = Reply::fixed(name);
    fields
        .iter()
        .find_map(|(other, value)| (*other == name).then_some(value))
}

/// The command that has these words around its key.
pub(super) fn read(
    database: u8,
    before: &[&'static str],
    key: &Bytes,
    after: &[&'static str],
) -> Option<Command> {
    let mut words: Vec<Bytes> = before.iter().copied().map(Bytes::from).collect();
    words.push(key.clone());
    words.extend(after.iter().copied().map(Bytes::from));
    command(database, words)
}

fn command(database: u8, mut words: Vec<Bytes>) -> Option<Command> {
    match parse(&mut words) {
        Ok(Parsed::Store(command)) => Some(command.in_database(database)),
        _ => None,
    }
}
