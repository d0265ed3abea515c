//! A state machine small enough to compare in full at every step: lists that commands append to and clear.
//!
//! The state at an index is a pure function of the entries up to there, time and seed included: two replicas hold the
//! same state if, and only if, they applied the same entries.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::ring::entry::{Content, Entry, EntryExt as _};
use crate::ring::ids::{Index, LogId};
use crate::ring::membership::Configuration;
use trilith_redis::command::Reply;

/// A write's id, unique within a run.
pub(in crate::ring::replica) type WriteId = u64;

/// A client's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ring::replica) enum Command {
    /// Appends the write's id to a list, and replies with the new length.
    Push(u8),
    /// Removes a list, and replies with its former length.
    Clear(u8),
}

impl Command {
    pub(super) fn encode(self, write: WriteId) -> Bytes {
        let (kind, list) = match self {
            Self::Push(list) => (0, list),
            Self::Clear(list) => (1, list),
        };
        let mut bytes = vec![kind, list];
        bytes.extend_from_slice(&write.to_be_bytes());
        bytes.into()
    }

    fn decode(bytes: &Bytes) -> (Self, WriteId) {
        let write = u64::from_be_bytes(bytes[2..10].try_into().unwrap());
        match bytes[0] {
            0 => (Self::Push(bytes[1]), write),
            _ => (Self::Clear(bytes[1]), write),
        }
    }
}

/// Returns the id of the write in an entry, if any.
pub(super) fn write_id_of(entry: &Entry) -> Option<WriteId> {
    match &entry.content {
        Content::Command(payload) => Some(Command::decode(payload).1),
        _ => None,
    }
}

/// A list, reduced to its length and a checksum of its elements.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct List {
    length: u64,
    checksum: u64,
}

/// The state of one replica.
#[derive(Clone, Debug)]
pub(in crate::ring::replica) struct State {
    /// The last entry applied.
    pub(super) at: LogId,
    /// The timestamp of the last entry applied.
    pub(super) time_ms: u64,
    /// The newest applied configuration, and its index.
    pub(super) configuration: (Index, Configuration),
    /// A hash of all entries applied.
    history_hash: u64,
    lists: BTreeMap<u8, List>,
}

fn mix(a: u64, b: u64) -> u64 {
    let mut mixed = a.rotate_left(23) ^ b.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 29)
}

/// Hashes an entry. Tests assume that there are no collisions.
pub(super) fn fingerprint(entry: &Entry) -> u64 {
    let content = match &entry.content {
        Content::NoOp => 1,
        Content::Command(payload) => payload.iter().fold(2, |sum, &byte| mix(sum, byte.into())),
        Content::Configuration(_) => {
            let members = entry.configuration().map(|next| next.members());
            members.unwrap_or_default().iter().fold(3, |sum, member| {
                let LogId { term, index } = member.incarnation;
                mix(mix(mix(sum, member.node.0), term), index)
            })
        }
    };
    let fields = [entry.time_ms, entry.seed, entry.term, entry.index];
    fields.into_iter().fold(content, mix)
}

impl State {
    pub(super) fn new(configuration: Configuration) -> Self {
        Self {
            at: LogId::default(),
            time_ms: 0,
            configuration: (0, configuration),
            history_hash: 0,
            lists: BTreeMap::new(),
        }
    }

    /// Applies an entry; returns a command's reply.
    pub(super) fn apply(&mut self, entry: &Entry) -> Option<Reply> {
        self.at = entry.id();
        self.time_ms = entry.time_ms;
        self.history_hash = mix(self.history_hash, fingerprint(entry));
        match &entry.content {
            Content::NoOp => None,
            Content::Configuration(_) => {
                let next = entry.configuration().unwrap();
                self.configuration = (entry.index, next);
                None
            }
            Content::Command(payload) => Some(self.run(Command::decode(payload))),
        }
    }

    fn run(&mut self, (command, write): (Command, WriteId)) -> Reply {
        match command {
            Command::Push(name) => {
                let list = self.lists.entry(name).or_default();
                list.length += 1;
                list.checksum = mix(list.checksum, write);
                Reply::Int(list.length as i64)
            }
            Command::Clear(name) => {
                let removed = self.lists.remove(&name).unwrap_or_default();
                Reply::Int(removed.length as i64)
            }
        }
    }

    /// Hashes the state. Tests assume that there are no collisions.
    pub(super) fn digest(&self) -> u64 {
        let lists = self.lists.iter();
        lists.fold(self.history_hash, |sum, (&name, list)| {
            mix(mix(mix(sum, name.into()), list.length), list.checksum)
        })
    }

    /// Corrupts the state, differently for each `mask`.
    pub(super) fn corrupt(&mut self, mask: u64) {
        self.lists.entry(0).or_default().checksum ^= mask;
    }

    pub fn length(&self, list: u8) -> u64 {
        self.lists.get(&list).map_or(0, |list| list.length)
    }

    /// Returns a snapshot part, and whether it is the last. Part 0 is the history hash, and each further part is one list.
    pub(super) fn snapshot_part(&self, number: u64) -> (Bytes, bool) {
        let last = number as usize >= self.lists.len();
        if number == 0 {
            return (self.history_hash.to_be_bytes().to_vec().into(), last);
        }
        let Some((&name, list)) = self.lists.iter().nth(number as usize - 1) else {
            return (Bytes::new(), true);
        };
        let mut bytes = vec![name];
        bytes.extend_from_slice(&list.length.to_be_bytes());
        bytes.extend_from_slice(&list.checksum.to_be_bytes());
        (bytes.into(), last)
    }

    /// Installs a snapshot's parts. With `merge`, the existing lists are not cleared first.
    pub(super) fn install<'a>(&mut self, parts: impl Iterator<Item = &'a Bytes>, merge: bool) {
        if !merge {
            self.lists.clear();
        }
        let read_u64 = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
        for part in parts {
            match part.len() {
                8 => self.history_hash = read_u64(part),
                17 => {
                    let (length, checksum) = (read_u64(&part[1..9]), read_u64(&part[9..]));
                    self.lists.insert(part[0], List { length, checksum });
                }
                _ => {}
            }
        }
    }
}
